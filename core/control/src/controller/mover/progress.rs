//! The controller's answer to a [report](super::sizes): how far the whole plan is, and whether disks are due.
//!
//! A setting would be simpler, but each change of one makes every shard revisit all its logs.

use corelane_core::base::Offset;
use corelane_core::protocol::messages::FetchResponse;
use corelane_core::protocol::messages::fetch_response::{FetchableTopicResponse, PartitionData};

use super::sizes::{signed, unsigned};

/// An amount of copying.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Work {
    pub partitions: u64,
    pub bytes: u64,
}

impl Work {
    #[must_use]
    pub fn plus(self, other: Self) -> Self {
        self.combine(other, u64::saturating_add)
    }

    fn combine(self, other: Self, how: fn(u64, u64) -> u64) -> Self {
        Self { partitions: how(self.partitions, other.partitions), bytes: how(self.bytes, other.bytes) }
    }
}

/// It covers the copies that are done, running and waiting. The next controller counts from its own plan.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    pub total: Work,
    pub left: Work,
}

impl Progress {
    #[must_use]
    pub fn done(self) -> Work {
        self.total.combine(self.left, u64::saturating_sub)
    }

    /// By bytes, unless the partitions are empty.
    #[must_use]
    pub fn percent(self) -> u64 {
        let of = |done: u64, total: u64| done.saturating_mul(100).checked_div(total);
        let done = self.done();
        of(done.bytes, self.total.bytes).or(of(done.partitions, self.total.partitions)).unwrap_or(100)
    }

    /// Producers can make the work grow.
    pub(super) fn update(&mut self, left: Work) {
        *self = Self { total: self.total.combine(left, u64::max), left };
    }

    pub(super) fn begin_plan(&mut self, left: Work) {
        *self = Self { total: self.done().plus(left), left };
    }
}

/// The controller's answer to a report of sizes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Answer {
    pub progress: Progress,
    /// All replicas are on their brokers, so each broker may now move them between its disks.
    pub are_disks_due: bool,
}

impl Answer {
    #[must_use]
    pub fn to_response(self) -> FetchResponse {
        let entry = |work: Work| PartitionData {
            high_watermark: Offset(signed(work.partitions)),
            last_stable_offset: Offset(signed(work.bytes)),
            ..Default::default()
        };
        let partitions = vec![entry(self.progress.total), entry(self.progress.left)];
        let responses = vec![FetchableTopicResponse { partitions, ..Default::default() }];
        FetchResponse { session_id: self.are_disks_due.into(), responses, ..Default::default() }
    }

    #[must_use]
    pub fn of(response: &FetchResponse) -> Self {
        let Some([total, left]) = response.responses.first().and_then(|it| it.partitions.first_chunk()) else {
            return Self::default();
        };
        let work = |it: &PartitionData| Work {
            partitions: unsigned(it.high_watermark.0),
            bytes: unsigned(it.last_stable_offset.0),
        };
        Self { progress: Progress { total: work(total), left: work(left) }, are_disks_due: response.session_id == 1 }
    }
}
