//! What the requests on delegation tokens have in common: who may ask, and how a change is made.

use corelane_core::config::SecurityProtocol;
use corelane_core::metadata::TokenChange;
use corelane_core::protocol::records::DelegationTokenRecord;
use corelane_core::protocol::{ErrorCode, KafkaString};
use corelane_core::security::Principal;

use crate::request::Request;
use crate::shard::calls::ChangeToken;
use crate::shard::topology::CONTROLLER_SHARD;
use crate::shard::{Shard, ShardSys};

/// The value of every timestamp of a refusal.
pub(super) const NO_TIMESTAMP: i64 = -1;
/// The type of every principal.
pub(super) const USER: &str = "User";

/// Whether the client may ask for tokens at all: it must have said who it is, and not by a token.
pub(super) fn check_client<S: ShardSys>(shard: &Shard<S>, request: &Request) -> Result<(), ErrorCode> {
    let protocol = shard.settings.config.security.get(request.origin.listener).map(|security| security.protocol);
    let principal = request.peer.principal();
    let is_known = match protocol {
        Some(SecurityProtocol::SaslPlaintext | SecurityProtocol::SaslSsl) => true,
        Some(SecurityProtocol::Ssl) => *principal != Principal::anonymous(),
        Some(SecurityProtocol::Plaintext) | None => false,
    };
    if is_known && !principal.is_by_token { Ok(()) } else { Err(ErrorCode::DELEGATION_TOKEN_REQUEST_NOT_ALLOWED) }
}

/// Has shard 0 change a token. Gives it as it then is.
pub(super) async fn change<S: ShardSys>(
    shard: &Shard<S>,
    change: TokenChange,
) -> Result<DelegationTokenRecord, ErrorCode> {
    if shard.settings.config.token_rules().is_none() {
        return Err(ErrorCode::DELEGATION_TOKEN_AUTH_DISABLED);
    }
    shard.call(CONTROLLER_SHARD, ChangeToken(change)).await.unwrap_or(Err(ErrorCode::KAFKA_STORAGE_ERROR))
}

/// A principal in two parts, as responses have it.
pub(super) fn parts(principal: &str) -> (KafkaString, KafkaString) {
    let (kind, name) = principal.split_once(':').unwrap_or((USER, principal));
    (KafkaString::copied(kind), KafkaString::copied(name))
}

/// When a token ends that was to be changed. As in Kafka, it depends on the refusal what stands there instead.
pub(super) fn expiry(changed: &Result<DelegationTokenRecord, ErrorCode>) -> i64 {
    match changed {
        Ok(token) => token.expiration_timestamp,
        Err(ErrorCode::DELEGATION_TOKEN_REQUEST_NOT_ALLOWED) => NO_TIMESTAMP,
        Err(_) => 0,
    }
}
