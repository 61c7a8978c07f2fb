//! The conditions under which self-healing may be turned on, and may replace a replica.

use std::collections::BTreeSet;

use corelane_core::base::NodeId;
use corelane_core::compact::CompactCollect;
use corelane_core::metadata::healing::{AFTER_MS, FEATURE, VOTERS};
use corelane_core::metadata::operations::record;
use corelane_core::metadata::{ConfigResourceKind, MetadataImage, MetadataRecord, Partition};
use corelane_core::protocol::ApiError;

use super::obstacle::{Obstacle, Skip};
use crate::controller::diverged::replaces;
use crate::controller::maintenance;
use crate::controller::mover::partitions;
use crate::controller::operation_error::OperationError;
use crate::controller::placement::{can_lead, takes_replicas};
use crate::controller::reassignment::is_moving;
use crate::controller::tiering::{is_tiered, lacks_tiering};
use crate::quorum::Member;

/// Returns the record that must follow `records` if they turn self-healing on.
///
/// # Errors
/// A voter or a running broker would not take part.
pub fn admit(
    image: &MetadataImage,
    members: &[Member],
    records: &[MetadataRecord],
) -> Result<Option<MetadataRecord>, ApiError> {
    let turns_on = |record: &MetadataRecord| {
        matches!(record, MetadataRecord::Config(it)
            if it.resource_type == ConfigResourceKind::BROKER.0 && it.name == AFTER_MS && it.value.is_some())
    };
    if !records.iter().any(turns_on) {
        return Ok(None);
    }
    let error = match (members.iter().find(|it| it.is_voter && !image.controller_heals(it.id)), older_broker(image)) {
        (Some(voter), _) if members.len() == 1 => OperationError::SingleNode(voter.id),
        (Some(voter), _) => OperationError::OlderVoter(voter.id),
        (None, Some(id)) => OperationError::OlderBroker(id),
        (None, None) => return Ok(Some(record(VOTERS, Some(&voter_list(members))))),
    };
    Err(error.into())
}

pub(super) fn voter_list(members: &[Member]) -> String {
    Vec::from_iter(members.iter().filter(|it| it.is_voter).map(|it| it.id.to_string())).join(",")
}

fn older_broker(image: &MetadataImage) -> Option<NodeId> {
    let mut running = image.brokers.values().filter(|broker| !broker.fenced);
    running.find(|broker| !broker.features.iter().any(|it| it.name == FEATURE)).map(|broker| broker.broker_id)
}

pub(super) fn is_absent(image: &MetadataImage, id: NodeId) -> bool {
    image.broker(id).is_none_or(|broker| broker.fenced)
}

/// The absent brokers that share a partition with another broker. They need not be registered.
pub(super) fn missed_brokers(image: &MetadataImage) -> BTreeSet<NodeId> {
    let shared = partitions(image).map(|(_, _, partition)| &partition.replicas).filter(|ids| ids.len() > 1);
    shared.flatten().copied().filter(|id| is_absent(image, *id)).collect_set()
}

/// Returns the one broker that is away, if nothing speaks against rebuilding its replicas.
pub(super) fn only_absent(
    image: &MetadataImage,
    members: &[Member],
    missed: &BTreeSet<NodeId>,
) -> Result<Option<NodeId>, Obstacle> {
    if image.ignores_healing() {
        return Err(Obstacle::OlderVoter);
    }
    if let Some(id) = older_broker(image) {
        return Err(Obstacle::OlderBroker(id));
    }
    let operations = image.operations();
    let fenced = image.brokers.keys().filter(|id| is_absent(image, **id) && !operations.is_healed(**id));
    let mut away = missed.iter().chain(fenced).copied();
    let Some(id) = away.next() else { return Ok(None) };
    check_idle(image)?;
    let voters = members.iter().filter(|it| it.is_voter && !it.is_live && image.broker(it.id).is_none());
    if let Some(other) = away.chain(voters.map(|it| it.id)).find(|other| *other != id) {
        return Err(Obstacle::SeveralAway(id, other));
    }
    check_moves(image, id).map(|()| Some(id))
}

pub(super) fn check_idle(image: &MetadataImage) -> Result<(), Obstacle> {
    if maintenance::is_pending(image.operations()) {
        return Err(Obstacle::Maintenance);
    }
    if image.operations().is_moving() { Err(Obstacle::Operation) } else { Ok(()) }
}

/// Checks that the replicas of that broker can be given new places.
pub(super) fn check_moves(image: &MetadataImage, id: NodeId) -> Result<(), Obstacle> {
    // A cancellation could not tell them from its own.
    if image.operations().rebuilding() != Some(id) && partitions(image).any(|(_, _, partition)| replaces(partition, id))
    {
        return Err(Obstacle::OtherMoves(id));
    }
    let has_racks = image.brokers.values().any(|broker| broker.rack.is_some());
    match image.brokers.values().find(|broker| has_racks && !broker.fenced && broker.rack.is_none()) {
        Some(broker) => Err(Obstacle::NoRack(broker.broker_id)),
        None => Ok(()),
    }
}

/// Why the offline replica on `absent` must stay. Only the planner knows the free space.
pub(super) fn skip(
    image: &MetadataImage,
    topic: &str,
    partition: &Partition,
    absent: NodeId,
    has_diverged: bool,
) -> Option<Skip> {
    let rack = |id: NodeId| image.broker(id).and_then(|broker| broker.rack.as_deref());
    let neighbours = |id: NodeId| {
        let own = rack(id);
        partition.replicas.iter().filter(|other| own.is_some() && **other != absent && rack(**other) == own).count()
    };
    let open = || {
        let serving = image.brokers.values().filter(|it| can_lead(it) && takes_replicas(it));
        serving.map(|it| it.broker_id).filter(|id| !partition.replicas.contains(id))
    };
    let is_tiered = is_tiered(image, topic);
    let runs = !is_absent(image, absent);
    match open().filter(|id| !(is_tiered && lacks_tiering(image, *id))).map(neighbours).min() {
        _ if partition.leader.is_none() => Some(if runs { Skip::LastCopy } else { Skip::NoLeader }),
        _ if has_diverged => Some(if runs { Skip::DivergedOnDisk } else { Skip::Diverged }),
        _ if is_moving(partition) => Some(Skip::Moving),
        None if open().next().is_some() => Some(Skip::NoTiering),
        None => Some(Skip::NoBroker),
        Some(fewest) => (fewest > neighbours(absent)).then_some(Skip::NoRack),
    }
}
