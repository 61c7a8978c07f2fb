//! Partition metrics: logs, replicas, and data that is not synced yet.
//!
//! A partition has some twenty series. From [`METRICS_PARTITIONS_MAX`] partitions on, only unhealthy ones keep their
//! own, so that alerts name them. The others of a topic are added up in one series without the label `partition`.

use std::collections::BTreeMap;

use corelane_core::base::{NodeId, PartitionIndex};
use corelane_core::compact::CompactCollect;
use corelane_core::limits::{METRICS_PARTITIONS_MAX, METRICS_TOPICS_MAX};
use corelane_core::metadata::Partition;
use corelane_server::metrics::PartitionKey;
use corelane_server::metrics::report::PartitionReport;

use super::names::{self as n, Metric};
use super::page::Page;
use super::scrape::{Reports, locate_partitions};

/// A partition of which this broker has a replica.
#[derive(Clone, Copy)]
struct Replica<'a> {
    topic: &'a str,
    index: PartitionIndex,
    partition: &'a Partition,
    /// None if its log is not open.
    log: Option<&'a PartitionReport>,
    /// Its log could not be opened. One that is just being made is not open either.
    is_unopened: bool,
    min_isr: usize,
    is_led: bool,
}

impl Replica<'_> {
    /// The minimum that the leader applies.
    fn min_isr(&self) -> usize {
        self.min_isr.min(self.partition.min_isr_cap())
    }

    fn is_under_replicated(&self) -> bool {
        self.is_led && self.partition.isr.len() < self.partition.replicas.len()
    }

    fn is_under_min_isr(&self) -> bool {
        self.is_led && self.partition.isr.len() < self.min_isr()
    }

    fn is_at_min_isr(&self) -> bool {
        self.is_led && self.partition.isr.len() == self.min_isr()
    }

    fn is_offline(&self) -> bool {
        self.is_unopened || self.log.is_some_and(|log| log.is_failing)
    }

    fn is_reassigning(&self) -> bool {
        self.is_led && !(self.partition.adding_replicas.is_empty() && self.partition.removing_replicas.is_empty())
    }

    fn is_well(&self) -> bool {
        !self.is_under_replicated() && !self.is_offline()
    }

    fn is_led_by_first(&self) -> bool {
        self.partition.leader.is_some() && self.partition.leader.as_ref() == self.partition.replicas.first()
    }
}

