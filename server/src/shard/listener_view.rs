//! The cluster as the clients of a listener see it.
//!
//! On a plain listener every node is one broker. On a core-direct listener (`corelane.core.direct.listeners`) every
//! shard is a broker: Metadata gives each shard its own port, and the shard that owns a partition leads it. So ordinary
//! clients connect to the core that has their data, and their requests need no other shard. These brokers exist on that
//! listener only. The metadata log, plain listeners and the node's own files know the node.
//!
//! A node that takes no members shows itself as the only broker, at the addresses of its settings. Its metadata may
//! still have the registrations of earlier members.

use corelane_core::base::{LeaderEpoch, NodeId, PartitionIndex, ShardId};
use corelane_core::limits::SHARDS_MAX;
use corelane_core::metadata::{BrokerRegistration, Partition};
use corelane_core::protocol::ErrorCode;

use super::{Shard, ShardSys};
use crate::request::peer::Origin;
use crate::storage::PartitionKey;

/// The broker id of a shard is this, plus ten thousand times the node id, plus the number of the shard.
const SHARD_BROKERS_BASE: i32 = 100_000_000;
/// Number of these ids that each node has.
const SHARD_BROKERS_PER_NODE: i32 = 10_000;
const _: () = assert!(SHARDS_MAX <= SHARD_BROKERS_PER_NODE as usize);

/// A broker as a client can reach it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Endpoint {
    pub(crate) id: NodeId,
    pub(crate) host: String,
    pub(crate) port: u16,
    pub(crate) rack: Option<String>,
}

/// The cluster as the client of one connection sees it.
pub(crate) struct ListenerView<'a, S: ShardSys> {
    shard: &'a Shard<S>,
    listener: usize,
    is_core_direct: bool,
    takes_members: bool,
}

impl<'a, S: ShardSys> ListenerView<'a, S> {
    pub(crate) fn new(shard: &'a Shard<S>, origin: Origin) -> Self {
        let Origin { listener, .. } = origin;
        let config = &shard.settings.config;
        Self { shard, listener, is_core_direct: config.is_core_direct(listener), takes_members: config.takes_members() }
    }

    /// The broker that the client is connected to.
    pub(crate) fn this_broker(&self) -> NodeId {
        self.broker_of(self.shard.sys.shard())
    }

    /// The id under which the client knows a shard of this node.
    pub(crate) fn broker_of(&self, shard: ShardId) -> NodeId {
        let node = self.shard.settings.config.node_id;
        if self.is_core_direct { shard_broker(node, shard) } else { node }
    }

    /// The brokers that the client can connect to.
    pub(crate) fn brokers(&self) -> Vec<Endpoint> {
        if self.takes_members {
            let catalog = self.shard.catalog();
            let alive = catalog.image.brokers.values().filter(|broker| !broker.fenced);
            return alive.filter_map(|broker| self.endpoint_of(broker)).collect();
        }
        let shards = if self.is_core_direct { self.shard.sys.shards() } else { 1 };
        (0..shards).map(ShardId).filter_map(|shard| self.endpoint(shard)).collect()
    }

    /// The brokers that are registered but fenced.
    pub(crate) fn fenced_brokers(&self) -> Vec<Endpoint> {
        let catalog = self.shard.catalog();
        let fenced = catalog.image.brokers.values().filter(|broker| broker.fenced);
        fenced.filter_map(|broker| self.endpoint_of(broker)).collect()
    }

    /// The address under which the client knows a shard of this node.
    pub(crate) fn endpoint(&self, shard: ShardId) -> Option<Endpoint> {
        let nth = if self.is_core_direct { shard.0 } else { 0 };
        let (host, port) = self.shard.catalog().advertised(&self.shard.settings, self.listener, nth)?;
        Some(Endpoint { id: self.broker_of(shard), host, port, rack: self.shard.settings.config.rack.clone() })
    }

    /// A broker's endpoint for the client's listener, if it has a listener of that name.
    fn endpoint_of(&self, broker: &BrokerRegistration) -> Option<Endpoint> {
        let name = &self.shard.settings.config.listeners.get(self.listener)?.name;
        let endpoint = broker.end_points.iter().find(|endpoint| *endpoint.name == **name)?;
        Some(Endpoint {
            id: broker.broker_id,
            host: endpoint.host.to_string(),
            port: endpoint.port,
            rack: broker.rack.as_ref().map(ToString::to_string),
        })
    }

