//! The metadata log on its leader. It turns proposed changes into appends, and yields an image once they are durable.
//!
//! No I/O. The caller takes [`next_append`](MetadataLog::next_append), writes its bytes at the end of the log, syncs,
//! calls [`synced`](MetadataLog::synced), and publishes the result of [`publish`](MetadataLog::publish). Only one
//! append is in flight, and it is one batch, so a crash leaves at most one torn batch at the end (see `replay`).
//! Changes that arrive meanwhile join the next append. If a write is rejected, as on a full disk, the caller calls
//! [`refused`](MetadataLog::refused), and the log continues from its durable end. If the outcome is unknown,
//! [`fail`](MetadataLog::fail) stops the log until it is read again.
//!
//! There are two images. Shards may see only `durable`. Decisions use `proposed`, so that two requests for the same
//! topic name cannot both succeed. Every response based on `proposed`, even an error, waits until the log is durable up
//! to the [`end_offset`](MetadataLog::end_offset) at the time of the decision.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use corelane_protocol::wire::EncodeError;

use corelane_protocol::records::AbortTransactionRecord;

use super::apply::{ApplyError, apply};
use super::batches::{EncodeBatchError, control_batch, data_batch};
use super::broker::{StartingBroker, bootstrap_records, register_broker};
use super::control::{ControlRecord, KRAFT_VERSION_DYNAMIC, Voter, VoterEndpoint};
use super::delta::{MetadataDelta, Touched};
use super::image::{MetadataImage, MetadataPosition};
use super::quorum_state::QuorumState;
use super::record_codec::encode_record;
use super::records::MetadataRecord;
use super::replay::RecoveredMetadata;
use crate::base::{LeaderEpoch, NodeId, Offset, Timestamp, Uuid};
use crate::limits::{METADATA_BATCH_BYTES_MAX, METADATA_CHANGE_RECORDS_MAX, METADATA_QUEUE_BYTES_MAX};

/// This node's identity in the metadata quorum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeIdentity {
    pub id: NodeId,
    /// Id of its metadata directory, from `meta.properties`.
    pub directory_id: Uuid,
    /// Its controller endpoint. A single node needs none, but Kafka's voter record requires one. Kafka replaces it when
    /// it starts on the directory.
    pub controller: VoterEndpoint,
}

impl NodeIdentity {
    /// This node as the only voter.
    #[must_use]
    pub fn voter(&self) -> Voter {
        Voter {
            id: self.id,
            directory_id: self.directory_id,
            endpoints: vec![self.controller.clone()],
            kraft_version_min: 0,
            kraft_version_max: KRAFT_VERSION_DYNAMIC,
        }
    }
}

/// Why a node cannot lead a metadata log alone.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LeadError {
    #[error("the metadata log belongs to a quorum of the nodes {0:?}; only a single node is supported")]
    OtherVoters(Vec<NodeId>),
    #[error("the metadata log belongs to directory {0}, which is not the directory.id in meta.properties")]
    OtherDirectory(Uuid),
    #[error("the metadata log has used up its leader epochs")]
    EpochsUsedUp,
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
}

/// One batch to write at the end of the log and to sync.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Append {
    /// Offset of its first record.
    pub base_offset: Offset,
    /// Offset after its last record; answers up to here may go out once it is synced.
    pub end_offset: Offset,
    /// Its leader epoch. Where it differs from the one before, the leader epoch checkpoint gets a line.
    pub leader_epoch: LeaderEpoch,
    pub bytes: Bytes,
}

/// The log of the leading node. See the module.
#[derive(Debug)]
pub struct MetadataLog {
    node: NodeIdentity,
    voters: Vec<Voter>,
    epoch: LeaderEpoch,
    /// The synced image. Shards may see only this one.
    durable: Arc<MetadataImage>,
    /// The image that the shards have. `unpublished` covers the records between it and `durable`.
    published: Arc<MetadataImage>,
    unpublished: Touched,
    /// `durable` plus all queued changes.
    proposed: Arc<MetadataImage>,
    queue: VecDeque<Change>,
    queued_bytes: usize,
    /// The image after the append in flight. Only [`synced`](Self::synced) makes it `durable`, so no response and no
    /// shard can see it earlier.
    in_flight: Option<(Arc<MetadataImage>, Touched)>,
    failed: bool,
}

/// Records that go to disk together, and the image after them.
#[derive(Debug)]
struct Change {
    content: Content,
    at: Timestamp,
    bytes: usize,
    image: Arc<MetadataImage>,
    touched: Touched,
}

#[derive(Debug)]
enum Content {
    Control(Vec<ControlRecord>),
    Data(Vec<Bytes>),
}

