//! The requests and batches of the metadata log, for the observer and the toy. They share no code with the product's
//! follower, so that they can judge the leader.

use bytes::Bytes;
use corelane_core::base::{NodeId, Uuid};
use corelane_core::limits::METADATA_BATCH_BYTES_MAX;
use corelane_core::metadata::{ApplyError, MetadataImage, MetadataRecord, apply, decode_record};
use corelane_core::protocol::messages::fetch_request::{FetchPartition, FetchTopic, ReplicaState};
use corelane_core::protocol::messages::{FetchRequest, FetchSnapshotRequest, fetch_response, fetch_snapshot_request};
use corelane_core::record::{Batch, Batches};

use crate::client::Link;

pub(crate) const FETCH_VERSION: i16 = 18;
const FETCH_SNAPSHOT_VERSION: i16 = 1;
/// Small, so that a snapshot comes in several pieces.
const SNAPSHOT_PIECE_BYTES: i32 = 1024;

/// A node that follows the log.
#[derive(Clone, Copy)]
pub(crate) struct Follower<'a> {
    pub(crate) cluster_id: &'a str,
    pub(crate) id: NodeId,
}

impl Follower<'_> {
    pub(crate) fn fetch_request(self, partition: FetchPartition, max_wait_ms: i32) -> FetchRequest {
        let topic = FetchTopic { topic_id: Uuid::METADATA_TOPIC, partitions: vec![partition], ..Default::default() };
        FetchRequest {
            cluster_id: Some(self.cluster_id.to_owned().into()),
            replica_state: ReplicaState { replica_id: self.id.0, replica_epoch: -1 },
            max_wait_ms,
            topics: vec![topic],
            ..Default::default()
        }
    }

    /// The batches of a snapshot; `None` if the connection ends or the leader refuses.
    pub(crate) async fn fetch_snapshot(
        self,
        link: &mut Link,
        leader_epoch: i32,
        id: &fetch_response::SnapshotId,
    ) -> Option<Vec<Batch>> {
        use fetch_snapshot_request::{PartitionSnapshot, SnapshotId, TopicSnapshot};
        let mut bytes = Vec::new();
        loop {
            let partition = PartitionSnapshot {
                current_leader_epoch: leader_epoch,
                snapshot_id: SnapshotId { end_offset: id.end_offset.0, epoch: id.epoch.0 },
                position: i64::try_from(bytes.len()).ok()?,
                ..Default::default()
            };
            let request = FetchSnapshotRequest {
                cluster_id: Some(self.cluster_id.to_owned().into()),
                replica_id: self.id.0,
                max_bytes: SNAPSHOT_PIECE_BYTES,
                topics: vec![TopicSnapshot { name: "__cluster_metadata".into(), partitions: vec![partition] }],
            };
            let response = link.call(FETCH_SNAPSHOT_VERSION, &request).await.ok()?;
            let piece = response.topics.first()?.partitions.first().filter(|piece| piece.error_code.is_none())?;
            bytes.extend_from_slice(&piece.unaligned_records);
            if i64::try_from(bytes.len()).ok()? >= piece.size {
                return Some(Batches::new(Bytes::from(bytes)).map_while(Result::ok).collect());
            }
        }
    }
}

/// Changes an image as a committed batch says, and returns the records that do not fit it. Every transaction of the
/// controller is one batch.
pub(crate) fn apply_batch(image: &mut MetadataImage, batch: &Batch) -> Vec<(MetadataRecord, ApplyError)> {
    if batch.header().attributes().is_control() {
        return Vec::new();
    }
    let opened = batch.open(METADATA_BATCH_BYTES_MAX).expect("is not compressed");
    let values = batch.records(&opened).map(|record| record.expect("is well-formed").value.unwrap_or_default());
    values
        .map(|value| decode_record(Bytes::copy_from_slice(value)).expect("is one that the controller writes"))
        .filter(|record| !matches!(record, MetadataRecord::BeginTransaction(_) | MetadataRecord::EndTransaction(_)))
        .filter_map(|record| apply(image, &record).err().map(|error| (record, error)))
        .collect()
}
