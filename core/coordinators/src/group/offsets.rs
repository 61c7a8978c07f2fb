//! The committed offsets of one group.
//!
//! Each partition has three tiers: the committed offset, the offsets of open transactions, and the number of in-flight
//! commits. An in-flight commit takes effect only once it is in the log.

use std::collections::BTreeMap;

use corelane_core::base::{Offset, PartitionIndex, ProducerId, TopicId, Uuid};
use corelane_core::compact::CompactSort;
use corelane_core::protocol::KafkaString;

use super::deleted_topics::Namesake;
use super::log_record::CommittedOffset;

/// Estimated memory of a topic, an offset and an in-flight commit, without their strings, in bytes.
const TOPIC_BYTES: usize = 192;
pub(super) const OFFSET_BYTES: usize = 192;
const IN_FLIGHT_BYTES: usize = 48;

/// A committed offset and the position of its record in `__consumer_offsets`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Stored {
    pub(super) committed: CommittedOffset,
    /// Of two commits of a partition, the later record wins, even if the earlier one's transaction commits after it.
    pub(super) record_offset: Offset,
}

impl Stored {
    fn bytes(&self) -> usize {
        OFFSET_BYTES + self.committed.metadata.len()
    }
}

/// The in-flight commits of a partition.
#[derive(Debug, Default)]
struct InFlight {
    count: u32,
    /// That of the last one.
    topic_id: TopicId,
}

#[derive(Debug, Default)]
struct Topic {
    committed: BTreeMap<PartitionIndex, Stored>,
    transactional: BTreeMap<(PartitionIndex, ProducerId), Stored>,
    in_flight: BTreeMap<PartitionIndex, InFlight>,
}

impl Topic {
    fn is_empty(&self) -> bool {
        self.committed.is_empty() && self.transactional.is_empty() && self.in_flight.is_empty()
    }

    fn is_unstable(&self, partition: PartitionIndex) -> bool {
        let of_partition = (partition, ProducerId(i64::MIN))..=(partition, ProducerId(i64::MAX));
        self.transactional.range(of_partition).next().is_some()
    }
}

/// The offsets of one group.
#[derive(Debug, Default)]
pub(super) struct Offsets {
    topics: BTreeMap<KafkaString, Topic>,
    /// Offsets of all tiers.
    count: usize,
    bytes: usize,
}

