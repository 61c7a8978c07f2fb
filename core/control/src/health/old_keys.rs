//! Tells that keys still open the cluster which should not.

use corelane_core::base::NodeId;
use corelane_core::metadata::MetadataImage;
use corelane_core::metadata::keys::Outcome;

use super::finding::named;
use super::{Finding, Kind};

/// Why old keys still work, in sentences. `removed` are the nodes that have been removed.
pub(super) fn cause(image: &MetadataImage, removed: &[NodeId]) -> Option<String> {
    let operations = image.operations();
    if !operations.is_rotating_keys() {
        let is_due = operations.rotation().is_none() && !removed.is_empty();
        return is_due.then(|| format!("No rotation has followed the removal of {}.", named("node", removed)));
    }
    if operations.new_key_request().is_some() {
        return Some("The rotation waits for the active controller. It must not run an older Corelane.".to_owned());
    }
    let brokers = image.brokers.keys().copied();
    let controllers = image.controllers().map(|it| it.controller_id).filter(|id| !image.is_controller_removed(*id));
    let failure = brokers.clone().chain(controllers).find_map(|id| match image.key_outcome(id)? {
        Outcome::Failed(why) => Some(format!("The rotation waits, because node {id} cannot take part: {why}.")),
        _ => None,
    });
    let silent = Vec::from_iter(brokers.filter(|id| image.key_outcome(*id).is_none()));
    let awaited = if silent.is_empty() { "a voter".to_owned() } else { named("node", &silent) };
    Some(failure.unwrap_or_else(|| {
        format!("The rotation waits for {awaited}. Every member must run, and none may be Kafka or an older Corelane.")
    }))
}

pub(super) fn finding(cause: &str) -> Finding {
    let remedy = "A running rotation ends by itself once all members take part. This begins one, and watches it:";
    Finding::new(Kind::OldKeys, &[], "Old keys of the nodes still work", cause, remedy, "cluster rotate-keys")
}
