//! LeaveGroup: removes a member from its group, or several from version 3 on.

use corelane_core::protocol::messages::LeaveGroupRequest;
use corelane_core::security::acl::Operation;

use super::{HandlerResult, coordinator};
use crate::request::Request;
use crate::services::Services;
use crate::shard::ShardSys;

pub(super) async fn serve<S: ShardSys>(services: &Services<S>, request: &Request) -> HandlerResult<S> {
    let body: LeaveGroupRequest = request.decode()?;
    let group_id = body.group_id.clone();
    request.respond(&coordinator::call_if_authorized(services, request, Operation::READ, &group_id, body).await)
}
