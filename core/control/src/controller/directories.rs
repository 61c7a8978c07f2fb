//! The log directories of brokers: failed ones, cordoned ones, and the directory of each replica (KIP-858).

use std::collections::BTreeSet;

use corelane_core::base::{NodeId, PartitionIndex, TopicId, Uuid};
use corelane_core::compact::{CompactCollect, CompactSort};
use corelane_core::limits::METADATA_CHANGE_RECORDS_MAX;
use corelane_core::metadata::{BrokerRegistration, MetadataImage, MetadataRecord, Partition, directory};
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::assign_replicas_to_dirs_response::{DirectoryData, PartitionData, TopicData};
use corelane_core::protocol::messages::{AssignReplicasToDirsRequest, AssignReplicasToDirsResponse};
use corelane_core::protocol::records::BrokerRegistrationChangeRecord;

use super::changes::{Cause, Changes};
use super::disk_marks::readable_mark;
use super::heartbeats::unchanged;
use super::log_reports::sends_reports;
use super::requests::Context;
use super::sessions::registered;

/// Whether a replica in that directory of the broker can serve.
pub(super) fn is_online(broker: &BrokerRegistration, id: Uuid) -> bool {
    match id {
        directory::LOST => false,
        directory::MIGRATING | directory::UNASSIGNED => true,
        _ => broker.log_dirs.is_empty() || broker.log_dirs.contains(&id),
    }
}

/// Whether a replica is in a directory that has failed, or its log is refused.
pub(super) fn has_failed(image: &MetadataImage, partition: &Partition, id: NodeId) -> bool {
    image.broker(id).zip(partition.assigned_directory(id)).is_some_and(|(broker, at)| !is_online(broker, at))
}

/// Handles the `offline_log_dirs` of a heartbeat.
///
/// A directory that is readable stays registered, and keeps the partitions of which it has the last replica in sync.
/// The other disks may be full too. Consumers and DeleteRecords then need a leader, and one that changed with each
/// heartbeat would use up the reserved space.
pub(super) fn take_offline(changes: &mut Changes<'_>, broker: &BrokerRegistration, reported: &[Uuid]) {
    let reported = reported.iter().copied().collect_set();
    let offline = broker.log_dirs.iter().copied().filter(|id| reported.contains(id));
    let (readable, failed): (Vec<Uuid>, Vec<Uuid>) = offline.partition(|id| reported.contains(&readable_mark(*id)));
    remove_failed(changes, broker, &failed);
    if !readable.is_empty() {
        changes.settle();
        changes.revise(Cause::Leaves(broker.broker_id), |partition| {
            partition.isr.len() > 1
                && partition.isr.contains(&broker.broker_id)
                && partition.directories.iter().any(|id| readable.contains(id))
        });
    }
}

/// Takes the broker out of the ISRs of the partitions in directories that have newly failed.
///
/// A record cannot say that no directory is left. A broker in that state stays registered with its directories, and
/// each of its heartbeats comes here again.
fn remove_failed(changes: &mut Changes<'_>, broker: &BrokerRegistration, failed: &[Uuid]) {
    let mut log_dirs: Vec<Uuid> = broker.log_dirs.iter().copied().filter(|id| !failed.contains(id)).collect();
    if failed.is_empty() {
        return;
    }
    let cause = Cause::Leaves(broker.broker_id);
    let is_failed = |partition: &Partition| partition.directories.iter().any(|id| failed.contains(id));
    // Kafka's brokers exit in that state. Ours stay, and a record for each heartbeat would use up the reserved space.
    if log_dirs.is_empty() {
        changes.revise(cause, |partition| partition.isr.contains(&broker.broker_id) && is_failed(partition));
        return;
    }
    changes.revise(cause, is_failed);
    // Kafka sorts ids as two signed numbers.
    log_dirs.compact_sort_by_key(|id| u128::from_be_bytes(id.0) ^ (1 << 127 | 1 << 63));
    changes.push(BrokerRegistrationChangeRecord { log_dirs, ..unchanged(broker) });
}

