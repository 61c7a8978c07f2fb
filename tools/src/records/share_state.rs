//! The records of `__share_group_state`, with the names and the order of fields that Kafka's formatter prints.

use corelane_core::protocol::records::{ShareSnapshotKey, ShareSnapshotValue, ShareUpdateValue};
use serde::Serialize;

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Key {
    group_id: String,
    topic_id: String,
    partition: i32,
}

#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Value {
    snapshot_epoch: i32,
    #[serde(skip_serializing_if = "Option::is_none")]
    state_epoch: Option<i32>,
    leader_epoch: i32,
    start_offset: i64,
    #[serde(skip_serializing_if = "Option::is_none")]
    delivery_complete_count: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    create_timestamp: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    write_timestamp: Option<i64>,
    state_batches: Vec<StateBatch>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct StateBatch {
    first_offset: i64,
    last_offset: i64,
    delivery_state: i8,
    delivery_count: i16,
}

/// The fields that snapshots and updates have in common.
macro_rules! common_fields {
    ($value:ident) => {{
        let batches = $value.state_batches.iter().map(|batch| StateBatch {
            first_offset: batch.first_offset,
            last_offset: batch.last_offset,
            delivery_state: batch.delivery_state,
            delivery_count: batch.delivery_count,
        });
        Value {
            snapshot_epoch: $value.snapshot_epoch,
            leader_epoch: $value.leader_epoch,
            start_offset: $value.start_offset,
            delivery_complete_count: Some($value.delivery_complete_count).filter(|count| *count != -1),
            state_batches: batches.collect(),
            ..Value::default()
        }
    }};
}

/// The key of an update has the same fields.
pub(super) fn key(key: &ShareSnapshotKey) -> Key {
    Key { group_id: key.group_id.to_string(), topic_id: key.topic_id.to_string(), partition: key.partition }
}

pub(super) fn snapshot(value: &ShareSnapshotValue) -> Value {
    Value {
        state_epoch: Some(value.state_epoch),
        create_timestamp: Some(value.create_timestamp),
        write_timestamp: Some(value.write_timestamp),
        ..common_fields!(value)
    }
}

pub(super) fn update(value: &ShareUpdateValue) -> Value {
    common_fields!(value)
}
