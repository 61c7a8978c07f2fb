//! A share partition: the state of the records of one partition for one share group (KIP-932).
//!
//! | from | event | to |
//! | --- | --- | --- |
//! | Available | a fetch | Acquired, and the delivery count rises |
//! | Available | it is a marker, aborted, compacted away or below the log's start | Archived |
//! | Acquired | accept | Acknowledged |
//! | Acquired | gap | Archived |
//! | Acquired | release, lock timeout, end of the session | Available after any back-off; given up at the delivery limit |
//! | Acquired | reject | given up: Archiving if the group has a dead-letter topic, else Archived |
//! | Archiving | the dead letter is written | Archived |
//!
//! An acknowledgement takes effect when it is stored. Every other change takes effect at once, and the next write
//! stores it. Locks are never stored. One write is in flight, with all changes since the last.
//!
//! | file | job |
//! | --- | --- |
//! | `delivery`, `runs`, `window` | the state of an offset, and of all offsets in flight |
//! | `acquire`, `acknowledge`, `releasing` | the beginning and the ends of a lock; back-off |
//! | `storing` | loads and writes |
//! | `delay` | holds young batches back |
//! | `order`, `filtered` | order by key, and its responses |
//! | `handover` | passes locks to the next load |
//! | `waits` | explains a wait |

#![cfg_attr(not(test), deny(clippy::indexing_slicing, clippy::unwrap_used, clippy::cast_possible_truncation))]

mod acknowledge;
mod acquire;
mod delay;
mod delivery;
mod filtered;
mod handover;
mod order;
mod releasing;
mod runs;
mod storing;
#[cfg(test)]
mod tests;
mod waits;
mod window;

use std::ops::Range;

use corelane_core::base::{Monotonic, Offset};
use corelane_core::limits::{SHARE_KNOWN_RECORD_RANGES, SHARE_UNREADABLE_RETRY_MS, SHARE_WINDOW_OFFSETS_MAX};
use corelane_core::protocol::KafkaString;
pub use corelane_core::share_waits::{Blocker, WaitCause, Waits};

pub use self::acknowledge::{AcknowledgeType, Acknowledged, AcknowledgementBatch, validate};
pub use self::acquire::{AcquireLimits, AcquiredRange, Content, LogBatch};
use self::delay::Sightings;
use self::delivery::{Delivery, JOINED, Kind, Outcome};
pub use self::filtered::Filtered;
pub use self::handover::Outstanding;
use self::order::Order;
pub use self::order::Takeover;
pub use self::releasing::Ending;
use self::storing::StoredMarks;
use self::window::Window;
use super::dead_letter::DeadRange;
use super::opening::{Gap, Opening};
use super::session::SessionId;
use super::settings::DeliverySettings;

/// The member that has acquired a record, and the session in which it did.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Holder {
    pub session: SessionId,
    pub member: KafkaString,
}

/// Offsets that have ended without an outcome from a member, and without a dead letter.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Losses {
    /// The start of the log has passed them.
    pub retention: u64,
    pub compaction: u64,
    /// The log lacks them, although it is not compacted. Only the caller can tell these from the last.
    pub missing: u64,
    pub delivery_limit: u64,
}

/// No offset from this one on is delivered for a time.
#[derive(Clone, Copy, Debug)]
struct Stop {
    offset: Offset,
    until: Monotonic,
    cause: WaitCause,
}

/// One share partition in one leadership.
#[derive(Debug)]
pub struct SharePartition {
    /// Memory is short, so only the first few offsets of the window can be acquired. That is enough to move its start.
    pub is_confined: bool,
    /// Memory is half used, so an ordered group keeps few keys. The rest is left to locks and to other groups.
    pub is_short_of_keys: bool,
    /// The caller takes them.
    pub losses: Losses,
    settings: DeliverySettings,
    /// A secret, for the hashes of keys and the jitter.
    seed: u64,
    window: Window,
    log_start: Offset,
    stored: StoredMarks,
    order: Option<Box<Order>>,
    /// The isolation level has changed since the last read for keys began.
    is_opening_stale: bool,
    takeover: Option<Takeover>,
    inherited_locks: i64,
    sightings: Sightings,
    stop: Option<Stop>,
    /// It has [spared](Delivery::spare) a record. That is not stored.
    has_spared: bool,
}

impl SharePartition {
    #[must_use]
    pub fn settings(&self) -> &DeliverySettings {
        &self.settings
    }

