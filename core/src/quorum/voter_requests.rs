//! The answers of the only voter to the requests that voters send each other, and to changes of the voter set.
//!
//! It grants no vote, follows no other leader and admits no other voter. Its answers name itself and its epoch. None of
//! them has INVALID_REQUEST for the partition, because a Kafka controller exits on that.

use super::{Leader, is_metadata_partition};
use crate::base::{NodeId, Uuid};
use crate::metadata::METADATA_TOPIC_NAME;
use crate::protocol::messages::update_raft_voter_response::CurrentLeader;
use crate::protocol::messages::{
    AddRaftVoterRequest, AddRaftVoterResponse, BeginQuorumEpochRequest, BeginQuorumEpochResponse,
    EndQuorumEpochRequest, EndQuorumEpochResponse, RemoveRaftVoterRequest, RemoveRaftVoterResponse,
    UpdateRaftVoterRequest, UpdateRaftVoterResponse, VoteRequest, VoteResponse, begin_quorum_epoch_response,
    end_quorum_epoch_response, vote_response,
};
use crate::protocol::{ErrorCode, KafkaString};

const VERSION_WITH_ENDPOINTS: i16 = 1;

const OTHER_CLUSTER: &str = "the request is for another cluster";
const STATIC_VOTERS: &str = "the voters come from controller.quorum.voters (kraft.version 0), and cannot be changed";

/// Answers Vote, BeginQuorumEpoch or EndQuorumEpoch, whose messages have the same outline. `$judge` gives the error
/// code for the request's one partition.
macro_rules! answer {
    ($leader:ident, $request:ident, $version:ident, $response:ident, $module:ident, $judge:expr) => {{
        let reject = |error_code| $response { error_code, ..Default::default() };
        if $leader.node.is_other_cluster($request.cluster_id.as_ref()) {
            return reject(ErrorCode::INCONSISTENT_CLUSTER_ID);
        }
        let [topic] = $request.topics.as_slice() else { return reject(ErrorCode::INVALID_REQUEST) };
        let [partition] = topic.partitions.as_slice() else { return reject(ErrorCode::INVALID_REQUEST) };
        if !is_metadata_partition(&topic.topic_name, partition.partition_index) {
            return reject(ErrorCode::INVALID_REQUEST);
        }
        let partition = $module::PartitionData {
            error_code: Some(partition).map_or(ErrorCode::NONE, $judge),
            leader_id: $leader.node.id.0,
            leader_epoch: $leader.epoch().0,
            ..Default::default()
        };
        // Voters reach each other on the first controller listener.
        let endpoint = $leader.endpoints.first().filter(|_| $version >= VERSION_WITH_ENDPOINTS);
        let endpoint = endpoint.map(|endpoint| $module::NodeEndpoint {
            node_id: $leader.node.id.0,
            host: KafkaString::copied(&endpoint.host),
            port: endpoint.port,
        });
        let topic_name = KafkaString::from_static(METADATA_TOPIC_NAME);
        $response {
            error_code: ErrorCode::NONE,
            topics: vec![$module::TopicData { topic_name, partitions: vec![partition] }],
            node_endpoints: endpoint.into_iter().collect(),
        }
    }};
}

impl Leader {
    /// Rejects a vote or a pre-vote. A higher epoch does not depose this leader, since the candidate is no voter here.
    #[must_use]
    pub fn vote(&self, request: &VoteRequest, version: i16) -> VoteResponse {
        answer!(self, request, version, VoteResponse, vote_response, |partition| {
            if partition.replica_epoch < self.epoch().0 {
                ErrorCode::FENCED_LEADER_EPOCH
            } else if request.voter_id >= 0 && !self.is_itself(request.voter_id, partition.voter_directory_id) {
                ErrorCode::INVALID_VOTER_KEY
            } else {
                ErrorCode::NONE
            }
        })
    }

    #[must_use]
    pub fn begin_quorum_epoch(&self, request: &BeginQuorumEpochRequest, version: i16) -> BeginQuorumEpochResponse {
        answer!(self, request, version, BeginQuorumEpochResponse, begin_quorum_epoch_response, |partition| {
            self.refuse_leader(partition.leader_epoch)
        })
    }

