//! The metadata log as a broker of a cluster follows it: an observer of the quorum (KIP-595, KIP-630).
//!
//! No I/O. The server sends the result of [`request`](Observer::request) to the active controller, passes the
//! response in, and publishes the result of [`publish`](Observer::publish).
//!
//! Records arrive before they are committed. They are not applied until the high watermark passes them, because another
//! leader may replace them. A snapshot replaces the whole image.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::{Bytes, BytesMut};

use super::publication::Unpublished;
use super::{NodeIdentity, QuorumStatus};
use crate::base::{LeaderEpoch, NodeId, Offset, Uuid};
use crate::limits::{METADATA_FETCH_BYTES_MAX, METADATA_FETCH_WAIT_MS, METADATA_SNAPSHOT_BYTES_MAX};
use crate::log::epochs::LeaderEpochs;
use crate::log::names::metadata_snapshot_name;
use crate::metadata::{
    METADATA_TOPIC_NAME, METADATA_VERSION, METADATA_VERSIONS, MetadataDelta, MetadataImage, Replay, ReplayError,
    ReplayFault, Voter,
};
use crate::protocol::messages::fetch_request::{FetchPartition, FetchTopic, ReplicaState};
use crate::protocol::messages::fetch_response::{EpochEndOffset, PartitionData};
use crate::protocol::messages::fetch_snapshot_request::{PartitionSnapshot, SnapshotId, TopicSnapshot};
use crate::protocol::messages::{FetchRequest, FetchResponse, FetchSnapshotRequest, FetchSnapshotResponse};
use crate::protocol::{ErrorCode, KafkaString};
use crate::record::{Batch, Batches};

/// The next request for the active controller.
#[derive(Clone, Debug)]
pub enum MetadataRequest {
    Fetch(FetchRequest),
    FetchSnapshot(FetchSnapshotRequest),
}

/// The next step after a response.
#[derive(Debug, PartialEq, Eq)]
pub enum Followed {
    /// Send the next request.
    Next,
    /// Connect to the leader that is now known, or else to any controller. The text, if any, is for the log.
    FindLeader(Option<String>),
    /// The controller denied authorization. Retry with any controller.
    Refused(ErrorCode),
    /// An operator must intervene.
    Broken(String),
}

/// A change to the broker's copy of the log on disk. It need not be synced: data lost in a crash is fetched again.
#[derive(Debug)]
pub enum LogChange {
    Append(Vec<Batch>),
    Truncate(Offset),
    /// Replaces the log with a snapshot.
    Snapshot {
        /// Where the snapshot ends and the log begins.
        end_offset: Offset,
        /// Epoch of the last record in the snapshot.
        epoch: LeaderEpoch,
        bytes: Bytes,
    },
}

/// Why the committed log cannot be applied.
#[derive(Debug, thiserror::Error)]
pub enum FollowError {
    #[error("the metadata log of the cluster cannot be followed: the batch at offset {offset}: {source}")]
    Batch { offset: Offset, source: ReplayFault },
    #[error(
    "the cluster's metadata.version is {0}, and this version works with {min} (3.9-IV0) to {max} (4.4-IV2); \
         raise a lower level with kafka-features; a higher one needs a newer Corelane",
        min = METADATA_VERSIONS.start(),
        max = METADATA_VERSIONS.end()
    )]
    UnsupportedVersion(i16),
}

/// A snapshot that is being fetched.
#[derive(Debug)]
struct Download {
    end_offset: Offset,
    epoch: LeaderEpoch,
    bytes: BytesMut,
}

/// The metadata log of a cluster, as far as this broker has it.
#[derive(Debug)]
pub struct Observer {
    identity: NodeIdentity,
    /// Epoch of the quorum, as far as known.
    epoch: LeaderEpoch,
    leader: Option<NodeId>,
    /// The controllers' addresses, from their responses.
    endpoints: BTreeMap<NodeId, (KafkaString, u16)>,
    /// Everything below the high watermark.
    replay: Replay,
    /// Batches that are not known to be committed.
    uncommitted: VecDeque<Batch>,
    log_end: Offset,
    epochs: LeaderEpochs,
    /// Epoch at the beginning of the log: that of the snapshot which it continues.
    first_epoch: LeaderEpoch,
    /// The high watermark of the leader's first response. The observer has caught up once it has applied up to it.
    known_at_start: Option<Offset>,
    download: Option<Download>,
    /// Changes that are not yet written to disk.
    changes: Vec<LogChange>,
    unpublished: Unpublished,
    committed_batches: u64,
    committed_records: u64,
}

