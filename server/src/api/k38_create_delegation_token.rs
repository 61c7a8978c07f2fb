//! CreateDelegationToken: issues a token that authenticates its holder as the client, or as another user (KIP-48,
//! KIP-373).

use corelane_control::controller::TokenChange;
use corelane_core::protocol::messages::{CreateDelegationTokenRequest, CreateDelegationTokenResponse};
use corelane_core::protocol::{ErrorCode, KafkaString};
use corelane_core::security::acl::Operation;

use super::delegation_tokens::{NO_TIMESTAMP, USER, change, check_client};
use super::{HandlerResult, forwarded};
use crate::request::Request;
use crate::services::Services;
use crate::shard::ShardSys;

/// First version that may ask for a token for another principal.
const VERSION_WITH_OWNERS: i16 = 3;

pub(super) async fn serve<S: ShardSys>(services: &Services<S>, request: &Request) -> HandlerResult<S> {
    let body: CreateDelegationTokenRequest = request.decode()?;
    let shard = &services.shard;
    let requester = request.peer.principal();
    // Without a named owner, the client is the owner.
    let named =
        |owner: &Option<KafkaString>, default| owner.clone().filter(|owner| !owner.is_empty()).unwrap_or(default);
    let principal_type = named(&body.owner_principal_type, USER.into());
    let principal_name = named(&body.owner_principal_name, requester.name.clone());
    let owner = format!("{principal_type}:{principal_name}");
    let created = match check(services, request, &body, &owner) {
        Ok(()) if shard.forwards_changes() => return forwarded::serve(services, request).await,
        Ok(()) => {
            let renewers = body.renewers.iter().map(|it| format!("{}:{}", it.principal_type, it.principal_name).into());
            let create = TokenChange::Create {
                owner: owner.into(),
                requester: requester.to_string().into(),
                renewers: renewers.collect(),
                lifetime_ms: body.max_lifetime_ms,
            };
            change(shard, request, create).await
        }
        Err(code) => Err(code),
    };
    let (token_requester_principal_type, token_requester_principal_name) = if request.version >= VERSION_WITH_OWNERS {
        (USER.into(), requester.name.clone())
    } else {
        (KafkaString::EMPTY, KafkaString::EMPTY)
    };
    let expiry_timestamp_ms = created.as_ref().map_or(NO_TIMESTAMP, |token| token.expiration_timestamp);
    let mut answer = CreateDelegationTokenResponse {
        principal_type,
        principal_name,
        token_requester_principal_type,
        token_requester_principal_name,
        issue_timestamp_ms: NO_TIMESTAMP,
        expiry_timestamp_ms,
        max_timestamp_ms: NO_TIMESTAMP,
        ..Default::default()
    };
    match created.and_then(|token| {
        Ok((shard.settings.config.token_rules().ok_or(ErrorCode::DELEGATION_TOKEN_AUTH_DISABLED)?, token))
    }) {
        Ok((rules, token)) => {
            answer.issue_timestamp_ms = token.issue_timestamp;
            answer.max_timestamp_ms = token.max_timestamp;
            answer.hmac = rules.sign(&token.token_id);
            answer.token_id = token.token_id;
        }
        Err(code) => answer.error_code = code,
    }
    request.respond(&answer)
}

/// The checks that a broker makes before the controllers see the request.
fn check<S: ShardSys>(
    services: &Services<S>,
    request: &Request,
    body: &CreateDelegationTokenRequest,
    owner: &str,
) -> Result<(), ErrorCode> {
    check_client(&services.shard, request)?;
    if *owner != request.peer.principal().to_string() {
        services.security.access(request).tokens_of(Operation::CREATE_TOKENS, owner)?;
    }
    let is_user = |kind: &str| kind == USER;
    let are_users = body.renewers.iter().all(|renewer| is_user(&renewer.principal_type));
    if are_users && owner.split(':').next().is_some_and(is_user) {
        Ok(())
    } else {
        Err(ErrorCode::INVALID_PRINCIPAL_TYPE)
    }
}
