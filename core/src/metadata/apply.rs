//! Applies metadata records to an image.
//!
//! A log that Kafka or Corelane wrote never has a record that contradicts earlier ones. A contradiction therefore means
//! damage or a foreign log, and is an error.

use std::sync::Arc;

use corelane_protocol::KafkaString;
use corelane_protocol::records::{
    BrokerRegistrationChangeRecord, PartitionChangeRecord, PartitionRecord, RegisterControllerRecord,
};

use super::broker::{METADATA_VERSION, METADATA_VERSION_WITH_ADDRESS_RANGES};
use super::image::{
    BrokerEpoch, BrokerRegistration, ConfigResource, ConfigResourceKind, MetadataImage, Partition, PartitionEpoch,
    Topic, directory,
};
use super::records::{BrokerId, MetadataRecord};
use super::topic_name::{TopicNameError, check_topic_name};
use super::totals::Totals;
use crate::base::{LeaderEpoch, NodeId, PartitionIndex, TopicId, Uuid};
use crate::quota::UnknownEntityType;
use crate::security::acl::Acl;

/// Why a record does not fit the image before it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ApplyError {
    #[error(transparent)]
    TopicName(TopicNameError),
    /// The name or the id is already in use.
    #[error("topic {0} is created twice")]
    TopicExists(String),
    #[error("there is no topic with id {0}")]
    UnknownTopic(TopicId),
    #[error("topic {0} has no partition {1}")]
    UnknownPartition(TopicId, PartitionIndex),
    #[error("partition {1} of topic {0} is created twice")]
    PartitionExists(TopicId, PartitionIndex),
    #[error("topic {0} cannot have a partition {1}")]
    NegativePartition(TopicId, PartitionIndex),
    #[error("partition {1} of topic {0} has not one directory for each replica")]
    DirectoriesMismatch(TopicId, PartitionIndex),
    #[error("broker {0} is not registered")]
    UnknownBroker(NodeId),
    #[error("broker {} has epoch {}, not {}", .named.id, .registered.0, .named.broker_epoch.0)]
    StaleBroker { named: BrokerId, registered: BrokerEpoch },
    #[error("there is no ACL with id {0}")]
    UnknownAcl(Uuid),
    #[error(transparent)]
    QuotaEntity(UnknownEntityType),
    /// A transaction marker is out of order. `Replay` pairs the markers; an image alone has no transactions.
    #[error("{0}")]
    Transaction(&'static str),
}

/// Changes `image` as `record` says. On an error it may be half changed: drop it.
///
/// # Errors
/// The contradiction between the record and the image.
pub fn apply(image: &mut MetadataImage, record: &MetadataRecord) -> Result<(), ApplyError> {
    let before = Totals::addressed_by(record, image);
    change_entries(image, record)?;
    let after = Totals::addressed_by(record, image);
    image.totals.replace(before, after);
    Ok(())
}