/// Notes the directories that get no new partitions (KIP-1066).
pub(super) fn cordon(changes: &mut Changes<'_>, broker: &BrokerRegistration, cordoned: Vec<Uuid>) {
    let set = |ids: &Vec<Uuid>| ids.iter().copied().collect_set();
    if broker.cordoned_log_dirs.as_ref().map(set) != Some(set(&cordoned)) {
        changes.push(BrokerRegistrationChangeRecord { cordoned_log_dirs: Some(cordoned), ..unchanged(broker) });
    }
}

/// Records where the broker keeps its replicas. A replica in an offline directory leaves the ISR.
pub(super) fn assign_replicas(
    context: &Context<'_>,
    request: &AssignReplicasToDirsRequest,
) -> (Vec<MetadataRecord>, AssignReplicasToDirsResponse) {
    let Some(broker) = registered(context.image, request.broker_id, request.broker_epoch) else {
        let error_code = ErrorCode::STALE_BROKER_EPOCH;
        return (Vec::new(), AssignReplicasToDirsResponse { error_code, ..Default::default() });
    };
    let mut changes = Changes::new(context);
    let mut directories = Vec::new();
    for wanted in &request.directories {
        let topics = wanted.topics.iter().map(|topic| {
            let partitions = topic.partitions.iter().map(|partition| {
                let partition_index = partition.partition_index;
                let error_code = assign(&mut changes, broker, topic.topic_id, partition_index, wanted.id);
                PartitionData { partition_index, error_code }
            });
            TopicData { topic_id: topic.topic_id, partitions: partitions.collect() }
        });
        directories.push(DirectoryData { id: wanted.id, topics: topics.collect() });
    }
    let mut offline = BTreeSet::new();
    for topic in directories.iter().filter(|answer| !is_online(broker, answer.id)).flat_map(|answer| &answer.topics) {
        let assigned = topic.partitions.iter().filter(|partition| partition.error_code.is_none());
        offline.extend(assigned.map(|partition| (topic.topic_id, partition.partition_index)));
    }
    for (topic_id, index) in offline {
        if let Some(topic) = context.image.topic_by_id(topic_id)
            && let Some(partition) = changes.partition(topic, index)
        {
            changes.revise_one(topic, index, &partition, Cause::Leaves(broker.broker_id));
        }
    }
    (changes.into_records(), AssignReplicasToDirsResponse { directories, ..Default::default() })
}

fn assign(
    changes: &mut Changes<'_>,
    broker: &BrokerRegistration,
    topic_id: TopicId,
    index: PartitionIndex,
    directory: Uuid,
) -> ErrorCode {
    let Some(topic) = changes.image_before().topic_by_id(topic_id) else { return ErrorCode::UNKNOWN_TOPIC_ID };
    let Some(partition) = changes.partition(topic, index) else { return ErrorCode::UNKNOWN_TOPIC_OR_PARTITION };
    if !partition.replicas.contains(&broker.broker_id) {
        return ErrorCode::NOT_LEADER_OR_FOLLOWER;
    }
    if changes.record_count() >= METADATA_CHANGE_RECORDS_MAX {
        return ErrorCode::POLICY_VIOLATION;
    }
    let mut change = changes.begin(topic, index, &partition);
    change.directories.push((broker.broker_id, directory));
    let is_replaced = is_log_replaced(broker, &partition, directory);
    let is_sole = partition.replicas.len() == 1;
    change.lost.extend((is_replaced && !is_sole).then_some(broker.broker_id));
    changes.finish(change);
    // A sole replica leads with whatever it has. An election sees a directory only after its record.
    if is_replaced
        && is_sole
        && let Some(moved) = changes.partition(topic, index)
    {
        changes.finish(changes.begin(topic, index, &moved));
    }
    ErrorCode::NONE
}

/// Whether a replica comes back from a lost directory into another one, and so with another log. That no longer
/// matters once a leader has found it in sync.
fn is_log_replaced(broker: &BrokerRegistration, partition: &Partition, target: Uuid) -> bool {
    let mut assigned = partition.replicas.iter().zip(&partition.directories);
    sends_reports(broker)
        && is_online(broker, target)
        && assigned.any(|(id, directory)| *id == broker.broker_id && !is_online(broker, *directory))
        && !(partition.leader.is_some() && partition.isr.contains(&broker.broker_id))
}
