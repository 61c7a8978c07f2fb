//! OffsetFetch: gives the committed offsets of one group, or of several from version 8 on.

use corelane_coordinators::group::{OffsetFetch, offset_fetch_groups, offset_fetch_response};
use corelane_core::base::Uuid;
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::OffsetFetchRequest;
use corelane_core::protocol::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use corelane_core::protocol::messages::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartitions, OffsetFetchResponseTopics,
};
use corelane_core::security::acl::{Operation, ResourceType};

use super::{HandlerResult, coordinator};
use crate::controller::pacing::extract_if;
use crate::request::Request;
use crate::request::wide::LIGHT_LOOKUPS_MAX;
use crate::services::Services;
use crate::shard::{Shard, ShardSys};
use crate::task_sync::{collect_paced, each_paced};

/// First version that names topics by id.
const VERSION_WITH_TOPIC_IDS: i16 = 10;

pub(super) async fn serve<S: ShardSys>(services: &Services<S>, request: &Request) -> HandlerResult<S> {
    let body: OffsetFetchRequest = request.decode_wide(&services.shard.sys).await?;
    // The client may know a new topic under a name that this node still takes for the deleted one.
    services.shard.try_to_catch_up().await;
    let require_stable = body.require_stable;
    let groups = offset_fetch_groups(&body, request.version).into_iter();
    let fetched =
        each_paced(&services.shard.sys, groups.map(|group| fetch(services, request, group, require_stable))).await;
    request.respond_wide(&services.shard.sys, offset_fetch_response(fetched, request.version)).await
}

async fn fetch<S: ShardSys>(
    services: &Services<S>,
    request: &Request,
    mut group: OffsetFetchRequestGroup,
    require_stable: bool,
) -> OffsetFetchResponseGroup {
    let shard = &services.shard;
    let access = services.security.access(request);
    if let Err(code) = access.group(Operation::DESCRIBE, &group.group_id) {
        return coordinator::refuse(request, OffsetFetch { group, require_stable }, code);
    }
    if group.topics.iter().flatten().map(|topic| topic.partition_indexes.len()).sum::<usize>() > LIGHT_LOOKUPS_MAX {
        request.mark_wide();
    }
    let by_id = request.version >= VERSION_WITH_TOPIC_IDS;
    let mut unknown = if by_id { take_unknown(shard, &mut group).await } else { Vec::new() };
    let is_denied = |topic: &mut OffsetFetchRequestTopics| access.topic(Operation::DESCRIBE, &topic.name).is_err();
    if let Some(topics) = &mut group.topics {
        for topic in extract_if(&shard.sys, topics, is_denied).await {
            shard.sys.pace_small_step().await;
            unknown.push(without_offsets(topic, ErrorCode::TOPIC_AUTHORIZATION_FAILED));
        }
    }
    let all = group.topics.is_none();
    let group_id = group.group_id.clone();
    let mut found = coordinator::call(shard, request, &group_id, OffsetFetch { group, require_stable }).await;
    if all {
        extract_if(&shard.sys, &mut found.topics, |topic| !access.lists(ResourceType::TOPIC, &topic.name)).await;
    }
    if by_id && all {
        // A topic without an id has been deleted.
        let catalog = shard.newest_catalog();
        for topic in &mut found.topics {
            shard.sys.pace_small_step().await;
            topic.topic_id = catalog.topic_by_name(&topic.name).map_or(Uuid::ZERO, |known| known.image.id);
        }
        found.topics.retain(|topic| topic.topic_id != Uuid::ZERO);
    }
    if found.error_code.is_none() {
        found.topics.extend(unknown);
    }
    found
}

/// Adds the names of topics that are named by id. Removes those that do not exist, and returns their results.
async fn take_unknown<S: ShardSys>(
    shard: &Shard<S>,
    group: &mut OffsetFetchRequestGroup,
) -> Vec<OffsetFetchResponseTopics> {
    let catalog = shard.newest_catalog();
    let Some(topics) = &mut group.topics else { return Vec::new() };
    let is_unknown = |topic: &mut OffsetFetchRequestTopics| {
        let Some(known) = catalog.topic_by_id(topic.topic_id) else { return true };
        topic.name = known.image.name.to_string().into();
        false
    };
    let unknown = extract_if(&shard.sys, topics, is_unknown).await.into_iter();
    collect_paced(&shard.sys, unknown.map(|topic| without_offsets(topic, ErrorCode::UNKNOWN_TOPIC_ID))).await
}

/// The part of the response about a topic that has an error in place of offsets.
fn without_offsets(topic: OffsetFetchRequestTopics, error_code: ErrorCode) -> OffsetFetchResponseTopics {
    let partitions = topic.partition_indexes.iter().map(|index| OffsetFetchResponsePartitions {
        partition_index: *index,
        committed_offset: -1,
        committed_leader_epoch: -1,
        metadata: Some("".into()),
        error_code,
    });
    OffsetFetchResponseTopics { partitions: partitions.collect(), name: topic.name, topic_id: topic.topic_id }
}
