//! DeleteRecords: deletes the oldest records of partitions.
//!
//! Before the response is sent, the new log start offsets are durable and the followers have deleted the same records.

use std::collections::BTreeSet;

use corelane_control::controller::tiering;
use corelane_core::base::{Offset, PartitionIndex};
use corelane_core::compact::CompactCollect;
use corelane_core::limits::{DELETE_RECORDS_RETRY_MS, DELETE_RECORDS_TRIES_MAX};
use corelane_core::metadata::is_internal_topic;
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::delete_records_response::{
    DeleteRecordsPartitionResult, DeleteRecordsTopicResult,
};
use corelane_core::protocol::messages::{DeleteRecordsRequest, DeleteRecordsResponse};
use corelane_core::security::acl::Operation;

use super::HandlerResult;
use super::by_owner::for_each_partition;
use crate::catalog::Catalog;
use crate::request::Request;
use crate::services::Services;
use crate::shard::calls::{DeleteRecords, WriteCheckpoints};
use crate::shard::topology::FIRST_SHARD;
use crate::shard::{Shard, ShardSys};
use crate::storage::retention::DeleteRecordsItem;
use crate::storage::{CheckpointScope, DiskId, PartitionKey};
use crate::task_sync::{all_of, collect_paced};

/// The offset that stands for the high watermark.
const HIGH_WATERMARK: i64 = -1;

pub(super) async fn serve<S: ShardSys>(services: &Services<S>, request: &Request) -> HandlerResult<S> {
    let body: DeleteRecordsRequest = request.decode()?;
    let shard = &services.shard;
    shard.try_to_catch_up().await;
    let catalog = shard.catalog();
    let newest = shard.newest_catalog();
    let deadline = shard.sys.now().plus_ms(u64::try_from(body.timeout_ms).unwrap_or(0));
    let named = body.topics.iter().map(|topic| {
        let may_delete = may_delete(&catalog, &newest, &topic.name);
        let partitions = topic.partitions.iter();
        (&topic.name, partitions.map(move |partition| (partition.partition_index, (may_delete, partition.offset))))
    });
    let to_item = |key: Result<PartitionKey, ErrorCode>, (may_delete, offset): (Result<(), ErrorCode>, i64)| {
        may_delete?;
        let before = (offset != HIGH_WATERMARK).then_some(Offset(offset));
        Ok(DeleteRecordsItem { partition: key?, before, deadline })
    };
    let call = |owner, items| shard.call(owner, DeleteRecords(items));
    let access = services.security.access(request);
    let is_allowed = |topic: &str| access.topic(Operation::DELETE, topic);
    let found = for_each_partition(shard, request, is_allowed, named, to_item, call).await;
    let directory_of = |name: &str, index: i32| {
        let key = PartitionKey { topic: catalog.topic_by_name(name)?.image.id, index: PartitionIndex(index) };
        shard.node().storage.locations.get(key).directory
    };
    let mut directories = BTreeSet::new();
    for (name, partitions) in &found {
        shard.sys.pace_small_step().await;
        let deleted = partitions.iter().filter(|(_, start)| matches!(start, Ok(Ok(_))));
        directories.extend(deleted.filter_map(|(index, _)| directory_of(name, *index)));
    }
    let written = all_of(directories.iter().map(|directory| write_checkpoints(shard, *directory)).collect()).await;
    let written = directories.into_iter().zip(written).collect_map();
    let topics = found.into_iter().map(|(name, partitions)| {
        let partitions = partitions.into_iter().map(|(partition_index, start)| {
            let start = start.flatten().and_then(|start| {
                let written = directory_of(name, partition_index).and_then(|directory| written.get(&directory));
                written.copied().unwrap_or(Err(ErrorCode::NOT_LEADER_OR_FOLLOWER)).map(|()| start)
            });
            DeleteRecordsPartitionResult {
                partition_index,
                low_watermark: start.unwrap_or(Offset(-1)),
                error_code: start.err().unwrap_or(ErrorCode::NONE),
            }
        });
        DeleteRecordsTopicResult { name: name.clone(), partitions: partitions.collect() }
    });
    let topics = collect_paced(&services.shard.sys, topics).await;
    request.respond_wide(&services.shard.sys, DeleteRecordsResponse { topics, ..Default::default() }).await
}

/// Whether clients may delete records of a topic. The shard's `own` catalog chooses the logs.
fn may_delete(own: &Catalog, catalog: &Catalog, name: &str) -> Result<(), ErrorCode> {
    let topic = catalog.topic_by_name(name).ok_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)?;
    if own.image.topic_id(name) != Some(topic.image.id) {
        return Err(ErrorCode::NOT_LEADER_OR_FOLLOWER);
    }
    if is_internal_topic(name) {
        return Err(ErrorCode::INVALID_TOPIC_EXCEPTION);
    }
    tiering::check_deletion(&catalog.image, name).map_err(|error| error.code)?;
    // A topic that is only compacted keeps the last record of each key. A topic without any policy keeps everything
    // until a client deletes it.
    if !topic.settings.deletes && topic.settings.log.compaction.is_some() {
        Err(ErrorCode::POLICY_VIOLATION)
    } else {
        Ok(())
    }
}

/// Checkpoints the log start offsets. Retries on a full disk, because the deletion is about to free space.
async fn write_checkpoints<S: ShardSys>(shard: &Shard<S>, directory: DiskId) -> Result<(), ErrorCode> {
    let mut tries = 0;
    loop {
        let Err(error) = shard.call(FIRST_SHARD, WriteCheckpoints(directory, CheckpointScope::LogStarts)).await else {
            return Ok(());
        };
        tries += 1;
        if tries == DELETE_RECORDS_TRIES_MAX || shard.stopping.get() {
            tracing::error!(%error, "where the logs begin could not be written down");
            return Err(ErrorCode::KAFKA_STORAGE_ERROR);
        }
        shard.sys.sleep_until(shard.sys.now().plus_ms(DELETE_RECORDS_RETRY_MS)).await;
    }
}
