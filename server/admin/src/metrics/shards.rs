//! The counters of each shard, for the console.

use std::sync::Arc;

use corelane_console::{CallError, ShardTotals};
use corelane_server::metrics::queries::{MetricsClient, MetricsQuery};
use corelane_server::metrics::report::ShardReport;
use corelane_server::sys::Activity;

use super::scrape::query_shard;

/// Asks all shards now. The console computes rates from two answers, so a cached one would not do.
pub(crate) async fn shard_totals(client: MetricsClient) -> Result<Vec<ShardTotals>, CallError> {
    let queries: Vec<_> = (0..client.shards()).map(|shard| query_shard(&client, shard, MetricsQuery::Report)).collect();
    let mut shards = Vec::new();
    for report in queries {
        shards.push(totals(*report.await.map_err(CallError::ShardUnresponsive)?));
    }
    Ok(shards)
}

pub(super) fn work_ns(activity: &Activity) -> u64 {
    activity.cpu_ns.saturating_sub(activity.spun_ns)
}

fn totals(report: ShardReport) -> ShardTotals {
    let partitions = report.partitions.iter().filter_map(|partition| {
        let topic = report.catalog.image.topic_by_id(partition.key.topic)?;
        Some(((Arc::clone(&topic.name), partition.key.index.0), partition.log_end.0))
    });
    ShardTotals {
        work_ns: work_ns(&report.activity),
        stalls: report.activity.stalls,
        connections: report.connections.iter().sum(),
        requests: report.requests.iter().map(|request| request.count).sum(),
        bytes_in: report.traffic.bytes_in,
        bytes_out: report.traffic.bytes_out,
        partitions: partitions.collect(),
        stages: report.stages,
        apis: report.request_times.into_iter().map(|api| (api.key.name(), api.times)).collect(),
    }
}