impl MetadataLog {
    /// Becomes the leader of a recovered log in a new epoch, and queues the epoch's first records.
    ///
    /// The returned state must be on disk as `quorum-state` before the first append is written.
    ///
    /// # Errors
    /// The log is not this node's alone.
    pub fn lead(
        recovered: RecoveredMetadata,
        quorum_state: Option<QuorumState>,
        node: NodeIdentity,
        now: Timestamp,
    ) -> Result<(Self, QuorumState), LeadError> {
        check_voters(&recovered.voters, &node)?;
        let is_new = recovered.image.position.end_offset == Offset(0);
        let last = quorum_state.map_or(LeaderEpoch(0), |state| state.epoch).max(recovered.image.position.epoch);
        let epoch = LeaderEpoch(last.0.checked_add(1).ok_or(LeadError::EpochsUsedUp)?);
        let voters = if is_new { vec![node.voter()] } else { recovered.voters };

        let mut begin = vec![ControlRecord::LeaderChange {
            leader: node.id,
            voters: vec![node.id],
            granting_voters: vec![node.id],
        }];
        if is_new {
            begin.push(ControlRecord::KraftVersion(KRAFT_VERSION_DYNAMIC));
            begin.push(ControlRecord::Voters(voters.clone()));
        }
        let mut image = recovered.image;
        if is_new {
            image.kraft_version = KRAFT_VERSION_DYNAMIC;
        }
        let image = Arc::new(image);
        let mut unpublished = Touched::default();
        unpublished.note_all(&image);
        let mut log = Self {
            voters,
            epoch,
            durable: Arc::clone(&image),
            published: Arc::default(),
            unpublished,
            proposed: image,
            queue: VecDeque::new(),
            queued_bytes: 0,
            in_flight: None,
            failed: false,
            node,
        };
        let records = begin.len();
        log.enqueue_nothing(Content::Control(begin), records, now);
        if recovered.in_transaction {
            let reason = Some("the broker stopped before the transaction ended".into());
            if let Ok(value) = encode_record(&AbortTransactionRecord { reason }.into()) {
                log.enqueue_nothing(Content::Data(vec![value]), 1, now);
            }
        }
        let state = QuorumState::leading(log.node.id, epoch);
        Ok((log, state))
    }

    /// Queues the bootstrap records, followed by those chosen at format time.
    ///
    /// # Errors
    /// As [`propose`](Self::propose).
    pub fn begin_with(&mut self, formatted: Vec<MetadataRecord>, now: Timestamp) -> Result<Offset, ProposeError> {
        let records: Vec<MetadataRecord> = bootstrap_records().into_iter().chain(formatted).collect();
        self.propose(&records, now)
    }

    /// Queues the broker's registration, after the bootstrap records if the log is empty.
    ///
    /// # Errors
    /// As [`propose`](Self::propose).
    pub fn start_broker(&mut self, broker: &StartingBroker, now: Timestamp) -> Result<Offset, ProposeError> {
        if self.proposed.features.is_empty() {
            self.propose(&bootstrap_records(), now)?;
        }
        // Every partition may get a new leader. These changes are independent, so they can be split into batches.
        let records = register_broker(&self.proposed, broker, self.end_offset());
        for part in records.chunks(METADATA_CHANGE_RECORDS_MAX) {
            self.propose(part, now)?;
        }
        Ok(self.end_offset())
    }

    #[must_use]
    pub fn durable(&self) -> &Arc<MetadataImage> {
        &self.durable
    }

    /// The image with all queued changes. Decisions are made on it.
    #[must_use]
    pub fn proposed(&self) -> &Arc<MetadataImage> {
        &self.proposed
    }

    /// The offset of the next record.
    #[must_use]
    pub fn end_offset(&self) -> Offset {
        self.proposed.position.end_offset
    }

    /// The epoch that this node leads.
    #[must_use]
    pub fn leader_epoch(&self) -> LeaderEpoch {
        self.epoch
    }

    /// The voters that are in the log; none if they are in the configuration.
    #[must_use]
    pub fn voters(&self) -> &[Voter] {
        &self.voters
    }

    /// Queues an atomic change. It is durable once the log is synced up to the returned offset.
    ///
    /// # Errors
    /// The change was rejected, and nothing was queued.
    pub fn propose(&mut self, records: &[MetadataRecord], now: Timestamp) -> Result<Offset, ProposeError> {
        if self.failed {
            return Err(ProposeError::Failed);
        }
        if records.is_empty() {
            return Ok(self.end_offset());
        }
        let (mut image, mut touched) = (MetadataImage::clone(&self.proposed), Touched::default());
        let mut values = Vec::with_capacity(records.len());
        for record in records {
            touched.note(record, &image);
            apply(&mut image, record).map_err(ProposeError::Contradiction)?;
            values.push(encode_record(record).map_err(ProposeError::Encode)?);
        }
        let bytes = values.iter().map(|value| value.len() + RECORD_FRAME_BYTES_MAX).sum::<usize>();
        if bytes > METADATA_BATCH_BYTES_MAX || values.len() > METADATA_CHANGE_RECORDS_MAX {
            return Err(ProposeError::TooLarge);
        }
        if self.queued_bytes + bytes > METADATA_QUEUE_BYTES_MAX {
            return Err(ProposeError::QueueFull);
        }
        let count = values.len();
        self.enqueue(Content::Data(values), count, bytes, (image, touched), now);
        Ok(self.end_offset())
    }

