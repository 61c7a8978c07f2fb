//! AlterPartitionReassignments in each version.

use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::{AlterPartitionReassignmentsRequest, alter_partition_reassignments_request};
use corelane_simulation::client::Link;

use crate::administration::NODE;
use crate::{create, text};

pub(crate) async fn alter_partition_reassignments(version: i16, link: &mut Link) {
    let topic = create(link, format!("reassign-{version}"), 1).await;
    for (name, replicas, code) in [
        (&*topic.name, Some(vec![NODE]), ErrorCode::NONE),
        (&*topic.name, Some(vec![NODE, 7]), ErrorCode::INVALID_REPLICA_ASSIGNMENT),
        (&*topic.name, Some(vec![NODE, NODE]), ErrorCode::INVALID_REPLICA_ASSIGNMENT),
        (&*topic.name, Some(vec![]), ErrorCode::INVALID_REPLICA_ASSIGNMENT),
        (&*topic.name, None, ErrorCode::NO_REASSIGNMENT_IN_PROGRESS),
        ("nowhere", Some(vec![NODE]), ErrorCode::UNKNOWN_TOPIC_OR_PARTITION),
    ] {
        let requested = alter_partition_reassignments_request::ReassignablePartition { partition_index: 0, replicas };
        let topics = vec![alter_partition_reassignments_request::ReassignableTopic {
            name: text(name),
            partitions: vec![requested],
        }];
        let request = AlterPartitionReassignmentsRequest { topics, ..Default::default() };
        let answer = link.call(version, &request).await.expect("is answered");
        let found = &answer.responses[0].partitions[0];
        assert_eq!((answer.error_code, found.error_code), (ErrorCode::NONE, code), "{:?}", found.error_message);
        let has_words = !matches!(code, ErrorCode::NONE | ErrorCode::NO_REASSIGNMENT_IN_PROGRESS);
        assert_eq!(found.error_message.is_some(), has_words);
    }
}
