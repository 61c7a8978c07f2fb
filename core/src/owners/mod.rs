//! Decides which shard owns each partition of a node.
//!
//! A partition gets its owner when the node first holds it: the shard with the fewest of its topic, then the fewest
//! overall. A start first places the partitions with a [recorded load](RecordedLoads).
//!
//! An owner never changes while its topic exists. That includes a replica that leaves the node and returns: the shards
//! may get both changes as one, and would then open the log twice.

mod load;
#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::sync::Arc;

pub use self::load::{LoadMeter, RecordedLoads};
use crate::base::{NodeId, PartitionIndex, ShardId, TopicId};
use crate::compact::CompactSort;
use crate::id_map::IdMap;
use crate::limits::{LOAD_TOLERANCE_PARTS, PLACED_PARTITIONS_MAX};
use crate::metadata::{MetadataDelta, MetadataImage, Topic, is_internal_topic};
use crate::replication::PartitionKey;
use crate::shared_map::SharedMap;

/// The owners of a node's partitions. A clone shares the tables of all topics.
#[derive(Clone, Debug)]
pub struct Owners {
    /// By partition index.
    topics: SharedMap<TopicId, Arc<Vec<Option<Owner>>>>,
    shards: Vec<ShardTotals>,
}

#[derive(Clone, Copy, Debug)]
struct Owner {
    shard: ShardId,
    class: Class,
    /// The node has the replica now, so it counts.
    is_held: bool,
}

/// Partitions are counted among those of their class.
#[derive(Clone, Copy, Debug)]
enum Class {
    Ordinary,
    /// Most partitions of coordinators are idle. They must not push two of the users' topics onto one shard.
    Internal,
    /// The shard of a very busy partition has few others. That must not attract the next new ones.
    ByLoad,
}

#[derive(Clone, Copy, Debug, Default)]
struct ShardTotals {
    /// By class.
    partitions: [u32; 3],
    recorded_load: u64,
}

impl Owners {
    #[must_use]
    pub fn new(shards: u16) -> Self {
        Self { topics: SharedMap::new(), shards: vec![ShardTotals::default(); shards.into()] }
    }

    /// The owner of a partition. If the node has never held it, this is some shard that can refuse its requests.
    #[must_use]
    pub fn of(&self, key: PartitionKey) -> ShardId {
        if self.shards.len() <= 1 {
            return ShardId(0);
        }
        self.get(key).map_or_else(|| shard_id(slot(key.index) % self.shards.len()), |owner| owner.shard)
    }

    /// Places the recorded partitions that `node` still holds, the busiest first. Each goes to the shard with the
    /// fewest of its topic among those with room for its load, or else to the shard with the least load.
    pub fn place_by_load(&mut self, node: NodeId, image: &MetadataImage, recorded: &RecordedLoads) {
        let shards = self.shards.len();
        let mut loads: Vec<_> = recorded.entries().collect();
        loads.retain(|(key, _)| {
            self.get(*key).is_none() && image.topic_by_id(key.topic).is_some_and(|it| holds(node, it, key.index))
        });
        loads.compact_sort_by_key(|(_, load)| Reverse(*load));
        let Some(&(_, largest)) = loads.first().filter(|_| shards > 1) else { return };
        let total = loads.iter().fold(0, |total: u64, (_, load)| total.saturating_add(*load));
        let fair_load = largest.max(total / shards as u64);
        let load_max = fair_load.saturating_add(fair_load / LOAD_TOLERANCE_PARTS);
        let mut of_topics: IdMap<TopicId, Vec<u32>> = IdMap::default();
        for (key, load) in loads {
            let of_topic = of_topics.entry(key.topic).or_insert_with(|| vec![0; shards]);
            let load_after = |shard: usize| self.shards[shard].recorded_load.saturating_add(load);
            let rank = |shard: &usize| {
                let after = load_after(*shard);
                (if after <= load_max { of_topic[*shard] } else { u32::MAX }, after)
            };
            let shard = (0..shards).min_by_key(rank).unwrap_or(0);
            of_topic[shard] += 1;
            self.shards[shard].recorded_load = load_after(shard);
            self.set(key, Owner { shard: shard_id(shard), class: Class::ByLoad, is_held: true });
        }
    }

