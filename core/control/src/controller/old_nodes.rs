//! Keeps nodes from before format version 5 out of a running cluster.
//!
//! Such a node stores some operations and never carries them out, and ignores parts of others. Its registration shows
//! it: it has a feature of ours, but not that of self-healing, which every later member has. A node without any feature
//! of ours looks like Kafka, and is treated so.

use corelane_core::base::NodeId;
use corelane_core::metadata::{MetadataImage, healing};
use corelane_core::protocol::messages::{BrokerRegistrationRequest, ControllerRegistrationRequest};

use super::requests::Sender;

const CAUSE_AND_REMEDY: &str = "runs a Corelane from before format version 5, which cannot share a cluster with this \
                                version. Stop all nodes, and then start all with this version; see \
                                docs/operate/upgrade.md";

fn is_too_old(features: &mut dyn Iterator<Item = &str>) -> bool {
    let mut ours = features.filter(|name| name.starts_with("corelane.")).peekable();
    ours.peek().is_some() && ours.all(|name| name != healing::FEATURE)
}

/// The reason to refuse a broker. The broker of a single node lacks the feature too, and never uses the network.
pub(super) fn broker_refusal(request: &BrokerRegistrationRequest, sender: Sender) -> Option<String> {
    let is_refused = sender == Sender::Network && is_too_old(&mut request.features.iter().map(|it| &*it.name));
    is_refused.then(|| format!("broker {} is refused: it {CAUSE_AND_REMEDY}", request.broker_id))
}

/// A controller votes even without a registration, and only its registration tells other nodes to refuse it.
pub(super) fn controller_warning(request: &ControllerRegistrationRequest) -> Option<String> {
    is_too_old(&mut request.features.iter().map(|it| &*it.name))
        .then(|| format!("controller {} {CAUSE_AND_REMEDY}", request.controller_id))
}

/// The reason not to start under this active controller.
#[must_use]
pub fn leader_refusal(image: &MetadataImage, leader: NodeId) -> Option<String> {
    is_too_old(&mut image.controller(leader)?.features.iter().map(|it| &*it.name))
        .then(|| format!("the active controller, node {leader}, {CAUSE_AND_REMEDY}"))
}
