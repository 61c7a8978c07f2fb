//! Keeps apart the replicas of two clusters that have the same cluster id.
//!
//! A replica names its committed history id in the client id of its requests, which Kafka and d5c024a7 ignore.
//! The receiver refuses a request only if both have such an id, and the two differ. Neither then learns the other's
//! epoch or records.

use corelane_core::protocol::{ApiKey, ErrorCode};

use super::{Address, QuorumFault, Replica};

/// The error for such a request, at the top level. Only a sender that names a history gets it.
pub(super) const OTHER_HISTORY: ErrorCode = ErrorCode::INCONSISTENT_TOPIC_ID;

const SEPARATOR: &str = "-history-";

impl Replica {
    /// The client id for the next request.
    #[must_use]
    pub fn client_id(&self) -> String {
        let node = self.config.node.id;
        match self.committed().history_id() {
            Some(history) => format!("raft-client-{node}{SEPARATOR}{history}"),
            None => format!("raft-client-{node}"),
        }
    }

    /// Checks the client id of another replica's request.
    ///
    /// # Errors
    /// The sender has another history.
    pub fn check_history(&self, api: ApiKey, client_id: &str) -> Result<(), ErrorCode> {
        // These tell the only voter that it was formatted again, and has forgotten the others.
        if self.is_only_voter() && matches!(api, ApiKey::Vote | ApiKey::BeginQuorumEpoch) {
            return Ok(());
        }
        match (client_id.split_once(SEPARATOR), self.committed().history_id()) {
            (Some((_, theirs)), Some(own)) if theirs != own => Err(OTHER_HISTORY),
            _ => Ok(()),
        }
    }

    /// The minority ends, and keeps its log. A single controller may be the one with the wrong directory.
    pub(super) fn note_other_history(&mut self, from: &Address) {
        let known = self.known_controllers();
        // A leader may have named another address of its own, and must not count twice.
        if self.leading().is_some() || !known.contains(from) {
            return;
        }
        let controllers = known.len() + usize::from(self.is_among(self.voters()));
        if 2 * self.false_leader.note_other_cluster(from) > controllers {
            self.fault = Some(QuorumFault::OtherHistory);
        }
    }
}
