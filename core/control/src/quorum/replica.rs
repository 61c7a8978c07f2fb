//! The roles of a replica, their transitions and their timers.
//!
//! | role | ends by | then |
//! | --- | --- | --- |
//! | unattached: no leader is known | the election timeout, on a voter | prospective |
//! | follower | the fetch timeout or evidence against the leader, on a voter | prospective |
//! | prospective: collects pre-votes, in the same epoch | a majority | candidate |
//! | | a lost pre-vote, or the election timeout | follower or unattached, as before |
//! | candidate: has voted for itself in a new epoch | a majority | leader |
//! | | the election timeout | prospective |
//! | leader | a stop, silent voters, its disk, or its removal from the voters | resigned |
//! | resigned | the election timeout | unattached in the next epoch |
//! | any | news of a later epoch, or of this epoch's leader | unattached or follower |
//!
//! A role's timer stands still while a controller waits for its own disk, because it can ask nobody meanwhile.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use corelane_core::base::{LeaderEpoch, Monotonic, NodeId, Offset, Timestamp, Uuid};
use corelane_core::limits::ELECTION_TIMEOUT_DOUBLINGS_MAX;
use corelane_core::metadata::{
    METADATA_VERSION, METADATA_VERSION_LEVEL, METADATA_VERSIONS, MetadataDelta, MetadataImage, RecoveredMetadata,
    Voter, VoterEndpoint,
};

use super::early_election::EarlyElection;
use super::election::Ballot;
use super::false_leader::FalseLeader;
use super::follower::Follower;
use super::history::HistoryCheck;
use super::invariants::Checked;
use super::leader::{Appending, Leader};
use super::other_quorum::OtherQuorum;
use super::requests::Requests;
use super::voters::{ReplicaKey, entry_of, names, on_listener};
use super::writes::Writes;
use super::{Address, QuorumFault, QuorumState, QuorumStatus, ReplicaConfig, ReplicatedLog, RoleName, Trouble};

/// Epochs that a recovered quorum skips. Surviving nodes would ignore it if they had seen a later epoch than its own.
pub(super) const RECOVERY_EPOCHS: i32 = 1_000;

#[derive(Debug)]
pub(super) enum Role {
    Unattached,
    Follower(Follower),
    Prospective(Ballot),
    Candidate(Ballot),
    Leader(Box<Leader>),
    Resigned {
        /// The other voters, those with the longest logs first.
        successors: Vec<ReplicaKey>,
        informed: BTreeSet<NodeId>,
    },
}

/// A node's replica of the metadata log. See the [module](super).
///
/// The caller sets the time before each call. After each, it calls [`run_timers`](Self::run_timers) and takes the
/// requests and writes that are due.
#[derive(Debug)]
pub struct Replica {
    pub(super) config: ReplicaConfig,
    pub(super) state: QuorumState,
    pub(super) role: Role,
    pub(super) role_changes: u64,
    /// The end of the role's election timeout or fetch timeout.
    pub(super) deadline: Monotonic,
    pub(super) early_election: Option<EarlyElection>,
    /// This node's candidacies since the last commit.
    candidacies: u32,
    pub(super) false_leader: FalseLeader,
    pub(super) history: HistoryCheck,
    pub(super) other_quorum: OtherQuorum,
    /// Addresses of voters that take precedence over their entries.
    pub(super) moved_voters: BTreeMap<NodeId, Address>,
    pub(super) checked: Option<Checked>,
    /// The addresses of this epoch's leader that messages have named. They take precedence over its voter entry.
    pub(super) leader_endpoints: Vec<VoterEndpoint>,
    pub(super) log: ReplicatedLog,
    pub(super) writes: Writes,
    /// The leader's batch that is being written. It outlives the leadership.
    pub(super) appending: Option<Appending>,
    pub(super) requests: Requests,
    /// Counts the fetches that went to another node than the leader.
    pub(super) searches: usize,
    /// The start has chosen other voters than the log names, so the next epoch must write them.
    pub(super) has_unwritten_voters: bool,
    /// The first high watermark that a leader has reported.
    pub(super) known_at_start: Option<Offset>,
    /// The last time at which this node led, or fetched from a leader.
    pub(super) led_at: Monotonic,
    /// The last candidate that got no vote only because this log is empty.
    pub(super) withheld_vote: Option<NodeId>,
    pub(super) is_stopping: bool,
    /// A sync has failed, so the contents of the device are unknown.
    pub(super) is_failed: bool,
    pub(super) fault: Option<QuorumFault>,
    pub(super) now: Monotonic,
    pub(super) wall: Timestamp,
    random: u64,
}