fn change_entries(image: &mut MetadataImage, record: &MetadataRecord) -> Result<(), ApplyError> {
    match record {
        MetadataRecord::RegisterBroker(registration) => {
            Arc::make_mut(&mut image.brokers).insert(registration.broker_id, Arc::new(kept(registration)));
        }
        MetadataRecord::UnregisterBroker(broker) => {
            registered(image, broker.broker_id, broker.broker_epoch)?;
            Arc::make_mut(&mut image.brokers).remove(&broker.broker_id);
        }
        MetadataRecord::FenceBroker(broker) => registered(image, broker.id, broker.epoch)?.fenced = true,
        MetadataRecord::UnfenceBroker(broker) => registered(image, broker.id, broker.epoch)?.fenced = false,
        MetadataRecord::BrokerRegistrationChange(change) => change_registration(image, change)?,
        MetadataRecord::FeatureLevel(feature) => {
            let features = Arc::make_mut(&mut image.features);
            match feature.feature_level {
                0 => drop(features.remove(feature.name.as_str())),
                level => drop(features.insert(feature.name.to_string(), level)),
            }
            if feature.name == METADATA_VERSION {
                let has_ranges = feature.feature_level >= METADATA_VERSION_WITH_ADDRESS_RANGES;
                Arc::make_mut(&mut image.acls).has_address_ranges = has_ranges;
            }
        }
        MetadataRecord::Topic(topic) => {
            let (name, id) = (topic.name.as_str(), topic.topic_id);
            check_topic_name(name).map_err(ApplyError::TopicName)?;
            if image.topic(name).is_some() || image.topic_by_id(id).is_some() {
                return Err(ApplyError::TopicExists(name.to_owned()));
            }
            image.insert_topic(id, name);
        }
        MetadataRecord::RemoveTopic(topic) => {
            image.remove_topic(topic.topic_id).ok_or(ApplyError::UnknownTopic(topic.topic_id))?;
        }
        MetadataRecord::Partition(partition) => add_partition(image, partition)?,
        MetadataRecord::PartitionChange(change) => change_partition(image, change)?,
        MetadataRecord::Config(config) => {
            let kind = ConfigResourceKind(config.resource_type);
            let resource = ConfigResource { kind, name: config.resource_name.to_string() };
            image.set_config(&resource, &config.name, config.value.as_deref());
        }
        MetadataRecord::ProducerIds(ids) => image.next_producer_id = ids.next_producer_id,
        MetadataRecord::ClearElr(cleared) => clear_elr(image, &cleared.topic_name),
        MetadataRecord::UserScramCredential(record) => image.set_scram_credential(record),
        MetadataRecord::RemoveUserScramCredential(record) => image.remove_scram_credential(record),
        MetadataRecord::ClientQuota(record) => image.change_client_quota(record).map_err(ApplyError::QuotaEntity)?,
        MetadataRecord::DelegationToken(token) => image.set_delegation_token(token),
        MetadataRecord::RemoveDelegationToken(token) => image.remove_delegation_token(token),
        MetadataRecord::AccessControlEntry(entry) => {
            Arc::make_mut(&mut image.acls).insert(entry.id, Acl::of_record(entry));
        }
        MetadataRecord::RemoveAccessControlEntry(entry) => {
            Arc::make_mut(&mut image.acls).remove(entry.id).ok_or(ApplyError::UnknownAcl(entry.id))?;
        }
        MetadataRecord::RegisterController(controller) => {
            image.controllers.insert_cow(controller.controller_id, Arc::new(kept_controller(controller)));
        }
        // The id may be unknown, because snapshots of old format versions leave controllers out.
        MetadataRecord::UnregisterController(gone) => drop(image.controllers.remove_cow(&gone.controller_id)),
        MetadataRecord::ZkMigrationState(_) | MetadataRecord::NoOp(_) => {}
        MetadataRecord::BeginTransaction(_) => {
            return Err(ApplyError::Transaction("a transaction begins in another"));
        }
        MetadataRecord::EndTransaction(_) => {
            return Err(ApplyError::Transaction("no transaction is open to be ended"));
        }
        MetadataRecord::AbortTransaction(_) => {
            return Err(ApplyError::Transaction("no transaction is open to be aborted"));
        }
    }
    Ok(())
}

/// A deep copy. Decoded strings would keep their whole batch in memory.
fn kept(registration: &BrokerRegistration) -> BrokerRegistration {
    let mut kept = registration.clone();
    let endpoints = kept.end_points.iter_mut().flat_map(|endpoint| [&mut endpoint.name, &mut endpoint.host]);
    let features = kept.features.iter_mut().map(|feature| &mut feature.name);
    for text in endpoints.chain(features).chain(&mut kept.rack) {
        *text = KafkaString::copied(text);
    }
    kept
}

