//! Fetch and FetchSnapshot of the metadata log.
//!
//! Records are returned before they are committed. An observer finds the leader by these responses alone.

use corelane_core::base::{LeaderEpoch, NodeId, Offset, Uuid};
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::{
    FetchRequest, FetchResponse, FetchSnapshotRequest, FetchSnapshotResponse, fetch_response, fetch_snapshot_response,
};

use super::log::Standing;
use super::state::State;

/// First version whose answers say where the controllers listen.
const FETCH_WITH_ENDPOINTS: i16 = 16;

/// An answer, or the wait for one.
pub(super) enum Fetched {
    /// To be sent at once.
    Now(FetchResponse),
    /// To be sent if nothing happens until the wait is over.
    Later(FetchResponse),
}

impl State {
    /// The response that a controller would give to a Fetch now.
    pub(super) fn fetch(&self, controller: usize, version: i16, request: &FetchRequest) -> Fetched {
        let fail = |code: ErrorCode| Fetched::Now(FetchResponse { error_code: code, ..Default::default() });
        if request.cluster_id.as_ref().is_some_and(|id| id.as_str() != self.cluster_id) {
            return fail(ErrorCode::INCONSISTENT_CLUSTER_ID);
        }
        let [topic] = request.topics.as_slice() else { return fail(ErrorCode::INVALID_REQUEST) };
        let [requested] = topic.partitions.as_slice() else { return fail(ErrorCode::INVALID_REQUEST) };
        let is_metadata = topic.topic_id == Uuid::METADATA_TOPIC || topic.topic.as_str() == "__cluster_metadata";
        let epoch_is_known = (0..=self.epoch).contains(&requested.last_fetched_epoch);
        if !is_metadata || request.max_wait_ms < 0 || requested.fetch_offset < 0 || !epoch_is_known {
            return fail(ErrorCode::INVALID_REQUEST);
        }
        let mut part = fetch_response::PartitionData {
            high_watermark: Offset(-1),
            current_leader: fetch_response::LeaderIdAndEpoch {
                leader_id: NodeId(Self::node_id(self.active)),
                leader_epoch: LeaderEpoch(self.epoch),
            },
            records: Some(Default::default()),
            ..Default::default()
        };
        let error = self.leadership_error(controller, requested.current_leader_epoch);
        part.error_code = error;
        let mut is_ready = !error.is_none();
        if error.is_none() {
            part.high_watermark = Offset(self.high_watermark);
            part.log_start_offset = Offset(self.log.start_offset());
            is_ready = self.high_watermark > requested.high_watermark;
            match self.log.standing(requested.fetch_offset, requested.last_fetched_epoch) {
                Standing::Agrees => {
                    let bytes_max = usize::try_from(request.max_bytes).unwrap_or(usize::MAX);
                    let records = self.log.read(requested.fetch_offset, bytes_max);
                    is_ready |= !records.is_empty();
                    part.records = Some(records);
                }
                Standing::Diverges { epoch, end_offset } => {
                    part.diverging_epoch =
                        fetch_response::EpochEndOffset { epoch: LeaderEpoch(epoch), end_offset: Offset(end_offset) };
                    is_ready = true;
                }
                Standing::NeedsSnapshot => {
                    let snapshot = self.log.snapshot.as_ref().expect("it is needed because it is there");
                    part.snapshot_id = fetch_response::SnapshotId {
                        end_offset: Offset(snapshot.end_offset),
                        epoch: LeaderEpoch(snapshot.epoch),
                    };
                    is_ready = true;
                }
            }
        }
        let response = FetchResponse {
            responses: vec![fetch_response::FetchableTopicResponse {
                topic: topic.topic.clone(),
                topic_id: topic.topic_id,
                partitions: vec![part],
            }],
            node_endpoints: if version >= FETCH_WITH_ENDPOINTS { self.endpoints() } else { Vec::new() },
            ..Default::default()
        };
        if is_ready { Fetched::Now(response) } else { Fetched::Later(response) }
    }

    fn endpoints(&self) -> Vec<fetch_response::NodeEndpoint> {
        let address = self.addresses[self.active];
        vec![fetch_response::NodeEndpoint {
            node_id: NodeId(Self::node_id(self.active)),
            host: address.ip().to_string().into(),
            port: address.port().into(),
            rack: None,
        }]
    }

    fn leadership_error(&self, controller: usize, leader_epoch: i32) -> ErrorCode {
        if leader_epoch >= 0 && leader_epoch < self.epoch {
            ErrorCode::FENCED_LEADER_EPOCH
        } else if leader_epoch > self.epoch {
            ErrorCode::UNKNOWN_LEADER_EPOCH
        } else if controller != self.active {
            ErrorCode::NOT_LEADER_OR_FOLLOWER
        } else {
            ErrorCode::NONE
        }
    }

    /// Records a fault if the request is not valid for an observer of the metadata log.
    pub(super) fn check_follower(&mut self, request: &FetchRequest) {
        let state = &request.replica_state;
        if state.replica_epoch != -1 {
            let what = format!(
                "broker {} follows the metadata log with the broker epoch {}",
                state.replica_id, state.replica_epoch
            );
            self.fault(what);
        }
        if request.session_id != 0 || request.session_epoch > 0 {
            self.fault(format!("broker {} follows the metadata log in a fetch session", state.replica_id));
        }
    }

    /// A piece of a snapshot. As in Kafka 4.3.1, every error is an unknown one.
    pub(super) fn fetch_snapshot(&self, controller: usize, request: &FetchSnapshotRequest) -> FetchSnapshotResponse {
        self.snapshot_piece(controller, request)
            .unwrap_or(FetchSnapshotResponse { error_code: ErrorCode::UNKNOWN_SERVER_ERROR, ..Default::default() })
    }

    fn snapshot_piece(&self, controller: usize, request: &FetchSnapshotRequest) -> Option<FetchSnapshotResponse> {
        use fetch_snapshot_response::{PartitionSnapshot, SnapshotId, TopicSnapshot};
        let topic = request.topics.first()?;
        let requested = topic.partitions.first()?;
        let snapshot = self.log.snapshot.as_ref()?;
        let is_it =
            (snapshot.end_offset, snapshot.epoch) == (requested.snapshot_id.end_offset, requested.snapshot_id.epoch);
        if !is_it || !self.leadership_error(controller, requested.current_leader_epoch).is_none() {
            return None;
        }
        let begin = usize::try_from(requested.position).ok().filter(|begin| *begin < snapshot.bytes.len())?;
        let most = usize::try_from(request.max_bytes).ok().filter(|most| *most > 0)?;
        let end = snapshot.bytes.len().min(begin.saturating_add(most));
        let piece = PartitionSnapshot {
            index: requested.partition,
            snapshot_id: SnapshotId { end_offset: snapshot.end_offset, epoch: snapshot.epoch },
            size: i64::try_from(snapshot.bytes.len()).ok()?,
            position: requested.position,
            unaligned_records: snapshot.bytes.slice(begin..end),
            ..Default::default()
        };
        let topics = vec![TopicSnapshot { name: topic.name.clone(), partitions: vec![piece] }];
        Some(FetchSnapshotResponse { topics, ..Default::default() })
    }
}
