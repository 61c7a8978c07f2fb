//! The metadata log on its leader. It turns proposed changes into appends, and yields an image once they are committed.
//!
//! No I/O. The caller takes [`next_append`](Leader::next_append), writes its bytes at the end of the log, syncs, and
//! calls [`synced`](Leader::synced). Only one append is in flight, and it is one batch, so a crash leaves at most one
//! torn batch at the end. Changes that arrive meanwhile join the next append. If a write is rejected, as on a full
//! disk, the caller calls [`refused`](Leader::refused), and the log continues from its durable end. No other node has
//! seen those offsets, because only durable records can be fetched. If the outcome is unknown, [`fail`](Leader::fail)
//! stops the log until it is read again.
//!
//! Shards and snapshots see only the committed image. Decisions use the proposed one, so that two requests for the same
//! topic name cannot both succeed. Every response based on it, even an error, waits until the log is committed up to
//! the [`end_offset`](Leader::end_offset) at the time of the decision.

mod queue;

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use corelane_protocol::records::AbortTransactionRecord;
use corelane_protocol::wire::EncodeError;

use self::queue::{Change, Content, Effect, Group, Queue, RECORD_FRAME_BYTES_MAX, fits};
use super::progress::Observers;
use super::publication::Unpublished;
use super::{Candidacy, LeadError, NodeIdentity, QuorumState, QuorumStatus};
use crate::base::{LeaderEpoch, Monotonic, Offset, Timestamp};
use crate::limits::METADATA_QUEUE_BYTES_MAX;
use crate::metadata::{
    ApplyError, ControlRecord, EncodeBatchError, KRAFT_VERSION_DYNAMIC, MetadataDelta, MetadataImage, MetadataPosition,
    MetadataRecord, RecoveredMetadata, Touched, Voter, VoterEndpoint, apply, encode_record,
};
use crate::protocol::ErrorCode;

/// The way in which records enter the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Proposal {
    /// The records are kept or lost together. Otherwise they may be split into batches anywhere.
    pub is_atomic: bool,
    /// They may use the space that is reserved for a full disk.
    pub may_use_reserve: bool,
}

/// Why a change was rejected. No part of it was applied.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// This never happens to a decision that was made on the proposed image.
    #[error("the change contradicts the cluster's state: {0}")]
    Contradiction(#[source] ApplyError),
    #[error(transparent)]
    Encode(EncodeError),
    #[error("the change is too large for one batch of the metadata log")]
    TooLarge,
    /// The caller can retry after the next sync.
    #[error("too many changes wait for the disk")]
    QueueFull,
    /// A sync failed, so the contents of the device are unknown until the log is read again.
    #[error("the metadata log takes no changes after a failed sync: start the broker again once its disk is in order")]
    Failed,
    #[error("this node does not lead the metadata log")]
    NotLeader,
}

/// One batch to write at the end of the log and to sync.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Append {
    /// Offset of its first record.
    pub base_offset: Offset,
    /// Offset after its last record.
    pub end_offset: Offset,
    /// It may use the space that is reserved for a full disk.
    pub may_use_reserve: bool,
    pub bytes: Bytes,
}

/// The log of the leading node. See the module.
#[derive(Debug)]
pub struct Leader {
    pub(super) node: NodeIdentity,
    /// The addresses of the open controller listeners.
    pub(super) endpoints: Vec<VoterEndpoint>,
    pub(super) observers: Observers,
    voters: Vec<Voter>,
    epoch: LeaderEpoch,
    /// The end of the records that open the epoch. The high watermark is unknown until they are committed.
    opening_end: Offset,
    /// The image with all queued changes.
    proposed: Arc<MetadataImage>,
    queue: Queue,
    in_flight: Option<Effect>,
    /// The batches that are durable and not committed, in order.
    uncommitted: VecDeque<Effect>,
    committed: Arc<MetadataImage>,
    unpublished: Unpublished,
    /// The end of the log before this epoch.
    epoch_start: Offset,
    committed_batches: u64,
    is_failed: bool,
}