    #[must_use]
    pub fn end_quorum_epoch(&self, request: &EndQuorumEpochRequest, version: i16) -> EndQuorumEpochResponse {
        answer!(self, request, version, EndQuorumEpochResponse, end_quorum_epoch_response, |partition| {
            self.refuse_leader(partition.leader_epoch)
        })
    }

    #[must_use]
    pub fn add_voter(&self, request: &AddRaftVoterRequest) -> AddRaftVoterResponse {
        let (error_code, message) = if self.node.is_other_cluster(request.cluster_id.as_ref()) {
            (ErrorCode::INCONSISTENT_CLUSTER_ID, OTHER_CLUSTER)
        } else if request.voter_id < 0 || request.voter_directory_id == Uuid::ZERO {
            (ErrorCode::INVALID_REQUEST, "a voter needs a node id and a directory id")
        } else if self.voters().is_empty() {
            (ErrorCode::UNSUPPORTED_VERSION, STATIC_VOTERS)
        } else if NodeId(request.voter_id) == self.node.id {
            (ErrorCode::DUPLICATE_VOTER, "a voter has this node id already")
        } else {
            (ErrorCode::UNSUPPORTED_VERSION, "this version of Corelane runs a quorum of one voter")
        };
        AddRaftVoterResponse { error_code, error_message: Some(message.into()), ..Default::default() }
    }

    #[must_use]
    pub fn remove_voter(&self, request: &RemoveRaftVoterRequest) -> RemoveRaftVoterResponse {
        let (error_code, message) = if self.node.is_other_cluster(request.cluster_id.as_ref()) {
            (ErrorCode::INCONSISTENT_CLUSTER_ID, OTHER_CLUSTER)
        } else if request.voter_id < 0 || request.voter_directory_id == Uuid::ZERO {
            (ErrorCode::INVALID_REQUEST, "a voter needs a node id and a directory id")
        } else if self.voters().is_empty() {
            (ErrorCode::UNSUPPORTED_VERSION, STATIC_VOTERS)
        } else if self.is_itself(request.voter_id, request.voter_directory_id) {
            (ErrorCode::VOTER_NOT_FOUND, "the only voter cannot be removed")
        } else {
            (ErrorCode::VOTER_NOT_FOUND, "no voter has this node id and directory id")
        };
        RemoveRaftVoterResponse { error_code, error_message: Some(message.into()), ..Default::default() }
    }

    /// Refuses to update a voter's entry. The leader writes its own at the start of its epoch.
    #[must_use]
    pub fn update_voter(&self, request: &UpdateRaftVoterRequest) -> UpdateRaftVoterResponse {
        let error_code = if self.node.is_other_cluster(request.cluster_id.as_ref()) {
            ErrorCode::INCONSISTENT_CLUSTER_ID
        } else {
            self.check_epoch(request.current_leader_epoch).err().unwrap_or(ErrorCode::VOTER_NOT_FOUND)
        };
        let endpoint = self.endpoints.first();
        let current_leader = CurrentLeader {
            leader_id: self.node.id.0,
            leader_epoch: self.epoch().0,
            host: endpoint.map(|endpoint| KafkaString::copied(&endpoint.host)).unwrap_or_default(),
            port: endpoint.map_or(0, |endpoint| endpoint.port.into()),
        };
        UpdateRaftVoterResponse { error_code, current_leader, ..Default::default() }
    }

    /// The error for a node that claims to lead, or to have led, in an epoch.
    fn refuse_leader(&self, epoch: i32) -> ErrorCode {
        self.check_epoch(epoch).err().unwrap_or(ErrorCode::INCONSISTENT_VOTER_SET)
    }

    /// Whether a key names this node. A key without a directory id matches any directory.
    fn is_itself(&self, id: i32, directory_id: Uuid) -> bool {
        NodeId(id) == self.node.id && [Uuid::ZERO, self.node.directory_id].contains(&directory_id)
    }
}
