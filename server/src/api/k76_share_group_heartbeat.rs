//! ShareGroupHeartbeat: takes the subscription of a member of a share group, and gives it its assignment (KIP-932).

use corelane_core::limits::SHARE_MEMBER_ID_LENGTH_MAX;
use corelane_core::protocol::messages::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};
use corelane_core::protocol::{ApiError, ErrorCode};
use corelane_core::security::acl::Operation;

use super::{HandlerResult, coordinator};
use crate::request::Request;
use crate::security::Access;
use crate::services::Services;
use crate::shard::ShardSys;

pub(super) async fn serve<S: ShardSys>(services: &Services<S>, request: &Request) -> HandlerResult<S> {
    let body: ShareGroupHeartbeatRequest = request.decode()?;
    if let Err(ApiError { code, message }) = coordinator::check_share_groups(&services.shard.catalog()) {
        let error_message = Some(message.into());
        return request.respond(&ShareGroupHeartbeatResponse { error_code: code, error_message, ..Default::default() });
    }
    if let Err(error_code) = check(&services.security.access(request), &body) {
        return request.respond(&ShareGroupHeartbeatResponse { error_code, ..Default::default() });
    }
    let group_id = body.group_id.clone();
    request.respond(&coordinator::call(&services.shard, request, &group_id, body).await)
}

/// Checks the client's rights and its member id, in Kafka's order.
fn check(access: &Access<'_>, body: &ShareGroupHeartbeatRequest) -> Result<(), ErrorCode> {
    access.group(Operation::READ, &body.group_id)?;
    if body.member_id.is_empty() || body.member_id.encode_utf16().nth(SHARE_MEMBER_ID_LENGTH_MAX).is_some() {
        return Err(ErrorCode::INVALID_REQUEST);
    }
    body.subscribed_topic_names.iter().flatten().try_for_each(|topic| access.topic(Operation::DESCRIBE, topic))
}
