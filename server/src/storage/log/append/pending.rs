//! Appends that have their offsets and wait to be acknowledged.

use std::cell::RefCell;

use corelane_core::base::{Monotonic, Offset};
use corelane_core::record::AppendError;

use super::queue::QueuedBatch;
use super::results::ResultSlot;
use super::{Acks, Appended};
use crate::sys::prefetch;

/// An append that is answered once everything below `end` is acknowledged.
pub(in crate::storage) struct PendingAppend {
    /// When it was queued.
    since: Monotonic,
    acks: Acks,
    end: Offset,
    appended: Appended,
    result: ResultSlot,
}

impl PendingAppend {
    pub(in crate::storage) fn new(queued: QueuedBatch, end: Offset, appended: Appended) -> Self {
        Self { since: queued.since, acks: queued.acks, end, appended, result: queued.result }
    }

    /// When it was queued.
    pub(in crate::storage) fn since(&self) -> Monotonic {
        self.since
    }
}

/// The appends of one partition that wait to be acknowledged. Each gets one answer.
#[derive(Default)]
pub(in crate::storage) struct PendingAppends(RefCell<Vec<PendingAppend>>);

impl PendingAppends {
    /// Moves `appends` in here.
    pub(in crate::storage) fn add(&self, appends: &mut Vec<PendingAppend>) {
        self.0.borrow_mut().append(appends);
    }

    pub(in crate::storage::log) fn prefetch(&self) {
        prefetch(self.0.borrow().as_ptr());
    }

    pub(in crate::storage) fn len(&self) -> usize {
        self.0.borrow().len()
    }

    pub(in crate::storage) fn is_empty(&self) -> bool {
        self.0.borrow().is_empty()
    }

    /// Answers every append whose end is acknowledged: by this node, or by all replicas where the producer waits for
    /// them.
    pub(in crate::storage::log) fn acknowledge(&self, by_leader: Offset, by_all: Offset) {
        let acknowledged = |append: &mut PendingAppend| match append.acks {
            Acks::Leader => append.end <= by_leader,
            Acks::All => append.end <= by_all,
        };
        for append in self.0.borrow_mut().extract_if(.., acknowledged) {
            append.result.fill(Ok(append.appended));
        }
    }

    /// Refuses every append that ends above `written`.
    pub(super) fn refuse_above(&self, written: Offset, error: &AppendError) {
        let unwritten: Vec<PendingAppend> = self.0.borrow_mut().extract_if(.., |append| append.end > written).collect();
        for append in unwritten {
            append.result.fill(Err(error.clone()));
        }
    }

    pub(in crate::storage::log) fn refuse_all(&self, error: &AppendError) {
        let pending = self.0.take();
        for append in pending {
            append.result.fill(Err(error.clone()));
        }
    }
}
