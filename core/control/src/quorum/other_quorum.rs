//! Meets the voters of another quorum with the same cluster id.
//!
//! The only voter may have forgotten the others, because it was restored or formatted again. It stops when their
//! requests prove that. A voter that was recovered on purpose ignores them instead. Neither tells them its epoch,
//! because they would follow it.

use corelane_core::base::{LeaderEpoch, Monotonic, NodeId, Offset, Uuid};
use corelane_core::limits::OTHER_LEADER_FETCH_TIMEOUTS;
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::{BeginQuorumEpochRequest, begin_quorum_epoch_request, vote_request};

use super::replica::RECOVERY_EPOCHS;
use super::voters::{ReplicaKey, listeners, on_listener};
use super::{Address, QuorumFault, Replica};

/// The error for a request of another quorum, at the top level. Kafka logs it and goes on.
pub(super) const OTHER_QUORUM: ErrorCode = ErrorCode::INCONSISTENT_VOTER_SET;

#[derive(Debug, Default)]
pub(super) struct OtherQuorum {
    /// The first epoch after this node's last recovery.
    recovered_in: Option<LeaderEpoch>,
    /// The end of the log at the start, if this node wrote it as the leader and has been the only voter ever since.
    pub(super) alone_since: Option<(LeaderEpoch, Offset)>,
    /// The times of the first and the last in a steady series of announcements.
    announcements: Option<(Monotonic, Monotonic)>,
    /// The leader that has removed itself, and so left this node as the only voter.
    removed_leader: Option<(NodeId, LeaderEpoch)>,
    later_leader: Option<LaterLeader>,
    /// The earliest time at which another such leader is noted.
    next_inquiry: Monotonic,
}

/// A leader that names a recovered voter as one of several, in an epoch after the recovery. Former voters may have
/// learnt that epoch. But if its log has the recovery, this node is a copy from before the next voter was added.
#[derive(Debug)]
pub struct LaterLeader {
    pub id: NodeId,
    pub epoch: LeaderEpoch,
    pub address: Address,
    pub recovered_in: LeaderEpoch,
}

impl Replica {
    /// `--recover-quorum` has made this node the only voter in that epoch.
    pub fn set_recovered_in(&mut self, epoch: LeaderEpoch) {
        self.other_quorum.recovered_in = Some(epoch);
    }

    /// The leader whose log the caller should ask for the recovery.
    pub fn take_later_leader(&mut self) -> Option<LaterLeader> {
        self.other_quorum.later_leader.take()
    }

    /// The log of that leader has this node's recovery.
    pub fn note_continued_by(&mut self, leader: LaterLeader) {
        if self.is_only_voter() {
            self.fault = Some(QuorumFault::ForgottenVoters { witness: leader.id, address: Some(leader.address) });
        }
    }

    /// Call this before the node begins an epoch of its own.
    pub(super) fn note_removed_leader(&mut self) {
        if let Some(leader) = self.state.leader.filter(|it| *it != self.config.node.id && self.is_only_voter()) {
            self.other_quorum.removed_leader = Some((leader, self.state.epoch));
        }
    }

    /// Whether a request about an election is from a former voter. `epoch` is that of a leader or of a candidate's log.
    pub(super) fn is_from_former_voter(&self, epoch: i32) -> bool {
        self.other_quorum.recovered_in.is_some_and(|first| epoch < first.0 || self.is_only_voter())
    }

    /// Whether a controller fetches with its log from before the recovery. With an empty log it learns the new epoch.
    pub(super) fn is_former_controller(&self, sender: NodeId, epoch: LeaderEpoch, log_end: Offset) -> bool {
        self.other_quorum.recovered_in.is_some_and(|first| epoch < first && log_end > Offset(0))
            && self.committed().controllers().any(|controller| controller.controller_id == sender)
    }

    /// Whether a candidate belongs to another quorum. One with later records of this log knows that it has no vote.
    pub(super) fn rejects_candidate(&mut self, voter_id: i32, wanted: &vote_request::PartitionData) -> bool {
        if self.is_from_former_voter(wanted.last_offset_epoch) {
            return true;
        }
        let log_end = (LeaderEpoch(wanted.last_offset_epoch), Offset(wanted.last_offset));
        let is_proof = self.other_quorum.alone_since.is_some_and(|own| log_end > own)
            && self.is_only_voter()
            && self.was_member_as((NodeId(voter_id), wanted.voter_directory_id));
        if is_proof {
            self.fault = Some(QuorumFault::ForgottenVoters { witness: NodeId(wanted.replica_id), address: None });
        }
        is_proof
    }

    /// Whether a leader that announces itself belongs to another quorum, or has none any more.
    pub(super) fn rejects_announcement(
        &mut self,
        request: &BeginQuorumEpochRequest,
        begun: &begin_quorum_epoch_request::PartitionData,
    ) -> bool {
        let id = NodeId(begun.leader_id);
        let epoch = LeaderEpoch(begun.leader_epoch);
        // Kafka's leader of a single voter never resigns for its silence (`LeaderState`). It needs the next epoch.
        if self.other_quorum.removed_leader == Some((id, epoch)) && epoch < self.state.epoch {
            return false;
        }
        if request.cluster_id.is_none() || !self.is_only_voter() || self.leading().is_none() {
            return self.is_from_former_voter(epoch.0);
        }
        if !self.was_member_as((NodeId(request.voter_id), begun.voter_directory_id)) {
            return true;
        }
        let endpoints = listeners!(from request.leader_endpoints);
        let address = on_listener(&endpoints, &self.config.listener).map(Address::from);
        let is_later = epoch >= self.state.epoch || self.other_quorum.alone_since.is_some_and(|(own, _)| epoch > own);
        let recovered_in = self.other_quorum.recovered_in;
        if recovered_in.is_some_and(|first| epoch <= first) || !(is_later || self.outlasts(epoch)) {
            return true;
        }
        match (recovered_in, address) {
            (None, address) => self.fault = Some(QuorumFault::ForgottenVoters { witness: id, address }),
            (Some(recovered_in), Some(address)) if self.now >= self.other_quorum.next_inquiry => {
                self.other_quorum.next_inquiry = self.now.plus_ms(self.config.quorum.request_timeout_ms);
                self.other_quorum.later_leader = Some(LaterLeader { id, epoch, address, recovered_in });
            }
            (Some(_), _) => {}
        }
        true
    }

    /// Whether the sender's log names this node as a voter. Static voters prove nothing: any settings can name it.
    fn was_member_as(&self, (id, directory): ReplicaKey) -> bool {
        id == self.config.node.id && directory != Uuid::ZERO
    }

    /// Notes the announcement of an earlier epoch. A leader that was removed resigns soon, so one that goes on has a
    /// majority.
    fn outlasts(&mut self, epoch: LeaderEpoch) -> bool {
        let timeout_ms = self.config.quorum.fetch_timeout_ms;
        let series = self.other_quorum.announcements.filter(|(_, last)| self.now <= last.plus_ms(timeout_ms));
        let first = series.map_or(self.now, |(first, _)| first);
        self.other_quorum.announcements = Some((first, self.now));
        // An old directory may have no record of its recovery. Only the skipped epochs show it then.
        let is_before_recovery = self.state.epoch.0.saturating_sub(epoch.0) > RECOVERY_EPOCHS / 2;
        !is_before_recovery && self.now >= first.plus_ms(OTHER_LEADER_FETCH_TIMEOUTS * timeout_ms)
    }
}