impl Observer {
    /// An observer that knows nothing yet.
    #[must_use]
    pub fn new(identity: NodeIdentity) -> Self {
        Self {
            identity,
            epoch: LeaderEpoch(0),
            leader: None,
            endpoints: BTreeMap::new(),
            replay: Replay::following(),
            uncommitted: VecDeque::new(),
            log_end: Offset(0),
            epochs: LeaderEpochs::default(),
            first_epoch: LeaderEpoch(0),
            known_at_start: None,
            download: None,
            changes: Vec::new(),
            unpublished: Unpublished::default(),
            committed_batches: 0,
            committed_records: 0,
        }
    }

    /// Begins with a snapshot that this broker has on disk, and returns where it ends.
    ///
    /// # Errors
    /// The snapshot is damaged.
    pub fn restore_snapshot(&mut self, file: &str, bytes: Bytes) -> Result<Offset, ReplayError> {
        self.replay.snapshot(file, bytes)?;
        let position = self.replay.image().position;
        self.reset_to_snapshot(position.end_offset, position.epoch);
        Ok(position.end_offset)
    }

    /// Adds records from the broker's disk. They count as uncommitted until the leader reports its high watermark.
    pub fn restore_records(&mut self, records: Bytes) {
        for batch in Batches::new(records).map_while(Result::ok) {
            if batch.header().last_offset() < self.log_end {
                continue;
            }
            if batch.header().base_offset() != self.log_end || !batch.is_crc_valid() {
                return;
            }
            self.epoch = self.epoch.max(batch.header().leader_epoch());
            self.push(batch);
        }
    }

    /// Applies the restored records up to an end that an earlier run knew to be committed. `epoch` is that of the last
    /// of them. Nothing is applied if the log lacks that record.
    ///
    /// # Errors
    /// The records cannot be applied.
    pub fn restore_committed(&mut self, end: Offset, epoch: LeaderEpoch) -> Result<(), FollowError> {
        let mut headers = self.uncommitted.iter().map(Batch::header);
        let has_record = headers.any(|header| header.last_offset().plus(1) == end && header.leader_epoch() == epoch);
        if has_record { self.commit(end) } else { Ok(()) }
    }

    /// Where the log ends, as far as this broker has it.
    #[must_use]
    pub fn log_end(&self) -> Offset {
        self.log_end
    }

    /// Takes the changes that are not yet written to disk.
    pub fn take_changes(&mut self) -> Vec<LogChange> {
        std::mem::take(&mut self.changes)
    }

    #[must_use]
    pub fn committed(&self) -> Arc<MetadataImage> {
        Arc::new(self.replay.image().clone())
    }

    /// The voters in the committed log; none if they are in the settings.
    #[must_use]
    pub fn voters(&self) -> &[Voter] {
        self.replay.voters()
    }

    /// The active controller, if its address is known.
    #[must_use]
    pub fn leader(&self) -> Option<(NodeId, &KafkaString, u16)> {
        let leader = self.leader?;
        self.endpoints.get(&leader).map(|(host, port)| (leader, host, *port))
    }

    /// Whether all records are applied that were committed when the leader first responded.
    #[must_use]
    pub fn is_caught_up(&self) -> bool {
        self.known_at_start.is_some_and(|end| end > Offset(0) && self.applied_end() >= end)
    }

    /// First offset that is not applied.
    #[must_use]
    pub fn applied_end(&self) -> Offset {
        self.replay.image().position.end_offset
    }

    /// The next request.
    #[must_use]
    pub fn request(&self) -> MetadataRequest {
        let NodeIdentity { id: node, directory_id, cluster_id } = &self.identity;
        let name = KafkaString::from_static(METADATA_TOPIC_NAME);
        if let Some(Download { end_offset, epoch, bytes }) = &self.download {
            let partition = PartitionSnapshot {
                partition: 0,
                current_leader_epoch: self.epoch.0,
                snapshot_id: SnapshotId { end_offset: end_offset.0, epoch: epoch.0 },
                position: i64::try_from(bytes.len()).unwrap_or(i64::MAX),
                replica_directory_id: *directory_id,
            };
            return MetadataRequest::FetchSnapshot(FetchSnapshotRequest {
                cluster_id: Some(cluster_id.clone()),
                replica_id: node.0,
                max_bytes: METADATA_FETCH_BYTES_MAX,
                topics: vec![TopicSnapshot { name, partitions: vec![partition] }],
            });
        }
        let partition = FetchPartition {
            partition: 0,
            current_leader_epoch: self.epoch.0,
            fetch_offset: self.log_end.0,
            last_fetched_epoch: self.last_epoch().0,
            log_start_offset: -1,
            partition_max_bytes: 0,
            replica_directory_id: *directory_id,
            // With it the leader answers at once when it has committed more.
            high_watermark: self.known_at_start.map_or(-1, |_| self.applied_end().0),
        };
        MetadataRequest::Fetch(FetchRequest {
            cluster_id: Some(cluster_id.clone()),
            // In the metadata log the epoch of a replica is not that of its registration.
            replica_state: ReplicaState { replica_id: node.0, replica_epoch: -1 },
            max_wait_ms: METADATA_FETCH_WAIT_MS,
            max_bytes: METADATA_FETCH_BYTES_MAX,
            topics: vec![FetchTopic { topic: name, topic_id: Uuid::METADATA_TOPIC, partitions: vec![partition] }],
            ..FetchRequest::default()
        })
    }