impl Offsets {
    pub(super) fn count(&self) -> usize {
        self.count
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Whether there are no offsets, not even in open transactions. In-flight commits do not count.
    pub(super) fn is_empty(&self) -> bool {
        self.topics.values().all(|topic| topic.committed.is_empty() && topic.transactional.is_empty())
    }

    pub(super) fn has_open_transactions(&self) -> bool {
        self.topics.values().any(|topic| !topic.transactional.is_empty())
    }

    pub(super) fn get(&self, topic: &str, partition: PartitionIndex) -> Option<&Stored> {
        self.topics.get(topic)?.committed.get(&partition)
    }

    /// Whether an open transaction would commit this partition's offset.
    pub(super) fn is_unstable(&self, topic: &str, partition: PartitionIndex) -> bool {
        self.topics.get(topic).is_some_and(|topic| topic.is_unstable(partition))
    }

    /// Returns the committed offsets by topic.
    pub(super) fn committed(&self) -> impl Iterator<Item = (&KafkaString, &BTreeMap<PartitionIndex, Stored>)> {
        self.topics.iter().map(|(name, topic)| (name, &topic.committed)).filter(|(_, committed)| !committed.is_empty())
    }

    /// Returns the partitions of a topic that have an entry in any tier. Deleting the topic's offsets takes a tombstone
    /// for each.
    pub(super) fn partitions(&self, topic: &str) -> Vec<PartitionIndex> {
        let Some(topic) = self.topics.get(topic) else { return Vec::new() };
        let transactional = topic.transactional.keys().map(|(partition, _)| partition);
        let mut all: Vec<_> =
            topic.committed.keys().chain(transactional).chain(topic.in_flight.keys()).copied().collect();
        all.compact_sort();
        all.dedup();
        all
    }

    /// Returns the partitions whose entries all belong to a deleted topic. A tombstone erases every tier, in-flight
    /// commits included, because it follows them in the log.
    pub(super) fn outdated(&self, name: &str, namesake: Namesake) -> Vec<PartitionIndex> {
        let Some(topic) = self.topics.get(name) else { return Vec::new() };
        let mut partitions = self.partitions(name);
        partitions.retain(|partition| {
            let stored = self.stored(name, *partition).map(|stored| stored.committed.topic_id);
            stored.chain(topic.in_flight.get(partition).map(|it| it.topic_id)).all(|id| namesake.outdates(id))
        });
        partitions
    }

    /// Returns a partition's committed offset and its offsets in open transactions.
    pub(super) fn stored(&self, topic: &str, partition: PartitionIndex) -> impl Iterator<Item = &Stored> {
        let of_partition = (partition, ProducerId(i64::MIN))..=(partition, ProducerId(i64::MAX));
        self.topics.get(topic).into_iter().flat_map(move |topic| {
            let transactional = topic.transactional.range(of_partition.clone()).map(|(_, stored)| stored);
            topic.committed.get(&partition).into_iter().chain(transactional)
        })
    }

    pub(super) fn topics(&self) -> impl ExactSizeIterator<Item = &KafkaString> {
        self.topics.keys()
    }

    /// The number of a producer's offsets in each topic that has open transactions.
    pub(super) fn counts_in_transaction(&self, producer: ProducerId) -> impl Iterator<Item = usize> {
        let open = self.topics.values().filter(|topic| !topic.transactional.is_empty());
        open.map(move |topic| topic.transactional.keys().filter(|(_, owner)| *owner == producer).count())
    }

    /// Whether the partition has an entry in any tier.
    pub(super) fn knows(&self, topic: &str, partition: PartitionIndex) -> bool {
        self.topics.get(topic).is_some_and(|topic| {
            topic.committed.contains_key(&partition)
                || topic.is_unstable(partition)
                || topic.in_flight.contains_key(&partition)
        })
    }

    pub(super) fn is_in_flight(&self, topic: &str, partition: PartitionIndex) -> bool {
        self.topics.get(topic).is_some_and(|topic| topic.in_flight.contains_key(&partition))
    }

    /// Bytes that storing this would add.
    pub(super) fn growth(&self, topic: &str, partition: PartitionIndex, metadata: &str) -> usize {
        match self.topics.get(topic) {
            None => TOPIC_BYTES + topic.len() + OFFSET_BYTES + metadata.len(),
            Some(known) => known.committed.get(&partition).map_or(OFFSET_BYTES + metadata.len(), |before| {
                metadata.len().saturating_sub(before.committed.metadata.len())
            }),
        }
    }

    /// Counts an in-flight commit of this partition.
    pub(super) fn begin(&mut self, topic: &KafkaString, partition: PartitionIndex, topic_id: TopicId) {
        let in_flight = self.topic(topic).in_flight.entry(partition).or_default();
        in_flight.count += 1;
        in_flight.topic_id = topic_id;
        if in_flight.count == 1 {
            self.grow(IN_FLIGHT_BYTES);
        }
    }

    /// Stops counting an in-flight commit, which has succeeded or failed.
    pub(super) fn end(&mut self, topic: &KafkaString, partition: PartitionIndex) {
        let Some(tier) = self.topics.get_mut(topic).map(|topic| &mut topic.in_flight) else { return };
        let Some(InFlight { count, .. }) = tier.get_mut(&partition) else { return };
        *count -= 1;
        if *count == 0 {
            tier.remove(&partition);
            self.shrink(IN_FLIGHT_BYTES);
            self.drop_if_empty(topic);
        }
    }

    /// Stores a committed offset.
    pub(super) fn put(&mut self, topic: &KafkaString, partition: PartitionIndex, stored: Stored) {
        let bytes = stored.bytes();
        let before = self.topic(topic).committed.insert(partition, stored);
        self.grow(bytes);
        before.into_iter().for_each(|before| self.shrink(before.bytes()));
    }

    /// Stores an offset that takes effect if the transaction of `producer` commits.
    pub(super) fn put_transactional(
        &mut self,
        topic: &KafkaString,
        partition: PartitionIndex,
        producer: ProducerId,
        stored: Stored,
    ) {
        let bytes = stored.bytes();
        let before = self.topic(topic).transactional.insert((partition, producer), stored);
        self.grow(bytes);
        before.into_iter().for_each(|before| self.shrink(before.bytes()));
    }

    /// Removes a partition's offset, including those of open transactions.
    pub(super) fn remove(&mut self, topic: &KafkaString, partition: PartitionIndex) {
        let Some(known) = self.topics.get_mut(topic) else { return };
        let mut gone: Vec<_> = known.committed.remove(&partition).into_iter().collect();
        let of_partition = (partition, ProducerId(i64::MIN))..=(partition, ProducerId(i64::MAX));
        let producers: Vec<_> = known.transactional.range(of_partition).map(|(key, _)| *key).collect();
        gone.extend(producers.iter().filter_map(|key| known.transactional.remove(key)));
        gone.iter().for_each(|stored| self.shrink(stored.bytes()));
        self.drop_if_empty(topic);
    }

    /// Ends a transaction at the marker offset `end`. If it committed, its offsets take effect, except where a later
    /// record has replaced them. Otherwise they are dropped. Returns whether the producer has offsets after the marker,
    /// which belong to its next transaction.
    pub(super) fn end_transaction(&mut self, producer: ProducerId, committed: bool, end: Offset) -> bool {
        let open = self.topics.iter().filter(|(_, topic)| !topic.transactional.is_empty());
        let names: Vec<_> = open.map(|(name, _)| name.clone()).collect();
        let mut is_next_open = false;
        for name in names {
            let Some(topic) = self.topics.get_mut(&name) else { continue };
            let ended: Vec<_> = topic
                .transactional
                .extract_if(.., |(_, owner), stored| {
                    let is_next = *owner == producer && stored.record_offset > end;
                    is_next_open |= is_next;
                    *owner == producer && !is_next
                })
                .collect();
            for ((partition, _), stored) in ended {
                self.shrink(stored.bytes());
                let before = self.get(&name, partition);
                if committed && before.is_none_or(|before| before.record_offset < stored.record_offset) {
                    self.put(&name, partition, stored);
                }
            }
            self.drop_if_empty(&name);
        }
        is_next_open
    }

    fn topic(&mut self, name: &KafkaString) -> &mut Topic {
        if !self.topics.contains_key(name) {
            self.bytes += TOPIC_BYTES + name.len();
        }
        self.topics.entry(name.clone()).or_default()
    }

    fn drop_if_empty(&mut self, name: &KafkaString) {
        if self.topics.get(name).is_some_and(Topic::is_empty) {
            self.topics.remove(name);
            self.bytes -= TOPIC_BYTES + name.len();
        }
    }

    fn grow(&mut self, bytes: usize) {
        self.count += 1;
        self.bytes += bytes;
    }

    fn shrink(&mut self, bytes: usize) {
        self.count -= 1;
        self.bytes -= bytes;
    }
}

/// Whether a stored offset belongs to an earlier topic of the same name.
pub(super) fn is_of_another_topic(stored: &CommittedOffset, topic_id: Uuid) -> bool {
    stored.topic_id != Uuid::ZERO && topic_id != Uuid::ZERO && stored.topic_id != topic_id
}

#[cfg(test)]
impl Offsets {
    /// Checks the totals against the stored offsets.
    pub(super) fn assert_consistent(&self) {
        let (mut count, mut bytes) = (0, 0);
        for (name, topic) in &self.topics {
            assert!(!topic.is_empty(), "an empty topic is dropped");
            let stored = topic.committed.values().chain(topic.transactional.values());
            count += topic.committed.len() + topic.transactional.len() + topic.in_flight.len();
            bytes += TOPIC_BYTES + name.len() + topic.in_flight.len() * IN_FLIGHT_BYTES;
            bytes += stored.map(Stored::bytes).sum::<usize>();
        }
        assert_eq!((count, bytes), (self.count, self.bytes));
    }
}
