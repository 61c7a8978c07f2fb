//! Elections: Vote, BeginQuorumEpoch and EndQuorumEpoch, as their sender and as their receiver.
//!
//! Neither side has to be among the other's voters, because the sets differ while they change. No answer has
//! INVALID_REQUEST for the partition, because a Kafka controller exits on that.

use std::collections::BTreeSet;

use corelane_core::base::{LeaderEpoch, NodeId, Offset};
use corelane_core::compact::CompactCollect;
use corelane_core::metadata::{Voter, VoterEndpoint};
use corelane_core::protocol::messages::{
    BeginQuorumEpochRequest, BeginQuorumEpochResponse, EndQuorumEpochRequest, EndQuorumEpochResponse, VoteRequest,
    VoteResponse, begin_quorum_epoch_request, begin_quorum_epoch_response, end_quorum_epoch_request,
    end_quorum_epoch_response, vote_request, vote_response,
};
use corelane_core::protocol::{ErrorCode, KafkaString};

use super::other_quorum::OTHER_QUORUM;
use super::replica::Role;
use super::requests::Purpose;
use super::voters::{ReplicaKey, entry_of, listeners, majority, names};
use super::{Address, QuorumRequest, Replica, Trouble, is_metadata_partition, metadata_topic};

const VERSION_WITH_ENDPOINTS: i16 = 1;

/// No cluster reaches this epoch. A request that names a later one could use up all epochs for good.
const EPOCH_MAX: i32 = i32::MAX / 2;
/// Elections must go on after such a request, so the epoch may still rise in steps of this size.
const EPOCH_STEP_MAX: i32 = 1_000;

/// The answers to a candidate's votes or pre-votes.
#[derive(Debug)]
pub(super) struct Ballot {
    granted: BTreeSet<NodeId>,
    rejected: BTreeSet<NodeId>,
}

impl Ballot {
    pub(super) fn of(candidate: NodeId) -> Self {
        Self { granted: [candidate].collect_set(), rejected: BTreeSet::new() }
    }
}

/// The one partition of a request, or returns the response for a request that is wrong as a whole.
macro_rules! only_partition {
    ($replica:ident, $request:ident, $response:ident) => {{
        let reject = |error_code| $response { error_code, ..Default::default() };
        if $replica.config.node.is_other_cluster($request.cluster_id.as_ref()) {
            return reject(ErrorCode::INCONSISTENT_CLUSTER_ID);
        }
        let [topic] = $request.topics.as_slice() else { return reject(ErrorCode::INVALID_REQUEST) };
        match topic.partitions.as_slice() {
            _ if $replica.fault.is_some() => return reject(ErrorCode::BROKER_NOT_AVAILABLE),
            [partition] if is_metadata_partition(&topic.topic_name, partition.partition_index) => partition,
            _ => return reject(ErrorCode::INVALID_REQUEST),
        }
    }};
}

/// A response that names the epoch and its leader. The three responses have the same outline.
macro_rules! answer {
    ($replica:ident, $module:ident::$response:ident, $error:expr, $sender:expr, $version:ident, $listener:ident) => {{
        let (leader, endpoint) = $replica.named_leader(NodeId($sender), $listener);
        let error_code = $error;
        let leader_id = leader.0;
        let leader_epoch = $replica.state.epoch.0;
        let partitions = vec![$module::PartitionData { error_code, leader_id, leader_epoch, ..Default::default() }];
        let endpoint = endpoint.filter(|_| $version >= VERSION_WITH_ENDPOINTS).map(|endpoint| $module::NodeEndpoint {
            node_id: leader_id,
            host: KafkaString::copied(&endpoint.host),
            port: endpoint.port,
        });
        $module::$response {
            error_code: ErrorCode::NONE,
            topics: vec![$module::TopicData { topic_name: metadata_topic(), partitions }],
            node_endpoints: endpoint.into_iter().collect(),
        }
    }};
}

