//! The records of `__share_group_state`, in Kafka's schemas.

use std::sync::Arc;

use bytes::Bytes;
use corelane_core::base::PartitionIndex;
use corelane_core::protocol::records::{ShareSnapshotKey, ShareSnapshotValue, ShareUpdateKey, ShareUpdateValue};
use corelane_core::protocol::wire::{DecodeError, EncodeError, Reader};
use corelane_core::protocol::{KafkaString, Message, Record};

use super::entry::Entry;
use super::handover::Handover;
use super::message::{StateKey, StatePartition};
use crate::coordinator::{LogRecord, record_bytes};

/// The last tagged field of a snapshot whose leader epoch is exact: tag 10,000, a size, and a text with which no other
/// snapshot can end. Kafka skips it, and leaves it out of its own snapshots.
const EXACT_MARK: &[u8] = b"\x90\x4e\x08corelane";
/// Tag 9,999, with the text of a [`Handover`].
const HANDOVER_TAG: &[u8] = b"\x8f\x4e";

/// The value of a record.
#[derive(Clone, Debug, PartialEq)]
pub enum StateRecord {
    Snapshot(ShareSnapshotValue),
    Update(ShareUpdateValue),
    Tombstone,
}

/// Why a record of `__share_group_state` cannot be decoded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ShareRecordError {
    #[error("the record has no key")]
    NoKey,
    #[error("malformed key: {0}")]
    Key(#[source] DecodeError),
    /// The value is malformed, or has a version that this broker does not know.
    #[error("malformed value: {0}")]
    Value(#[source] DecodeError),
}

impl StateRecord {
    /// Kafka recognizes a cold snapshot by its two timestamps.
    pub(super) fn is_cold(&self) -> bool {
        matches!(self, Self::Snapshot(it) if it.create_timestamp != it.write_timestamp)
    }

    pub(super) fn encode(&self, key: &StateKey, entry: Option<&Entry>) -> Result<LogRecord, EncodeError> {
        let (kind, value) = match self {
            Self::Snapshot(snapshot) => (ShareSnapshotKey::ID, Some(marked_bytes(snapshot, entry)?)),
            Self::Update(update) => (ShareUpdateKey::ID, Some(record_bytes(update, 0, 0)?)),
            Self::Tombstone => (ShareSnapshotKey::ID, None),
        };
        // Both types of keys have the same fields.
        let StatePartition { topic, index } = key.partition;
        let key = ShareSnapshotKey { group_id: key.group.clone(), topic_id: topic, partition: index.0 };
        Ok(LogRecord { key: record_bytes(&key, kind, 0)?, value })
    }
}

fn marked_bytes(snapshot: &ShareSnapshotValue, entry: Option<&Entry>) -> Result<Bytes, EncodeError> {
    let is_epoch_exact = entry.is_some_and(|entry| entry.is_epoch_exact);
    let handover = entry.and_then(|entry| entry.handover.as_deref()).map(Handover::to_text);
    let mut bytes = Vec::from(record_bytes(snapshot, 0, 0)?);
    // The value ends with the number of its tagged fields, and then Kafka's only one: a tag, a size and an `i32`.
    let tagged_bytes = if snapshot.delivery_complete_count == -1 { 0 } else { 6 };
    *bytes.iter_mut().nth_back(tagged_bytes).expect("a snapshot counts its tagged fields") +=
        u8::from(is_epoch_exact) + u8::from(handover.is_some());
    if let Some(text) = handover {
        bytes.extend_from_slice(HANDOVER_TAG);
        let mut size = text.len();
        while size > 0 {
            let [low, ..] = size.to_le_bytes();
            size >>= 7;
            bytes.push(if size > 0 { low | 0x80 } else { low });
        }
        bytes.extend_from_slice(text.as_bytes());
    }
    if is_epoch_exact {
        bytes.extend_from_slice(EXACT_MARK);
    }
    Ok(bytes.into())
}

/// The fields of a snapshot that Kafka does not know.
pub(super) struct Marks {
    pub(super) is_epoch_exact: bool,
    pub(super) handover: Option<Arc<Handover>>,
}

pub(super) fn marks_of(value: &[u8]) -> Marks {
    let before_exact = value.strip_suffix(EXACT_MARK);
    Marks { is_epoch_exact: before_exact.is_some(), handover: Handover::at_end_of(before_exact.unwrap_or(value)) }
}

/// Returns `None` for a type that no known release writes. Kafka's loader skips such records too.
///
/// # Errors
/// The key or the value is malformed.
pub fn decode_state_record(
    key: Option<Bytes>,
    value: Option<Bytes>,
) -> Result<Option<(StateKey, StateRecord)>, ShareRecordError> {
    let mut reader = Reader::new(key.ok_or(ShareRecordError::NoKey)?);
    let record = match (reader.field("type").i16().map_err(ShareRecordError::Key)?, value) {
        (ShareSnapshotKey::ID, None) => StateRecord::Tombstone,
        (ShareSnapshotKey::ID, Some(value)) => StateRecord::Snapshot(decode_value(value)?),
        (ShareUpdateKey::ID, value) => StateRecord::Update(decode_value(value.unwrap_or_default())?),
        _ => return Ok(None),
    };
    let key = ShareSnapshotKey::decode(&mut reader, 0).map_err(ShareRecordError::Key)?;
    let partition = StatePartition { topic: key.topic_id, index: PartitionIndex(key.partition) };
    Ok(Some((StateKey { partition, group: KafkaString::copied(&key.group_id) }, record)))
}

fn decode_value<V: Message>(value: Bytes) -> Result<V, ShareRecordError> {
    let mut reader = Reader::new(value);
    let version = reader.field("version").i16().map_err(ShareRecordError::Value)?;
    V::decode(&mut reader, version).map_err(ShareRecordError::Value)
}
