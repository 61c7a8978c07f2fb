//! OffsetCommit in each version.

use corelane_core::base::Uuid;
use corelane_core::protocol::ErrorCode;
use corelane_simulation::client::Link;

use crate::groups::{commit_request, committed, stable};
use crate::{Topic, create};

pub(crate) async fn offset_commit(version: i16, link: &mut Link) {
    let topic = create(link, format!("commit-{version}"), 1).await;
    let mut member = stable(link, &format!("commit-{version}")).await;
    let unknown = if version >= 10 { ErrorCode::UNKNOWN_TOPIC_ID } else { ErrorCode::UNKNOWN_TOPIC_OR_PARTITION };
    let nowhere = Topic { name: "nowhere".to_owned(), id: Uuid([7; 16]) };
    for (topic, partition, offset, code) in [
        (&topic, 0, 41, ErrorCode::NONE),
        (&topic, 0, 42, ErrorCode::NONE),
        (&topic, 7, 42, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION),
        (&nowhere, 0, 42, unknown),
    ] {
        let request = commit_request(version, &member, topic, partition, offset);
        let answer = link.call(version, &request).await.expect("is answered");
        let reported = &answer.topics[0].partitions[0];
        assert_eq!((reported.partition_index, reported.error_code), (partition, code));
    }
    let group = member.group.to_string();
    assert_eq!(committed(link, 10, &group, Some(&topic), 0).await, (Some((42, ErrorCode::NONE)), ErrorCode::NONE));
    member.generation += 1;
    let answer = link.call(version, &commit_request(version, &member, &topic, 0, 43)).await.expect("is answered");
    assert_eq!(answer.topics[0].partitions[0].error_code, ErrorCode::ILLEGAL_GENERATION);
}
