//! Formats metadata records for the dump. Names are shorter than the schema's, and absent values appear as `None`.

use std::fmt;

use corelane_core::base::{BrokerEpoch, NodeId};
use corelane_core::metadata::{BrokerId, ConfigResource, ConfigResourceKind, MetadataRecord, Partition};
use corelane_core::protocol::records::{PartitionChangeRecord, RegisterBrokerRecord, RegisterControllerRecord};
use corelane_core::security::acl::Acl;

/// Text that is shown without quotes.
struct Text(String);

impl fmt::Debug for Text {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// `Name { field: value }`
macro_rules! text {
    ($name:ident { $($field:ident: $value:expr),* $(,)? }) => {
        Text(format!(
            "{} {{ {} }}",
            stringify!($name),
            [$(format!("{}: {:?}", stringify!($field), $value)),*].join(", "),
        ))
    };
}

macro_rules! endpoints {
    ($endpoints:expr) => {{
        let each = $endpoints.iter();
        each.map(|endpoint| {
            text!(Endpoint {
                name: endpoint.name,
                host: endpoint.host,
                port: endpoint.port,
                security_protocol: endpoint.security_protocol,
            })
        })
        .collect::<Vec<_>>()
    }};
}

macro_rules! features {
    ($features:expr) => {{
        let each = $features.iter();
        each.map(|feature| {
            text!(SupportedFeature {
                name: feature.name,
                min_level: feature.min_supported_version,
                max_level: feature.max_supported_version,
            })
        })
        .collect::<Vec<_>>()
    }};
}

pub(super) fn explain(record: &MetadataRecord) -> String {
    let text = match record {
        MetadataRecord::RegisterBroker(broker) => Text(format!("RegisterBroker({:?})", registration(broker))),
        MetadataRecord::UnregisterBroker(broker) => {
            Text(format!("UnregisterBroker({:?})", broker_id(broker.broker_id, broker.broker_epoch)))
        }
        MetadataRecord::FenceBroker(broker) => Text(format!("FenceBroker({:?})", broker_id(broker.id, broker.epoch))),
        MetadataRecord::UnfenceBroker(broker) => {
            Text(format!("UnfenceBroker({:?})", broker_id(broker.id, broker.epoch)))
        }
        MetadataRecord::BrokerRegistrationChange(change) => {
            let change = text!(BrokerRegistrationChange {
                broker: broker_id(change.broker_id, change.broker_epoch),
                fenced: (change.fenced != 0).then_some(change.fenced > 0),
                in_controlled_shutdown: change.in_controlled_shutdown > 0,
                log_dirs: Some(&change.log_dirs).filter(|ids| !ids.is_empty()),
                cordoned_log_dirs: change.cordoned_log_dirs,
            });
            Text(format!("BrokerRegistrationChange({change:?})"))
        }
        MetadataRecord::RegisterController(controller) => {
            Text(format!("RegisterController({:?})", controller_registration(controller)))
        }
        MetadataRecord::UnregisterController(controller) => {
            text!(UnregisterController { id: controller.controller_id })
        }
        MetadataRecord::FeatureLevel(feature) => {
            text!(FeatureLevel { name: feature.name, level: feature.feature_level })
        }
        MetadataRecord::Topic(topic) => text!(Topic { name: topic.name, id: topic.topic_id }),
        MetadataRecord::RemoveTopic(topic) => text!(RemoveTopic { id: topic.topic_id }),
        MetadataRecord::Partition(record) => text!(Partition {
            topic_id: record.topic_id,
            index: record.partition_id,
            partition: Partition::from(record),
        }),
        MetadataRecord::PartitionChange(change) => Text(format!("PartitionChange({:?})", partition_change(change))),
        MetadataRecord::Config(config) => {
            let (kind, name) = (ConfigResourceKind(config.resource_type), config.resource_name.to_string());
            text!(Config { resource: ConfigResource { kind, name }, name: config.name, value: config.value })
        }
        MetadataRecord::ProducerIds(ids) => {
            let broker = broker_id(ids.broker_id, ids.broker_epoch);
            text!(ProducerIds { broker: broker, next_producer_id: ids.next_producer_id })
        }
        MetadataRecord::BeginTransaction(begin) => text!(BeginTransaction { name: begin.name }),
        MetadataRecord::EndTransaction(_) => Text("EndTransaction".to_owned()),
        MetadataRecord::AbortTransaction(abort) => text!(AbortTransaction { reason: abort.reason }),
        MetadataRecord::ZkMigrationState(state) => text!(ZkMigrationState { state: state.zk_migration_state }),
        MetadataRecord::AccessControlEntry(entry) => {
            text!(AccessControlEntry { id: entry.id, acl: Text(Acl::of_record(entry).to_string()) })
        }
        MetadataRecord::RemoveAccessControlEntry(entry) => text!(RemoveAccessControlEntry { id: entry.id }),
        MetadataRecord::ClearElr(cleared) => text!(ClearElr { topic: cleared.topic_name }),
        // The credential's keys are omitted, because they would help to guess the password.
        MetadataRecord::UserScramCredential(credential) => text!(UserScramCredential {
            user: credential.name,
            mechanism: credential.mechanism,
            iterations: credential.iterations,
        }),
        MetadataRecord::RemoveUserScramCredential(credential) => {
            text!(RemoveUserScramCredential { user: credential.name, mechanism: credential.mechanism })
        }
        MetadataRecord::ClientQuota(quota) => {
            text!(ClientQuota { entity: quota.entity, key: quota.key, value: quota.value, remove: quota.remove })
        }
        MetadataRecord::DelegationToken(token) => {
            text!(DelegationToken { id: token.token_id, owner: token.owner, expires_at: token.expiration_timestamp })
        }
        MetadataRecord::RemoveDelegationToken(token) => text!(RemoveDelegationToken { id: token.token_id }),
        MetadataRecord::NoOp(_) => Text("NoOp".to_owned()),
    };
    text.0
}

fn broker_id(id: NodeId, broker_epoch: BrokerEpoch) -> BrokerId {
    BrokerId { id, broker_epoch }
}

fn registration(broker: &RegisterBrokerRecord) -> Text {
    text!(BrokerRegistration {
        id: broker.broker_id,
        incarnation_id: broker.incarnation_id,
        broker_epoch: broker.broker_epoch,
        endpoints: endpoints!(broker.end_points),
        features: features!(broker.features),
        rack: broker.rack,
        fenced: broker.fenced,
        in_controlled_shutdown: broker.in_controlled_shutdown,
        log_dirs: broker.log_dirs,
        cordoned_log_dirs: broker.cordoned_log_dirs,
    })
}

fn controller_registration(controller: &RegisterControllerRecord) -> Text {
    text!(ControllerRegistration {
        id: controller.controller_id,
        incarnation_id: controller.incarnation_id,
        zk_migration_ready: controller.zk_migration_ready,
        endpoints: endpoints!(controller.end_points),
        features: features!(controller.features),
    })
}

fn partition_change(change: &PartitionChangeRecord) -> Text {
    text!(PartitionChange {
        topic_id: change.topic_id,
        index: change.partition_id,
        leader: (change.leader != NodeId(-2)).then(|| Some(change.leader).filter(|leader| *leader >= NodeId(0))),
        isr: change.isr,
        replicas: change.replicas,
        directories: change.directories,
        removing_replicas: change.removing_replicas,
        adding_replicas: change.adding_replicas,
        eligible_leader_replicas: change.eligible_leader_replicas,
        last_known_elr: change.last_known_elr,
        leader_recovery_state: Some(change.leader_recovery_state).filter(|state| *state != -1),
    })
}

#[cfg(test)]
mod tests {
    use corelane_core::metadata::decode_record;

    /// Each line has the bytes of a record and its text.
    const RECORDS: &str = include_str!("metadata_records.txt");

    #[test]
    fn the_text_of_a_record_stays_as_it_is() {
        for line in RECORDS.lines() {
            let (hex, text) = line.split_once(' ').expect("bytes and text");
            let byte = |at| u8::from_str_radix(&hex[at..at + 2], 16).expect("hexadecimal");
            let record = decode_record((0..hex.len()).step_by(2).map(byte).collect()).expect("a record");
            assert_eq!(super::explain(&record), text);
        }
    }
}
