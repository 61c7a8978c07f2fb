//! Envelope: serves a request that a broker forwards for its client (KIP-590).
//!
//! The inner request is authorized and charged as the client's. Its throttle time travels back in its response, and the
//! broker mutes the client. The connection between the nodes is never muted.

use std::net::IpAddr;
use std::rc::Rc;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use corelane_core::limits::CONTROLLER_REQUEST_BYTES_MAX;
use corelane_core::protocol::messages::{EnvelopeRequest, EnvelopeResponse};
use corelane_core::protocol::{ApiKey, ErrorCode};
use corelane_core::security::Principal;

use super::{check_node, refuse};
use crate::api::{self, HandlerResult, forwarded, served_versions};
use crate::request::memory_budget::responses::Stop;
use crate::request::peer::{Origin, Peer};
use crate::request::response::{Piece, Response};
use crate::request::{HeaderError, Request, ServeError};
use crate::services::Services;
use crate::shard::ShardSys;

pub(in crate::api) async fn serve<S: ShardSys>(services: &Rc<Services<S>>, request: &Request) -> HandlerResult<S> {
    let body: EnvelopeRequest = request.decode()?;
    let inner = match check_node(services, request).and_then(|()| open(services, request, body)) {
        Ok(inner) => inner,
        Err(code) => return refuse::<S, EnvelopeRequest>(request, code),
    };
    let (quorum, changes_voters) = (&services.control().quorum, forwarded::OF_CONTROLLERS.contains(&inner.key));
    let epoch = quorum.active_epoch();
    let is_oversized = inner.bytes() > CONTROLLER_REQUEST_BYTES_MAX;
    let wrap = |pieces: &Vec<Piece<S::File>>| {
        request.respond(&EnvelopeResponse { response_data: Some(without_size(pieces)), ..Default::default() })
    };
    match api::serve(Rc::clone(services), inner).await {
        // The broker repeats the request at the next leader. A leader that removes itself ends its epoch by success.
        _ if quorum.active_epoch() != epoch && !changes_voters => {
            refuse::<S, EnvelopeRequest>(request, ErrorCode::NOT_CONTROLLER)
        }
        Response::Frame(pieces, _) => wrap(&pieces),
        Response::Postponed(inner) if inner.bytes > services.shard.settings.request_bytes_max() => match inner.refuse()
        {
            Response::Frame(pieces, _) => wrap(&pieces),
            _ => refuse::<S, EnvelopeRequest>(request, ErrorCode::INVALID_REQUEST),
        },
        // The Envelope waits for the memory, and passes it on when it is served again.
        Response::Postponed(inner) => Err(Request::lacks_memory::<EnvelopeRequest>(inner.bytes)),
        Response::AwaitsExcessPermit(_) => Err(ServeError::Stopped(Stop::PoolFull)),
        // After UNSUPPORTED_VERSION a Kafka broker disconnects, and its client sends the request again.
        Response::Close if is_oversized => refuse::<S, EnvelopeRequest>(request, ErrorCode::INVALID_REQUEST),
        // The inner request is malformed. This code distinguishes that from a malformed Envelope.
        Response::Close | Response::Nothing => refuse::<S, EnvelopeRequest>(request, ErrorCode::UNSUPPORTED_VERSION),
    }
}

/// Returns the inner request with its client, or Kafka's error for the Envelope.
fn open<S: ShardSys>(services: &Services<S>, request: &Request, body: EnvelopeRequest) -> Result<Request, ErrorCode> {
    let principal = body.request_principal.and_then(Principal::from_bytes);
    let principal = principal.ok_or(ErrorCode::PRINCIPAL_DESERIALIZATION_FAILURE)?;
    let address = client_address(&body.client_host_address).ok_or(ErrorCode::INVALID_REQUEST)?;
    let peer = Rc::new(Peer::new(Origin { peer: address, ..request.origin }, Arc::new(principal), None));
    let versions = |key| served_versions(&services.shard, key).filter(|_| is_forwardable(key));
    let free_bytes = services.shard.settings.request_bytes_free;
    let inner = Request::parse(body.request_data, &peer, &services.shard.response_budget, free_bytes, versions)
        .map_err(|error| match error {
            HeaderError::UnsupportedApi(_) => ErrorCode::INVALID_REQUEST,
            _ => ErrorCode::UNSUPPORTED_VERSION,
        })?;
    // The broker then keeps the request for the next active controller. Its client would not retry.
    if services.shard.stopping.get() || services.control().active_controller().is_none() {
        return Err(ErrorCode::NOT_CONTROLLER);
    }
    Ok(inner.forwarded_in(request))
}

/// Whether an Envelope may hold this API.
fn is_forwardable(key: ApiKey) -> bool {
    forwarded::is_forwarded(key)
        || matches!(key, ApiKey::AlterConfigs | ApiKey::IncrementalAlterConfigs | ApiKey::AllocateProducerIds)
}

/// An IPv4 address in the form of IPv6 counts as IPv4, as it does in Java.
fn client_address(bytes: &[u8]) -> Option<IpAddr> {
    let address =
        <[u8; 4]>::try_from(bytes).map(IpAddr::from).or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from));
    Some(address.ok()?.to_canonical())
}

/// The header and body of a response in one buffer.
fn without_size<F>(pieces: &[Piece<F>]) -> Bytes {
    let mut frame = BytesMut::new();
    for piece in pieces {
        let Piece::Bytes(bytes) = piece else { unreachable!("only a Fetch sends from files") };
        frame.extend_from_slice(bytes);
    }
    frame.freeze().slice(size_of::<i32>()..)
}
