//! ListOffsets: finds the first, the last or another special offset of partitions, or the first one from a time on.
//!
//! | version | timestamps |
//! | --- | --- |
//! | 0 | several offsets for each partition, at which segments begin |
//! | 7 | −3, the offset with the largest timestamp |
//! | 8, 9, 11 | −4, −5, −6: the first local offset, the last copied one, and the first that is not copied |
//! | 10 | a timeout for searches in the remote store |
//!
//! Replicas also ask each other how far they have compacted ([`CLEANED_TIMESTAMP`]). With the replica id
//! [`ANY_REPLICA`], a follower tells both its starts and its end.

use std::collections::BTreeMap;

use corelane_core::base::{LeaderEpoch, Offset, Timestamp};
use corelane_core::log::compaction::CLEANED_TIMESTAMP;
use corelane_core::log::segment_offsets::SegmentTime;
use corelane_core::protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use corelane_core::protocol::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use corelane_core::protocol::messages::{ListOffsetsRequest, ListOffsetsResponse};
use corelane_core::protocol::{ErrorCode, KafkaString};
use corelane_core::replication::ANY_REPLICA;
use corelane_core::security::acl::Operation;

use super::by_owner::for_each_partition;
use super::{HandlerResult, READ_COMMITTED};
use crate::request::Request;
use crate::request::wide::LIGHT_LOOKUPS_MAX;
use crate::services::Services;
use crate::shard::ShardSys;
use crate::shard::calls::{List, Segments};
use crate::storage::{ListItem, ListResult, ListTarget, PartitionKey, SegmentsItem};
use crate::sys::Sys;
use crate::task_sync::collect_paced;

/// First version whose response has leader epochs.
const VERSION_WITH_EPOCHS: i16 = 4;
/// First version whose clients know OFFSET_NOT_AVAILABLE (KIP-207).
const VERSION_WITH_NOT_AVAILABLE: i16 = 5;

pub(super) async fn serve<S: ShardSys>(services: &Services<S>, request: &Request) -> HandlerResult<S> {
    let body: ListOffsetsRequest = request.decode_wide(&services.shard.sys).await?;
    if body.topics.iter().map(|topic| topic.partitions.len()).sum::<usize>() > LIGHT_LOOKUPS_MAX {
        request.mark_wide();
    }
    if request.version == 0 {
        return serve_by_segments(services, request, &body).await;
    }
    let committed_only = body.isolation_level == READ_COMMITTED;
    let access = services.security.access(request);
    let asks_cleaned = is_cleaned_query(&body) && access.may_follow();
    let asks_any = body.replica_id == ANY_REPLICA;
    let usual_ms = services.shard.catalog().broker.remote.as_ref().map_or(0, |it| it.list_offsets_timeout_ms);
    let timeout_ms = u64::try_from(body.timeout_ms).ok().filter(|ms| *ms > 0).unwrap_or(usual_ms);
    let deadline = services.shard.sys.recent().plus_ms(timeout_ms);
    let to_item = |key: Result<PartitionKey, ErrorCode>, (partition, is_repeated): (&ListOffsetsPartition, bool)| {
        if is_repeated {
            return Err(ErrorCode::INVALID_REQUEST);
        }
        if asks_cleaned && !services.shard.catalog().broker.log_cleanup().cleans {
            return Err(ErrorCode::INVALID_CONFIG);
        }
        let key = key?;
        let target = if asks_cleaned { ListTarget::Cleaned } else { target(partition.timestamp, request.version)? };
        Ok(ListItem {
            partition: key,
            target: if asks_any { target.of_any_replica() } else { target },
            current_epoch: LeaderEpoch(partition.current_leader_epoch),
            committed_only,
            is_follower: body.replica_id >= 0,
            deadline,
        })
    };
    let named = each_once(&services.shard.sys, &body.topics).await.into_iter().map(|(name, partitions)| {
        let partitions = partitions.into_iter();
        (name, partitions.map(|(partition, is_repeated)| (partition.partition_index, (partition, is_repeated))))
    });
    let call = |owner, items| services.shard.call(owner, List(items));
    let is_broker = asks_cleaned || (asks_any && access.may_follow());
    let may_see = |topic: &str| if is_broker { Ok(()) } else { access.topic(Operation::DESCRIBE, topic) };
    let found = for_each_partition(&services.shard, request, may_see, named, to_item, call).await;
    let topics = found.into_iter().map(|(name, partitions)| {
        let partitions = partitions.into_iter();
        let partitions = partitions.map(|(index, result)| {
            let response = partition_response(request.version, index, result);
            let timestamp = if asks_cleaned { CLEANED_TIMESTAMP } else { response.timestamp };
            ListOffsetsPartitionResponse { timestamp, ..response }
        });
        ListOffsetsTopicResponse { name: name.clone(), partitions: partitions.collect() }
    });
    let topics = collect_paced(&services.shard.sys, topics).await;
    request.respond_wide(&services.shard.sys, ListOffsetsResponse { topics, ..Default::default() }).await
}

