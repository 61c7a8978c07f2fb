//! Turns the downloaded ranges of a segment into runs of whole, verified batches.
//!
//! A range may end anywhere. The part of a batch at its end is *carried* over to the next, so no byte is downloaded
//! twice and a batch may be larger than a range.

#![deny(clippy::indexing_slicing, clippy::unwrap_used)]
#![cfg_attr(test, allow(clippy::indexing_slicing, clippy::unwrap_used))]

use std::ops::Range;

use bytes::Bytes;

use super::history::Readable;
use super::manifest::InvalidObject;
use crate::base::{FilePosition, Offset};
use crate::limits::{REMOTE_JOINED_BYTES_MIN, REMOTE_MARK_BYTES};
use crate::log::index::OffsetEntry;
use crate::log::read_plan::{BatchAt, HeaderWalk};
use crate::record::header::HEADER_BYTES;
use crate::record::{Batch, BatchError};

/// All batches of a range of offsets. It has gaps only if the topic was once compacted.
#[derive(Debug)]
pub struct Run {
    pub offsets: Range<Offset>,
    /// Without one, a reader of committed data needs no list of aborted transactions.
    pub has_transactions: bool,
    /// The size of the buffer that `batches` keeps.
    pub memory_bytes: u64,
    batches: Bytes,
    /// The last offsets and the positions of some batches.
    marks: Vec<(Offset, usize)>,
}

/// The whole batches of a run that one read gets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Selection {
    pub bytes: Range<usize>,
    pub first_bytes: usize,
    /// The offset behind the last batch.
    pub end: Offset,
}

impl Run {
    #[must_use]
    pub fn batches(&self) -> &Bytes {
        &self.batches
    }

    /// The first batch that has `offset` or a later one.
    #[must_use]
    pub fn batch_from(&self, offset: Offset) -> Option<BatchAt> {
        self.walk(|(last, _)| *last <= offset).find(|batch| batch.last_offset >= offset)
    }

    /// The batches from `first` on that lie below `end` and fit `bytes_max`, but at least `first`.
    #[must_use]
    pub fn select(&self, first: BatchAt, end: Offset, bytes_max: u64) -> Selection {
        let limit = FilePosition(first.position.0.saturating_add(bytes_max));
        // The batch of the last mark may not fit, so the walk begins one mark earlier.
        let within = self.marks.partition_point(|(last, at)| *last < end && *at as u64 <= limit.0);
        let from = within.checked_sub(2).and_then(|index| self.marks.get(index)).map_or(0, |(_, at)| *at);
        let fitting = self.walk(|(_, at)| *at <= from).take_while(|it| it.last_offset < end && it.end <= limit);
        let last = fitting.last().filter(|last| last.end > first.end).unwrap_or(first);
        let index = |position: FilePosition| usize::try_from(position.0).unwrap_or(usize::MAX);
        Selection {
            bytes: index(first.position)..index(last.end),
            first_bytes: index(first.end) - index(first.position),
            end: last.last_offset.plus(1),
        }
    }

    /// The batches from the last mark on that `precedes`.
    fn walk(&self, precedes: impl FnMut(&(Offset, usize)) -> bool) -> impl Iterator<Item = BatchAt> {
        let mark = self.marks.partition_point(precedes).checked_sub(1).and_then(|index| self.marks.get(index));
        let at = mark.map_or(0, |(_, at)| *at);
        HeaderWalk::new(self.batches.get(at..).unwrap_or_default(), FilePosition(at as u64)).map_while(Result::ok)
    }
}

/// The state between two ranges of one segment.
#[derive(Clone, Debug)]
pub struct Assembler {
    carry: Bytes,
    /// The place of the carry in the segment. A batch begins there.
    position: u64,
    /// No run comes of bytes that end before this place.
    needed_to: u64,
    /// The offset behind the last verified batch.
    next: Option<Offset>,
    /// The first batch begins at or before this offset, unless compaction has removed the segment's beginning.
    anchor: Offset,
    /// The anchor is from the index, so a batch has it.
    is_indexed: bool,
    /// The offsets that no run has covered yet.
    rest: Range<Offset>,
    segment: Range<Offset>,
    segment_bytes: u64,
}

/// The verified beginning of some bytes.
struct Verified {
    /// Without the batches that lie before the wanted offsets.
    bytes: Range<usize>,
    marks: Vec<(Offset, usize)>,
    has_transactions: bool,
}

