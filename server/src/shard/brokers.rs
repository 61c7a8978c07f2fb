//! Requests of a shard to the brokers that lead other partitions.

use corelane_core::base::{BrokerEpoch, NodeId};
use corelane_core::compact::CompactSort;

use super::{Shard, ShardSys};
use crate::inter_node::peer_queue::Replicas;
use crate::inter_node::peers::{Answer, Merge, PeerError, Peers, Route};
use crate::storage::PartitionKey;

impl<S: ShardSys> Shard<S> {
    /// The broker that leads a partition, if it is not this one, and the replicas that a write there waits for.
    pub(crate) fn other_leader(&self, key: PartitionKey) -> Option<(NodeId, Replicas)> {
        let catalog = self.catalog();
        if catalog.is_only_broker() {
            return None;
        }
        let partition = catalog.topic_by_id(key.topic)?.image.partition(key.index)?;
        let leader = partition.leader.filter(|leader| *leader != self.settings.config.node_id)?;
        let mut replicas = partition.isr.to_vec();
        replicas.compact_sort();
        Some((leader, replicas))
    }

    /// Sends a request to a broker at its address in the current metadata.
    pub(crate) async fn call_broker<R: Merge>(
        &self,
        peers: &Peers<S, R>,
        to: NodeId,
        replicas: Replicas,
        request: R,
    ) -> Answer<R> {
        let route = Route {
            from: self.settings.config.node_id,
            to,
            broker_epoch: self.catalog().image.broker(to).map_or(BrokerEpoch::NONE, |broker| broker.broker_epoch),
            address: self.inter_broker_address(to).map_err(PeerError::NoAddress)?,
            access: self.settings.access.brokers.clone(),
        };
        peers.call(&self.sys, route, replicas, request).await
    }
}
