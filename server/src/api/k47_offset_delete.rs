//! OffsetDelete: deletes offsets of a group for topics that it is not subscribed to. Partitions that do not exist get
//! their error here.

use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::OffsetDeleteRequest;
use corelane_core::protocol::messages::offset_delete_response::{
    OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};
use corelane_core::security::acl::Operation;

use super::{HandlerResult, coordinator};
use crate::request::Request;
use crate::services::Services;
use crate::shard::ShardSys;

pub(super) async fn serve<S: ShardSys>(services: &Services<S>, request: &Request) -> HandlerResult<S> {
    let mut body: OffsetDeleteRequest = request.decode()?;
    let access = services.security.access(request);
    if let Err(code) = access.group(Operation::DELETE, &body.group_id) {
        return request.respond(&coordinator::refuse(request, body, code));
    }
    let catalog = services.shard.catalog();
    let mut unknown = Vec::new();
    for topic in &mut body.topics {
        let id = catalog.topic_by_name(&topic.name).map(|known| known.image.id);
        let may_delete = access.topic(Operation::READ, &topic.name);
        let mut missing = Vec::new();
        topic.partitions.retain(|partition| {
            let there = may_delete.is_ok() && coordinator::has_partition(&catalog, id, partition.partition_index);
            if !there {
                missing.push(OffsetDeleteResponsePartition {
                    partition_index: partition.partition_index,
                    error_code: may_delete.err().unwrap_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION),
                });
            }
            there
        });
        if !missing.is_empty() {
            unknown.push(OffsetDeleteResponseTopic { name: topic.name.clone(), partitions: missing });
        }
    }
    body.topics.retain(|topic| !topic.partitions.is_empty());
    let group_id = body.group_id.clone();
    let mut response = coordinator::call(&services.shard, request, &group_id, body).await;
    if response.error_code.is_none() {
        coordinator::add_topics(
            &mut response.topics,
            unknown,
            |topic| topic.name.clone(),
            |known, topic| known.partitions.extend(topic.partitions),
        );
    }
    request.respond(&response)
}
