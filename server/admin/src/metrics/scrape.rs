//! Collects the shards' reports. Scrapes at about the same time share one collection.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use corelane_core::config::BrokerConfig;
use corelane_core::limits::{REPORT_AGE_MS_MAX, SCRAPE_MS_MAX};
use corelane_server::metrics::PartitionKey;
use corelane_server::metrics::queries::{MetricsClient, MetricsQuery, Reply};
use corelane_server::metrics::report::{PartitionReport, ShardReport};
use tokio::sync::{Mutex, oneshot};
use tokio::time::timeout;

use super::lag::Lag;
use super::recent::{Recent, Times, Totals, Window};

/// The reports of all shards and of the control thread.
#[derive(Debug)]
pub(super) struct Reports {
    pub(super) shards: Vec<ShardReport>,
    pub(super) control: ShardReport,
    /// How long everything took, since the start and lately.
    pub(super) times: Times,
    pub(super) recent: Recent,
    pub(super) lag: Lag,
}

impl Reports {
    /// The reports of the shards, then that of the control thread.
    pub(super) fn threads(&self) -> impl Iterator<Item = &ShardReport> {
        self.shards.iter().chain([&self.control])
    }

    pub(super) fn config(&self) -> &BrokerConfig {
        &self.control.catalog.broker
    }
}

/// The state that is kept between scrapes.
struct Kept {
    last: Option<(Instant, Arc<Reports>)>,
    window: Window,
}

/// The thread that does not answer.
#[derive(Debug, thiserror::Error)]
pub(super) enum NoAnswer {
    #[error("shard {0} does not answer")]
    Shard(usize),
    #[error("the control thread does not answer")]
    Control,
}

/// Queries the shards, and caches their reports.
pub(super) struct Scraper {
    client: MetricsClient,
    /// Held while the shards are asked, so that a second scrape waits for the same answers.
    kept: Mutex<Kept>,
}

impl Scraper {
    pub(super) fn new(client: MetricsClient) -> Self {
        Self { client, kept: Mutex::new(Kept { last: None, window: Window::new(Instant::now()) }) }
    }

    /// The shards' reports, which may be cached for a moment.
    pub(super) async fn reports(&self) -> Result<Arc<Reports>, NoAnswer> {
        let mut kept = self.kept.lock().await;
        if let Some((at, reports)) = &kept.last
            && at.elapsed() < Duration::from_millis(REPORT_AGE_MS_MAX)
        {
            return Ok(Arc::clone(reports));
        }
        let queries = (0..self.client.shards()).map(|shard| query_shard(&self.client, shard, MetricsQuery::Report));
        let control = query_shard(&self.client, self.client.control(), MetricsQuery::Report);
        let mut shards = Vec::new();
        for report in queries.collect::<Vec<_>>() {
            shards.push(*report.await.map_err(NoAnswer::Shard)?);
        }
        let control = *control.await.map_err(|_| NoAnswer::Control)?;
        let collected_at = Instant::now();
        let lag = Lag::measure(&self.client, &shards).await.map_err(NoAnswer::Shard)?;
        let serving = if control.catalog.broker.is_broker { &shards[..] } else { std::slice::from_ref(&control) };
        let totals = Totals::new(collected_at, shards.iter().chain([&control]), serving);
        let (times, recent) = (totals.times().clone(), kept.window.recent(&totals));
        kept.window.keep(totals);
        let reports = Arc::new(Reports { shards, control, times, recent, lag });
        kept.last = Some((Instant::now(), Arc::clone(&reports)));
        Ok(reports)
    }
}

/// Sends a query to a shard immediately, and returns a future of the answer.
pub(super) fn query_shard<T: Send + 'static, Q: FnOnce(Reply<T>) -> MetricsQuery>(
    client: &MetricsClient,
    shard: usize,
    query: Q,
) -> impl Future<Output = Result<T, usize>> + use<T, Q> {
    let (reply, answer) = oneshot::channel();
    // Nobody listens any more if the scrape was given up.
    let is_sent = client.send(shard, query(Box::new(move |value| drop(reply.send(value)))));
    async move {
        let answered = async { if is_sent { answer.await.ok() } else { None } };
        timeout(Duration::from_millis(SCRAPE_MS_MAX), answered).await.ok().flatten().ok_or(shard)
    }
}

/// The partitions of all shards, with the shard that has each.
type Locations<'a> = BTreeMap<PartitionKey, (usize, &'a PartitionReport)>;

pub(super) fn locate_partitions(shards: &[ShardReport]) -> Locations<'_> {
    let mut locations = BTreeMap::new();
    for (shard_index, shard) in shards.iter().enumerate() {
        locations.extend(shard.partitions.iter().map(|partition| (partition.key, (shard_index, partition))));
    }
    locations
}
