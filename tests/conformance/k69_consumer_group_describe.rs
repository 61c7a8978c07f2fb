//! ConsumerGroupDescribe in each version.

use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::ConsumerGroupDescribeRequest;
use corelane_core::protocol::messages::consumer_group_describe_response::DescribedGroup;
use corelane_simulation::client::Link;

use crate::consumer_groups::of_one;
use crate::text;

const SAME_SINCE_ALWAYS: i16 = 0;
/// Bits of the authorized operations of a group.
const DESCRIBE: i32 = 1 << 8;

async fn described(link: &mut Link, version: i16, group: &str) -> DescribedGroup {
    let request = ConsumerGroupDescribeRequest { group_ids: vec![text(group)], include_authorized_operations: true };
    link.call(version, &request).await.expect("is answered").groups.remove(0)
}

pub(crate) async fn describe(version: i16, link: &mut Link) {
    let group = format!("consumer-described-{version}");
    let (topic, _) = of_one(link, SAME_SINCE_ALWAYS, &group).await;
    let known = described(link, version, &group).await;
    assert_eq!(
        (known.error_code, known.group_state.as_str(), known.assignor_name.as_str()),
        (ErrorCode::NONE, "Stable", "uniform")
    );
    assert_eq!((known.group_epoch, known.assignment_epoch), (2, 2));
    assert_ne!(known.authorized_operations & DESCRIBE, 0);
    let member = &known.members[0];
    assert_eq!((member.member_id.as_str(), member.member_epoch), ("m", 2));
    assert_eq!(member.subscribed_topic_names, [text(&topic.name)]);
    assert_eq!(member.assignment, member.target_assignment);
    assert_eq!(*member.assignment.topic_partitions[0].topic_name, *topic.name);
    assert_eq!(member.member_type, if version >= 1 { 1 } else { -1 });
    let unknown = described(link, version, "consumer-nobody").await;
    assert_eq!(unknown.error_code, ErrorCode::GROUP_ID_NOT_FOUND);
    let nameless = described(link, version, "").await;
    assert_eq!(nameless.error_code, ErrorCode::INVALID_GROUP_ID);
}
