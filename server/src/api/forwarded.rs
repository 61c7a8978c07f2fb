//! Forwards requests to the active controller, unless this node is the only voter. Requests and responses pass through
//! unchanged.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use corelane_core::limits::{CONTROLLER_REQUEST_BYTES_MAX, FORWARDED_ORPHAN_MS_MAX};
use corelane_core::protocol::messages::{RequestHeader, ResponseHeader};
use corelane_core::protocol::wire::{Reader, Writer};
use corelane_core::protocol::{ApiError, ApiKey, ErrorCode, Message, Request as RequestMessage};

use super::HandlerResult;
use crate::request::response::{Piece, Response};
use crate::request::{Request, ServeError};
use crate::services::Services;
use crate::shard::calls::{Forward, ForwardedAnswer};
use crate::shard::{Shard, ShardSys};
use crate::task_sync::{Either, first_of};

/// Bytes of an Envelope besides its request and its principal: header, lengths and the client's address.
const ENVELOPE_BYTES_MAX: usize = 64;

/// The APIs that a broker listener offers only by forwarding them. The controllers serve all their versions.
pub(super) const OF_CONTROLLERS: [ApiKey; 2] = [ApiKey::AddRaftVoter, ApiKey::RemoveRaftVoter];

/// Whether a broker forwards this API to the controllers. AlterConfigs and IncrementalAlterConfigs are not listed:
/// some of their resources belong to this process, and only the others are forwarded, by [`send`].
pub(super) fn is_forwarded(key: ApiKey) -> bool {
    let is_of_controllers = OF_CONTROLLERS.contains(&key);
    is_of_controllers
        || matches!(
            key,
            ApiKey::CreateTopics
                | ApiKey::DeleteTopics
                | ApiKey::AlterUserScramCredentials
                | ApiKey::AlterClientQuotas
                | ApiKey::CreateAcls
                | ApiKey::DeleteAcls
                | ApiKey::CreatePartitions
                | ApiKey::CreateDelegationToken
                | ApiKey::RenewDelegationToken
                | ApiKey::ExpireDelegationToken
                | ApiKey::ElectLeaders
                | ApiKey::AlterPartitionReassignments
                | ApiKey::ListPartitionReassignments
                | ApiKey::DescribeQuorum
                | ApiKey::UpdateFeatures
                | ApiKey::UnregisterBroker
        )
}

/// Whether this broker checks such requests before it forwards them.
pub(super) fn is_checked_here(key: ApiKey) -> bool {
    matches!(key, ApiKey::CreateDelegationToken | ApiKey::RenewDelegationToken | ApiKey::ExpireDelegationToken)
}

/// Whether this thread forwards such a request, or a part of it.
pub(crate) fn goes_to_controllers<S: ShardSys>(shard: &Shard<S>, key: ApiKey) -> bool {
    let is_change = is_forwarded(key) || matches!(key, ApiKey::AlterConfigs | ApiKey::IncrementalAlterConfigs);
    is_change && (shard.forwards_changes() || (OF_CONTROLLERS.contains(&key) && !shard.is_control()))
}

/// The size up to which a request of this client fits into an Envelope, if the controllers have the
/// `socket.request.max.bytes` of this node.
pub(super) fn bytes_max<S: ShardSys>(shard: &Shard<S>, request: &Request) -> usize {
    let envelope_bytes = ENVELOPE_BYTES_MAX + request.peer.principal().to_bytes().map_or(0, |bytes| bytes.len());
    shard.settings.request_bytes_max().saturating_sub(envelope_bytes).min(CONTROLLER_REQUEST_BYTES_MAX)
}

