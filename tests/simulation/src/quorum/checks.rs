//! The invariants that hold at each message of a node.
//!
//! - An epoch has one leader, and that leader has one process.
//! - A disk gives one vote in an epoch, which is synced before it is sent.
//! - A node's epoch and the high watermark never fall.
//! - The high watermark follows a record of the leader's epoch, and a majority of the voters has synced that record.
//! - No offset holds two different committed records, or two different records of one epoch.
//!
//! Answers on different connections can overtake each other. So an answer is compared only with the messages that were
//! sent before its request.

use std::collections::BTreeMap;

use corelane_core::base::{LeaderEpoch, NodeId, Offset, Uuid};
use corelane_core::metadata::Voter;
use corelane_core::protocol::messages::{FetchRequest, fetch_response, vote_request};
use corelane_core::record::Batches;

use super::files::Files;
use super::history::{Position, voters_in};
use super::{Body, Message, Node, Quorum};

/// The least values that an answer may have.
#[derive(Clone, Copy, Default)]
pub(super) struct Floor {
    epoch: LeaderEpoch,
    /// The highest high watermark of the latest epoch that has one.
    high_watermark: (LeaderEpoch, Offset),
}

/// The facts from earlier messages.
#[derive(Default)]
pub(super) struct Seen {
    pub(super) leaders: BTreeMap<LeaderEpoch, NodeId>,
    /// The number of the leader's process that has acted in each epoch.
    leading_processes: BTreeMap<LeaderEpoch, u64>,
    disks: BTreeMap<NodeId, SeenDisk>,
    high_watermark: (LeaderEpoch, Offset),
    /// The highest offset that each replica has fetched from, by the epoch of the record before it.
    acknowledged: BTreeMap<(LeaderEpoch, NodeId, Uuid), Offset>,
    pub(super) truncations: u64,
    pub(super) snapshot_fetches: u64,
}

/// The facts about a node since it got its disk.
#[derive(Default)]
struct SeenDisk {
    votes: BTreeMap<LeaderEpoch, NodeId>,
    /// The latest epoch in which it has voted, fetched or led, or that `quorum-state` has named. No crash undoes it.
    promised: LeaderEpoch,
    /// The latest epoch that its process has named.
    named: LeaderEpoch,
    /// The epoch in `quorum-state`.
    stored: LeaderEpoch,
    /// The end of its log at its last Fetch.
    fetched: Option<Position>,
}

impl Seen {
    fn disk(&mut self, id: NodeId) -> &mut SeenDisk {
        self.disks.entry(id).or_default()
    }

    pub(super) fn floor(&self, id: NodeId) -> Floor {
        let epoch = self.disks.get(&id).map(|disk| disk.named).unwrap_or_default();
        Floor { epoch, high_watermark: self.high_watermark }
    }

    pub(super) fn fetched(&self, id: NodeId) -> Option<Position> {
        self.disks.get(&id)?.fetched
    }

    pub(super) fn note_start(&mut self, id: NodeId) {
        let disk = self.disk(id);
        disk.named = disk.promised;
    }

    pub(super) fn note_lost_disk(&mut self, id: NodeId) {
        self.disks.remove(&id);
    }

    fn note_promise(&mut self, id: NodeId, epoch: LeaderEpoch) {
        let disk = self.disk(id);
        (disk.promised, disk.named) = (disk.promised.max(epoch), disk.named.max(epoch));
    }
}

/// The one partition of a message, or returns.
macro_rules! partition {
    ($topics:expr) => {
        match $topics.first().and_then(|topic| topic.partitions.first()) {
            Some(partition) => partition,
            None => return,
        }
    };
}

fn position_of(request: &FetchRequest) -> Position {
    let wanted = &request.topics[0].partitions[0];
    let position = Position { end: Offset(wanted.fetch_offset), epoch: LeaderEpoch(wanted.last_fetched_epoch) };
    if position.end == Offset(0) { Position::START } else { position }
}

