//! Chooses the offsets of a fetch, and locks them.

use std::ops::Range;
use std::rc::Rc;

use super::delivery::{Delivery, Lock, Outcome, State};
use super::window::length;
use super::{Holder, SharePartition};
use crate::base::{Monotonic, Offset};
use crate::limits::{SHARE_CONFINED_OFFSETS, SHARE_RANGES_MAX, SHARE_WINDOW_OFFSETS_MAX};

/// The limits of a ShareFetch.
#[derive(Clone, Copy, Debug)]
pub struct AcquireLimits {
    pub records_max: i64,
    /// A new range begins with the next record batch once a range has this length.
    pub range_length: i64,
    /// The mode `record_limit` (KIP-1206). Otherwise a fetch exceeds `records_max` to finish a record batch.
    pub is_strict: bool,
}

/// A record batch of the log, or a gap between two.
#[derive(Clone, Debug)]
pub struct LogBatch {
    pub offsets: Range<Offset>,
    /// False for a gap, a transaction marker, and an aborted batch that the group must not see.
    pub is_deliverable: bool,
}

/// Offsets that a fetch has acquired.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AcquiredRange {
    pub offsets: Range<Offset>,
    pub delivery_count: i16,
}

impl AcquiredRange {
    #[must_use]
    pub fn length(&self) -> i64 {
        length(&self.offsets)
    }
}

/// The ranges of one fetch while they are chosen.
struct Selection {
    limits: AcquireLimits,
    delivery_count_max: i16,
    ranges: Vec<AcquiredRange>,
    taken: i64,
    /// A limit that also holds within a record batch.
    taken_max: i64,
}

impl Selection {
    /// The deliveries after which a record is suspected to be poison.
    fn unsuspected_deliveries(&self) -> i16 {
        (self.delivery_count_max.saturating_add(1) / 2).max(2)
    }

    /// The most records in a response that begins with this delivery. Smaller and smaller responses keep a poison
    /// record from using up the attempts of its neighbours.
    fn records_max_for(&self, delivery_count: i16, first_length: i64) -> i64 {
        match u32::try_from(delivery_count - self.unsuspected_deliveries()) {
            Ok(0) | Err(_) => i64::MAX,
            Ok(_) if delivery_count >= self.delivery_count_max => 1,
            Ok(halvings) => first_length.checked_shr(halvings).unwrap_or(0).max(1),
        }
    }

    fn add(&mut self, offsets: Range<Offset>, delivery: &Delivery, begins_batch: bool) {
        let delivery_count = delivery.count.saturating_add(1);
        self.taken_max = match self.ranges.first().map(|first| first.delivery_count) {
            None => self.taken_max.min(self.records_max_for(delivery_count, delivery.first_length.into())),
            // Suspects share a response only with those of the same count.
            Some(first) if first != delivery_count && first.max(delivery_count) > self.unsuspected_deliveries() => {
                self.taken
            }
            Some(_) => self.taken_max,
        };
        let offsets = offsets.start..offsets.end.min(offsets.start.plus(self.taken_max - self.taken));
        self.taken += length(&offsets);
        let length_max = if begins_batch && !self.limits.is_strict { self.limits.range_length } else { i64::MAX };
        let continues = |last: &AcquiredRange| {
            last.offsets.end == offsets.start && last.delivery_count == delivery_count && last.length() < length_max
        };
        match self.ranges.last_mut() {
            _ if offsets.is_empty() => {}
            Some(last) if continues(last) => last.offsets.end = offsets.end,
            _ => self.ranges.push(AcquiredRange { offsets, delivery_count }),
        }
    }

    fn is_full(&self) -> bool {
        self.taken >= self.taken_max.min(self.limits.records_max)
    }
}

impl SharePartition {
    /// The offset from which the limits on the window count.
    fn base(&self) -> Offset {
        self.window.start().max(self.log_start)
    }

    /// The number of offsets by which the window may grow.
    fn room(&self) -> i64 {
        let room = length(&(self.window.end()..self.base().plus(self.settings.window_offsets)));
        if self.window.run_count() < SHARE_RANGES_MAX { room.max(0) } else { 0 }
    }

    /// No offset from this one on can be acquired.
    fn horizon(&self) -> Offset {
        if self.is_confined { self.window.start().plus(SHARE_CONFINED_OFFSETS) } else { Offset(i64::MAX) }
    }

    /// The offsets whose batches a fetch of so many records needs. `None` if the window is full.
    #[must_use]
    pub fn wanted(&self, records: i64) -> Option<Range<Offset>> {
        let new = self.window.end()..self.window.end().plus(self.room());
        let (mut wanted, mut left) = (None::<Range<Offset>>, records);
        for offsets in self.window.available().chain([new]) {
            let taken = length(&(offsets.start..offsets.end.min(self.horizon()))).min(left);
            if taken <= 0 {
                break;
            }
            wanted = Some(wanted.map_or(offsets.start, |wanted| wanted.start)..offsets.start.plus(taken));
            left -= taken;
            if left == 0 {
                break;
            }
        }
        wanted
    }

    /// Acquires available offsets of `batches`, which follow each other without a hole.
    pub fn acquire(
        &mut self,
        holder: &Holder,
        batches: impl IntoIterator<Item = LogBatch>,
        limits: AcquireLimits,
        now: Monotonic,
    ) -> Vec<AcquiredRange> {
        let taken_max = if limits.is_strict { limits.records_max } else { i64::MAX };
        let delivery_count_max = self.settings.delivery_count_max;
        let mut selection = Selection { limits, delivery_count_max, ranges: Vec::new(), taken: 0, taken_max };
        let mut skipped = Vec::new();
        for LogBatch { mut offsets, is_deliverable } in batches {
            if selection.is_full() || offsets.start >= self.horizon() {
                break;
            }
            if is_deliverable {
                offsets.end = offsets.end.min(self.horizon());
            }
            if self.room() > 0 {
                let end_max = if is_deliverable { self.base().plus(SHARE_WINDOW_OFFSETS_MAX) } else { offsets.end };
                self.window.extend(offsets.end.min(end_max), Delivery::NEW);
            }
            for (part, delivery) in self.window.within(offsets.clone()).filter(|(_, it)| it.is_available()) {
                if is_deliverable {
                    let begins_batch = part.start == offsets.start;
                    selection.add(part, delivery, begins_batch);
                } else {
                    skipped.push((part, ()));
                }
            }
        }
        self.window.change(skipped, |delivery, ()| delivery.unlock(Outcome::Archived));
        let lock = Lock { holder: holder.clone(), expires_at: now.plus_ms(self.settings.lock_ms) };
        self.lock(&selection.ranges, &Rc::new(lock));
        selection.ranges
    }

    fn lock(&mut self, ranges: &[AcquiredRange], lock: &Rc<Lock>) {
        self.window.change(ranges.iter().map(|range| (range.offsets.clone(), range)), |delivery, range| {
            if delivery.count == 0 {
                delivery.first_length = u16::try_from(range.length()).unwrap_or(u16::MAX);
            }
            delivery.acquire(lock, range.delivery_count);
        });
    }

    /// Undoes an acquisition whose records were not sent. It does not count as a delivery.
    pub fn give_back(&mut self, holder: &Holder, ranges: &[AcquiredRange]) {
        let parts = ranges.iter().map(|range| (range.offsets.clone(), range.delivery_count));
        self.window.change(parts, |delivery, count| {
            if delivery.count == *count && matches!(delivery.state(), State::Acquired(lock) if lock.holder == *holder) {
                delivery.give_back();
            }
        });
    }
}
