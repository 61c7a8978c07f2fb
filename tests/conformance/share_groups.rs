//! The APIs of a share group's coordinator in each version: keys 76, 77 and 90 to 92.

use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use corelane_core::protocol::messages::delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic;
use corelane_core::protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use corelane_core::protocol::messages::{
    AlterShareGroupOffsetsRequest, DeleteShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequest,
    ShareGroupDescribeRequest, ShareGroupHeartbeatRequest,
};
use corelane_simulation::client::Link;

use crate::groups::found;
use crate::{Topic, append, create, text};

/// Creates a topic of three records, and a group of the same name that starts at offset 1.
async fn started(link: &mut Link, version: i16, name: String) -> Topic {
    let topic = create(link, name, 1).await;
    append(link, &topic, 0, "job").await;
    found(link, &topic.name).await;
    let partitions = vec![AlterShareGroupOffsetsRequestPartition { partition_index: 0, start_offset: 1 }];
    let topics = vec![AlterShareGroupOffsetsRequestTopic { topic_name: text(&topic.name), partitions }];
    let request = AlterShareGroupOffsetsRequest { group_id: text(&topic.name), topics };
    let altered = link.call(version, &request).await.expect("is answered").responses.remove(0);
    assert_eq!((altered.topic_id, altered.partitions[0].error_code), (topic.id, ErrorCode::NONE));
    topic
}

async fn joined(link: &mut Link, version: i16, name: String) -> Topic {
    let topic = started(link, 0, name).await;
    let request = ShareGroupHeartbeatRequest {
        group_id: text(&topic.name),
        member_id: text("m"),
        subscribed_topic_names: Some(vec![text(&topic.name)]),
        ..Default::default()
    };
    let answer = link.call(version, &request).await.expect("is answered");
    assert_eq!((answer.error_code, answer.member_epoch, answer.heartbeat_interval_ms), (ErrorCode::NONE, 2, 5_000));
    let assigned = answer.assignment.expect("a join gets an assignment").topic_partitions.remove(0);
    assert_eq!((assigned.topic_id, assigned.partitions), (topic.id, vec![0]));
    topic
}

/// The start offset and the lag of each partition.
async fn offsets(link: &mut Link, version: i16, group: &str) -> Vec<(i64, i64)> {
    let groups = vec![DescribeShareGroupOffsetsRequestGroup { group_id: text(group), topics: None }];
    let answer = link.call(version, &DescribeShareGroupOffsetsRequest { groups }).await.expect("is answered");
    answer.groups[0].topics.iter().flat_map(|topic| &topic.partitions).map(|it| (it.start_offset, it.lag)).collect()
}

pub(crate) async fn heartbeat(version: i16, link: &mut Link) {
    joined(link, version, format!("share-joined-{version}")).await;
}

pub(crate) async fn describe(version: i16, link: &mut Link) {
    let topic = joined(link, 1, format!("share-described-{version}")).await;
    let request = ShareGroupDescribeRequest { group_ids: vec![text(&topic.name)], include_authorized_operations: true };
    let group = link.call(version, &request).await.expect("is answered").groups.remove(0);
    assert_eq!((group.group_state.as_str(), group.assignor_name.as_str()), ("Stable", "simple"));
    assert_eq!(*group.members[0].assignment.topic_partitions[0].topic_name, *topic.name);
    assert!(group.authorized_operations > 0);
}

pub(crate) async fn describe_offsets(version: i16, link: &mut Link) {
    let topic = started(link, 0, format!("share-offsets-{version}")).await;
    assert_eq!(offsets(link, version, &topic.name).await, [(1, if version >= 1 { 2 } else { -1 })]);
}

pub(crate) async fn alter_offsets(version: i16, link: &mut Link) {
    let topic = started(link, version, format!("share-altered-{version}")).await;
    assert_eq!(offsets(link, 1, &topic.name).await, [(1, 2)]);
}

pub(crate) async fn delete_offsets(version: i16, link: &mut Link) {
    let topic = started(link, 0, format!("share-deleted-{version}")).await;
    let topics = vec![DeleteShareGroupOffsetsRequestTopic { topic_name: text(&topic.name) }];
    let request = DeleteShareGroupOffsetsRequest { group_id: text(&topic.name), topics };
    let deleted = link.call(version, &request).await.expect("is answered").responses.remove(0);
    assert_eq!((deleted.topic_id, deleted.error_code), (topic.id, ErrorCode::NONE));
    assert_eq!(offsets(link, 1, &topic.name).await, []);
}
