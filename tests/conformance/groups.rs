//! Fixtures for the tests of classic groups.

use corelane_core::base::Uuid;
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::{
    FindCoordinatorRequest, JoinGroupRequest, JoinGroupResponse, OffsetCommitRequest, OffsetFetchRequest,
    SyncGroupRequest, join_group_request, offset_commit_request, offset_fetch_request, sync_group_request,
};
use corelane_core::protocol::wire::KafkaString;
use corelane_simulation::client::Link;

use crate::{Topic, text};

pub(crate) const CONSUMER: &str = "consumer";
/// The member's metadata and assignment. The broker passes both on unchanged.
pub(crate) const METADATA: &[u8] = b"subscription";
pub(crate) const ASSIGNMENT: &[u8] = b"assignment";
/// First version in which a member asks for its id before it joins.
const VERSION_WITH_TWO_STEPS: i16 = 4;

/// The only member of a group.
pub(crate) struct Member {
    pub(crate) group: KafkaString,
    pub(crate) id: KafkaString,
    pub(crate) generation: i32,
}

pub(crate) async fn found(link: &mut Link, group: &str) {
    let request = FindCoordinatorRequest { coordinator_keys: vec![text(group)], ..Default::default() };
    let answer = link.call(6, &request).await.expect("is answered");
    assert_eq!(answer.coordinators[0].error_code, ErrorCode::NONE);
}

pub(crate) async fn join_once(link: &mut Link, version: i16, group: &str, id: KafkaString) -> JoinGroupResponse {
    let request = JoinGroupRequest {
        group_id: text(group),
        session_timeout_ms: 10_000,
        rebalance_timeout_ms: if version >= 1 { 10_000 } else { -1 },
        member_id: id,
        protocol_type: text(CONSUMER),
        protocols: vec![join_group_request::JoinGroupRequestProtocol {
            name: "range".into(),
            metadata: METADATA.into(),
        }],
        ..Default::default()
    };
    link.call(version, &request).await.expect("is answered")
}

pub(crate) async fn join(link: &mut Link, version: i16, group: &str) -> JoinGroupResponse {
    let first = join_once(link, version, group, "".into()).await;
    if version < VERSION_WITH_TWO_STEPS {
        return first;
    }
    assert_eq!(first.error_code, ErrorCode::MEMBER_ID_REQUIRED);
    assert!(!first.member_id.is_empty());
    join_once(link, version, group, first.member_id).await
}

pub(crate) fn sync_request(
    version: i16,
    member: &Member,
    assignments: &[(&KafkaString, &'static [u8])],
) -> SyncGroupRequest {
    let has_protocol = version >= 5;
    SyncGroupRequest {
        group_id: member.group.clone(),
        generation_id: member.generation,
        member_id: member.id.clone(),
        protocol_type: has_protocol.then(|| text(CONSUMER)),
        protocol_name: has_protocol.then(|| text("range")),
        assignments: assignments
            .iter()
            .map(|(id, assignment)| sync_group_request::SyncGroupRequestAssignment {
                member_id: (*id).clone(),
                assignment: (*assignment).into(),
            })
            .collect(),
        ..Default::default()
    }
}

/// A group of one member that has its assignment.
pub(crate) async fn stable(link: &mut Link, group: &str) -> Member {
    found(link, group).await;
    let joined = join(link, 9, group).await;
    assert_eq!(joined.error_code, ErrorCode::NONE);
    let member = Member { group: text(group), id: joined.member_id, generation: joined.generation_id };
    let request = sync_request(5, &member, &[(&member.id, ASSIGNMENT)]);
    assert_eq!(link.call(5, &request).await.expect("is answered").error_code, ErrorCode::NONE);
    member
}

pub(crate) fn commit_request(
    version: i16,
    member: &Member,
    topic: &Topic,
    partition: i32,
    offset: i64,
) -> OffsetCommitRequest {
    let by_id = version >= 10;
    OffsetCommitRequest {
        group_id: member.group.clone(),
        generation_id_or_member_epoch: member.generation,
        member_id: member.id.clone(),
        topics: vec![offset_commit_request::OffsetCommitRequestTopic {
            name: if by_id { "".into() } else { text(&topic.name) },
            topic_id: if by_id { topic.id } else { Uuid::ZERO },
            partitions: vec![offset_commit_request::OffsetCommitRequestPartition {
                partition_index: partition,
                committed_offset: offset,
                committed_leader_epoch: if version >= 6 { 0 } else { -1 },
                committed_metadata: Some("note".into()),
                ..Default::default()
            }],
        }],
        ..Default::default()
    }
}

pub(crate) async fn commit(link: &mut Link, member: &Member, topic: &Topic, partition: i32, offset: i64) {
    let answer = link.call(9, &commit_request(9, member, topic, partition, offset)).await.expect("is answered");
    assert_eq!(answer.topics[0].partitions[0].error_code, ErrorCode::NONE);
}

/// Committed offset and error of a partition, and the error of the group.
pub(crate) async fn committed(
    link: &mut Link,
    version: i16,
    group: &str,
    topic: Option<&Topic>,
    partition: i32,
) -> (Option<(i64, ErrorCode)>, ErrorCode) {
    let by_id = version >= 10;
    if version >= 8 {
        let topics = topic.map(|topic| {
            vec![offset_fetch_request::OffsetFetchRequestTopics {
                name: if by_id { "".into() } else { text(&topic.name) },
                topic_id: if by_id { topic.id } else { Uuid::ZERO },
                partition_indexes: vec![partition],
            }]
        });
        let group =
            offset_fetch_request::OffsetFetchRequestGroup { group_id: text(group), topics, ..Default::default() };
        let request = OffsetFetchRequest { groups: vec![group], ..Default::default() };
        let answer = link.call(version, &request).await.expect("is answered");
        let found = &answer.groups[0];
        if let (Some(topic), Some(reported)) = (topic, found.topics.first()) {
            if by_id {
                assert_eq!(reported.topic_id, topic.id);
            } else {
                assert_eq!(*reported.name, *topic.name);
            }
        }
        let one = found.topics.iter().flat_map(|topic| &topic.partitions).find(|one| one.partition_index == partition);
        return (one.map(|one| (one.committed_offset, one.error_code)), found.error_code);
    }
    let topics = topic.map(|topic| {
        vec![offset_fetch_request::OffsetFetchRequestTopic {
            name: text(&topic.name),
            partition_indexes: vec![partition],
        }]
    });
    let request = OffsetFetchRequest { group_id: text(group), topics, ..Default::default() };
    let answer = link.call(version, &request).await.expect("is answered");
    let one = answer.topics.iter().flat_map(|topic| &topic.partitions).find(|one| one.partition_index == partition);
    (one.map(|one| (one.committed_offset, one.error_code)), answer.error_code)
}
