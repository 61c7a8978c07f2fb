//! Order by key: an offset is available only when every earlier record of its key is finished, and that is stored.
//!
//! A record is first *known*: its batch was opened. It is *admitted* when the window has room, and then joins the chain
//! of its key. Only admitted records are delivered. A chain lets go of a record when a write has stored its end. The
//! window cannot tell that, because it drops archived offsets at once.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;

use corelane_core::base::{Monotonic, Offset};
use corelane_core::limits::{SHARE_CONFINED_OFFSETS, SHARE_FEW_KEYS, SHARE_OPEN_RECORDS_MAX, SHARE_READ_OFFSETS};

use super::SharePartition;
use super::delivery::{Delivery, Kind, Outcome};
use super::window::{Window, length, overlap};
use crate::share::opening::{Body, KnownRecord, OpenedBatches, Opening};

/// Locks were lost, so workers that nobody knows of may still run the records below `end`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Takeover {
    pub since: Monotonic,
    pub end: Offset,
}

impl Takeover {
    /// One that covers both.
    #[must_use]
    pub fn and(self, other: Option<Self>) -> Self {
        other.map_or(self, |other| Self { since: self.since.max(other.since), end: self.end.max(other.end) })
    }
}

#[derive(Debug, Default)]
pub(super) struct Order {
    pub(super) records: BTreeMap<Offset, KnownRecord>,
    /// The admitted records that have a key, by its hash.
    pub(super) chains: BTreeSet<(u64, Offset)>,
    admitted_end: Offset,
    known_end: Offset,
    /// The known gaps of compaction that are not admitted yet. They count as lost when they are archived.
    removed: VecDeque<Range<Offset>>,
    pub(super) cached_bytes: u64,
    /// The log has lost a record of the takeover. Any later record may have its key.
    has_unknown_key: bool,
    /// The end of the last offsets that compaction has removed.
    removed_end: Offset,
    /// The first offsets that were archived without a known key: for the next write, and for the one in flight. Another
    /// replica may still have their records, and would deliver them late. So later offsets wait until that is stored.
    unkeyed_due: Option<Offset>,
    unkeyed_writing: Option<Offset>,
}

impl Order {
    /// No offset from this one on may be delivered.
    pub(super) fn deliverable_end(&self) -> Offset {
        self.unkeyed_writing.or(self.unkeyed_due).unwrap_or(self.admitted_end)
    }

    /// The log lacks the offsets up to `end`, and some were archived for that.
    pub(super) fn note_removal(&mut self, end: Offset) {
        if self.admitted_end < end {
            self.unkeyed_due.get_or_insert(self.admitted_end);
        }
    }

    pub(super) fn begin_write(&mut self) {
        self.unkeyed_writing = self.unkeyed_writing.or(self.unkeyed_due.take());
    }

    /// A write has stored this start.
    pub(super) fn end_write(&mut self, start: Offset, window: &mut Window) {
        self.unkeyed_writing = None;
        let finished = window.all(Kind::Writing).filter(|(_, it)| it.to_store().0 != Outcome::Available);
        let finished: Vec<_> = finished.map(|(offsets, _)| offsets).collect();
        self.finish(Offset(i64::MIN)..start, window);
        finished.into_iter().for_each(|offsets| self.finish(offsets, window));
    }

    fn head(&self, key: u64) -> Option<Offset> {
        self.chains.range((key, Offset(i64::MIN))..).next().filter(|head| head.0 == key).map(|head| head.1)
    }

    fn take_removed_below(&mut self, end: Offset) -> Option<Range<Offset>> {
        if self.removed.front()?.start < end { self.removed.pop_front() } else { None }
    }

    /// Lets the keys of these offsets go on. Their end is stored.
    fn finish(&mut self, offsets: Range<Offset>, window: &mut Window) {
        while let Some((&offset, _)) = self.records.range(offsets.clone()).next() {
            let record = self.records.remove(&offset).expect("it was just found");
            self.cached_bytes -= record.body.cached_bytes();
            let key = record.key.filter(|key| self.chains.remove(&(*key, offset)));
            if let Some(head) = key.and_then(|key| self.head(key)) {
                window.change(Kind::Open, head..head.plus(1), &mut |delivery| delivery.is_behind = false);
            }
        }
    }

