//! How a shard answers what it is asked from outside.

use std::rc::Rc;
use std::sync::Arc;

use corelane_core::base::{LeaderEpoch, Monotonic, Offset, Timestamp};
use corelane_core::fetch_session::Wanted;
use corelane_core::limits::{METRICS_POLL_MS, TASK_BUDGET_US};
use corelane_core::record::header::{HEADER_BYTES, MAGIC};
use corelane_core::record::{BatchHeader, TimestampType};

use crate::metrics::queries::{Health, MetricsQuery};
use crate::metrics::report::{DirectoryReport, ShardReport};
use crate::shard::topology::CONTROLLER_SHARD;
use crate::shard::{Shard, ShardSys};
use crate::storage::PartitionKey;
use crate::storage::read::{self, ReadItem};

/// Answers questions until the node has stopped.
pub(crate) async fn answer_queries<S: ShardSys>(shard: Rc<Shard<S>>) {
    let queries = shard.settings.queries.as_ref().and_then(|queries| queries.take(shard.sys.shard()));
    let Some(queries) = queries else { return };
    loop {
        while let Ok(query) = queries.try_recv() {
            let this = Rc::clone(&shard);
            match query {
                MetricsQuery::Health(reply) => reply(shard.health()),
                // In tasks of their own, as these may wait for a disk, and health must not.
                MetricsQuery::Report(reply) => shard.sys.spawn("report", async move { reply(this.report().await) }),
                MetricsQuery::RecordTimes(records, reply) => shard.sys.spawn("record times", async move {
                    let mut times = Vec::with_capacity(records.len());
                    for (partition, offset) in records {
                        times.push(this.record_time(partition, offset).await);
                    }
                    reply((this.sys.wall(), times));
                }),
            }
        }
        shard.sys.sleep_until(shard.sys.now().plus_ms(METRICS_POLL_MS)).await;
    }
}

/// Lets the other tasks of a shard go on whenever one has held it for long enough.
struct Pauses<'a, S> {
    sys: &'a S,
    since: Monotonic,
}

impl<S: ShardSys> Pauses<'_, S> {
    async fn pause_if_due(&mut self) {
        if self.sys.now().since_ns(self.since) > TASK_BUDGET_US * 1_000 {
            self.sys.yield_now().await;
            self.since = self.sys.now();
        }
    }
}

impl<S: ShardSys> Shard<S> {
    fn health(&self) -> Health {
        let node = self.settings.config.node_id;
        let is_fenced = self.is_in_cluster() && self.catalog().image.broker(node).is_none_or(|broker| broker.fenced);
        Health { phase: self.phase.get(), is_fenced, unopened_logs: self.partitions.unopened_logs.get() }
    }

    async fn report(&self) -> Box<ShardReport> {
        let (catalog, mut pauses) = (self.catalog(), Pauses { sys: &self.sys, since: self.sys.now() });
        let mut partitions = Vec::new();
        for log in self.partitions.all() {
            partitions.push(log.report(catalog.start.directories.index_of(&log)));
            pauses.pause_if_due().await;
        }
        let mut groups = Vec::new();
        for coordinator in self.groups.all() {
            // Each coordinator sorts its own groups, so the cursor must not be a group of the previous one.
            let first = groups.len();
            while let Some(group) = coordinator.progress_after(groups[first..].last()) {
                groups.push(group);
                pauses.pause_if_due().await;
            }
        }
        let mut directories = Vec::new();
        if self.sys.shard() == CONTROLLER_SHARD {
            for path in self.settings.directories() {
                let space = self.sys.disk_space(path.clone()).await.ok();
                directories.push(DirectoryReport { path: path.display().to_string(), space });
            }
        }
        let (traffic, topics) = self.traffic.counts();
        Box::new(ShardReport {
            activity: self.sys.activity(),
            stages: self.stages.histograms(),
            requests: self.requests.counts(),
            request_times: self.requests.times(),
            traffic,
            topics,
            connections: self.connections.by_listener(),
            fetch_sessions: self.sessions.borrow().len(),
            waiting_fetches: self.subscriptions.in_use(),
            isr_changes: self.leading.isr_changes.get(),
            partitions,
            unopened: self.partitions.unopened().into_iter().collect(),
            groups,
            catalog: Arc::clone(&catalog),
            directories,
        })
    }

    /// When the record at an offset was written. Of a batch that it is in the middle of, the first record counts.
    async fn record_time(&self, partition: PartitionKey, offset: Offset) -> Option<Timestamp> {
        let wanted = Wanted {
            offset,
            bytes_max: 1,
            current_epoch: LeaderEpoch::NONE,
            last_fetched_epoch: LeaderEpoch::NONE,
            log_start: Offset(-1),
        };
        let item = ReadItem {
            partition,
            wanted,
            committed_only: false,
            from_any_replica: true,
            follower: None,
            is_held_back: false,
        };
        let range = read::find(self.partitions.served(partition), &item).await.range?;
        let bytes = self.sys.read_at(&range.file, range.position, HEADER_BYTES).await.ok()?;
        let header = BatchHeader::parse(&bytes).filter(|header| header.magic() == MAGIC)?;
        Some(match header.attributes().timestamp_type() {
            TimestampType::LogAppendTime => header.max_timestamp(),
            TimestampType::CreateTime => header.base_timestamp(),
        })
    }
}