impl Replica {
    /// A replica that needs other nodes. `written` is the content of `quorum-state`.
    #[must_use]
    pub fn new(
        config: ReplicaConfig,
        log: ReplicatedLog,
        written: Option<QuorumState>,
        (now, wall): (Monotonic, Timestamp),
        seed: u64,
    ) -> Self {
        let from_log = QuorumState { epoch: log.last_epoch(), leader: None, voted: None };
        let mut replica = Self {
            config,
            state: written.filter(|state| state.epoch >= from_log.epoch).unwrap_or(from_log),
            role: Role::Unattached,
            role_changes: 0,
            deadline: now,
            early_election: None,
            candidacies: 0,
            false_leader: FalseLeader::default(),
            history: HistoryCheck::default(),
            other_quorum: OtherQuorum::default(),
            moved_voters: BTreeMap::new(),
            checked: None,
            leader_endpoints: Vec::new(),
            log,
            // A process that was killed may have replaced the file without syncing it, so it is written again.
            writes: Writes::default(),
            appending: None,
            requests: Requests::default(),
            searches: 0,
            has_unwritten_voters: false,
            known_at_start: None,
            led_at: now,
            withheld_vote: None,
            is_stopping: false,
            is_failed: false,
            fault: None,
            now,
            wall,
            random: seed,
        };
        replica.resume();
        replica
    }

    /// The only voter, as the leader of a new epoch. `voters` come from [`only_voter`](super::only_voter).
    #[must_use]
    pub fn alone(
        mut config: ReplicaConfig,
        mut recovered: RecoveredMetadata,
        voters: Vec<Voter>,
        written: Option<QuorumState>,
        time: (Monotonic, Timestamp),
    ) -> Self {
        if voters.is_empty() {
            config.static_voters = vec![Voter { directory_id: Uuid::ZERO, ..config.own_voter() }];
        }
        let has_unwritten_voters = std::mem::replace(&mut recovered.voters, voters) != recovered.voters;
        let mut replica = Self::new(config, ReplicatedLog::of_only_voter(recovered), written, time, 0);
        replica.has_unwritten_voters = has_unwritten_voters;
        let log_end = (replica.log.last_epoch(), replica.log.end());
        let has_led = written == Some(QuorumState::leading(replica.config.node.id, log_end.0));
        replica.other_quorum.alone_since = (has_led || log_end.1 == Offset(0)).then_some(log_end);
        if replica.config.quorum.recovers {
            replica.state.epoch.0 = replica.state.epoch.0.saturating_add(RECOVERY_EPOCHS);
            replica.state.leader = None;
        }
        replica.become_candidate();
        replica
    }

    /// Takes the role that the state from the disk allows.
    fn resume(&mut self) {
        let own = self.config.node.key();
        match self.state {
            // It may have lost records of its epoch that others have, so it never leads in that epoch again.
            QuorumState { leader: Some(leader), .. } if leader == own.0 => {
                self.take_role(Role::Resigned { successors: Vec::new(), informed: BTreeSet::new() });
            }
            QuorumState { leader: None, voted: Some(voted), .. } if names(voted, own) => {
                self.take_role(Role::Candidate(Ballot::of(own.0)));
            }
            _ => self.follow_or_wait(),
        }
    }

    pub fn set_time(&mut self, now: Monotonic, wall: Timestamp) {
        if self.deadline > self.now && self.waits_for_disk() {
            self.deadline.0 = self.deadline.0.saturating_add(now.since_ns(self.now));
        }
        self.now = now;
        self.wall = wall;
    }

    /// Makes the transitions that are due.
    pub fn run_timers(&mut self) {
        if let Some(fault) = self.false_leader.overdue(self.now) {
            self.fault = Some(fault);
        }
        if !self.is_only_voter() {
            self.other_quorum.alone_since = None;
        }
        self.end_role_if_due();
        self.assert_invariants();
    }

