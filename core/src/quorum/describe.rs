//! The leader's answer to DescribeQuorum.

use super::{Leader, is_metadata_partition};
use crate::base::{Monotonic, Offset, Timestamp, Uuid};
use crate::protocol::messages::describe_quorum_response::{Listener, Node, PartitionData, ReplicaState, TopicData};
use crate::protocol::messages::{DescribeQuorumRequest, DescribeQuorumResponse};
use crate::protocol::{ErrorCode, KafkaString};

/// First version whose response has directories and the endpoints of nodes.
const VERSION_WITH_NODES: i16 = 2;

impl Leader {
    /// Describes the quorum. The response names no node if no controller listener is open.
    #[must_use]
    pub fn describe(
        &self,
        request: &DescribeQuorumRequest,
        version: i16,
        (now, wall): (Monotonic, Timestamp),
    ) -> DescribeQuorumResponse {
        let with_nodes = version >= VERSION_WITH_NODES;
        let mut is_described = false;
        let mut partition = |topic: &str, partition_index| {
            if !is_metadata_partition(topic, partition_index) {
                let error_code = ErrorCode::UNKNOWN_TOPIC_OR_PARTITION;
                let error_message = Some("This server does not host this topic-partition.".into());
                return PartitionData { partition_index, error_code, error_message, ..Default::default() };
            }
            // Only the first entry lists the observers, so that a request cannot multiply them.
            let is_first = !std::mem::replace(&mut is_described, true);
            PartitionData {
                partition_index,
                leader_id: self.node.id,
                leader_epoch: self.epoch(),
                high_watermark: self.high_watermark().unwrap_or(Offset(-1)),
                current_voters: vec![self.describe_itself(with_nodes, wall)],
                observers: if is_first { self.describe_observers(with_nodes, now) } else { Vec::new() },
                ..Default::default()
            }
        };
        let topics = request.topics.iter().map(|topic| TopicData {
            topic_name: topic.topic_name.clone(),
            partitions: topic.partitions.iter().map(|it| partition(&topic.topic_name, it.partition_index)).collect(),
        });
        let topics = topics.collect();
        let listeners = self.endpoints.iter().map(|endpoint| Listener {
            name: KafkaString::copied(&endpoint.listener),
            host: KafkaString::copied(&endpoint.host),
            port: endpoint.port,
        });
        let has_node = with_nodes && is_described && !self.endpoints.is_empty();
        let node = has_node.then(|| Node { node_id: self.node.id, listeners: listeners.collect() });
        DescribeQuorumResponse { topics, nodes: node.into_iter().collect(), ..Default::default() }
    }

    fn describe_itself(&self, with_directory: bool, wall: Timestamp) -> ReplicaState {
        // A voter from the settings has no directory id.
        let is_static = self.voters().is_empty() && !self.endpoints.is_empty();
        ReplicaState {
            replica_id: self.node.id,
            replica_directory_id: if with_directory && !is_static { self.node.directory_id } else { Uuid::ZERO },
            log_end_offset: self.durable_end(),
            last_fetch_timestamp: wall,
            last_caught_up_timestamp: wall,
        }
    }

    fn describe_observers(&self, with_directory: bool, now: Monotonic) -> Vec<ReplicaState> {
        let states = self.observers.current(now).map(|((replica_id, directory), progress)| ReplicaState {
            replica_id,
            replica_directory_id: if with_directory { directory } else { Uuid::ZERO },
            log_end_offset: progress.log_end,
            last_fetch_timestamp: progress.fetched_at,
            last_caught_up_timestamp: progress.caught_up_at,
        });
        states.collect()
    }
}
