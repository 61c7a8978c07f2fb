//! The total retention of a tiered log, and the remote segments that its leader deletes.
//!
//! `retention.*` covers the copies and the local records without one, so no byte counts twice. It only raises the log
//! start. Objects go once they lie below that start.

use std::sync::Arc;

use super::history::{Lineage, RemoteHistory};
use super::segment::{RemoteSegment, SegmentState};
use crate::base::{LeaderEpoch, Offset, Timestamp};
use crate::limits::{REMOTE_DELETIONS_MAX, REMOTE_UNFINISHED_COPY_MS_MAX};
use crate::log::epochs::LeaderEpochs;
use crate::log::retention::{LogEnds, RetainedSegment, RetentionRules};

/// A leader's log at one moment.
#[derive(Clone, Debug)]
pub struct TieredLog {
    pub leader_epoch: LeaderEpoch,
    pub epochs: LeaderEpochs,
    pub ends: LogEnds,
    pub local_start: Offset,
    /// The local segments, ascending.
    pub segments: Vec<RetainedSegment>,
    pub retention: RetentionRules,
}

/// A number of segments, and their size.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Amount {
    pub segments: u64,
    pub bytes: u64,
}

impl Amount {
    pub fn add(&mut self, bytes: u64) {
        self.segments += 1;
        self.bytes = self.bytes.saturating_add(bytes);
    }
}

/// The work of a leader, and the state that it reports.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Expiry {
    /// It must be on the device before anything is deleted.
    pub log_start: Offset,
    /// The first of the segments to delete.
    pub deletions: Vec<Arc<RemoteSegment>>,
    /// All of them.
    pub due: Amount,
    /// The finished copies that stay.
    pub kept: Amount,
    /// Those of them that have records which an unclean election has left aside.
    pub diverged_segments: u64,
    /// The first offsets that should have a copy, and have none.
    pub gap: Option<(Offset, Offset)>,
}

impl Expiry {
    /// Deletes every segment of a topic that is no longer tiered.
    #[must_use]
    pub fn of_all(history: &RemoteHistory, leader_epoch: LeaderEpoch, log_start: Offset) -> Self {
        let mut expiry = Self { log_start, ..Self::default() };
        if !is_deposed(history, leader_epoch) {
            history.segments().for_each(|segment| expiry.delete(segment));
        }
        expiry
    }

    fn delete(&mut self, segment: &Arc<RemoteSegment>) {
        self.due.add(segment.bytes);
        if self.deletions.len() < REMOTE_DELETIONS_MAX {
            self.deletions.push(Arc::clone(segment));
        }
    }
}

/// Whether a later leader has uploaded a segment. The settings and the log that this one knows may be outdated then.
fn is_deposed(history: &RemoteHistory, leader_epoch: LeaderEpoch) -> bool {
    history.segments().any(|segment| segment.epochs.last().is_some_and(|last| last.epoch > leader_epoch))
}

