//! Formats records of internal topics as JSON, as Kafka's formatters do.

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use corelane_core::base::Uuid;
use corelane_core::protocol::records::{
    GroupMetadataKey, GroupMetadataValue, LegacyOffsetCommitKey, OffsetCommitKey, OffsetCommitValue, ShareSnapshotKey,
    ShareUpdateKey, TransactionLogKey, TransactionLogValue,
};
use corelane_core::protocol::wire::Reader;
use corelane_core::protocol::{Message, Record as _};
use corelane_core::record::Record;
use serde::Serialize;

use super::error::FormatterError;
use super::share_state;

/// The kind of record to print. Other kinds are skipped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum InternalTopic {
    /// Offsets, of `__consumer_offsets`.
    Offsets,
    /// Classic groups, of `__consumer_offsets`.
    Groups,
    /// Transactional ids, of `__transaction_state`.
    Transactions,
    /// Share partitions, of `__share_group_state`.
    ShareState,
}

#[derive(Serialize)]
struct Line<K: Serialize, V: Serialize> {
    key: Key<K>,
    value: Option<Value<V>>,
}

#[derive(Serialize)]
struct Key<K: Serialize> {
    r#type: i16,
    data: K,
}

#[derive(Serialize)]
struct Value<V: Serialize> {
    version: i16,
    data: V,
}

impl InternalTopic {
    /// Returns a record as JSON, or `None` if it is of another kind.
    pub(crate) fn explain(self, record: &Record<'_>) -> Result<Option<String>, FormatterError> {
        let Some(key) = record.key else { return Ok(None) };
        let mut key = Reader::new(Bytes::copy_from_slice(key));
        let kind = key.i16().map_err(|source| FormatterError::Malformed { part: "key", source })?;
        match (self, kind) {
            (Self::Offsets, LegacyOffsetCommitKey::ID | OffsetCommitKey::ID) => {
                let OffsetCommitKey { group, topic, partition } = decode(&mut key, 0, "key")?;
                let data = OffsetKey { group: &group, topic: &topic, partition };
                json(kind, data, record, |version, value: OffsetCommitValue| OffsetValue {
                    offset: value.offset,
                    leader_epoch: (version >= 3).then_some(value.leader_epoch),
                    metadata: value.metadata.to_string(),
                    commit_timestamp: value.commit_timestamp,
                    expire_timestamp: (version == 1).then_some(value.expire_timestamp),
                    topic_id: Some(value.topic_id).filter(|id| *id != Uuid::ZERO).map(|id| id.to_string()),
                })
            }
            (Self::Groups, GroupMetadataKey::ID) => {
                let GroupMetadataKey { group } = decode(&mut key, 0, "key")?;
                json(kind, GroupKey { group: &group }, record, group_value)
            }
            (Self::Transactions, TransactionLogKey::ID) => {
                let TransactionLogKey { transactional_id } = decode(&mut key, 0, "key")?;
                json(kind, TransactionKey { transactional_id: &transactional_id }, record, transaction_value)
            }
            (Self::ShareState, ShareSnapshotKey::ID) => {
                json(kind, share_state::key(&decode(&mut key, 0, "key")?), record, |_, it| share_state::snapshot(&it))
            }
            (Self::ShareState, ShareUpdateKey::ID) => {
                json(kind, share_state::key(&decode(&mut key, 0, "key")?), record, |_, it| share_state::update(&it))
            }
            _ => Ok(None),
        }
    }
}

fn decode<M: Message>(reader: &mut Reader, version: i16, part: &'static str) -> Result<M, FormatterError> {
    M::decode(reader, version).map_err(|source| FormatterError::Malformed { part, source })
}

