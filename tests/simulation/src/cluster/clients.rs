//! Clients of a cluster. Each finds the leader of its partition, and looks again when that does not respond.

use std::cell::{Cell, RefCell};
use std::net::SocketAddr;
use std::rc::Rc;

use bytes::Bytes;
use corelane_core::base::{LeaderEpoch, Monotonic, PartitionIndex, Timestamp};
use corelane_core::metadata::Partition as PartitionImage;
use corelane_core::protocol::messages::{
    CreateTopicsRequest, MetadataRequest, ProduceRequest, create_topics_request, fetch_response, metadata_request,
    metadata_response, produce_request,
};
use corelane_core::protocol::{ErrorCode, Request};
use corelane_core::record::{BatchBuilder, BatchOptions};

use super::history::History;
use super::logs::{self, Cleanup};
use super::nodes::PORT;
use super::tiers::Departed;
use super::{REPLICAS, broker_of, node_id};
use crate::client::Link;
use crate::controller::Controller;
use crate::executor::Executor;
use crate::machine::Machine;
use crate::network::Network;
use crate::promises::{Durability, Partition};
use crate::random::Random;
use crate::reading::{BadFetch, fetch, values};
use crate::signal::Signal;
use crate::workload::TopicPlan;

const METADATA_VERSION: i16 = 12;
pub(super) const PRODUCE_VERSION: i16 = 9;
const CREATE_TOPICS_VERSION: i16 = 7;

/// Request timeout, after which the client tries another broker.
pub(super) const ANSWER_MS: u64 = 12_000;
/// `timeout_ms` of produce requests.
const PRODUCE_TIMEOUT_MS: i32 = 10_000;
/// Backoff after a retriable error.
pub(super) const RETRY_MS: u64 = 100;
const FETCH_WAIT_MS: i32 = 500;
/// Fetches out of a thousand that go to any replica instead of the leader (KIP-392).
const FETCHES_FROM_ANY_PER_MILLE: u64 = 200;

/// State that all clients share.
#[derive(Clone)]
pub(super) struct Clients {
    pub(super) network: Network,
    pub(super) brokers: Vec<Machine>,
    pub(super) controller: Controller,
    pub(super) history: Rc<RefCell<History>>,
    /// Raised when producers must stop starting new batches.
    pub(super) finish: Signal,
    /// Producers that have not finished.
    pub(super) running: Rc<Cell<usize>>,
    /// Records that were acknowledged.
    pub(super) acknowledged: Rc<Cell<usize>>,
    /// Deletions of records that were acknowledged.
    pub(super) deletions: Rc<Cell<usize>>,
    /// Records that were sent in batches of their own.
    pub(super) single_records: Rc<Cell<u64>>,
    pub(super) departed: Rc<RefCell<Departed>>,
}

impl Clients {
    pub(super) fn executor(&self) -> &Executor {
        self.network.executor()
    }

    fn now(&self) -> Monotonic {
        self.executor().now()
    }

    pub(super) fn violation(&self, what: String) {
        self.history.borrow_mut().violation(what);
    }

    /// A partition as the controller knows it.
    pub(super) fn state_of(&self, (topic, index): Partition) -> Option<PartitionImage> {
        self.controller.image().topic(topic)?.partition(PartitionIndex(index)).cloned()
    }

    /// The broker that leads a partition, as the controller knows it.
    pub(super) fn leader(&self, partition: Partition) -> Option<usize> {
        self.state_of(partition)?.leader.map(broker_of)
    }

    /// The replica of a partition with the lowest id.
    pub(super) fn first_replica(&self, partition: Partition) -> usize {
        self.state_of(partition).and_then(|is| is.replicas.iter().copied().min()).map_or(0, broker_of)
    }

    fn address(&self, broker: usize) -> SocketAddr {
        SocketAddr::new(self.brokers[broker].address(), PORT)
    }

    /// A connection to a broker, if it listens.
    pub(super) fn connect(&self, broker: usize) -> Option<Link> {
        Some(Link::over(&self.network, self.network.connect(self.address(broker)).ok()?))
    }

    /// Sends one request over a new connection; `None` on a timeout.
    pub(super) async fn call<R: Request>(&self, broker: usize, version: i16, request: &R) -> Option<R::Response> {
        self.executor().within(ANSWER_MS, self.connect(broker)?.call(version, request)).await?.ok()
    }

    /// The same for the leader of a partition.
    pub(super) async fn call_leader<R: Request>(
        &self,
        partition: Partition,
        version: i16,
        request: &R,
    ) -> Option<R::Response> {
        self.call(self.leader(partition)?, version, request).await
    }