impl Assembler {
    /// Reads a segment of `segment_bytes` from offset `from` on. `entry` is the last of its index at or before that.
    #[must_use]
    pub fn new(readable: &Readable, segment_bytes: u64, from: Offset, entry: Option<OffsetEntry>) -> Self {
        let entry = entry.filter(|entry| entry.offset <= from && entry.position.0 < segment_bytes);
        Self {
            carry: Bytes::new(),
            position: entry.map_or(0, |entry| entry.position.0),
            needed_to: 0,
            next: None,
            anchor: entry.map_or(readable.segment.start, |entry| entry.offset),
            is_indexed: entry.is_some_and(|entry| entry.position.0 > 0),
            rest: from..readable.end,
            segment: readable.segment.start..readable.segment.end,
            segment_bytes,
        }
    }

    /// Whether runs have covered all readable offsets.
    #[must_use]
    pub fn is_done(&self) -> bool {
        self.rest.is_empty()
    }

    /// The next range of about `range_bytes`. It completes the batch that was begun.
    #[must_use]
    pub fn next_range(&self, range_bytes: u64) -> Range<u64> {
        let start = self.position + self.carried_bytes();
        // With the header behind it, the size of the next batch is known too.
        start..start.saturating_add(range_bytes).max(self.needed_to + HEADER_BYTES as u64)
    }

    #[must_use]
    pub fn carried_bytes(&self) -> u64 {
        self.carry.len() as u64
    }

    /// Frees the carry. The next range has those bytes again.
    pub fn drop_carry(&mut self) {
        self.carry = Bytes::new();
    }

    /// Takes the segment's bytes at `position`, which must not lie behind the start of the next range. Returns the new
    /// run, and the damage that follows it. The run and the carry take no more memory than their bytes.
    pub fn push(&mut self, position: u64, bytes: Bytes) -> (Option<Run>, Result<(), InvalidObject>) {
        self.push_wasting(position, bytes, 0)
    }

    /// As [`push`](Self::push), but most batches stay where they are. That takes up to `spare_bytes` more memory. The
    /// carried batch and a few after it are copied, and become a run of their own.
    pub fn push_in_place(
        &mut self,
        position: u64,
        bytes: Bytes,
        spare_bytes: usize,
    ) -> (Vec<Run>, Result<(), InvalidObject>) {
        let mut runs = Vec::new();
        let head_bytes = usize::try_from(self.needed_to.saturating_sub(position)).unwrap_or(usize::MAX);
        let head_bytes = head_bytes.max(REMOTE_JOINED_BYTES_MIN);
        if !self.carry.is_empty() && head_bytes <= spare_bytes.min(bytes.len()) {
            let (run, result) = self.push(position, bytes.slice(..head_bytes));
            runs.extend(run);
            if result.is_err() || self.is_done() {
                return (runs, result);
            }
            if self.position >= position {
                self.drop_carry();
            }
        }
        let (run, result) = self.push_wasting(position, bytes, spare_bytes);
        runs.extend(run);
        (runs, result)
    }

    /// The run keeps the buffer of `bytes` as it is, unless more than `waste_bytes_max` of it would be unused.
    fn push_wasting(
        &mut self,
        position: u64,
        bytes: Bytes,
        waste_bytes_max: usize,
    ) -> (Option<Run>, Result<(), InvalidObject>) {
        let buffer_bytes = self.carry.is_empty().then_some(bytes.len());
        let known = (self.position + self.carried_bytes()).checked_sub(position);
        let known = known.and_then(|known| usize::try_from(known).ok()).expect("ranges follow each other");
        let new = bytes.slice(known.min(bytes.len())..);
        drop(bytes);
        let joined = if self.carry.is_empty() { new } else { prepend(&self.carry, new) };
        let mut verified = Verified { bytes: 0..0, marks: Vec::new(), has_transactions: false };
        let result = self.verify(&joined, &mut verified);
        self.position += verified.bytes.end as u64;
        let is_at_end = self.position >= self.segment_bytes && result.is_ok();
        let is_finished = is_at_end || self.next.is_some_and(|next| next >= self.rest.end);
        let end = if is_finished { self.rest.end } else { self.next.unwrap_or(self.rest.start).max(self.rest.start) };
        let carry = joined.get(verified.bytes.end..).filter(|_| result.is_ok() && !is_finished);
        self.carry = Bytes::copy_from_slice(carry.unwrap_or_default());
        let offsets = std::mem::replace(&mut self.rest.start, end)..end;
        let mut batches = joined.slice(verified.bytes);
        drop(joined);
        let kept_bytes = buffer_bytes.filter(|bytes| bytes - batches.len() <= waste_bytes_max);
        if kept_bytes.is_none() {
            batches = Vec::from(batches).into_boxed_slice().into();
        }
        let memory_bytes = kept_bytes.unwrap_or(batches.len()) as u64;
        let Verified { marks, has_transactions, .. } = verified;
        ((!offsets.is_empty()).then_some(Run { offsets, has_transactions, memory_bytes, batches, marks }), result)
    }

