//! JoinGroup: adds a member to its group. The response comes when all members have joined.

use corelane_core::protocol::KafkaString;
use corelane_core::protocol::messages::JoinGroupRequest;

use super::{HandlerResult, membership};
use crate::request::Request;
use crate::services::Services;
use crate::shard::ShardSys;

pub(super) async fn serve<S: ShardSys>(services: &Services<S>, request: &Request) -> HandlerResult<S> {
    let sys = &services.shard.sys;
    let (body, in_order) = request.decode_in_order::<JoinGroupRequest>(sys).await?;
    // The frame holds request memory, and the other members may take minutes.
    request.release_frame();
    let group_id = KafkaString::copied(&body.group_id);
    let response = membership::call_classic(services, request, in_order, group_id, body).await;
    request.respond_wide(sys, response).await
}
