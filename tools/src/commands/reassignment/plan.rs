//! Plans replica moves. This module does no I/O.

use std::collections::{BTreeMap, BTreeSet};

use corelane_core::compact::CompactSort;

use crate::support::admin::TopicPartition;

/// The brokers and the replica assignment of a cluster.
#[derive(Clone, Debug, Default)]
pub(crate) struct Layout {
    /// The brokers that are up, with their racks.
    pub(crate) racks: BTreeMap<i32, Option<String>>,
    /// The replicas of each partition, the preferred leader first.
    pub(crate) replicas: BTreeMap<TopicPartition, Vec<i32>>,
}

/// A replica that moves.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Step {
    pub(crate) partition: TopicPartition,
    pub(crate) from: i32,
    pub(crate) to: i32,
}

/// A partition, and the broker from which its replica has nowhere to move.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct NoTargetBroker(pub(crate) TopicPartition, pub(crate) i32);

impl Layout {
    /// Moves every replica off `from`, each to the broker of `to` that has the fewest.
    ///
    /// # Errors
    /// A partition has a replica on every broker of `to` already.
    pub(crate) fn empty(&mut self, from: &BTreeSet<i32>, to: &BTreeSet<i32>) -> Result<Vec<Step>, NoTargetBroker> {
        let mut steps = Vec::new();
        let mut counts = self.counts();
        for (partition, replicas) in &mut self.replicas {
            for position in 0..replicas.len() {
                let leaving = replicas[position];
                if !from.contains(&leaving) {
                    continue;
                }
                let others: Vec<i32> = replicas.iter().copied().filter(|id| *id != leaving).collect();
                let free = to.iter().filter(|id| !from.contains(id) && !replicas.contains(id));
                // Prefer a rack without another replica, then the broker with the fewest replicas.
                let cost =
                    |id: &i32| (shares_rack(&self.racks, *id, &others), counts.get(id).copied().unwrap_or(0), *id);
                let Some(target) = free.copied().min_by_key(cost) else {
                    return Err(NoTargetBroker(partition.clone(), leaving));
                };
                replicas[position] = target;
                *counts.entry(target).or_default() += 1;
                steps.push(Step { partition: partition.clone(), from: leaving, to: target });
            }
        }
        Ok(steps)
    }

    /// Moves as few replicas as needed until no broker has two more replicas than any broker of `to`.
    pub(crate) fn even_out(&mut self, to: &BTreeSet<i32>) -> Vec<Step> {
        let mut steps = Vec::new();
        let (mut counts, mut leads) = (self.counts(), self.leads());
        let count = |counts: &BTreeMap<i32, usize>, id: i32| counts.get(&id).copied().unwrap_or(0);
        loop {
            let mut targets: Vec<i32> = to.iter().copied().collect();
            targets.compact_sort_by_key(|id| (count(&counts, *id), *id));
            let mut sources: Vec<i32> = self.racks.keys().copied().collect();
            sources.compact_sort_by_key(|id| (std::cmp::Reverse(count(&counts, *id)), *id));
            let pairs = targets.iter().flat_map(|to| sources.iter().map(move |from| (*from, *to)));
            let mut uneven = pairs.filter(|(from, to)| count(&counts, *from) >= count(&counts, *to) + 2);
            let found = uneven.find_map(|(from, to)| {
                // Prefer a leader replica if the source leads more partitions than the target, else a follower.
                let wants_lead = count(&leads, from) > count(&leads, to);
                let step = self.movable(from, to, wants_lead).or_else(|| self.movable(from, to, !wants_lead));
                step.map(|partition| Step { partition, from, to })
            });
            let Some(step) = found else { return steps };
            let Some(replicas) = self.replicas.get_mut(&step.partition) else { return steps };
            let Some(position) = replicas.iter().position(|id| *id == step.from) else { return steps };
            replicas[position] = step.to;
            let changed: &mut [&mut BTreeMap<i32, usize>] =
                if position == 0 { &mut [&mut counts, &mut leads] } else { &mut [&mut counts] };
            for numbers in changed {
                *numbers.entry(step.to).or_default() += 1;
                *numbers.entry(step.from).or_default() -= 1;
            }
            steps.push(step);
        }
    }

