//! Finds out whether this broker still leads a partition, while it has no [lease](crate::failover).
//!
//! A successor comes from the in-sync or eligible replicas, and knows a later leader epoch before it serves. So the
//! leader asks each of them for the end of its own epoch. That needs no controller.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use corelane_core::base::{Monotonic, NodeId};
use corelane_core::limits::{CONFIRMATION_MS_MAX, CONFIRMATION_RETRY_MS};
use corelane_core::protocol::messages::OffsetForLeaderEpochRequest;
use corelane_core::protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use corelane_core::protocol::{ErrorCode, KafkaString};

use super::roles::Leading;
use crate::inter_node::peer_queue::Replicas;
use crate::inter_node::peers::{Merge, Peers};
use crate::shard::ShardSys;
use crate::storage::PartitionLog;
use crate::task_sync::{Either, all_of, first_of};

/// The worst answer of a replica counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Standing {
    Leads,
    /// A replica has not answered. It may be down, or this broker may be cut off.
    Unknown,
    Replaced,
}

/// The connections of one shard for these questions.
pub(crate) struct Confirmations<S: ShardSys> {
    pub(crate) peers: Peers<S, OffsetForLeaderEpochRequest>,
    /// Brokers that have not answered in time, and when they are asked again.
    silent: RefCell<BTreeMap<NodeId, Monotonic>>,
}

impl<S: ShardSys> Default for Confirmations<S> {
    fn default() -> Self {
        Self { peers: Peers::default(), silent: RefCell::default() }
    }
}

impl<S: ShardSys> Leading<S> {
    /// Returns at once while this broker has a lease.
    pub(crate) async fn standing(&self, log: &PartitionLog<S>) -> Standing {
        if log.is_alone() || self.shard.sys.now().0 <= self.shard.node().lease.end_ns.load(Ordering::Relaxed) {
            return Standing::Leads;
        }
        Box::pin(self.ask_replicas(log)).await
    }

    /// Whether reads of a partition may be outdated. Silent replicas stop them only after a pause of this broker.
    /// Otherwise the last broker of a cluster would not serve.
    pub(crate) async fn may_be_outdated(&self, log: &PartitionLog<S>) -> bool {
        match self.standing(log).await {
            Standing::Leads => false,
            Standing::Unknown => self.shard.node().lease.is_lost_in_pause.load(Ordering::Relaxed),
            Standing::Replaced => true,
        }
    }

    async fn ask_replicas(&self, log: &PartitionLog<S>) -> Standing {
        let catalog = self.shard.catalog();
        let partition = catalog.topic_by_id(log.key.topic).and_then(|topic| topic.image.partition(log.key.index));
        let Some(partition) = partition.filter(|it| it.leader == Some(log.node)) else { return Standing::Replaced };
        let epoch = partition.leader_epoch.0;
        let wanted =
            OffsetForLeaderPartition { partition: log.key.index.0, current_leader_epoch: epoch, leader_epoch: epoch };
        let topics = vec![OffsetForLeaderTopic { topic: KafkaString::copied(&log.topic), partitions: vec![wanted] }];
        let request = OffsetForLeaderEpochRequest { replica_id: log.node.0, topics };
        let electable = partition.isr.iter().chain(&partition.eligible_leader_replicas).filter(|id| **id != log.node);
        let answers = all_of(electable.map(|id| self.ask_replica(*id, request.clone())).collect()).await;
        answers.into_iter().max().unwrap_or(Standing::Leads)
    }

    async fn ask_replica(&self, replica: NodeId, request: OffsetForLeaderEpochRequest) -> Standing {
        let Confirmations { peers, silent } = &self.confirmations;
        let sys = &self.shard.sys;
        silent.borrow_mut().retain(|_, until| sys.now() < *until);
        if silent.borrow().contains_key(&replica) {
            return Standing::Unknown;
        }
        let call = self.shard.call_broker(peers, replica, Replicas::new(), request);
        let Either::First(answer) = first_of(call, sys.sleep_until(sys.now().plus_ms(CONFIRMATION_MS_MAX))).await
        else {
            silent.borrow_mut().insert(replica, sys.now().plus_ms(CONFIRMATION_RETRY_MS));
            return Standing::Unknown;
        };
        match answer.ok().and_then(|it| Some(it.topics.first()?.partitions.first()?.error_code)) {
            Some(ErrorCode::NOT_LEADER_OR_FOLLOWER | ErrorCode::UNKNOWN_LEADER_EPOCH) => Standing::Leads,
            Some(ErrorCode::FENCED_LEADER_EPOCH) => Standing::Replaced,
            _ => Standing::Unknown,
        }
    }
}

impl Merge for OffsetForLeaderEpochRequest {
    /// Only equal requests are merged, so that a response has one partition.
    fn merge(&mut self, other: &Self) -> bool {
        if self.topics.is_empty() {
            self.clone_from(other);
        }
        self == other
    }
}
