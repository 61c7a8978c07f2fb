//! Builds the segments that a replica [lacks](crate::partition::Partition::lacks_records) from another one's batches.

use std::ops::Range;

use bytes::{Bytes, BytesMut};

use crate::base::{FilePosition, LeaderEpoch, Offset, Timestamp};
use crate::log::aborted::{self, AbortedTransaction};
use crate::log::roll::{ActiveSegment, IncomingBatch};
use crate::log::{IndexBuilder, LeaderEpochs, ProducerStates};
use crate::partition::{LogSettings, Segment};
use crate::record::{Batch, BatchError, Batches, EndMarker};

/// The replica id with which ListOffsets is answered by followers too. Kafka calls it the debugging id.
pub const ANY_REPLICA: i32 = -2;

/// The offsets of one replica's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicaOffsets {
    pub log_start: Offset,
    pub local_start: Offset,
    pub end: Offset,
}

impl ReplicaOffsets {
    #[must_use]
    pub fn lacks_records(self) -> bool {
        self.log_start < self.local_start
    }

    /// The first of the `wanted` offsets from which this replica has all of them on its disk.
    #[must_use]
    pub fn first_of(self, wanted: &Range<Offset>) -> Option<Offset> {
        Some(self.local_start.max(wanted.start)).filter(|first| *first < wanted.end && self.end >= wanted.end)
    }
}

/// Why fetched batches cannot precede the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RefetchFault {
    #[error("it sent no batches: {0}")]
    Malformed(#[source] BatchError),
    #[error("its batch at offset {0} has a wrong checksum")]
    Checksum(Offset),
    #[error("its batch at offset {0} does not belong to this log")]
    Foreign(Offset),
}

/// A segment whose `.log` is complete, and the contents of its other files.
#[derive(Debug)]
pub struct RefetchedSegment {
    pub segment: Segment,
    pub offset_index: Bytes,
    pub time_index: Bytes,
    pub transaction_index: Bytes,
}

/// A write to the files of the new segments.
#[derive(Debug)]
pub enum RefetchStep {
    Append { base: Offset, position: FilePosition, batches: Bytes },
    End(RefetchedSegment),
}

/// The segment that takes the next batch.
#[derive(Debug)]
struct OpenSegment {
    segment: Segment,
    index: IndexBuilder,
    aborted: Vec<AbortedTransaction>,
    unwritten: BytesMut,
}

impl OpenSegment {
    fn new(base: Offset, settings: &LogSettings, wall: Timestamp) -> Self {
        let index = IndexBuilder::new(base, settings.index);
        Self { segment: Segment::new(base, wall), index, aborted: Vec::new(), unwritten: BytesMut::new() }
    }

    fn must_roll(&self, incoming: &IncomingBatch, settings: &LogSettings, wall: Timestamp) -> bool {
        let Segment { base, bytes, first_timestamp, created, .. } = self.segment;
        let is_index_full = self.index.is_full();
        let active = ActiveSegment { base_offset: base, bytes, first_timestamp, created_at: created, is_index_full };
        settings.roll.decide(&active, incoming, wall).is_some()
    }

    fn flush(&mut self, steps: &mut Vec<RefetchStep>) {
        let batches = self.unwritten.split().freeze();
        let position = FilePosition(self.segment.bytes.saturating_sub(batches.len() as u64));
        if !batches.is_empty() {
            steps.push(RefetchStep::Append { base: self.segment.base, position, batches });
        }
    }
}

/// A copy of the records in a range of offsets.
#[derive(Debug)]
pub struct Refetch {
    /// The offsets that are still to come.
    rest: Range<Offset>,
    has_batches: bool,
    epochs: LeaderEpochs,
    settings: LogSettings,
    wall: Timestamp,
    producers: ProducerStates,
    open: OpenSegment,
}

impl Refetch {
    /// `offsets` end at the first local segment of the log that has these `epochs`.
    #[must_use]
    pub fn new(offsets: Range<Offset>, epochs: LeaderEpochs, settings: LogSettings, wall: Timestamp) -> Self {
        let mut producers = ProducerStates::new();
        producers.set_limit(settings.producers_max);
        producers.expect_history(offsets.end, wall);
        let open = OpenSegment::new(offsets.start, &settings, wall);
        Self { rest: offsets, has_batches: false, epochs, settings, wall, producers, open }
    }