/// A deep copy, as of a broker.
fn kept_controller(registration: &RegisterControllerRecord) -> RegisterControllerRecord {
    let mut kept = registration.clone();
    let endpoints = kept.end_points.iter_mut().flat_map(|endpoint| [&mut endpoint.name, &mut endpoint.host]);
    for text in endpoints.chain(kept.features.iter_mut().map(|feature| &mut feature.name)) {
        *text = KafkaString::copied(text);
    }
    kept
}

fn registered(
    image: &mut MetadataImage,
    id: NodeId,
    broker_epoch: BrokerEpoch,
) -> Result<&mut BrokerRegistration, ApplyError> {
    let registration = Arc::make_mut(&mut image.brokers).get_mut(&id).ok_or(ApplyError::UnknownBroker(id))?;
    if registration.broker_epoch != broker_epoch {
        let named = BrokerId { id, broker_epoch };
        return Err(ApplyError::StaleBroker { named, registered: registration.broker_epoch });
    }
    Ok(Arc::make_mut(registration))
}

fn change_registration(image: &mut MetadataImage, change: &BrokerRegistrationChangeRecord) -> Result<(), ApplyError> {
    let registration = registered(image, change.broker_id, change.broker_epoch)?;
    if change.fenced != 0 {
        registration.fenced = change.fenced > 0;
    }
    registration.in_controlled_shutdown |= change.in_controlled_shutdown > 0;
    // An empty list means that the field is absent: a broker always has a directory.
    if !change.log_dirs.is_empty() {
        registration.log_dirs.clone_from(&change.log_dirs);
    }
    if change.cordoned_log_dirs.is_some() {
        registration.cordoned_log_dirs.clone_from(&change.cordoned_log_dirs);
    }
    Ok(())
}

fn add_partition(image: &mut MetadataImage, record: &PartitionRecord) -> Result<(), ApplyError> {
    let topic_id = record.topic_id;
    let index = record.partition_id;
    let partition = Partition::from(record);
    if index.0 < 0 {
        return Err(ApplyError::NegativePartition(topic_id, index));
    }
    if partition.directories.len() != partition.replicas.len() {
        return Err(ApplyError::DirectoriesMismatch(topic_id, index));
    }
    match image.insert_partition(topic_id, index, partition) {
        Some(true) => Ok(()),
        Some(false) => Err(ApplyError::PartitionExists(topic_id, index)),
        None => Err(ApplyError::UnknownTopic(topic_id)),
    }
}

/// The values that mean "unchanged" in a PartitionChangeRecord.
const LEADER_UNCHANGED: NodeId = NodeId(-2);
const RECOVERY_STATE_UNCHANGED: i8 = -1;

fn change_partition(image: &mut MetadataImage, change: &PartitionChangeRecord) -> Result<(), ApplyError> {
    if image.topic_by_id(change.topic_id).is_none() {
        return Err(ApplyError::UnknownTopic(change.topic_id));
    }
    let partition = image
        .partition_mut(change.topic_id, change.partition_id)
        .ok_or(ApplyError::UnknownPartition(change.topic_id, change.partition_id))?;
    if change.leader != LEADER_UNCHANGED {
        partition.leader = Some(change.leader).filter(|leader| *leader >= NodeId(0));
        partition.leader_epoch = LeaderEpoch(partition.leader_epoch.0.wrapping_add(1));
    }
    partition.partition_epoch = PartitionEpoch(partition.partition_epoch.0.wrapping_add(1));
    for (field, new) in [
        (&mut partition.isr, &change.isr),
        (&mut partition.replicas, &change.replicas),
        (&mut partition.removing_replicas, &change.removing_replicas),
        (&mut partition.adding_replicas, &change.adding_replicas),
        (&mut partition.eligible_leader_replicas, &change.eligible_leader_replicas),
        (&mut partition.last_known_elr, &change.last_known_elr),
    ] {
        if let Some(new) = new {
            field.clone_from(new);
        }
    }
    if let Some(directories) = &change.directories {
        partition.directories.clone_from(directories);
    }
    if change.leader_recovery_state != RECOVERY_STATE_UNCHANGED {
        partition.leader_recovery_state = change.leader_recovery_state;
    }
    if change.replicas.is_some() && change.directories.is_none() {
        partition.directories.resize(partition.replicas.len(), directory::MIGRATING);
    }
    if partition.directories.len() != partition.replicas.len() {
        return Err(ApplyError::DirectoriesMismatch(change.topic_id, change.partition_id));
    }
    Ok(())
}