/// Learns the epoch and the leader that a response names. Yields its partition if the role is still the same.
macro_rules! current_partition {
    ($replica:ident, $response:ident) => {{
        Trouble::check($response.error_code)?;
        let partition = $response.topics.first().and_then(|topic| topic.partitions.first());
        let partition = partition.ok_or(Trouble::Mismatch)?;
        let endpoint = $response.node_endpoints.iter().find(|node| node.node_id == partition.leader_id);
        let (epoch, role_changes) = (LeaderEpoch(partition.leader_epoch), $replica.role_changes);
        let address = endpoint.map(|node| Address { host: node.host.to_string(), port: node.port });
        $replica.learn_from_response(epoch, NodeId(partition.leader_id), address)?;
        if $replica.role_changes != role_changes {
            return Ok(());
        }
        Trouble::check(partition.error_code)?;
        Some(partition).filter(|_| epoch == $replica.state.epoch).ok_or(Trouble::Mismatch)?
    }};
}

type Due = Option<(Purpose, Address, QuorumRequest)>;

impl Replica {
    /// Answers a vote or a pre-vote. The answer may leave once [the state is written](Self::is_state_written).
    pub fn vote(&mut self, request: &VoteRequest, version: i16, listener: &str) -> VoteResponse {
        let wanted = only_partition!(self, request, VoteResponse);
        if self.rejects_candidate(request.voter_id, wanted) {
            return VoteResponse { error_code: OTHER_QUORUM, ..Default::default() };
        }
        let outcome = self.decide_vote(request.voter_id, wanted);
        let error = outcome.err().unwrap_or(ErrorCode::NONE);
        let mut response = answer!(self, vote_response::VoteResponse, error, wanted.replica_id, version, listener);
        response.topics[0].partitions[0].vote_granted = outcome == Ok(true);
        response
    }

    fn decide_vote(&mut self, voter_id: i32, wanted: &vote_request::PartitionData) -> Result<bool, ErrorCode> {
        let candidate = (NodeId(wanted.replica_id), wanted.replica_directory_id);
        let (last_epoch, log_end) = (LeaderEpoch(wanted.last_offset_epoch), Offset(wanted.last_offset));
        let epoch = self.check_sender(wanted.replica_epoch)?;
        let is_possible = last_epoch < epoch || (wanted.pre_vote && last_epoch == epoch);
        if !is_possible || last_epoch.0 < 0 || log_end.0 < 0 || candidate.0.0 < 0 {
            return Ok(false);
        }
        self.learn(epoch, None, Vec::new()).map_err(|_| ErrorCode::INCONSISTENT_VOTER_SET)?;
        self.check_recipient((NodeId(voter_id), wanted.voter_directory_id))?;
        let is_up_to_date = (last_epoch, log_end) >= (self.log.last_epoch(), self.log.end());
        if !is_up_to_date {
            self.overtake_candidate();
        }
        let is_granted = match (&self.role, self.state.voted) {
            (Role::Leader(_), _) => false,
            (Role::Follower(follower), _) => wanted.pre_vote && is_up_to_date && !follower.hears_leader,
            _ if wanted.pre_vote => is_up_to_date,
            (Role::Candidate(_) | Role::Resigned { .. }, _) => false,
            (Role::Unattached | Role::Prospective(_), Some(voted)) => return Ok(names(voted, candidate)),
            (Role::Unattached | Role::Prospective(_), None) => is_up_to_date && self.state.leader.is_none(),
        };
        if is_granted && log_end > Offset(0) && self.may_have_lost_log() {
            self.withheld_vote = Some(candidate.0);
            return Ok(false);
        }
        if is_granted && !wanted.pre_vote {
            self.state.voted = Some(candidate);
            self.take_role(Role::Unattached);
        }
        Ok(is_granted)
    }

    /// Nobody can tell a new voter from one whose disk was emptied, if it is static or was formatted again with the
    /// initial voters. Its vote could elect a node that lacks committed records. Of two voters, the other has them all.
    fn may_have_lost_log(&self) -> bool {
        let is_one_of_many = self.voters().len() >= 3 && self.is_among(self.voters());
        is_one_of_many && self.log.end() == Offset(0) && !self.config.quorum.empty_voter_may_vote
    }

