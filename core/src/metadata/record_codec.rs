//! The bytes of one metadata record: a frame of three small integers (frame version, type, version), then the message.
//!
//! Records are written in the versions of `metadata.version` 30 to 33. All versions are read.

use bytes::Bytes;
use corelane_protocol::wire::{DecodeError, EncodeError, Reader, Writer};
use corelane_protocol::{Message, Record, records as schema};

use super::records::MetadataRecord;
use crate::base::ProducerId;

/// The version of the frame; there has never been another.
const FRAME_VERSION: u32 = 1;

/// Why a metadata record cannot be decoded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MetadataRecordError {
    #[error("record frame version {0} is not known, only 1 is")]
    FrameVersion(u32),
    #[error("record type {0} is not known")]
    UnknownType(u32),
    /// The frame or the record is malformed, or has a version that this broker does not know.
    #[error("malformed {0}: {1}")]
    Malformed(&'static str, #[source] DecodeError),
    /// A field has an impossible value.
    #[error("{0}: {1}")]
    Value(&'static str, &'static str),
}

/// Reads one record.
///
/// # Errors
/// The record is malformed, or its type or version is unknown.
pub fn decode_record(value: Bytes) -> Result<MetadataRecord, MetadataRecordError> {
    let mut reader = Reader::new(value);
    let (id, version) = read_frame(&mut reader)?;
    let record = MetadataRecord::read(id, &mut reader, version).ok_or(MetadataRecordError::UnknownType(id))??;
    check_values(&record)?;
    Ok(record)
}

/// Reads the frame of a record: its type and version.
fn read_frame(reader: &mut Reader) -> Result<(u32, i16), MetadataRecordError> {
    let field = |reader: &mut Reader| reader.unsigned_varint().map_err(|e| MetadataRecordError::Malformed("frame", e));
    let frame_version = field(reader)?;
    if frame_version != FRAME_VERSION {
        return Err(MetadataRecordError::FrameVersion(frame_version));
    }
    let id = field(reader)?;
    // A version beyond i16 becomes one that no record has.
    let version = i16::try_from(field(reader)?).unwrap_or(-1);
    Ok((id, version))
}

/// Writes one record, in the version that belongs to `metadata.version` 30 to 33.
///
/// # Errors
/// A text or list is longer than the format can carry. Decisions check that before.
pub fn encode_record(record: &MetadataRecord) -> Result<Bytes, EncodeError> {
    record.write(match record {
        MetadataRecord::RegisterBroker(_) => 4,
        MetadataRecord::Partition(_) | MetadataRecord::PartitionChange(_) => 2,
        // The lowest version that has the changed field, as Kafka's controller writes it.
        MetadataRecord::BrokerRegistrationChange(change) if change.cordoned_log_dirs.is_some() => 3,
        MetadataRecord::BrokerRegistrationChange(change) if !change.log_dirs.is_empty() => 2,
        MetadataRecord::BrokerRegistrationChange(change) if change.in_controlled_shutdown != 0 => 1,
        // The list of a broker whose last directory has failed is empty.
        MetadataRecord::BrokerRegistrationChange(change) if change.fenced == 0 => 2,
        _ => 0,
    })
}

/// Rejects field values that have no meaning.
fn check_values(record: &MetadataRecord) -> Result<(), MetadataRecordError> {
    let (name, fault) = match record {
        MetadataRecord::BrokerRegistrationChange(change) => {
            let fault = match (change.fenced, change.in_controlled_shutdown) {
                (-1..=1, 0 | 1) => return Ok(()),
                (-1..=1, _) => "in_controlled_shutdown is neither 0 nor 1",
                _ => "fenced is none of -1, 0 and 1",
            };
            (schema::BrokerRegistrationChangeRecord::NAME, fault)
        }
        MetadataRecord::ProducerIds(ids) if ids.next_producer_id < ProducerId(0) => {
            (schema::ProducerIdsRecord::NAME, "next_producer_id is negative")
        }
        _ => return Ok(()),
    };
    Err(MetadataRecordError::Value(name, fault))
}

