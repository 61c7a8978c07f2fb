//! The progress of a balance or a removal, as a node reports it.

use std::fmt;

use super::finding::{counted, size};
use super::json::json_struct;
use crate::controller::mover::progress::Progress;

json_struct! {
    /// It covers the whole plan, with the copies that have not begun.
    PlanProgress {
        partitions: u64,
        moved_partitions: u64,
        percent: u64,
        left_bytes: u64,
    }
}

impl PlanProgress {
    /// `None` while no copy is planned.
    #[must_use]
    pub fn of(progress: Progress) -> Option<Self> {
        (progress.total.partitions > 0).then(|| Self {
            partitions: progress.total.partitions,
            moved_partitions: progress.done().partitions,
            percent: progress.percent(),
            left_bytes: progress.left.bytes,
        })
    }
}

impl fmt::Display for PlanProgress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { moved_partitions, percent, .. } = self;
        let all = counted(self.partitions as usize, "partition");
        write!(f, "Moved {moved_partitions} of about {all}; {percent} % copied, {} left.", size(self.left_bytes))
    }
}
