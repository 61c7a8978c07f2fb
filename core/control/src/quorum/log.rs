//! A replica's log in memory: the image of the committed records, and the batches after them.
//!
//! Records arrive before they are committed. They are not applied until the high watermark passes them, because another
//! leader may replace them. The exception is a set of voters, which counts from its append on.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use corelane_core::base::{LeaderEpoch, Offset};
use corelane_core::metadata::{MetadataDelta, MetadataImage, RecoveredMetadata, Replay, ReplayError, Voter, voters_in};
use corelane_core::record::{Batch, BatchHeader, Batches};

use super::QuorumFault;
use super::publication::{Effect, Unpublished};

#[derive(Debug)]
pub struct ReplicatedLog {
    /// Everything below the high watermark.
    replay: Replay,
    committed: Arc<MetadataImage>,
    high_watermark: Offset,
    /// Epoch of the last committed record.
    committed_epoch: LeaderEpoch,
    /// Of the last committed batch, unless that is in the snapshot.
    committed_header: Option<BatchHeader>,
    /// The batches that are not known to be committed. The leader knows the effect of its own.
    tail: VecDeque<(Batch, Option<Effect>)>,
    /// The sets of voters in the tail, each with the end of its batch.
    tail_voters: VecDeque<(Offset, Vec<Voter>)>,
    unpublished: Unpublished,
}

impl Default for ReplicatedLog {
    fn default() -> Self {
        Self::committed_up_to(Replay::following())
    }
}

fn end_of(batch: &Batch) -> Offset {
    batch.header().last_offset().plus(1)
}

impl ReplicatedLog {
    /// The log of the only voter. All that it has recovered is committed.
    pub(super) fn of_only_voter(recovered: RecoveredMetadata) -> Self {
        Self::committed_up_to(Replay::continuing(recovered))
    }

    fn committed_up_to(replay: Replay) -> Self {
        let committed = Arc::new(replay.image().clone());
        Self {
            replay,
            high_watermark: committed.position.end_offset,
            committed_epoch: committed.position.epoch,
            committed_header: None,
            committed,
            tail: VecDeque::new(),
            tail_voters: VecDeque::new(),
            unpublished: Unpublished::default(),
        }
    }

    /// Replaces the log with a snapshot, and returns where it ends.
    ///
    /// # Errors
    /// The snapshot is damaged. The log is unchanged.
    pub fn load_snapshot(&mut self, file: &str, bytes: Bytes) -> Result<Offset, ReplayError> {
        self.replay.snapshot(file, bytes)?;
        self.replay.set_formatted_aside();
        let unpublished = std::mem::take(&mut self.unpublished);
        *self = Self { unpublished, ..Self::committed_up_to(std::mem::take(&mut self.replay)) };
        Ok(self.high_watermark)
    }

    /// Adds records from this node's disk, up to the first damage. They count as uncommitted.
    pub fn restore_records(&mut self, records: Bytes) {
        for batch in Batches::new(records).map_while(Result::ok) {
            if batch.header().last_offset() < self.end() {
                continue;
            }
            if !self.is_continued_by(&batch) {
                return;
            }
            self.push(batch, None);
        }
    }

    /// Applies the restored records up to an end that an earlier run knew to be committed. `epoch` is that of the last
    /// of them. Nothing is applied if the log lacks that record.
    ///
    /// # Errors
    /// The records cannot be applied.
    pub fn restore_committed(&mut self, end: Offset, epoch: LeaderEpoch) -> Result<(), QuorumFault> {
        let is_marked = |batch: &Batch| end_of(batch) == end && batch.header().leader_epoch() == epoch;
        if self.tail.iter().any(|(batch, _)| is_marked(batch)) { self.commit(end) } else { Ok(()) }
    }

    #[must_use]
    pub fn end(&self) -> Offset {
        self.tail.back().map_or(self.high_watermark, |(batch, _)| end_of(batch))
    }