    fn end_role_if_due(&mut self) {
        self.early_election.take_if(|election| self.now >= election.until);
        let is_due = self.now >= self.deadline;
        match self.role {
            _ if self.fault.is_some() => {}
            Role::Leader(_) => self.check_leadership(),
            Role::Follower(_) if !is_due => {}
            // The only voter waits for nobody.
            _ if self.is_only_voter() && self.may_campaign() => {
                if self.is_log_written() && self.appending.is_none() {
                    self.become_candidate();
                }
            }
            _ if !is_due => {}
            Role::Unattached | Role::Follower(_) | Role::Candidate(_) if self.may_campaign() => {
                self.take_role(Role::Prospective(Ballot::of(self.config.node.id)));
            }
            Role::Unattached | Role::Follower(_) => {}
            Role::Prospective(_) | Role::Candidate(_) => self.follow_or_wait(),
            Role::Resigned { .. } => {
                if let Some(next) = self.next_epoch() {
                    self.enter_epoch(next);
                }
            }
        }
    }

    /// The next time at which a timer ends or a request becomes due.
    #[must_use]
    pub fn next_timer(&self) -> Option<Monotonic> {
        let of_role = match &self.role {
            Role::Leader(leader) => self.leader_timers(leader),
            _ if self.waits_for_disk() => Vec::new(),
            Role::Follower(follower) => vec![self.deadline, follower.next_own_change],
            _ => vec![self.deadline],
        };
        let early = self.early_election.as_ref().map(|election| election.until);
        let ends = of_role.into_iter().chain(early).chain(self.false_leader.deadline());
        ends.chain(self.requests.backoff_ends()).filter(|at| *at > self.now).min()
    }

    /// Takes a role, and starts its timer.
    pub(super) fn take_role(&mut self, role: Role) {
        let timeouts = self.config.quorum;
        let doublings = match role {
            Role::Candidate(_) => self.candidacies.min(ELECTION_TIMEOUT_DOUBLINGS_MAX),
            _ => 0,
        };
        let timeout_ms = match role {
            Role::Follower(_) => timeouts.fetch_timeout_ms,
            _ => (timeouts.election_timeout_ms + self.random_below(timeouts.election_timeout_ms)) << doublings,
        };
        if matches!(self.role, Role::Leader(_)) {
            self.led_at = self.now;
        }
        (self.role, self.deadline) = (role, self.now.plus_ms(timeout_ms));
        self.role_changes += 1;
        self.requests.forget_all();
    }

    /// Follows the leader of this epoch, if its address is known.
    pub(super) fn follow_or_wait(&mut self) {
        // The leader that a start finds in `quorum-state` may be long gone.
        let is_leader_there = self.known_at_start.is_some();
        let follower = self.leader_endpoint(&self.config.listener).map(|_| Follower::new(self.now, is_leader_there));
        self.take_role(follower.map_or(Role::Unattached, Role::Follower));
    }

    pub(super) fn become_candidate(&mut self) {
        let Some(epoch) = self.next_epoch() else { return };
        self.note_removed_leader();
        self.state = QuorumState { epoch, leader: None, voted: Some(self.config.node.key()) };
        self.leader_endpoints.clear();
        self.take_role(Role::Candidate(Ballot::of(self.config.node.id)));
        self.candidacies = self.candidacies.saturating_add(1);
        self.count_votes();
    }

    fn next_epoch(&mut self) -> Option<LeaderEpoch> {
        let next = self.state.epoch.0.checked_add(1).map(LeaderEpoch);
        if next.is_none() {
            self.fault = Some(QuorumFault::EpochsUsedUp);
        }
        next
    }

    fn enter_epoch(&mut self, epoch: LeaderEpoch) {
        // Otherwise a candidate with a short log could keep this node from ever becoming one.
        let kept = matches!(self.role, Role::Unattached | Role::Prospective(_) | Role::Candidate(_));
        let kept = kept.then_some(self.deadline);
        self.false_leader.state_before = Some((epoch, self.state));
        self.state = QuorumState { epoch, leader: None, voted: None };
        self.leader_endpoints.clear();
        self.take_role(Role::Unattached);
        self.deadline = kept.unwrap_or(self.deadline);
    }

