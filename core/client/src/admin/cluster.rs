//! The nodes of a cluster, its quorum and its leaders.

use corelane_core::metadata::METADATA_TOPIC_NAME;
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use corelane_core::protocol::messages::*;

use super::{AdminRequest, Destination, Partitions, by_topic};

/// The endpoint types of DescribeCluster.
pub const BROKERS: i8 = 1;
pub const CONTROLLERS: i8 = 2;

pub fn describe_cluster(endpoint_type: i8) -> AdminRequest<DescribeClusterResponse> {
    AdminRequest::new(Destination::Any, DescribeClusterRequest { endpoint_type, ..Default::default() })
}

/// The response has the levels of the cluster's features.
pub fn describe_features() -> AdminRequest<ApiVersionsResponse> {
    let request = ApiVersionsRequest {
        client_software_name: "corelane".into(),
        client_software_version: env!("CARGO_PKG_VERSION").into(),
    };
    AdminRequest::new(Destination::Any, request)
}

/// The finalized level of a feature, or 0 if it is off.
#[must_use]
pub fn feature_level(response: &ApiVersionsResponse, name: &str) -> i16 {
    response.finalized_features.iter().find(|it| it.name == name).map_or(0, |it| it.max_version_level)
}

/// The replicas of the metadata log.
pub fn describe_quorum() -> AdminRequest<DescribeQuorumResponse> {
    let partitions = vec![PartitionData { partition_index: 0 }];
    let topics = vec![TopicData { topic_name: METADATA_TOPIC_NAME.into(), partitions }];
    AdminRequest::new(Destination::Any, DescribeQuorumRequest { topics }).retry_on(|response| {
        let partition = response.topics.first().and_then(|topic| topic.partitions.first());
        controller_code(partition.map_or(response.error_code, |partition| partition.error_code))
    })
}

/// The quorum says NOT_LEADER_OR_FOLLOWER where the other APIs of a controller say NOT_CONTROLLER.
pub fn controller_code(code: ErrorCode) -> ErrorCode {
    if code == ErrorCode::NOT_LEADER_OR_FOLLOWER { ErrorCode::NOT_CONTROLLER } else { code }
}

/// Elects leaders for these partitions, or for all.
pub fn elect_leaders(kind: i8, wanted: Option<Partitions<'_>>, timeout_ms: i32) -> AdminRequest<ElectLeadersResponse> {
    let topic = |(topic, partitions)| elect_leaders_request::TopicPartitions { topic, partitions };
    let topic_partitions = wanted.map(|partitions| by_topic(partitions).map(topic).collect());
    let request = ElectLeadersRequest { election_type: kind, topic_partitions, timeout_ms };
    AdminRequest::new(Destination::Controller, request).retry_on(|it| it.error_code)
}

/// The data directories of a broker, with the sizes of these partitions or of all.
pub fn describe_log_dirs(to: Destination, wanted: Option<Partitions<'_>>) -> AdminRequest<DescribeLogDirsResponse> {
    let topic = |(topic, partitions)| describe_log_dirs_request::DescribableLogDirTopic { topic, partitions };
    AdminRequest::new(to, DescribeLogDirsRequest { topics: wanted.map(|all| by_topic(all).map(topic).collect()) })
}