    /// Handles a Fetch response.
    pub fn fetched(&mut self, response: FetchResponse) -> Followed {
        if response.error_code == ErrorCode::INCONSISTENT_CLUSTER_ID {
            return Followed::Broken(format!(
                "the controllers belong to another cluster than {}, for which this directory was formatted; \
                 check the controllers' address and their log.dirs. A new broker needs an empty directory, \
                 formatted with the id that `corelane cluster describe` prints",
                self.identity.cluster_id
            ));
        }
        for node in response.node_endpoints {
            let port = u16::try_from(node.port).unwrap_or_default();
            self.endpoints.insert(node.node_id, (KafkaString::copied(&node.host), port));
        }
        let partition = response.responses.into_iter().next().and_then(|topic| topic.partitions.into_iter().next());
        let error = partition.as_ref().map_or(response.error_code, |partition| partition.error_code);
        if matches!(error, ErrorCode::CLUSTER_AUTHORIZATION_FAILED | ErrorCode::TOPIC_AUTHORIZATION_FAILED) {
            return Followed::Refused(error);
        }
        let Some(partition) = partition else {
            return Followed::FindLeader(Some(format!("the answer has error {error}")));
        };
        let is_current = self.update_leader(partition.current_leader.leader_id, partition.current_leader.leader_epoch);
        match partition.error_code {
            ErrorCode::NONE if is_current => self.take_partition(partition),
            // The response names another leader, or none.
            ErrorCode::NONE
            | ErrorCode::FENCED_LEADER_EPOCH
            | ErrorCode::NOT_LEADER_OR_FOLLOWER
            | ErrorCode::UNKNOWN_LEADER_EPOCH
            | ErrorCode::BROKER_NOT_AVAILABLE => Followed::FindLeader(None),
            error => Followed::FindLeader(Some(format!("the answer has error {error}"))),
        }
    }

    /// Records the leader and its epoch. Returns false if the response is from an older epoch.
    fn update_leader(&mut self, leader: NodeId, epoch: LeaderEpoch) -> bool {
        if epoch < self.epoch {
            return epoch == LeaderEpoch::NONE;
        }
        if epoch > self.epoch || leader >= NodeId(0) {
            self.leader = (leader >= NodeId(0)).then_some(leader);
        }
        self.epoch = epoch;
        true
    }

    /// Forgets the leader, because it does not respond.
    pub fn forget_leader(&mut self) {
        self.leader = None;
    }

    fn take_partition(&mut self, partition: PartitionData) -> Followed {
        if partition.diverging_epoch.epoch >= LeaderEpoch(0) {
            return self.truncate(partition.diverging_epoch);
        }
        if partition.snapshot_id.end_offset >= Offset(0) {
            let end_offset = partition.snapshot_id.end_offset;
            let epoch = partition.snapshot_id.epoch;
            self.download = Some(Download { end_offset, epoch, bytes: BytesMut::new() });
            return Followed::Next;
        }
        self.append(partition.records.unwrap_or_default());
        let high_watermark = partition.high_watermark;
        if high_watermark >= Offset(0) {
            self.known_at_start.get_or_insert(high_watermark);
        }
        match self.commit(high_watermark.min(self.log_end)) {
            Ok(()) => Followed::Next,
            Err(error) => Followed::Broken(error.to_string()),
        }
    }

    /// Adds the batches that continue the log. The rest is fetched again.
    fn append(&mut self, records: Bytes) {
        let mut added = Vec::new();
        for batch in Batches::new(records).map_while(Result::ok) {
            let header = batch.header();
            // A batch with a later epoch than the request's may come from a diverged log (KAFKA-18723).
            if header.base_offset() != self.log_end || header.leader_epoch() > self.epoch || !batch.is_crc_valid() {
                break;
            }
            added.push(batch.clone());
            self.push(batch);
        }
        if !added.is_empty() {
            self.changes.push(LogChange::Append(added));
        }
    }

    fn push(&mut self, batch: Batch) {
        let header = batch.header();
        self.epochs.assign(header.leader_epoch(), header.base_offset());
        self.log_end = header.last_offset().plus(1);
        self.uncommitted.push_back(batch);
    }

    fn reset_to_snapshot(&mut self, end_offset: Offset, epoch: LeaderEpoch) {
        self.uncommitted.clear();
        self.epochs = LeaderEpochs::default();
        self.first_epoch = epoch;
        self.log_end = end_offset;
    }

