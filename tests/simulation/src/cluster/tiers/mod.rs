//! Clusters with tiered storage. The checks read the bucket and the disks, and ask no broker what it has copied.
//!
//! | when | check | file |
//! | --- | --- | --- |
//! | a local segment goes | retention allows it, or its batches are in whole objects whose "copy finished" record is on enough devices | `audit` |
//! | an upload | the segment is synced, and its producer snapshot is that of its end | `audit` |
//! | a finished copy is deleted | it is below a log start that a device has, or other copies have its batches | `audit` |
//! | a log start rises | `retention.ms`, `retention.bytes` or a client allows it | `retention` |
//! | all the time | readers from the log start get no gap, no aborted record, no late search result, and no OFFSET_OUT_OF_RANGE | `readers` |
//! | in the end | each replica serves the same log from both tiers, and has applied both retentions; deleted topics have no objects | `readers`, `audit` |
//!
//! The checks of all clusters see both tiers too. Those of `audit` panic, so that the trace ends at the mistake.

mod audit;
mod cases;
pub(super) mod copies;
mod readers;
mod retention;
mod script;

use std::ops::AddAssign;

pub(super) use audit::Audit;
pub(super) use cases::TRANSACTED;
pub use cases::{LONE, TIERED, UNCLEAN};
pub(super) use retention::Departed;

use super::Cluster;
use crate::bucket::Bucket;
use crate::promises::Partition;

/// Counts that show that a run has used tiered storage.
#[derive(Clone, Copy, Debug, Default)]
pub struct TierUse {
    pub uploads: usize,
    /// Local segments that went because they had a copy.
    pub local_removals: usize,
    /// Finished copies that went because they were below the log start.
    pub remote_removals: usize,
    /// Fetches that returned records from below the local start.
    pub remote_reads: usize,
}

impl AddAssign for TierUse {
    fn add_assign(&mut self, other: Self) {
        self.uploads += other.uploads;
        self.local_removals += other.local_removals;
        self.remote_removals += other.remote_removals;
        self.remote_reads += other.remote_reads;
    }
}

impl Cluster {
    pub(super) fn bucket(&self) -> &Bucket {
        &self.spare.0.bucket
    }

    pub(super) fn is_tiered(&self, partition: Partition) -> bool {
        self.clients.is_tiered(partition.0)
    }

    /// The tiered partitions that the history knows.
    fn tiered_partitions(&self) -> Vec<Partition> {
        let mut partitions = self.clients.history.borrow().partitions(&self.clients.controller.image());
        partitions.retain(|partition| self.is_tiered(*partition));
        partitions
    }
}
