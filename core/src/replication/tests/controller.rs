//! A naive controller of one partition, with the rules that Kafka's controllers have for its in-sync replicas.

use std::sync::Arc;

use crate::base::NodeId;
use crate::metadata::{BrokerEpoch, BrokerRegistration, MetadataImage, Partition};
use crate::protocol::ErrorCode;
use crate::protocol::messages::alter_partition_request::PartitionData as Proposal;
use crate::protocol::messages::alter_partition_response::{PartitionData as Answer, TopicData};
use crate::protocol::messages::{AlterPartitionRequest, AlterPartitionResponse};

/// The metadata at one position of its log.
#[derive(Clone, Debug, Default)]
pub(super) struct View {
    pub(super) image: MetadataImage,
    pub(super) partition: Partition,
}

pub(super) struct Controller {
    pub(super) min_isr: usize,
    /// One for each record; the last one is the present.
    pub(super) views: Vec<Arc<View>>,
    next_broker_epoch: i64,
}

impl Controller {
    /// All brokers are in sync, and the first one leads.
    pub(super) fn new(brokers: &[NodeId], min_isr: usize) -> Self {
        let partition = Partition {
            replicas: brokers.to_vec(),
            isr: brokers.to_vec(),
            leader: brokers.first().copied(),
            ..Partition::default()
        };
        let mut view = View { partition, ..View::default() };
        for (id, epoch) in brokers.iter().zip(0..) {
            let registration = BrokerRegistration {
                broker_id: *id,
                broker_epoch: BrokerEpoch(epoch),
                fenced: false,
                ..BrokerRegistration::default()
            };
            Arc::make_mut(&mut view.image.brokers).insert(*id, Arc::new(registration));
        }
        Self { min_isr, views: vec![Arc::new(view)], next_broker_epoch: 100 }
    }

    pub(super) fn view(&self) -> &Arc<View> {
        self.views.last().unwrap()
    }

    pub(super) fn is_fenced(&self, id: NodeId) -> bool {
        self.view().image.broker(id).unwrap().fenced
    }

    /// The replicas that may be elected without a loss.
    pub(super) fn electable(&self) -> Vec<NodeId> {
        let partition = &self.view().partition;
        partition.isr.iter().chain(&partition.eligible_leader_replicas).copied().collect()
    }

    /// Registers a restarted broker. One that has lost records is no longer eligible.
    pub(super) fn register(&mut self, id: NodeId, has_lost: bool) -> BrokerEpoch {
        self.next_broker_epoch += 1;
        let epoch = BrokerEpoch(self.next_broker_epoch);
        self.change_broker(id, |broker| {
            broker.broker_epoch = epoch;
            broker.fenced = true;
        });
        self.leave_isr(id, has_lost);
        epoch
    }

    pub(super) fn fence(&mut self, id: NodeId) {
        self.change_broker(id, |broker| broker.fenced = true);
        self.leave_isr(id, false);
    }

    pub(super) fn unfence(&mut self, id: NodeId) {
        self.change_broker(id, |broker| broker.fenced = false);
        self.change_partition(|_| {});
    }

    /// Gives the leadership to a replica in sync, perhaps again to the one that has it.
    pub(super) fn lead(&mut self, id: NodeId) {
        let is_in_sync = self.view().partition.isr.contains(&id) && !self.is_fenced(id);
        if is_in_sync {
            self.change_partition(|partition| {
                partition.leader = Some(id);
                partition.leader_epoch.0 += 1;
            });
        }
    }

    /// Makes a live replica the leader and the only one in sync, whatever it has.
    pub(super) fn elect_unclean(&mut self, id: NodeId) {
        if !self.is_fenced(id) {
            self.change_partition(|partition| {
                partition.isr = vec![id];
                partition.eligible_leader_replicas.clear();
                partition.leader = Some(id);
                partition.leader_epoch.0 += 1;
            });
        }
    }

    fn change_broker(&mut self, id: NodeId, change: impl FnOnce(&mut BrokerRegistration)) {
        let mut view = View::clone(self.view());
        change(Arc::make_mut(Arc::make_mut(&mut view.image.brokers).get_mut(&id).unwrap()));
        self.views.push(Arc::new(view));
    }