    /// The last candidate that got no vote only because this node's log is empty.
    pub fn take_withheld_vote(&mut self) -> Option<NodeId> {
        self.withheld_vote.take()
    }

    /// Answers the announcement of a leader.
    pub fn begin_epoch(
        &mut self,
        request: &BeginQuorumEpochRequest,
        version: i16,
        listener: &str,
    ) -> BeginQuorumEpochResponse {
        let begun = only_partition!(self, request, BeginQuorumEpochResponse);
        if self.rejects_announcement(request, begun) {
            return BeginQuorumEpochResponse { error_code: OTHER_QUORUM, ..Default::default() };
        }
        let accepted = self
            .accept_leader(begun.leader_epoch, begun.leader_id, listeners!(from request.leader_endpoints))
            .and_then(|()| self.check_recipient((NodeId(request.voter_id), begun.voter_directory_id)));
        let error = accepted.err().unwrap_or(ErrorCode::NONE);
        answer!(self, begin_quorum_epoch_response::BeginQuorumEpochResponse, error, -1, version, listener)
    }

    /// Answers the resignation of a leader.
    pub fn end_epoch(
        &mut self,
        request: &EndQuorumEpochRequest,
        version: i16,
        listener: &str,
    ) -> EndQuorumEpochResponse {
        let ended = only_partition!(self, request, EndQuorumEpochResponse);
        if self.is_from_former_voter(ended.leader_epoch) {
            return EndQuorumEpochResponse { error_code: OTHER_QUORUM, ..Default::default() };
        }
        let accepted =
            self.accept_leader(ended.leader_epoch, ended.leader_id, listeners!(from request.leader_endpoints));
        let by_key = ended.preferred_candidates.iter().map(|it| (NodeId(it.candidate_id), it.candidate_directory_id));
        let by_id = ended.preferred_successors.iter().map(|id| (NodeId(*id), corelane_core::base::Uuid::ZERO));
        let backoff_ms = self.successor_backoff_ms(&by_key.chain(by_id).collect::<Vec<_>>());
        if let (Ok(()), Role::Follower(follower)) = (accepted, &mut self.role) {
            (follower.hears_leader, follower.is_leader_there, follower.has_leader_resigned) = (false, false, true);
            self.deadline = self.deadline.min(self.now.plus_ms(backoff_ms));
        }
        let error = accepted.err().unwrap_or(ErrorCode::NONE);
        answer!(self, end_quorum_epoch_response::EndQuorumEpochResponse, error, -1, version, listener)
    }

    /// The first successor starts at once, and each later one waits twice as long as the one before, as in Kafka.
    fn successor_backoff_ms(&self, successors: &[ReplicaKey]) -> u64 {
        let longest_ms = self.config.quorum.election_backoff_max_ms;
        match successors.iter().position(|named| names(*named, self.config.node.key())) {
            Some(0) => 0,
            Some(position) => longest_ms >> (successors.len() - position).min(63),
            None if successors.is_empty() => 0,
            None => longest_ms,
        }
    }

    fn accept_leader(&mut self, epoch: i32, leader: i32, endpoints: Vec<VoterEndpoint>) -> Result<(), ErrorCode> {
        let epoch = self.check_sender(epoch)?;
        // No other node can have been elected without the only voter. Its log would be another history.
        let leads_alone = self.is_only_voter() && matches!(self.role, Role::Leader(_));
        if leads_alone || leader < 0 || NodeId(leader) == self.config.node.id {
            let is_later = epoch > self.state.epoch;
            return Err(if is_later { ErrorCode::UNKNOWN_LEADER_EPOCH } else { ErrorCode::INCONSISTENT_VOTER_SET });
        }
        self.false_leader.note_elected(NodeId(leader), epoch);
        self.history.passed = Some((NodeId(leader), epoch));
        self.learn(epoch, Some(NodeId(leader)), endpoints).map_err(|_| ErrorCode::INCONSISTENT_VOTER_SET)
    }

