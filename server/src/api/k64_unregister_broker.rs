//! UnregisterBroker: removes a broker that is gone for good.

use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::{UnregisterBrokerRequest, UnregisterBrokerResponse};
use corelane_core::security::acl::Operation;

use super::HandlerResult;
use crate::request::Request;
use crate::security::words;
use crate::services::Services;
use crate::shard::ShardSys;

pub(super) async fn serve<S: ShardSys>(services: &Services<S>, request: &Request) -> HandlerResult<S> {
    let body: UnregisterBrokerRequest = request.decode()?;
    let (shard, config) = (&services.shard, &services.shard.settings.config);
    let refused = |error_code, message: String| UnregisterBrokerResponse {
        error_code,
        error_message: Some(message.into()),
        ..Default::default()
    };
    if let Err(code) = services.security.access(request).cluster(Operation::ALTER) {
        return request.respond(&refused(code, words(code).to_owned()));
    }
    let broker_id = shard.view(request.origin).node(body.broker_id);
    // Kafka would agree, and leave a cluster that serves no client.
    if config.is_broker && broker_id == config.node_id.0 && shard.catalog().is_only_broker() {
        let message = format!("broker {} runs, and is all there is of this cluster", body.broker_id);
        return request.respond(&refused(ErrorCode::INVALID_REQUEST, message));
    }
    let decided = shard.decide(UnregisterBrokerRequest { broker_id }, request.version).await;
    request.respond(&decided.unwrap_or_else(|why| refused(why.code(), why.to_string())))
}
