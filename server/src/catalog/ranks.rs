//! The order in which the partitions of a topic are assigned to shards.
//!
//! If shards were assigned by partition index, a broker that leads every fourth partition would lead on only a quarter
//! of its 32 shards. So partitions with the same preferred leader get consecutive ranks. A partition keeps its rank
//! while the broker runs, even after a reassignment. On a single node the rank is the index.

use std::sync::Arc;

use corelane_core::base::{NodeId, PartitionIndex};
use corelane_core::compact::CompactSort;
use corelane_core::metadata::Topic;

/// The rank of each partition of a topic, by its index.
#[derive(Clone, Debug, Default)]
pub(crate) struct PartitionRanks(Arc<[u32]>);

impl PartitionRanks {
    /// Returns these ranks, extended by the new partitions of `topic`.
    pub(crate) fn with_partitions_of(&self, topic: &Topic) -> Self {
        if topic.partition_count() <= self.0.len() {
            return self.clone();
        }
        self.with(topic.partitions().skip(self.0.len()).map(|(_, partition)| partition.replicas.first().copied()))
    }

    /// Adds partitions that have these preferred leaders.
    fn with(&self, leaders: impl Iterator<Item = Option<NodeId>>) -> Self {
        let mut new: Vec<_> = leaders.zip(self.0.len()..).collect();
        new.compact_sort();
        let mut ranks = self.0.to_vec();
        ranks.resize(self.0.len() + new.len(), 0);
        for ((_, index), rank) in new.into_iter().zip(self.0.len()..) {
            ranks[index] = u32::try_from(rank).unwrap_or(u32::MAX);
        }
        Self(ranks.into())
    }

    pub(crate) fn of(&self, index: PartitionIndex) -> u32 {
        let index = index.0.unsigned_abs();
        self.0.get(index as usize).copied().unwrap_or(index)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn each_broker_of_a_regular_assignment_leads_on_all_its_shards() {
        for (brokers, shards) in [(1, 7), (3, 24), (4, 32), (16, 64)] {
            let ranks =
                PartitionRanks::default().with((0..brokers * shards).map(|index| Some(NodeId(index % brokers))));
            for broker in 0..brokers {
                let led = (0..shards).map(|nth| PartitionIndex(nth * brokers + broker));
                let owners: BTreeSet<u32> = led.map(|index| ranks.of(index) % shards.unsigned_abs()).collect();
                assert_eq!(owners.len(), shards as usize, "{brokers} brokers");
            }
        }
    }

    #[test]
    fn new_partitions_move_no_others() {
        let leaders = |ids: [i32; 3]| ids.into_iter().map(|id| Some(NodeId(id)));
        let before = PartitionRanks::default().with(leaders([2, 1, 2]));
        assert_eq!(*before.0, [1, 0, 2]);
        assert_eq!(*before.with(leaders([3, 1, 1])).0, [1, 0, 2, 5, 3, 4]);
    }
}
