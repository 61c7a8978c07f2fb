//! DescribeAcls in each version.

use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::DescribeAclsRequest;
use corelane_simulation::client::Link;

use crate::administration::{ANY, LITERAL};

/// The broker has no authorizer here, so it neither lists nor accepts ACLs.
pub(crate) async fn describe_acls(version: i16, link: &mut Link) {
    let request = DescribeAclsRequest {
        resource_type_filter: ANY,
        pattern_type_filter: LITERAL,
        operation: ANY,
        permission_type: ANY,
        ..Default::default()
    };
    let answer = link.call(version, &request).await.expect("is answered");
    assert_eq!(answer.error_code, ErrorCode::SECURITY_DISABLED);
    assert!(answer.error_message.is_some() && answer.resources.is_empty());
}