    /// The offset to fetch; `None` once the last segment has ended.
    #[must_use]
    pub fn next_offset(&self) -> Option<Offset> {
        (!self.rest.is_empty()).then_some(self.rest.start)
    }

    /// Takes the records that were fetched from [that offset](Self::next_offset) on.
    ///
    /// # Errors
    /// The first batch at fault. The copy must be given up.
    pub fn take(&mut self, records: Bytes) -> Result<Vec<RefetchStep>, RefetchFault> {
        let mut steps = Vec::new();
        for batch in Batches::stored(records) {
            let batch = match batch {
                Ok(batch) => batch,
                Err(BatchError::Incomplete { .. }) => break,
                Err(error) => return Err(RefetchFault::Malformed(error)),
            };
            if !batch.is_crc_valid() {
                return Err(RefetchFault::Checksum(batch.header().base_offset()));
            }
            if batch.header().base_offset() < self.rest.end {
                self.add(&batch, &mut steps)?;
            } else {
                self.skip_to(self.rest.end, &mut steps);
            }
            if self.rest.is_empty() {
                self.roll(&mut steps);
                return Ok(steps);
            }
        }
        self.open.flush(&mut steps);
        Ok(steps)
    }

    fn add(&mut self, batch: &Batch, steps: &mut Vec<RefetchStep>) -> Result<(), RefetchFault> {
        let header = batch.header();
        let base = header.base_offset();
        let last_offset = header.last_offset();
        let epoch = header.leader_epoch();
        let is_ours = epoch == LeaderEpoch::NONE || self.epochs.epoch_of(last_offset).is_none_or(|own| own == epoch);
        // DeleteRecords may have moved the log's start into the first batch.
        let first_allowed = if self.has_batches { self.rest.start } else { Offset(0) };
        if !is_ours || !self.rest.contains(&last_offset) || !(first_allowed..=last_offset).contains(&base) {
            return Err(RefetchFault::Foreign(base));
        }
        if base < self.rest.start {
            self.rest.start = base;
            self.open = OpenSegment::new(base, &self.settings, self.wall);
        }
        let bytes = batch.bytes().len() as u64;
        let max_timestamp = header.max_timestamp();
        if self.open.must_roll(&IncomingBatch { bytes, last_offset, max_timestamp }, &self.settings, self.wall) {
            self.skip_to(base, steps);
            self.roll(steps);
        }
        let open = &mut self.open;
        if open.segment.bytes == 0 {
            open.segment.first_timestamp = max_timestamp;
        }
        open.index.add_batch(FilePosition(open.segment.bytes), bytes, last_offset, max_timestamp);
        open.segment.bytes = open.segment.bytes.saturating_add(bytes);
        open.unwritten.extend_from_slice(batch.bytes());
        let marker = if header.attributes().is_control() { EndMarker::parse(&batch.payload()) } else { None };
        open.aborted.extend(self.producers.replay(header, marker).and_then(|ended| ended.aborted()));
        self.rest.start = last_offset.plus(1);
        self.has_batches = true;
        Ok(())
    }

    /// Passes the offsets that compaction has removed. As in a follower's log, only an empty segment ends in a gap.
    fn skip_to(&mut self, offset: Offset, steps: &mut Vec<RefetchStep>) {
        if self.rest.start < offset {
            self.roll(steps);
            self.rest.start = offset;
        }
    }

    /// Ends the open segment at the next offset, unless it begins there.
    fn roll(&mut self, steps: &mut Vec<RefetchStep>) {
        if self.open.segment.base >= self.rest.start {
            return;
        }
        let next = OpenSegment::new(self.rest.start, &self.settings, self.wall);
        let mut ended = std::mem::replace(&mut self.open, next);
        ended.flush(steps);
        ended.index.finish();
        steps.push(RefetchStep::End(RefetchedSegment {
            segment: Segment { largest: ended.index.largest(), ..ended.segment },
            offset_index: Bytes::copy_from_slice(ended.index.offsets().bytes()),
            time_index: Bytes::copy_from_slice(ended.index.times().bytes()),
            transaction_index: aborted::to_bytes(&ended.aborted),
        }));
    }
}
