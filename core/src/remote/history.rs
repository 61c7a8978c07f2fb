//! The remote segments of one partition, and those of them that belong to a replica's log.
//!
//! Segments can overlap, because each replica rolls at its own offsets. After an unclean election, a segment can also
//! have records whose offsets the log has used again. An epoch and an offset name one record for ever, so a segment
//! counts as far as its epochs are those of the log.

use std::ops::Bound;
use std::sync::Arc;

use super::log_start::RecordedStart;
use super::segment::{RemoteSegment, SegmentChange, SegmentState};
use super::tags::Tag;
use crate::base::{Offset, Uuid};
use crate::log::epochs::LeaderEpochs;
use crate::shared_map::SharedMap;

/// The leader epochs of a replica's log, and its end.
#[derive(Clone, Copy, Debug)]
pub struct Lineage<'a> {
    pub epochs: &'a LeaderEpochs,
    pub end: Offset,
}

impl Lineage<'_> {
    /// The offset up to which `segment` has the records of this log. Offsets before the log's first epoch are deleted,
    /// and are not compared.
    #[must_use]
    pub fn shared_end(&self, segment: &RemoteSegment) -> Offset {
        let ours = self.epochs.entries();
        let Some(first) = ours.first() else { return segment.start };
        let end = segment.end.min(self.end);
        let mut offset = segment.start.max(first.start_offset);
        while offset < end {
            let epoch = segment.epochs.iter().rfind(|entry| entry.start_offset <= offset).map(|entry| entry.epoch);
            if epoch != self.epochs.epoch_of(offset) {
                return if offset == first.start_offset { segment.start } else { offset };
            }
            let our_next = ours.get(ours.partition_point(|entry| entry.start_offset <= offset));
            let its_next = segment.epochs.iter().find(|entry| entry.start_offset > offset);
            offset = our_next.into_iter().chain(its_next).map(|entry| entry.start_offset).fold(end, Offset::min);
        }
        end.max(segment.start)
    }
}

/// A finished copy that has records of a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Readable {
    pub segment: Arc<RemoteSegment>,
    /// Its records from here on are not those of the log, and must not be served.
    pub end: Offset,
}

/// The segments whose deletion has not finished. A clone costs nothing.
#[derive(Clone, Debug, Default)]
pub struct RemoteHistory {
    segments: SharedMap<(Offset, Uuid), Arc<RemoteSegment>>,
    starts: SharedMap<Uuid, Offset>,
    /// No segment has had more offsets, which bounds the search for overlapping ones.
    span_max: i64,
    /// The highest end of a finished copy whose deletion has begun.
    deleted_to: Offset,
    /// It outlives the segment whose record has brought it.
    recorded_start: Option<RecordedStart>,
    /// The number of records that have changed it.
    version: u64,
}

impl RemoteHistory {
    /// A history without segments that continues from `version`.
    #[must_use]
    pub fn empty_at(version: u64) -> Self {
        Self { version, ..Self::default() }
    }

    /// Applies a record. Returns false for one that Kafka would drop too.
    pub fn apply(&mut self, change: SegmentChange) -> bool {
        let segment = match change {
            // A producer's retry may repeat the first record after a later one.
            SegmentChange::Add(segment) if self.get(segment.id).is_some() => return false,
            SegmentChange::Add(segment) if segment.state != SegmentState::CopyStarted => return false,
            SegmentChange::Add(segment) => segment,
            SegmentChange::Update(update) => match self.get(update.id) {
                Some(known) if known.state.may_become(update.state) && update.state != SegmentState::CopyStarted => {
                    RemoteSegment {
                        state: update.state,
                        broker: update.broker,
                        event_time: update.event_time,
                        custom_metadata: update.custom_metadata.or_else(|| known.custom_metadata.clone()),
                        ..RemoteSegment::clone(known)
                    }
                }
                _ => return false,
            },
        };
        self.version += 1;
        let was_finished = self.get(segment.id).is_some_and(|known| known.state == SegmentState::CopyFinished);
        if was_finished && segment.state == SegmentState::DeletionStarted && !segment.has(Tag::Replaced) {
            self.deleted_to = self.deleted_to.max(segment.end);
        }
        self.recorded_start = self.recorded_start.max(RecordedStart::of(&segment));
        if segment.state == SegmentState::DeletionFinished {
            self.starts.remove_cow(&segment.id);
            self.segments.remove_cow(&(segment.start, segment.id));
        } else {
            self.span_max = self.span_max.max(segment.end.0.saturating_sub(segment.start.0));
            self.starts.insert_cow(segment.id, segment.start);
            self.segments.insert_cow((segment.start, segment.id), Arc::new(segment));
        }
        true
    }

