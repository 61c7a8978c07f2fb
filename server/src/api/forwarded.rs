//! Forwards requests to the active controller, unless this node is the only voter. Requests and responses pass through
//! unchanged.

use corelane_core::protocol::messages::{RequestHeader, ResponseHeader};
use corelane_core::protocol::wire::{Reader, Writer};
use corelane_core::protocol::{ApiError, ApiKey, ErrorCode, Message, Request as RequestMessage};

use super::HandlerResult;
use crate::request::Request;
use crate::request::response::{Piece, Response};
use crate::services::Services;
use crate::shard::calls::Forward;
use crate::shard::{Shard, ShardSys};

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

pub(super) async fn serve<S: ShardSys>(services: &Services<S>, request: &Request) -> HandlerResult<S> {
    let (shard, frame) = (&services.shard, request.body.whole().clone());
    match shard.call(shard.sys.control(), Forward(frame, request.origin.peer, request.peer.principal())).await {
        Ok(response) => {
            let size = i32::try_from(response.len()).unwrap_or(i32::MAX).to_be_bytes();
            let pieces = [bytes::Bytes::copy_from_slice(&size), response];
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
    let frame = bytes::Bytes::from(frame.concat()).slice(size_of::<i32>()..);
    let answered = shard.call(shard.sys.control(), Forward(frame, request.origin.peer, request.peer.principal())).await;
    let mut reader = Reader::new(answered.map_err(|error| match error {
        ErrorCode::REQUEST_TIMED_OUT => ApiError::new(error, "no controller has answered in time"),
        error => failed(format!("the controllers refuse the request from this broker: {}", error.name())),
    })?);
    let decoded = ResponseHeader::decode(&mut reader, R::API.response_header_version(version));
    let decoded = decoded.and_then(|_| R::Response::decode(&mut reader, version));
    decoded.map_err(|error| failed(format!("the answer of the controllers is malformed: {error}")))
}
