//! ConsumerGroupHeartbeat: takes the subscription of a member, and gives it its assignment (KIP-848).

use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};
use corelane_core::security::acl::Operation;

use super::{HandlerResult, coordinator};
use crate::request::Request;
use crate::security::Access;
use crate::services::Services;
use crate::shard::ShardSys;

pub(super) async fn serve<S: ShardSys>(services: &Services<S>, request: &Request) -> HandlerResult<S> {
    let body: ConsumerGroupHeartbeatRequest = request.decode()?;
    if !coordinator::has_consumer_protocol(&services.shard.catalog()) {
        let error_code = ErrorCode::UNSUPPORTED_VERSION;
        return request.respond(&ConsumerGroupHeartbeatResponse { error_code, ..Default::default() });
    }
    if let Err(error_code) = check(&services.security.access(request), &body) {
        return request.respond(&ConsumerGroupHeartbeatResponse { error_code, ..Default::default() });
    }
    let group_id = body.group_id.clone();
    request.respond(&coordinator::call(&services.shard, request, &group_id, body).await)
}

/// Checks that the client may read the group and describe the topics that it names. The coordinator checks the topics
/// that match a pattern.
fn check(access: &Access<'_>, body: &ConsumerGroupHeartbeatRequest) -> Result<(), ErrorCode> {
    access.group(Operation::READ, &body.group_id)?;
    body.subscribed_topic_names.iter().flatten().try_for_each(|topic| access.topic(Operation::DESCRIBE, topic))
}
