//! Requests to the leader of a metadata partition: calls to its shard on this node, or Kafka's protocol to another.

use std::sync::Arc;

use bytes::Bytes;
use corelane_core::base::{LeaderEpoch, NodeId, Offset, PartitionIndex, ShardId};
use corelane_core::compact::CompactSort;
use corelane_core::fetch_session::Wanted;
use corelane_core::limits::{REMOTE_METADATA_BATCH_BYTES, REMOTE_METADATA_PRODUCE_MS, REMOTE_METADATA_RETRY_MS};
use corelane_core::metadata::MetadataImage;
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use corelane_core::protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use corelane_core::protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use corelane_core::protocol::messages::{FetchRequest, ListOffsetsRequest, ProduceRequest};
use corelane_core::record::{AppendRules, ProducedRecords, validate_produce};
use corelane_core::remote::METADATA_TOPIC;
use corelane_core::remote::replay::Position;
use corelane_core::replication::FollowerFetch;

use super::{Outcome, RemoteMetadata, in_partition};
use crate::inter_node::peer_queue::Replicas;
use crate::inter_node::peers::{Merge, Peers};
use crate::inter_node::retries::Retries;
use crate::shard::ShardSys;
use crate::shard::calls::{Append, List, Read};
use crate::storage::{Acks, AppendItem, Incoming, ListItem, ListTarget, PartitionKey, ReadItem};
use crate::task_sync::LocalBoxFuture;

const CONSUMER_REPLICA_ID: i32 = -1;

/// The connections to other brokers. No other requests share them.
pub(super) struct Connections<S: ShardSys> {
    offsets: Peers<S, ListOffsetsRequest>,
    fetches: Peers<S, FetchRequest>,
    appends: Peers<S, ProduceRequest>,
}

impl<S: ShardSys> Default for Connections<S> {
    fn default() -> Self {
        Self { offsets: Peers::default(), fetches: Peers::default(), appends: Peers::default() }
    }
}

impl<S: ShardSys> Connections<S> {
    pub(super) fn metadata_changed(&self, image: &MetadataImage) {
        self.offsets.metadata_changed(image);
        self.fetches.metadata_changed(image);
        self.appends.metadata_changed(image);
    }
}

/// The leader of a metadata partition, according to one catalog.
pub(super) struct Leader {
    pub(super) partition: PartitionKey,
    /// The number of partitions of the topic.
    pub(super) partitions: usize,
    pub(super) epoch: LeaderEpoch,
    /// Fewer replicas than `min.insync.replicas` are in sync.
    pub(super) lacks_replicas: bool,
    node: NodeId,
    /// Set if this node leads.
    owner: Option<ShardId>,
    in_sync: Replicas,
    rules: Arc<AppendRules>,
}

/// The cause of a failed attempt.
pub(super) enum Fault {
    Retriable(String),
    Lasting(String),
}

/// An end of the log. The numbers are the timestamps of ListOffsets.
#[derive(Clone, Copy)]
pub(super) enum Bound {
    Latest = -1,
    Earliest = -2,
}

/// How far a fetch reads.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Reach {
    HighWatermark,
    /// Only if this node leads. Another shows a client nothing beyond its high watermark.
    LogEnd,
}

pub(super) enum Fetched {
    /// The last one may be incomplete.
    Batches(Bytes),
    OutOfRange,
    /// The leader lacks the batch before the position.
    Diverged,
}

type Attempt<'a> = dyn Fn(Leader) -> LocalBoxFuture<'a, Result<(), Fault>> + 'a;

impl Leader {
    fn check(&self, code: ErrorCode, message: Option<&str>) -> Result<(), Fault> {
        if code.is_none() {
            return Ok(());
        }
        let answer = format!("broker {} answers {}", self.node, code.name());
        if code == ErrorCode::TOPIC_AUTHORIZATION_FAILED {
            let advice = "the inter-broker login needs ACLs for Read and Write on the topic";
            return Err(Fault::Lasting(format!("{answer}; {advice} {METADATA_TOPIC}")));
        }
        let cause = format!("{answer}: {}", message.filter(|it| !it.is_empty()).unwrap_or(code.message()));
        Err(if code.is_retriable() { Fault::Retriable(cause) } else { Fault::Lasting(cause) })
    }

    fn failed(&self, error: &dyn std::fmt::Display) -> Fault {
        Fault::Retriable(format!("broker {}: {error}", self.node))
    }