    /// The next batch to write, if none is being written and something is queued.
    ///
    /// # Errors
    /// The batch cannot be built. This is a bug, and the log accepts no more changes.
    pub fn next_append(&mut self) -> Result<Option<Append>, EncodeBatchError> {
        if self.in_flight.is_some() || self.failed {
            return Ok(None);
        }
        let Some(first) = self.queue.pop_front() else { return Ok(None) };
        let base_offset = self.durable.position.end_offset;
        let (mut image, mut touched, mut bytes) = (first.image, first.touched, first.bytes);
        let batch = match first.content {
            Content::Control(records) => control_batch(base_offset, self.epoch, first.at, &records),
            Content::Data(values) => {
                let mut values: Vec<(Timestamp, Bytes)> = values.into_iter().map(|value| (first.at, value)).collect();
                while self.next_joins(values.len(), bytes)
                    && let Some(next) = self.queue.pop_front()
                {
                    (bytes, image) = (bytes + next.bytes, next.image);
                    touched.merge(next.touched);
                    if let Content::Data(more) = next.content {
                        values.extend(more.into_iter().map(|value| (next.at, value)));
                    }
                }
                data_batch(base_offset, self.epoch, values.iter().map(|(at, value)| (*at, value)))
            }
        };
        self.queued_bytes -= bytes;
        let batch = batch.inspect_err(|_| self.failed = true)?;
        let end_offset = image.position.end_offset;
        assert_eq!(
            batch.header().last_offset().plus(1),
            end_offset,
            "a batch of our own making ends where its image does"
        );
        self.in_flight = Some((image, touched));
        Ok(Some(Append { base_offset, end_offset, leader_epoch: self.epoch, bytes: batch.bytes().clone() }))
    }

    /// The append in progress is on disk: returns the image that shards may see from now on.
    ///
    /// # Panics
    /// No append is in progress.
    pub fn synced(&mut self) -> Arc<MetadataImage> {
        let Some((image, touched)) = self.in_flight.take() else {
            panic!("no append of the metadata log is in progress")
        };
        self.durable = image;
        self.unpublished.merge(touched);
        Arc::clone(&self.durable)
    }

    /// The image for the shards, and its delta from the last published one. The first delta is from an empty image.
    pub fn publish(&mut self) -> (Arc<MetadataImage>, MetadataDelta) {
        let before = std::mem::replace(&mut self.published, Arc::clone(&self.durable));
        let delta = MetadataDelta::between(&before, &self.durable, std::mem::take(&mut self.unpublished));
        (Arc::clone(&self.durable), delta)
    }

    /// The append in flight failed, and the device may or may not have it. Pending changes are dropped, and no more are
    /// accepted until the log is read again.
    pub fn fail(&mut self) {
        self.failed = true;
        self.refused();
    }

    /// The append in flight was rejected and is certainly not in the log, so the next one reuses its offsets. Queued
    /// changes are dropped, because they were decided on an image that included it.
    pub fn refused(&mut self) {
        self.in_flight = None;
        self.queue.clear();
        self.queued_bytes = 0;
        self.proposed = Arc::clone(&self.durable);
    }

    /// Whether the next change fits into a batch that already has `records` and `bytes`.
    fn next_joins(&self, records: usize, bytes: usize) -> bool {
        self.queue.front().is_some_and(|next| match &next.content {
            Content::Control(_) => false,
            Content::Data(more) => {
                records + more.len() <= METADATA_CHANGE_RECORDS_MAX && bytes + next.bytes <= METADATA_BATCH_BYTES_MAX
            }
        })
    }

    /// Queues records that change nothing of the image but its position.
    fn enqueue_nothing(&mut self, content: Content, records: usize, at: Timestamp) {
        let same = (MetadataImage::clone(&self.proposed), Touched::default());
        self.enqueue(content, records, 0, same, at);
    }

    fn enqueue(
        &mut self,
        content: Content,
        records: usize,
        bytes: usize,
        (mut image, touched): (MetadataImage, Touched),
        at: Timestamp,
    ) {
        let end_offset = self.end_offset().plus(i64::try_from(records).unwrap_or(i64::MAX));
        image.position = MetadataPosition { end_offset, epoch: self.epoch, appended_at: at };
        self.proposed = Arc::new(image);
        self.queued_bytes += bytes;
        self.queue.push_back(Change { content, at, bytes, image: Arc::clone(&self.proposed), touched });
    }
}

/// Upper bound of a record's overhead in a batch: length, attributes, two deltas, two lengths, header count.
const RECORD_FRAME_BYTES_MAX: usize = 32;

fn check_voters(voters: &[Voter], node: &NodeIdentity) -> Result<(), LeadError> {
    match voters {
        [] => Ok(()),
        [voter] if voter.id == node.id && voter.directory_id == node.directory_id => Ok(()),
        [voter] if voter.id == node.id => Err(LeadError::OtherDirectory(voter.directory_id)),
        voters => Err(LeadError::OtherVoters(voters.iter().map(|voter| voter.id).collect())),
    }
}