/// Extracts the value of one series. Returns `None` if the partition has no such series.
type Value = fn(&Replica<'_>) -> Option<i64>;

/// Counts and sizes are far from the end of the range.
fn number(value: usize) -> Option<i64> {
    i64::try_from(value).ok()
}

fn of_leader(replica: &Replica<'_>, value: impl Fn() -> Option<i64>) -> Option<i64> {
    if replica.is_led { value() } else { None }
}

const OF_A_PARTITION: &[(&Metric, Value)] = &[
    (&n::LOG_SIZE, |it| it.log.and_then(|log| i64::try_from(log.bytes).ok())),
    (&n::LOG_START, |it| it.log.map(|log| log.log_start.0)),
    (&n::LOG_END, |it| it.log.map(|log| log.log_end.0)),
    (&n::LOG_SEGMENTS, |it| it.log.and_then(|log| number(log.segments))),
    (&n::UNDER_REPLICATED, |it| of_leader(it, || Some(it.is_under_replicated().into()))),
    (&n::UNDER_MIN_ISR, |it| of_leader(it, || Some(it.is_under_min_isr().into()))),
    (&n::AT_MIN_ISR, |it| of_leader(it, || Some(it.is_at_min_isr().into()))),
    (&n::IN_SYNC_REPLICAS, |it| of_leader(it, || number(it.partition.isr.len()))),
    (&n::REPLICAS, |it| of_leader(it, || number(it.partition.replicas.len()))),
    (&n::STABLE_OFFSET_LAG, |it| of_leader(it, || it.log.map(|log| log.high_watermark.0 - log.last_stable_offset.0))),
    (&n::CURRENT_OFFSET, |it| of_leader(it, || it.log.map(|log| log.high_watermark.0))),
    (&n::OLDEST_OFFSET, |it| of_leader(it, || it.log.map(|log| log.log_start.0))),
    (&n::PARTITION_REPLICAS, |it| of_leader(it, || number(it.partition.replicas.len()))),
    (&n::IN_SYNC_REPLICA, |it| of_leader(it, || number(it.partition.isr.len()))),
    (&n::LEADER_IS_PREFERRED, |it| of_leader(it, || Some(it.is_led_by_first().into()))),
    (&n::UNDER_REPLICATED_PARTITION, |it| of_leader(it, || Some(it.is_under_replicated().into()))),
];

/// Whether a replica counts.
type Condition = fn(&Replica<'_>) -> bool;

/// Numbers of replicas.
const COUNTS: &[(&Metric, Condition)] = &[
    (&n::LEADER_COUNT, |it| it.is_led),
    (&n::PARTITION_COUNT, |_| true),
    (&n::UNDER_REPLICATED_PARTITIONS, |it| it.is_under_replicated()),
    (&n::UNDER_MIN_ISR_PARTITIONS, |it| it.is_under_min_isr()),
    (&n::AT_MIN_ISR_PARTITIONS, |it| it.is_at_min_isr()),
    (&n::OFFLINE_REPLICAS, |it| it.is_offline()),
    (&n::REASSIGNING_PARTITIONS, |it| it.is_reassigning()),
];

/// Gives the number of partitions that have no series of their own.
pub(super) fn write(page: &mut Page, reports: &Reports) -> usize {
    let replicas = replicas(reports);
    for (metric, counts) in COUNTS {
        page.single(metric, replicas.iter().filter(|replica| counts(replica)).count());
    }
    let changes = || reports.shards.iter().map(|shard| shard.isr_changes);
    page.single(&n::ISR_SHRINKS, changes().map(|changes| changes.shrinks).sum::<u64>());
    page.single(&n::ISR_EXPANDS, changes().map(|changes| changes.expands).sum::<u64>());
    let failing = replicas.iter().filter_map(|replica| replica.log).filter(|log| log.is_failing);
    let reported = reports.shards.iter().flat_map(|shard| &shard.directories).enumerate();
    let failed = reported.filter(|(_, directory)| directory.is_failing).map(|(index, _)| index);
    let directories = failing.map(|log| log.directory.index()).chain(failed).collect_set();
    page.single(&n::OFFLINE_DIRECTORIES, directories.len());
    write_unsynced(page, &replicas);

    let (shown, others) = split(&replicas, METRICS_PARTITIONS_MAX);
    for (metric, value) in OF_A_PARTITION {
        let mut samples = page.metric(metric);
        for replica in &shown {
            if let Some(value) = value(replica) {
                samples.add(&[("topic", &replica.topic), ("partition", &replica.index)], value);
            }
        }
        for (topic, replicas) in others.iter().take(METRICS_TOPICS_MAX) {
            let values: Vec<i64> = replicas.iter().filter_map(value).collect();
            if !values.is_empty() {
                samples.add(&[("topic", topic)], values.iter().sum::<i64>());
            }
        }
    }
    // An id cannot be added up.
    let mut samples = page.metric(&n::LEADER);
    for replica in shown.iter().filter(|replica| replica.is_led) {
        if let Some(NodeId(leader)) = replica.partition.leader {
            samples.add(&[("topic", &replica.topic), ("partition", &replica.index)], leader);
        }
    }
    replicas.len() - shown.len()
}

/// All replicas of this broker, by topic and partition.
fn replicas(reports: &Reports) -> Vec<Replica<'_>> {
    let Some(first) = reports.shards.first() else { return Vec::new() };
    let (catalog, locations) = (&first.catalog, locate_partitions(&reports.shards));
    let node = catalog.broker.node_id;
    let unopened = reports.shards.iter().flat_map(|shard| &shard.unopened).copied().collect_set();
    let partitions = catalog.image.topics().flat_map(|topic| topic.partitions().map(move |it| (topic, it)));
    let held = partitions.filter(|(_, (_, partition))| partition.replicas.contains(&node));
    held.map(|(topic, (index, partition))| {
        let key = PartitionKey { topic: topic.id, index };
        Replica {
            topic: &topic.name,
            index,
            partition,
            log: locations.get(&key).map(|(_, log)| *log),
            is_unopened: unopened.contains(&key),
            min_isr: catalog.min_insync_replicas(topic.id),
            is_led: partition.leader == Some(node),
        }
    })
    .collect()
}

/// Returns at most `shown_max` partitions that get their own series, and the others by topic. Unhealthy partitions are
/// chosen first, then the first by name, so that the choice is stable between scrapes.
fn split<'a>(replicas: &[Replica<'a>], shown_max: usize) -> (Vec<Replica<'a>>, BTreeMap<&'a str, Vec<Replica<'a>>>) {
    let ill = replicas.iter().filter(|replica| !replica.is_well()).count().min(shown_max);
    let (mut ill_left, mut well_left) = (ill, shown_max - ill);
    let (mut shown, mut others) = (Vec::new(), BTreeMap::<&str, Vec<Replica<'_>>>::new());
    for replica in replicas {
        let left = if replica.is_well() { &mut well_left } else { &mut ill_left };
        if *left > 0 {
            *left -= 1;
            shown.push(*replica);
        } else {
            others.entry(replica.topic).or_default().push(*replica);
        }
    }
    (shown, others)
}

fn write_unsynced(page: &mut Page, replicas: &[Replica<'_>]) {
    let mut topics: BTreeMap<&str, (u64, u64)> = BTreeMap::new();
    for (topic, log) in replicas.iter().filter_map(|replica| Some((replica.topic, replica.log?))) {
        let (bytes, age_ms) = topics.entry(topic).or_default();
        *bytes += log.unsynced.bytes;
        *age_ms = log.unsynced.age_ms.max(*age_ms);
    }
    let topics = || topics.iter().take(METRICS_TOPICS_MAX);
    let mut samples = page.metric(&n::UNSYNCED_BYTES);
    topics().for_each(|(topic, (bytes, _))| samples.add(&[("topic", topic)], bytes));
    let mut samples = page.metric(&n::UNSYNCED_AGE);
    topics().for_each(|(topic, (_, age_ms))| samples.add(&[("topic", topic)], *age_ms as f64 / 1e3));
}

#[cfg(test)]
mod tests {
    use corelane_core::base::{Offset, TopicId};
    use corelane_server::metrics::report::UnsyncedReport;

    use super::*;

    #[test]
    fn partitions_that_are_not_well_keep_their_series() {
        let node = NodeId(1);
        let well = Partition { replicas: vec![node], isr: vec![node], leader: Some(node), ..Partition::default() };
        let ill = Partition { replicas: vec![node, NodeId(2)], ..well.clone() };
        let log = PartitionReport {
            key: PartitionKey { topic: TopicId::ZERO, index: PartitionIndex(0) },
            is_led: true,
            is_failing: false,
            directory: Default::default(),
            log_start: Offset(0),
            log_end: Offset(0),
            high_watermark: Offset(0),
            last_stable_offset: Offset(0),
            segments: 1,
            bytes: 0,
            pending_appends: 0,
            unsynced: UnsyncedReport::default(),
        };
        let replica = |index| {
            let partition = if index % 4 == 3 { &ill } else { &well };
            let (topic, log) = (if index < 5 { "a" } else { "b" }, Some(&log));
            Replica {
                topic,
                index: PartitionIndex(index),
                partition,
                log,
                is_unopened: false,
                min_isr: 1,
                is_led: true,
            }
        };
        let all: Vec<Replica<'_>> = (0..10).map(replica).collect();
        let indexes = |shown: &[Replica<'_>]| shown.iter().map(|replica| replica.index.0).collect::<Vec<_>>();
        for (shown_max, expected) in [(1, vec![3]), (2, vec![3, 7]), (4, vec![0, 1, 3, 7]), (99, (0..10).collect())] {
            let (shown, others) = split(&all, shown_max);
            assert_eq!(indexes(&shown), expected);
            assert_eq!(shown.len() + others.values().map(Vec::len).sum::<usize>(), all.len());
        }
    }
}
