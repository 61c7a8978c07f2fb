//! What the three requests on access control lists have in common: who may send them, and that there must be an authorizer.

use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::wire::KafkaString;
use corelane_core::security::acl::Operation;

use crate::request::Request;
use crate::security::words;
use crate::services::Services;
use crate::shard::ShardSys;

/// Error code and message of a refused request.
pub(super) type Refused = (ErrorCode, Option<KafkaString>);

/// Whether a client may see or change ACLs.
///
/// # Errors
/// It may not, or there is no authorizer; `without` is then Kafka's message. MirrorMaker copies no ACLs when it gets this error.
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
