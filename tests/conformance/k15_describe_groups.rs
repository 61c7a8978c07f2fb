//! DescribeGroups in each version.

use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::DescribeGroupsRequest;
use corelane_simulation::client::Link;

use crate::groups::{ASSIGNMENT, CONSUMER, METADATA, stable};
use crate::text;

pub(crate) async fn describe_groups(version: i16, link: &mut Link) {
    let member = stable(link, &format!("described-{version}")).await;
    let request = DescribeGroupsRequest {
        groups: vec![member.group.clone(), text("nobody")],
        include_authorized_operations: version >= 3,
    };
    let answer = link.call(version, &request).await.expect("is answered");
    let [described, none] = answer.groups.as_slice() else { panic!("two groups were asked for") };
    assert_eq!((described.error_code, &*described.group_state), (ErrorCode::NONE, "Stable"));
    assert_eq!((&*described.protocol_type, &*described.protocol_data), (CONSUMER, "range"));
    assert_eq!(described.authorized_operations, if version >= 3 { 0b1101_0100_1000 } else { i32::MIN });
    let [reported] = described.members.as_slice() else { panic!("one member") };
    assert_eq!((&reported.member_id, &*reported.client_host), (&member.id, "/127.0.0.1"));
    assert_eq!((&*reported.member_metadata, &*reported.member_assignment), (METADATA, ASSIGNMENT));
    assert_eq!(&*none.group_state, "Dead");
    let code = if version >= 6 { ErrorCode::GROUP_ID_NOT_FOUND } else { ErrorCode::NONE };
    assert_eq!(none.error_code, code);
}
