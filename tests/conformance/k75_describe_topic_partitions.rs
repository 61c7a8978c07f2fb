//! DescribeTopicPartitions in each version.

use corelane_core::base::PartitionIndex;
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::{DescribeTopicPartitionsRequest, describe_topic_partitions_request};
use corelane_simulation::client::Link;

use crate::{TOPIC_OPERATIONS, create, text};

pub(crate) async fn describe_topic_partitions(version: i16, link: &mut Link) {
    let topic = create(link, format!("pages-{version}"), 3).await;
    let request_for = |names: &[&str], limit, cursor| DescribeTopicPartitionsRequest {
        topics: names.iter().map(|name| describe_topic_partitions_request::TopicRequest { name: text(name) }).collect(),
        response_partition_limit: limit,
        cursor,
    };
    let answer = link.call(version, &request_for(&[&topic.name], 2, None)).await.expect("is answered");
    let found = &answer.topics[0];
    assert_eq!(
        (found.error_code, found.name.as_deref(), found.topic_id),
        (ErrorCode::NONE, Some(&*topic.name), topic.id)
    );
    assert_eq!(found.topic_authorized_operations, TOPIC_OPERATIONS);
    let leaders: Vec<_> =
        found.partitions.iter().map(|p| (p.partition_index.0, p.leader_id, p.leader_epoch.0)).collect();
    let node = found.partitions[0].leader_id;
    assert_eq!(leaders, [(0, node, 0), (1, node, 0)]);
    assert!(found.partitions.iter().all(|p| p.replica_nodes == [node] && p.isr_nodes == [node]));
    let cursor = answer.next_cursor.expect("there is another page");
    assert_eq!((&*cursor.topic_name, cursor.partition_index), (&*topic.name, 2));
    let cursor = describe_topic_partitions_request::Cursor {
        topic_name: cursor.topic_name.clone(),
        partition_index: cursor.partition_index,
    };
    let answer = link.call(version, &request_for(&[&topic.name], 2, Some(cursor))).await.expect("is answered");
    assert_eq!(answer.topics[0].partitions[0].partition_index, PartitionIndex(2));
    assert_eq!(answer.next_cursor, None);
    let answer = link.call(version, &request_for(&["nowhere"], 2, None)).await.expect("is answered");
    assert_eq!(answer.topics[0].error_code, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
    let answer = link.call(version, &request_for(&[], 2_000, None)).await.expect("is answered");
    assert!(answer.topics.iter().any(|found| found.name.as_deref() == Some(&*topic.name)), "no names are all names");
}
