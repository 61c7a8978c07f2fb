//! The code that GetTelemetrySubscriptions and PushTelemetry share.

use corelane_core::base::Uuid;
use corelane_core::protocol::ApiKey;
use corelane_core::telemetry::{SubscriptionSearch, TelemetryClient, WantedMetrics};

use crate::request::Request;
use crate::services::Services;
use crate::shard::{Shard, ShardSys};

/// Whether an API is served only where there is an admin plane, which takes the metrics.
pub(super) fn is_telemetry(key: ApiKey) -> bool {
    matches!(key, ApiKey::GetTelemetrySubscriptions | ApiKey::PushTelemetry)
}

/// The client of a request, as subscriptions see it.
pub(super) fn client(request: &Request, instance: Uuid) -> TelemetryClient {
    TelemetryClient {
        instance,
        client_id: request.client_id.as_ref().map(|id| id.to_string().into()).unwrap_or_default(),
        software: request.peer.software(),
        address: request.origin.peer,
        port: request.origin.port,
    }
}

/// The metrics that the subscriptions request from a client.
pub(super) async fn wanted<S: ShardSys>(services: &Services<S>, client: TelemetryClient) -> WantedMetrics {
    let mut search = services.shard.catalog().client_metrics.search(client);
    if !search.is_done() {
        search = services.coordination.patterns.run_steps(&services.shard.sys, search, SubscriptionSearch::step).await;
    }
    search.finish()
}

/// The size limit of one push, both compressed and decompressed (`telemetry.max.bytes`).
pub(super) fn bytes_max<S: ShardSys>(shard: &Shard<S>) -> usize {
    let set = shard.settings.config.value("telemetry.max.bytes").and_then(|text| text.trim().parse().ok());
    set.unwrap_or(1024 * 1024)
}
