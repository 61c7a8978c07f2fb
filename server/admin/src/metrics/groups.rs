//! Groups and their lag. The start offsets of a share group count as its committed offsets.
//!
//! Only its coordinator reports a group. Otherwise a sum over the brokers would multiply its lag.

use std::collections::{BTreeMap, BTreeSet};

use corelane_core::base::{Offset, PartitionIndex};
use corelane_core::compact::{CompactCollect, CompactSort};
use corelane_core::group::GroupProgress;
use corelane_core::limits::{METRICS_GROUP_NAME_BYTES_MAX, METRICS_GROUP_PARTITIONS_MAX};
use corelane_core::share::state::StatePartition;
use corelane_server::metrics::PartitionKey;

use super::names::{self as n, Metric};
use super::page::Page;
use super::scrape::Reports;

/// How far a group is in a partition.
#[derive(Clone, Copy)]
struct Position<'a> {
    group: &'a str,
    topic: &'a str,
    index: PartitionIndex,
    /// None where it has committed nothing.
    committed: Option<Offset>,
    /// None if it has committed nothing, or the end of the log is not known.
    lag: Option<i64>,
}

const STATES: &[(&Metric, &[&str])] = &[
    (&n::GROUPS_STABLE, &["Stable"]),
    (&n::GROUPS_PREPARING, &["PreparingRebalance"]),
    (&n::GROUPS_COMPLETING, &["CompletingRebalance"]),
    (&n::GROUPS_EMPTY, &["Empty"]),
    (&n::GROUPS_DEAD, &["Dead"]),
];

