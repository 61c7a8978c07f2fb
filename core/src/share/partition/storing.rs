//! Loads a share partition from its stored state, and makes the writes that keep that state current.
//!
//! One write is in flight at a time, and it carries all changes since the one before.

use std::ops::Range;

use super::SharePartition;
use super::delivery::{Delivery, Outcome, Storage};
use super::window::{Window, length};
use crate::base::{LeaderEpoch, Offset};
use crate::share::dead_letter::Cause;
use crate::share::settings::DeliverySettings;
use crate::share::state::{DeliveryState, StateBatch, StateEpoch, StoredState, Write};

/// The start of a write that leaves the stored one as it is.
const KEEPS_START: Offset = Offset(-1);

/// The facts that a share partition knows of its stored state.
#[derive(Debug)]
pub(super) struct StoredMarks {
    epoch: StateEpoch,
    /// The coordinator has confirmed that no offset below this one is delivered again.
    pub(super) start: Offset,
    /// The highest start of any write. A failed write may have been stored.
    sent_start: Offset,
    /// The start of the write in flight.
    writing_start: Offset,
    /// An acknowledgement waits for a write, although it has changed nothing.
    pub(super) is_write_awaited: bool,
}

fn state_batch((offsets, delivery): (Range<Offset>, &Delivery)) -> StateBatch {
    let (outcome, delivery_count) = delivery.to_store();
    let state = match outcome {
        Outcome::Available => DeliveryState::AVAILABLE,
        Outcome::Acknowledged => DeliveryState::ACKNOWLEDGED,
        Outcome::Archiving(_) => DeliveryState::ARCHIVING,
        Outcome::Archived => DeliveryState::ARCHIVED,
    };
    StateBatch { first: offsets.start, last: offsets.end.plus(-1), state, delivery_count }
}

impl SharePartition {
    /// Continues from a stored state that has a start. Offsets that no batch covers were in flight when the last
    /// leader ended, and are available.
    #[must_use]
    pub fn load(stored: &StoredState, settings: DeliverySettings) -> Self {
        let (start, mut window) = (stored.start, Window::new(stored.start));
        for batch in &stored.batches {
            let (offsets, count) = (batch.first..batch.last.plus(1), batch.delivery_count.max(0));
            let outcome = match batch.state {
                DeliveryState::ACKNOWLEDGED => Outcome::Acknowledged,
                DeliveryState::ARCHIVED => Outcome::Archived,
                // The cause is not stored. Kafka guesses it in the same way.
                DeliveryState::ARCHIVING if count < settings.delivery_count_max => Outcome::Archiving(Cause::Rejected),
                DeliveryState::ARCHIVING => Outcome::Archiving(Cause::DeliveryLimit),
                _ => Outcome::Available,
            };
            let first_length = u16::try_from(length(&offsets)).unwrap_or(u16::MAX);
            window.extend(offsets.start, Delivery::NEW);
            window.extend(offsets.end, Delivery::stored(outcome, count, first_length));
        }
        let epoch = stored.state_epoch;
        let stored = StoredMarks { epoch, start, sent_start: start, writing_start: start, is_write_awaited: false };
        Self { settings, is_confined: false, window, log_start: Offset(0), stored }
    }

    /// Whether a state, read while no write was in flight, is the one that this partition has written. The epoch alone
    /// cannot tell: a group that is deleted and made again counts its epochs anew.
    #[must_use]
    pub fn continues(&self, stored: &StoredState) -> bool {
        let is_known = |offset: Offset| {
            let batch = stored.batches.get(stored.batches.partition_point(|batch| batch.last < offset));
            offset < stored.start || batch.is_some_and(|batch| batch.first <= offset)
        };
        let is_written = |delivery: &Delivery| delivery.storage == Storage::Stored && delivery.to_store().1 > 0;
        stored.state_epoch == self.stored.epoch
            && stored.start <= self.stored.sent_start
            && (stored.start >= self.stored.start
                || (stored.start >= Offset(0) && is_known(self.stored.start.plus(-1))))
            && self.window.within(self.window.offsets()).all(|(offsets, it)| !is_written(it) || is_known(offsets.start))
    }

    /// Whether there is something to write.
    #[must_use]
    pub fn has_changes(&self) -> bool {
        self.stored.is_write_awaited
            || self.stored.start < self.window.start()
            || !self.window.summary().due.offsets().is_empty()
    }

    /// Returns the write with all changes so far. [`end_write`](Self::end_write) must come before the next.
    pub fn begin_write(&mut self, leader_epoch: LeaderEpoch) -> Write {
        let (window, due) = (&self.window, self.window.summary().due.offsets());
        assert!(window.summary().writing.offsets().is_empty(), "one write is in flight at a time");
        // The start passes the acknowledgements of this very write, so those that come in order need no batch.
        let open = window.within(window.offsets()).find(|(_, delivery)| !delivery.to_store().0.is_final());
        let start = open.map_or(window.end(), |(offsets, _)| offsets.start);
        let complete = window.summary().complete - length(&(window.start()..start)).unsigned_abs();
        let changed = window.within(start.max(due.start)..due.end).filter(|(_, it)| it.storage == Storage::Due);
        let mut write = Write {
            state_epoch: self.stored.epoch,
            leader_epoch,
            start,
            delivery_complete_count: i32::try_from(complete).unwrap_or(i32::MAX),
            batches: changed.map(state_batch).collect(),
        };
        if start < self.stored.sent_start {
            // A failed write may have moved the start, and cut the batches below it. Kafka's coordinator would move the
            // start back, and those records would be delivered again. So a batch that wins every merge stands in.
            write.start = KEEPS_START;
            let (first, last, state) = (self.stored.start, start.plus(-1), DeliveryState::ARCHIVED);
            if first <= last {
                write.batches.insert(0, StateBatch { first, last, state, delivery_count: i16::MAX });
            }
        }
        self.stored.sent_start = self.stored.sent_start.max(start);
        (self.stored.writing_start, self.stored.is_write_awaited) = (start, false);
        self.window.change_within(due, |delivery| {
            if delivery.storage == Storage::Due {
                delivery.storage = Storage::Writing;
            }
        });
        write
    }

    /// Lets the acknowledgements of the write take effect. After a failure their members hold the records again, and
    /// the other changes go into the next write.
    pub fn end_write(&mut self, is_stored: bool) {
        if is_stored {
            self.stored.start = self.stored.writing_start;
        }
        self.window.change_within(self.window.summary().writing.offsets(), |delivery| {
            if delivery.storage == Storage::Writing {
                delivery.end_write(is_stored);
            }
        });
        assert!(self.stored.start <= self.stored.sent_start, "only a start that was sent is stored");
        assert!(self.stored.start <= self.window.start(), "the stored start passes only final offsets");
    }
}
