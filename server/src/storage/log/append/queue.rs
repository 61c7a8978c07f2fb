//! The queue of a partition's appends.
//!
//! One task at a time takes from it, so batches are appended in the order in which they were queued. The queue has no
//! bound of its own: it holds at most one batch of each request in progress.
//!
//! A request to end the active segment goes through the queue's task too, because nothing may be appended meanwhile.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;

use corelane_core::base::Monotonic;
use corelane_core::record::AppendError;
use corelane_core::record::BatchHeader;

use super::results::ResultSlot;
use super::{Acks, Incoming};
use crate::task_sync::Signal;

/// A batch in the queue.
pub(in crate::storage) struct QueuedBatch {
    pub(in crate::storage) batch: Incoming,
    /// When it was queued.
    pub(in crate::storage) since: Monotonic,
    pub(in crate::storage) acks: Acks,
    /// See [`AppendItem`](super::AppendItem).
    pub(in crate::storage) follows: bool,
    pub(in crate::storage) result: ResultSlot,
}

impl QueuedBatch {
    /// Header of the batch; `None` if it cannot be read.
    pub(in crate::storage) fn header(&self) -> Option<BatchHeader> {
        self.batch.header()
    }

    pub(in crate::storage) fn refuse(self, error: AppendError) {
        self.result.fill(Err(error));
    }
}

/// Whether something takes batches from the queue.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Consumer {
    /// Nothing does, and the queue is empty.
    #[default]
    None,
    /// The write batcher will start the task.
    Deferred,
    /// The task runs.
    Running,
}

/// Batches that wait to be appended, and requests to end the active segment.
#[derive(Default)]
pub(in crate::storage) struct AppendQueue {
    batches: RefCell<VecDeque<QueuedBatch>>,
    consumer: Cell<Consumer>,
    /// Raised when the task has ended.
    ended: Signal,
    /// Another task waits to take the place of this one.
    has_successor: Cell<bool>,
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

    pub(in crate::storage) fn pop(&self) -> Option<QueuedBatch> {
        self.batches.borrow_mut().pop_front()
    }

    /// Header of the batch that is popped next, if that comes from a leader.
    pub(in crate::storage) fn next_replicated(&self) -> Option<BatchHeader> {
        self.batches.borrow().front().filter(|queued| matches!(queued.batch, Incoming::Replicated(..)))?.header()
    }

    /// Returns the batch that was popped last to the front of the queue.
    pub(in crate::storage) fn put_back(&self, queued: QueuedBatch) {
        self.batches.borrow_mut().push_front(queued);
    }

    pub(in crate::storage) fn take_all(&self) -> VecDeque<QueuedBatch> {
        self.batches.take()
    }

    /// Whether the queue's task is running.
    pub(in crate::storage) fn is_running(&self) -> bool {
        self.consumer.get() == Consumer::Running
    }

    /// Leaves it to the write batcher to start the task. False if that was so already.
    pub(in crate::storage) fn defer(&self) -> bool {
        corelane_core::test_assert!(!self.is_running(), "only a task that does not run can be deferred");
        self.consumer.replace(Consumer::Deferred) != Consumer::Deferred
    }

    /// Notes that the caller starts the task.
    pub(in crate::storage) fn start(&self) {
        self.consumer.set(Consumer::Running);
    }

    /// Notes that the caller starts the task, if the write batcher was to do it and nothing else has.
    pub(in crate::storage) fn start_deferred(&self) -> bool {
        let is_deferred = self.consumer.get() == Consumer::Deferred;
        if is_deferred {
            self.start();
        }
        is_deferred
    }

    /// Notes that the caller starts the task, unless it runs or the write batcher will start it.
    pub(in crate::storage) fn start_if_idle(&self) -> bool {
        let is_idle = self.consumer.get() == Consumer::None;
        if is_idle {
            self.start();
        }
        is_idle
    }

    /// Makes the caller the queue's task, at the latest after the next write. Only one task at a time may call this.
    pub(in crate::storage) async fn take_over(&self) {
        self.has_successor.set(!self.start_if_idle());
        while self.has_successor.get() {
            self.ended.next().await;
        }
    }

    /// Ends the task if there is nothing left to do, or if another one takes over.
    pub(in crate::storage) fn end_if_done(&self) -> bool {
        if self.has_successor.take() {
            self.ended.raise();
            return true;
        }
        let is_empty = self.batches.borrow().is_empty() && !self.is_roll_requested.get();
        if is_empty {
            // The next batch then takes the same memory, which may still be in the processor's cache.
            self.batches.borrow_mut().clear();
            self.consumer.set(Consumer::None);
            self.ended.raise();
        }
        is_empty
    }

    /// Waits until everything queued was handled.
    pub(in crate::storage) async fn drained(&self) {
        while self.consumer.get() != Consumer::None {
            self.ended.next().await;
        }
    }

    /// Requests that the active segment ends. [`roll_attempts`](Self::roll_attempts) grows once that was attempted.
    pub(in crate::storage) fn request_roll(&self) {
        self.is_roll_requested.set(true);
    }

    /// Takes the request, to be followed by [`note_roll_attempt`](Self::note_roll_attempt).
    pub(in crate::storage) fn take_roll_request(&self) -> bool {
        self.is_roll_requested.replace(false)
    }

    pub(in crate::storage) fn roll_attempts(&self) -> u64 {
        self.roll_attempts.get()
    }

    pub(in crate::storage) fn note_roll_attempt(&self) {
        self.roll_attempts.set(self.roll_attempts.get() + 1);
        self.roll_attempted.raise();
    }

    /// Waits for the next attempt, or for [`wake_roll_requesters`](Self::wake_roll_requesters).
    pub(in crate::storage) fn roll_attempted(&self) -> impl Future<Output = ()> + '_ {
        self.roll_attempted.next()
    }

    /// Wakes those that wait for a roll, because the partition no longer serves.
    pub(in crate::storage) fn wake_roll_requesters(&self) {
        self.roll_attempted.raise();
    }
}
