//! The handlers that only controller listeners have. They run on the control thread.

pub(super) mod admission;
pub(super) mod k58_envelope;
pub(super) mod members;
pub(super) mod quorum;

use corelane_core::protocol::{ErrorCode, Request as RequestMessage};
use corelane_core::security::acl::Operation;

use super::HandlerResult;
use crate::request::Request;
use crate::request::response::Response;
use crate::services::Services;
use crate::shard::ShardSys;

/// Checks that the sender of a request may act as a node of the cluster.
fn check_node<S: ShardSys>(services: &Services<S>, request: &Request) -> Result<(), ErrorCode> {
    let allowed = services.security.access(request).cluster(Operation::CLUSTER_ACTION);
    // The ACLs may not have arrived yet, and a Kafka node exits when it is denied.
    allowed
        .map_err(|code| if services.control().quorum.is_caught_up() { code } else { ErrorCode::BROKER_NOT_AVAILABLE })
}

/// Refuses a request as a whole.
fn refuse<S: ShardSys, R: RequestMessage>(request: &Request, code: ErrorCode) -> HandlerResult<S> {
    R::error_response(code).map_or(Ok(Response::Close), |response| request.respond(&response))
}
