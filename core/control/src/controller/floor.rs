//! Moves leaderships away from data directories that refuse producers for lack of space.
//!
//! The ISR stays as it is, because such a replica still fetches. Without a replica that has room the leader stays too,
//! so disks that fill together cause no round of elections.

use corelane_core::base::{NodeId, Uuid};
use corelane_core::limits::PERIODIC_ELECTIONS_MAX;
use corelane_core::metadata::operations::NodeState;
use corelane_core::metadata::{BrokerRegistration, MetadataImage, Partition, is_internal_topic};
use corelane_core::remote::METADATA_TOPIC;

use super::changes::Changes;
use super::directories::is_online;
use super::sessions::Sessions;

/// Whether a replica is below the floor; `None` until this controller has had a heartbeat of its broker.
pub(super) fn is_below(image: &MetadataImage, sessions: &Sessions, partition: &Partition, id: NodeId) -> Option<bool> {
    let broker = image.broker(id)?;
    let below = sessions.below_floor(broker)?;
    // A new replica may have no directory yet.
    Some(!has_room(broker, below) || partition.assigned_directory(id).is_some_and(|it| below.contains(&it)))
}

/// Whether each directory that takes new replicas is below the floor.
pub(super) fn is_full(sessions: &Sessions, broker: &BrokerRegistration) -> bool {
    let below = sessions.below_floor(broker).unwrap_or_default();
    let cordoned = broker.cordoned_log_dirs.as_deref().unwrap_or_default();
    !below.is_empty() && broker.log_dirs.iter().all(|id| below.contains(id) || cordoned.contains(id))
}

fn has_room(broker: &BrokerRegistration, below: &[Uuid]) -> bool {
    below.is_empty() || broker.log_dirs.iter().any(|id| !below.contains(id))
}

/// Elects other leaders for the partitions that `leader` has below the floor. Its next heartbeat continues the work.
pub(super) fn hand_over(changes: &mut Changes<'_>, sessions: &Sessions, leader: NodeId) {
    let context = changes.context();
    let image = context.image;
    let mut others = image.brokers.values().filter(|broker| broker.broker_id != leader && !broker.fenced);
    if !others.any(|broker| sessions.below_floor(broker).is_some_and(|below| has_room(broker, below))) {
        return;
    }
    let can_take = |partition: &Partition, id: NodeId| {
        let Some((broker, directory)) = image.broker(id).zip(partition.assigned_directory(id)) else { return false };
        is_below(image, sessions, partition, id) == Some(false)
            && partition.isr.contains(&id)
            && !partition.removing_replicas.contains(&id)
            && !broker.fenced
            && !broker.in_controlled_shutdown
            && is_online(broker, directory)
            && !context.suspects.contains(&id)
            && image.operations().state(id) != NodeState::Maintenance
    };
    // Coordinators may write below the floor, and so may the uploads that free space.
    for topic in image.topics().filter(|topic| !is_internal_topic(&topic.name) && *topic.name != *METADATA_TOPIC) {
        for (index, partition) in topic.partitions().filter(|(_, partition)| partition.leader == Some(leader)) {
            if changes.record_count() >= PERIODIC_ELECTIONS_MAX {
                return;
            }
            if is_below(image, sessions, partition, leader) == Some(true)
                && let Some(successor) = partition.replicas.iter().find(|id| can_take(partition, **id))
            {
                let mut change = changes.begin(topic, index, partition);
                change.best_copy = Some(*successor);
                changes.finish(change);
            }
        }
    }
}