    /// Connects to the leader of a partition, or to any of its replicas. Also returns the leader epoch of the metadata
    /// used; `None` if no broker is found at the moment.
    pub(super) async fn find(
        &self,
        random: &mut Random,
        (topic, index): Partition,
        any: bool,
    ) -> Option<(Link, LeaderEpoch)> {
        let mut link = self.connect(random.index(self.brokers.len()))?;
        let requested = metadata_request::MetadataRequestTopic { name: Some(topic.into()), ..Default::default() };
        let request =
            MetadataRequest { topics: Some(vec![requested]), allow_auto_topic_creation: false, ..Default::default() };
        let metadata = self.executor().within(ANSWER_MS, link.call(METADATA_VERSION, &request)).await?.ok()?;
        let topic = metadata.topics.iter().find(|found| found.name.as_deref() == Some(topic))?;
        let partition = topic.partitions.iter().find(|partition| partition.partition_index == PartitionIndex(index))?;
        let id = if any {
            partition.replica_nodes[random.index(partition.replica_nodes.len())]
        } else {
            partition.leader_id
        };
        let broker: &metadata_response::MetadataResponseBroker =
            metadata.brokers.iter().find(|broker| broker.node_id == id)?;
        let address = SocketAddr::new(broker.host.parse().ok()?, u16::try_from(broker.port).ok()?);
        Some((Link::over(&self.network, self.network.connect(address).ok()?), partition.leader_epoch))
    }

    /// Creates a topic with `min.insync.replicas=2` and three replicas of each partition. The replicas of a
    /// partition follow each other in the order of the brokers, and the leaders take turns.
    pub(super) async fn create(&self, random: &mut Random, plan: &TopicPlan) {
        let flush = (plan.durability == Durability::Strict).then_some(("flush.messages", "1"));
        let configs: Vec<_> = plan.configs.iter().copied().chain(flush).chain([("min.insync.replicas", "2")]).collect();
        let count = self.brokers.len();
        let replicas =
            |leader: usize| (leader..leader + REPLICAS.min(count)).map(|broker| broker % count).collect::<Vec<_>>();
        let leaders = (random.index(count)..).zip(0..plan.partitions);
        let topic = assigned(plan.name, leaders.map(|(leader, _)| replicas(leader)), &configs);
        self.create_at(topic, || self.creates_topics_at(random)).await;
        self.history.borrow_mut().created(plan.name, plan.durability);
    }

    /// Makes a topic with these replicas for each partition.
    pub(super) async fn create_on(&self, name: &str, replicas: &[&[usize]], configs: &[(&'static str, &'static str)]) {
        let topic = assigned(name, replicas.iter().map(|brokers| brokers.to_vec()), configs);
        self.create_at(topic, || self.controller.address()).await;
    }

