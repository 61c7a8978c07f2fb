//! AlterUserScramCredentials in each version.

use bytes::Bytes;
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use corelane_core::protocol::messages::{AlterUserScramCredentialsRequest, DescribeUserScramCredentialsRequest};
use corelane_simulation::client::Link;

use crate::text;

pub(crate) async fn alter_user_scram_credentials(version: i16, link: &mut Link) {
    let set = |name: &str, iterations| ScramCredentialUpsertion {
        name: text(name),
        mechanism: 1,
        iterations,
        salt: Bytes::from_static(b"salt"),
        salted_password: Bytes::from_static(b"salted"),
    };
    let delete = |name: &str| ScramCredentialDeletion { name: text(name), mechanism: 1 };
    for (deletions, upsertions, codes, known) in [
        (vec![], vec![set("a", 4_096), set("b", 1)], vec![ErrorCode::NONE, ErrorCode::UNACCEPTABLE_CREDENTIAL], 1),
        (vec![delete("a"), delete("b")], vec![], vec![ErrorCode::NONE, ErrorCode::RESOURCE_NOT_FOUND], 0),
    ] {
        let request = AlterUserScramCredentialsRequest { deletions, upsertions };
        let answer = link.call(version, &request).await.expect("is answered");
        let reported: Vec<_> = answer.results.iter().map(|result| result.error_code).collect();
        assert_eq!(reported, codes);
        let described = link.call(0, &DescribeUserScramCredentialsRequest { users: None }).await.expect("is answered");
        assert_eq!(described.results.len(), known);
    }
}
