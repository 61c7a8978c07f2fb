//! AlterPartition: sends changes of in-sync replicas (ISR) to the controller, and interprets its responses.
//!
//! A broker has one request in flight, with the pending changes of all partitions. A change whose response is lost is
//! sent again; its partition epoch keeps it from applying twice.

use std::collections::BTreeMap;

use super::PartitionKey;
use crate::base::{LeaderEpoch, Monotonic, NodeId, PartitionIndex};
use crate::limits::{ALTER_PARTITION_CHANGES_MAX, ALTER_PARTITION_RETRY_MS};
use crate::metadata::{BrokerEpoch, PartitionEpoch};
use crate::protocol::ErrorCode;
use crate::protocol::messages::alter_partition_request::{BrokerState, PartitionData, TopicData};
use crate::protocol::messages::alter_partition_response::PartitionData as PartitionAnswer;
use crate::protocol::messages::{AlterPartitionRequest, AlterPartitionResponse};

/// First version that names the broker epochs of the new ISR (KIP-903).
const VERSION_WITH_BROKER_EPOCHS: i16 = 3;

/// Epoch of a broker that has not fetched from this leader yet; the controller does not check it.
const UNKNOWN_BROKER_EPOCH: BrokerEpoch = BrokerEpoch(-1);

/// Kafka's number for a partition whose leader has every committed record. A leader that was elected uncleanly is
/// recovered as soon as it leads, and says so with its next change.
const RECOVERED: i8 = 0;

/// An ISR that the leader of a partition proposes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IsrChange {
    pub leader_epoch: LeaderEpoch,
    /// The partition epoch that the change is based on.
    pub partition_epoch: PartitionEpoch,
    /// The new ISR, the leader included.
    pub members: Vec<IsrMember>,
}

/// A member of a new ISR.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IsrMember {
    pub id: NodeId,
    /// The epoch with which it fetched, if it did and said so.
    pub broker_epoch: Option<BrokerEpoch>,
}

/// The outcome of a proposed change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum IsrAnswer {
    /// This is the state of the partition now.
    Committed { leader_epoch: LeaderEpoch, partition_epoch: PartitionEpoch, isr: Vec<NodeId> },
    /// It was not made, and never will be.
    Refused,
    /// It may have been committed. The partition's next metadata record decides.
    Undecided,
}

/// The changes of ISRs that one broker takes to the controller.
#[derive(Debug, Default)]
pub struct IsrRequests {
    waiting: BTreeMap<PartitionKey, IsrChange>,
    in_flight: BTreeMap<PartitionKey, IsrChange>,
    retry_at: Option<Monotonic>,
}

impl IsrRequests {
    /// Puts a change into the next request, in place of an older one of the partition.
    pub fn enqueue(&mut self, partition: PartitionKey, change: IsrChange) {
        self.waiting.insert(partition, change);
    }

    /// When to call [`next_request`](Self::next_request) again if nothing else happens.
    #[must_use]
    pub fn retry_at(&self) -> Option<Monotonic> {
        self.retry_at
    }

    /// The next request; `None` while one is in flight, nothing waits, or the last one has just failed. `version` is
    /// the one in which it will be sent.
    pub fn next_request(
        &mut self,
        broker: NodeId,
        broker_epoch: BrokerEpoch,
        version: i16,
        now: Monotonic,
    ) -> Option<AlterPartitionRequest> {
        if self.waiting.is_empty() || !self.in_flight.is_empty() || self.retry_at.is_some_and(|at| now < at) {
            return None;
        }
        self.retry_at = None;
        let rest = self.waiting.keys().nth(ALTER_PARTITION_CHANGES_MAX).copied();
        let rest = rest.map(|first| self.waiting.split_off(&first)).unwrap_or_default();
        self.in_flight = std::mem::replace(&mut self.waiting, rest);
        let mut topics: Vec<TopicData> = Vec::new();
        for (key, change) in &self.in_flight {
            let partition = partition_data(key.index, change, (broker, broker_epoch), version);
            match topics.last_mut().filter(|topic| topic.topic_id == key.topic) {
                Some(topic) => topic.partitions.push(partition),
                None => topics.push(TopicData { topic_id: key.topic, partitions: vec![partition] }),
            }
        }
        Some(AlterPartitionRequest { broker_id: broker, broker_epoch, topics })
    }

    /// Returns the outcome of each change, for [`LeaderReplicas::answered`](super::LeaderReplicas::answered). Changes
    /// without one go into the next request.
    pub fn answered(
        &mut self,
        response: AlterPartitionResponse,
        now: Monotonic,
    ) -> Vec<(PartitionKey, IsrChange, IsrAnswer)> {
        let mut decided = Vec::new();
        if response.error_code.is_none() {
            for topic in response.topics {
                for partition in topic.partitions {
                    let key = PartitionKey { topic: topic.topic_id, index: partition.partition_index };
                    let Some(answer) = decision(partition) else { continue };
                    decided.extend(self.in_flight.remove(&key).map(|change| (key, change, answer)));
                }
            }
        }
        self.requeue_in_flight(now);
        decided
    }

    /// No response came.
    pub fn failed(&mut self, now: Monotonic) {
        self.requeue_in_flight(now);
    }

    fn requeue_in_flight(&mut self, now: Monotonic) {
        if !self.in_flight.is_empty() {
            self.retry_at = Some(now.plus_ms(ALTER_PARTITION_RETRY_MS));
        }
        for (key, change) in std::mem::take(&mut self.in_flight) {
            self.waiting.entry(key).or_insert(change);
        }
    }
}

fn partition_data(index: PartitionIndex, change: &IsrChange, me: (NodeId, BrokerEpoch), version: i16) -> PartitionData {
    let mut data = PartitionData {
        partition_index: index,
        leader_epoch: change.leader_epoch,
        leader_recovery_state: RECOVERED,
        partition_epoch: change.partition_epoch,
        ..PartitionData::default()
    };
    if version < VERSION_WITH_BROKER_EPOCHS {
        data.new_isr = change.members.iter().map(|member| member.id).collect();
    } else {
        let epoch = |member: &IsrMember| if member.id == me.0 { Some(me.1) } else { member.broker_epoch };
        let state = |member: &IsrMember| BrokerState {
            broker_id: member.id,
            broker_epoch: epoch(member).unwrap_or(UNKNOWN_BROKER_EPOCH),
        };
        data.new_isr_with_epochs = change.members.iter().map(state).collect();
    }
    data
}

/// Interprets the controller's response for one partition; `None` if the change must be sent again.
fn decision(answer: PartitionAnswer) -> Option<IsrAnswer> {
    match answer.error_code {
        ErrorCode::NONE => Some(IsrAnswer::Committed {
            leader_epoch: answer.leader_epoch,
            partition_epoch: answer.partition_epoch,
            isr: answer.isr,
        }),
        ErrorCode::INELIGIBLE_REPLICA | ErrorCode::OPERATION_NOT_ATTEMPTED => Some(IsrAnswer::Refused),
        // An earlier request of the same change may have been committed, and its answer lost.
        ErrorCode::INVALID_UPDATE_VERSION
        | ErrorCode::FENCED_LEADER_EPOCH
        | ErrorCode::INVALID_REQUEST
        | ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
        | ErrorCode::UNKNOWN_TOPIC_ID
        | ErrorCode::NEW_LEADER_ELECTED => Some(IsrAnswer::Undecided),
        // NOT_CONTROLLER also comes from a controller whose own state is behind ours.
        _ => None,
    }
}
