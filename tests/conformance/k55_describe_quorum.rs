//! DescribeQuorum in each version.

use corelane_core::base::{LeaderEpoch, Offset, Timestamp, Uuid};
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::{DescribeQuorumRequest, describe_quorum_request};
use corelane_simulation::client::Link;

use crate::administration::NODE;
use crate::text;

pub(crate) async fn describe_quorum(version: i16, link: &mut Link) {
    let partition = |partition_index| describe_quorum_request::PartitionData { partition_index };
    let request = |name: &str, index| DescribeQuorumRequest {
        topics: vec![describe_quorum_request::TopicData { topic_name: text(name), partitions: vec![partition(index)] }],
    };
    let answer = link.call(version, &request("__cluster_metadata", 0)).await.expect("is answered");
    let found = &answer.topics[0].partitions[0];
    assert_eq!((answer.error_code, found.error_code, found.leader_id.0), (ErrorCode::NONE, ErrorCode::NONE, NODE));
    assert!(found.leader_epoch > LeaderEpoch(0) && found.high_watermark > Offset(0));
    let [voter] = found.current_voters.as_slice() else { panic!("one voter") };
    assert_eq!((voter.replica_id.0, voter.log_end_offset), (NODE, found.high_watermark));
    assert_eq!(voter.replica_directory_id == Uuid::ZERO, version < 2);
    assert_eq!(voter.last_caught_up_timestamp > Timestamp(0), version >= 1);
    assert!(found.observers.is_empty());
    let nodes: Vec<_> = answer.nodes.iter().map(|node| (node.node_id.0, node.listeners.len())).collect();
    assert_eq!(nodes, if version >= 2 { vec![(NODE, 1)] } else { Vec::new() });
    for (name, index) in [("__cluster_metadata", 1), ("other", 0)] {
        let answer = link.call(version, &request(name, index)).await.expect("is answered");
        let found = &answer.topics[0].partitions[0];
        assert_eq!(found.error_code, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
    }
}