    fn verify(&mut self, joined: &Bytes, verified: &mut Verified) -> Result<(), InvalidObject> {
        let mut rest = joined.clone();
        // No checksum covers the offsets of a batch, and a wrong one would make consumers skip. So one that follows a
        // gap counts only once its successor fits.
        let mut doubtful: Option<(Batch, usize)> = None;
        loop {
            let at = joined.len() - rest.len();
            let position = self.position + at as u64;
            let damage = |what: &str| Err(InvalidObject(format!("the batch at position {position} {what}")));
            let next = doubtful.as_ref().map(|(batch, _)| batch.header().last_offset().plus(1)).or(self.next);
            // The first batch has no predecessor that would show a lowered offset. The gap behind it hides the anchor.
            let lacks_anchor = self.is_indexed && next.is_none_or(|next| next <= self.anchor);
            if lacks_anchor && position >= self.segment_bytes {
                return Err(InvalidObject(format!("no batch has offset {}, which the index names", self.anchor)));
            }
            if position >= self.segment_bytes || self.next.is_some_and(|next| next >= self.rest.end) {
                doubtful.inspect(|(batch, at)| self.accept(batch, *at, verified));
                return Ok(());
            }
            let batch = match Batch::split_stored(&mut rest) {
                Ok(batch) => batch,
                Err(BatchError::Incomplete { needed, .. }) if position + needed as u64 <= self.segment_bytes => {
                    self.needed_to = position + needed as u64;
                    return Ok(());
                }
                // A message of an old format can be shorter than a header.
                Err(BatchError::Incomplete { needed: HEADER_BYTES, available })
                    if position + (available as u64) < self.segment_bytes =>
                {
                    self.needed_to = self.segment_bytes;
                    return Ok(());
                }
                Err(error) => return damage(&format!("is malformed: {error}")),
            };
            let header = *batch.header();
            let is_misindexed = lacks_anchor && header.base_offset() > self.anchor && !header.is_legacy();
            let segment_start = (!header.is_legacy()).then_some(self.segment.start);
            if !batch.is_crc_valid() {
                return damage("has a wrong checksum");
            }
            if is_misindexed
                || next.or(segment_start).is_some_and(|next| header.base_offset() < next)
                || !(next.unwrap_or(self.segment.start)..self.segment.end).contains(&header.last_offset())
            {
                return damage("has offsets that are out of order");
            }
            doubtful.take().inspect(|(batch, at)| self.accept(batch, *at, verified));
            if header.base_offset() > next.unwrap_or(self.anchor) {
                doubtful = Some((batch, at));
            } else {
                self.accept(&batch, at, verified);
            }
        }
    }

    fn accept(&mut self, batch: &Batch, at: usize, verified: &mut Verified) {
        let header = batch.header();
        self.next = Some(header.last_offset().plus(1));
        if header.last_offset() >= self.rest.end {
            return;
        }
        verified.bytes.end = at + batch.bytes().len();
        if header.last_offset() < self.rest.start {
            verified.bytes.start = verified.bytes.end;
            return;
        }
        let at = at - verified.bytes.start;
        if verified.marks.last().is_none_or(|(_, marked)| at >= marked + REMOTE_MARK_BYTES) {
            verified.marks.push((header.last_offset(), at));
        }
        verified.has_transactions |= !header.is_legacy() && header.attributes().is_transactional();
    }
}

