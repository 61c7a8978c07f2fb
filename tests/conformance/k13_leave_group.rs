//! LeaveGroup in each version.

use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::{LeaveGroupRequest, leave_group_request};
use corelane_simulation::client::Link;

use crate::groups::stable;

pub(crate) async fn leave_group(version: i16, link: &mut Link) {
    let member = stable(link, &format!("leave-{version}")).await;
    for code in [ErrorCode::NONE, ErrorCode::UNKNOWN_MEMBER_ID] {
        let several = version >= 3;
        let identity = leave_group_request::MemberIdentity { member_id: member.id.clone(), ..Default::default() };
        let request = LeaveGroupRequest {
            group_id: member.group.clone(),
            member_id: if several { "".into() } else { member.id.clone() },
            members: if several { vec![identity] } else { Vec::new() },
        };
        let answer = link.call(version, &request).await.expect("is answered");
        let reported = answer.members.first().map_or(answer.error_code, |member| member.error_code);
        assert_eq!((reported, answer.members.len()), (code, usize::from(several)));
    }
}