    /// Locks stay as they are. A pause is cut to the length that it would get now.
    pub fn set_settings(&mut self, settings: DeliverySettings, now: Monotonic) {
        let before = std::mem::replace(&mut self.settings, settings);
        self.stop = None;
        self.end_inherited_locks(now);
        if settings.delay_ms != before.delay_ms {
            self.sightings = Sightings::default();
        }
        if settings.committed_only != before.committed_only {
            self.is_opening_stale = true;
            // The next read finds the aborted records.
            self.shed(u64::MAX);
        }
        if settings.is_ordered != self.order.is_some() {
            self.order = settings.is_ordered.then(Box::default);
            self.window.change_all(Kind::Open, &mut |delivery| delivery.is_behind = false);
        }
        self.window.joins_final = settings.counts_open_records();
        if self.window.joins_final {
            self.window.change_all(Kind::Final, &mut |delivery| {
                if delivery.to_store() != JOINED {
                    delivery.unlock(JOINED.0);
                    delivery.count = JOINED.1;
                }
            });
        }
        let backoff = self.backoff(now);
        let mut shared = None;
        self.window.change_all(Kind::Open, &mut |delivery| {
            if delivery.pause_end().is_some_and(|end| backoff.end(delivery.count) < end) {
                delivery.set_expiry(backoff.end(delivery.count), &mut shared);
            }
        });
    }

    /// Whether it must stay in memory without sessions. A new load would begin its pauses and delays again.
    #[must_use]
    pub fn remembers_waits(&self) -> bool {
        self.settings.delay_ms > 0
            || ((self.settings.backoff_ms > 0 || self.has_spared) && self.window.count(Kind::Waiting) > 0)
    }

    /// Archives the waiting offsets that retention or DeleteRecords has removed. Locks below the start stay.
    pub fn follow_log_start(&mut self, log_start: Offset) {
        self.log_start = log_start;
        self.stop.take_if(|stop| stop.offset < log_start);
        if self.window.start() < log_start && !self.holds_all_keys() {
            self.window.extend(log_start, Delivery::NEW);
            let archived = self.archive(self.window.start()..log_start);
            self.losses.retention += archived;
            if let Some(order) = self.order.as_mut().filter(|_| archived > 0) {
                order.note_removal(log_start);
            }
        }
    }

    /// Archives those of the offsets that wait, and returns their number.
    fn archive(&mut self, offsets: Range<Offset>) -> u64 {
        self.window.change(Kind::Waiting, offsets, &mut |delivery| delivery.unlock(Outcome::Archived))
    }

    /// The records to look for before a fetch, because compaction may have removed them since their last delivery.
    /// librdkafka never acknowledges a response that has only gaps.
    #[must_use]
    pub fn doubtful(&self, batches: &[LogBatch]) -> Option<Opening> {
        let sparse = batches.iter().filter(|batch| batch.content == Content::Sparse);
        let mut available = sparse.flat_map(|batch| {
            let retried = self.window.within(Kind::Available, batch.offsets.clone()).filter(|(_, it)| it.count > 0);
            retried.map(|(offsets, _)| offsets)
        });
        let first = available.next()?;
        let end = available.last().map_or(first.end, |last| last.end);
        Some(Opening { needed: first.start..end, end, records_max: SHARE_WINDOW_OFFSETS_MAX, seed: None })
    }

    /// Archives the waiting offsets that compaction has removed.
    pub fn archive_gaps(&mut self, gaps: &[Gap]) {
        for gap in gaps.iter().filter(|gap| gap.is_removed) {
            self.losses.compaction += self.archive(gap.offsets.clone());
        }
    }

    /// Stops deliveries at a batch that cannot be opened. A later fetch tries it again.
    pub fn hold_unreadable(&mut self, offset: Offset, now: Monotonic) {
        self.stop_at(Stop { offset, until: now.plus_ms(SHARE_UNREADABLE_RETRY_MS), cause: WaitCause::Unreadable });
    }

    fn stop_at(&mut self, stop: Stop) {
        self.stop = self.stop.filter(|earlier| earlier.offset < stop.offset).or(Some(stop));
    }

    /// The ranges that it has, with each locked offset as one. No acknowledgement raises it, so none lacks memory.
    #[must_use]
    pub fn weight(&self) -> u64 {
        let known = self.order.as_ref().map_or(0, |order| order.records.len() as u64);
        self.window.weight() + known * SHARE_KNOWN_RECORD_RANGES + self.sightings.len() as u64
    }

    /// The ranges that are due for the dead-letter topic. Their state is stored, so they are never delivered again.
    pub fn dead_letters(&self) -> impl Iterator<Item = DeadRange> {
        self.window.all(Kind::DeadLetter).filter_map(|(offsets, delivery)| {
            let (Outcome::Archiving(cause), delivery_count) = delivery.to_store() else { return None };
            Some(DeadRange { first: offsets.start, last: offsets.end.plus(-1), delivery_count, cause })
        })
    }

    /// Archives the ranges of an earlier call to [`dead_letters`](Self::dead_letters).
    pub fn dead_letters_written(&mut self, ranges: &[DeadRange]) {
        for range in ranges {
            self.window
                .change(Kind::DeadLetter, range.first..range.last.plus(1), &mut |it| it.unlock(Outcome::Archived));
        }
    }
}
