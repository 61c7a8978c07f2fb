//! AlterPartitionReassignments: has the controller move replicas to other brokers, or cancel such moves.

use corelane_core::protocol::messages::alter_partition_reassignments_response::{
    ReassignablePartitionResponse, ReassignableTopicResponse,
};
use corelane_core::protocol::messages::{AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse};
use corelane_core::protocol::{ErrorCode, KafkaString};
use corelane_core::security::acl::Operation;

use super::HandlerResult;
use crate::request::Request;
use crate::security::words;
use crate::services::Services;
use crate::shard::ShardSys;

pub(super) async fn serve<S: ShardSys>(services: &Services<S>, request: &Request) -> HandlerResult<S> {
    let (mut body, _) = request.decode_in_order::<AlterPartitionReassignmentsRequest>(&services.shard.sys).await?;
    if let Err(code) = services.security.access(request).cluster(Operation::ALTER) {
        return request.respond(&refused(body, code, words(code).into()));
    }
    let view = services.shard.view(request.origin);
    let partitions = body.topics.iter_mut().flat_map(|topic| &mut topic.partitions);
    for id in partitions.filter_map(|partition| partition.replicas.as_mut()).flatten() {
        *id = view.node(*id);
    }
    let decided = services.shard.decide(body.clone(), request.version).await;
    request.respond(&decided.unwrap_or_else(|why| refused(body, why.code(), why.to_string().into())))
}

/// The response to a request that is rejected as a whole. Each named partition repeats the error.
fn refused(
    body: AlterPartitionReassignmentsRequest,
    error_code: ErrorCode,
    message: KafkaString,
) -> AlterPartitionReassignmentsResponse {
    let responses = body.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|partition| ReassignablePartitionResponse {
            partition_index: partition.partition_index,
            error_code,
            error_message: Some(message.clone()),
        });
        ReassignableTopicResponse { partitions: partitions.collect(), name: topic.name }
    });
    AlterPartitionReassignmentsResponse {
        allow_replication_factor_change: body.allow_replication_factor_change,
        responses: responses.collect(),
        error_code,
        error_message: Some(message),
        ..Default::default()
    }
}
