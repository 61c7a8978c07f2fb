//! Clients of a cluster. Each finds the leader of its partition, and looks again when that does not respond.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::net::SocketAddr;
use std::rc::Rc;

use bytes::Bytes;
use corelane_core::base::{LeaderEpoch, Monotonic, PartitionIndex, ProducerEpoch, ProducerId, Sequence, Timestamp};
use corelane_core::metadata::Partition as PartitionImage;
use corelane_core::protocol::messages::{
    CreateTopicsRequest, InitProducerIdRequest, MetadataRequest, ProduceRequest, create_topics_request, fetch_response,
    metadata_request, metadata_response, produce_request,
};
use corelane_core::protocol::{ErrorCode, Request};
use corelane_core::record::{BatchBuilder, BatchOptions};

use super::history::History;
use super::logs::{self, Cleanup};
use super::{broker_of, node_id};
use crate::client::Link;
use crate::controller::Controller;
use crate::executor::Executor;
use crate::network::Network;
use crate::promises::{Durability, Partition};
use crate::random::Random;
use crate::reading::{BadFetch, fetch, values};
use crate::signal::Signal;
use crate::workload::TopicPlan;

const METADATA_VERSION: i16 = 12;
pub(super) const PRODUCE_VERSION: i16 = 9;
const INIT_PRODUCER_ID_VERSION: i16 = 4;
const CREATE_TOPICS_VERSION: i16 = 7;

/// Request timeout, after which the client tries another broker.
pub(super) const ANSWER_MS: u64 = 12_000;
/// `timeout_ms` of produce requests.
const PRODUCE_TIMEOUT_MS: i32 = 10_000;
/// Backoff after a retriable error.
pub(super) const RETRY_MS: u64 = 100;
/// Most unanswered batches of an idempotent producer.
const IN_FLIGHT_MAX: usize = 5;
const RECORDS_MAX: u64 = 4;
const VALUE_BYTES_MAX: u64 = 600;
/// Longest pause of a producer before a batch.
const PAUSE_MS_MAX: u64 = 400;
const FETCH_WAIT_MS: i32 = 500;
/// Fetches out of a thousand that go to any replica instead of the leader (KIP-392).
const FETCHES_FROM_ANY_PER_MILLE: u64 = 200;

/// State that all clients share.
#[derive(Clone)]
pub(super) struct Clients {
    pub(super) network: Network,
    pub(super) brokers: Vec<SocketAddr>,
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
}

struct Batch {
    values: Vec<Bytes>,
    bytes: Bytes,
}

enum Answer {
    /// The base offset; −1 if the broker does not report it.
    Written(i64),
    /// A retriable error.
    NotNow,
    /// The broker has lost the producer's state, or the error is not retriable.
    Forgotten(ErrorCode),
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

