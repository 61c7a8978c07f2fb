//! PushTelemetry: takes the metrics of a client, and hands them to the admin plane (KIP-714).

use corelane_core::base::Uuid;
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::{PushTelemetryRequest, PushTelemetryResponse};

use super::{HandlerResult, telemetry};
use crate::metrics::queries::ClientPush;
use crate::request::Request;
use crate::services::Services;
use crate::shard::ShardSys;

pub(super) async fn serve<S: ShardSys>(services: &Services<S>, request: &Request) -> HandlerResult<S> {
    let push: PushTelemetryRequest = request.decode()?;
    let error_code = take(services, request, push).await.err().unwrap_or(ErrorCode::NONE);
    request.respond(&PushTelemetryResponse { error_code, ..Default::default() })
}

async fn take<S: ShardSys>(
    services: &Services<S>,
    request: &Request,
    push: PushTelemetryRequest,
) -> Result<(), ErrorCode> {
    let shard = &services.shard;
    let queries = services.metrics.telemetry().ok_or(ErrorCode::UNSUPPORTED_VERSION)?;
    if push.client_instance_id == Uuid::ZERO {
        return Err(ErrorCode::INVALID_REQUEST);
    }
    let client = telemetry::client(request, push.client_instance_id);
    let bytes_max = telemetry::bytes_max(shard);
    // The time of the search must not make the next push seem early.
    let now = shard.sys.now();
    let wanted = telemetry::wanted(services, client.clone()).await;
    let codec = services.metrics.telemetry_clients.borrow_mut().on_push(&push, &wanted, bytes_max, now)?;
    if push.metrics.is_empty() || wanted.metrics.is_empty() {
        return Ok(());
    }
    // The copy keeps the queued metrics from holding the whole frame in memory.
    let metrics = bytes::Bytes::copy_from_slice(&push.metrics);
    let push = ClientPush { client, interval_ms: wanted.interval_ms, codec, metrics, bytes_max };
    // The client sends its metrics again after its interval.
    if queries.push(push) { Ok(()) } else { Err(ErrorCode::THROTTLING_QUOTA_EXCEEDED) }
}
