//! ListPartitionReassignments: always empty, because replicas cannot move with one node.

use corelane_core::protocol::messages::list_partition_reassignments_response::{
    OngoingPartitionReassignment, OngoingTopicReassignment,
};
use corelane_core::protocol::messages::{ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse};
use corelane_core::security::acl::Operation;

use super::HandlerResult;
use crate::request::Request;
use crate::security::words;
use crate::services::Services;
use crate::shard::ShardSys;

pub(super) async fn serve<S: ShardSys>(services: &Services<S>, request: &Request) -> HandlerResult<S> {
    let body: ListPartitionReassignmentsRequest = request.decode()?;
    if let Err(error_code) = services.security.access(request).cluster(Operation::DESCRIBE) {
        let error_message = Some(words(error_code).into());
        // As in Kafka, the error response lists the requested partitions.
        let partition = |index: &i32| OngoingPartitionReassignment { partition_index: *index, ..Default::default() };
        let topics = body.topics.into_iter().flatten().map(|topic| OngoingTopicReassignment {
            name: topic.name,
            partitions: topic.partition_indexes.iter().map(partition).collect(),
        });
        let topics = topics.collect();
        let refused = ListPartitionReassignmentsResponse { error_code, error_message, topics, ..Default::default() };
        return request.respond(&refused);
    }
    request.respond(&ListPartitionReassignmentsResponse { error_message: None, ..Default::default() })
}