    fn no_result(&self) -> Fault {
        self.failed(&"its response has no result")
    }
}

impl<S: ShardSys> RemoteMetadata<S> {
    /// Repeats an attempt for a while after its first failure, each time with the current leader.
    pub(super) async fn with_retries<'a>(&self, index: PartitionIndex, attempt: &Attempt<'a>) -> Outcome {
        let sys = &self.shard.sys;
        let mut retries = None;
        loop {
            let outcome = match self.leader(index)? {
                _ if self.shard.stopping.get() => Err(Fault::Lasting("the broker is stopping".to_owned())),
                Some(leader) => attempt(leader).await,
                None => Err(Fault::Retriable("it has no leader".to_owned())),
            };
            let retries = retries.get_or_insert_with(|| Retries::within(sys, REMOTE_METADATA_RETRY_MS));
            match outcome {
                Ok(()) => return Ok(()),
                Err(Fault::Retriable(_)) if retries.pause(sys).await => {}
                Err(Fault::Retriable(cause) | Fault::Lasting(cause)) => return Err(in_partition(index, &cause)),
            }
        }
    }

    fn leader(&self, index: PartitionIndex) -> Outcome<Option<Leader>> {
        let catalog = self.catalog();
        let topic = self.known_topic(&catalog)?.and_then(|shape| catalog.topic_by_id(shape.id));
        Ok(topic.and_then(|topic| {
            let state = topic.image.partition(index)?;
            let node = state.leader?;
            let partition = PartitionKey { topic: topic.image.id, index };
            let mut in_sync = state.isr.clone();
            in_sync.compact_sort();
            Some(Leader {
                partition,
                partitions: topic.image.partition_count(),
                epoch: state.leader_epoch,
                lacks_replicas: in_sync.len() < catalog.min_insync_replicas(topic.image.id),
                node,
                owner: (node == self.shard.settings.config.node_id).then(|| catalog.owners.of(partition)),
                in_sync,
                rules: Arc::clone(&topic.settings.append),
            })
        }))
    }

    pub(super) async fn list_offset(&self, leader: &Leader, bound: Bound) -> Result<Offset, Fault> {
        let found = if let Some(owner) = leader.owner {
            let item = ListItem {
                partition: leader.partition,
                target: if matches!(bound, Bound::Latest) { ListTarget::Latest } else { ListTarget::Earliest },
                current_epoch: leader.epoch,
                committed_only: false,
                is_follower: false,
                deadline: self.shard.sys.now(),
            };
            self.shard.call(owner, List(vec![item])).await.first().map(|found| (found.error, found.offset))
        } else {
            let partitions = vec![ListOffsetsPartition {
                partition_index: leader.partition.index.0,
                current_leader_epoch: leader.epoch.0,
                timestamp: bound as i64,
                ..Default::default()
            }];
            let topics = vec![ListOffsetsTopic { name: METADATA_TOPIC.into(), partitions }];
            let request = ListOffsetsRequest { replica_id: CONSUMER_REPLICA_ID, topics, ..Default::default() };
            let response =
                self.shard.call_broker(&self.connections.offsets, leader.node, leader.in_sync.clone(), request);
            let response = response.await.map_err(|error| leader.failed(&error))?;
            response.topics.first().and_then(|it| it.partitions.first()).map(|found| (found.error_code, found.offset))
        };
        let (error, offset) = found.ok_or_else(|| leader.no_result())?;
        leader.check(error, None)?;
        if offset < Offset(0) { Err(leader.no_result()) } else { Ok(offset) }
    }

    /// Reads without a wait.
    pub(super) async fn fetch(&self, leader: &Leader, from: Position, reach: Reach) -> Result<Fetched, Fault> {
        let wanted = Wanted {
            offset: from.offset,
            bytes_max: i32::try_from(REMOTE_METADATA_BATCH_BYTES).unwrap_or(i32::MAX),
            current_epoch: leader.epoch,
            last_fetched_epoch: from.epoch,
            log_start: Offset(-1),
        };
        let (error, fetched) = match leader.owner {
            Some(owner) => self.fetch_from_shard(leader, owner, wanted, reach).await?,
            None => self.fetch_from_broker(leader, wanted).await?,
        };
        if error == ErrorCode::OFFSET_OUT_OF_RANGE {
            return Ok(Fetched::OutOfRange);
        }
        leader.check(error, None).map(|()| fetched)
    }

    async fn fetch_from_shard(
        &self,
        leader: &Leader,
        owner: ShardId,
        wanted: Wanted,
        reach: Reach,
    ) -> Result<(ErrorCode, Fetched), Fault> {
        // This call does not pass the replication, so it counts as no follower's progress.
        let as_replica = FollowerFetch {
            replica: leader.node,
            broker_epoch: None,
            offset: wanted.offset,
            log_start: wanted.log_start,
            has_room: true,
        };
        let item = ReadItem {
            partition: leader.partition,
            wanted,
            committed_only: false,
            from_any_replica: false,
            follower: (reach == Reach::LogEnd).then_some(as_replica),
            is_held_back: false,
        };
        let found = self.shard.call(owner, Read(Box::new(item))).await;
        let fetched = match &found.range {
            _ if found.diverging.is_some() => Fetched::Diverged,
            None => Fetched::Batches(Bytes::new()),
            Some(range) => {
                let len = usize::try_from(range.whole_bytes).unwrap_or_default();
                let read = self.shard.storage.read(&range.batches, len).await;
                Fetched::Batches(read.map_err(|error| leader.failed(&error))?)
            }
        };
        Ok((found.error, fetched))
    }

    async fn fetch_from_broker(&self, leader: &Leader, wanted: Wanted) -> Result<(ErrorCode, Fetched), Fault> {
        let partitions = vec![FetchPartition {
            partition: leader.partition.index.0,
            current_leader_epoch: wanted.current_epoch.0,
            fetch_offset: wanted.offset.0,
            last_fetched_epoch: wanted.last_fetched_epoch.0,
            partition_max_bytes: wanted.bytes_max,
            ..Default::default()
        }];
        let topics = vec![FetchTopic { topic: METADATA_TOPIC.into(), topic_id: leader.partition.topic, partitions }];
        let request = FetchRequest { topics, max_bytes: wanted.bytes_max, ..Default::default() };
        let response = self.shard.call_broker(&self.connections.fetches, leader.node, leader.in_sync.clone(), request);
        let response = response.await.map_err(|error| leader.failed(&error))?;
        leader.check(response.error_code, None)?;
        let found =
            response.responses.first().and_then(|it| it.partitions.first()).ok_or_else(|| leader.no_result())?;
        let fetched = match found.diverging_epoch.end_offset >= Offset(0) {
            true => Fetched::Diverged,
            false => Fetched::Batches(found.records.clone().unwrap_or_default()),
        };
        Ok((found.error_code, fetched))
    }

    /// Appends a batch with `acks=all`.
    pub(super) async fn produce(&self, leader: Leader, batch: Bytes) -> Result<(), Fault> {
        let partition = leader.partition;
        if let Some(owner) = leader.owner {
            let records = ProducedRecords::from(batch);
            let batch = Incoming::Unopened(records, Arc::clone(&leader.rules), validate_produce);
            let item = AppendItem {
                partition,
                batch,
                verification: None,
                acks: Acks::All,
                forces_refresh: false,
                follows: false,
            };
            let deadline = self.shard.sys.now().plus_ms(REMOTE_METADATA_PRODUCE_MS);
            let result = self.shard.call(owner, Append(vec![item], Some(deadline))).await.pop();
            let refusal = result.ok_or_else(|| leader.no_result())?.err();
            return refusal.map_or(Ok(()), |error| leader.check(error.code, Some(&error.message)));
        }
        let partition_data = vec![PartitionProduceData { index: partition.index.0, records: Some(batch) }];
        let request = ProduceRequest {
            transactional_id: None,
            acks: -1,
            timeout_ms: i32::try_from(REMOTE_METADATA_PRODUCE_MS).unwrap_or(i32::MAX),
            topic_data: vec![TopicProduceData {
                name: METADATA_TOPIC.into(),
                topic_id: partition.topic,
                partition_data,
            }],
        };
        let response = self.shard.call_broker(&self.connections.appends, leader.node, leader.in_sync.clone(), request);
        let response = response.await.map_err(|error| leader.failed(&error))?;
        let result = response.responses.first().and_then(|topic| topic.partition_responses.first());
        let result = result.ok_or_else(|| leader.no_result())?;
        leader.check(result.error_code, result.error_message.as_deref())
    }
}

impl Merge for FetchRequest {
    /// Each fetch goes alone, so that a partition on a slow disk delays no other.
    fn merge(&mut self, other: &Self) -> bool {
        let is_empty = self.topics.is_empty();
        if is_empty {
            self.clone_from(other);
        }
        is_empty
    }
}