    /// Retries CreateTopics until the topic exists.
    async fn create_at(&self, topic: create_topics_request::CreatableTopic, mut address: impl FnMut() -> SocketAddr) {
        let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 10_000, validate_only: false };
        loop {
            if let Ok(end) = self.network.connect(address()) {
                let mut link = Link::over(&self.network, end);
                let answer = self.executor().within(ANSWER_MS, link.call(CREATE_TOPICS_VERSION, &request)).await;
                let code = answer.and_then(Result::ok).map(|response| response.topics[0].error_code);
                if matches!(code, Some(ErrorCode::NONE | ErrorCode::TOPIC_ALREADY_EXISTS)) {
                    return self.controller.until(|image| image.topic(&request.topics[0].name).is_some()).await;
                }
            }
            self.executor().sleep_ms(RETRY_MS).await;
        }
    }

    /// A broker, which forwards the request, or the controller itself.
    fn creates_topics_at(&self, random: &mut Random) -> SocketAddr {
        let broker = random.index(self.brokers.len() + 1);
        if broker < self.brokers.len() { self.address(broker) } else { self.controller.address() }
    }

    /// Records a batch that was acknowledged with acks=all. Its request was sent at `sent_at`.
    pub(super) fn note_written(&self, partition: Partition, values: &[Bytes], base_offset: i64, sent_at: Monotonic) {
        self.executor().trace(format_args!("{partition:?}: acknowledged {} records at {base_offset}", values.len()));
        let image = self.controller.image();
        let mut history = self.history.borrow_mut();
        history.acknowledged(partition, values, sent_at, &image);
        if base_offset >= 0 {
            for (offset, value) in (base_offset..).zip(values) {
                history.acknowledged_at(partition, offset, value.clone(), sent_at, &image);
            }
        }
        self.acknowledged.set(self.acknowledged.get() + values.len());
    }

    /// A new value with the given padding, and a batch that holds only it. Its order is not checked.
    pub(super) fn single_record(
        &self,
        partition: Partition,
        name: &str,
        bytes: usize,
        options: BatchOptions,
    ) -> (Bytes, Bytes) {
        let name = format!("{name} #{}", self.single_records.replace(self.single_records.get() + 1));
        let values = [Bytes::from(format!("{name}  {}", "x".repeat(bytes)))];
        self.history.borrow_mut().sent(partition, &name, &values);
        (values[0].clone(), self.encode(partition, &values, options))
    }

    pub(super) fn encode(&self, (topic, _): Partition, values: &[Bytes], options: BatchOptions) -> Bytes {
        let has_keys = Cleanup::of(&self.controller.image(), topic) == Cleanup::Compact;
        let timestamp = Timestamp(1_750_000_000_000) + i64::try_from(self.now().0 / 1_000_000).unwrap_or(0);
        let mut builder = BatchBuilder::new(options);
        for value in values {
            let key = logs::key_of(value).to_be_bytes();
            builder.append(timestamp, has_keys.then_some(&key[..]), Some(value), &[]);
        }
        builder.build().expect("is small").bytes().clone()
    }

    /// The high watermark that the leader reports to a consumer that fetches at `offset`.
    pub(super) async fn high_watermark(&self, random: &mut Random, partition: Partition, offset: i64) -> Option<i64> {
        let (mut link, _) = self.find(random, partition, false).await?;
        let part = self.executor().within(ANSWER_MS, fetch(&mut link, partition, offset, 1)).await?.ok()?;
        (part.error_code.is_none()).then_some(part.high_watermark.0)
    }

    /// Reads a partition from its start, and adds every record to the history.
    pub(super) async fn consume(self, mut random: Random, partition: Partition) {
        let mut offset = 0;
        while !self.finish.is_raised() {
            let any = random.chance(FETCHES_FROM_ANY_PER_MILLE);
            if let Some((mut link, _)) = self.find(&mut random, partition, any).await {
                for _ in 0..random.between(1, 50) {
                    let sent_at = self.now();
                    let fetched = fetch(&mut link, partition, offset, FETCH_WAIT_MS);
                    let Some(Ok(part)) = self.executor().within(ANSWER_MS, fetched).await else { break };
                    if !part.error_code.is_none() {
                        // After a loss the partition may be shorter. Otherwise the records are deleted, or the replica
                        // lags.
                        if part.error_code == ErrorCode::OFFSET_OUT_OF_RANGE {
                            self.allow_retention(partition);
                            let history = self.history.borrow();
                            offset = history.deleted_below(partition).max(if history.may_have_lost(partition) {
                                0
                            } else {
                                offset
                            });
                        }
                        break;
                    }
                    match self.note_shown(partition, &part, offset, sent_at) {
                        Ok(next) => offset = next,
                        Err(fault) => {
                            self.violation(format!("{partition:?} from {offset}: {fault}"));
                            break;
                        }
                    }
                }
            }
            self.executor().sleep_ms(RETRY_MS).await;
        }
    }

    /// Adds a fetch response to the history, and returns the next offset.
    fn note_shown(
        &self,
        partition: Partition,
        part: &fetch_response::PartitionData,
        from: i64,
        sent_at: Monotonic,
    ) -> Result<i64, BadFetch> {
        self.may_start_at(partition, part.log_start_offset.0);
        let (image, mut history) = (self.controller.image(), self.history.borrow_mut());
        history.saw_high_watermark(partition, part.high_watermark.0, sent_at, &image);
        let cleanup = Cleanup::of(&image, partition.0);
        // Retention also removes the first segments of a compacted log once the cleaner has emptied them.
        let may_start_later = cleanup == Cleanup::Compact || history.may_have_lost(partition);
        if part.log_start_offset.0 > history.deleted_below(partition) && !may_start_later {
            return Err(BadFetch::UnexpectedLogStart(part.log_start_offset));
        }
        let log = logs::parse(part.records.clone().unwrap_or_default());
        let records: Vec<(i64, Bytes)> = match cleanup {
            Cleanup::Delete => (from..).zip(values(part, from)?).collect(),
            Cleanup::Compact => logs::records(&log).filter(|(offset, _)| *offset >= from).collect(),
        };
        for (offset, value) in records {
            history.shown(partition, offset, value, sent_at, &image);
        }
        Ok(from.max(logs::end(&log)))
    }
}

/// A topic with these replicas for each partition.
fn assigned(
    name: &str,
    replicas: impl Iterator<Item = Vec<usize>>,
    configs: &[(&'static str, &'static str)],
) -> create_topics_request::CreatableTopic {
    let assignment =
        |(partition_index, brokers): (i32, Vec<usize>)| create_topics_request::CreatableReplicaAssignment {
            partition_index,
            broker_ids: brokers.into_iter().map(|broker| node_id(broker).0).collect(),
        };
    create_topics_request::CreatableTopic {
        name: name.to_owned().into(),
        num_partitions: -1,
        replication_factor: -1,
        assignments: (0..).zip(replicas).map(assignment).collect(),
        configs: configs.iter().copied().map(config).collect(),
    }
}

fn config((name, value): (&'static str, &'static str)) -> create_topics_request::CreatableTopicConfig {
    create_topics_request::CreatableTopicConfig { name: name.into(), value: Some(value.into()) }
}

/// A request with acks=all.
pub(crate) fn produce_request((topic, index): Partition, records: Bytes) -> ProduceRequest {
    ProduceRequest {
        transactional_id: None,
        acks: -1,
        timeout_ms: PRODUCE_TIMEOUT_MS,
        topic_data: vec![produce_request::TopicProduceData {
            name: topic.into(),
            partition_data: vec![produce_request::PartitionProduceData { index, records: Some(records) }],
            ..Default::default()
        }],
    }
}