    fn check_sender(&self, epoch: i32) -> Result<LeaderEpoch, ErrorCode> {
        match epoch {
            _ if epoch < self.state.epoch.0 => Err(ErrorCode::FENCED_LEADER_EPOCH),
            _ if epoch > EPOCH_MAX.max(self.state.epoch.0.saturating_add(EPOCH_STEP_MAX)) => {
                Err(ErrorCode::UNKNOWN_LEADER_EPOCH)
            }
            _ => Ok(LeaderEpoch(epoch)),
        }
    }

    /// A request for this node's earlier disk must not count as one for this node.
    fn check_recipient(&self, named: ReplicaKey) -> Result<(), ErrorCode> {
        if named.0.0 < 0 || names(named, self.config.node.key()) { Ok(()) } else { Err(ErrorCode::INVALID_VOTER_KEY) }
    }

    /// Learns the epoch and the leader that another node has named. `address` is the leader's on this node's listener.
    pub(super) fn learn_from_response(
        &mut self,
        epoch: LeaderEpoch,
        leader: NodeId,
        address: Option<Address>,
    ) -> Result<(), Trouble> {
        let listener = self.config.listener.clone();
        let endpoint = address.map(|Address { host, port }| VoterEndpoint { listener, host, port });
        self.learn(epoch, (leader.0 >= 0).then_some(leader), endpoint.into_iter().collect())
    }

    /// The first other voter that `is_due`, and that a request can go to now.
    fn next_voter(&self, is_due: impl Fn(NodeId) -> bool) -> Option<(&Voter, Address)> {
        let is_ready = |voter: &Voter, to: &Address| self.requests.is_ready(Purpose::Election(voter.id), to, self.now);
        self.reachable_voters().find(|(voter, to)| is_due(voter.id) && is_ready(voter, to))
    }

    pub(super) fn awaits_vote_of(&self, voter: NodeId) -> bool {
        let (Role::Prospective(ballot) | Role::Candidate(ballot)) = &self.role else { return false };
        !ballot.granted.contains(&voter) && !ballot.rejected.contains(&voter)
    }

    pub(super) fn next_vote_request(&self) -> Due {
        let (voter, to) = self.next_voter(|id| self.awaits_vote_of(id))?;
        Some((Purpose::Election(voter.id), to, self.vote_request(voter)))
    }

    pub(super) fn vote_request(&self, voter: &Voter) -> QuorumRequest {
        let node = &self.config.node;
        let partitions = vec![vote_request::PartitionData {
            partition_index: 0,
            replica_epoch: self.state.epoch.0,
            replica_id: node.id.0,
            replica_directory_id: node.directory_id,
            voter_directory_id: voter.directory_id,
            last_offset_epoch: self.log.last_epoch().0,
            last_offset: self.log.end().0,
            pre_vote: matches!(self.role, Role::Prospective(_)),
        }];
        let topics = vec![vote_request::TopicData { topic_name: metadata_topic(), partitions }];
        let request = VoteRequest { cluster_id: Some(node.cluster_id.clone()), voter_id: voter.id.0, topics };
        QuorumRequest::Vote(request)
    }

    pub(super) fn voted(&mut self, voter: NodeId, response: &VoteResponse) -> Result<(), Trouble> {
        let is_granted = current_partition!(self, response).vote_granted;
        if !is_granted && self.asks_again(voter) {
            return Err(Trouble::NotLeader);
        }
        if let Role::Prospective(ballot) | Role::Candidate(ballot) = &mut self.role {
            if is_granted { &mut ballot.granted } else { &mut ballot.rejected }.insert(voter);
            self.count_votes();
        }
        Ok(())
    }

