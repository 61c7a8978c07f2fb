//! Leads a [key rotation](corelane_core::metadata::keys) from phase to phase.
//!
//! Its whole state is in the image, so the next controller goes on. Only the phase `retire` takes trust away, so a
//! rotation can begin again at any moment.

use std::collections::BTreeSet;

use corelane_core::base::NodeId;
use corelane_core::compact::CompactCollect;
use corelane_core::config::BrokerConfig;
use corelane_core::limits::{KEY_ANSWER_BYTES_MAX, KEY_REQUEST_BYTES_MAX};
use corelane_core::metadata::keys::{
    ANSWER, Answer, Generation, Outcome, Phase, REQUEST, ROTATION, Rotation, authority_key, listing,
};
use corelane_core::metadata::operations::{node_key, record};
use corelane_core::metadata::{MetadataImage, MetadataRecord};

use super::operation_error::OperationError;

/// Checks a client's new value of [`REQUEST`].
pub(super) fn check_request(config: &BrokerConfig, id: &str) -> Result<(), OperationError> {
    if !config.has_cluster_keys() {
        return Err(OperationError::NoKeys);
    }
    if (1..=KEY_REQUEST_BYTES_MAX).contains(&id.len()) { Ok(()) } else { Err(OperationError::InvalidKeyRequest) }
}

/// Checks a node's answer. A late one must not replace that to the present phase.
pub(super) fn check_answer(image: &MetadataImage, text: &str) -> Result<(), OperationError> {
    let answer = Answer::parse(text).filter(|_| text.len() <= KEY_ANSWER_BYTES_MAX);
    match answer.zip(image.operations().rotation()) {
        Some((answer, it)) if answer.generation == it.generation && answer.phase == it.phase => Ok(()),
        _ => Err(OperationError::OtherPhase),
    }
}

/// The request that locks a removed node out, if the nodes have such keys. `parts` name its last process.
pub(super) fn request_for_removal(config: &BrokerConfig, id: NodeId, parts: &[String]) -> Option<MetadataRecord> {
    let request = format!("removal-{id}-{}", parts.first().map_or("", String::as_str));
    config.has_cluster_keys().then(|| record(REQUEST, Some(&request)))
}

/// The records of the next step. There are none while the rotation waits for a member.
#[must_use]
pub fn step(image: &MetadataImage, voters: &[NodeId]) -> Vec<MetadataRecord> {
    let operations = image.operations();
    let rotation = operations.rotation();
    let begin_after = |last: Generation, request| {
        let generation = Generation(last.0.saturating_add(1));
        let oldest = rotation.map(|it| it.oldest).unwrap_or_default();
        vec![store(Rotation { generation, phase: Phase::Offer, oldest, request })]
    };
    if let Some(request) = operations.new_key_request() {
        return begin_after(rotation.map(|it| it.generation).unwrap_or_default(), request);
    }
    let Some(rotation) = rotation.filter(|it| it.phase != Phase::Done) else { return Vec::new() };
    let members: BTreeSet<NodeId> = image.brokers.keys().chain(voters).copied().collect_set();
    let outcomes = Vec::from_iter(members.iter().map(|id| (*id, image.key_outcome(*id))));
    let needed = outcomes.iter().filter_map(|(_, outcome)| match outcome {
        Some(Outcome::Needs(generation)) => Some(*generation),
        _ => None,
    });
    let listed = operations.authorities().filter(|(generation, ..)| *generation == rotation.generation);
    let has_others = rotation.phase != Phase::Offer && listed.map(|(_, id, _)| id).collect_set() != members;
    if let Some(last) = needed.chain(has_others.then_some(rotation.generation)).max() {
        return begin_after(last.max(rotation.generation), rotation.request);
    }
    let mut records = Vec::new();
    for (id, outcome) in outcomes {
        match (rotation.phase, outcome) {
            (Phase::Offer, Some(Outcome::Offered(certificate))) => {
                let (name, value) = listing(rotation.generation, id, &certificate);
                records.push(record(&name, Some(&value)));
            }
            (Phase::Trust | Phase::Switch | Phase::Retire, Some(Outcome::Done)) => {}
            _ => return Vec::new(),
        }
    }
    let phase = rotation.phase.next();
    if phase == Phase::Done {
        let answers = operations.of_nodes().filter(|(_, field, _)| *field == ANSWER).map(|it| node_key(it.0, ANSWER));
        let authorities = operations.authorities().map(|(generation, id, _)| authority_key(generation, id));
        records.extend(answers.chain(authorities).map(|name| record(&name, None)));
    }
    let oldest = if phase == Phase::Retire { rotation.generation } else { rotation.oldest };
    // The records may be committed in part, so the one that begins the phase comes last.
    records.push(store(Rotation { phase, oldest, ..rotation }));
    records
}

fn store(rotation: Rotation<'_>) -> MetadataRecord {
    record(ROTATION, Some(&rotation.to_string()))
}