    /// Finds a partition whose replica can move from `from` to `to` without reducing its spread over racks.
    fn movable(&self, from: i32, to: i32, as_leader: bool) -> Option<TopicPartition> {
        let fits = |replicas: &Vec<i32>| {
            let others: Vec<i32> = replicas.iter().copied().filter(|id| *id != from).collect();
            let is_leader = replicas.first() == Some(&from);
            replicas.contains(&from)
                && !replicas.contains(&to)
                && is_leader == as_leader
                && (!shares_rack(&self.racks, to, &others) || shares_rack(&self.racks, from, &others))
        };
        self.replicas.iter().find(|(_, replicas)| fits(replicas)).map(|(partition, _)| partition.clone())
    }

    fn counts(&self) -> BTreeMap<i32, usize> {
        tally(self.replicas.values().flatten())
    }

    fn leads(&self) -> BTreeMap<i32, usize> {
        tally(self.replicas.values().filter_map(|replicas| replicas.first()))
    }
}

fn tally<'a>(brokers: impl Iterator<Item = &'a i32>) -> BTreeMap<i32, usize> {
    let mut counts = BTreeMap::new();
    brokers.for_each(|id| *counts.entry(*id).or_default() += 1);
    counts
}

fn shares_rack(racks: &BTreeMap<i32, Option<String>>, id: i32, others: &[i32]) -> bool {
    let rack = |id: &i32| racks.get(id).and_then(Option::as_ref);
    rack(&id).is_some_and(|own| others.iter().any(|other| rack(other) == Some(own)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn layout(racks: &[(i32, Option<&str>)], replicas: &[&[i32]]) -> Layout {
        let partition = |(index, replicas): (usize, &&[i32])| {
            (TopicPartition::new("t", i32::try_from(index).unwrap()), replicas.to_vec())
        };
        Layout {
            racks: racks.iter().map(|(id, rack)| (*id, rack.map(str::to_owned))).collect(),
            replicas: replicas.iter().enumerate().map(partition).collect(),
        }
    }

    fn after(layout: &Layout) -> Vec<Vec<i32>> {
        layout.replicas.values().cloned().collect()
    }

    #[test]
    fn a_broker_is_emptied_and_leaders_stay_first() {
        let none = [(1, None), (2, None), (3, None), (4, None)];
        let mut layout = layout(&none, &[&[1, 2], &[2, 1], &[1, 3], &[2, 3]]);
        let steps = layout.empty(&BTreeSet::from([1]), &BTreeSet::from([3, 4])).unwrap();
        assert_eq!(after(&layout), [[4, 2], [2, 4], [4, 3], [2, 3]]);
        assert_eq!(steps.len(), 3);
        assert_eq!(steps[0], Step { partition: TopicPartition::new("t", 0), from: 1, to: 4 });
    }

    #[test]
    fn a_partition_that_is_everywhere_cannot_leave() {
        let mut layout = layout(&[(1, None), (2, None)], &[&[2, 1]]);
        let refused = layout.empty(&BTreeSet::from([1]), &BTreeSet::from([2]));
        assert_eq!(refused, Err(NoTargetBroker(TopicPartition::new("t", 0), 1)));
    }

    #[test]
    fn replicas_stay_in_different_racks() {
        let racks = [(1, Some("a")), (2, Some("b")), (3, Some("b")), (4, Some("a"))];
        let mut first = layout(&racks, &[&[1, 2]]);
        first.empty(&BTreeSet::from([1]), &BTreeSet::from([3, 4])).unwrap();
        assert_eq!(after(&first), [[4, 2]]);
        let mut second = layout(&racks[..3], &[&[1, 2], &[1, 2], &[1, 2]]);
        second.even_out(&BTreeSet::from([3]));
        assert_eq!(after(&second), [[1, 3], [1, 2], [1, 2]], "broker 3 takes from its own rack only");
    }

    #[test]
    fn a_new_broker_gets_its_share_of_replicas_and_leaders() {
        let none = [(1, None), (2, None), (3, None)];
        let mut layout = layout(&none, &[&[1, 2], &[2, 1], &[1, 2], &[2, 1], &[1, 2], &[2, 1]]);
        let steps = layout.even_out(&BTreeSet::from([3]));
        assert_eq!(steps.len(), 4);
        assert_eq!(layout.counts(), BTreeMap::from([(1, 4), (2, 4), (3, 4)]));
        assert_eq!(layout.leads(), BTreeMap::from([(1, 2), (2, 2), (3, 2)]));
        assert_eq!(layout.even_out(&BTreeSet::from([1, 2, 3])), []);
    }
}
