//! ElectLeaders: needs no election, because the only node leads every partition.

use corelane_core::base::PartitionIndex;
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::elect_leaders_response::{PartitionResult, ReplicaElectionResult};
use corelane_core::protocol::messages::{ElectLeadersRequest, ElectLeadersResponse};
use corelane_core::protocol::wire::KafkaString;
use corelane_core::security::acl::Operation;

use super::{HandlerResult, quoted};
use crate::request::Request;
use crate::security::words;
use crate::services::Services;
use crate::shard::ShardSys;

/// Types of election: preferred and unclean.
const ELECTION_TYPES: std::ops::RangeInclusive<i8> = 0..=1;

pub(super) async fn serve<S: ShardSys>(services: &Services<S>, request: &Request) -> HandlerResult<S> {
    let body: ElectLeadersRequest = request.decode()?;
    if let Err(code) = services.security.access(request).cluster(Operation::ALTER) {
        let refused = refused(body, code, words(code).into());
        // Version 0 has errors at partitions only.
        let error_code = if request.version == 0 { ErrorCode::NONE } else { code };
        return request.respond(&ElectLeadersResponse { error_code, ..refused });
    }
    if !ELECTION_TYPES.contains(&body.election_type) {
        let message = format!("Unknown election type {}", body.election_type);
        return request.respond(&refused(body, ErrorCode::INVALID_REQUEST, message.into()));
    }
    let catalog = services.shard.catalog();
    let Some(wanted) = body.topic_partitions else {
        // If a request names no partitions, Kafka lists every topic, but only partitions with a new leader.
        let topics = catalog.topics().map(|topic| ReplicaElectionResult {
            topic: topic.image.name.to_string().into(),
            partition_result: Vec::new(),
        });
        let replica_election_results = topics.collect();
        return request.respond(&ElectLeadersResponse { replica_election_results, ..Default::default() });
    };
    let results = wanted.into_iter().map(|wanted| {
        let topic = catalog.topic_by_name(&wanted.topic);
        let result = |index: i32| {
            let known = topic.is_some_and(|topic| topic.image.partition(PartitionIndex(index)).is_some());
            let (error, message) = if known {
                (ErrorCode::ELECTION_NOT_NEEDED, "Leader election not needed for topic partition.".to_owned())
            } else if topic.is_some() {
                let message = format!("No such partition as {}-{index}", wanted.topic);
                (ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, message)
            } else {
                (ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, format!("No such topic as {}", quoted(&wanted.topic)))
            };
            PartitionResult { partition_id: index, error_code: error, error_message: Some(message.into()) }
        };
        let partition_result = wanted.partitions.into_iter().map(result).collect();
        ReplicaElectionResult { topic: wanted.topic, partition_result }
    });
    let replica_election_results = results.collect();
    request.respond(&ElectLeadersResponse { replica_election_results, ..Default::default() })
}

/// The response to a request that is rejected as a whole. Each named partition repeats the error.
fn refused(body: ElectLeadersRequest, error_code: ErrorCode, message: KafkaString) -> ElectLeadersResponse {
    let refused =
        |index: i32| PartitionResult { partition_id: index, error_code, error_message: Some(message.clone()) };
    let topics = body.topic_partitions.into_iter().flatten().map(|topic| ReplicaElectionResult {
        partition_result: topic.partitions.into_iter().map(refused).collect(),
        topic: topic.topic,
    });
    ElectLeadersResponse { error_code, replica_election_results: topics.collect(), ..Default::default() }
}