impl Leader {
    /// Becomes the leader of a recovered log in a new epoch, and queues the epoch's first records. The only voter needs
    /// no election, and all that it has recovered is committed.
    ///
    /// [`quorum_state`](Self::quorum_state) must be on disk before the first append is written.
    ///
    /// # Errors
    /// The log is not this node's alone.
    pub fn lead(
        recovered: RecoveredMetadata,
        quorum_state: Option<QuorumState>,
        candidacy: Candidacy,
        now: Timestamp,
    ) -> Result<Self, LeadError> {
        let voters = candidacy.voters(&recovered)?;
        let Candidacy { node, endpoints, .. } = candidacy;
        let epoch_start = recovered.image.position.end_offset;
        let last = quorum_state.map_or(LeaderEpoch(0), |state| state.epoch).max(recovered.image.position.epoch);
        let epoch = LeaderEpoch(last.0.checked_add(1).ok_or(LeadError::EpochsUsedUp)?);

        let mut image = recovered.image;
        let mut opening = vec![ControlRecord::LeaderChange {
            leader: node.id,
            voters: vec![node.id],
            granting_voters: vec![node.id],
        }];
        // The first snapshot is never sent to observers, so a new log repeats its voters.
        if !voters.is_empty() && (epoch_start == Offset(0) || voters != recovered.voters) {
            opening.push(ControlRecord::KraftVersion(KRAFT_VERSION_DYNAMIC));
            opening.push(ControlRecord::Voters(voters.clone()));
            image.kraft_version = KRAFT_VERSION_DYNAMIC;
        }
        let (mut everything, mut unpublished) = (Touched::default(), Unpublished::default());
        everything.note_all(&image);
        unpublished.add(everything);
        let image = Arc::new(image);
        let mut leader = Self {
            node,
            endpoints,
            observers: Observers::default(),
            voters,
            epoch,
            opening_end: epoch_start,
            proposed: Arc::clone(&image),
            queue: Queue::default(),
            in_flight: None,
            uncommitted: VecDeque::new(),
            committed: image,
            unpublished,
            epoch_start,
            committed_batches: 0,
            is_failed: false,
        };
        leader.open_with(opening.len(), Content::Control(opening), now);
        if recovered.in_transaction {
            let reason = Some("the broker stopped before the transaction ended".into());
            if let Ok(value) = encode_record(&AbortTransactionRecord { reason }.into()) {
                leader.open_with(1, Content::Data(vec![value]), now);
            }
        }
        Ok(leader)
    }

    /// Queues records at the start of the epoch. They change nothing of the image but its position.
    fn open_with(&mut self, records: usize, content: Content, now: Timestamp) {
        let mut image = MetadataImage::clone(&self.proposed);
        let effect = self.effect(&mut image, records, Touched::default(), now);
        self.enqueue(Change { content, bytes: 0, may_use_reserve: true, effect });
        self.opening_end = self.end_offset();
    }

    /// The text of `quorum-state` for this epoch, in the version that belongs to the log's `kraft.version`.
    #[must_use]
    pub fn quorum_state(&self) -> String {
        let state = QuorumState::leading(self.node.id, self.epoch);
        if self.voters.is_empty() { state.to_static_text(&[self.node.id]) } else { state.to_text() }
    }

    /// The image with all queued changes. Decisions are made on it.
    #[must_use]
    pub fn proposed(&self) -> &Arc<MetadataImage> {
        &self.proposed
    }

    #[must_use]
    pub fn committed(&self) -> &Arc<MetadataImage> {
        &self.committed
    }

    /// The offset of the next record.
    #[must_use]
    pub fn end_offset(&self) -> Offset {
        self.proposed.position.end_offset
    }

    /// The end of the records that this node has synced.
    #[must_use]
    pub fn durable_end(&self) -> Offset {
        self.durable().position.end_offset
    }

