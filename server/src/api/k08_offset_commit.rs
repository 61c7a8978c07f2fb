//! OffsetCommit: stores the offsets of a group. Partitions that do not exist get their error here, and the coordinator
//! gets the others.

use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::offset_commit_response::{
    OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use corelane_core::protocol::messages::{OffsetCommitRequest, OffsetCommitResponse};
use corelane_core::security::acl::Operation;

use super::{HandlerResult, coordinator};
use crate::request::Request;
use crate::services::Services;
use crate::shard::ShardSys;

/// First version that names topics by id.
const VERSION_WITH_TOPIC_IDS: i16 = 10;

pub(super) async fn serve<S: ShardSys>(services: &Services<S>, request: &Request) -> HandlerResult<S> {
    let mut body: OffsetCommitRequest = request.decode()?;
    let access = services.security.access(request);
    if let Err(code) = access.group(Operation::READ, &body.group_id) {
        return request.respond(&coordinator::refuse(request, body, code));
    }
    let by_id = request.version >= VERSION_WITH_TOPIC_IDS;
    let own = services.shard.catalog();
    let named = body.topics.iter().flat_map(|topic| {
        let id = if by_id { Some(topic.topic_id) } else { own.topic_by_name(&topic.name).map(|known| known.image.id) };
        topic.partitions.iter().map(move |partition| (id, partition.partition_index))
    });
    let newer = coordinator::newer_catalog(&own, named);
    let catalog = newer.as_deref().unwrap_or(&own);
    let mut unknown = Vec::new();
    for topic in &mut body.topics {
        let known = if by_id { catalog.topic_by_id(topic.topic_id) } else { catalog.topic_by_name(&topic.name) };
        let id = known.map(|known| known.image.id);
        if let Some(known) = known {
            topic.name = known.image.name.to_string().into();
            topic.topic_id = known.image.id;
        }
        let denied = access.topic(Operation::READ, &topic.name).err().filter(|_| !by_id || known.is_some());
        let error = match known {
            _ if denied.is_some() => ErrorCode::TOPIC_AUTHORIZATION_FAILED,
            None if by_id => ErrorCode::UNKNOWN_TOPIC_ID,
            _ => ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
        };
        let mut missing = Vec::new();
        topic.partitions.retain(|partition| {
            let there = denied.is_none() && coordinator::has_partition(catalog, id, partition.partition_index);
            if !there {
                missing.push(OffsetCommitResponsePartition {
                    partition_index: partition.partition_index,
                    error_code: error,
                });
            }
            there
        });
        if !missing.is_empty() {
            unknown.push(OffsetCommitResponseTopic {
                name: topic.name.clone(),
                topic_id: topic.topic_id,
                partitions: missing,
            });
        }
    }
    let nothing = !body.topics.is_empty() && body.topics.iter().all(|topic| topic.partitions.is_empty());
    body.topics.retain(|topic| !topic.partitions.is_empty());
    let mut response = if nothing {
        OffsetCommitResponse::default()
    } else {
        let group_id = body.group_id.clone();
        coordinator::call(&services.shard, request, &group_id, body).await
    };
    coordinator::add_topics(
        &mut response.topics,
        unknown,
        |topic| (topic.name.clone(), topic.topic_id),
        |known, topic| known.partitions.extend(topic.partitions),
    );
    request.respond(&response)
}
