//! Before a planned change of leader, the leader *drains* its ordered queues: it delivers nothing, and collects the
//! acknowledgements. Clients drop those once they know of the next leader. Order never depends on a drain.
//!
//! The controller cannot call brokers, so they poll it while any group has order. A poll is an empty
//! [report of logs](super::log_reports).

use corelane_core::base::{BrokerEpoch, Monotonic, NodeId};
use corelane_core::config::queues::has_order;
use corelane_core::limits::{DRAIN_MS_MAX, DRAIN_PARTITIONS_MAX, DRAIN_PERIOD_MS, DRAIN_STALL_MS};
use corelane_core::metadata::{MetadataImage, MetadataRecord};
use corelane_core::protocol::KafkaString;
use corelane_core::protocol::messages::elect_leaders_request::TopicPartitions;
use corelane_core::protocol::messages::fetch_response::{FetchableTopicResponse, PartitionData};
use corelane_core::protocol::messages::{AlterPartitionRequest, FetchRequest, FetchResponse};
use corelane_core::replication::PartitionKey;

use super::log_reports;

/// The session epoch that sets a poll apart.
const POLL: i32 = i32::MIN;

/// Decides when a drain ends.
#[derive(Debug)]
pub struct Progress {
    deadline: Monotonic,
    fewest_locks: u64,
    stalls_at: Monotonic,
}

impl Progress {
    #[must_use]
    pub fn new(now: Monotonic) -> Self {
        Self { deadline: now.plus_ms(DRAIN_MS_MAX), fewest_locks: u64::MAX, stalls_at: now }
    }

    pub fn is_over(&mut self, locks: u64, now: Monotonic) -> bool {
        if locks < self.fewest_locks {
            self.fewest_locks = locks;
            self.stalls_at = now.plus_ms(DRAIN_STALL_MS);
        }
        locks == 0 || now >= self.stalls_at.min(self.deadline)
    }

    /// Whether it is too old to stand for a drain that is wanted now.
    #[must_use]
    pub fn is_abandoned(&self, now: Monotonic) -> bool {
        now >= self.deadline.plus_ms(DRAIN_PERIOD_MS - DRAIN_MS_MAX)
    }
}

/// The drains that one decision waits for.
#[derive(Debug, Default)]
pub struct Round {
    id: i32,
    leaders: Vec<Leader>,
}

#[derive(Debug)]
struct Leader {
    id: NodeId,
    partitions: Vec<PartitionKey>,
    locks: u32,
}

impl Round {
    /// `None` if these records need no drain. The id must differ from the last round's, also of another controller.
    pub fn before(image: &MetadataImage, records: &[MetadataRecord], random: &dyn Fn() -> u64) -> Option<Self> {
        let mut leaders = Vec::<Leader>::new();
        for (id, key) in records.iter().filter_map(|record| planned_move(image, record)).take(DRAIN_PARTITIONS_MAX) {
            match leaders.iter_mut().find(|leader| leader.id == id) {
                Some(leader) => leader.partitions.push(key),
                None => leaders.push(Leader { id, partitions: vec![key], locks: u32::MAX }),
            }
        }
        (!leaders.is_empty() && has_order(image)).then(|| Self { id: (random() >> 33) as i32 | 1, leaders })
    }

    #[must_use]
    pub fn partition_count(&self) -> usize {
        self.leaders.iter().map(|leader| leader.partitions.len()).sum()
    }

    /// A leader that has not answered counts with many.
    #[must_use]
    pub fn locks(&self) -> u64 {
        self.leaders.iter().map(|leader| u64::from(leader.locks)).sum()
    }

    /// `None` if the request is no poll.
    pub fn answer(&mut self, request: &FetchRequest) -> Option<FetchResponse> {
        if !log_reports::has_reports(request) || request.session_epoch != POLL {
            return None;
        }
        let mut response = FetchResponse::default();
        if let Some(leader) = self.leaders.iter_mut().find(|leader| leader.id.0 == request.replica_state.replica_id) {
            response.session_id = self.id;
            if request.session_id == self.id {
                leader.locks = request.min_bytes.unsigned_abs();
                return Some(response);
            }
            for key in &leader.partitions {
                let partitions = vec![PartitionData { partition_index: key.index, ..Default::default() }];
                response.responses.push(FetchableTopicResponse {
                    topic_id: key.topic,
                    partitions,
                    ..Default::default()
                });
            }
        }
        Some(response)
    }
}

/// A broker's part in a round.
#[derive(Debug, Default)]
pub struct Poll {
    round: i32,
    pub partitions: Vec<PartitionKey>,
}

impl Poll {
    #[must_use]
    pub fn request(&self, broker: NodeId, epoch: BrokerEpoch, locks: u64) -> FetchRequest {
        let min_bytes = locks.try_into().unwrap_or(i32::MAX);
        FetchRequest {
            session_id: self.round,
            session_epoch: POLL,
            min_bytes,
            ..log_reports::to_request(broker, epoch, &[])
        }
    }

    pub fn follow(&mut self, response: &FetchResponse) {
        if std::mem::replace(&mut self.round, response.session_id) != response.session_id {
            self.partitions.clear();
            for topic in &response.responses {
                let key = |data: &PartitionData| PartitionKey { topic: topic.topic_id, index: data.partition_index };
                self.partitions.extend(topic.partitions.iter().map(key));
            }
        }
    }
}

/// The running leader that this record replaces, and its partition.
fn planned_move(image: &MetadataImage, record: &MetadataRecord) -> Option<(NodeId, PartitionKey)> {
    let MetadataRecord::PartitionChange(change) = record else { return None };
    let next = Some(change.leader).filter(|leader| leader.0 >= 0)?;
    let key = PartitionKey { topic: change.topic_id, index: change.partition_id };
    let leader = image.topic_by_id(key.topic)?.partition(key.index)?.leader?;
    (leader != next && !image.broker(leader)?.fenced).then_some((leader, key))
}

/// Takes the preferred elections that need a drain out of the records of a tick, which must not wait.
pub fn defer_elections(image: &MetadataImage, records: &mut Vec<MetadataRecord>) -> Vec<TopicPartitions> {
    let mut deferred = Vec::new();
    // A fencing also changes a registration.
    let are_elections = records.iter().all(|record| matches!(record, MetadataRecord::PartitionChange(_)));
    if !records.is_empty() && are_elections && has_order(image) {
        records.retain(|record| {
            let Some((_, key)) = planned_move(image, record) else { return true };
            let Some(topic) = image.topic_by_id(key.topic) else { return true };
            deferred.push(TopicPartitions { topic: KafkaString::copied(&topic.name), partitions: vec![key.index.0] });
            false
        });
    }
    deferred
}

/// The partitions that a leader must drain before this request, because it completes their move to other brokers.
#[must_use]
pub fn given_up_by(image: &MetadataImage, request: &AlterPartitionRequest) -> Vec<PartitionKey> {
    let mut keys = Vec::new();
    for topic in &request.topics {
        for wanted in &topic.partitions {
            let key = PartitionKey { topic: topic.topic_id, index: wanted.partition_index };
            let is_in_sync = |id: &NodeId| {
                wanted.new_isr.contains(id) || wanted.new_isr_with_epochs.iter().any(|it| it.broker_id == *id)
            };
            if let Some(partition) = image.topic_by_id(key.topic).and_then(|topic| topic.partition(key.index))
                && partition.removing_replicas.contains(&request.broker_id)
                && partition.adding_replicas.iter().all(is_in_sync)
            {
                keys.push(key);
            }
        }
    }
    keys
}
