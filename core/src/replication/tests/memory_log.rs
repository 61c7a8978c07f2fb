//! A log in memory.

use bytes::{Bytes, BytesMut};

use super::super::FollowerLog;
use crate::base::{LeaderEpoch, Offset};
use crate::log::epochs::LeaderEpochs;
use crate::record::Batch;

#[derive(Debug, Default)]
pub(super) struct MemoryLog {
    pub(super) start: Offset,
    /// A leader serves no follower below it. The batches stay, for the checks.
    pub(super) local_start: Offset,
    pub(super) end: Offset,
    pub(super) batches: Vec<Batch>,
    pub(super) epochs: LeaderEpochs,
}

impl MemoryLog {
    pub(super) fn append(&mut self, batch: Batch) {
        let header = batch.header();
        self.epochs.assign(header.leader_epoch(), header.base_offset());
        self.end = header.last_offset().plus(1);
        self.batches.push(batch);
    }

    pub(super) fn truncate_to(&mut self, end: Offset) {
        if end < self.start.max(self.local_start) {
            return self.begin_at(end.min(self.start));
        }
        let kept = self.batches.partition_point(|batch| batch.header().last_offset() < end);
        let base = self.batches.drain(kept..).next().map(|batch| batch.header().base_offset());
        self.end = base.unwrap_or(end).min(end).max(self.start);
        self.epochs.truncate_to(self.end);
    }

    pub(super) fn begin_at(&mut self, start: Offset) {
        *self = Self { start, end: start, ..Self::default() };
    }

    pub(super) fn advance_start(&mut self, start: Offset) {
        self.start = self.start.max(start);
        self.batches.retain(|batch| batch.header().last_offset() >= start);
        self.epochs.advance_to(start);
    }

    pub(super) fn state(&self) -> FollowerLog {
        let last_epoch = self.epochs.latest().map_or(LeaderEpoch::NONE, |entry| entry.epoch);
        FollowerLog { start: self.start, end: self.end, last_epoch }
    }

    /// The batch with `offset`, or the first behind it, and some more.
    pub(super) fn read(&self, offset: Offset, batches_max: usize) -> Bytes {
        let first = self.batches.partition_point(|batch| batch.header().last_offset() < offset);
        let mut records = BytesMut::new();
        for batch in self.batches.iter().skip(first).take(batches_max) {
            records.extend_from_slice(batch.bytes());
        }
        records.freeze()
    }

    /// Whether this very batch is here, or was deleted as too old.
    pub(super) fn has(&self, batch: &Batch) -> bool {
        let (base, last) = (batch.header().base_offset(), batch.header().last_offset());
        let index = self.batches.partition_point(|batch| batch.header().base_offset() < base);
        last < self.start || self.batches.get(index).is_some_and(|own| own.bytes() == batch.bytes())
    }
}