    /// Places the partitions that `node` has gained. A topic whose replicas stay costs a lookup for each change.
    pub fn apply(&mut self, node: NodeId, delta: &MetadataDelta) {
        if self.shards.len() <= 1 {
            return;
        }
        let mut gains = Vec::new();
        for change in &delta.topics {
            let Some(topic) = change.after.as_deref() else {
                self.forget(change.id);
                continue;
            };
            let mut new = Vec::new();
            for &index in &change.partitions {
                let key = PartitionKey { topic: topic.id, index };
                let is_held = holds(node, topic, index);
                match self.get(key) {
                    Some(owner) if owner.is_held != is_held => self.set(key, Owner { is_held, ..owner }),
                    None if is_held => new.push(index),
                    _ => {}
                }
            }
            if !new.is_empty() {
                gains.push((topic, new));
            }
        }
        // Similar topics follow each other, and so get different shards. Their random ids decide nothing.
        gains.compact_sort_by(|(a, _), (b, _)| (a.partition_count(), &a.name).cmp(&(b.partition_count(), &b.name)));
        for (topic, new) in gains {
            self.place_by_count(topic, new);
        }
    }

    fn place_by_count(&mut self, topic: &Topic, mut new: Vec<PartitionIndex>) {
        let class = if is_internal_topic(&topic.name) { Class::Internal } else { Class::Ordinary };
        let mut of_topic = vec![0_u32; self.shards.len()];
        for owner in self.table(topic.id).iter().flatten() {
            of_topic[usize::from(owner.shard.0)] += u32::from(owner.is_held);
        }
        // In the order of their indexes, a broker that leads every fourth would lead on a quarter of its 32 shards.
        new.compact_sort_by_key(|index| topic.partition(*index).and_then(|it| it.replicas.first().copied()));
        for index in new {
            let rank = |shard: &usize| {
                let totals = &self.shards[*shard];
                (of_topic[*shard], totals.partitions[class as usize], totals.recorded_load)
            };
            let shard = (0..self.shards.len()).min_by_key(rank).unwrap_or(0);
            of_topic[shard] += 1;
            self.set(PartitionKey { topic: topic.id, index }, Owner { shard: shard_id(shard), class, is_held: true });
        }
    }

    fn table(&self, topic: TopicId) -> &[Option<Owner>] {
        self.topics.get(&topic).map(|table| table.as_slice()).unwrap_or_default()
    }

    fn get(&self, key: PartitionKey) -> Option<Owner> {
        *self.table(key.topic).get(slot(key.index))?
    }

    fn set(&mut self, key: PartitionKey, owner: Owner) {
        if self.topics.get(&key.topic).is_none() {
            self.topics.insert_cow(key.topic, Arc::default());
        }
        let table = Arc::make_mut(self.topics.get_mut_cow(&key.topic).expect("it was inserted"));
        table.resize(table.len().max(slot(key.index) + 1), None);
        if let Some(before) = table[slot(key.index)].replace(owner) {
            *self.count_of(before) -= u32::from(before.is_held);
        }
        *self.count_of(owner) += u32::from(owner.is_held);
    }

    fn forget(&mut self, topic: TopicId) {
        let Some(table) = self.topics.remove_cow(&topic) else { return };
        for owner in table.iter().flatten() {
            *self.count_of(*owner) -= u32::from(owner.is_held);
        }
    }

    fn count_of(&mut self, owner: Owner) -> &mut u32 {
        &mut self.shards[usize::from(owner.shard.0)].partitions[owner.class as usize]
    }
}

fn holds(node: NodeId, topic: &Topic, index: PartitionIndex) -> bool {
    slot(index) < PLACED_PARTITIONS_MAX && topic.partition(index).is_some_and(|it| it.replicas.contains(&node))
}

fn slot(index: PartitionIndex) -> usize {
    usize::try_from(index.0).unwrap_or(usize::MAX)
}

fn shard_id(shard: usize) -> ShardId {
    ShardId(u16::try_from(shard).expect("less than the number of shards"))
}
