//! ElectLeaders: has the controller elect the preferred leaders of partitions, or leaders that are not in sync.

use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::elect_leaders_response::{PartitionResult, ReplicaElectionResult};
use corelane_core::protocol::messages::{ElectLeadersRequest, ElectLeadersResponse};
use corelane_core::protocol::wire::KafkaString;
use corelane_core::security::acl::Operation;

use super::HandlerResult;
use crate::request::Request;
use crate::security::words;
use crate::services::Services;
use crate::shard::ShardSys;

/// First version with an error for the whole request.
const VERSION_WITH_ERROR_CODE: i16 = 1;

pub(super) async fn serve<S: ShardSys>(services: &Services<S>, request: &Request) -> HandlerResult<S> {
    let (body, _) = request.decode_in_order::<ElectLeadersRequest>(&services.shard.sys).await?;
    if let Err(code) = services.security.access(request).cluster(Operation::ALTER) {
        return request.respond(&refused(body, request.version, code, &words(code).into()));
    }
    let decided = services.shard.decide(body.clone(), request.version).await;
    request.respond(&decided.unwrap_or_else(|why| refused(body, request.version, why.code(), &why.to_string().into())))
}

/// The response to a request that is rejected as a whole. Each named partition repeats the error.
fn refused(body: ElectLeadersRequest, version: i16, code: ErrorCode, message: &KafkaString) -> ElectLeadersResponse {
    let refused =
        |index: i32| PartitionResult { partition_id: index, error_code: code, error_message: Some(message.clone()) };
    let topics = body.topic_partitions.into_iter().flatten().map(|topic| ReplicaElectionResult {
        partition_result: topic.partitions.into_iter().map(refused).collect(),
        topic: topic.topic,
    });
    let error_code = if version >= VERSION_WITH_ERROR_CODE { code } else { ErrorCode::NONE };
    ElectLeadersResponse { error_code, replica_election_results: topics.collect(), ..Default::default() }
}
