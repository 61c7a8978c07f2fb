//! The fields on brokers and partitions that several responses have. Each response has its own type for them.

use corelane_core::base::{LeaderEpoch, NodeId};
use corelane_core::metadata::Partition;
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::wire::KafkaString;

use crate::request::Request;
use crate::shard::listener_view::{Endpoint, ListenerView};
use crate::shard::{Shard, ShardSys};
use crate::storage::PartitionKey;

/// A broker at the address that the client of a listener can connect to.
pub(super) struct Broker {
    pub(super) id: NodeId,
    pub(super) host: KafkaString,
    pub(super) port: i32,
    pub(super) rack: Option<KafkaString>,
}

impl From<Endpoint> for Broker {
    fn from(Endpoint { id, host, port, rack }: Endpoint) -> Self {
        Self { id, host: host.into(), port: i32::from(port), rack: rack.map(KafkaString::from) }
    }
}

/// The brokers that the client can connect to.
pub(super) fn brokers<S: ShardSys>(shard: &Shard<S>, request: &Request) -> impl Iterator<Item = Broker> {
    shard.view(request.origin).brokers().into_iter().map(Broker::from)
}

/// The brokers whose ids are in `leaders`. With their addresses a client can go to the new leader of a partition
/// without asking for metadata first (KIP-951).
pub(super) fn leading_brokers<S: ShardSys>(
    shard: &Shard<S>,
    request: &Request,
    leaders: impl Iterator<Item = NodeId>,
) -> Vec<Broker> {
    let leaders: Vec<NodeId> = leaders.collect();
    // The common case.
    if leaders.is_empty() {
        return Vec::new();
    }
    brokers(shard, request).filter(|broker| leaders.contains(&broker.id)).collect()
}

/// Whether a response with this error names the leader (KIP-951).
pub(super) fn wants_leader(error: ErrorCode) -> bool {
    matches!(error, ErrorCode::NOT_LEADER_OR_FOLLOWER | ErrorCode::FENCED_LEADER_EPOCH)
}

pub(super) struct PartitionFields {
    pub(super) error_code: ErrorCode,
    pub(super) leader_id: NodeId,
    pub(super) leader_epoch: LeaderEpoch,
    pub(super) replicas: Vec<NodeId>,
    pub(super) isr: Vec<NodeId>,
    pub(super) eligible_leader_replicas: Vec<NodeId>,
    pub(super) last_known_elr: Vec<NodeId>,
    pub(super) offline_replicas: Vec<NodeId>,
}

impl PartitionFields {
    pub(super) fn new<S: ShardSys>(view: &ListenerView<'_, S>, key: PartitionKey, partition: &Partition) -> Self {
        let ids = |nodes: &[NodeId]| nodes.iter().map(|node| view.replica(key, *node)).collect();
        let refused = view.refused_replica(key);
        let leader = partition.leader.filter(|leader| Some(*leader) != refused);
        let mut offline = view.offline_replicas(partition);
        offline.extend(refused.filter(|node| !offline.contains(node)));
        let isr = partition.isr.iter().filter(|node| Some(**node) != refused);
        Self {
            error_code: if leader.is_some() { ErrorCode::NONE } else { ErrorCode::LEADER_NOT_AVAILABLE },
            leader_id: leader.map_or(NodeId::NONE, |leader| view.replica(key, leader)),
            leader_epoch: partition.leader_epoch,
            replicas: ids(&partition.replicas),
            isr: isr.map(|node| view.replica(key, *node)).collect(),
            eligible_leader_replicas: ids(&partition.eligible_leader_replicas),
            last_known_elr: ids(&partition.last_known_elr),
            offline_replicas: ids(&offline),
        }
    }
}
