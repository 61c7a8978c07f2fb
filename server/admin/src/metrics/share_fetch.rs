//! The delivery of records to share groups: sessions, acknowledgements, locks, waits and losses.

use std::cmp::Reverse;
use std::fmt::Display;

use corelane_core::compact::CompactSort;
use corelane_core::limits::SHARE_WAITS_METRICS_MAX;
use corelane_server::counters::share::{PartitionWait, ShareReport};
use corelane_server::metrics::report::ShardReport;

use super::names::{self as n, Metric};
use super::page::Page;

/// In the order of their numbers. Kafka does not count gaps.
const ACKNOWLEDGE_TYPES: [&str; 5] = ["Gap", "Accept", "Release", "Reject", "Renew"];

/// The value of a share partition's sample, and a further label.
type Sample<'a> = (String, Option<(&'a str, &'a dyn Display)>);

pub(super) fn write(page: &mut Page, shards: &[ShardReport]) {
    let sum = |count: &dyn Fn(&ShareReport) -> u64| shards.iter().map(|shard| count(&shard.share)).sum::<u64>();
    let mut acknowledged = page.metric(&n::SHARE_ACKNOWLEDGEMENTS);
    for (number, name) in ACKNOWLEDGE_TYPES.iter().enumerate() {
        acknowledged.add(&[("ackType", name)], sum(&|share| share.counts.acknowledged[number]));
    }
    page.single(&n::SHARE_SESSIONS, sum(&|share| share.sessions as u64));
    page.single(&n::SHARE_SESSION_PARTITIONS, sum(&|share| share.session_partitions as u64));
    page.single(&n::SHARE_PARTITIONS, sum(&|share| share.partitions as u64));
    page.single(&n::SHARE_RANGES, shards.iter().map(|shard| shard.share.ranges).max().unwrap_or(0));
    page.single(&n::SHARE_LOCK_TIMEOUTS, sum(&|share| share.counts.lock_timeouts));
    page.single(&n::SHARE_STATE_WRITES, sum(&|share| share.counts.state_writes));
    page.single(&n::SHARE_FAILED_STATE_WRITES, sum(&|share| share.counts.failed_state_writes));
    page.single(&n::SHARE_REWINDS, sum(&|share| share.counts.rewinds));
    page.single(&n::SHARE_CACHED_BYTES, sum(&|share| share.cached_bytes));
    page.single(&n::SHARE_FULL_WINDOWS, sum(&|share| share.waits.full_windows));
    let mut lost = page.metric(&n::SHARE_LOST_RECORDS);
    lost.add(&[("cause", &"retention")], sum(&|share| share.losses.retention));
    lost.add(&[("cause", &"compaction")], sum(&|share| share.losses.compaction));
    lost.add(&[("cause", &"missing")], sum(&|share| share.losses.missing));
    lost.add(&[("cause", &"delivery_limit")], sum(&|share| share.losses.delivery_limit));
}

/// Returns the number of share partitions that are left out.
pub(super) fn write_waits(page: &mut Page, shards: &[ShardReport]) -> usize {
    let Some(image) = shards.first().map(|shard| &shard.catalog.image) else { return 0 };
    let mut all: Vec<_> = shards.iter().flat_map(|shard| &shard.share.waits.partitions).collect();
    all.compact_sort_by_key(|it| {
        let (is_full, behind) = it.wait.as_ref().map_or((false, 0), |wait| (wait.is_window_full, wait.behind));
        Reverse((is_full, it.overdue_ms.unwrap_or(0), behind))
    });
    let (shown, rest) = all.split_at(all.len().min(SHARE_WAITS_METRICS_MAX));
    let mut write = |metric: &'static Metric, sample: fn(&PartitionWait) -> Option<Sample<'_>>| {
        let mut samples = page.metric(metric);
        for it in shown {
            let Some(((value, label), topic)) = sample(it).zip(image.topic_by_id(it.partition.0)) else { continue };
            let mut labels: Vec<(&str, &dyn Display)> =
                vec![("consumergroup", &it.group), ("topic", &topic.name), ("partition", &it.partition.1)];
            labels.extend(label);
            samples.add(&labels, value);
        }
    };
    write(&n::SHARE_WINDOW_FULL, |it| Some((u8::from(it.wait.as_ref()?.is_window_full).to_string(), None)));
    write(&n::SHARE_BLOCKING_OFFSET, |it| Some((it.wait.as_ref()?.offset.to_string(), None)));
    write(&n::SHARE_BLOCKED_RECORDS, |it| {
        let wait = it.wait.as_ref()?;
        Some((wait.behind.to_string(), Some(("cause", &wait.cause))))
    });
    // In a partition that flows, each scrape would find another member, and begin a new series.
    write(&n::SHARE_BLOCKING_HOLDER, |it| {
        let member = it.wait.as_ref().filter(|wait| wait.is_window_full)?.member.as_ref()?;
        Some(("1".to_owned(), Some(("member", member))))
    });
    write(&n::SHARE_OVERDUE, |it| Some(((it.overdue_ms? as f64 / 1e3).to_string(), None)));
    rest.len() + shards.iter().map(|shard| shard.share.waits.left_out).sum::<usize>()
}
