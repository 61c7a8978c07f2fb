//! AlterPartitionReassignments: moves replicas to other nodes. With one node they can only stay.

use corelane_core::base::PartitionIndex;
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::alter_partition_reassignments_response::{
    ReassignablePartitionResponse, ReassignableTopicResponse,
};
use corelane_core::protocol::messages::{AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse};
use corelane_core::security::acl::Operation;

use super::{HandlerResult, quoted};
use crate::request::Request;
use crate::security::words;
use crate::services::Services;
use crate::shard::ShardSys;

pub(super) async fn serve<S: ShardSys>(services: &Services<S>, request: &Request) -> HandlerResult<S> {
    let body: AlterPartitionReassignmentsRequest = request.decode()?;
    let shard = &services.shard;
    let denied = services.security.access(request).cluster(Operation::ALTER).err();
    let denied = denied.map(|code| (code, Some(words(code).to_owned())));
    let catalog = shard.catalog();
    let view = shard.view(request.origin);
    let node = shard.settings.config.node_id.0;
    let responses = body.topics.into_iter().map(|wanted| {
        let topic = catalog.topic_by_name(&wanted.name);
        let partitions = wanted.partitions.into_iter().map(|partition| {
            let index = partition.partition_index;
            let ids = |ids: Vec<i32>| -> Vec<i32> { ids.into_iter().map(|id| view.node(id)).collect() };
            let replicas = partition.replicas.map(ids);
            let unknown = |what: String| Some((ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, Some(what)));
            let refused = match topic.map(|topic| topic.image.partition(PartitionIndex(index))) {
                _ if denied.is_some() => denied.clone(),
                None => unknown(format!("Unable to find a topic named {}.", quoted(&wanted.name))),
                Some(None) => unknown(format!("Unable to find partition {}:{index}.", wanted.name)),
                Some(Some(_)) => judge(replicas.as_deref(), node),
            };
            let (error, message) = refused.unwrap_or((ErrorCode::NONE, None));
            ReassignablePartitionResponse {
                partition_index: index,
                error_code: error,
                error_message: message.map(Into::into),
            }
        });
        let partitions = partitions.collect();
        ReassignableTopicResponse { name: wanted.name, partitions }
    });
    let responses = responses.collect();
    request.respond(&AlterPartitionReassignmentsResponse {
        allow_replication_factor_change: body.allow_replication_factor_change,
        error_code: denied.as_ref().map_or(ErrorCode::NONE, |(code, _)| *code),
        error_message: denied.and_then(|(_, message)| message).map(Into::into),
        responses,
        ..Default::default()
    })
}

/// The error for an assignment, with Kafka's message; `None` if the replicas are there already.
fn judge(replicas: Option<&[i32]>, node: i32) -> Option<(ErrorCode, Option<String>)> {
    let Some(replicas) = replicas else {
        return Some((ErrorCode::NO_REASSIGNMENT_IN_PROGRESS, None));
    };
    let message = match replicas {
        [] => "an empty replica list.".to_owned(),
        [only] if *only == node => return None,
        _ => match replicas.iter().find(|id| **id != node) {
            Some(unknown) => format!("broker {unknown}, but no such broker is registered."),
            None => format!("the broker {node} more than once."),
        },
    };
    let message = format!("The manual partition assignment includes {message}");
    Some((ErrorCode::INVALID_REPLICA_ASSIGNMENT, Some(message)))
}
