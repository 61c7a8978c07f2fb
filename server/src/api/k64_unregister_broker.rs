//! UnregisterBroker: removes a broker that is gone for good. This node is the only broker, so the request is refused.

use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::{UnregisterBrokerRequest, UnregisterBrokerResponse};
use corelane_core::security::acl::Operation;

use super::HandlerResult;
use crate::request::Request;
use crate::security::words;
use crate::services::Services;
use crate::shard::ShardSys;

pub(super) async fn serve<S: ShardSys>(services: &Services<S>, request: &Request) -> HandlerResult<S> {
    let UnregisterBrokerRequest { broker_id, .. } = request.decode()?;
    let (error, message) = if let Err(code) = services.security.access(request).cluster(Operation::ALTER) {
        (code, words(code).to_owned())
    } else if services.shard.view(request.origin).node(broker_id) == services.shard.settings.config.node_id.0 {
        (ErrorCode::INVALID_REQUEST, format!("broker {broker_id} runs, and is all there is of this cluster"))
    } else {
        (ErrorCode::BROKER_ID_NOT_REGISTERED, format!("Broker ID {broker_id} is not currently registered"))
    };
    request.respond(&UnregisterBrokerResponse {
        error_code: error,
        error_message: Some(message.into()),
        ..Default::default()
    })
}
