//! The client's metadata cache: brokers, topics and partition leaders.

use std::collections::BTreeMap;

use super::error::check;
use corelane_core::base::{LeaderEpoch, NodeId, PartitionIndex, TopicId};
use corelane_core::compact::{CompactCollect, CompactSort};
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::MetadataResponse;

/// Where a broker listens.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Address {
    /// Host name or address, without brackets.
    pub host: String,
    pub port: u16,
}

/// Why a text is not an [`Address`]. Each variant holds the text.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AddressError {
    #[error("`{0}`: write an IPv6 address in brackets, as [::1]:9092")]
    MissingBrackets(String),
    #[error("`{text}`: `{port}` is not a port")]
    InvalidPort { text: String, port: String },
    #[error("`{0}` has no host; write host:port")]
    MissingHost(String),
}

impl Address {
    /// Parses `host:port`, `[address]:port` or `host`, whose port is 9092. Like Kafka's clients, it ignores blanks
    /// around the text and a listener name such as `PLAINTEXT://`.
    ///
    /// # Errors
    /// The host is missing, the port is invalid, or an IPv6 address lacks brackets.
    pub fn parse(text: &str) -> Result<Self, AddressError> {
        let address = text.split_once("://").map_or(text, |(_, address)| address).trim();
        let (host, port) = match address.rsplit_once(':') {
            Some((host, port)) if !host.contains(':') || host.ends_with(']') => (host, port),
            Some(_) if address.ends_with(']') => (address, "9092"),
            Some(_) => return Err(AddressError::MissingBrackets(text.to_owned())),
            None => (address, "9092"),
        };
        let host = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
        let port =
            port.parse().map_err(|_| AddressError::InvalidPort { text: text.to_owned(), port: port.to_owned() })?;
        if host.is_empty() {
            return Err(AddressError::MissingHost(text.to_owned()));
        }
        Ok(Self { host: host.to_owned(), port })
    }
}

impl std::fmt::Display for Address {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        if self.host.contains(':') {
            write!(f, "[{}]:{}", self.host, self.port)
        } else {
            write!(f, "{}:{}", self.host, self.port)
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionMetadata {
    pub index: PartitionIndex,
    /// `None` while the partition has no leader.
    pub leader: Option<NodeId>,
    pub leader_epoch: LeaderEpoch,
    pub replicas: Vec<NodeId>,
    pub in_sync: Vec<NodeId>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicMetadata {
    pub name: String,
    /// Zero if the broker did not report one.
    pub id: TopicId,
    pub is_internal: bool,
    /// Sorted by index.
    pub partitions: Vec<PartitionMetadata>,
}

impl TopicMetadata {
    #[must_use]
    pub fn partition(&self, index: PartitionIndex) -> Option<&PartitionMetadata> {
        self.partitions
            .binary_search_by_key(&index, |partition| partition.index)
            .ok()
            .and_then(|i| self.partitions.get(i))
    }

    #[must_use]
    pub fn partition_count(&self) -> i32 {
        i32::try_from(self.partitions.len()).unwrap_or(i32::MAX)
    }
}

/// The cluster according to the latest Metadata responses.
#[derive(Clone, Debug, Default)]
pub struct ClusterMetadata {
    pub brokers: BTreeMap<NodeId, Address>,
    pub controller: Option<NodeId>,
    pub cluster_id: Option<String>,
    topics: BTreeMap<String, Result<TopicMetadata, ErrorCode>>,
    changes: u64,
}

impl ClusterMetadata {
    /// A counter that grows whenever the cached topics may have changed.
    pub(crate) fn changes(&self) -> u64 {
        self.changes
    }

    /// The metadata or the error of a topic. `None` if no response has included it.
    #[must_use]
    pub fn topic(&self, name: &str) -> Option<&Result<TopicMetadata, ErrorCode>> {
        self.topics.get(name)
    }

    /// All cached topics, ordered by name.
    pub fn topics(&self) -> impl Iterator<Item = (&str, &Result<TopicMetadata, ErrorCode>)> {
        self.topics.iter().map(|(name, topic)| (name.as_str(), topic))
    }

    /// The leader of a partition, if it is known.
    #[must_use]
    pub fn leader(&self, topic: &str, partition: PartitionIndex) -> Option<NodeId> {
        self.topics.get(topic)?.as_ref().ok()?.partition(partition)?.leader
    }

    /// Applies a response. Topics that it does not include are kept.
    pub fn update(&mut self, response: &MetadataResponse) {
        self.changes += 1;
        self.brokers = response
            .brokers
            .iter()
            .filter_map(|broker| {
                let port = u16::try_from(broker.port).ok()?;
                Some((broker.node_id, Address { host: broker.host.to_string(), port }))
            })
            .collect_map();
        self.controller = (response.controller_id >= NodeId(0)).then_some(response.controller_id);
        self.cluster_id = response.cluster_id.as_ref().map(ToString::to_string);
        for topic in &response.topics {
            let Some(name) = &topic.name else { continue };
            let known = check(topic.error_code).map(|()| {
                let mut partitions: Vec<PartitionMetadata> = topic
                    .partitions
                    .iter()
                    .map(|partition| PartitionMetadata {
                        index: partition.partition_index,
                        leader: (partition.leader_id >= NodeId(0)).then_some(partition.leader_id),
                        leader_epoch: partition.leader_epoch,
                        replicas: partition.replica_nodes.clone(),
                        in_sync: partition.isr_nodes.clone(),
                    })
                    .collect();
                partitions.compact_sort_by_key(|partition| partition.index);
                TopicMetadata { name: name.to_string(), id: topic.topic_id, is_internal: topic.is_internal, partitions }
            });
            self.topics.insert(name.to_string(), known);
        }
    }

    /// Takes the leader that came with an error (KIP-951). Returns whether it is the cached leader now.
    pub(crate) fn learn_leader(&mut self, topic: &str, index: PartitionIndex, id: NodeId, epoch: LeaderEpoch) -> bool {
        let Some(Ok(topic)) = self.topics.get_mut(topic) else { return false };
        let Ok(at) = topic.partitions.binary_search_by_key(&index, |partition| partition.index) else { return false };
        let Some(partition) = topic.partitions.get_mut(at) else { return false };
        if epoch > partition.leader_epoch && self.brokers.contains_key(&id) {
            partition.leader = Some(id);
            partition.leader_epoch = epoch;
            self.changes += 1;
        }
        partition.leader == Some(id)
    }

    /// Removes a topic from the cache.
    pub fn forget(&mut self, name: &str) {
        self.changes += 1;
        self.topics.remove(name);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_parse_and_print_alike() {
        for (text, host, port) in [
            ("localhost:9092", "localhost", 9092),
            ("localhost", "localhost", 9092),
            ("10.1.2.3:1", "10.1.2.3", 1),
            ("[::1]:9093", "::1", 9093),
            ("[::1]", "::1", 9092),
            (" PLAINTEXT://a:1 ", "a", 1),
            ("SASL_SSL://[::1]:2", "::1", 2),
        ] {
            let address = Address::parse(text).unwrap();
            assert_eq!((address.host.as_str(), address.port), (host, port), "{text}");
            assert_eq!(Address::parse(&address.to_string()), Ok(address));
        }
        for bad in ["", ":9092", "a:b", "a:70000", "::1", "::1:9092"] {
            assert!(Address::parse(bad).is_err(), "{bad}");
        }
    }
}
