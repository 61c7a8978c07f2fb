//! Tiered storage, in total and by topic. As with the traffic, the total has no label `topic`.

use std::collections::BTreeMap;

use corelane_core::limits::METRICS_TOPICS_MAX;
use corelane_server::counters::remote::{RemotePartitionState, RemoteTotals};
use corelane_server::metrics::report::ShardReport;

use super::names::{self as n, Metric};
use super::page::Page;

type Row<T> = (&'static Metric, fn(&T) -> u64);

const COUNTERS: &[Row<RemoteTotals>] = &[
    (&n::REMOTE_COPY_REQUESTS, |it| it.copy_requests),
    (&n::REMOTE_COPY_ERRORS, |it| it.copy_errors),
    (&n::REMOTE_COPY_BYTES, |it| it.copied_bytes),
    (&n::REMOTE_FETCH_REQUESTS, |it| it.fetch_requests),
    (&n::REMOTE_FETCH_ERRORS, |it| it.fetch_errors),
    (&n::REMOTE_FETCH_BYTES, |it| it.fetched_bytes),
    (&n::REMOTE_DELETE_REQUESTS, |it| it.delete_requests),
    (&n::REMOTE_DELETE_ERRORS, |it| it.delete_errors),
    (&n::REMOTE_INSTALLS, |it| it.follower_installs),
    (&n::REMOTE_INSTALL_ERRORS, |it| it.follower_install_errors),
];

const GAUGES: &[Row<RemotePartitionState>] = &[
    (&n::REMOTE_BYTES, |it| it.remote_bytes),
    (&n::REMOTE_SEGMENTS, |it| it.remote_segments),
    (&n::REMOTE_COPY_LAG_BYTES, |it| it.copy_lag_bytes),
    (&n::REMOTE_COPY_LAG_SEGMENTS, |it| it.copy_lag_segments),
    (&n::REMOTE_DELETE_LAG_BYTES, |it| it.delete_lag_bytes),
    (&n::REMOTE_DELETE_LAG_SEGMENTS, |it| it.delete_lag_segments),
];

/// Writes nothing if tiered storage is off.
pub(super) fn write(page: &mut Page, shards: &[ShardReport]) {
    let Some(first) = shards.first().filter(|shard| shard.remote.is_some()) else { return };
    let mut all = RemoteTotals::default();
    let mut topics = BTreeMap::<&str, (RemoteTotals, Vec<&RemotePartitionState>)>::new();
    for report in shards.iter().filter_map(|shard| shard.remote.as_ref()) {
        all += report.all;
        for (name, totals) in &report.topics {
            topics.entry(name).or_default().0 += *totals;
        }
        for (key, state) in &report.partitions {
            if let Some(topic) = first.catalog.image.topic_by_id(key.topic) {
                topics.entry(&topic.name).or_default().1.push(state);
            }
        }
    }
    let shown = || topics.iter().take(METRICS_TOPICS_MAX);
    for (metric, count) in COUNTERS {
        let mut samples = page.metric(metric);
        samples.add(&[], count(&all));
        shown().for_each(|(topic, (totals, _))| samples.add(&[("topic", topic)], count(totals)));
    }
    for (metric, value) in GAUGES {
        let sum = |states: &[&RemotePartitionState]| states.iter().map(|state| value(state)).sum::<u64>();
        let mut samples = page.metric(metric);
        samples.add(&[], topics.values().map(|(_, states)| sum(states)).sum::<u64>());
        shown().for_each(|(topic, (_, states))| samples.add(&[("topic", topic)], sum(states)));
    }
}
