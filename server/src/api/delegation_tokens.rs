//! The code that the delegation token APIs share.

use corelane_control::controller::TokenChange;
use corelane_core::config::SecurityProtocol;
use corelane_core::protocol::records::DelegationTokenRecord;
use corelane_core::protocol::{ErrorCode, KafkaString};
use corelane_core::security::Principal;

use crate::request::Request;
use crate::request::witness::Resource;
use crate::shard::calls::ChangeToken;
use crate::shard::{Shard, ShardSys};

/// The value of every timestamp in an error response.
pub(super) const NO_TIMESTAMP: i64 = -1;
/// The type of every principal.
pub(super) const USER: &str = "User";

/// Checks that the client may use the token APIs: it must be authenticated, and not by a token. The broker that
/// forwards a request has checked the client's connection.
pub(super) fn check_client<S: ShardSys>(shard: &Shard<S>, request: &Request) -> Result<(), ErrorCode> {
    let protocol = shard.settings.config.security.get(request.origin.listener).map(|security| security.protocol);
    let principal = request.peer.principal();
    let is_known = match protocol {
        _ if request.is_forwarded => true,
        Some(SecurityProtocol::SaslPlaintext | SecurityProtocol::SaslSsl) => true,
        Some(SecurityProtocol::Ssl) => *principal != Principal::anonymous(),
        Some(SecurityProtocol::Plaintext) | None => false,
    };
    if is_known && !principal.is_by_token { Ok(()) } else { Err(ErrorCode::DELEGATION_TOKEN_REQUEST_NOT_ALLOWED) }
}

/// Has the controller change a token, and returns its new state.
pub(super) async fn change<S: ShardSys>(
    shard: &Shard<S>,
    request: &Request,
    change: TokenChange,
) -> Result<DelegationTokenRecord, ErrorCode> {
    if shard.settings.config.token_rules().is_none() {
        return Err(ErrorCode::DELEGATION_TOKEN_AUTH_DISABLED);
    }
    let token = shard.call(shard.sys.control(), ChangeToken(change)).await.map_err(|why| {
        // The response has no field for a message.
        if why.code() == ErrorCode::POLICY_VIOLATION {
            tracing::warn!(%why, "a delegation token was refused");
        }
        why.code()
    })??;
    request.witness.note(|facts| facts.resources.push(Resource { name: token.token_id.clone(), is_local: true }));
    Ok(token)
}

/// Splits a principal into type and name.
pub(super) fn parts(principal: &str) -> (KafkaString, KafkaString) {
    let (kind, name) = principal.split_once(':').unwrap_or((USER, principal));
    (KafkaString::copied(kind), KafkaString::copied(name))
}

/// The expiry timestamp for the response. As in Kafka, its value after a failure depends on the error.
pub(super) fn expiry(changed: &Result<DelegationTokenRecord, ErrorCode>) -> i64 {
    match changed {
        Ok(token) => token.expiration_timestamp,
        Err(ErrorCode::DELEGATION_TOKEN_REQUEST_NOT_ALLOWED) => NO_TIMESTAMP,
        Err(_) => 0,
    }
}