pub(super) fn read<R: Record>(reader: &mut Reader, version: i16) -> Result<R, MetadataRecordError> {
    let malformed = |error| MetadataRecordError::Malformed(R::NAME, error);
    let record = R::decode(reader, version).map_err(malformed)?;
    reader.finish().map_err(malformed)?;
    Ok(record)
}

pub(super) fn write<R: Record>(record: &R, version: i16) -> Result<Bytes, EncodeError> {
    let mut writer = Writer::with_capacity(64);
    writer.unsigned_varint(FRAME_VERSION);
    writer.unsigned_varint(u32::from(R::ID.unsigned_abs()));
    writer.unsigned_varint(u32::from(version.unsigned_abs()));
    record.encode(&mut writer, version)?;
    Ok(writer.into_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::{BrokerEpoch, LeaderEpoch, NodeId, PartitionEpoch, PartitionIndex, Uuid};
    use crate::metadata::{Partition, directory};
    use schema::register_broker_record::{BrokerEndpoint, BrokerFeature};

    fn one_of_each_record() -> Vec<MetadataRecord> {
        let (broker_id, broker_epoch) = (NodeId(3), BrokerEpoch(1 << 40));
        let endpoint =
            BrokerEndpoint { name: "SSL".into(), host: "h\u{f6}st".into(), port: 65_535, security_protocol: 1 };
        let feature =
            BrokerFeature { name: "group.version".into(), min_supported_version: 0, max_supported_version: 1 };
        let (topic_id, partition_id) = (Uuid([9; 16]), PartitionIndex(4));
        let no_change = schema::PartitionChangeRecord { topic_id, partition_id, ..Default::default() };
        let unchanged = schema::BrokerRegistrationChangeRecord { broker_id, broker_epoch, ..Default::default() };
        let config =
            |value| schema::ConfigRecord { resource_type: 32, resource_name: "g".into(), name: "n".into(), value };
        vec![
            schema::RegisterBrokerRecord {
                broker_id,
                is_migrating_zk_broker: true,
                incarnation_id: Uuid([1; 16]),
                broker_epoch,
                end_points: vec![endpoint],
                features: vec![feature],
                rack: Some("r".into()),
                fenced: true,
                in_controlled_shutdown: true,
                log_dirs: vec![Uuid([2; 16]), Uuid([3; 16])],
                cordoned_log_dirs: Some(vec![]),
            }
            .into(),
            schema::RegisterBrokerRecord::default().into(),
            schema::UnregisterBrokerRecord { broker_id, broker_epoch }.into(),
            schema::FenceBrokerRecord { id: broker_id, epoch: broker_epoch }.into(),
            schema::UnfenceBrokerRecord { id: broker_id, epoch: broker_epoch }.into(),
            unchanged.clone().into(),
            schema::BrokerRegistrationChangeRecord { fenced: 1, ..unchanged.clone() }.into(),
            schema::BrokerRegistrationChangeRecord { in_controlled_shutdown: 1, ..unchanged.clone() }.into(),
            schema::BrokerRegistrationChangeRecord { log_dirs: vec![Uuid([2; 16])], ..unchanged.clone() }.into(),
            schema::BrokerRegistrationChangeRecord { fenced: -1, cordoned_log_dirs: Some(vec![]), ..unchanged }.into(),
            schema::RegisterControllerRecord { controller_id: broker_id, ..Default::default() }.into(),
            schema::UnregisterControllerRecord { controller_id: broker_id }.into(),
            MetadataRecord::feature_level("transaction.version", 2),
            MetadataRecord::topic("t", topic_id),
            schema::RemoveTopicRecord { topic_id }.into(),
            schema::PartitionRecord {
                partition_id,
                topic_id,
                replicas: vec![NodeId(1), NodeId(3)],
                isr: vec![NodeId(3)],
                removing_replicas: vec![NodeId(1)],
                adding_replicas: vec![NodeId(4)],
                leader: NodeId(-1),
                leader_recovery_state: 1,
                leader_epoch: LeaderEpoch(7),
                partition_epoch: PartitionEpoch(8),
                directories: vec![Uuid([2; 16]), Uuid::ZERO],
                eligible_leader_replicas: Some(vec![NodeId(5)]),
                last_known_elr: Some(vec![NodeId(6)]),
            }
            .into(),
            no_change.clone().into(),
            schema::PartitionChangeRecord { leader: NodeId(-1), isr: Some(vec![]), ..no_change }.into(),
            config(Some("v".into())).into(),
            config(Some("".into())).into(),
            config(None).into(),
            schema::ProducerIdsRecord { broker_id, broker_epoch, next_producer_id: ProducerId(i64::MAX) }.into(),
            schema::BeginTransactionRecord { name: Some("x".into()) }.into(),
            schema::BeginTransactionRecord { name: None }.into(),
            schema::EndTransactionRecord {}.into(),
            schema::AbortTransactionRecord { reason: Some("y".into()) }.into(),
            schema::ZkMigrationStateRecord { zk_migration_state: 0 }.into(),
            schema::ClearElrRecord { topic_name: "t".into() }.into(),
            schema::UserScramCredentialRecord {
                name: "a".into(),
                mechanism: 1,
                salt: Bytes::from_static(b"\0"),
                stored_key: Bytes::from_static(b"k"),
                server_key: Bytes::new(),
                iterations: 4_096,
            }
            .into(),
            schema::RemoveUserScramCredentialRecord { name: "a".into(), mechanism: 2 }.into(),
            schema::AccessControlEntryRecord {
                id: topic_id,
                resource_type: 2,
                resource_name: "t".into(),
                pattern_type: 4,
                principal: "User:a".into(),
                host: "*".into(),
                operation: 3,
                permission_type: 2,
            }
            .into(),
            schema::RemoveAccessControlEntryRecord { id: topic_id }.into(),
            schema::ClientQuotaRecord {
                entity: vec![schema::client_quota_record::EntityData {
                    entity_type: "user".into(),
                    entity_name: Some("a".into()),
                }],
                key: "producer_byte_rate".into(),
                value: 1.5,
                remove: true,
            }
            .into(),
            schema::DelegationTokenRecord {
                owner: "User:a".into(),
                requester: "User:b".into(),
                renewers: vec!["User:c".into()],
                issue_timestamp: 1,
                max_timestamp: 3,
                expiration_timestamp: 2,
                token_id: "t".into(),
            }
            .into(),
            schema::RemoveDelegationTokenRecord { token_id: "t".into() }.into(),
            schema::NoOpRecord {}.into(),
        ]
    }

    #[test]
    fn every_record_comes_back_and_no_part_of_one_does() {
        for record in one_of_each_record() {
            let bytes = encode_record(&record).unwrap();
            assert_eq!(decode_record(bytes.clone()).as_ref(), Ok(&record));
            for len in 0..bytes.len() {
                assert!(decode_record(bytes.slice(..len)).is_err(), "{record:?} cut to {len}");
            }
        }
    }

    /// Versions from before directories had ids, and markers that no writer sets.
    #[test]
    fn old_versions_and_impossible_values_are_told_apart() {
        let replicas = vec![NodeId(1), NodeId(2)];
        let old = schema::PartitionRecord { replicas, leader: NodeId(1), ..Default::default() };
        let bytes = write(&old, 0).unwrap();
        let Ok(MetadataRecord::Partition(record)) = decode_record(bytes) else { panic!("no partition") };
        assert_eq!(Partition::from(&record).directories, [directory::MIGRATING; 2]);

        let strange = schema::BrokerRegistrationChangeRecord { fenced: 5, ..Default::default() };
        assert!(matches!(decode_record(write(&strange, 0).unwrap()), Err(MetadataRecordError::Value(..))));
        let negative = schema::ProducerIdsRecord { next_producer_id: ProducerId(-1), ..Default::default() };
        assert!(matches!(decode_record(write(&negative, 0).unwrap()), Err(MetadataRecordError::Value(..))));
    }
}