/// Returns the counts for `corelane_metrics_left_out`.
pub(super) fn write(page: &mut Page, reports: &Reports) -> [(&'static str, usize); 4] {
    let groups: Vec<&GroupProgress> = reports.shards.iter().flat_map(|shard| &shard.groups).collect();
    write_counts(page, &groups);
    let named: Vec<&GroupProgress> = groups.iter().copied().filter(|group| has_short_name(&group.group)).collect();
    let committed = committed_positions(reports, &named);
    let (mut shown, mut left_out) = (Vec::new(), groups.len() - named.len());
    for positions in &committed {
        // A group that does not fit must not hide the smaller ones behind it.
        let capacity = METRICS_GROUP_PARTITIONS_MAX - shown.len();
        match with_uncommitted(reports, positions, capacity) {
            Some(positions) => shown.extend(positions),
            None => left_out += 1,
        }
    }
    let mut samples = page.metric(&n::GROUP_LAG);
    for it in shown.iter().filter(|it| it.lag.is_some() || it.committed.is_none()) {
        let labels: [(&str, &dyn std::fmt::Display); 3] =
            [("consumergroup", &it.group), ("topic", &it.topic), ("partition", &it.index)];
        samples.add(&labels, it.lag.unwrap_or(-1));
    }
    let mut samples = page.metric(&n::GROUP_OFFSET);
    for it in &shown {
        let labels: [(&str, &dyn std::fmt::Display); 3] =
            [("consumergroup", &it.group), ("topic", &it.topic), ("partition", &it.index)];
        samples.add(&labels, it.committed.map_or(-1, |offset| offset.0));
    }

    let mut sums: BTreeMap<(&str, &str), (Option<i64>, i64)> = BTreeMap::new();
    for it in committed.iter().flatten() {
        let (lag, offset) = sums.entry((it.group, it.topic)).or_default();
        *lag = it.lag.map(|more| more.saturating_add(lag.unwrap_or(0))).or(*lag);
        *offset = offset.saturating_add(it.committed.map_or(0, |offset| offset.0));
    }
    let sum_count = sums.len();
    let sums = || sums.iter().take(METRICS_GROUP_PARTITIONS_MAX);
    let mut samples = page.metric(&n::GROUP_LAG_SUM);
    for ((group, topic), (lag, _)) in sums() {
        if let Some(lag) = lag {
            samples.add(&[("consumergroup", group), ("topic", topic)], lag);
        }
    }
    let mut samples = page.metric(&n::GROUP_OFFSET_SUM);
    for ((group, topic), (_, offset)) in sums() {
        samples.add(&[("consumergroup", group), ("topic", topic)], offset);
    }
    let lag_seconds = reports.lag.seconds.iter().filter(|((group, _), _)| has_short_name(group));
    let mut samples = page.metric(&n::GROUP_LAG_SECONDS);
    for ((group, topic), seconds) in lag_seconds.take(METRICS_GROUP_PARTITIONS_MAX) {
        samples.add(&[("consumergroup", group), ("topic", topic)], seconds);
    }
    write_members(page, &named);
    [
        ("groups", left_out),
        ("group_topics", sum_count.saturating_sub(METRICS_GROUP_PARTITIONS_MAX)),
        ("lags", reports.lag.unknown_lags),
        ("lag_ages", reports.lag.unknown_ages),
    ]
}

fn write_counts(page: &mut Page, groups: &[&GroupProgress]) {
    page.single(&n::GROUPS, groups.len());
    page.single(&n::GROUP_OFFSETS, groups.iter().map(|group| group.committed.len()).sum::<usize>());
    for (metric, states) in STATES {
        page.single(metric, groups.iter().filter(|group| states.contains(&group.state)).count());
    }
    let mut counts = BTreeMap::<_, usize>::new();
    for group in groups {
        *counts.entry((group.kind, group.state)).or_default() += 1;
    }
    let mut samples = page.metric(&n::GROUPS_BY_TYPE);
    for ((kind, state), count) in counts {
        samples.add(&[("type", &kind), ("state", &state)], count);
    }
}

fn write_members(page: &mut Page, groups: &[&GroupProgress]) {
    // Abandoned groups must not crowd out those with members.
    let mut shown = groups.to_vec();
    shown.compact_sort_by_key(|group| group.members == 0);
    shown.truncate(METRICS_GROUP_PARTITIONS_MAX);
    let mut samples = page.metric(&n::GROUP_MEMBERS);
    for group in &shown {
        samples.add(&[("consumergroup", &group.group)], group.members);
    }
    let mut samples = page.metric(&n::GROUP_STATE);
    for group in &shown {
        samples.add(&[("consumergroup", &group.group), ("type", &group.kind), ("state", &group.state)], 1);
    }
}

fn has_short_name(group: &str) -> bool {
    group.len() <= METRICS_GROUP_NAME_BYTES_MAX
}

/// How far each group is in the existing partitions for which it has committed an offset.
fn committed_positions<'a>(reports: &Reports, groups: &[&'a GroupProgress]) -> Vec<Vec<Position<'a>>> {
    let Some(first) = reports.shards.first() else { return Vec::new() };
    let of_group = |group: &&'a GroupProgress| {
        let positions = group.committed.iter().filter_map(|(topic, index, offset)| {
            let known = first.catalog.image.topic(topic).filter(|known| known.partition(*index).is_some())?;
            let completed =
                group.completed.get(&StatePartition { topic: known.id, index: *index }).copied().unwrap_or(0);
            let end = reports.lag.end(PartitionKey { topic: known.id, index: *index });
            // The commit may be newer than the report of the partition's shard.
            let lag = end.map(|end| end.0.saturating_sub(offset.0).saturating_sub(completed.into()).max(0));
            Some(Position { group: &group.group, topic, index: *index, committed: Some(*offset), lag })
        });
        positions.collect()
    };
    groups.iter().map(of_group).collect()
}

/// The positions of one group in all partitions of its topics. `None` if these are more than `capacity`.
fn with_uncommitted<'a>(reports: &Reports, committed: &[Position<'a>], capacity: usize) -> Option<Vec<Position<'a>>> {
    let image = &reports.shards.first()?.catalog.image;
    let names: BTreeSet<(&str, &str)> = committed.iter().map(|it| (it.group, it.topic)).collect_set();
    let topics = || names.iter().filter_map(|&(group, topic)| Some((group, topic, image.topic(topic)?)));
    if topics().map(|(.., known)| known.partition_count()).sum::<usize>() > capacity {
        return None;
    }
    let mut all = committed.iter().map(|it| ((it.topic, it.index), *it)).collect_map();
    for (group, topic, known) in topics() {
        for (index, _) in known.partitions() {
            all.entry((topic, index)).or_insert(Position { group, topic, index, committed: None, lag: None });
        }
    }
    Some(all.into_values().collect())
}
