//! Checks the requests that begin and cancel [operations](corelane_core::metadata::operations).

use std::sync::Arc;

use corelane_core::base::{Monotonic, NodeId};
use corelane_core::config::BrokerConfig;
use corelane_core::limits::{BALANCE_ID_BYTES_MAX, METADATA_CHANGE_RECORDS_MAX};
use corelane_core::metadata::keys::{ANSWER, REQUEST, ROTATION};
use corelane_core::metadata::operations::{BALANCE, EXCLUDED, NodeState, PREFIX, RATE, STATE, parse_node_key};
use corelane_core::metadata::{ConfigResource, ConfigResourceKind, MetadataImage, MetadataRecord, healing, quoted};
use corelane_core::protocol::ApiError;
use corelane_core::protocol::records::ConfigRecord;

use super::changes::Changes;
use super::mover::{check_racks, partitions, votes};
use super::operation_error::OperationError;
use super::partition_change::without;
use super::reassignment::{is_moving, revert};
use super::requests::Context;
use super::{keys, maintenance};
use crate::quorum::Member;

pub(super) fn is_operation(resource: &ConfigResource, name: &str) -> bool {
    resource.kind == ConfigResourceKind::BROKER && (name.starts_with(PREFIX) || name.starts_with(healing::PREFIX))
}

/// Checks a client's change of one setting. `None` deletes it.
pub(super) fn check_change(
    image: &MetadataImage,
    config: &BrokerConfig,
    name: &str,
    value: Option<&str>,
) -> Result<(), OperationError> {
    match (parse_node_key(name), value) {
        (None, Some(id)) if name == REQUEST => keys::check_request(config, id),
        (Some((_, ANSWER)), Some(answer)) => keys::check_answer(image, answer),
        (Some((id, STATE)), Some(value)) if value == NodeState::Leaving.name() => check_removal(image, id),
        (None, Some(id)) if name == BALANCE => check_balance(image, id),
        (None, Some(topics)) if name == EXCLUDED => check_exclusions(image, topics),
        (None, Some(rate)) if name == RATE => match rate.parse::<u64>() {
            Ok(1..) => Ok(()),
            _ => Err(OperationError::InvalidRate),
        },
        (None, Some(id)) if name == maintenance::RUN => maintenance::check_run(image, id),
        (Some((id, maintenance::REQUEST)), Some(value)) => maintenance::check_request(image, id, value),
        (Some((id, maintenance::FAILURE)), Some(_)) => maintenance::check_failure(image, id),
        (Some((id, STATE)), None)
            if image.broker(id).is_some_and(|it| image.operations().is_removed(id, &it.log_dirs)) =>
        {
            Err(OperationError::Removed(id))
        }
        (None, Some(_)) if [healing::AFTER_MS, healing::THROTTLE].contains(&name) => Ok(()),
        // The guards of the running copies depend on it.
        (None, None) if name == healing::REBUILDING && image.operations().rebuilding().is_some() => {
            Err(OperationError::Rebuilding)
        }
        // Old keys would go on working, and nothing would say so.
        (None, None) if [REQUEST, ROTATION].contains(&name) && image.operations().is_rotating_keys() => {
            Err(OperationError::Rotating)
        }
        (_, None) => Ok(()),
        _ => Err(OperationError::UnknownSetting(quoted(name).to_owned())),
    }
}

fn check_balance(image: &MetadataImage, id: &str) -> Result<(), OperationError> {
    if !(1..=BALANCE_ID_BYTES_MAX).contains(&id.len()) {
        return Err(OperationError::InvalidBalanceId);
    }
    let operations = image.operations();
    if operations.get(BALANCE).is_some_and(|running| running != id) {
        return Err(OperationError::OtherBalance);
    }
    // A cancellation could not tell them from its own.
    if !operations.is_moving() && partitions(image).any(|(_, _, partition)| is_moving(partition)) {
        return Err(OperationError::OtherMoves);
    }
    check_brokers(image)?;
    Ok(check_racks(image)?)
}

fn check_exclusions(image: &MetadataImage, topics: &str) -> Result<(), OperationError> {
    let operations = image.operations();
    if operations.is_balancing() {
        return if operations.get(EXCLUDED) == Some(topics) { Ok(()) } else { Err(OperationError::OtherExclusions) };
    }
    let unknown = topics.split(',').find(|name| image.topic(name.trim()).is_none());
    unknown.map_or(Ok(()), |name| Err(OperationError::UnknownTopic(quoted(name).to_owned())))
}