    /// The end of the committed records; `None` until the opening records of this epoch are among them.
    #[must_use]
    pub fn high_watermark(&self) -> Option<Offset> {
        Some(self.committed.position.end_offset).filter(|end| *end >= self.opening_end)
    }

    /// Whether the committed image describes a cluster, and so may be published or written as a snapshot.
    #[must_use]
    pub fn is_caught_up(&self) -> bool {
        self.high_watermark().is_some() && !self.committed.features.is_empty()
    }

    /// The epoch that this node leads.
    #[must_use]
    pub fn epoch(&self) -> LeaderEpoch {
        self.epoch
    }

    /// The voters that are in the log; none if they are in the settings.
    #[must_use]
    pub fn voters(&self) -> &[Voter] {
        &self.voters
    }

    /// Whether another node has fetched lately.
    #[must_use]
    pub fn has_observers(&self, now: Monotonic) -> bool {
        self.observers.current(now).next().is_some()
    }

    #[must_use]
    pub fn status(&self, now: Monotonic) -> QuorumStatus {
        let applied = self.committed.position;
        QuorumStatus {
            is_leader: true,
            leader: Some(self.node.id),
            epoch: self.epoch,
            high_watermark: applied.end_offset,
            log_end: self.durable_end(),
            log_end_epoch: self.durable().position.epoch,
            applied,
            observers: self.observers.current(now).count(),
            committed_batches: self.committed_batches,
            committed_records: applied.end_offset.0.abs_diff(self.epoch_start.0),
            is_failed: self.is_failed,
        }
    }

    /// Whether a new change would wait for more than a short append behind the one in flight.
    #[must_use]
    pub fn has_backlog(&self) -> bool {
        self.queue.is_long()
    }

    /// Queues records, and returns the offset after them. No records are always accepted.
    ///
    /// # Errors
    /// The change was rejected, and nothing was queued.
    pub fn propose(
        &mut self,
        records: &[MetadataRecord],
        how: Proposal,
        now: Timestamp,
    ) -> Result<Offset, ProposeError> {
        if records.is_empty() {
            return Ok(self.end_offset());
        }
        if self.is_failed {
            return Err(ProposeError::Failed);
        }
        let changes = self.changes(records, how, now)?;
        // A divisible proposal may be larger than the queue, as when a broker with very many partitions is fenced.
        let needed = if how.is_atomic { changes.iter().map(|change| change.bytes).sum() } else { 0 };
        if self.queue.bytes() + needed > METADATA_QUEUE_BYTES_MAX {
            return Err(ProposeError::QueueFull);
        }
        changes.into_iter().for_each(|change| self.enqueue(change));
        Ok(self.end_offset())
    }

    /// Applies records to a copy of the proposed image, and splits them into changes that each fit into a batch.
    fn changes(&self, records: &[MetadataRecord], how: Proposal, now: Timestamp) -> Result<Vec<Change>, ProposeError> {
        let Proposal { is_atomic, may_use_reserve } = how;
        let mut image = MetadataImage::clone(&self.proposed);
        let mut changes = Vec::new();
        let mut rest = records.iter().map(|record| (record, encode_record(record))).peekable();
        while rest.peek().is_some() {
            let (mut values, mut bytes, mut touched) = (Vec::new(), 0, Touched::default());
            let size = |value: &Result<Bytes, _>| value.as_ref().map_or(0, Bytes::len) + RECORD_FRAME_BYTES_MAX;
            while let Some((record, value)) = rest.next_if(|(_, value)| fits(values.len() + 1, bytes + size(value))) {
                bytes += size(&value);
                touched.note(record, &image);
                apply(&mut image, record).map_err(ProposeError::Contradiction)?;
                values.push(value.map_err(ProposeError::Encode)?);
            }
            if values.is_empty() || (is_atomic && rest.peek().is_some()) {
                return Err(ProposeError::TooLarge);
            }
            let effect = self.effect(&mut image, values.len(), touched, now);
            changes.push(Change { content: Content::Data(values), bytes, may_use_reserve, effect });
        }
        Ok(changes)
    }