    /// Drops at least so many cached bytes, beginning with the records that are needed last.
    pub(super) fn shed(&mut self, bytes: u64) {
        let kept = self.cached_bytes.saturating_sub(bytes);
        for record in self.records.values_mut().rev().filter(|record| record.body.cached_bytes() > 0) {
            self.cached_bytes -= std::mem::replace(&mut record.body, Body::Dropped).cached_bytes();
            if self.cached_bytes <= kept {
                break;
            }
        }
    }
}

impl SharePartition {
    /// The takeover that holds records back.
    pub(super) fn takeover(&self) -> Option<Takeover> {
        self.takeover.filter(|takeover| self.order.is_some() && takeover.end > self.window.start())
    }

    pub(super) fn takeover_ends_at(&self) -> Option<Monotonic> {
        self.takeover().map(|takeover| takeover.since.plus_ms(self.settings.takeover_ms))
    }

    /// The takeover that the next load must wait for, if this partition is dropped now.
    #[must_use]
    pub fn takeover_after_loss(&self, now: Monotonic) -> Option<Takeover> {
        let has_holders = self.order.is_some() && self.window.count(Kind::Locked) > 0;
        has_holders.then(|| Takeover { since: now, end: self.window.end() }.and(self.takeover)).or(self.takeover())
    }

    /// An unknown worker may run a record whose key cannot be read any more, so all keys wait. The record stays open
    /// meanwhile, and a further leader finds it too.
    pub(super) fn holds_all_keys(&self) -> bool {
        let has_unknown_key = self.order.as_ref().is_some_and(|order| order.has_unknown_key);
        self.awaits_former_workers() && (has_unknown_key || self.window.start() < self.log_start)
    }

    /// The first offset from this one on that is open or new, and that the log has.
    fn next_open(&self, from: Offset) -> Offset {
        let from = from.max(self.log_start);
        let end = self.window.end();
        self.window.first(Kind::Open, from..end).map_or(from.max(end), |(offsets, _)| offsets.start)
    }

    /// The next offset to admit, if there is room for it.
    pub(super) fn admissible(&self) -> Option<Offset> {
        let offset = self.next_open(self.order.as_ref()?.admitted_end);
        let has_room = (offset < self.window.end() || self.room() > 0) && !self.lacks_room_for_keys();
        (offset < self.horizon() && has_room).then_some(offset)
    }

    /// Whether it has admitted all known records, and memory allows no more.
    #[must_use]
    pub fn lacks_room_for_keys(&self) -> bool {
        self.order.as_ref().filter(|_| self.is_short_of_keys).is_some_and(|order| {
            order.records.len() as i64 >= SHARE_FEW_KEYS && self.next_open(order.admitted_end) >= order.known_end
        })
    }

    /// Admits known records while there is room.
    fn admit(&mut self) {
        while let Some(offset) = self.admissible()
            && let Some(order) = self.order.as_deref_mut().filter(|order| offset < order.known_end)
        {
            let next = order.records.range(offset..).next().map(|(offset, record)| (*offset, record.key));
            let Some((_, key)) = next.filter(|next| next.0 == offset) else {
                let end = next.map_or(order.known_end, |next| next.0);
                self.window.extend(end, Delivery::NEW);
                if offset < order.removed_end && self.window.first(Kind::Waiting, offset..end).is_some() {
                    order.note_removal(end);
                }
                order.admitted_end = end;
                while let Some(gap) = self.order.as_mut().and_then(|order| order.take_removed_below(end)) {
                    self.losses.compaction += self.archive(gap);
                }
                self.archive(offset..end);
                continue;
            };
            let key = key.filter(|_| self.window.at(offset).is_none_or(|it| !it.is(Kind::DeadLetter)));
            let is_behind = key.is_some_and(|key| order.head(key).is_some());
            order.chains.extend(key.map(|key| (key, offset)));
            order.admitted_end = offset.plus(1);
            self.window.extend(offset.plus(1), Delivery::NEW);
            if is_behind {
                self.window.change(Kind::Open, offset..offset.plus(1), &mut |delivery| delivery.is_behind = true);
            }
        }
    }

