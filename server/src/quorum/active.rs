//! The active controller, as far as this node knows it.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::io;

use corelane_control::quorum::Address;
use corelane_core::base::NodeId;
use corelane_core::limits::METADATA_WARNINGS_MAX;
use corelane_core::protocol::KafkaString;

use crate::task_sync::Signal;

/// The active controller, according to this node's replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ActiveController {
    pub(crate) id: NodeId,
    pub(crate) host: KafkaString,
    pub(crate) port: u16,
}

impl From<(NodeId, Option<Address>)> for ActiveController {
    fn from((id, address): (NodeId, Option<Address>)) -> Self {
        // A single node has no address, and needs none.
        let (host, port) = address.map(|Address { host, port }| (host.into(), port)).unwrap_or_default();
        Self { id, host, port }
    }
}

/// The leader of the controller quorum, and the trouble in reaching it.
#[derive(Default)]
pub(crate) struct QuorumLeader {
    active: RefCell<Option<ActiveController>>,
    /// Why the last attempt to follow the metadata log has failed.
    trouble: RefCell<Option<String>>,
    /// The reasons that were logged since the metadata log was last followed.
    warned: RefCell<BTreeSet<String>>,
    /// Raised when `active` has changed.
    updated: Signal,
}

impl QuorumLeader {
    pub(crate) fn set(&self, active: Option<ActiveController>) {
        if self.active.replace(active) != *self.active.borrow() {
            self.updated.raise();
        }
    }

    pub(crate) fn is_known(&self) -> bool {
        self.active.borrow().is_some()
    }

    pub(crate) fn get(&self) -> io::Result<ActiveController> {
        self.active.borrow().clone().ok_or_else(|| match &*self.trouble.borrow() {
            Some(trouble) => io::Error::other(format!("no controller is known to lead: {trouble}")),
            None => io::Error::other("no controller is known to lead"),
        })
    }

    /// Resolves when a controller is active.
    pub(crate) async fn found(&self) {
        while !self.is_known() {
            self.updated.next().await;
        }
    }

    /// Resolves when no controller is active.
    pub(crate) async fn lost(&self) {
        while self.is_known() {
            self.updated.next().await;
        }
    }

    /// Resolves at the next change of the active controller.
    pub(crate) async fn changed(&self) {
        self.updated.next().await;
    }

    /// Resolves when a controller other than `previous` is active.
    pub(crate) async fn replaced(&self, previous: &ActiveController) {
        while self.active.borrow().as_ref().is_none_or(|active| active == previous) {
            self.updated.next().await;
        }
    }

    /// Warns that the metadata log cannot be followed, once for each reason.
    pub(super) fn note_not_followed(&self, what: &str, why: String) {
        let mut warned = self.warned.borrow_mut();
        if warned.len() < METADATA_WARNINGS_MAX && warned.insert(why.clone()) {
            tracing::warn!(error = %why, "{what}; trying again");
        }
        self.trouble.replace(Some(why));
    }

    /// Explains why an election is delayed.
    pub(super) fn note_withheld_vote(&self, candidate: NodeId) {
        self.note_not_followed(
            "this voter's log is empty, so it votes only for a candidate with an empty log",
            format!(
                "node {candidate} may lack records that this node had before its disk was emptied; start the other \
                 voters. If this node is new, or that log is the best there is, set \
                 corelane.quorum.empty.voter.may.vote=true for one start"
            ),
        );
    }

    pub(super) fn note_followed(&self) {
        if self.trouble.take().is_some() {
            self.warned.borrow_mut().clear();
            tracing::info!("the controllers can be reached");
        }
    }
}
