//! The leader's answer to FetchSnapshot (KIP-630): a range of bytes of a snapshot file.

use bytes::Bytes;

use super::{Leader, is_metadata_partition};
use crate::base::FilePosition;
use crate::limits::METADATA_FETCH_BYTES_MAX;
use crate::metadata::{METADATA_TOPIC_NAME, SnapshotFile};
use crate::protocol::messages::fetch_snapshot_response::{
    LeaderIdAndEpoch, NodeEndpoint, PartitionSnapshot, SnapshotId, TopicSnapshot,
};
use crate::protocol::messages::{FetchSnapshotRequest, FetchSnapshotResponse};
use crate::protocol::{ErrorCode, KafkaString};

const VERSION_WITH_ENDPOINTS: i16 = 1;

/// A range of a snapshot file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SnapshotPart {
    pub snapshot: SnapshotFile,
    pub position: FilePosition,
    pub bytes_max: usize,
}

/// The next step for a FetchSnapshot.
#[derive(Clone, Debug, PartialEq)]
pub enum SnapshotPlan {
    Answer(FetchSnapshotResponse),
    /// Read the part, and pass it to [`Leader::snapshot_response`].
    Read(SnapshotPart),
}

impl Leader {
    /// Checks a FetchSnapshot against the snapshots on disk.
    #[must_use]
    pub fn plan_fetch_snapshot(
        &self,
        request: &FetchSnapshotRequest,
        version: i16,
        listener: &str,
        snapshots: &[SnapshotFile],
    ) -> SnapshotPlan {
        let reject = |error_code| SnapshotPlan::Answer(FetchSnapshotResponse { error_code, ..Default::default() });
        if self.node.is_other_cluster(request.cluster_id.as_ref()) {
            return reject(ErrorCode::INCONSISTENT_CLUSTER_ID);
        }
        let [topic] = request.topics.as_slice() else { return reject(ErrorCode::INVALID_REQUEST) };
        let [wanted] = topic.partitions.as_slice() else { return reject(ErrorCode::INVALID_REQUEST) };
        if !is_metadata_partition(&topic.name, wanted.partition) {
            let error_code = ErrorCode::UNKNOWN_TOPIC_OR_PARTITION;
            let partitions = vec![PartitionSnapshot { index: wanted.partition, error_code, ..Default::default() }];
            let topics = vec![TopicSnapshot { name: topic.name.clone(), partitions }];
            return SnapshotPlan::Answer(FetchSnapshotResponse { topics, ..Default::default() });
        }
        let part = self.check_epoch(wanted.current_leader_epoch).and_then(|()| {
            let id = (wanted.snapshot_id.end_offset, wanted.snapshot_id.epoch);
            // The snapshot at offset 0 comes from formatting, and is never sent.
            let snapshot = snapshots.iter().find(|it| (it.end_offset.0, it.epoch.0) == id && it.end_offset.0 > 0);
            let snapshot = *snapshot.ok_or(ErrorCode::SNAPSHOT_NOT_FOUND)?;
            let position = u64::try_from(wanted.position).ok().filter(|position| *position < snapshot.bytes);
            let position = FilePosition(position.ok_or(ErrorCode::POSITION_OUT_OF_RANGE)?);
            let bytes_max = usize::try_from(request.max_bytes.min(METADATA_FETCH_BYTES_MAX)).unwrap_or(0);
            Ok(SnapshotPart { snapshot, position, bytes_max })
        });
        match part {
            Ok(part) => SnapshotPlan::Read(part),
            Err(error) => SnapshotPlan::Answer(self.snapshot_response(Err(error), version, listener)),
        }
    }

    /// The response with a part and its bytes, or with an error.
    #[must_use]
    pub fn snapshot_response(
        &self,
        read: Result<(SnapshotPart, Bytes), ErrorCode>,
        version: i16,
        listener: &str,
    ) -> FetchSnapshotResponse {
        let mut partition = match read {
            Ok((SnapshotPart { snapshot, position, .. }, unaligned_records)) => PartitionSnapshot {
                snapshot_id: SnapshotId { end_offset: snapshot.end_offset.0, epoch: snapshot.epoch.0 },
                size: i64::try_from(snapshot.bytes).unwrap_or(i64::MAX),
                position: i64::try_from(position.0).unwrap_or(i64::MAX),
                unaligned_records,
                ..Default::default()
            },
            Err(error_code) => PartitionSnapshot { error_code, ..Default::default() },
        };
        partition.current_leader = LeaderIdAndEpoch { leader_id: self.node.id.0, leader_epoch: self.epoch().0 };
        let endpoint = self.endpoint(listener).filter(|_| version >= VERSION_WITH_ENDPOINTS);
        let endpoint = endpoint.map(|endpoint| NodeEndpoint {
            node_id: self.node.id.0,
            host: KafkaString::copied(&endpoint.host),
            port: endpoint.port,
        });
        let topic = TopicSnapshot { name: KafkaString::from_static(METADATA_TOPIC_NAME), partitions: vec![partition] };
        FetchSnapshotResponse {
            topics: vec![topic],
            node_endpoints: endpoint.into_iter().collect(),
            ..Default::default()
        }
    }
}