    /// After a load, the window also counts the records that are not admitted yet, and those of a takeover.
    fn has_ready(&self, records: i64) -> bool {
        let reach = self.reach();
        let mut left = records;
        let reaches_all = reach.start <= self.window.start() && self.window.end() <= reach.end;
        self.window.count(Kind::Available) >= records
            && (reaches_all
                || self.ready().any(|(offsets, _)| {
                    left -= length(&offsets);
                    left <= 0
                }))
    }

    /// The batches to open before a fetch: that of the next record if its bytes are not cached, or else new ones while
    /// fewer than `ready_min` records are ready.
    pub fn next_opening(&mut self, ready_min: i64) -> Option<Opening> {
        self.is_opening_stale = false;
        self.admit();
        let order = self.order.as_ref()?;
        let is_missing = |offset| order.records.get(&offset).is_none_or(|it| matches!(it.body, Body::Dropped));
        let first = self.ready().next().map(|(offsets, _)| offsets.start);
        let (from, end) = match first.filter(|first| is_missing(*first)) {
            Some(first) => (first, order.known_end),
            None if first.is_some() && self.has_ready(ready_min) => return None,
            None => (self.admissible()?, Offset(i64::MAX)),
        };
        let open_end = self.window.first(Kind::Final, from..end).map_or(end, |(finished, _)| finished.start);
        let records_max = if self.is_confined {
            SHARE_CONFINED_OFFSETS
        } else if self.is_short_of_keys {
            SHARE_FEW_KEYS
        } else {
            SHARE_OPEN_RECORDS_MAX
        };
        let needed = from..from.plus(SHARE_READ_OFFSETS).min(open_end).min(self.horizon());
        Some(Opening { needed, end, records_max, seed: Some(self.seed) })
    }

    /// Takes the records of an [opening](Self::next_opening).
    pub fn learn(&mut self, OpenedBatches { offsets, records, gaps, .. }: OpenedBatches) {
        let Some((admitted_end, known_end)) = self.order.as_ref().map(|it| (it.admitted_end, it.known_end)) else {
            return;
        };
        // Order may have been switched off and on during the read.
        if offsets.start > self.next_open(known_end) || self.is_opening_stale {
            return;
        }
        let mut has_unknown_key = false;
        let mut removed_end = Offset(0);
        for gap in gaps {
            let archived = self.archive(gap.offsets.start..gap.offsets.end.min(admitted_end));
            if gap.is_removed {
                removed_end = gap.offsets.end;
                let new = gap.offsets.start.max(known_end)..gap.offsets.end;
                self.losses.compaction += archived;
                has_unknown_key |=
                    self.takeover().is_some_and(|it| self.waiting_or_new(new.start..new.end.min(it.end)) > 0);
                has_unknown_key |= self.inherited_locks > 0 && self.window.first(Kind::Locked, new.clone()).is_some();
                if let Some(order) = self.order.as_mut().filter(|_| !new.is_empty()) {
                    order.removed.push_back(new);
                }
            }
        }
        let Some(order) = self.order.as_deref_mut() else { return };
        for (offset, record) in records {
            if offset >= self.window.end() || self.window.at(offset).is_some_and(|it| it.is(Kind::Open)) {
                order.cached_bytes += record.body.cached_bytes();
                order.cached_bytes -= order.records.insert(offset, record).map_or(0, |old| old.body.cached_bytes());
            }
        }
        order.known_end = known_end.max(offsets.end);
        order.removed_end = order.removed_end.max(removed_end);
        order.has_unknown_key |= has_unknown_key;
        self.admit();
    }

    /// The number of these offsets that would be delivered.
    fn waiting_or_new(&self, offsets: Range<Offset>) -> u64 {
        let new = length(&overlap(&offsets, &(self.window.end()..offsets.end))).max(0);
        (new + self.window.within(Kind::Waiting, offsets).map(|(part, _)| length(&part)).sum::<i64>()).unsigned_abs()
    }

    /// The bytes of records that it keeps for [filtered batches](Self::acquire_filtered).
    #[must_use]
    pub fn cached_bytes(&self) -> u64 {
        self.order.as_ref().map_or(0, |order| order.cached_bytes)
    }

    /// Drops at least so many of those bytes. A fetch opens their batches again.
    pub fn shed(&mut self, bytes: u64) {
        if let Some(order) = &mut self.order {
            order.shed(bytes);
        }
    }
}
