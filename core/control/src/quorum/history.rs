//! Checks that a leader has this replica's last batch, and not another one with the same offset and epoch.
//!
//! Raft rules that out, because an epoch has one leader. But a node that was restored as the only voter leads its old
//! epochs again, and writes other records in them. So the first Fetch of a contact begins one batch early. That
//! acknowledges less than the replica has, and needs nothing new of the leader.
//!
//! A leader that announces itself needs no check, because the only voter never does.

use bytes::Bytes;
use corelane_core::base::{LeaderEpoch, NodeId, Offset};
use corelane_core::record::{Batch, BatchHeader};

use super::{QuorumFault, Replica, Trouble};

#[derive(Debug, Default)]
pub(super) struct HistoryCheck {
    /// The leader that needs no check, until a Fetch fails: another process may answer the next one.
    pub(super) passed: Option<(NodeId, LeaderEpoch)>,
    /// The batch that the Fetch in flight asks for again.
    pub(super) asked: Option<BatchHeader>,
}

impl Replica {
    /// The batch at which the next Fetch begins, if the leader must be checked.
    pub(super) fn batch_to_compare(&self) -> Option<BatchHeader> {
        let has_passed = self.state.leader.is_some_and(|id| self.history.passed == Some((id, self.state.epoch)));
        // Static voters are in the settings, which a restore does not take back. Offset 0 asks for a snapshot.
        self.log.last_header().filter(|last| !has_passed && self.has_several_voters() && last.base_offset() > Offset(0))
    }

    /// Takes the leader's version of this replica's `last` batch off the `records`. Returns false if it has sent none,
    /// and the next Fetch must show why.
    pub(super) fn compare(&mut self, leader: NodeId, last: &BatchHeader, records: &mut Bytes) -> Result<bool, Trouble> {
        let theirs = Batch::split_from(records).ok().map(|batch| *batch.header());
        let theirs = theirs.filter(|theirs| theirs.leader_epoch() == last.leader_epoch());
        if theirs.is_some_and(|theirs| (theirs.base_offset(), theirs.crc()) != (last.base_offset(), last.crc())) {
            let loss = QuorumFault::LostRecords { agreed: last.base_offset(), committed: self.log.end() };
            return Err(self.reject_leader(leader, loss));
        }
        self.history.passed = Some((leader, self.state.epoch));
        Ok(theirs.is_some())
    }
}
