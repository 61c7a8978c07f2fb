//! OffsetForLeaderEpoch in each version.

use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::{OffsetForLeaderEpochRequest, offset_for_leader_epoch_request};
use corelane_simulation::client::Link;

use crate::{append, create, text};

pub(crate) async fn offset_for_leader_epoch(version: i16, link: &mut Link) {
    let topic = create(link, format!("epoch-{version}"), 1).await;
    append(link, &topic, 0, "first").await;
    // Version 0 does not return the epoch. Version 2 adds the client's current leader epoch.
    let known = (ErrorCode::NONE, if version >= 1 { 0 } else { -1 }, 3);
    let believed = if version >= 2 { (ErrorCode::UNKNOWN_LEADER_EPOCH, -1, -1) } else { known };
    for (name, current_leader_epoch, leader_epoch, expected) in [
        (&*topic.name, -1, 0, known),
        (&*topic.name, 0, 0, known),
        (&*topic.name, -1, 5, (ErrorCode::NONE, -1, -1)),
        (&*topic.name, 7, 0, believed),
        ("nowhere", -1, 0, (ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, -1, -1)),
    ] {
        let partition = offset_for_leader_epoch_request::OffsetForLeaderPartition {
            partition: 0,
            current_leader_epoch,
            leader_epoch,
        };
        let topics = vec![offset_for_leader_epoch_request::OffsetForLeaderTopic {
            topic: text(name),
            partitions: vec![partition],
        }];
        let request = OffsetForLeaderEpochRequest { replica_id: -1, topics };
        let answer = link.call(version, &request).await.expect("is answered");
        let part = &answer.topics[0].partitions[0];
        let found = (part.error_code, part.leader_epoch.0, part.end_offset.0);
        assert_eq!(found, expected, "{name}, epoch {leader_epoch} with {current_leader_epoch}");
    }
}
