//! The start of a broker that shares the controller's process and is the only broker of its cluster.
//!
//! Nobody else could lead its partitions, so it keeps them over a restart. Kafka's rule would write two records for
//! each partition, and the broker would replace a file for each.

use corelane_core::base::{NodeId, PartitionIndex, TopicId};
use corelane_core::config::BrokerConfig;
use corelane_core::metadata::{BrokerRegistration, MetadataImage, MetadataRecord, Partition, directory};
use corelane_core::protocol::records::PartitionChangeRecord;
use corelane_core::replication::PartitionKey;

use super::tiering::may_have_remote_segments;

/// Whether that broker runs in the controller's process.
pub(super) fn is_own_broker(config: &BrokerConfig, id: NodeId) -> bool {
    config.is_broker && config.node_id == id
}

/// Whether no other broker is registered.
pub(super) fn is_only_broker(image: &MetadataImage, id: NodeId) -> bool {
    image.brokers.keys().all(|other| *other == id)
}

/// The changes of partitions that come before the broker's registration.
///
/// The broker becomes the leader of its leaderless partitions, which is how Kafka leaves them at shutdown. After an
/// unclean shutdown it also bumps the leader epoch of the partitions that it led. Otherwise a consumer that read
/// records which were lost from the page cache would not notice that their offsets are reused.
///
/// A tiered partition gets a new epoch at every start. Its folder may have come from a backup, and remote segments with
/// the same epoch and offsets would pass for copies of its next records.
pub(super) fn retake_all(image: &MetadataImage, broker: &BrokerRegistration, is_clean: bool) -> Vec<MetadataRecord> {
    let changes = image.topics().flat_map(|topic| {
        let is_clean = is_clean && !may_have_remote_segments(image, &topic.name);
        topic.partitions().filter_map(move |(index, partition)| retake(topic.id, index, partition, broker, is_clean))
    });
    changes.map(MetadataRecord::from).collect()
}

/// Interrupts the lead of those of the broker's partitions whose logs have become shorter since its clean stop, as
/// after a restore. The new leader epoch shows consumers and share groups that offsets are reused.
pub fn retake_shortened(
    image: &MetadataImage,
    id: NodeId,
    is_shortened: &dyn Fn(&PartitionKey) -> bool,
) -> Vec<MetadataRecord> {
    let mut records = Vec::new();
    for topic in image.topics() {
        for (index, _) in topic.partitions().filter(|(_, partition)| partition.leader == Some(id)) {
            if is_shortened(&PartitionKey { topic: topic.id, index }) {
                let unchanged = PartitionChangeRecord { topic_id: topic.id, partition_id: index, ..Default::default() };
                records.extend(
                    [NodeId::NONE, id].map(|leader| PartitionChangeRecord { leader, ..unchanged.clone() }.into()),
                );
            }
        }
    }
    records
}

fn retake(
    topic_id: TopicId,
    partition_id: PartitionIndex,
    partition: &Partition,
    broker: &BrokerRegistration,
    is_clean: bool,
) -> Option<PartitionChangeRecord> {
    let id = broker.broker_id;
    let replica_index = partition.replicas.iter().position(|replica| *replica == id)?;
    let eligible = &partition.eligible_leader_replicas;
    let may_lead = match partition.leader {
        Some(leader) => leader == id && !is_clean,
        None if !partition.isr.is_empty() => partition.isr.contains(&id),
        None if eligible.iter().any(|other| partition.replicas.contains(other)) => eligible.contains(&id),
        None => partition.last_known_elr.contains(&id),
    };
    let unchanged = PartitionChangeRecord { topic_id, partition_id, ..Default::default() };
    let mut change = unchanged.clone();
    if may_lead {
        change.leader = id;
        if !partition.isr.contains(&id) {
            change.isr = Some(vec![id]);
            change.eligible_leader_replicas = Some(Vec::new());
            change.last_known_elr = Some(Vec::new());
        }
    }
    if let [only] = broker.log_dirs.as_slice()
        && matches!(partition.directories.get(replica_index), Some(&directory::UNASSIGNED | &directory::MIGRATING))
    {
        let mut directories = partition.directories.clone();
        directories.iter_mut().skip(replica_index).take(1).for_each(|directory| *directory = *only);
        change.directories = Some(directories);
    }
    (change != unchanged).then_some(change)
}
