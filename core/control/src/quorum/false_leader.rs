//! Passes over a node that says it leads, and lacks committed records.
//!
//! A node that was restored or formatted again may take itself for the only voter. A replica that asks it follows it,
//! and the first Fetch shows the loss. The replica then looks for another leader, and the voters elect one.
//!
//! The only voter announces itself to nobody. So a leader that does was elected by other voters. This replica is then
//! in the minority, and ends to keep its log.

use std::collections::BTreeSet;

use corelane_core::base::{LeaderEpoch, Monotonic, NodeId};
use corelane_core::limits::FALSE_LEADER_WAIT_MS_MAX;

use super::{Address, QuorumFault, QuorumState, Replica, Trouble};

#[derive(Debug, Default)]
pub(super) struct FalseLeader {
    /// The last leader that has lacked committed records.
    ignored: Option<(NodeId, LeaderEpoch)>,
    /// The last leader that has announced itself to this node.
    elected: Option<(NodeId, LeaderEpoch)>,
    /// The last epoch that this node has learnt of, and its state before that.
    pub(super) state_before: Option<(LeaderEpoch, QuorumState)>,
    /// An observer has no vote. It ends at this time, unless it has found another leader.
    give_up: Option<(Monotonic, QuorumFault)>,
    /// The controllers that have answered with another cluster id or history since the last commit.
    of_other_cluster: BTreeSet<Address>,
}

impl FalseLeader {
    pub(super) fn is(&self, leader: NodeId, epoch: LeaderEpoch) -> bool {
        self.ignored == Some((leader, epoch))
    }

    pub(super) fn note_elected(&mut self, leader: NodeId, epoch: LeaderEpoch) {
        self.elected = Some((leader, epoch));
        self.ignored.take_if(|ignored| *ignored == (leader, epoch));
    }

    /// A leader continues this replica's log.
    pub(super) fn note_replaced(&mut self) {
        // The other node may be repaired, and win that epoch after all. No announcement would tell an observer.
        self.ignored = None;
        self.give_up = None;
        self.of_other_cluster.clear();
    }

    /// Returns the number of such controllers.
    pub(super) fn note_other_cluster(&mut self, controller: &Address) -> usize {
        self.of_other_cluster.insert(controller.clone());
        self.of_other_cluster.len()
    }

    pub(super) fn deadline(&self) -> Option<Monotonic> {
        self.give_up.as_ref().map(|(at, _)| *at)
    }

    pub(super) fn overdue(&mut self, now: Monotonic) -> Option<QuorumFault> {
        self.give_up.take_if(|(at, _)| now >= *at).map(|(_, fault)| fault)
    }
}

impl Replica {
    /// A broker ends once most controllers have another cluster id. A single one may have been formatted again.
    pub(super) fn note_other_cluster(&mut self, from: &Address) {
        let is_majority = 2 * self.false_leader.note_other_cluster(from) > self.known_controllers().len();
        // The address of a former voter may serve another cluster by now.
        if is_majority && self.config.bootstrap_servers.contains(from) {
            self.fault = Some(QuorumFault::OtherCluster(self.config.node.cluster_id.clone()));
        }
    }

    /// The leader of this epoch lacks committed records.
    pub(super) fn reject_leader(&mut self, leader: NodeId, loss: QuorumFault) -> Trouble {
        let epoch = self.state.epoch;
        if !self.has_several_voters() || self.false_leader.elected == Some((leader, epoch)) {
            self.fault = Some(loss);
            return Trouble::Mismatch;
        }
        self.false_leader.ignored = Some((leader, epoch));
        if !self.is_among(self.voters()) {
            self.false_leader.give_up.get_or_insert((self.now.plus_ms(FALSE_LEADER_WAIT_MS_MAX), loss));
        }
        // The true leader may have an earlier epoch. A broker has promised nothing, so it can go back.
        if !self.config.is_controller {
            self.state = QuorumState { epoch: self.log.last_epoch(), leader: None, voted: None };
        } else if let Some(before) = self.state_to_return_to() {
            self.state = before;
            self.leader_endpoints.clear();
            self.checked = None;
        }
        self.follow_or_wait();
        Trouble::FalseLeader(leader)
    }

    /// A controller without a vote cannot raise the epoch of the others. So it goes back, as if it had never heard of
    /// this epoch. That is safe if it has neither voted nor stored a record since.
    fn state_to_return_to(&self) -> Option<QuorumState> {
        let (entered, before) = self.false_leader.state_before?;
        let has_promised = self.state.voted.is_some() || self.log.last_epoch() > before.epoch;
        let is_observer = !self.is_among(self.voters()) && before.leader != Some(self.config.node.id);
        (entered == self.state.epoch && is_observer && !has_promised).then_some(before)
    }
}
