//! RenewDelegationToken: extends the lifetime of a token.

use corelane_control::controller::TokenChange;
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::{RenewDelegationTokenRequest, RenewDelegationTokenResponse};

use super::delegation_tokens::{change, check_client, expiry};
use super::{HandlerResult, forwarded};
use crate::request::Request;
use crate::services::Services;
use crate::shard::ShardSys;

pub(super) async fn serve<S: ShardSys>(services: &Services<S>, request: &Request) -> HandlerResult<S> {
    let body: RenewDelegationTokenRequest = request.decode()?;
    let shard = &services.shard;
    let renewed = match check_client(shard, request) {
        Ok(()) if shard.forwards_changes() => return forwarded::serve(services, request).await,
        Ok(()) => {
            let by = request.peer.principal().to_string().into();
            change(shard, request, TokenChange::Renew { hmac: body.hmac, by, period_ms: body.renew_period_ms }).await
        }
        Err(code) => Err(code),
    };
    request.respond(&RenewDelegationTokenResponse {
        expiry_timestamp_ms: expiry(&renewed),
        error_code: renewed.err().unwrap_or(ErrorCode::NONE),
        ..Default::default()
    })
}
