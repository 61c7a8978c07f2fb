//! The first batches of idempotent producers that a connection has sent, and that are not known to be stored.
//!
//! A partition accepts any sequence from a producer that it does not know (KIP-360). Its first batch may be refused
//! just before this broker becomes the leader, and its second batch be stored. librdkafka then reports both as
//! delivered. So while a first batch is open, the partition must know the producer before it accepts a later one.

use std::collections::BTreeMap;

use corelane_core::base::{Monotonic, PartitionIndex, ProducerId, TopicId};
use corelane_core::limits::{FIRST_BATCH_MEMORY_MS, FIRST_BATCHES_MAX};

/// A producer in one partition, as its requests name it. The topic need not exist yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ProducerPartition {
    pub(crate) producer: ProducerId,
    pub(crate) topic_id: TopicId,
    pub(crate) name_hash: u64,
    pub(crate) index: PartitionIndex,
}

#[derive(Debug, Default)]
pub(crate) struct FirstBatches {
    /// The time at which each is forgotten.
    open: BTreeMap<ProducerPartition, Monotonic>,
    next_sweep: Monotonic,
}

impl FirstBatches {
    pub(crate) fn is_empty(&self) -> bool {
        self.open.is_empty()
    }

    /// Notes a batch. Returns whether it follows a first batch that is still open.
    pub(crate) fn note(&mut self, key: ProducerPartition, is_first: bool, now: Monotonic) -> bool {
        if self.next_sweep <= now {
            self.open.retain(|_, until| *until > now);
            self.next_sweep = now.plus_ms(FIRST_BATCH_MEMORY_MS);
        }
        if is_first && self.open.len() < FIRST_BATCHES_MAX {
            self.open.insert(key, now.plus_ms(FIRST_BATCH_MEMORY_MS));
        }
        !is_first && self.open.get(&key).is_some_and(|until| *until > now)
    }

    /// Forgets a first batch that is stored, or that its producer will not send again.
    pub(crate) fn close(&mut self, key: ProducerPartition) {
        self.open.remove(&key);
    }
}