    fn leave_isr(&mut self, id: NodeId, has_lost: bool) {
        let isr = self.view().partition.isr.iter().copied().filter(|member| *member != id).collect();
        let min_isr = self.min_isr;
        self.change_partition(|partition| {
            set_isr(partition, isr, min_isr);
            partition.eligible_leader_replicas.retain(|eligible| !has_lost || *eligible != id);
        });
    }

    /// Changes the partition and elects a leader if it has none any more.
    fn change_partition(&mut self, change: impl FnOnce(&mut Partition)) {
        let mut view = View::clone(self.view());
        let View { image, partition } = &mut view;
        change(partition);
        let is_live = |id: &NodeId| !image.broker(*id).unwrap().fenced;
        if !partition.leader.is_some_and(|leader| partition.isr.contains(&leader) && is_live(&leader)) {
            let first =
                |among: &[NodeId]| partition.replicas.iter().copied().find(|id| among.contains(id) && is_live(id));
            let in_sync = first(&partition.isr);
            let elected = in_sync.or_else(|| first(&partition.eligible_leader_replicas));
            if let (None, Some(eligible)) = (in_sync, elected) {
                set_isr(partition, vec![eligible], self.min_isr);
            }
            if elected.is_some() || partition.leader.is_some() {
                partition.leader = elected;
                partition.leader_epoch.0 += 1;
            }
        }
        if *partition != self.view().partition {
            partition.partition_epoch.0 += 1;
            self.views.push(Arc::new(view));
        }
    }

    pub(super) fn alter_partition(&mut self, request: AlterPartitionRequest) -> AlterPartitionResponse {
        let broker = request.broker_id;
        if self.view().image.broker(broker).unwrap().broker_epoch != request.broker_epoch {
            return AlterPartitionResponse { error_code: ErrorCode::STALE_BROKER_EPOCH, ..Default::default() };
        }
        let mut topics = Vec::new();
        for topic in request.topics {
            let partitions = topic.partitions.iter().map(|proposal| self.alter(broker, proposal)).collect();
            topics.push(TopicData { topic_id: topic.topic_id, partitions });
        }
        AlterPartitionResponse { topics, ..Default::default() }
    }

    fn alter(&mut self, broker: NodeId, proposal: &Proposal) -> Answer {
        let error = self.validate(broker, proposal);
        if !error.is_none() {
            return Answer { partition_index: proposal.partition_index, error_code: error, ..Default::default() };
        }
        let isr = proposal.new_isr_with_epochs.iter().map(|member| member.broker_id).collect();
        let min_isr = self.min_isr;
        self.change_partition(|partition| set_isr(partition, isr, min_isr));
        let partition = &self.view().partition;
        Answer {
            partition_index: proposal.partition_index,
            leader_id: broker,
            leader_epoch: partition.leader_epoch,
            isr: partition.isr.clone(),
            partition_epoch: partition.partition_epoch,
            ..Default::default()
        }
    }

    fn validate(&self, broker: NodeId, proposal: &Proposal) -> ErrorCode {
        let View { image, partition } = &**self.view();
        let is_eligible = |id: NodeId, epoch: BrokerEpoch| {
            image
                .broker(id)
                .is_some_and(|broker| !broker.fenced && (epoch == BrokerEpoch::NONE || epoch == broker.broker_epoch))
        };
        if proposal.leader_epoch < partition.leader_epoch {
            ErrorCode::FENCED_LEADER_EPOCH
        } else if partition.leader != Some(broker) {
            ErrorCode::INVALID_REQUEST
        } else if proposal.partition_epoch < partition.partition_epoch {
            ErrorCode::INVALID_UPDATE_VERSION
        } else if !proposal.new_isr_with_epochs.iter().all(|member| is_eligible(member.broker_id, member.broker_epoch))
        {
            ErrorCode::INELIGIBLE_REPLICA
        } else {
            ErrorCode::NONE
        }
    }
}

/// Replicas that leave the ISR below its minimum stay eligible, because the high watermark stands still from then on
/// (KIP-966).
fn set_isr(partition: &mut Partition, isr: Vec<NodeId>, min_isr: usize) {
    let before = [&partition.eligible_leader_replicas[..], &partition.isr[..]].concat();
    let mut eligible: Vec<NodeId> = before.into_iter().filter(|id| !isr.contains(id)).collect();
    eligible.sort_unstable();
    eligible.dedup();
    if isr.len() >= min_isr.min(partition.replicas.len()) {
        eligible.clear();
    }
    partition.eligible_leader_replicas = eligible;
    partition.isr = isr;
}
