//! Chooses the offsets of a fetch, and locks them.

use std::ops::Range;
use std::rc::Rc;

use corelane_core::base::{Monotonic, Offset, Timestamp};
use corelane_core::limits::{
    SHARE_CONFINED_OFFSETS, SHARE_HOLE_BYTES_MAX, SHARE_HOLE_OFFSETS_MAX, SHARE_OPEN_RECORDS_MAX, SHARE_RANGES_MAX,
    SHARE_SPAN_OFFSETS_MAX, SHARE_WINDOW_OFFSETS_MAX,
};

use super::delivery::{Delivery, Kind, Lock, State};
use super::window::{length, overlap};
use super::{Holder, SharePartition};

/// The limits of a ShareFetch.
#[derive(Clone, Copy, Debug)]
pub struct AcquireLimits {
    pub records_max: i64,
    /// A new range begins with the next record batch once a range has this length.
    pub range_length: i64,
    /// The mode `record_limit` (KIP-1206). Otherwise a fetch exceeds `records_max` to finish a record batch.
    pub is_strict: bool,
    /// The response has no records yet. Only then it takes a last attempt, or one batch of any size.
    pub is_first: bool,
}

/// The offsets of a [`LogBatch`], as far as its header tells.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Content {
    Records,
    /// Compaction has removed some records.
    Sparse,
    /// Compaction has removed all.
    Removed,
    /// A transaction marker, or an aborted batch that the group must not see.
    Hidden,
}

/// A record batch of the log, or a gap between two.
#[derive(Clone, Debug)]
pub struct LogBatch {
    pub offsets: Range<Offset>,
    pub content: Content,
    /// Its stored size.
    pub bytes: u64,
    /// The largest of its records; negative if they have none.
    pub timestamp: Timestamp,
}

impl LogBatch {
    #[must_use]
    pub fn is_deliverable(&self) -> bool {
        matches!(self.content, Content::Records | Content::Sparse)
    }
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
pub(super) struct Selection {
    limits: AcquireLimits,
    delivery_count_max: i16,
    pub(super) ranges: Vec<AcquiredRange>,
    taken: i64,
    /// A limit that also holds within a record batch.
    taken_max: i64,
}

impl Selection {
    pub(super) fn new(partition: &SharePartition, mut limits: AcquireLimits) -> Self {
        limits.records_max = limits.records_max.min(partition.locks_left());
        limits.is_strict |= partition.settings.is_ordered;
        let taken_max = if limits.is_strict { limits.records_max } else { i64::MAX };
        Self {
            limits,
            delivery_count_max: partition.settings.delivery_count_max,
            ranges: Vec::new(),
            taken: 0,
            taken_max,
        }
    }

    /// The deliveries after which a record is suspected to be poison.
    fn unsuspected_deliveries(&self) -> i16 {
        (self.delivery_count_max.saturating_add(1) / 2).max(2).min(self.delivery_count_max - 1)
    }

    /// The most records in a response that begins with this delivery. Smaller and smaller responses keep a poison
    /// record from using up the attempts of its neighbours.
    fn records_max_for(&self, delivery_count: i16, first_length: i64) -> i64 {
        match u32::try_from(delivery_count - self.unsuspected_deliveries()) {
            Ok(0) | Err(_) => i64::MAX,
            Ok(_) if delivery_count >= self.delivery_count_max => self.limits.is_first.into(),
            Ok(halvings) => first_length.checked_shr(halvings).unwrap_or(0).max(1),
        }
    }

    /// Returns whether it has taken any of the offsets.
    pub(super) fn add(&mut self, offsets: Range<Offset>, delivery: &Delivery, begins_batch: bool) -> bool {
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
            _ if offsets.is_empty() => return false,
            Some(last) if continues(last) => last.offsets.end = offsets.end,
            _ => self.ranges.push(AcquiredRange { offsets, delivery_count }),
        }
        true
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
    pub(super) fn room(&self) -> i64 {
        let span = length(&(self.base()..self.window.end()));
        let room = if self.settings.counts_open_records() {
            (SHARE_OPEN_RECORDS_MAX - self.window.count(Kind::Open)).min(SHARE_SPAN_OFFSETS_MAX.saturating_sub(span))
        } else {
            self.settings.locks_max.saturating_sub(span)
        };
        if self.window.run_count() < SHARE_RANGES_MAX { room.max(0) } else { 0 }
    }

    /// The records that may still be locked. A window that counts offsets needs no such limit.
    pub(super) fn locks_left(&self) -> i64 {
        let left = (self.settings.locks_max - self.window.count(Kind::Locked)).max(0);
        if self.settings.counts_open_records() { left } else { i64::MAX }
    }

    /// No offset from this one on can be acquired or admitted.
    pub(super) fn horizon(&self) -> Offset {
        let stop = self.stop.map_or(Offset(i64::MAX), |stop| stop.offset);
        match self.window.start() {
            start if self.holds_all_keys() => start,
            start if self.is_confined => stop.min(start.plus(SHARE_CONFINED_OFFSETS)),
            _ => stop,
        }
    }