impl Quorum {
    pub(super) fn check_message(&self, message: &Message, floor: Floor) {
        let Some(node) = message.from.map(|id| self.node(id)) else { return };
        let answered = |epoch, leader| self.check_answer(node, LeaderEpoch(epoch), NodeId(leader), floor);
        match &message.body {
            Body::Vote(request) => self.check_vote(node, partition!(request.topics)),
            Body::Voted(request, response) => {
                let (wanted, given) = (partition!(request.topics), partition!(response.topics));
                answered(given.leader_epoch, given.leader_id);
                if given.vote_granted {
                    self.check_vote(node, wanted);
                }
            }
            Body::BeginEpoch(request) => self.check_leading(node, LeaderEpoch(partition!(request.topics).leader_epoch)),
            Body::EndEpoch(request) => self.check_leader(LeaderEpoch(partition!(request.topics).leader_epoch), node.id),
            Body::EpochBegun(it) => answered(partition!(it.topics).leader_epoch, partition!(it.topics).leader_id),
            Body::EpochEnded(it) => answered(partition!(it.topics).leader_epoch, partition!(it.topics).leader_id),
            Body::Fetch(request) => {
                let (mut seen, position) = (self.0.seen.borrow_mut(), position_of(request));
                seen.note_promise(node.id, LeaderEpoch(partition!(request.topics).current_leader_epoch));
                seen.disk(node.id).fetched = Some(position);
                let end = seen.acknowledged.entry((position.epoch, node.id, node.directory_id())).or_default();
                *end = position.end.max(*end);
            }
            Body::Fetched(request, response) => {
                let given = partition!(response.responses);
                answered(given.current_leader.leader_epoch.0, given.current_leader.leader_id.0);
                if given.error_code.is_none() {
                    self.check_fetched(node, request, given, floor);
                }
            }
            Body::Described(response) => {
                let given = partition!(response.topics);
                if given.error_code.is_none() {
                    answered(given.leader_epoch.0, given.leader_id.0);
                    let reported = Position { end: given.high_watermark, epoch: given.leader_epoch };
                    self.check_high_watermark(node, reported, floor);
                }
            }
            Body::Other => {}
        }
    }

    fn check_answer(&self, node: &Node, epoch: LeaderEpoch, leader: NodeId, floor: Floor) {
        if epoch < LeaderEpoch(0) {
            return;
        }
        if epoch < floor.epoch {
            self.violation(format!("the epoch of node {} falls from {} to {epoch}", node.id, floor.epoch));
        }
        let mut seen = self.0.seen.borrow_mut();
        let disk = seen.disk(node.id);
        disk.named = disk.named.max(epoch);
        drop(seen);
        if leader >= NodeId(0) {
            self.check_leader(epoch, leader);
        }
    }

    fn check_leader(&self, epoch: LeaderEpoch, leader: NodeId) {
        let known = *self.0.seen.borrow_mut().leaders.entry(epoch).or_insert(leader);
        if known != leader {
            self.violation(format!("epoch {epoch} has the leaders {known} and {leader}"));
        }
    }

    /// Checks a node that acts as the leader.
    fn check_leading(&self, node: &Node, epoch: LeaderEpoch) {
        self.check_leader(epoch, node.id);
        let mut seen = self.0.seen.borrow_mut();
        seen.note_promise(node.id, epoch);
        if *seen.leading_processes.entry(epoch).or_insert(node.starts.get()) != node.starts.get() {
            self.violation(format!("node {} leads in epoch {epoch} again after a restart", node.id));
        }
    }

    /// Checks a vote that a node gives, which may be for itself.
    fn check_vote(&self, node: &Node, vote: &vote_request::PartitionData) {
        let (id, epoch, candidate) = (node.id, LeaderEpoch(vote.replica_epoch), NodeId(vote.replica_id));
        if candidate != id && ![Uuid::ZERO, node.directory_id()].contains(&vote.voter_directory_id) {
            self.violation(format!("node {id} votes in epoch {epoch} in the name of a disk that it has lost"));
        }
        if vote.pre_vote {
            return;
        }
        let mut seen = self.0.seen.borrow_mut();
        seen.note_promise(id, epoch);
        let known = *seen.disk(id).votes.entry(epoch).or_insert(candidate);
        if known != candidate {
            self.violation(format!("node {id} votes for {known} and for {candidate} in epoch {epoch}"));
        }
        let state = Files::state_of(&node.machine);
        let is_synced = state.is_some_and(|state| {
            let is_decided = state.leader.is_some() || state.voted.is_some_and(|(voted, _)| voted == candidate);
            state.epoch > epoch || (state.epoch == epoch && is_decided)
        });
        if node.software.is_controller() && !is_synced {
            self.violation(format!("node {id} votes for {candidate} in epoch {epoch}, and its device has {state:?}"));
        }
    }