    /// The coordinator for a partition of an internal topic, which is its leader.
    pub(crate) fn coordinator(&self, topic: &str, index: PartitionIndex, owner: ShardId) -> Option<Endpoint> {
        if !self.takes_members {
            return self.endpoint(owner);
        }
        let catalog = self.shard.catalog();
        let leader = catalog.topic_by_name(topic)?.image.partition(index)?.leader?;
        self.endpoint_of(catalog.image.broker(leader).filter(|broker| !broker.fenced)?)
    }

    /// The id under which the client knows the replica of a partition on `node`.
    pub(crate) fn replica(&self, partition: PartitionKey, node: NodeId) -> NodeId {
        if node == self.shard.settings.config.node_id { self.broker_of(self.shard.owner_of(partition)) } else { node }
    }

    pub(crate) fn offline_replicas(&self, partition: &Partition) -> Vec<NodeId> {
        // A single node that answers is online.
        if !self.takes_members && partition.replicas == [self.shard.settings.config.node_id] {
            return Vec::new();
        }
        self.shard.catalog().image.offline_replicas(partition)
    }

    /// This node, if it has refused the log of a partition. Other brokers do not know that of a sole replica.
    pub(crate) fn refused_replica(&self, partition: PartitionKey) -> Option<NodeId> {
        self.shard.node().logs.refused.contains(&partition).then_some(self.shard.settings.config.node_id)
    }

    /// The leader of a partition, and its epoch.
    pub(crate) fn leader(&self, partition: PartitionKey) -> Option<(NodeId, LeaderEpoch)> {
        let catalog = self.shard.catalog();
        let row = catalog.topic_by_id(partition.topic)?.image.partition(partition.index)?;
        Some((self.replica(partition, row.leader?), row.leader_epoch))
    }

    /// The shard that serves requests for a partition.
    ///
    /// # Errors
    /// `NOT_LEADER_OR_FOLLOWER`: the client has to connect to that shard, or to another broker.
    pub(crate) fn route(&self, partition: PartitionKey) -> Result<ShardId, ErrorCode> {
        let owner = self.shard.owner_of(partition);
        if self.takes_members && !self.shard.catalog().holds(partition) {
            return Err(ErrorCode::NOT_LEADER_OR_FOLLOWER);
        }
        if self.reaches(owner) { Ok(owner) } else { Err(ErrorCode::NOT_LEADER_OR_FOLLOWER) }
    }

    /// Whether a shard belongs to the broker that the client is connected to.
    pub(crate) fn reaches(&self, shard: ShardId) -> bool {
        !self.is_core_direct || shard == self.shard.sys.shard()
    }

    /// The shards of the broker that the client is connected to.
    pub(crate) fn shards(&self) -> impl Iterator<Item = ShardId> {
        (0..self.shard.sys.shards()).map(ShardId).filter(|shard| self.reaches(*shard))
    }

    /// The id in the metadata of a broker that the client names. Ids of other brokers stay as they are.
    pub(crate) fn node(&self, id: i32) -> i32 {
        let node = self.shard.settings.config.node_id;
        let is_ours = self.is_core_direct
            && (0..self.shard.sys.shards()).any(|shard| shard_broker(node, ShardId(shard)) == NodeId(id));
        if is_ours { node.0 } else { id }
    }

    /// As [`node`](Self::node), for a broker that is named as a config resource.
    pub(crate) fn node_name(&self, name: &str) -> String {
        let known = name.parse().map(|id| (id, self.node(id)));
        known.ok().filter(|(id, node)| id != node).map_or_else(|| name.to_owned(), |(_, node)| node.to_string())
    }
}

/// `BrokerConfig` refuses core-direct listeners on nodes whose ids are too large for this.
fn shard_broker(node: NodeId, shard: ShardId) -> NodeId {
    let of_node = node.0.saturating_mul(SHARD_BROKERS_PER_NODE).saturating_add(i32::from(shard.0));
    NodeId(SHARD_BROKERS_BASE.saturating_add(of_node))
}

#[cfg(test)]
mod tests {
    use corelane_core::config::CORE_DIRECT_NODE_ID_MAX;

    use super::*;

    #[test]
    fn shards_of_all_nodes_have_ids_of_their_own() {
        assert_eq!(shard_broker(NodeId(1), ShardId(3)), NodeId(100_010_003));
        let last = shard_broker(CORE_DIRECT_NODE_ID_MAX, ShardId(9_999));
        assert!(last.0 < i32::MAX / 2, "Java's client takes i32::MAX - id for a coordinator's connection");
        assert!(shard_broker(NodeId(0), ShardId(0)) > CORE_DIRECT_NODE_ID_MAX);
        assert!(shard_broker(NodeId(0), ShardId(9_999)) < shard_broker(NodeId(1), ShardId(0)));
    }
}
