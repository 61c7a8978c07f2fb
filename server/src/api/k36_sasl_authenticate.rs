//! SaslAuthenticate: a step of a login.
//!
//! `connection::login` serves it on listeners with SASL. Here come those that are out of place. Without SASL a connection
//! counts as logged in from the start, as in Kafka.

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

/// What the client sends in this step.
pub(crate) fn token(request: &Request) -> Result<Bytes, ServeError> {
    let body: SaslAuthenticateRequest = request.decode()?;
    Ok(body.auth_bytes)
}

/// The broker's part of the step. The last one says for how long the client may stay, or 0 if there is no end.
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
