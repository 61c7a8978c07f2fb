//! Tiered storage as a client sees it: the records of `__remote_log_metadata`, and the offsets of the tiered logs.

mod logs;
mod segments;

pub use logs::{Coverage, TieredLog};
pub use segments::{RemotePartition, RemoteSegments};
