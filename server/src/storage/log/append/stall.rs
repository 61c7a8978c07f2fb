//! Notices appends that wait for a disk that hangs. A slow sync that nobody waits for does not count.
//!
//! Intervals are counted instead of the time, so that a pause of the whole process is only one of them.

use std::cell::Cell;

use corelane_core::base::Offset;
use corelane_core::limits::HOUSEKEEPING_INTERVAL_MS;

use crate::storage::log::PartitionLog;
use crate::storage::state::State;
use crate::sys::Sys;

#[derive(Default)]
pub(in crate::storage) struct Stall {
    /// Set if appends were waiting at the last sample.
    waited: Cell<Option<Wait>>,
    /// A paused log is checking its disk for free space. Unlike the recovery that follows, this takes only a few system
    /// calls.
    pub(super) is_probing: Cell<bool>,
    /// The queue waits for a helper thread to validate a batch.
    is_computing: Cell<bool>,
}

#[derive(Clone, Copy)]
struct Wait {
    /// The acknowledged offset, which has not moved during the wait.
    offset: Offset,
    ms: u64,
}

impl<S: Sys> PartitionLog<S> {
    /// Returns the time for which appends have made no progress. The housekeeping calls this once in each visit.
    pub(crate) fn sample_stall_ms(&self) -> u64 {
        let machine = self.machine.borrow();
        let stored = machine.acknowledged();
        // A truncation holds the queue too, and may read a whole segment.
        let is_excused = self.is_being_truncated() || self.stall.is_computing.get();
        let is_waiting = match self.state.get() {
            State::Serving => stored < machine.log_end() || (self.local.has_writer() && !is_excused),
            State::Paused => self.stall.is_probing.get(),
            State::Fenced | State::Closed => false,
        };
        let before = self.stall.waited.take();
        if !is_waiting {
            return 0;
        }
        let waited_ms =
            before.filter(|wait| wait.offset == stored).map_or(0, |wait| wait.ms + HOUSEKEEPING_INTERVAL_MS);
        self.stall.waited.set(Some(Wait { offset: stored, ms: waited_ms }));
        waited_ms
    }

    /// Awaits the validation of a batch. It may take seconds, and batches that are all refused keep the queue busy
    /// without moving an offset. Neither says anything about the disk.
    pub(super) async fn excuse_wait<T>(&self, validation: impl Future<Output = T>) -> T {
        self.stall.is_computing.set(true);
        let result = validation.await;
        self.stall.is_computing.set(false);
        let machine = self.machine.borrow();
        if machine.acknowledged() >= machine.log_end() {
            self.stall.waited.set(None);
        }
        result
    }
}