    /// Only the available offsets among these can be acquired.
    pub(super) fn reach(&self) -> Range<Offset> {
        let start = self.takeover().map_or(self.window.start(), |takeover| takeover.end);
        start..self.order.as_ref().map_or(Offset(i64::MAX), |order| order.deliverable_end()).min(self.horizon())
    }

    pub(super) fn ready(&self) -> impl Iterator<Item = (Range<Offset>, &Delivery)> {
        self.window.within(Kind::Available, self.reach())
    }

    /// The offset at which a fetch would find work, if the log has it.
    #[must_use]
    pub fn next_offset(&self) -> Option<Offset> {
        self.wanted(1).map(|wanted| wanted.start).or_else(|| self.admissible().filter(|_| self.locks_left() > 0))
    }

    /// The offsets whose batches a fetch of so many records needs. `None` if it can acquire nothing.
    #[must_use]
    pub fn wanted(&self, records: i64) -> Option<Range<Offset>> {
        let new = self.window.end()..self.window.end().plus(self.room()).min(self.reach().end);
        let (mut wanted, mut left) = (None::<Range<Offset>>, records.min(self.locks_left()));
        let mut passed = 0i64;
        for offsets in self.ready().map(|(offsets, _)| offsets).chain([new]) {
            let taken = length(&offsets).min(left);
            passed += wanted.as_ref().map_or(0, |wanted| offsets.start - wanted.end);
            if taken <= 0 || passed > SHARE_HOLE_OFFSETS_MAX {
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
        batches: &[LogBatch],
        limits: AcquireLimits,
        now: Monotonic,
    ) -> Vec<AcquiredRange> {
        let (mut selection, reach) = (Selection::new(self, limits), self.reach());
        let (mut skipped, mut hole_bytes) = (Vec::new(), 0u64);
        for batch in batches {
            if selection.is_full() || batch.offsets.start >= reach.end || hole_bytes > SHARE_HOLE_BYTES_MAX {
                break;
            }
            let is_clipped = batch.is_deliverable() || self.order.is_some();
            let offsets = if is_clipped { overlap(&batch.offsets, &reach) } else { batch.offsets.clone() };
            self.grow(offsets.end, batch);
            let taken = selection.taken;
            if batch.is_deliverable() {
                for (part, delivery) in self.window.within(Kind::Available, offsets) {
                    let begins_batch = part.start == batch.offsets.start;
                    if !selection.add(part, delivery, begins_batch) {
                        break;
                    }
                }
            } else {
                skipped.push((offsets, batch.content));
            }
            // The response has all batches from the first acquired offset to the last.
            hole_bytes += if taken > 0 && taken == selection.taken { batch.bytes } else { 0 };
        }
        self.lock(&selection.ranges, holder, now);
        for (offsets, content) in skipped {
            let archived = self.archive(offsets);
            self.losses.compaction += if content == Content::Removed { archived } else { 0 };
        }
        selection.ranges
    }

    /// Takes the offsets of a batch up to `end` into the window, if that has room.
    fn grow(&mut self, end: Offset, batch: &LogBatch) {
        let end_max = match self.room() {
            0 => return,
            _ if !batch.is_deliverable() => end,
            room if self.settings.counts_open_records() => self.window.end().plus(room),
            _ => self.base().plus(SHARE_WINDOW_OFFSETS_MAX),
        };
        self.window.extend(end.min(end_max), Delivery::NEW);
    }

    pub(super) fn lock(&mut self, ranges: &[AcquiredRange], holder: &Holder, now: Monotonic) {
        let lock =
            Rc::new(Lock { holder: holder.clone(), acquired_at: now, expires_at: now.plus_ms(self.settings.lock_ms) });
        for range in ranges {
            self.window.change(Kind::Available, range.offsets.clone(), &mut |delivery| {
                if delivery.count == 0 {
                    delivery.first_length = u16::try_from(range.length()).unwrap_or(u16::MAX);
                }
                delivery.acquire(&lock, range.delivery_count);
            });
        }
    }

    /// Whether these ranges must be the only ones of their response.
    #[must_use]
    pub fn is_last_attempt(&self, ranges: &[AcquiredRange]) -> bool {
        ranges.first().is_some_and(|range| range.delivery_count >= self.settings.delivery_count_max)
    }

    /// Undoes an acquisition whose records were not sent. It does not count as a delivery.
    pub fn give_back(&mut self, holder: &Holder, ranges: &[AcquiredRange]) {
        for range in ranges {
            self.window.change(Kind::Locked, range.offsets.clone(), &mut |delivery| {
                let is_held = matches!(delivery.state(), State::Acquired(lock) if lock.holder == *holder);
                if is_held && delivery.count == range.delivery_count {
                    delivery.give_back();
                }
            });
        }
    }
}
