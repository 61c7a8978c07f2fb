//! The rule that evens out the preferred leaders, first within each topic and then over all. It copies nothing.

use std::collections::BTreeMap;

use corelane_core::base::NodeId;

use super::gauge::Measure;
use super::layout::{Layout, Tally};
use super::{Change, Partition, sweep};

/// Whether the changes that copy nothing can take effect before the others. They cannot if a node would become busier
/// than any is now, until the copies relieve it.
#[must_use]
pub fn may_elect_first(partitions: &[Partition], changes: &[Change]) -> bool {
    let peak = |leaders: &[Option<NodeId>]| {
        let mut loads = BTreeMap::<NodeId, u64>::new();
        for (leader, partition) in leaders.iter().zip(partitions) {
            *loads.entry(leader.unwrap_or(NodeId::NONE)).or_default() += partition.traffic.sum().max(1);
        }
        loads.into_values().max()
    };
    let mut leaders = Vec::from_iter(partitions.iter().map(|partition| partition.replicas.first().copied()));
    let peak_before = peak(&leaders);
    for Change { partition, replicas } in changes {
        if replicas.iter().all(|id| partitions[*partition].replicas.contains(id)) {
            leaders[*partition] = replicas.first().copied();
        }
    }
    peak(&leaders) <= peak_before
}

pub(super) fn even(layout: &mut Layout<'_>) {
    let mut of_topics = vec![Tally::default(); layout.topics.len()];
    let mut of_all = vec![0_u64; layout.nodes.len()];
    for (replicas, topic) in layout.replicas.iter().zip(&layout.topic_of) {
        if let Some(&leader) = replicas.first() {
            of_topics[*topic].add(leader);
            of_all[leader] += 1;
        }
    }
    sweep(&layout.largest_first.clone(), |partition| {
        let replicas = &layout.replicas[partition];
        let of_topic = &mut of_topics[layout.topic_of[partition]];
        let Some(&from) = replicas.first().filter(|node| layout.nodes[**node].serves()) else { return false };
        let may_lead = |to: usize| layout.nodes[to].serves() && layout.keeps_traffic(Measure::Led, partition, from, to);
        let followers = replicas.iter().copied().enumerate().skip(1).filter(|(_, to)| may_lead(*to));
        let best = followers.map(|(position, to)| ((of_topic.of(to) + 1, of_all[to] + 1), position, to)).min();
        let Some((_, _, to)) = best.filter(|it| it.0 < (of_topic.of(from), of_all[from])) else { return false };
        layout.lead(partition, to);
        of_topic.shift(from, to);
        of_all[from] -= 1;
        of_all[to] += 1;
        true
    });
}