    /// Epoch of the last record.
    pub(super) fn last_epoch(&self) -> LeaderEpoch {
        self.tail.back().map_or(self.committed_epoch, |(batch, _)| batch.header().leader_epoch())
    }

    pub(super) fn last_header(&self) -> Option<BatchHeader> {
        self.tail.back().map(|(batch, _)| *batch.header()).or(self.committed_header)
    }

    pub(super) fn high_watermark(&self) -> Offset {
        self.high_watermark
    }

    /// The committed image. It lacks the records of a transaction that has not ended.
    pub(super) fn committed(&self) -> &Arc<MetadataImage> {
        &self.committed
    }

    /// Whether the committed records end within a transaction.
    pub(super) fn is_in_transaction(&self) -> bool {
        self.replay.is_in_transaction()
    }

    /// The voters that were appended last; none if they are in the settings.
    pub(super) fn voters(&self) -> &[Voter] {
        self.tail_voters.back().map_or(self.committed_voters(), |(_, voters)| voters)
    }

    pub(super) fn committed_voters(&self) -> &[Voter] {
        self.replay.voters()
    }

    /// The voters before the last change, while that change is not known to be committed.
    pub(super) fn outgoing_voters(&self) -> Option<&[Voter]> {
        let before = self.tail_voters.len().checked_sub(1)?.checked_sub(1);
        Some(before.map_or(self.committed_voters(), |index| &self.tail_voters[index].1))
    }

    pub(super) fn is_continued_by(&self, batch: &Batch) -> bool {
        let header = batch.header();
        header.base_offset() == self.end()
            && header.last_offset() >= header.base_offset()
            && header.leader_epoch() >= self.last_epoch()
            && batch.is_crc_valid()
    }

    pub(super) fn push(&mut self, batch: Batch, effect: Option<Effect>) {
        if let Some(voters) = voters_in(&batch) {
            self.tail_voters.push_back((end_of(&batch), voters));
        }
        self.tail.push_back((batch, effect));
    }

    /// Applies the batches that end at or below a high watermark.
    pub(super) fn commit(&mut self, high_watermark: Offset) -> Result<(), QuorumFault> {
        let before = self.high_watermark;
        while self.tail.front().is_some_and(|(batch, _)| end_of(batch) <= high_watermark)
            && let Some((batch, effect)) = self.tail.pop_front()
        {
            let header = batch.header();
            match effect.filter(|_| !header.attributes().is_control()) {
                Some(Effect { image, touched }) => self.replay.adopt(&image, touched),
                None => {
                    let offset = header.base_offset();
                    self.replay.follow(&batch).map_err(|source| QuorumFault::Batch { offset, source })?;
                }
            }
            (self.high_watermark, self.committed_epoch) = (end_of(&batch), header.leader_epoch());
            self.committed_header = Some(*header);
        }
        if self.high_watermark != before {
            self.tail_voters.retain(|(end, _)| *end > self.high_watermark);
            self.committed = Arc::new(self.replay.image().clone());
        }
        Ok(())
    }

    /// Removes the batches that diverge from the leader's log, in which `epoch` ends at `end`.
    pub(super) fn truncate(&mut self, epoch: LeaderEpoch, end: Offset) -> Result<(), QuorumFault> {
        let committed = self.high_watermark;
        if end < committed || epoch < self.committed_epoch {
            return Err(QuorumFault::LostRecords { agreed: end.min(committed.plus(-1)), committed });
        }
        self.tail.retain(|(batch, _)| end_of(batch) <= end && batch.header().leader_epoch() <= epoch);
        let log_end = self.end();
        self.tail_voters.retain(|(end, _)| *end <= log_end);
        Ok(())
    }

    /// The committed image and its delta from the last published one; `None` if only the position has changed. The
    /// first delta is from an empty image.
    pub(super) fn publish(&mut self) -> Option<(Arc<MetadataImage>, MetadataDelta)> {
        self.unpublished.add(self.replay.take_touched());
        self.unpublished.take(|| Arc::clone(&self.committed))
    }
}
