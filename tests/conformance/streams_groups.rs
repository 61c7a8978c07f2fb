//! StreamsGroupHeartbeat and StreamsGroupDescribe in each version.

use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::streams_group_heartbeat_request::{Subtopology, Topology};
use corelane_core::protocol::messages::{StreamsGroupDescribeRequest, StreamsGroupHeartbeatRequest};
use corelane_simulation::client::Link;

use crate::groups::found;
use crate::{create, text};

const ASSIGNMENT_DELAYED: i8 = 5;

/// Joins a new group that reads the topic of the same name.
async fn join(version: i16, link: &mut Link, group: &str) {
    create(link, group.to_owned(), 2).await;
    found(link, group).await;
    let subtopology = Subtopology { subtopology_id: text("0"), source_topics: vec![text(group)], ..Default::default() };
    let request = StreamsGroupHeartbeatRequest {
        group_id: text(group),
        member_id: text("m"),
        rebalance_timeout_ms: 60_000,
        topology: Some(Topology { epoch: 0, subtopologies: vec![subtopology] }),
        active_tasks: Some(Vec::new()),
        standby_tasks: Some(Vec::new()),
        warmup_tasks: Some(Vec::new()),
        ..Default::default()
    };
    let joined = link.call(version, &request).await.expect("is answered");
    assert_eq!((joined.error_code, joined.member_epoch, joined.heartbeat_interval_ms), (ErrorCode::NONE, 1, 5_000));
    assert_eq!(joined.status.expect("is never null")[0].status_code, ASSIGNMENT_DELAYED);
    assert_eq!(joined.acceptable_recovery_lag, if version >= 1 { 10_000 } else { -1 });
}

pub(crate) async fn heartbeat(version: i16, link: &mut Link) {
    join(version, link, &format!("streams-{version}")).await;
}

pub(crate) async fn describe(version: i16, link: &mut Link) {
    let name = format!("streams-described-{version}");
    join(0, link, &name).await;
    let request = StreamsGroupDescribeRequest {
        group_ids: vec![text(&name)],
        include_authorized_operations: true,
        include_topology_description: version >= 1,
    };
    let group = link.call(version, &request).await.expect("is answered").groups.remove(0);
    assert_eq!((group.error_code, group.group_epoch, &*group.members[0].member_id), (ErrorCode::NONE, 2, "m"));
    assert_eq!(group.topology.and_then(|it| it.subtopologies).expect("is stored")[0].source_topics, [text(&name)]);
    assert!(group.authorized_operations > 0);
    assert_eq!(group.assignor_name.as_deref(), (version >= 1).then_some("sticky"));
    assert_eq!(group.topology_description_status, i8::from(version >= 1));
}
