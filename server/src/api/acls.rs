//! The checks that DescribeAcls, CreateAcls and DeleteAcls share.

use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::wire::KafkaString;
use corelane_core::security::acl::Operation;

use crate::request::Request;
use crate::security::words;
use crate::services::Services;
use crate::shard::ShardSys;

/// Error code and message of a refused request.
pub(super) type Refused = (ErrorCode, Option<KafkaString>);

/// Checks that a client may see or change ACLs.
///
/// # Errors
/// The client is not authorized, or there is no authorizer. In the second case `without` is Kafka's message, and
/// MirrorMaker reacts by copying no ACLs.
pub(super) fn check<S: ShardSys>(
    services: &Services<S>,
    request: &Request,
    operation: Operation,
    without: &'static str,
) -> Result<(), Refused> {
    let access = services.security.access(request);
    if !access.has_authorizer() {
        return Err((ErrorCode::SECURITY_DISABLED, Some(KafkaString::from_static(without))));
    }
    access.cluster(operation).map_err(|code| (code, Some(KafkaString::from_static(words(code)))))
}
