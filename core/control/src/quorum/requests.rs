//! The requests that a replica sends. At most one of a kind is in flight to an address, and failures make it back off.
//!
//! A change of role forgets all requests, so a response is always read in the role that sent its request.

use std::collections::BTreeMap;

use corelane_core::base::{LeaderEpoch, Monotonic, NodeId};
use corelane_core::limits::CONTROLLER_BACKOFF_MS_MAX;
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::{
    AddRaftVoterRequest, AddRaftVoterResponse, BeginQuorumEpochRequest, BeginQuorumEpochResponse,
    EndQuorumEpochRequest, EndQuorumEpochResponse, FetchRequest, FetchResponse, FetchSnapshotRequest,
    FetchSnapshotResponse, RemoveRaftVoterRequest, RemoveRaftVoterResponse, UpdateRaftVoterRequest,
    UpdateRaftVoterResponse, VoteRequest, VoteResponse,
};

use super::other_history::OTHER_HISTORY;
use super::other_quorum::OTHER_QUORUM;
use super::replica::Role;
use super::{Address, Replica};

#[derive(Clone, Debug)]
pub enum QuorumRequest {
    Fetch(FetchRequest),
    FetchSnapshot(FetchSnapshotRequest),
    Vote(VoteRequest),
    BeginEpoch(BeginQuorumEpochRequest),
    EndEpoch(EndQuorumEpochRequest),
    AddVoter(AddRaftVoterRequest),
    RemoveVoter(RemoveRaftVoterRequest),
    UpdateVoter(UpdateRaftVoterRequest),
}

#[derive(Clone, Debug)]
pub enum QuorumResponse {
    Fetch(FetchResponse),
    FetchSnapshot(FetchSnapshotResponse),
    Vote(VoteResponse),
    BeginEpoch(BeginQuorumEpochResponse),
    EndEpoch(EndQuorumEpochResponse),
    AddVoter(AddRaftVoterResponse),
    RemoveVoter(RemoveRaftVoterResponse),
    UpdateVoter(UpdateRaftVoterResponse),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RequestId(u64);

/// A request to send. Its outcome must be passed to [`Replica::responded`] within the timeout.
#[derive(Clone, Debug)]
pub struct Outbound {
    pub id: RequestId,
    pub to: Address,
    pub timeout_ms: u64,
    pub request: QuorumRequest,
}

/// Why a request had no success. The replica tries again.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Trouble {
    #[error("no answer")]
    Unanswered,
    /// That is normal at the start and during an election.
    #[error("this controller does not lead; a majority of the controllers must run")]
    NotLeader,
    #[error("this controller belongs to another cluster; compare cluster.id in meta.properties")]
    OtherCluster,
    #[error(
        "this controller has the same cluster id and another history: its directory or this node's is from another \
         installation, or was formatted again"
    )]
    OtherHistory,
    #[error(
        "this controller does not count this node among its voters. If it was restored, formatted again or recovered \
         by mistake, replace it. If it was recovered on purpose, reset this node (docs/operate/cluster.md, \"Recover \
         when a majority is gone for good\")"
    )]
    OtherQuorum,
    #[error(
        "it names node {0} as the leader in epoch {1}. If this outlasts an election, that node leads a quorum of its \
         own; stop and replace it (docs/operate/cluster.md, \"Replace a dead voter\")"
    )]
    OtherLeader(NodeId, LeaderEpoch),
    #[error(
        "node {0} says that it leads, and lacks committed records. If it was restored or formatted again, stop and \
         replace it (docs/operate/cluster.md, \"Replace a dead voter\")"
    )]
    FalseLeader(NodeId),
    #[error(
        "its leader has not reached epoch {0}, which this node may have from a node that led by mistake. If this \
         lasts, stop this node, and delete the files in __cluster_metadata-0 and .corelane_controller beside it"
    )]
    EarlierEpoch(LeaderEpoch),
    #[error("the answer has error {0}")]
    Error(ErrorCode),
    #[error("the answer does not continue this node's log")]
    Mismatch,
    #[error("a snapshot of the metadata log is corrupt: {0}")]
    DamagedSnapshot(String),
}

