//! GetTelemetrySubscriptions: lists the metrics that a client should push (KIP-714).

use corelane_core::base::Uuid;
use corelane_core::protocol::messages::{GetTelemetrySubscriptionsRequest, GetTelemetrySubscriptionsResponse};
use corelane_core::protocol::{ErrorCode, KafkaString};
use corelane_core::record::Codec;

use super::{HandlerResult, telemetry};
use crate::request::Request;
use crate::services::Services;
use crate::shard::ShardSys;

/// In order of preference.
const CODECS: [Codec; 4] = [Codec::Zstd, Codec::Lz4, Codec::Gzip, Codec::Snappy];

pub(super) async fn serve<S: ShardSys>(services: &Services<S>, request: &Request) -> HandlerResult<S> {
    let body: GetTelemetrySubscriptionsRequest = request.decode()?;
    let shard = &services.shard;
    let refuse = |error_code| {
        let response = GetTelemetrySubscriptionsResponse { error_code, ..Default::default() };
        request.respond(&response)
    };
    if services.metrics.telemetry().is_none() {
        return refuse(ErrorCode::UNSUPPORTED_VERSION);
    }
    let instance = match body.client_instance_id {
        Uuid::ZERO => Uuid::from_random(shard.random_bits()),
        known => known,
    };
    let now = shard.sys.now();
    let wanted = telemetry::wanted(services, telemetry::client(request, instance)).await;
    let recorded = services.metrics.telemetry_clients.borrow_mut().on_subscription_request(instance, &wanted, now);
    if let Err(error_code) = recorded {
        return refuse(error_code);
    }
    request.respond(&GetTelemetrySubscriptionsResponse {
        client_instance_id: instance,
        subscription_id: wanted.subscription_id,
        accepted_compression_types: CODECS.iter().map(|codec| *codec as i8).collect(),
        push_interval_ms: wanted.interval_ms,
        telemetry_max_bytes: i32::try_from(telemetry::bytes_max(shard)).unwrap_or(i32::MAX),
        // Cumulative counters can be exported unchanged.
        delta_temporality: false,
        requested_metrics: wanted.metrics.into_iter().map(KafkaString::from).collect(),
        ..Default::default()
    })
}