/// Has the control thread forward a frame, and tells it when the client has gone.
async fn forward<S: ShardSys>(shard: &Shard<S>, request: &Request, frame: Bytes) -> Result<Option<Bytes>, ErrorCode> {
    let is_orphan = Arc::new(AtomicBool::new(false));
    let forward = Forward(frame, request.origin.peer, request.peer.principal(), Arc::clone(&is_orphan));
    let mut call = pin!(shard.call(shard.sys.control(), forward));
    let gone = async {
        request.peer.ended().await;
        shard.sys.sleep_until(shard.sys.now().plus_ms(FORWARDED_ORPHAN_MS_MAX)).await;
    };
    let answered = match first_of(call.as_mut(), gone).await {
        Either::First(answered) => answered,
        Either::Second(()) => {
            is_orphan.store(true, Ordering::Relaxed);
            call.await
        }
    };
    let Some(ForwardedAnswer { response, is_audited, is_repeated }) = answered? else { return Ok(None) };
    request.witness.note(|facts| {
        facts.is_delegated = is_audited;
        facts.is_repeated = is_repeated;
    });
    Ok(Some(response))
}

/// After a retriable error or a closed connection, the client itself would take the request to the next controller.
fn unknown_outcome() -> ApiError {
    let message = "a controller was lost while it held the request, so the outcome is unknown; check which changes \
                   were made, and send the others again in smaller requests";
    ApiError::new(ErrorCode::UNKNOWN_SERVER_ERROR, message)
}

pub(super) async fn serve<S: ShardSys>(services: &Services<S>, request: &Request) -> HandlerResult<S> {
    let (shard, frame) = (&services.shard, request.received());
    match forward(shard, request, frame).await {
        Ok(None) => Err(ServeError::Abandoned(Box::new(unknown_outcome()))),
        Ok(Some(response)) => {
            let size = i32::try_from(response.len()).unwrap_or(i32::MAX).to_be_bytes();
            let pieces = [Bytes::copy_from_slice(&size), response];
            Ok(Response::Frame(pieces.into_iter().map(Piece::Bytes).collect(), None))
        }
        // As in Kafka, the connection closes: a controller that lacks the request's version cannot answer in it. After
        // any other failure the client reconnects and retries.
        Err(error) => {
            let (api, version) = (request.key.name(), request.version);
            let why = if error == ErrorCode::UNSUPPORTED_VERSION { "the controllers lack this version" } else { "" };
            tracing::info!(api, version, %error, why, "request was not answered by the controllers");
            Ok(Response::Close)
        }
    }
}

/// Forwards `body` in place of the client's own. The controllers authorize and log it as the client's request.
///
/// # Errors
/// The controllers have not answered.
pub(super) async fn send<S: ShardSys, R: RequestMessage>(
    shard: &Shard<S>,
    request: &Request,
    body: &R,
) -> Result<R::Response, ApiError> {
    let failed = |why: String| ApiError::new(ErrorCode::UNKNOWN_SERVER_ERROR, why);
    let version = request.version;
    let header = RequestHeader {
        request_api_key: R::API as i16,
        request_api_version: version,
        correlation_id: request.correlation_id,
        client_id: request.client_id.clone(),
    };
    let mut writer = Writer::frame();
    let encoded = header.encode(&mut writer, R::API.request_header_version(version));
    let encoded = encoded.and_then(|()| body.encode(&mut writer, version)).and_then(|()| writer.into_frame());
    let frame = encoded.map_err(|error| failed(format!("the request could not be encoded: {error}")))?;
    // An Envelope holds the request without its size.
    let frame = Bytes::from(frame.concat()).slice(size_of::<i32>()..);
    let answered = forward(shard, request, frame).await.transpose().ok_or_else(unknown_outcome)?;
    let mut reader = Reader::new(answered.map_err(|error| match error {
        ErrorCode::REQUEST_TIMED_OUT => ApiError::new(error, "no controller has answered in time"),
        error => failed(format!("the controllers refuse the request from this broker: {}", error.name())),
    })?);
    let decoded = ResponseHeader::decode(&mut reader, R::API.response_header_version(version));
    let decoded = decoded.and_then(|_| R::Response::decode(&mut reader, version));
    decoded.map_err(|error| failed(format!("the answer of the controllers is malformed: {error}")))
}