fn check_removal(image: &MetadataImage, id: NodeId) -> Result<(), OperationError> {
    let held = || partitions(image).filter(move |(_, _, partition)| partition.replicas.contains(&id));
    let broker = image.broker(id);
    if broker.is_none() && held().next().is_none() {
        return Err(OperationError::UnknownBroker(id));
    }
    let is_counted = broker.is_some() && image.operations().state(id) != NodeState::Leaving;
    let staying = image.staying_brokers() - usize::from(is_counted);
    if staying == 0 {
        return Err(OperationError::LastBroker(id));
    }
    for (topic, index, partition) in held() {
        let name = &topic.name;
        if without(&partition.replicas, &partition.removing_replicas).len() > staying {
            return Err(OperationError::TooFewNodes { name: Arc::clone(name), index });
        }
        if partition.replicas == [id] && partition.leader.is_none() {
            return Err(OperationError::OnlyReplicaOffline { name: Arc::clone(name), index, id });
        }
    }
    check_brokers(image)
}

/// Other brokers neither report their sizes nor throttle their copies.
fn check_brokers(image: &MetadataImage) -> Result<(), OperationError> {
    if image.controllers().next().is_none() {
        // `check_voters` refuses a single node.
        return Ok(());
    }
    match image.brokers.values().find(|broker| !broker.fenced && !image.knows_operations(broker.broker_id)) {
        Some(older) => Err(OperationError::OlderBroker(older.broker_id)),
        None => Ok(()),
    }
}

fn settings_in(records: &[MetadataRecord]) -> impl Iterator<Item = &ConfigRecord> {
    records.iter().filter_map(|record| match record {
        MetadataRecord::Config(it) if it.resource_type == ConfigResourceKind::BROKER.0 => {
            (it.resource_name.is_empty() && it.name.starts_with(PREFIX)).then_some(it)
        }
        _ => None,
    })
}

/// The node whose state a record sets or deletes.
fn subject(setting: &ConfigRecord) -> Option<NodeId> {
    parse_node_key(&setting.name).filter(|(_, field)| *field == STATE).map(|(id, _)| id)
}

/// Checks that the quorum can carry out the operations that `records` begin.
///
/// # Errors
/// A voter would ignore them as the active controller, or a vote cannot be passed on.
pub fn check_voters(image: &MetadataImage, members: &[Member], records: &[MetadataRecord]) -> Result<(), ApiError> {
    let set = || settings_in(records).filter(|setting| setting.value.is_some());
    if set().next().is_none() {
        return Ok(());
    }
    let leaving: Vec<NodeId> = set().filter_map(subject).collect();
    let is_balance = set().all(|setting| [BALANCE, EXCLUDED, RATE].contains(&&*setting.name));
    let acts = |id: NodeId| if is_balance { image.can_balance(id) } else { image.knows_operations(id) };
    // A dead voter cannot be upgraded before its removal.
    let mut voters = members.iter().filter(|it| it.is_voter && (it.is_live || !leaving.contains(&it.id)));
    if let Some(Member { id, .. }) = voters.find(|voter| !acts(voter.id)) {
        return Err(match members {
            [_] => OperationError::SingleNode(*id).into(),
            _ => OperationError::OlderVoter(*id).into(),
        });
    }
    let sets = |name: &str| set().any(|setting| setting.name == name);
    if sets(EXCLUDED) && !image.operations().is_balancing() && !sets(BALANCE) {
        return Err(OperationError::ExclusionsAlone.into());
    }
    leaving.into_iter().try_for_each(|id| votes::check_possible(image, members, id)).map_err(ApiError::from)
}

/// The records that end the copies of the operations that `records` cancel.
pub(super) fn cancellations(
    image: &MetadataImage,
    config: &BrokerConfig,
    records: &[MetadataRecord],
) -> Vec<MetadataRecord> {
    let deleted = || settings_in(records).filter(|setting| setting.value.is_none());
    let leaving = image.operations().nodes_in(NodeState::Leaving);
    let staying: Vec<NodeId> = deleted().filter_map(subject).filter(|id| leaving.contains(id)).collect();
    let ends_balance = image.operations().is_balancing() && deleted().any(|setting| setting.name == BALANCE);
    if staying.is_empty() && !ends_balance {
        return Vec::new();
    }
    let mut changes = Changes::new(&Context::new(image, config, Monotonic(0)));
    let cancelled = partitions(image).filter(|(_, _, partition)| {
        let drains = |ids: &[NodeId]| partition.removing_replicas.iter().any(|id| ids.contains(id));
        drains(&staying) || (ends_balance && is_moving(partition) && !drains(&leaving))
    });
    for (topic, index, partition) in cancelled.take(METADATA_CHANGE_RECORDS_MAX.saturating_sub(records.len())) {
        revert(&mut changes, topic, index, partition);
    }
    changes.into_records()
}
