//! What the broker counts about itself, and how others learn of it.
//!
//! Each shard counts in plain cells. The admin plane, a thread outside of the node, asks each shard by [`queries`] and
//! gets a copy.

pub mod queries;
pub mod report;

pub use corelane_core::replication::PartitionKey;
pub use hdrhistogram::Histogram;