/// Reuses the memory of `bytes` if nothing else has it. New pages for a whole range would cost more than its copy.
fn prepend(first: &[u8], bytes: Bytes) -> Bytes {
    if !bytes.is_unique() {
        return [first, &bytes].concat().into();
    }
    let mut joined = Vec::from(bytes);
    let len = joined.len();
    joined.reserve_exact(first.len());
    // `splice` would move them byte by byte.
    joined.extend_from_slice(first);
    joined.copy_within(..len, first.len());
    joined.split_at_mut(first.len()).0.copy_from_slice(first);
    joined.into()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::base::{NodeId, Timestamp, Uuid};
    use crate::record::{BatchBuilder, BatchOptions};
    use crate::remote::segment::{RemoteSegment, SegmentState};
    use crate::test_support::{Random, seeds};

    /// A batch of two records.
    fn batch(base: i64, value_bytes: usize) -> Vec<u8> {
        let mut builder = BatchBuilder::new(BatchOptions { base_offset: Offset(base), ..BatchOptions::default() });
        builder.append(Timestamp(1), None, Some(&vec![7; value_bytes]), &[]);
        builder.append(Timestamp(2), None, None, &[]);
        builder.build().unwrap().bytes().to_vec()
    }

    fn readable(segment_end: i64, end: i64) -> Readable {
        let segment = RemoteSegment {
            id: Uuid::ZERO,
            start: Offset(0),
            end: Offset(segment_end),
            max_timestamp: Timestamp(2),
            broker: NodeId(1),
            event_time: Timestamp(2),
            epochs: Vec::new(),
            bytes: 0,
            custom_metadata: None,
            state: SegmentState::CopyFinished,
            has_no_aborts: true,
        };
        Readable { segment: Arc::new(segment), end: Offset(end) }
    }

    /// Returns the runs, and whether the segment was read to its end.
    fn read(mut assembler: Assembler, log: &[u8], range_bytes: u64, drops_carry: bool) -> (Vec<Run>, bool) {
        let mut runs = Vec::new();
        while !assembler.is_done() {
            let range = assembler.next_range(range_bytes);
            let bytes = Bytes::copy_from_slice(&log[range.start as usize..log.len().min(range.end as usize)]);
            let (run, result) = assembler.push(range.start, bytes);
            runs.extend(run);
            if result.is_err() {
                return (runs, false);
            }
            if drops_carry {
                assembler.drop_carry();
            }
        }
        (runs, true)
    }

    fn joined(runs: &[Run]) -> Vec<u8> {
        runs.iter().flat_map(|run| run.batches().to_vec()).collect()
    }

    #[test]
    fn ranges_of_any_size_give_each_wanted_batch_once() {
        let batches: Vec<_> = (0..20).map(|number| batch(number * 2, (number * number * 7) as usize)).collect();
        let log = batches.concat();
        for range_bytes in [1, 60, 61, 100, 1_000, 100_000] {
            for drops_carry in [false, true] {
                let assembler = Assembler::new(&readable(40, 30), log.len() as u64, Offset(7), None);
                let (runs, is_whole) = read(assembler, &log, range_bytes, drops_carry);
                assert!(is_whole && joined(&runs) == batches[3..15].concat(), "{range_bytes}");
                assert_eq!(runs[0].offsets.start..runs[runs.len() - 1].offsets.end, Offset(7)..Offset(30));
                assert!(runs.windows(2).all(|pair| pair[0].offsets.end == pair[1].offsets.start));
            }
        }
    }

    #[test]
    fn batches_that_stay_in_place_come_once_and_within_the_spare_memory() {
        let mut bytes_in_place = 0;
        for seed in seeds(40) {
            let mut random = Random::new(seed);
            let value_bytes_max = *random.pick(&[100, 20_000, 300_000]);
            let step = *random.pick(&[2, 2, 3]);
            let mut log = Vec::new();
            let mut end = 0;
            while log.len() < 1 << 20 {
                log.extend(batch(end, random.below(value_bytes_max)));
                end += step;
            }
            let mut assembler = Assembler::new(&readable(end, end), log.len() as u64, Offset(0), None);
            let mut runs: Vec<Run> = Vec::new();
            let mut position = 0;
            while position < log.len() {
                let bytes = Bytes::copy_from_slice(&log[position..log.len().min(position + 1 + random.below(400_000))]);
                let place = bytes.as_ptr_range();
                let len = bytes.len();
                let spare_bytes = random.below(len);
                let reserved = assembler.carried_bytes() + (len + spare_bytes) as u64;
                let (new, result) = assembler.push_in_place(position as u64, bytes, spare_bytes);
                assert!(result.is_ok(), "seed {seed}");
                let used = assembler.carried_bytes() + new.iter().map(|run| run.memory_bytes).sum::<u64>();
                assert!(used <= reserved, "seed {seed}");
                for run in new.iter().filter(|run| run.memory_bytes > run.batches().len() as u64) {
                    assert!(place.contains(&run.batches().as_ptr()), "seed {seed}");
                    bytes_in_place += run.batches().len();
                }
                runs.extend(new);
                position += len;
            }
            assert!(assembler.is_done() && joined(&runs) == log, "seed {seed}");
            assert!(runs.windows(2).all(|pair| pair[0].offsets.end == pair[1].offsets.start), "seed {seed}");
        }
        assert!(bytes_in_place > 0);
    }

    #[test]
    fn gaps_of_a_compaction_are_covered() {
        let log = [batch(4, 10), batch(10, 10), batch(12, 10)].concat();
        let (runs, is_whole) =
            read(Assembler::new(&readable(20, 20), log.len() as u64, Offset(0), None), &log, 1, true);
        assert!(is_whole && joined(&runs) == log);
        assert_eq!(runs[runs.len() - 1].offsets.end, Offset(20));
    }

    #[test]
    fn no_damaged_bit_makes_a_reader_skip() {
        let batches: Vec<_> = (0..5).map(|number| batch(number * 2, 10)).collect();
        let good = batches.concat();
        // The leader epoch of a batch is under no checksum either, and does no harm.
        for at in (0..good.len()).filter(|at| !(12..16).contains(&(at % batches[0].len()))) {
            for bit in 0..8 {
                let mut log = good.clone();
                log[at] ^= 1 << bit;
                let assembler = Assembler::new(&readable(10, 10), log.len() as u64, Offset(0), None);
                let (runs, is_whole) = read(assembler, &log, 100, false);
                let end = runs.last().map_or(0, |run| run.offsets.end.0) as usize;
                assert!(!is_whole && joined(&runs) == batches[..end / 2].concat(), "bit {bit} of byte {at}");
            }
        }
    }

    #[test]
    fn an_index_that_points_too_far_is_noticed() {
        let log = [batch(0, 10), batch(2, 10), batch(4, 10)].concat();
        let entry = OffsetEntry { offset: Offset(3), position: FilePosition(log.len() as u64 / 3 * 2) };
        let assembler = Assembler::new(&readable(6, 6), log.len() as u64, Offset(3), Some(entry));
        let (runs, is_whole) = read(assembler, &log, 1_000, false);
        assert!(!is_whole && runs.is_empty());
    }

    #[test]
    fn a_lowered_offset_of_the_indexed_batch_is_noticed() {
        let entry = OffsetEntry { offset: Offset(3), position: FilePosition(batch(0, 10).len() as u64) };
        for (bases, end, is_intact) in [(&[0, 2, 4][..], 6, true), (&[0, 1, 4][..], 6, false), (&[0, 1][..], 4, false)]
        {
            let log: Vec<u8> = bases.iter().flat_map(|base| batch(*base, 10)).collect();
            let assembler = Assembler::new(&readable(end, end), log.len() as u64, Offset(3), Some(entry));
            let (runs, is_whole) = read(assembler, &log, 1_000, false);
            assert_eq!((is_whole, !runs.is_empty()), (is_intact, is_intact), "{bases:?}");
        }
    }

    #[test]
    fn a_first_batch_that_begins_before_its_segment_is_noticed() {
        let log = [batch(0, 10), batch(3, 10)].concat();
        let mut readable = readable(5, 5);
        Arc::get_mut(&mut readable.segment).unwrap().start = Offset(1);
        let assembler = Assembler::new(&readable, log.len() as u64, Offset(1), None);
        let (runs, is_whole) = read(assembler, &log, 1_000, false);
        assert!(!is_whole && runs.is_empty());
    }

    #[test]
    fn a_selection_has_the_whole_batches_within_both_limits() {
        let batches: Vec<_> = (0..100).map(|number| batch(number * 2, 5_000)).collect();
        let size = batches[0].len();
        let log = batches.concat();
        let assembler = Assembler::new(&readable(200, 200), log.len() as u64, Offset(0), None);
        let run = &read(assembler, &log, 1 << 20, false).0[0];
        for first in 0..100 {
            for fitting in [0, 1, 3, 4, 5, 50, 200] {
                let at = run.batch_from(Offset(first as i64 * 2 + 1)).unwrap();
                let end = (first + fitting).min(90).max(first + 1);
                let expected =
                    Selection { bytes: first * size..end * size, first_bytes: size, end: Offset(end as i64 * 2) };
                assert_eq!(run.select(at, Offset(180), (fitting * size + 1) as u64), expected);
            }
        }
    }
}