fn clear_elr(image: &mut MetadataImage, topic: &str) {
    for (id, index) in partitions_with_elr(image, topic) {
        if let Some(partition) = image.partition_mut(id, index) {
            // Bump the epoch as for any other change, because leaders send it with their requests.
            partition.partition_epoch = PartitionEpoch(partition.partition_epoch.0.wrapping_add(1));
            partition.eligible_leader_replicas.clear();
            partition.last_known_elr.clear();
        }
    }
}

/// The partitions that [`MetadataRecord::ClearElr`] changes: of one topic, or of all if the name is empty.
pub(super) fn partitions_with_elr(image: &MetadataImage, topic: &str) -> Vec<(TopicId, PartitionIndex)> {
    let has_elr =
        |partition: &Partition| !partition.eligible_leader_replicas.is_empty() || !partition.last_known_elr.is_empty();
    let of_topic = |topic: &Arc<Topic>| {
        let indexes = topic.partitions().filter(|(_, partition)| has_elr(partition)).map(|(index, _)| index);
        indexes.map(|index| (topic.id, index)).collect::<Vec<_>>()
    };
    match topic {
        "" => image.topics().flat_map(of_topic).collect(),
        name => image.topic(name).map(of_topic).unwrap_or_default(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::{decode_record, image_records};
    use crate::protocol::records::ClearElrRecord;

    #[test]
    fn a_controller_has_one_registration_until_it_is_unregistered() {
        let controller = |id, run| RegisterControllerRecord {
            controller_id: NodeId(id),
            incarnation_id: Uuid([run; 16]),
            ..Default::default()
        };
        let mut image = MetadataImage::default();
        for registration in [controller(1, 1), controller(2, 1), controller(1, 2)] {
            apply(&mut image, &registration.into()).unwrap();
        }
        assert!(image.controllers().eq(&[controller(1, 2), controller(2, 1)]));
        let mut copy = MetadataImage::default();
        image_records(&image).for_each(|record| apply(&mut copy, &record).unwrap());
        assert_eq!(copy, image, "a snapshot has them");

        // As Kafka 4.4.0 writes it for controller 1.
        let unregistered = decode_record(bytes::Bytes::from_static(&[1, 29, 0, 0, 0, 0, 1, 0])).unwrap();
        for _ in 0..2 {
            apply(&mut image, &unregistered).unwrap();
            assert!(image.controllers().eq(&[controller(2, 1)]));
        }
    }

    #[test]
    fn clearing_eligible_leaders_is_a_change_of_their_partitions() {
        let (id, name) = (Uuid([1; 16]), "t");
        let with_elr = Partition { eligible_leader_replicas: vec![NodeId(2)], ..Default::default() };
        let mut image = MetadataImage::default();
        for record in [
            MetadataRecord::topic(name, id),
            MetadataRecord::partition(id, PartitionIndex(0), with_elr),
            MetadataRecord::partition(id, PartitionIndex(1), Partition::default()),
            ClearElrRecord { topic_name: name.into() }.into(),
        ] {
            apply(&mut image, &record).unwrap();
        }
        let topic = image.topic(name).unwrap();
        let epochs = topic.partitions().map(|(_, partition)| partition.partition_epoch.0);
        assert_eq!(epochs.collect::<Vec<_>>(), [1, 0]);
        assert!(topic.partitions().all(|(_, partition)| partition.eligible_leader_replicas.is_empty()));
    }
}
