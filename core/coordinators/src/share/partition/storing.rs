//! Loads a share partition from its stored state, and makes the writes that keep that state current.
//!
//! One write is in flight at a time, and it carries all changes since the one before.

use std::ops::Range;

use corelane_core::base::{LeaderEpoch, Monotonic, Offset};
use corelane_core::protocol::KafkaString;

use super::delay::Sightings;
use super::delivery::{Delivery, JOINED, Kind, Lock, Outcome, Storage};
use super::window::{Window, length};
use super::{Holder, Losses, SharePartition, Takeover};
use crate::share::dead_letter::Cause;
use crate::share::session::SessionId;
use crate::share::settings::DeliverySettings;
use crate::share::state::{DeliveryState, StateBatch, StateEpoch, StoredState, Write};

/// The facts that a share partition knows of its stored state.
#[derive(Debug)]
pub(super) struct StoredMarks {
    epoch: StateEpoch,
    /// The coordinator has confirmed that no offset below this one is delivered again.
    pub(super) start: Offset,
    /// The start of the last write. A failed write may have been stored.
    sent_start: Offset,
    /// An acknowledgement waits for a write, although it may have changed nothing.
    pub(super) is_write_awaited: bool,
    /// The last write has failed.
    pub(super) has_failed: bool,
}

fn state_batch(offsets: Range<Offset>, delivery: &Delivery, joins_final: bool) -> StateBatch {
    let (outcome, delivery_count) =
        if joins_final && !delivery.is(Kind::Incomplete) { JOINED } else { delivery.to_store() };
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
    /// leader ended, and are available. A record that has failed begins its pause again. `seed` must be random.
    #[must_use]
    pub fn load(
        stored: &StoredState,
        settings: DeliverySettings,
        takeover: Option<Takeover>,
        seed: u64,
        now: Monotonic,
    ) -> Self {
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
        let mut partition = Self {
            is_confined: false,
            losses: Losses::default(),
            settings,
            seed,
            window,
            log_start: Offset(0),
            stored: StoredMarks { epoch, start, sent_start: start, is_write_awaited: false, has_failed: false },
            order: None,
            is_opening_stale: false,
            takeover,
            inherited_locks: 0,
            sightings: Sightings::default(),
            stop: None,
            has_spared: false,
            is_short_of_keys: false,
        };
        partition.set_settings(settings, now);
        partition.expire(now);
        let backoff = partition.backoff(now);
        partition.window.change_all(Kind::Available, &mut |delivery| {
            if delivery.count > 0 && settings.backoff_ms > 0 {
                let holder = Holder { session: SessionId(0), member: KafkaString::default() };
                delivery.pause(Lock { holder, acquired_at: now, expires_at: backoff.end(delivery.count) });
            }
        });
        partition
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
            && (self.stored.start..=self.stored.sent_start).contains(&stored.start)
            && self.window.all(Kind::Any).all(|(offsets, it)| !is_written(it) || is_known(offsets.start))
    }

    /// Whether there is something to write.
    #[must_use]
    pub fn has_changes(&self) -> bool {
        self.stored.is_write_awaited || self.stored.start < self.window.start() || self.window.count(Kind::Due) > 0
    }

    /// Returns the write with all changes so far. [`end_write`](Self::end_write) must come before the next.
    pub fn begin_write(&mut self, leader_epoch: LeaderEpoch) -> Write {
        let window = &self.window;
        assert_eq!(window.count(Kind::Writing), 0, "one write is in flight at a time");
        // The start passes the acknowledgements of this very write, so those that come in order need no batch.
        let start = window.all(Kind::Incomplete).next().map_or(window.end(), |(offsets, _)| offsets.start);
        // Kafka's coordinator would follow, and finished records would be delivered again.
        assert!(start >= self.stored.sent_start, "the start never goes back");
        let complete = length(&(start..window.end())) - window.count(Kind::Incomplete);
        let changed = window.within(Kind::Due, start..window.end());
        let write = Write {
            state_epoch: self.stored.epoch,
            leader_epoch,
            start,
            delivery_complete_count: i32::try_from(complete).unwrap_or(i32::MAX),
            batches: changed.map(|(offsets, delivery)| state_batch(offsets, delivery, window.joins_final)).collect(),
        };
        if let Some(order) = &mut self.order {
            order.begin_write();
        }
        self.stored.sent_start = start;
        self.stored.is_write_awaited = false;
        self.window.change_all(Kind::Due, &mut |delivery| delivery.storage = Storage::Writing);
        write
    }

    /// Lets the acknowledgements of the write take effect. After a failure they go into the next write, so a finished
    /// job does not run again while the coordinator is away.
    pub fn end_write(&mut self, is_stored: bool) {
        self.stored.has_failed = !is_stored;
        if !is_stored {
            self.window.change_all(Kind::Writing, &mut |delivery| delivery.storage = Storage::Due);
            return;
        }
        self.stored.start = self.stored.sent_start;
        if let Some(order) = &mut self.order {
            order.end_write(self.stored.start, &mut self.window);
        }
        self.window.change_all(Kind::Writing, &mut |delivery| {
            delivery.storage = Storage::Stored;
            delivery.take_effect();
        });
        assert!(self.stored.start <= self.window.start(), "the stored start passes only final offsets");
    }
}