fn json<M: Message, V: Serialize>(
    kind: i16,
    key: impl Serialize,
    record: &Record<'_>,
    explain: impl Fn(i16, M) -> V,
) -> Result<Option<String>, FormatterError> {
    let value = match record.value {
        None => None,
        Some(bytes) => {
            let mut reader = Reader::new(Bytes::copy_from_slice(bytes));
            let version = reader.i16().map_err(|source| FormatterError::Malformed { part: "value", source })?;
            if !M::VERSIONS.contains(&version) {
                return Err(FormatterError::UnknownVersion(version));
            }
            Some(Value { version, data: explain(version, decode(&mut reader, version, "value")?) })
        }
    };
    let line = Line { key: Key { r#type: kind, data: key }, value };
    Ok(Some(serde_json::to_string(&line)?))
}

#[derive(Serialize)]
struct OffsetKey<'a> {
    group: &'a str,
    topic: &'a str,
    partition: i32,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct OffsetValue {
    offset: i64,
    #[serde(skip_serializing_if = "Option::is_none")]
    leader_epoch: Option<i32>,
    metadata: String,
    commit_timestamp: i64,
    #[serde(skip_serializing_if = "Option::is_none")]
    expire_timestamp: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    topic_id: Option<String>,
}

#[derive(Serialize)]
struct GroupKey<'a> {
    group: &'a str,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct GroupValue {
    protocol_type: String,
    generation: i32,
    protocol: Option<String>,
    leader: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    current_state_timestamp: Option<i64>,
    members: Vec<MemberValue>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct MemberValue {
    member_id: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    group_instance_id: Option<Option<String>>,
    client_id: String,
    client_host: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    rebalance_timeout: Option<i32>,
    session_timeout: i32,
    subscription: String,
    assignment: String,
}

fn group_value(version: i16, value: GroupMetadataValue) -> GroupValue {
    let text = |text: Option<corelane_core::protocol::KafkaString>| text.map(|text| text.to_string());
    GroupValue {
        protocol_type: value.protocol_type.to_string(),
        generation: value.generation,
        protocol: text(value.protocol),
        leader: text(value.leader),
        current_state_timestamp: (version >= 2).then_some(value.current_state_timestamp),
        members: value
            .members
            .into_iter()
            .map(|member| MemberValue {
                member_id: member.member_id.to_string(),
                group_instance_id: (version >= 3).then(|| text(member.group_instance_id)),
                client_id: member.client_id.to_string(),
                client_host: member.client_host.to_string(),
                rebalance_timeout: (version >= 1).then_some(member.rebalance_timeout),
                session_timeout: member.session_timeout,
                subscription: BASE64.encode(&member.subscription),
                assignment: BASE64.encode(&member.assignment),
            })
            .collect(),
    }
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct TransactionKey<'a> {
    transactional_id: &'a str,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct TransactionValue {
    producer_id: i64,
    #[serde(skip_serializing_if = "Option::is_none")]
    previous_producer_id: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    next_producer_id: Option<i64>,
    producer_epoch: i16,
    #[serde(skip_serializing_if = "Option::is_none")]
    next_producer_epoch: Option<i16>,
    transaction_timeout_ms: i32,
    transaction_status: i8,
    transaction_partitions: Option<Vec<TransactionTopic>>,
    transaction_last_update_timestamp_ms: i64,
    transaction_start_timestamp_ms: i64,
    #[serde(skip_serializing_if = "Option::is_none")]
    client_transaction_version: Option<i16>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct TransactionTopic {
    topic: String,
    partition_ids: Vec<i32>,
}

fn transaction_value(_: i16, value: TransactionLogValue) -> TransactionValue {
    let topics = value.transaction_partitions.map(|topics| {
        let topics = topics.into_iter();
        topics
            .map(|each| TransactionTopic { topic: each.topic.to_string(), partition_ids: each.partition_ids })
            .collect()
    });
    TransactionValue {
        producer_id: value.producer_id,
        previous_producer_id: Some(value.previous_producer_id).filter(|id| *id != -1),
        next_producer_id: Some(value.next_producer_id).filter(|id| *id != -1),
        producer_epoch: value.producer_epoch,
        next_producer_epoch: Some(value.next_producer_epoch).filter(|epoch| *epoch != -1),
        transaction_timeout_ms: value.transaction_timeout_ms,
        transaction_status: value.transaction_status,
        transaction_partitions: topics,
        transaction_last_update_timestamp_ms: value.transaction_last_update_timestamp_ms,
        transaction_start_timestamp_ms: value.transaction_start_timestamp_ms,
        client_transaction_version: Some(value.client_transaction_version).filter(|version| *version != 0),
    }
}