    /// Checks the epoch on a node's device.
    pub(super) fn check_stored_epoch(&self, node: &Node) {
        let epoch = Files::state_of(&node.machine).map(|state| state.epoch).unwrap_or_default();
        let mut seen = self.0.seen.borrow_mut();
        let before = std::mem::replace(&mut seen.disk(node.id).stored, epoch);
        seen.note_promise(node.id, epoch);
        if epoch < before {
            self.violation(format!("the epoch on the device of node {} falls from {before} to {epoch}", node.id));
        }
    }

    fn check_fetched(&self, node: &Node, request: &FetchRequest, given: &fetch_response::PartitionData, floor: Floor) {
        let (wanted, mut at) = (&request.topics[0].partitions[0], position_of(request));
        let epoch = LeaderEpoch(wanted.current_leader_epoch);
        self.check_leading(node, epoch);
        let mut seen = self.0.seen.borrow_mut();
        if given.diverging_epoch.epoch >= LeaderEpoch(0) {
            seen.truncations += 1;
        } else if given.snapshot_id.end_offset >= Offset(0) {
            seen.snapshot_fetches += 1;
        }
        drop(seen);
        for batch in Batches::new(given.records.clone().unwrap_or_default()).map_while(Result::ok) {
            let added = self.0.history.borrow_mut().add(at, &batch);
            added.unwrap_or_else(|why| self.violation(why));
            at = Position::after(&batch);
        }
        self.check_high_watermark(node, Position { end: given.high_watermark, epoch }, floor);
    }

    fn check_high_watermark(&self, leader: &Node, reported: Position, floor: Floor) {
        if reported.end < Offset(0) {
            return;
        }
        let (epoch, end) = floor.high_watermark;
        if reported.epoch >= epoch && reported.end < end {
            return self.violation(format!("the high watermark falls from {} to {reported}", Position { end, epoch }));
        }
        let mut seen = self.0.seen.borrow_mut();
        seen.high_watermark = seen.high_watermark.max((reported.epoch, reported.end));
        drop(seen);
        let committed = self.0.history.borrow_mut().commit(reported);
        match committed {
            Ok(true) => self.check_majority(leader, reported),
            Ok(false) => {}
            Err(why) => self.violation(why),
        }
    }

    /// The voters that count are the last ones in the leader's log, which may be a change ahead of the committed ones.
    fn check_majority(&self, leader: &Node, position: Position) {
        let history = self.0.history.borrow();
        let is_majority = |voters: &[Voter]| {
            voters.iter().filter(|voter| self.has_synced(voter, leader, position)).count() > voters.len() / 2
        };
        if is_majority(history.committed_voters()) {
            return;
        }
        let files = Files::of(&leader.machine);
        let unsent = files.batches().filter(|batch| Position::after(batch).end > position.end);
        let next = history.uncommitted().cloned().chain(unsent).find_map(|batch| voters_in(&batch));
        if !next.is_some_and(|voters| is_majority(&voters)) {
            let voters = self.voters();
            self.violation(format!("the high watermark is {position}, which no majority of {voters:?} has synced"));
        }
    }

    /// A disk that was lost after it had the record still counts, because no leader can know of the loss.
    fn has_synced(&self, voter: &Voter, leader: &Node, position: Position) -> bool {
        let node = self.node(voter.id);
        let is_meant = |directory: Uuid| voter.directory_id == Uuid::ZERO || voter.directory_id == directory;
        if !node.software.is_controller() {
            let seen = self.0.seen.borrow();
            let mut claims = seen.acknowledged.iter().filter(|(_, end)| **end >= position.end).map(|(key, _)| *key);
            let is_claimed = claims.any(|it| (it.0, it.1) == (position.epoch, node.id) && is_meant(it.2));
            return is_claimed || node.id == leader.id;
        }
        (is_meant(node.directory_id()) && Files::of(&node.machine).reach(position))
            || node.lost_disks.borrow().iter().any(|(directory, files)| is_meant(*directory) && files.reach(position))
    }
}