    /// Ends a vote or a pre-vote that is decided. A candidate that has lost waits for its timeout.
    pub(super) fn count_votes(&mut self) {
        let (Role::Prospective(ballot) | Role::Candidate(ballot)) = &self.role else { return };
        let (voters, own) = (self.voters(), self.config.node.key());
        // A node that is no voter does not count itself.
        let may_count = |voter: &&Voter| voter.id != own.0 || entry_of(voters, own).is_some();
        let granted = voters.iter().filter(may_count).filter(|voter| ballot.granted.contains(&voter.id));
        let granted: Vec<NodeId> = granted.map(|voter| voter.id).collect();
        let possible = voters.iter().filter(|voter| !ballot.rejected.contains(&voter.id)).count();
        match self.role {
            Role::Prospective(_) if granted.len() >= majority(voters) => self.become_candidate(),
            Role::Prospective(_) if possible < majority(voters) => self.follow_or_wait(),
            Role::Candidate(_) if granted.len() >= majority(voters) => self.become_leader(granted),
            _ => {}
        }
    }

    /// A BeginQuorumEpoch for a voter that does not fetch.
    pub(super) fn next_announcement(&mut self) -> Due {
        let Role::Leader(leader) = &self.role else { return None };
        let (voter, to) = self.next_voter(|id| leader.followers.is_announcement_due(id, self.now))?;
        let (node, id) = (&self.config.node, voter.id);
        let partitions = vec![begin_quorum_epoch_request::PartitionData {
            partition_index: 0,
            voter_directory_id: voter.directory_id,
            leader_id: node.id.0,
            leader_epoch: self.state.epoch.0,
        }];
        let request = BeginQuorumEpochRequest {
            cluster_id: Some(node.cluster_id.clone()),
            voter_id: id.0,
            topics: vec![begin_quorum_epoch_request::TopicData { topic_name: metadata_topic(), partitions }],
            leader_endpoints: listeners!(begin_quorum_epoch_request::LeaderEndpoint, self.config.endpoints),
        };
        if let Role::Leader(leader) = &mut self.role {
            leader.followers.note_announcement(id, self.now);
        }
        Some((Purpose::Election(id), to, QuorumRequest::BeginEpoch(request)))
    }

    pub(super) fn announced(&mut self, response: &BeginQuorumEpochResponse) -> Result<(), Trouble> {
        // One voter's word deposes nobody. A true successor announces itself, and takes this leader's majority away.
        let mut named = response.topics.iter().flat_map(|topic| &topic.partitions);
        if let Some(other) = named.find(|it| it.leader_id >= 0 && it.leader_id != self.config.node.id.0) {
            return Err(Trouble::OtherLeader(NodeId(other.leader_id), LeaderEpoch(other.leader_epoch)));
        }
        let _accepted = current_partition!(self, response);
        Ok(())
    }

    /// An EndQuorumEpoch for a voter that has not answered one.
    pub(super) fn next_resignation(&self) -> Due {
        let Role::Resigned { successors, informed } = &self.role else { return None };
        let (voter, to) = self.next_voter(|id| !informed.contains(&id))?;
        let candidates = successors.iter().map(|(id, directory)| end_quorum_epoch_request::ReplicaInfo {
            candidate_id: id.0,
            candidate_directory_id: *directory,
        });
        let partitions = vec![end_quorum_epoch_request::PartitionData {
            leader_id: self.config.node.id.0,
            leader_epoch: self.state.epoch.0,
            preferred_candidates: candidates.collect(),
            ..Default::default()
        }];
        let request = EndQuorumEpochRequest {
            cluster_id: Some(self.config.node.cluster_id.clone()),
            topics: vec![end_quorum_epoch_request::TopicData { topic_name: metadata_topic(), partitions }],
            // A Kafka node ends if it cannot tell the address of a leader that is not among its voters.
            leader_endpoints: listeners!(end_quorum_epoch_request::LeaderEndpoint, self.config.endpoints),
        };
        Some((Purpose::Election(voter.id), to, QuorumRequest::EndEpoch(request)))
    }

    pub(super) fn resigned(&mut self, voter: NodeId, response: &EndQuorumEpochResponse) -> Result<(), Trouble> {
        let _accepted = current_partition!(self, response);
        if let Role::Resigned { informed, .. } = &mut self.role {
            informed.insert(voter);
        }
        Ok(())
    }
}
