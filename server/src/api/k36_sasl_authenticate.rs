//! SaslAuthenticate: a step of a login.
//!
//! `connection::login` serves it during a login. This handler gets only requests that arrive at other times. As in
//! Kafka, a connection without SASL counts as authenticated from the start.

use bytes::Bytes;
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::{SaslAuthenticateRequest, SaslAuthenticateResponse};

use super::HandlerResult;
use crate::request::response::Response;
use crate::request::{Request, ServeError};
use crate::services::Services;
use crate::shard::ShardSys;

pub(super) async fn serve<S: ShardSys>(_services: &Services<S>, request: &Request) -> HandlerResult<S> {
    token(request)?;
    let message = "SaslAuthenticate request received after successful authentication";
    error_response(request, ErrorCode::ILLEGAL_SASL_STATE, message.to_owned())
}

/// Decodes the client's SASL token.
pub(crate) fn token(request: &Request) -> Result<Bytes, ServeError> {
    let body: SaslAuthenticateRequest = request.decode()?;
    Ok(body.auth_bytes)
}

/// Responds with the broker's SASL token. The last step carries the session lifetime, or 0 for no limit.
pub(crate) fn answer<F>(request: &Request, token: Bytes, lifetime_ms: u64) -> Result<Response<F>, ServeError> {
    let session_lifetime_ms = i64::try_from(lifetime_ms).unwrap_or(i64::MAX);
    // Kafka's text is empty here, not null.
    let error_message = Some("".into());
    request.respond(&SaslAuthenticateResponse {
        error_message,
        auth_bytes: token,
        session_lifetime_ms,
        ..Default::default()
    })
}

/// The response to a login that has failed.
pub(crate) fn refuse<F>(request: &Request, message: String) -> Result<Response<F>, ServeError> {
    error_response(request, ErrorCode::SASL_AUTHENTICATION_FAILED, message)
}

fn error_response<F>(request: &Request, error_code: ErrorCode, message: String) -> Result<Response<F>, ServeError> {
    request.respond(&SaslAuthenticateResponse { error_code, error_message: Some(message.into()), ..Default::default() })
}
