//! ExpireDelegationToken: expires a token, now or after a period. Sessions that used it remain valid until then.

use corelane_control::controller::TokenChange;
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::{ExpireDelegationTokenRequest, ExpireDelegationTokenResponse};

use super::delegation_tokens::{change, check_client, expiry};
use super::{HandlerResult, forwarded};
use crate::request::Request;
use crate::services::Services;
use crate::shard::ShardSys;

pub(super) async fn serve<S: ShardSys>(services: &Services<S>, request: &Request) -> HandlerResult<S> {
    let body: ExpireDelegationTokenRequest = request.decode()?;
    let shard = &services.shard;
    let expired = match check_client(shard, request) {
        Ok(()) if shard.forwards_changes() => return forwarded::serve(services, request).await,
        Ok(()) => {
            let by = request.peer.principal().to_string().into();
            change(shard, request, TokenChange::Expire { hmac: body.hmac, by, period_ms: body.expiry_time_period_ms })
                .await
        }
        Err(code) => Err(code),
    };
    request.respond(&ExpireDelegationTokenResponse {
        expiry_timestamp_ms: expiry(&expired),
        error_code: expired.err().unwrap_or(ErrorCode::NONE),
        ..Default::default()
    })
}
