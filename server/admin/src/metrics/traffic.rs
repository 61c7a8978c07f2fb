//! The broker's traffic, in total and by topic.
//!
//! The total has no label `topic` at all. With any value there, dashboards that add up the topics would count it twice.

use std::collections::BTreeMap;

use corelane_core::limits::METRICS_TOPICS_MAX;
use corelane_server::counters::traffic::TrafficCounts;

use super::names::{self as n, Metric};
use super::page::Page;
use super::scrape::Reports;

/// A metric, its counter, and whether topics have it too.
type Row = (&'static Metric, fn(&TrafficCounts) -> u64, bool);

const ROWS: &[Row] = &[
    (&n::MESSAGES_IN, |counts| counts.messages_in, true),
    (&n::BYTES_IN, |counts| counts.bytes_in, true),
    (&n::BYTES_OUT, |counts| counts.bytes_out, true),
    (&n::BYTES_REJECTED, |counts| counts.bytes_rejected, true),
    (&n::PRODUCE_REQUESTS, |counts| counts.produce_requests, true),
    (&n::FETCH_REQUESTS, |counts| counts.fetch_requests, true),
    (&n::FAILED_PRODUCE, |counts| counts.failed_produce_requests, true),
    (&n::FAILED_FETCH, |counts| counts.failed_fetch_requests, true),
    (&n::REPLICATION_IN, |counts| counts.replication_bytes_in, false),
    (&n::REPLICATION_OUT, |counts| counts.replication_bytes_out, false),
];

/// Gives the number of topics that were left out.
pub(super) fn write(page: &mut Page, reports: &Reports) -> usize {
    let Some(first) = reports.shards.first() else { return 0 };
    let mut all = TrafficCounts::default();
    let mut topics = BTreeMap::<_, TrafficCounts>::new();
    for shard in &reports.shards {
        all += shard.traffic;
        for (id, counts) in &shard.topics {
            if let Some(topic) = first.catalog.image.topic_by_id(*id) {
                *topics.entry(&topic.name).or_default() += *counts;
            }
        }
    }
    for (metric, count, has_topics) in ROWS {
        let mut samples = page.metric(metric);
        samples.add(&[], count(&all));
        for (topic, counts) in topics.iter().take(METRICS_TOPICS_MAX).filter(|_| *has_topics) {
            samples.add(&[("topic", topic)], count(counts));
        }
    }
    topics.len().saturating_sub(METRICS_TOPICS_MAX)
}