    /// Learns an epoch, and perhaps its leader, from a message.
    ///
    /// # Errors
    /// This replica knows another leader of that epoch, or knows that this one lacks committed records.
    pub(super) fn learn(
        &mut self,
        epoch: LeaderEpoch,
        leader: Option<NodeId>,
        endpoints: Vec<VoterEndpoint>,
    ) -> Result<(), Trouble> {
        if let Some(leader) = leader.filter(|leader| self.false_leader.is(*leader, epoch)) {
            return Err(Trouble::FalseLeader(leader));
        }
        if epoch > self.state.epoch {
            self.enter_epoch(epoch);
        }
        // Others may name this node after it has resigned, or after it has lost its disk.
        let leader = leader.filter(|leader| epoch == self.state.epoch && *leader != self.config.node.id);
        let Some(leader) = leader else { return Ok(()) };
        let is_news = match self.state.leader {
            Some(known) if known != leader && self.config.is_controller && !self.false_leader.is(known, epoch) => {
                return Err(Trouble::OtherLeader(leader, epoch));
            }
            known => known != Some(leader),
        };
        self.state.leader = Some(leader);
        self.early_election.take_if(|_| is_news);
        if is_news || !endpoints.is_empty() {
            self.leader_endpoints = endpoints;
        }
        let can_follow = self.leader_endpoint(&self.config.listener).is_some();
        if is_news || (can_follow && matches!(self.role, Role::Unattached)) {
            self.follow_or_wait();
        }
        Ok(())
    }

    /// The address of this epoch's leader on a listener.
    pub(super) fn leader_endpoint(&self, listener: &str) -> Option<&VoterEndpoint> {
        let leader = self.state.leader.filter(|leader| !self.false_leader.is(*leader, self.state.epoch))?;
        if leader == self.config.node.id {
            return on_listener(&self.config.endpoints, listener);
        }
        let entry = self.voters().iter().find(|voter| voter.id == leader);
        on_listener(&self.leader_endpoints, listener).or_else(|| on_listener(&entry?.endpoints, listener))
    }

    /// The leader that an answer names, and its address on the listener which received the request.
    ///
    /// A Kafka node ends if it is told of a leader without an address, or that it leads although it does not.
    pub(super) fn named_leader(&self, sender: NodeId, listener: &str) -> (NodeId, Option<&VoterEndpoint>) {
        let endpoint = self.leader_endpoint(listener);
        match self.state.leader {
            Some(leader) if leader == self.config.node.id => (leader, endpoint),
            Some(leader) if leader != sender && endpoint.is_some() => (leader, endpoint),
            _ => (NodeId::NONE, None),
        }
    }

    /// The voters that count: those that were appended last, else those of the settings.
    #[must_use]
    pub fn voters(&self) -> &[Voter] {
        Some(self.log.voters()).filter(|voters| !voters.is_empty()).unwrap_or(&self.config.static_voters)
    }

    pub(super) fn is_among(&self, voters: &[Voter]) -> bool {
        self.config.is_controller && entry_of(voters, self.config.node.key()).is_some()
    }

    #[must_use]
    pub fn is_only_voter(&self) -> bool {
        self.voters().len() == 1 && self.is_among(self.voters())
    }

    /// A removed voter campaigns until its removal is committed. It may be the only one that has the record, and the
    /// others may need its vote.
    fn may_campaign(&self) -> bool {
        let was_voter = self.log.outgoing_voters().is_some_and(|voters| self.is_among(voters));
        !self.is_stopping && !self.is_failed && (self.is_among(self.voters()) || was_voter)
    }

    /// The other voters, each with its address if it has one on this node's listener.
    pub(super) fn reachable_voters(&self) -> impl Iterator<Item = (&Voter, Address)> {
        let others = self.voters().iter().filter(|voter| voter.id != self.config.node.id);
        others.filter_map(|voter| {
            let entered = || on_listener(&voter.endpoints, &self.config.listener).map(Address::from);
            Some((voter, self.moved_voters.get(&voter.id).cloned().or_else(entered)?))
        })
    }

    /// The addresses of the other voters. A broker of a static quorum may only know the registered controllers.
    #[must_use]
    pub fn voter_addresses(&self) -> Vec<(NodeId, Address)> {
        let registered = self.committed().controllers().filter(|_| self.voters().is_empty()).filter_map(|it| {
            let endpoint = it.end_points.iter().find(|it| it.name.eq_ignore_ascii_case(&self.config.listener))?;
            Some((it.controller_id, Address { host: endpoint.host.to_string(), port: endpoint.port }))
        });
        self.reachable_voters().map(|(voter, address)| (voter.id, address)).chain(registered).collect()
    }

    pub(super) fn has_several_voters(&self) -> bool {
        self.voters().len() > 1 || self.voter_addresses().len() > 1
    }