fn is_cleaned_query(body: &ListOffsetsRequest) -> bool {
    let mut partitions = body.topics.iter().flat_map(|topic| &topic.partitions);
    body.replica_id >= 0 && partitions.all(|partition| partition.timestamp == CLEANED_TIMESTAMP.0)
}

/// The meaning of the timestamp field in a version.
fn target(timestamp: i64, version: i16) -> Result<ListTarget, ErrorCode> {
    match timestamp {
        0.. => Ok(ListTarget::AtOrAfter(Timestamp(timestamp))),
        -1 => Ok(ListTarget::Latest),
        -2 => Ok(ListTarget::Earliest),
        -3 if version >= 7 => Ok(ListTarget::MaxTimestamp),
        -4 if version >= 8 => Ok(ListTarget::EarliestLocal),
        -5 if version >= 9 => Ok(ListTarget::LatestCopied),
        -6 if version >= 11 => Ok(ListTarget::EarliestUncopied),
        _ => Err(ErrorCode::UNSUPPORTED_VERSION),
    }
}

/// Groups the partitions of a request by topic, without duplicates, and flags those that were repeated. Kafka answers a
/// repeated partition once, with an error.
async fn each_once<'a>(
    sys: &impl Sys,
    topics: &'a [ListOffsetsTopic],
) -> Vec<(&'a KafkaString, Vec<(&'a ListOffsetsPartition, bool)>)> {
    let mut found = Vec::new();
    let mut positions = BTreeMap::new();
    for topic in topics {
        sys.pace_small_step().await;
        let (position, seen) = positions.entry(&topic.name).or_insert_with(|| {
            found.push((&topic.name, Vec::new()));
            (found.len() - 1, BTreeMap::new())
        });
        let Some((_, partitions)) = found.get_mut(*position) else { continue };
        for partition in &topic.partitions {
            sys.pace_small_step().await;
            let position = *seen.entry(partition.partition_index).or_insert(partitions.len());
            match partitions.get_mut(position) {
                Some((_, is_repeated)) => *is_repeated = true,
                None => partitions.push((partition, false)),
            }
        }
    }
    collect_paced(sys, positions.into_values().map(drop)).await;
    found
}

/// Version 0: lists the base offsets of segments, selected by their modification time.
async fn serve_by_segments<S: ShardSys>(
    services: &Services<S>,
    request: &Request,
    body: &ListOffsetsRequest,
) -> HandlerResult<S> {
    let to_item = |key: Result<PartitionKey, ErrorCode>, partition: &ListOffsetsPartition| {
        let time = match partition.timestamp {
            -1 => SegmentTime::Latest,
            -2 => SegmentTime::Earliest,
            time @ 0.. => SegmentTime::AtOrBefore(Timestamp(time)),
            _ => return Err(ErrorCode::UNSUPPORTED_VERSION),
        };
        let count_max = usize::try_from(partition.max_num_offsets).unwrap_or(0);
        Ok(SegmentsItem { partition: key?, time, count_max })
    };
    let named = each_once(&services.shard.sys, &body.topics).await.into_iter();
    let named = named.map(|(name, all)| (name, all.into_iter().map(|(it, _)| (it.partition_index, it))));
    let call = |owner, items| services.shard.call(owner, Segments(items));
    let access = services.security.access(request);
    let may_see = |topic: &str| access.topic(Operation::DESCRIBE, topic);
    let found = for_each_partition(&services.shard, request, may_see, named, to_item, call).await;
    let topics = found.into_iter().map(|(name, partitions)| {
        let partitions = partitions.into_iter().map(|(partition_index, offsets)| {
            let (offsets, error) = match offsets.flatten() {
                Ok(offsets) => (offsets, ErrorCode::NONE),
                Err(error) => (Vec::new(), error),
            };
            ListOffsetsPartitionResponse {
                partition_index,
                error_code: error,
                old_style_offsets: offsets,
                ..Default::default()
            }
        });
        ListOffsetsTopicResponse { name: name.clone(), partitions: partitions.collect() }
    });
    let topics = request.collect_wide(&services.shard.sys, topics.map(Some)).await;
    request.respond_wide(&services.shard.sys, ListOffsetsResponse { topics, ..Default::default() }).await
}

fn partition_response(
    version: i16,
    partition_index: i32,
    result: Result<ListResult, ErrorCode>,
) -> ListOffsetsPartitionResponse {
    let ListResult { error, timestamp, offset, epoch } = result.unwrap_or_else(|error| ListResult {
        error,
        timestamp: Timestamp::NONE,
        offset: Offset(-1),
        epoch: LeaderEpoch::NONE,
    });
    let is_unknown = error == ErrorCode::OFFSET_NOT_AVAILABLE && version < VERSION_WITH_NOT_AVAILABLE;
    ListOffsetsPartitionResponse {
        partition_index,
        error_code: if is_unknown { ErrorCode::LEADER_NOT_AVAILABLE } else { error },
        timestamp,
        offset,
        leader_epoch: if version >= VERSION_WITH_EPOCHS { epoch } else { LeaderEpoch::NONE },
        ..Default::default()
    }
}
