//! The arguments and replies of the calls from a share session to the owners of its partitions.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use corelane_coordinators::share::partition::{AcknowledgementBatch, AcquireLimits, AcquiredRange, Ending};
use corelane_core::protocol::ApiError;

use crate::storage::{PartitionKey, StoredBatches};

/// The changes of one request that concern one owner.
#[derive(Default)]
pub struct SessionChanges {
    pub(crate) acknowledgements: Vec<(PartitionKey, Vec<AcknowledgementBatch>)>,
    /// Acquired records that were not sent.
    pub(crate) unsent: Vec<(PartitionKey, Vec<AcquiredRange>)>,
    pub(crate) added: Vec<PartitionKey>,
    pub(crate) removed: Vec<PartitionKey>,
}

/// The partitions that an owner could not serve.
#[derive(Default)]
pub struct ChangeErrors {
    pub(crate) acknowledgements: Vec<(PartitionKey, ApiError)>,
    pub(crate) added: Vec<(PartitionKey, ApiError)>,
}

/// The room that is left in a ShareFetch response.
#[derive(Clone, Copy)]
pub struct Allowance {
    pub(crate) limits: AcquireLimits,
    pub(crate) bytes_max: u64,
    /// Filtered and remote batches cannot be sent from a file, so they need the memory of the connection's shard.
    pub(crate) filtered_bytes_max: usize,
    /// The member of an ordered group still holds records of an earlier fetch.
    pub(crate) fetches_ahead: bool,
}

impl Allowance {
    pub(crate) fn is_used_up(&self) -> bool {
        self.limits.records_max <= 0 || self.bytes_max == 0
    }

    pub(crate) fn spend<File>(&mut self, acquired: &Acquired<File>) {
        self.limits.records_max -= acquired.ranges.iter().map(AcquiredRange::length).sum::<i64>();
        // A small compressed batch can have thousands of ranges.
        let range_bytes = size_of_val(acquired.ranges.as_slice()) as u64;
        self.bytes_max = self.bytes_max.saturating_sub(acquired.bytes.max(range_bytes));
        self.filtered_bytes_max =
            self.filtered_bytes_max.saturating_sub(usize::try_from(acquired.bytes).unwrap_or(usize::MAX));
        self.limits.is_first = false;
        if acquired.is_last_attempt {
            self.limits.records_max = 0;
        }
    }
}

/// The acquired offsets of one partition, and the batches that have them.
pub struct Acquired<File> {
    pub(crate) ranges: Vec<AcquiredRange>,
    /// The response gets no other record, so that a poison record takes none with it.
    pub(crate) is_last_attempt: bool,
    pub(crate) source: Source<File>,
    pub(crate) bytes: u64,
}

pub(crate) enum Source<File> {
    /// Whole batches.
    Stored(StoredBatches<File>),
    Filtered(Bytes),
    /// A copy of whole batches from the remote store.
    Remote(Bytes),
}

/// The partitions that have records or an error.
pub type Acquisitions<File> = Vec<(PartitionKey, Result<Acquired<File>, ApiError>)>;

/// Why a share session has ended.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum SessionEnd {
    /// The member's records are released.
    Closed(Ending),
    /// The member has opened another session, and keeps its records.
    Replaced,
}

/// A step with which ordered share partitions prepare for another leader.
#[derive(Clone)]
pub enum Drain {
    /// These deliver nothing for a moment.
    Partitions(Arc<BTreeSet<PartitionKey>>),
    /// The same for all, because the broker stops.
    All,
    /// None delivers again in this run, and each stores its handover.
    HandOver,
}