    /// Whether an upload has ever begun, even if its segment is deleted by now.
    #[must_use]
    pub fn has_had_segments(&self) -> bool {
        self.span_max > 0
    }

    /// A leader has deleted copies up to here.
    #[must_use]
    pub fn deleted_to(&self) -> Offset {
        self.deleted_to
    }

    /// A log that goes on behind `newest` has no record below this offset. If a later leader than that of the recorded
    /// start has written into `newest`, only the copy's own leader epochs know the start.
    #[must_use]
    pub fn start_behind(&self, newest: &Readable) -> Offset {
        let is_of_its_log = |start: &RecordedStart| {
            newest.segment.epochs.iter().all(|it| it.epoch <= start.epoch || it.start_offset >= newest.end)
        };
        let recorded = self.recorded_start.filter(is_of_its_log).map(|start| start.offset);
        let first = self.finished_from(Offset(0)).next().map(|first| first.start);
        recorded.max(first).unwrap_or_default()
    }

    /// Rises with each change.
    #[must_use]
    pub fn version(&self) -> u64 {
        self.version
    }

    #[must_use]
    pub fn len(&self) -> usize {
        self.segments.len()
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    #[must_use]
    pub fn get(&self, id: Uuid) -> Option<&Arc<RemoteSegment>> {
        self.segments.get(&(*self.starts.get(&id)?, id))
    }

    /// The segments in any state, by their first offsets.
    pub fn segments(&self) -> impl DoubleEndedIterator<Item = &Arc<RemoteSegment>> {
        self.segments.into_iter().map(|(_, segment)| segment)
    }

    /// The finished copies that may end after `offset`, by their first offsets.
    pub fn finished_from(&self, offset: Offset) -> impl Iterator<Item = &Arc<RemoteSegment>> {
        let lowest = (Offset(offset.0.saturating_sub(self.span_max)), Uuid::ZERO);
        let from = self.segments.range((Bound::Included(lowest), Bound::Unbounded));
        from.map(|(_, segment)| segment).filter(|segment| segment.state == SegmentState::CopyFinished)
    }

    /// A copy that has the log's record at `offset`.
    #[must_use]
    pub fn find(&self, offset: Offset, lineage: Lineage<'_>) -> Option<Readable> {
        let lowest = (Offset(offset.0.saturating_sub(self.span_max)), Uuid::ZERO);
        let highest = (offset, Uuid([u8::MAX; 16]));
        let before = self.segments.range((Bound::Included(lowest), Bound::Included(highest))).rev();
        let around = before.map(|(_, it)| it).filter(|it| it.state == SegmentState::CopyFinished && it.end > offset);
        let (end, segment) = around.map(|it| (lineage.shared_end(it), it)).find(|(end, _)| *end > offset)?;
        Some(Readable { segment: Arc::clone(segment), end })
    }

    /// The copies that have the log's records from `offset` on, each once, up to the first gap.
    pub fn chain<'a>(&'a self, offset: Offset, lineage: Lineage<'a>) -> impl Iterator<Item = Readable> + 'a {
        std::iter::successors(self.find(offset, lineage), move |last| self.find(last.end, lineage))
    }

    /// The first offset from `offset` on that has no copy.
    #[must_use]
    pub fn copied_to(&self, offset: Offset, lineage: Lineage<'_>) -> Offset {
        self.chain(offset, lineage).last().map_or(offset, |last| last.end)
    }

    /// The first offset from `offset` on that has a copy.
    #[must_use]
    pub fn first_copied(&self, offset: Offset, lineage: Lineage<'_>) -> Option<Offset> {
        let first = self.finished_from(offset).find(|it| lineage.shared_end(it) > it.start.max(offset))?;
        Some(first.start.max(offset))
    }
}
