//! Tiered storage as a client sees it: the records of `__remote_log_metadata`, and the offsets of the tiered logs.

mod logs;
mod segments;
mod view;

pub use logs::TieredLog;
pub(crate) use logs::{EARLIEST_LOCAL, TIERED, offset};
pub use segments::{RemotePartition, RemoteSegments, finished};
pub use view::{Choice, LeaderView};
