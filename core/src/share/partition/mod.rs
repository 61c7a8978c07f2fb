//! A share partition: the state of the records of one partition for one share group (KIP-932).
//!
//! | from | event | to |
//! | --- | --- | --- |
//! | Available | a fetch | Acquired, and the delivery count rises |
//! | Available | it is a marker, aborted, compacted away or below the log's start | Archived |
//! | Acquired | accept | Acknowledged |
//! | Acquired | gap | Archived |
//! | Acquired | release, lock timeout, end of the session | Available; given up at the delivery limit |
//! | Acquired | reject | given up: Archiving if the group has a dead-letter topic, else Archived |
//! | Archiving | the dead letter is written | Archived |
//!
//! An acknowledgement takes effect when it is stored. Every other change takes effect at once, and the next write
//! stores it. Locks are never stored. One write is in flight, with all changes since the last.

#![cfg_attr(not(test), deny(clippy::indexing_slicing, clippy::unwrap_used, clippy::cast_possible_truncation))]

mod acknowledge;
mod acquire;
mod delivery;
mod storing;
mod summary;
#[cfg(test)]
mod tests;
mod window;

pub use self::acknowledge::{AcknowledgeType, Acknowledged, AcknowledgementBatch, validate};
pub use self::acquire::{AcquireLimits, AcquiredRange, LogBatch};
use self::delivery::{Delivery, Outcome, State};
use self::storing::StoredMarks;
use self::window::Window;
use super::dead_letter::{Cause, DeadRange};
use super::session::SessionId;
use super::settings::DeliverySettings;
use crate::base::{Monotonic, Offset};
use crate::protocol::KafkaString;

/// The member that has acquired a record, and the session in which it did.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Holder {
    pub session: SessionId,
    pub member: KafkaString,
}

/// One share partition in one leader epoch.
#[derive(Debug)]
pub struct SharePartition {
    /// A change counts from the next event on.
    pub settings: DeliverySettings,
    /// Memory is short, so only the first few offsets of the window can be acquired. That is enough to move its start.
    pub is_confined: bool,
    window: Window,
    log_start: Offset,
    stored: StoredMarks,
}

impl DeliverySettings {
    fn given_up(&self, cause: Cause) -> Outcome {
        if self.has_dead_letters { Outcome::Archiving(cause) } else { Outcome::Archived }
    }

    fn released(&self, delivery_count: i16) -> Outcome {
        if delivery_count < self.delivery_count_max { Outcome::Available } else { self.given_up(Cause::DeliveryLimit) }
    }
}

impl SharePartition {
    /// Archives the available offsets that retention or DeleteRecords has removed. Locks below the start stay.
    pub fn follow_log_start(&mut self, log_start: Offset) {
        self.log_start = log_start;
        if self.window.start() < log_start && self.first_available().unwrap_or(self.window.end()) < log_start {
            self.window.extend(log_start, Delivery::NEW);
            self.window.change_within(self.window.start()..log_start, |delivery| {
                if delivery.is_available() {
                    delivery.unlock(Outcome::Archived);
                }
            });
        }
    }

    fn first_available(&self) -> Option<Offset> {
        self.window.available().next().map(|offsets| offsets.start)
    }

    /// The ranges that it has, with each locked offset as one. No acknowledgement raises it, so none lacks memory.
    #[must_use]
    pub fn weight(&self) -> u64 {
        self.window.summary().weight
    }

    /// No lock runs out before this time. It is exact after [`expire`](Self::expire), and `None` without locks.
    #[must_use]
    pub fn next_expiry(&self) -> Option<Monotonic> {
        self.window.summary().expiry
    }

    /// Releases the offsets whose locks have run out, and returns their number.
    pub fn expire(&mut self, now: Monotonic) -> u64 {
        let acquired = self.window.summary().acquired;
        self.window.change_within(self.window.offsets(), |delivery| {
            if matches!(delivery.state(), State::Acquired(lock) if lock.expires_at <= now) {
                delivery.unlock(self.settings.released(delivery.count));
            }
        });
        acquired - self.window.summary().acquired
    }

    /// Releases the records of a member whose session has ended. Those of a later session stay: the member may have
    /// reconnected before this partition learns of the end.
    pub fn release(&mut self, ended: &Holder) {
        let has_ended = |holder: &Holder| holder.session <= ended.session && holder.member == ended.member;
        let mut ended_lock = None;
        self.window.change_within(self.window.offsets(), |delivery| match delivery.state() {
            State::Acquired(lock) if has_ended(&lock.holder) => delivery.unlock(self.settings.released(delivery.count)),
            State::Settling(lock, _) if has_ended(&lock.holder) => delivery.set_expiry(Monotonic(0), &mut ended_lock),
            _ => {}
        });
    }

    /// The ranges that are due for the dead-letter topic. Their state is stored, so they are never delivered again.
    pub fn dead_letters(&self) -> impl Iterator<Item = DeadRange> {
        self.window.within(self.window.summary().dead_letters.offsets()).filter_map(|(offsets, delivery)| {
            let cause = delivery.dead_letter()?;
            Some(DeadRange { first: offsets.start, last: offsets.end.plus(-1), delivery_count: delivery.count, cause })
        })
    }

    /// Archives the ranges of an earlier call to [`dead_letters`](Self::dead_letters).
    pub fn dead_letters_written(&mut self, ranges: &[DeadRange]) {
        let parts = ranges.iter().map(|range| (range.first..range.last.plus(1), ()));
        self.window.change(parts, |delivery, ()| delivery.unlock(Outcome::Archived));
    }
}
