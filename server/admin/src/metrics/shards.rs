//! The counters of each shard, for the console.

use std::sync::Arc;
use std::time::Instant;

use corelane_console::{CallError, ShardLoad, ShardTotals};
use corelane_server::metrics::queries::{MetricsClient, MetricsQuery, Reply};
use corelane_server::metrics::report::{LoadReport, ShardReport};
use corelane_server::sys::Activity;
use tokio::spawn;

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

/// Asks all shards for the counters of the history.
pub(crate) async fn shard_loads(client: MetricsClient) -> Vec<Option<ShardLoad>> {
    // The shard notes the time, because this thread may get its turn much later.
    let query = |reply: Reply<_>| MetricsQuery::Load(Box::new(move |report| reply((Instant::now(), report))));
    // As tasks, the time limits of silent shards run together.
    let answers: Vec<_> = (0..client.shards()).map(|shard| spawn(query_shard(&client, shard, query))).collect();
    let mut shards = Vec::new();
    for answer in answers {
        shards.push(answer.await.ok().and_then(Result::ok).map(|(at, report)| load(at, *report)));
    }
    shards
}

fn load(at: Instant, report: LoadReport) -> ShardLoad {
    let LoadReport { activity, produce_times, traffic, topics, catalog } = report;
    let node = catalog.broker.node_id;
    let topics = topics.into_iter().filter_map(|it| {
        let name = Arc::clone(&catalog.image.topic_by_id(it.topic)?.name);
        Some((it.topic, name, [it.messages_in, it.bytes_in, it.bytes_out]))
    });
    ShardLoad {
        at,
        node,
        is_only_broker: catalog.image.brokers.keys().all(|broker| *broker == node),
        work_ns: work_ns(&activity),
        produce_times,
        traffic: [traffic.messages_in, traffic.bytes_in, traffic.bytes_out],
        topics: topics.collect(),
    }
}

fn work_ns(activity: &Activity) -> u64 {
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