    fn commit(&mut self, high_watermark: Offset) -> Result<(), FollowError> {
        while self.uncommitted.front().is_some_and(|batch| batch.header().last_offset() < high_watermark)
            && let Some(batch) = self.uncommitted.pop_front()
        {
            let offset = batch.header().base_offset();
            self.replay.follow(&batch).map_err(|source| FollowError::Batch { offset, source })?;
            self.committed_batches += 1;
            self.committed_records += u64::from(batch.header().record_count().unsigned_abs());
        }
        self.check_version()
    }

    /// Rejects a `metadata.version` that this release does not support.
    fn check_version(&self) -> Result<(), FollowError> {
        let level = self.replay.image().feature_level(METADATA_VERSION);
        if level == 0 || METADATA_VERSIONS.contains(&level) {
            return Ok(());
        }
        Err(FollowError::UnsupportedVersion(level))
    }

    /// Truncates the log where it diverges from the leader's.
    fn truncate(&mut self, leader: EpochEndOffset) -> Followed {
        let own = self.epochs.end_of(leader.epoch, self.log_end);
        let to = own.map_or(self.log_end, |own| own.end_offset).min(leader.end_offset);
        if to < self.applied_end() {
            return Followed::Broken(format!(
                "the controllers lack committed records: their log agrees with this broker's up to offset {to}, and offset \
                 {} was committed; the controllers have lost data, or this directory belongs to another cluster. \
                 If a controller was formatted again, start it on its earlier directory",
                self.applied_end()
            ));
        }
        self.uncommitted.retain(|batch| batch.header().last_offset() < to);
        self.log_end = self.uncommitted.back().map_or(self.applied_end(), |batch| batch.header().last_offset().plus(1));
        self.epochs.truncate_to(self.log_end);
        self.changes.push(LogChange::Truncate(self.log_end));
        Followed::Next
    }

    /// Handles a FetchSnapshot response. After an error the download is dropped, and the next request is a Fetch.
    pub fn fetched_snapshot(&mut self, response: FetchSnapshotResponse) -> Followed {
        let Some(mut download) = self.download.take() else { return Followed::Next };
        let partition = response.topics.into_iter().next().and_then(|topic| topic.partitions.into_iter().next());
        let Some(partition) = partition.filter(|partition| partition.error_code.is_none()) else {
            return Followed::FindLeader(Some("a snapshot of the metadata log cannot be had any more".to_owned()));
        };
        let size = usize::try_from(partition.size).unwrap_or(usize::MAX);
        if size > METADATA_SNAPSHOT_BYTES_MAX {
            return Followed::Broken(format!(
                "the cluster's metadata snapshot has {size} bytes, and this version takes {METADATA_SNAPSHOT_BYTES_MAX}"
            ));
        }
        let continues = usize::try_from(partition.position).is_ok_and(|position| position == download.bytes.len());
        if !continues || partition.unaligned_records.is_empty() {
            return Followed::FindLeader(Some("a part of a snapshot of the metadata log is missing".to_owned()));
        }
        download.bytes.extend_from_slice(&partition.unaligned_records);
        if download.bytes.len() < size {
            self.download = Some(download);
            return Followed::Next;
        }
        let Download { end_offset, epoch, bytes } = download;
        let bytes = bytes.freeze();
        if let Err(error) = self.replay.snapshot(&metadata_snapshot_name(end_offset, epoch), bytes.clone()) {
            return Followed::FindLeader(Some(format!("a snapshot of the metadata log is damaged: {error}")));
        }
        self.reset_to_snapshot(end_offset, epoch);
        self.changes = vec![LogChange::Snapshot { end_offset, epoch, bytes }];
        match self.check_version() {
            Ok(()) => Followed::Next,
            Err(error) => Followed::Broken(error.to_string()),
        }
    }

    fn last_epoch(&self) -> LeaderEpoch {
        self.epochs.latest().map_or(self.first_epoch, |last| last.epoch)
    }

    /// The new image and its delta from the last published one; `None` if only the position has changed.
    pub fn publish(&mut self) -> Option<(Arc<MetadataImage>, MetadataDelta)> {
        self.unpublished.add(self.replay.take_touched());
        self.unpublished.take(|| Arc::new(self.replay.image().clone()))
    }

    #[must_use]
    pub fn status(&self) -> QuorumStatus {
        QuorumStatus {
            leader: self.leader,
            epoch: self.epoch,
            high_watermark: self.uncommitted.front().map_or(self.log_end, |batch| batch.header().base_offset()),
            log_end: self.log_end,
            log_end_epoch: self.last_epoch(),
            applied: self.replay.image().position,
            committed_batches: self.committed_batches,
            committed_records: self.committed_records,
            ..QuorumStatus::default()
        }
    }
}

#[cfg(test)]
mod tests;