    pub(super) fn random_below(&mut self, end: u64) -> u64 {
        // Knuth's linear congruential generator. Its upper bits are good enough for a timeout.
        self.random = self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.random >> 32).checked_rem(end).unwrap_or(0)
    }

    /// Applies the records below a leader's high watermark.
    pub(super) fn commit(&mut self, high_watermark: Offset) {
        self.known_at_start.get_or_insert(high_watermark);
        self.candidacies = 0;
        self.moved_voters.clear();
        self.false_leader.note_replaced();
        if let Err(fault) = self.log.commit(high_watermark).and_then(|()| self.check_version()) {
            self.fault = Some(fault);
        }
    }

    /// Rejects a `metadata.version` that this release does not support. An old log may begin with a lower one.
    pub(super) fn check_version(&self) -> Result<(), QuorumFault> {
        let level = self.committed().feature_level(METADATA_VERSION);
        let least = if self.config.is_controller { METADATA_VERSION_LEVEL } else { *METADATA_VERSIONS.start() };
        if level > *METADATA_VERSIONS.end() || (level < least && self.is_caught_up()) {
            return Err(QuorumFault::UnsupportedVersion { level, least });
        }
        Ok(())
    }

    /// Whether the committed image describes a cluster, and is no older than this replica's first contact with a
    /// leader. Only such an image is published.
    #[must_use]
    pub fn is_caught_up(&self) -> bool {
        let has_all = self.known_at_start.is_some_and(|end| self.log.high_watermark() >= end);
        has_all && !self.committed().features.is_empty()
    }

    #[must_use]
    pub fn committed(&self) -> &Arc<MetadataImage> {
        self.log.committed()
    }

    /// The committed image and its voters, if a snapshot may hold them now. Its end must be in the files.
    #[must_use]
    pub fn snapshot_contents(&self) -> Option<(Arc<MetadataImage>, Vec<Voter>)> {
        let is_valid = self.is_caught_up() && self.is_log_written() && !self.log.is_in_transaction();
        is_valid.then(|| (Arc::clone(self.committed()), self.log.committed_voters().to_vec()))
    }

    /// The committed image and its delta from the last published one; `None` if only the position has changed.
    pub fn publish(&mut self) -> Option<(Arc<MetadataImage>, MetadataDelta)> {
        self.log.publish()
    }

    /// The leader and its address, unless it has resigned or the last Fetch has not reached it.
    #[must_use]
    pub fn leader(&self) -> Option<(NodeId, Option<Address>)> {
        let is_there = match &self.role {
            Role::Leader(_) => true,
            Role::Follower(follower) => follower.is_leader_there,
            _ => false,
        };
        let leader = self.state.leader.filter(|_| is_there)?;
        Some((leader, self.leader_endpoint(&self.config.listener).map(Address::from)))
    }

    /// The time for which this node has neither led nor fetched from a leader.
    #[must_use]
    pub fn leaderless_ms(&self) -> u64 {
        if matches!(self.role, Role::Leader(_)) { 0 } else { self.now.since_ns(self.led_at) / 1_000_000 }
    }

    /// The node stops. It starts no election, and as the leader it lets another voter take over.
    pub fn begin_stop(&mut self) {
        self.is_stopping = true;
        self.resign();
    }

    /// The reason why this replica does nothing any more.
    #[must_use]
    pub fn fault(&self) -> Option<&QuorumFault> {
        self.fault.as_ref()
    }

    #[must_use]
    pub fn status(&self) -> QuorumStatus {
        let role = match self.role {
            Role::Unattached => RoleName::Unattached,
            Role::Follower(_) if self.is_among(self.voters()) => RoleName::Follower,
            Role::Follower(_) => RoleName::Observer,
            Role::Prospective(_) => RoleName::Prospective,
            Role::Candidate(_) => RoleName::Candidate,
            Role::Leader(_) => RoleName::Leader,
            Role::Resigned { .. } => RoleName::Resigned,
        };
        QuorumStatus {
            role,
            leader: self.state.leader,
            // A leader has voted for itself, and need not remember it.
            voted: if role == RoleName::Leader { self.state.leader } else { self.state.voted.map(|(id, _)| id) },
            epoch: self.state.epoch,
            high_watermark: self.log.high_watermark(),
            log_end: self.log.end(),
            applied: self.committed().position,
            voters: self.voters().len(),
            is_failed: self.is_failed,
        }
    }
}
