//! Fixtures for the tests of groups of the consumer protocol (KIP-848).

use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};
use corelane_simulation::client::Link;

use crate::groups::found;
use crate::{Topic, create, text};

pub(crate) async fn beat(
    link: &mut Link,
    version: i16,
    request: &ConsumerGroupHeartbeatRequest,
) -> ConsumerGroupHeartbeatResponse {
    link.call(version, request).await.expect("is answered")
}

pub(crate) fn joining(group: &str, member: &str, topic: &Topic) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest {
        group_id: text(group),
        member_id: text(member),
        rebalance_timeout_ms: 60_000,
        subscribed_topic_names: Some(vec![text(&topic.name)]),
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    }
}

/// A group of one member that has both partitions of its topic.
pub(crate) async fn of_one(link: &mut Link, version: i16, group: &str) -> (Topic, ConsumerGroupHeartbeatResponse) {
    let topic = create(link, format!("{group}-topic"), 2).await;
    found(link, group).await;
    let joined = beat(link, version, &joining(group, "m", &topic)).await;
    assert_eq!((joined.error_code, joined.member_epoch, joined.heartbeat_interval_ms), (ErrorCode::NONE, 2, 5_000));
    let assigned = joined.assignment.clone().expect("who joins is told what it has").topic_partitions;
    assert_eq!((assigned.len(), assigned[0].topic_id, &assigned[0].partitions[..]), (1, topic.id, &[0, 1][..]));
    (topic, joined)
}
