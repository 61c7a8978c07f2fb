//! TxnOffsetCommit: stores offsets of a group, which count once the transaction is committed. Partitions that do not
//! exist get their error here, and the coordinator of the group gets the others.

use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::txn_offset_commit_response::{
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use corelane_core::protocol::messages::{TxnOffsetCommitRequest, TxnOffsetCommitResponse};
use corelane_core::security::acl::Operation;

use super::{HandlerResult, coordinator, transactions};
use crate::request::Request;
use crate::services::Services;
use crate::shard::ShardSys;

pub(super) async fn serve<S: ShardSys>(services: &Services<S>, request: &Request) -> HandlerResult<S> {
    let mut body: TxnOffsetCommitRequest = request.decode()?;
    let access = services.security.access(request);
    let allowed = access.transactional_id(Operation::WRITE, &body.transactional_id);
    if let Err(code) = allowed.and_then(|()| access.group(Operation::READ, &body.group_id)) {
        return request.respond(&coordinator::refuse(request, body, code));
    }
    let own = services.shard.catalog();
    let named = body.topics.iter().flat_map(|topic| {
        let id = own.topic_by_name(&topic.name).map(|known| known.image.id);
        topic.partitions.iter().map(move |partition| (id, partition.partition_index))
    });
    let newer = coordinator::newer_catalog(&own, named);
    let catalog = newer.as_deref().unwrap_or(&own);
    let mut unknown: Vec<TxnOffsetCommitResponseTopic> = Vec::new();
    for topic in &mut body.topics {
        let id = catalog.topic_by_name(&topic.name).map(|known| known.image.id);
        let may_commit = access.topic(Operation::READ, &topic.name);
        let error_code = may_commit.err().unwrap_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
        let is_known = |index: i32| may_commit.is_ok() && coordinator::has_partition(catalog, id, index);
        let missing = topic.partitions.extract_if(.., |partition| !is_known(partition.partition_index));
        let partitions: Vec<_> = missing
            .map(|partition| TxnOffsetCommitResponsePartition {
                partition_index: partition.partition_index,
                error_code,
            })
            .collect();
        if !partitions.is_empty() {
            unknown.push(TxnOffsetCommitResponseTopic { name: topic.name.clone(), partitions });
        }
    }
    let nothing = !body.topics.is_empty() && body.topics.iter().all(|topic| topic.partitions.is_empty());
    body.topics.retain(|topic| !topic.partitions.is_empty());
    let mut response = if nothing {
        TxnOffsetCommitResponse::default()
    } else {
        let group_id = body.group_id.clone();
        coordinator::call(&services.shard, request, &group_id, body).await
    };
    for partition in response.topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
        partition.error_code = transactions::abortable(partition.error_code, request.version);
    }
    coordinator::add_topics(
        &mut response.topics,
        unknown,
        |topic| topic.name.clone(),
        |known, topic| known.partitions.extend(topic.partitions),
    );
    request.respond(&response)
}