    /// A connection to a broker, if it listens.
    pub(super) fn connect(&self, broker: usize) -> Option<Link> {
        Some(Link::over(&self.network, self.network.connect(self.brokers[broker]).ok()?))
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
    async fn find(&self, random: &mut Random, (topic, index): Partition, any: bool) -> Option<(Link, LeaderEpoch)> {
        let mut link =
            Link::over(&self.network, self.network.connect(self.brokers[random.index(self.brokers.len())]).ok()?);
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

    /// Creates a topic with `min.insync.replicas=2` and a replica of each partition on every broker. The replicas of a
    /// partition follow each other in the order of the brokers, and the leaders take turns.
    pub(super) async fn create(&self, random: &mut Random, plan: &TopicPlan) {
        let flush = (plan.durability == Durability::Strict).then_some(("flush.messages", "1"));
        let configs: Vec<_> = plan.configs.iter().copied().chain(flush).chain([("min.insync.replicas", "2")]).collect();
        let count = self.brokers.len();
        let replicas = |leader: usize| (leader..leader + count).map(|broker| broker % count).collect::<Vec<_>>();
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

    /// A real broker forwards the request. The toy does not, so its clients send it to the controller.
    fn creates_topics_at(&self, random: &mut Random) -> SocketAddr {
        self.brokers.get(random.index(self.brokers.len() + 1)).copied().unwrap_or(self.controller.address())
    }

    /// Produces with acks=all and sequence numbers, until it is to finish and everything is answered.
    pub(super) async fn produce(self, mut random: Random, partition: Partition, name: String) {
        let mut number = 0;
        while !self.finish.is_raised() {
            let producer_id = self.producer_id(&mut random).await;
            let life = format!("{name}.{number}");
            number += 1;
            if self.produce_as(&mut random, partition, &life, producer_id).await.is_ok() {
                break;
            }
        }
        self.running.set(self.running.get() - 1);
    }

    /// Produces with one producer id. Fails if the cluster has forgotten the producer.
    async fn produce_as(
        &self,
        random: &mut Random,
        partition: Partition,
        name: &str,
        producer_id: (i64, i16),
    ) -> Result<(), ()> {
        let mut unsent = VecDeque::new();
        let mut unanswered: VecDeque<(Batch, Monotonic)> = VecDeque::new();
        let (mut sequence, mut is_known, mut newest_epoch) = (0, false, LeaderEpoch::NONE);
        'connections: loop {
            // Resend in the original order.
            unanswered.drain(..).rev().for_each(|(batch, _)| unsent.push_front(batch));
            if unsent.is_empty() && self.finish.is_raised() {
                return Ok(());
            }
            let Some((mut link, epoch)) = self.find(random, partition, false).await else {
                self.executor().sleep_ms(RETRY_MS).await;
                continue;
            };
            newest_epoch = newest_epoch.max(epoch);
            loop {
                if unsent.is_empty() && !self.finish.is_raised() && random.chance(700) {
                    self.executor().sleep_ms(random.below(PAUSE_MS_MAX)).await;
                    unsent.push_back(self.batch(random, partition, (name, producer_id), &mut sequence));
                }
                // A leader takes the first batch of a producer that it does not know, whichever that is.
                let in_flight_max = if is_known { IN_FLIGHT_MAX } else { 1 };
                let can_send = unanswered.len() < in_flight_max;
                if let Some(batch) = can_send.then(|| unsent.pop_front()).flatten() {
                    let request = produce_request(partition, batch.bytes.clone());
                    unanswered.push_back((batch, self.now()));
                    let sent = self.executor().within(ANSWER_MS, link.send(PRODUCE_VERSION, &request)).await;
                    if !matches!(sent, Some(Ok(()))) {
                        continue 'connections;
                    }
                    if random.chance(500) {
                        continue;
                    }
                }
                if unanswered.is_empty() {
                    if self.finish.is_raised() {
                        return Ok(());
                    }
                    continue;
                }
                let answer = self.executor().within(ANSWER_MS, link.answer::<ProduceRequest>()).await;
                let Some(Ok(response)) = answer else { continue 'connections };
                let part = &response.responses[0].partition_responses[0];
                match judge(part.error_code, part.base_offset.0) {
                    Answer::Written(offset) => {
                        let (batch, sent_at) = unanswered.pop_front().expect("was in flight");
                        self.note_written(partition, &batch.values, offset, sent_at);
                        is_known = true;
                    }
                    // A deposed leader lacks the batches that its successors accepted. Real clients avoid it (KIP-320).
                    Answer::Forgotten(code) if epoch == newest_epoch => {
                        let mut history = self.history.borrow_mut();
                        if !history.may_have_lost(partition) {
                            history.violation(format!("{name} on {partition:?} was refused: {code}"));
                        }
                        return Err(());
                    }
                    Answer::NotNow | Answer::Forgotten(_) => {
                        self.executor().sleep_ms(RETRY_MS).await;
                        continue 'connections;
                    }
                }
            }
        }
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

    async fn producer_id(&self, random: &mut Random) -> (i64, i16) {
        let request =
            InitProducerIdRequest { transactional_id: None, transaction_timeout_ms: 60_000, ..Default::default() };
        loop {
            if let Ok(end) = self.network.connect(self.brokers[random.index(self.brokers.len())]) {
                let mut link = Link::over(&self.network, end);
                let answer = self.executor().within(ANSWER_MS, link.call(INIT_PRODUCER_ID_VERSION, &request)).await;
                if let Some(Ok(response)) = answer
                    && response.error_code.is_none()
                {
                    return (response.producer_id.0, response.producer_epoch.0);
                }
            }
            self.executor().sleep_ms(RETRY_MS).await;
        }
    }

    fn batch(
        &self,
        random: &mut Random,
        partition: Partition,
        (name, (id, epoch)): (&str, (i64, i16)),
        sequence: &mut i32,
    ) -> Batch {
        let count = random.between(1, RECORDS_MAX);
        let options = BatchOptions {
            producer_id: ProducerId(id),
            producer_epoch: ProducerEpoch(epoch),
            base_sequence: Sequence(*sequence),
            ..BatchOptions::default()
        };
        let value = |record: u64| {
            let len = usize::try_from(random.below(VALUE_BYTES_MAX)).expect("is small");
            Bytes::from(format!(
                "{name} #{}  {}",
                i64::from(*sequence) + i64::try_from(record).unwrap_or(0),
                "x".repeat(len)
            ))
        };
        let values: Vec<Bytes> = (0..count).map(value).collect();
        *sequence += i32::try_from(count).expect("is small");
        self.history.borrow_mut().sent(partition, name, &values);
        Batch { bytes: self.encode(partition, &values, options), values }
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

    fn encode(&self, (topic, _): Partition, values: &[Bytes], options: BatchOptions) -> Bytes {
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

fn judge(code: ErrorCode, base_offset: i64) -> Answer {
    match code {
        ErrorCode::NONE => Answer::Written(base_offset),
        ErrorCode::DUPLICATE_SEQUENCE_NUMBER => Answer::Written(-1),
        ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER | ErrorCode::UNKNOWN_PRODUCER_ID => Answer::Forgotten(code),
        code if code.is_retriable() => Answer::NotNow,
        code => Answer::Forgotten(code),
    }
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