    /// Moves the position of an image past records that were applied to it.
    fn effect(&self, image: &mut MetadataImage, records: usize, touched: Touched, at: Timestamp) -> Effect {
        let end_offset = image.position.end_offset.plus(i64::try_from(records).unwrap_or(i64::MAX));
        image.position = MetadataPosition { end_offset, epoch: self.epoch, appended_at: at };
        Effect { image: Arc::new(image.clone()), touched }
    }

    fn enqueue(&mut self, change: Change) {
        self.proposed = Arc::clone(&change.effect.image);
        self.queue.push(change);
    }

    /// The next batch to write, if none is being written and something is queued.
    ///
    /// # Errors
    /// The batch cannot be built. This is a bug, and the log accepts no more changes.
    pub fn next_append(&mut self) -> Result<Option<Append>, EncodeBatchError> {
        if self.in_flight.is_some() {
            return Ok(None);
        }
        let base_offset = self.durable_end();
        let group = self.queue.take(base_offset, self.epoch).inspect_err(|_| self.fail())?;
        let Some(Group { batch, may_use_reserve, effect }) = group else { return Ok(None) };
        let end_offset = effect.image.position.end_offset;
        assert_eq!(
            batch.header().last_offset().plus(1),
            end_offset,
            "a batch of our own making ends where its image does"
        );
        self.in_flight = Some(effect);
        Ok(Some(Append { base_offset, end_offset, may_use_reserve, bytes: batch.bytes().clone() }))
    }

    /// The append in flight is on this node's device.
    ///
    /// # Panics
    /// No append is in flight.
    pub fn synced(&mut self) {
        let Some(effect) = self.in_flight.take() else { panic!("no append of the metadata log is in progress") };
        self.uncommitted.push_back(effect);
        // The only voter is a majority by itself.
        self.commit(self.durable_end());
    }

    /// Commits the batches that a majority of the voters has synced.
    fn commit(&mut self, majority_end: Offset) {
        while self.uncommitted.front().is_some_and(|effect| effect.image.position.end_offset <= majority_end)
            && let Some(Effect { image, touched }) = self.uncommitted.pop_front()
        {
            self.committed = image;
            self.unpublished.add(touched);
            self.committed_batches += 1;
        }
    }

    fn durable(&self) -> &Arc<MetadataImage> {
        self.uncommitted.back().map_or(&self.committed, |effect| &effect.image)
    }

    /// The committed image and its delta from the last published one; `None` if only the position has changed. The
    /// first delta is from an empty image.
    pub fn publish(&mut self) -> Option<(Arc<MetadataImage>, MetadataDelta)> {
        self.unpublished.take(|| Arc::clone(&self.committed))
    }

    /// The append in flight failed, and the device may or may not have it. Pending changes are dropped, and no more are
    /// accepted until the log is read again.
    pub fn fail(&mut self) {
        self.is_failed = true;
        self.refused();
    }

    /// The append in flight was rejected and is certainly not in the log, so the next one reuses its offsets. Queued
    /// changes are dropped, because they were decided on an image that included it.
    pub fn refused(&mut self) {
        self.in_flight = None;
        self.queue = Queue::default();
        self.proposed = Arc::clone(self.durable());
    }

    /// Checks the epoch in a request that only the leader can answer.
    pub(super) fn check_epoch(&self, known: i32) -> Result<(), ErrorCode> {
        match known.cmp(&self.epoch.0) {
            std::cmp::Ordering::Less => Err(ErrorCode::FENCED_LEADER_EPOCH),
            std::cmp::Ordering::Greater => Err(ErrorCode::UNKNOWN_LEADER_EPOCH),
            std::cmp::Ordering::Equal => Ok(()),
        }
    }

    /// This node's address on a controller listener.
    pub(super) fn endpoint(&self, listener: &str) -> Option<&VoterEndpoint> {
        self.endpoints.iter().find(|endpoint| endpoint.listener.eq_ignore_ascii_case(listener))
    }
}