impl TieredLog {
    fn lineage(&self) -> Lineage<'_> {
        Lineage { epochs: &self.epochs, end: self.ends.log_end }
    }

    /// `history` has at least the records that were acknowledged before this leadership began.
    #[must_use]
    pub fn expiry(&self, history: &RemoteHistory, now: Timestamp) -> Expiry {
        let mut expiry = Expiry { log_start: self.ends.log_start, ..Expiry::default() };
        if is_deposed(history, self.leader_epoch) {
            return expiry;
        }
        let log_start = self.start_after_deletions(history);
        let (segments, gap) = self.both_tiers(history, log_start);
        let expired = self.retention.decide(&segments, &LogEnds { log_start, ..self.ends }, now);
        expiry.log_start = expired.map_or(log_start, |expired| expired.log_start);
        expiry.gap = gap.filter(|(_, end)| *end > expiry.log_start);
        for segment in history.segments() {
            if self.is_garbage(segment, history, expiry.log_start, now) {
                expiry.delete(segment);
            } else if segment.state == SegmentState::CopyFinished {
                expiry.kept.add(segment.bytes);
                expiry.diverged_segments += u64::from(self.lineage().shared_end(segment) < segment.end);
            }
        }
        expiry
    }

    /// An earlier leader may have deleted segments without telling this replica. Kafka begins at the first copy that
    /// it finds. We need the record of a deletion for that, so that lost metadata never passes for one.
    fn start_after_deletions(&self, history: &RemoteHistory) -> Offset {
        let first_copied = history.first_copied(self.ends.log_start, self.lineage());
        let first_readable = first_copied.map_or(self.local_start, |first| first.min(self.local_start));
        first_readable.min(history.deleted_to()).max(self.ends.log_start)
    }

    /// The log as one list of segments without overlaps, and its first gap.
    fn both_tiers(
        &self,
        history: &RemoteHistory,
        log_start: Offset,
    ) -> (Vec<RetainedSegment>, Option<(Offset, Offset)>) {
        let mut segments = Vec::new();
        let mut gaps = Vec::new();
        let mut offset = log_start;
        loop {
            for copy in history.chain(offset, self.lineage()) {
                let RemoteSegment { start, end, bytes, max_timestamp, .. } = *copy.segment;
                let bytes = share_of(bytes, start..end, offset..copy.end);
                segments.push(RetainedSegment { base_offset: offset, bytes, largest_timestamp: max_timestamp });
                offset = copy.end;
            }
            if offset >= self.local_start {
                break;
            }
            let next =
                history.first_copied(offset, self.lineage()).map_or(self.local_start, |it| it.min(self.local_start));
            gaps.push((segments.len(), offset, next));
            segments.push(RetainedSegment { base_offset: offset, bytes: 0, largest_timestamp: Timestamp(i64::MAX) });
            offset = next;
        }
        let ends = self.segments.iter().skip(1).map(|next| next.base_offset).chain([self.ends.log_end]);
        for (local, end) in self.segments.iter().zip(ends).filter(|(local, end)| *end > offset || local.bytes == 0) {
            let base_offset = local.base_offset.max(offset);
            let bytes = share_of(local.bytes, local.base_offset..end, base_offset..end.max(base_offset));
            segments.push(RetainedSegment { base_offset, bytes, ..*local });
        }
        // Retention takes the last entry for the active segment.
        if self.segments.last().is_some_and(|active| active.bytes > 0) && offset >= self.ends.log_end {
            segments.push(RetainedSegment { base_offset: offset, bytes: 0, largest_timestamp: Timestamp(i64::MAX) });
        }
        // The records of a gap are no younger than those after it.
        for (index, ..) in &gaps {
            if let Some([gap, next, ..]) = segments.get_mut(*index..) {
                gap.largest_timestamp = next.largest_timestamp;
            }
        }
        (segments, gaps.first().map(|(_, start, end)| (*start, *end)))
    }

    fn is_garbage(&self, segment: &RemoteSegment, history: &RemoteHistory, log_start: Offset, now: Timestamp) -> bool {
        let age_ms = |time: Timestamp| now.0.saturating_sub(time.0);
        let from = segment.start.max(log_start);
        // Like cut records, those that an election has left aside may be the last copy.
        let is_expired_aside = || {
            let age_max_ms = self.retention.age_max_ms.filter(|_| self.retention.deletes);
            self.lineage().shared_end(segment) <= from
                && age_max_ms.is_some_and(|age_max_ms| age_ms(segment.max_timestamp) > age_max_ms)
        };
        match segment.state {
            SegmentState::DeletionStarted | SegmentState::DeletionFinished => true,
            SegmentState::CopyFinished => segment.end <= log_start || is_expired_aside(),
            // Its upload may finish at any moment, and replicas would rely on it. So other copies must have its
            // records.
            SegmentState::CopyStarted => {
                let needed_to = self.lineage().shared_end(segment);
                age_ms(segment.event_time) > REMOTE_UNFINISHED_COPY_MS_MAX
                    && (needed_to <= from || history.chain(from, self.lineage()).any(|copy| copy.end >= needed_to))
            }
        }
    }
}

/// An estimate of the bytes that `part` has in a segment with the offsets `whole`.
fn share_of(bytes: u64, whole: std::ops::Range<Offset>, part: std::ops::Range<Offset>) -> u64 {
    let count = |range: std::ops::Range<Offset>| u128::try_from(range.end.0.saturating_sub(range.start.0)).unwrap_or(0);
    let share = (u128::from(bytes) * count(part)).checked_div(count(whole));
    share.and_then(|share| u64::try_from(share).ok()).unwrap_or(bytes)
}
