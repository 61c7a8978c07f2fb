//! DescribeQuorum: describes the quorum of the metadata log. This node is its only voter.

use corelane_core::base::{PartitionIndex, Uuid};
use corelane_core::metadata::METADATA_TOPIC_NAME;
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::describe_quorum_response::{
    Listener, Node, PartitionData, ReplicaState, TopicData,
};
use corelane_core::protocol::messages::{DescribeQuorumRequest, DescribeQuorumResponse};
use corelane_core::security::acl::Operation;

use super::HandlerResult;
use crate::controller::controller_endpoint;
use crate::metadata::METADATA_PARTITION;
use crate::request::Request;
use crate::security::words;
use crate::services::Services;
use crate::shard::ShardSys;
use crate::shard::listener_view::Endpoint;
use crate::shard::topology::CONTROLLER_SHARD;

/// First version whose response has directories and the endpoints of nodes.
const VERSION_WITH_NODES: i16 = 2;

pub(super) async fn serve<S: ShardSys>(services: &Services<S>, request: &Request) -> HandlerResult<S> {
    let body: DescribeQuorumRequest = request.decode()?;
    let shard = &services.shard;
    if let Err(error_code) = services.security.access(request).cluster(Operation::DESCRIBE) {
        let error_message = Some(words(error_code).into()).filter(|_| request.version >= VERSION_WITH_NODES);
        return request.respond(&DescribeQuorumResponse { error_code, error_message, ..Default::default() });
    }
    let catalog = shard.catalog();
    let node = shard.settings.config.node_id;
    let position = catalog.image.position;
    let now = shard.sys.wall();
    let with_nodes = request.version >= VERSION_WITH_NODES;
    let directory = catalog.image.broker(node).and_then(|broker| broker.log_dirs.first().copied());
    let directory = directory.filter(|_| with_nodes);
    let itself = ReplicaState {
        replica_id: node,
        replica_directory_id: directory.unwrap_or(Uuid::ZERO),
        log_end_offset: position.end_offset,
        last_fetch_timestamp: now,
        last_caught_up_timestamp: now,
    };
    let known = |topic: &str, index: i32| topic == METADATA_TOPIC_NAME && PartitionIndex(index) == METADATA_PARTITION;
    let topics = body.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|partition| {
            let partition_index = partition.partition_index;
            if !known(&topic.topic_name, partition_index) {
                let error_code = ErrorCode::UNKNOWN_TOPIC_OR_PARTITION;
                let error_message = Some("This server does not host this topic-partition.".into());
                return PartitionData { partition_index, error_code, error_message, ..Default::default() };
            }
            PartitionData {
                partition_index,
                leader_id: node,
                leader_epoch: position.epoch,
                high_watermark: position.end_offset,
                current_voters: vec![itself.clone()],
                ..Default::default()
            }
        });
        let partitions = partitions.collect();
        TopicData { topic_name: topic.topic_name, partitions }
    });
    let topics: Vec<TopicData> = topics.collect();
    // The controller has no listener of its own. Its endpoint is the listener that received this request.
    let answered = topics.iter().flat_map(|topic| &topic.partitions).any(|partition| partition.error_code.is_none());
    let reached = shard.view(request.origin).endpoint(CONTROLLER_SHARD).filter(|_| with_nodes && answered);
    let nodes = reached.map(|Endpoint { host, port, .. }| {
        let name = controller_endpoint().listener.into();
        Node { node_id: node, listeners: vec![Listener { name, host: host.into(), port }] }
    });
    let nodes = nodes.into_iter().collect();
    request.respond(&DescribeQuorumResponse { topics, nodes, ..Default::default() })
}
