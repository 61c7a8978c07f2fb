//! SaslHandshake: begins a login by one of the mechanisms that the listener has.
//!
//! `connection::login` serves it during a login. This handler gets only unexpected requests: in a session that never
//! expires, and on listeners without SASL. Kafka lists this API and SaslAuthenticate on every listener, and clients
//! infer the age of a broker from them.

use corelane_core::protocol::messages::{SaslHandshakeRequest, SaslHandshakeResponse};
use corelane_core::protocol::{ErrorCode, KafkaString};

use super::HandlerResult;
use crate::request::response::Response;
use crate::request::{Request, ServeError};
use crate::services::Services;
use crate::shard::ShardSys;

pub(super) async fn serve<S: ShardSys>(_services: &Services<S>, request: &Request) -> HandlerResult<S> {
    mechanism(request)?;
    answer(request, ErrorCode::ILLEGAL_SASL_STATE, std::iter::empty())
}

/// The mechanism that the client asks for.
pub(crate) fn mechanism(request: &Request) -> Result<KafkaString, ServeError> {
    let body: SaslHandshakeRequest = request.decode()?;
    Ok(body.mechanism)
}

/// The response, with the mechanisms that the client may choose from.
pub(crate) fn answer<F>(
    request: &Request,
    error_code: ErrorCode,
    mechanisms: impl Iterator<Item = &'static str>,
) -> Result<Response<F>, ServeError> {
    let mechanisms = mechanisms.map(KafkaString::from_static).collect();
    request.respond(&SaslHandshakeResponse { error_code, mechanisms })
}
