//! The log start offset that survives a crash.
//!
//! A leader answers DeleteRecords once its followers report the new start. Any of them may lead after a crash, so a
//! follower reports a start only when its checkpoint has it.

use super::Partition;
use crate::base::Offset;

#[derive(Clone, Copy, Debug)]
pub(super) struct StoredStart {
    offset: Offset,
    /// The checkpoint that is being written has at least this start.
    in_flight: Option<Offset>,
}

impl StoredStart {
    pub(super) fn new(offset: Offset) -> Self {
        Self { offset, in_flight: None }
    }

    /// A truncation may lower the log's start, and the checkpoint with it.
    pub(super) fn at_most(self, start: Offset) -> Self {
        Self { offset: self.offset.min(start), in_flight: self.in_flight.map(|offset| offset.min(start)) }
    }
}

impl Partition {
    /// The log start offset that a follower may report to its leader.
    #[must_use]
    pub fn reported_start(&self) -> Offset {
        self.stored_start.offset
    }

    /// True if the caller must write a checkpoint, and then call [`end_storing_start`](Self::end_storing_start).
    pub fn begin_storing_start(&mut self) -> bool {
        let is_due = self.stored_start.in_flight.is_none() && self.reported_start() < self.log_start;
        if is_due {
            self.stored_start.in_flight = Some(self.log_start);
        }
        is_due
    }

    pub fn end_storing_start(&mut self, is_stored: bool) {
        if let Some(offset) = self.stored_start.in_flight.take().filter(|_| is_stored) {
            self.stored_start.offset = offset;
        }
    }
}