impl Trouble {
    pub(super) fn check(error: ErrorCode) -> Result<(), Self> {
        match error {
            ErrorCode::NONE => Ok(()),
            ErrorCode::FENCED_LEADER_EPOCH
            | ErrorCode::NOT_LEADER_OR_FOLLOWER
            | ErrorCode::UNKNOWN_LEADER_EPOCH
            | ErrorCode::BROKER_NOT_AVAILABLE => Err(Self::NotLeader),
            ErrorCode::INCONSISTENT_CLUSTER_ID => Err(Self::OtherCluster),
            OTHER_HISTORY => Err(Self::OtherHistory),
            OTHER_QUORUM => Err(Self::OtherQuorum),
            error => Err(Self::Error(error)),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Purpose {
    /// Fetch or FetchSnapshot.
    Fetch,
    /// A request about the election, to this voter.
    Election(NodeId),
    /// A change of this node's own entry among the voters.
    OwnEntry,
    /// The search for this voter, or the report of this node's own address. It goes to several addresses at once.
    Search(NodeId),
}

type Lane = (Purpose, Address);

#[derive(Debug, Default)]
pub(super) struct Requests {
    issued: u64,
    in_flight: BTreeMap<RequestId, Lane>,
    /// The end and the length of the back-off after the last failure.
    backoffs: BTreeMap<Lane, (Monotonic, u64)>,
}

impl Requests {
    pub(super) fn forget_all(&mut self) {
        *self = Self { issued: self.issued, ..Self::default() };
    }

    pub(super) fn is_ready(&self, purpose: Purpose, to: &Address, now: Monotonic) -> bool {
        let is_backing_off = self.backoffs.get(&(purpose, to.clone())).is_some_and(|(end, _)| now < *end);
        let blocks = |(other, at): &Lane| *other == purpose && (at == to || !matches!(purpose, Purpose::Search(_)));
        !is_backing_off && !self.in_flight.values().any(blocks)
    }

    pub(super) fn backoff_ends(&self) -> impl Iterator<Item = Monotonic> {
        self.backoffs.values().map(|(end, _)| *end)
    }
}

impl Replica {
    /// The next request that is due.
    pub fn next_request(&mut self) -> Option<Outbound> {
        if self.fault.is_some() {
            return None;
        }
        let (purpose, to, request) = match self.role {
            Role::Leader(_) if self.is_state_written() => self.next_announcement(),
            Role::Resigned { .. } if self.is_state_written() => self.next_resignation(),
            Role::Prospective(_) if self.is_written() => self.next_vote_request().or_else(|| self.next_search()),
            Role::Candidate(_) if self.is_written() => self.next_vote_request(),
            Role::Follower(_) | Role::Unattached => self.next_fetch().or_else(|| self.next_own_change()),
            _ => None,
        }?;
        let wait_ms = if purpose == Purpose::Fetch { self.fetch_wait_ms() } else { 0 };
        self.requests.issued += 1;
        let id = RequestId(self.requests.issued);
        self.requests.in_flight.insert(id, (purpose, to.clone()));
        Some(Outbound { id, to, timeout_ms: self.config.quorum.request_timeout_ms + wait_ms, request })
    }

    /// Takes the response to a request, or `None` if none has come. Returns `None` if it is no longer of interest.
    pub fn responded(&mut self, id: RequestId, response: Option<QuorumResponse>) -> Option<Result<(), Trouble>> {
        let lane = self.requests.in_flight.remove(&id).filter(|_| self.fault.is_none())?;
        let role_changes = self.role_changes;
        let outcome = match (response, lane.0) {
            (Some(QuorumResponse::Fetch(response)), Purpose::Fetch) => self.fetched(&lane.1, response),
            (Some(QuorumResponse::FetchSnapshot(response)), Purpose::Fetch) => self.fetched_snapshot(response),
            (Some(QuorumResponse::Vote(response)), Purpose::Election(voter)) => self.voted(voter, &response),
            (Some(QuorumResponse::BeginEpoch(response)), Purpose::Election(_)) => self.announced(&response),
            (Some(QuorumResponse::EndEpoch(response)), Purpose::Election(voter)) => self.resigned(voter, &response),
            (Some(QuorumResponse::Vote(response)), Purpose::Search(voter)) => self.searched(voter, &lane.1, &response),
            (_, Purpose::Search(_)) => Err(Trouble::NotLeader),
            (Some(QuorumResponse::AddVoter(response)), _) => Trouble::check(response.error_code),
            (Some(QuorumResponse::RemoveVoter(response)), _) => Trouble::check(response.error_code),
            (Some(QuorumResponse::UpdateVoter(response)), _) => self.own_entry_updated(response.error_code),
            (None, Purpose::Fetch) => Err(self.fetch_failed(&lane.1)),
            _ => Err(Trouble::Unanswered),
        };
        if outcome == Err(Trouble::OtherHistory) {
            self.note_other_history(&lane.1);
        }
        if outcome.is_ok() {
            self.requests.backoffs.remove(&lane);
        } else if self.role_changes == role_changes {
            let least_ms = self.config.quorum.retry_backoff_ms;
            let last = self.requests.backoffs.get(&lane).filter(|_| self.early_election.is_none());
            let doubled_ms = last.map_or(0, |(_, ms)| ms * 2);
            let backoff_ms = doubled_ms.min(CONTROLLER_BACKOFF_MS_MAX).max(least_ms);
            self.requests.backoffs.insert(lane, (self.now.plus_ms(backoff_ms), backoff_ms));
        }
        Some(outcome)
    }
}
