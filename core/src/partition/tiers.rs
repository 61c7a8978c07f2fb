//! The two starts of a tiered log.
//!
//! Records from the log start to the *local start* are only in the remote store. When tiering ends, the leader raises
//! the log start to its own local start. A replica with a higher one then [lacks records](Partition::lacks_records).

use std::collections::BTreeMap;

use super::{Partition, Recovered, Segment};
use crate::base::{Offset, Timestamp};
use crate::log::retention::{Expired, LogEnds, RetainedSegment};
use crate::remote::expiry::{Amount, TieredLog};
use crate::remote::history::Lineage;

impl Partition {
    /// First offset that is read from the local segments.
    #[must_use]
    pub fn local_start(&self) -> Offset {
        self.local_start.max(self.log_start)
    }

    /// Whether the record at `offset` is only in the remote store.
    #[must_use]
    pub fn is_remote(&self, offset: Offset) -> bool {
        (self.log_start..self.local_start).contains(&offset)
    }

    /// Raises the local start, at most to the high watermark. The caller knows that all records below `offset` have a
    /// durable copy. Segments wholly below it can then be removed.
    pub fn advance_local_start(&mut self, offset: Offset) {
        if self.settings.tiering.is_some() {
            self.local_start = offset.min(self.high_watermark()).max(self.local_start);
        }
    }

    /// The history that remote segments must share with this log.
    #[must_use]
    pub fn lineage(&self) -> Lineage<'_> {
        Lineage { epochs: &self.epochs, end: self.written.offset }
    }

    /// Whether the leader epochs reach back to the log's start. Copies could not be told from those of another history
    /// otherwise.
    #[must_use]
    pub fn has_all_epochs(&self) -> bool {
        self.epochs.entries().first().map_or(self.log_end, |first| first.start_offset) <= self.log_start
    }

    /// The ended segments that have records from `copied_to` on, with their ends, if the topic is copied.
    fn uncopied(&self, copied_to: Offset) -> impl Iterator<Item = (Segment, Offset)> {
        let copies = self.settings.tiering.is_some_and(|rules| rules.copies);
        let first = self.segments.partition_point(|segment| segment.base <= copied_to).saturating_sub(1);
        let segments = self.segments.iter().skip(first).filter(move |_| copies);
        segments.clone().zip(segments.skip(1)).map(|(segment, next)| (*segment, next.base))
    }

    /// The segment to upload next, and its end. It is synced, and all its transactions are decided.
    #[must_use]
    pub fn next_copy(&self, copied_to: Offset) -> Option<(Segment, Offset)> {
        let (segment, end) = self.uncopied(copied_to).next()?;
        let is_ready = end <= self.last_stable_offset() && segment.base < self.durable_segment();
        (is_ready && self.has_all_epochs()).then_some((segment, end))
    }

    /// The ended segments without a copy.
    #[must_use]
    pub fn copy_lag(&self, copied_to: Offset) -> Amount {
        let mut lag = Amount::default();
        self.uncopied(copied_to).for_each(|(segment, _)| lag.add(segment.bytes));
        lag
    }

    /// The base offset of the local segment that has `offset`.
    #[must_use]
    pub fn segment_start_at(&self, offset: Offset) -> Offset {
        let index = self.segments.partition_point(|segment| segment.base <= offset).saturating_sub(1);
        self.segments.get(index).map_or(offset, |segment| segment.base)
    }

    fn ends(&self) -> LogEnds {
        LogEnds { log_start: self.log_start, high_watermark: self.high_watermark(), log_end: self.written.offset }
    }

    /// The segments that `local.retention.*` would remove if they had a copy. Those with a future timestamp age by the
    /// time of their file (KAFKA-20609).
    #[must_use]
    pub fn locally_expired(&self, file_times: &BTreeMap<Offset, Timestamp>, now: Timestamp) -> Option<Expired> {
        let rules = self.settings.tiering.filter(|rules| rules.copies)?;
        let dated = |segment: &Segment| {
            let retained = self.retained(segment, file_times, now);
            let file_time = file_times.get(&segment.base).copied();
            RetainedSegment { largest_timestamp: file_time.unwrap_or(retained.largest_timestamp), ..retained }
        };
        let segments: Vec<RetainedSegment> = self.segments.iter().map(dated).collect();
        rules.local_retention.decide(&segments, &self.ends(), now)
    }

    /// The state from which a leader decides the total retention; `None` unless the topic is tiered.
    #[must_use]
    pub fn tiered_log(&self, file_times: &BTreeMap<Offset, Timestamp>, now: Timestamp) -> Option<TieredLog> {
        self.settings.tiering.map(|_| TieredLog {
            leader_epoch: self.leader_epoch(),
            epochs: self.epochs.clone(),
            ends: self.ends(),
            local_start: self.local_start(),
            segments: self.segments.iter().map(|segment| self.retained(segment, file_times, now)).collect(),
            retention: self.settings.retention,
        })
    }

    /// Whether tiering has ended, and the records below the local start have to be fetched again.
    #[must_use]
    pub fn lacks_records(&self) -> bool {
        self.settings.tiering.is_none() && self.log_start < self.local_start
    }

    /// Puts a segment in front of the others. It ends where they begin, and is on the device.
    pub fn prepend(&mut self, segment: Segment) {
        assert!(self.segments.first().is_some_and(|first| segment.base < first.base), "segments ascend");
        self.segments.insert(0, segment);
        self.reclaim_first_segment();
    }

    /// Lowers the local start to the first segment, none of whose files has been removed.
    pub fn reclaim_first_segment(&mut self) {
        self.local_start = self.segments.first().map_or(self.local_start, |first| first.base);
    }
}

impl Recovered {
    /// Lets the log begin with its first leader epoch. The epochs also cover the records that are not local, and are
    /// trimmed only after the log start has risen.
    pub fn start_with_epochs(&mut self) {
        if let Some(first) = self.epochs.entries().first() {
            self.log_start = self.log_start.min(first.start_offset);
        }
    }
}
