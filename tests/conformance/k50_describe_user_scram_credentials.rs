//! DescribeUserScramCredentials in each version.

use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::{DescribeUserScramCredentialsRequest, describe_user_scram_credentials_request};
use corelane_simulation::client::Link;

use crate::text;

pub(crate) async fn describe_user_scram_credentials(version: i16, link: &mut Link) {
    let user = |name: &str| describe_user_scram_credentials_request::UserName { name: text(name) };
    for (users, codes) in [
        (None, vec![]),
        (Some(vec![]), vec![]),
        (
            Some(vec![user("a"), user("a"), user("b")]),
            vec![ErrorCode::DUPLICATE_RESOURCE, ErrorCode::RESOURCE_NOT_FOUND],
        ),
    ] {
        let answer = link.call(version, &DescribeUserScramCredentialsRequest { users }).await.expect("is answered");
        let reported: Vec<_> = answer.results.iter().map(|result| result.error_code).collect();
        assert_eq!((answer.error_code, reported), (ErrorCode::NONE, codes));
    }
}
