//! ListPartitionReassignments: lists the partitions whose replicas are being moved.

use corelane_core::protocol::messages::list_partition_reassignments_response::{
    OngoingPartitionReassignment, OngoingTopicReassignment,
};
use corelane_core::protocol::messages::{ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse};
use corelane_core::protocol::{ErrorCode, KafkaString};
use corelane_core::security::acl::Operation;

use super::HandlerResult;
use crate::request::Request;
use crate::security::words;
use crate::services::Services;
use crate::shard::ShardSys;

pub(super) async fn serve<S: ShardSys>(services: &Services<S>, request: &Request) -> HandlerResult<S> {
    let body: ListPartitionReassignmentsRequest = request.decode()?;
    if let Err(code) = services.security.access(request).cluster(Operation::DESCRIBE) {
        return request.respond(&refused(body, code, words(code).into()));
    }
    let decided = services.shard.decide(body.clone(), request.version).await;
    request.respond(&decided.unwrap_or_else(|why| refused(body, why.code(), why.to_string().into())))
}

/// The response to a request that is rejected. As in Kafka, it lists the requested partitions.
fn refused(
    body: ListPartitionReassignmentsRequest,
    error_code: ErrorCode,
    message: KafkaString,
) -> ListPartitionReassignmentsResponse {
    let partition = |index: &i32| OngoingPartitionReassignment { partition_index: *index, ..Default::default() };
    let topics = body.topics.into_iter().flatten().map(|topic| OngoingTopicReassignment {
        name: topic.name,
        partitions: topic.partition_indexes.iter().map(partition).collect(),
    });
    let topics = topics.collect();
    ListPartitionReassignmentsResponse { error_code, error_message: Some(message), topics, ..Default::default() }
}
