//! The name of a partition.

use std::cmp::Ordering;

use crate::base::{PartitionIndex, TopicId};

/// Names a partition in the whole cluster, also after its topic was deleted and created again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct PartitionKey {
    pub topic: TopicId,
    /// The partition in it.
    pub index: PartitionIndex,
}

impl Ord for PartitionKey {
    /// The derived order, but quicker within one topic.
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        if self.topic == other.topic { self.index.cmp(&other.index) } else { self.topic.cmp(&other.topic) }
    }
}

impl PartialOrd for PartitionKey {
    #[inline]
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}
