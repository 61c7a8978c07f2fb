//! The records of the metadata log, as the schema has them.
//!
//! `apply` defines their effect on an image, and `record_codec` their frame.

use bytes::Bytes;
use corelane_protocol::wire::{EncodeError, Reader};
use corelane_protocol::{KafkaString, Record, records as schema};

use super::image::{ConfigResource, Partition};
use super::record_codec::{MetadataRecordError, read, write};
use crate::base::{BrokerEpoch, NodeId, PartitionIndex, TopicId};

macro_rules! metadata_records {
    ($($(#[$about:meta])* $name:ident($record:ident);)*) => {
        /// One change of the cluster.
        #[derive(Clone, Debug, PartialEq)]
        pub enum MetadataRecord {
            $($(#[$about])* $name(schema::$record),)*
        }

        $(impl From<schema::$record> for MetadataRecord {
            fn from(record: schema::$record) -> Self {
                Self::$name(record)
            }
        })*

        impl MetadataRecord {
            /// Reads a record of the type `id`; `None` if there is none here.
            pub(super) fn read(
                id: u32,
                reader: &mut Reader,
                version: i16,
            ) -> Option<Result<Self, MetadataRecordError>> {
                match i16::try_from(id).ok()? {
                    $(schema::$record::ID => Some(read(reader, version).map(Self::$name)),)*
                    _ => None,
                }
            }

            /// Writes the record in that version.
            pub(super) fn write(&self, version: i16) -> Result<Bytes, EncodeError> {
                match self {
                    $(Self::$name(record) => write(record, version),)*
                }
            }
        }
    };
}

metadata_records! {
    /// A broker joined, or came back as another process.
    RegisterBroker(RegisterBrokerRecord);
    /// A broker left for good.
    UnregisterBroker(UnregisterBrokerRecord);
    /// A topic exists from here on; its partitions follow.
    Topic(TopicRecord);
    /// A partition exists from here on.
    Partition(PartitionRecord);
    /// A setting has this value, or with null its default again.
    Config(ConfigRecord);
    /// A partition changed. Null fields, the leader −2 and the recovery state −1 mean "unchanged". Any other leader
    /// bumps the leader epoch, even if it is the same as before.
    PartitionChange(PartitionChangeRecord);
    /// A broker must not lead; the form before 3.3.
    FenceBroker(FenceBrokerRecord);
    /// A broker may lead; the form before 3.3.
    UnfenceBroker(UnfenceBrokerRecord);
    /// A topic is gone with all its partitions and settings.
    RemoveTopic(RemoveTopicRecord);
    /// A feature has another finalized level; 0 takes it off the list.
    FeatureLevel(FeatureLevelRecord);
    /// All producer ids below this are given out in blocks.
    ProducerIds(ProducerIdsRecord);
    /// A broker's state changed. `fenced` is 1 for yes, −1 for no, 0 for unchanged. There is no way back from a
    /// controlled shutdown but another registration.
    BrokerRegistrationChange(BrokerRegistrationChangeRecord);
    /// No change. Kafka's controller writes it to show that it is alive.
    NoOp(NoOpRecord);
    /// How far a migration from ZooKeeper is; Kafka 4 writes none.
    ZkMigrationState(ZkMigrationStateRecord);
    /// The records up to the end of the transaction count together or not at all (KIP-868).
    BeginTransaction(BeginTransactionRecord);
    /// The open transaction counts.
    EndTransaction(EndTransactionRecord);
    /// The open transaction does not count.
    AbortTransaction(AbortTransactionRecord);
    /// A user may log in by SCRAM with this credential.
    UserScramCredential(UserScramCredentialRecord);
    /// A user has no such credential any more.
    RemoveUserScramCredential(RemoveUserScramCredentialRecord);
    /// A client, or several, have this quota, or no longer have it.
    ClientQuota(ClientQuotaRecord);
    /// A controller registered, or came back as another process.
    RegisterController(RegisterControllerRecord);
    /// A controller left for good (Kafka 4.4).
    UnregisterController(UnregisterControllerRecord);
    /// A delegation token was created, or its expiry changed.
    DelegationToken(DelegationTokenRecord);
    /// A delegation token is gone.
    RemoveDelegationToken(RemoveDelegationTokenRecord);
    /// An access control list entry is there.
    AccessControlEntry(AccessControlEntryRecord);
    /// An access control list entry is gone.
    RemoveAccessControlEntry(RemoveAccessControlEntryRecord);
    /// Clears the eligible leader replicas of one topic, or of all topics if the name is empty.
    ClearElr(ClearElrRecord);
}

impl MetadataRecord {
    /// A topic exists.
    #[must_use]
    pub fn topic(name: &str, topic_id: TopicId) -> Self {
        schema::TopicRecord { name: KafkaString::copied(name), topic_id }.into()
    }

    /// A partition exists.
    #[must_use]
    pub fn partition(topic_id: TopicId, index: PartitionIndex, partition: Partition) -> Self {
        partition.into_record(topic_id, index).into()
    }

    /// A setting has this value, or with `None` its default again.
    #[must_use]
    pub fn config(resource: &ConfigResource, name: &str, value: Option<&str>) -> Self {
        let record = schema::ConfigRecord {
            resource_type: resource.kind.0,
            resource_name: KafkaString::copied(&resource.name),
            name: KafkaString::copied(name),
            value: value.map(KafkaString::copied),
        };
        record.into()
    }

    /// A feature has this finalized level.
    #[must_use]
    pub fn feature_level(name: &str, feature_level: i16) -> Self {
        schema::FeatureLevelRecord { name: KafkaString::copied(name), feature_level }.into()
    }
}

/// One incarnation of a broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BrokerId {
    pub id: NodeId,
    /// Epoch of its registration.
    pub broker_epoch: BrokerEpoch,
}
