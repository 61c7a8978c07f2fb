//! Replication throttles: the throttled replicas and their rates. kafka-reassign-partitions sets both while it moves
//! replicas.

use std::collections::BTreeSet;

use super::definition::elements;
use super::describe::ConfigSource;
use super::{BrokerConfig, TopicOverrides};
use crate::base::{NodeId, PartitionIndex};
use crate::compact::CompactCollect;
use crate::metadata::ConfigOverrides;
use crate::metadata::operations::Operations;

/// The throttled replicas of a topic (`*.replication.throttled.replicas`).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ThrottledReplicas {
    /// Replicas that are throttled as leaders.
    pub leader: ReplicaList,
    /// Replicas that are throttled as followers.
    pub follower: ReplicaList,
}

/// Replicas of a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReplicaList {
    /// `*`: all of them.
    All,
    /// Each as `partition:broker`.
    These(BTreeSet<(PartitionIndex, NodeId)>),
}

/// A broker's limits for throttled replicas, in bytes per second. `None` is no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReplicationRates {
    /// To followers (`leader.replication.throttled.rate`).
    pub leader: Option<u64>,
    /// From leaders (`follower.replication.throttled.rate`).
    pub follower: Option<u64>,
    /// For moves between the data directories of this broker.
    pub log_dirs: Option<u64>,
    /// Into new replicas, during a balance, a removal or self-healing.
    pub moves: Option<u64>,
}

impl Default for ReplicaList {
    fn default() -> Self {
        Self::These(BTreeSet::new())
    }
}

impl ReplicaList {
    fn parse(text: &str) -> Self {
        if text.trim() == "*" {
            return Self::All;
        }
        let parse = |element: &str| {
            let (partition, broker) = element.split_once(':')?;
            Some((PartitionIndex(partition.parse().ok()?), NodeId(broker.parse().ok()?)))
        };
        Self::These(elements(text).filter_map(parse).collect_set())
    }

    /// Whether the replica of a partition on a broker is one of them.
    #[must_use]
    pub fn contains(&self, partition: PartitionIndex, broker: NodeId) -> bool {
        match self {
            Self::All => true,
            Self::These(replicas) => replicas.contains(&(partition, broker)),
        }
    }
}

impl ThrottledReplicas {
    /// Reads the lists from a topic's overrides.
    #[must_use]
    pub fn of(overrides: &TopicOverrides) -> Self {
        let list = |name: &str| overrides.get(name).map(|text| ReplicaList::parse(text)).unwrap_or_default();
        Self {
            leader: list("leader.replication.throttled.replicas"),
            follower: list("follower.replication.throttled.replicas"),
        }
    }
}

impl ReplicationRates {
    pub(super) fn of(broker: &BrokerConfig, of_all: &ConfigOverrides) -> Self {
        // As in Kafka, they count only where they were set at run time.
        let sources = [ConfigSource::DynamicBroker, ConfigSource::DynamicDefaultBroker];
        let rate = |name: &str| sources.iter().find_map(|source| broker.set_by(*source, name)?.parse().ok());
        Self {
            leader: rate("leader.replication.throttled.rate"),
            follower: rate("follower.replication.throttled.rate"),
            log_dirs: rate("replica.alter.log.dirs.io.max.bytes.per.second"),
            moves: Operations(of_all).rate().or(Operations(of_all).healing_rate()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replicas_are_named_one_by_one_or_all_at_once() {
        let overrides = |leader: &str| {
            TopicOverrides::from([("leader.replication.throttled.replicas".to_owned(), leader.to_owned())])
        };
        let some = ThrottledReplicas::of(&overrides("0:1, 3:2"));
        assert!(
            some.leader.contains(PartitionIndex(0), NodeId(1)) && some.leader.contains(PartitionIndex(3), NodeId(2))
        );
        assert!(
            !some.leader.contains(PartitionIndex(0), NodeId(2))
                && !some.follower.contains(PartitionIndex(0), NodeId(1))
        );
        assert!(ThrottledReplicas::of(&overrides("*")).leader.contains(PartitionIndex(7), NodeId(7)));
        assert_eq!(ThrottledReplicas::of(&overrides("")), ThrottledReplicas::default());
    }
}
