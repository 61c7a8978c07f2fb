//! The queue of a partition's appends.
//!
//! One task at a time takes from it, so batches are appended in the order in which they were queued. The queue has no
//! bound of its own: it holds at most one batch of each request in progress.
//!
//! A request to end the active segment goes through the queue's task too, because nothing may be appended meanwhile.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;

use corelane_core::base::Monotonic;
use corelane_core::record::{AppendError, BatchHeader};

use super::results::ResultSlot;
use super::{Acks, Incoming};
use crate::sys::prefetch;
use crate::task_sync::Signal;

/// A batch in the queue.
pub(in crate::storage) struct QueuedBatch {
    pub(in crate::storage) batch: Incoming,
    /// When it was queued.
    pub(in crate::storage) since: Monotonic,
    pub(in crate::storage::log) acks: Acks,
    /// An earlier batch of the producer may have been refused: see [`AppendItem::follows`](super::AppendItem::follows).
    pub(in crate::storage::log) follows: bool,
    pub(in crate::storage) result: ResultSlot,
}

impl QueuedBatch {
    /// Header of the batch; `None` if it cannot be read.
    pub(in crate::storage) fn header(&self) -> Option<BatchHeader> {
        self.batch.header()
    }

    pub(in crate::storage::log) fn refuse(self, error: AppendError) {
        self.result.fill(Err(error));
    }
}

/// Batches that wait to be appended, and requests to end the active segment.
#[derive(Default)]
pub(in crate::storage) struct AppendQueue {
    batches: RefCell<VecDeque<QueuedBatch>>,
    is_roll_requested: Cell<bool>,
    /// Number of requested rolls that were attempted.
    roll_attempts: Cell<u64>,
    /// Raised after each attempt, and when there will be none.
    roll_attempted: Signal,
}

impl AppendQueue {
    pub(in crate::storage) fn push(&self, queued: QueuedBatch) {
        self.batches.borrow_mut().push_back(queued);
    }

    pub(in crate::storage::log) fn prefetch(&self) {
        prefetch(self.batches.borrow().as_slices().0.as_ptr());
    }

    pub(in crate::storage) fn pop(&self) -> Option<QueuedBatch> {
        self.batches.borrow_mut().pop_front()
    }

    /// Header of the batch that is popped next, if that comes from a leader.
    pub(super) fn next_replicated(&self) -> Option<BatchHeader> {
        self.batches.borrow().front().filter(|queued| matches!(queued.batch, Incoming::Replicated { .. }))?.header()
    }

    /// Returns the batch that was popped last to the front of the queue.
    pub(super) fn put_back(&self, queued: QueuedBatch) {
        self.batches.borrow_mut().push_front(queued);
    }

    pub(super) fn take_all(&self) -> VecDeque<QueuedBatch> {
        self.batches.take()
    }

    /// Whether the queue's task has nothing left to do.
    pub(in crate::storage::log) fn is_drained(&self) -> bool {
        let is_drained = self.batches.borrow().is_empty() && !self.is_roll_requested.get();
        if is_drained {
            // The next batch then takes the same memory, which may still be in the processor's cache.
            self.batches.borrow_mut().clear();
        }
        is_drained
    }

    /// Requests that the active segment ends. [`roll_attempts`](Self::roll_attempts) grows once that was attempted.
    pub(super) fn request_roll(&self) {
        self.is_roll_requested.set(true);
    }

    /// Returns whether a roll was requested, and clears the request. If so, the caller must call
    /// [`note_roll_attempt`](Self::note_roll_attempt).
    pub(super) fn take_roll_request(&self) -> bool {
        self.is_roll_requested.replace(false)
    }

    pub(super) fn roll_attempts(&self) -> u64 {
        self.roll_attempts.get()
    }

    pub(super) fn note_roll_attempt(&self) {
        self.roll_attempts.set(self.roll_attempts.get() + 1);
        self.roll_attempted.raise();
    }

    /// Waits for the next attempt, or for [`wake_roll_requesters`](Self::wake_roll_requesters).
    pub(super) fn roll_attempted(&self) -> impl Future<Output = ()> + '_ {
        self.roll_attempted.next()
    }

    /// Wakes those that wait for a roll, because the partition no longer serves.
    pub(in crate::storage::log) fn wake_roll_requesters(&self) {
        self.roll_attempted.raise();
    }
}
