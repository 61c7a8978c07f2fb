//! Clients of a cluster: each finds the leader of its partition, and another one when that does not answer.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::net::SocketAddr;
use std::rc::Rc;

use bytes::Bytes;
use corelane_core::base::{LeaderEpoch, Monotonic, PartitionIndex, ProducerEpoch, ProducerId, Sequence, Timestamp};
use corelane_core::metadata::MetadataImage;
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::{
    CreateTopicsRequest, InitProducerIdRequest, MetadataRequest, ProduceRequest, create_topics_request,
    metadata_request, metadata_response, produce_request,
};
use corelane_core::record::{BatchBuilder, BatchOptions};

use super::told::Told;
use crate::client::Link;
use crate::controller::Controller;
use crate::executor::Executor;
use crate::network::Network;
use crate::promises::{Durability, Partition};
use crate::random::Random;
use crate::reading::{fetch, values};
use crate::signal::Signal;
use crate::workload::TopicPlan;

const METADATA_VERSION: i16 = 12;
const PRODUCE_VERSION: i16 = 9;
const INIT_PRODUCER_ID_VERSION: i16 = 4;
const CREATE_TOPICS_VERSION: i16 = 7;

/// Wait for an answer before the client turns to somebody else.
const ANSWER_MS: u64 = 12_000;
/// What a produce request allows the broker.
const PRODUCE_TIMEOUT_MS: i32 = 10_000;
/// Wait after an answer that says «not now».
const RETRY_MS: u64 = 100;
/// Batches of an idempotent producer that are not answered.
const IN_FLIGHT_MAX: usize = 5;
const RECORDS_MAX: u64 = 4;
const VALUE_BYTES_MAX: u64 = 600;
/// Longest pause of a producer before a batch.
const PAUSE_MS_MAX: u64 = 400;
const FETCH_WAIT_MS: i32 = 500;
/// Fetches out of a thousand that go to any replica instead of the leader (KIP-392).
const FETCHES_FROM_ANY_PER_MILLE: u64 = 200;

/// What all clients share.
#[derive(Clone)]
pub(super) struct Clients {
    pub(super) network: Network,
    pub(super) brokers: Vec<SocketAddr>,
    pub(super) controller: Controller,
    pub(super) told: Rc<RefCell<Told>>,
    /// Producers begin nothing new.
    pub(super) finish: Signal,
    /// Producers that have not finished.
    pub(super) running: Rc<Cell<usize>>,
    /// Records that were acknowledged.
    pub(super) acknowledged: Rc<Cell<usize>>,
}

struct Batch {
    values: Vec<Bytes>,
    bytes: Bytes,
}

enum Answer {
    /// Where the first record is; −1 if the broker does not say.
    Written(i64),
    /// Perhaps later, or from somebody else.
    NotNow,
    /// What the producer has sent before is not known.
    Forgotten(ErrorCode),
}

impl Clients {
    fn executor(&self) -> &Executor {
        self.network.executor()
    }

    fn now(&self) -> Monotonic {
        self.executor().now()
    }

    /// Reviews what is promised at every change of the metadata. Never returns.
    pub(super) async fn review(self) {
        let review = |image: &MetadataImage| {
            self.told.borrow_mut().review(self.now(), image);
            false
        };
        self.controller.until(review).await;
    }

    /// A connection to the leader of a partition, or to one of its replicas, and the leader epoch by which it was chosen;
    /// `None` if it is not found at the moment.
    async fn find(&self, random: &mut Random, (topic, index): Partition, any: bool) -> Option<(Link, LeaderEpoch)> {
        let mut link =
            Link::over(&self.network, self.network.connect(self.brokers[random.index(self.brokers.len())]).ok()?);
        let asked = metadata_request::MetadataRequestTopic { name: Some(topic.into()), ..Default::default() };
        let request =
            MetadataRequest { topics: Some(vec![asked]), allow_auto_topic_creation: false, ..Default::default() };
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

    /// Makes a topic with so many replicas of each partition, of which two have to be in sync.
    pub(super) async fn create(&self, random: &mut Random, plan: &TopicPlan, replicas: i16) {
        let flush = (plan.durability == Durability::Strict).then_some(("flush.messages", "1"));
        let configs = plan.configs.iter().copied().chain(flush).chain([("min.insync.replicas", "2")]);
        let config = |(name, value): (&'static str, &'static str)| create_topics_request::CreatableTopicConfig {
            name: name.into(),
            value: Some(value.into()),
        };
        let request = CreateTopicsRequest {
            topics: vec![create_topics_request::CreatableTopic {
                name: plan.name.into(),
                num_partitions: plan.partitions,
                replication_factor: replicas,
                configs: configs.map(config).collect(),
                ..Default::default()
            }],
            timeout_ms: 10_000,
            validate_only: false,
        };
        loop {
            let address = self.creates_topics_at(random);
            if let Ok(end) = self.network.connect(address) {
                let mut link = Link::over(&self.network, end);
                let answer = self.executor().within(ANSWER_MS, link.call(CREATE_TOPICS_VERSION, &request)).await;
                let code = answer.and_then(Result::ok).map(|response| response.topics[0].error_code);
                if matches!(code, Some(ErrorCode::NONE | ErrorCode::TOPIC_ALREADY_EXISTS)) {
                    return self.told.borrow_mut().created(plan.name, plan.durability);
                }
            }
            self.executor().sleep_ms(RETRY_MS).await;
        }
    }

    /// Any broker passes the request on; the toy does not, so its clients ask the controller.
    fn creates_topics_at(&self, random: &mut Random) -> SocketAddr {
        let controllers = self.controller.addresses();
        let all = self.brokers.iter().chain(&controllers).copied().collect::<Vec<_>>();
        all[random.index(all.len())]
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

    /// Everything that one producer id sends. An error if the cluster has forgotten the producer.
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
            // In the order in which they were sent first.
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
                let room = unanswered.len() < in_flight_max;
                if let Some(batch) = room.then(|| unsent.pop_front()).flatten() {
                    let request = request(partition, &batch);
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
                        let (batch, asked_at) = unanswered.pop_front().expect("was in flight");
                        self.note_written(partition, &batch, offset, asked_at);
                        is_known = true;
                    }
                    // A deposed leader lacks what its successors took. Real clients do not even ask it (KIP-320).
                    Answer::Forgotten(code) if epoch == newest_epoch => {
                        let mut told = self.told.borrow_mut();
                        if !told.may_have_lost(partition) {
                            told.violation(format!("{name} on {partition:?} was refused: {code}"));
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

    fn note_written(&self, partition: Partition, batch: &Batch, base_offset: i64, asked_at: Monotonic) {
        self.executor()
            .trace(format_args!("{partition:?}: acknowledged {} records at {base_offset}", batch.values.len()));
        let image = self.controller.image();
        let mut told = self.told.borrow_mut();
        told.acknowledged(partition, &batch.values, asked_at, &image);
        if base_offset >= 0 {
            for (offset, value) in (base_offset..).zip(&batch.values) {
                told.told(partition, offset, value.clone(), asked_at, &image);
            }
        }
        self.acknowledged.set(self.acknowledged.get() + batch.values.len());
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
        let mut builder = BatchBuilder::new(BatchOptions {
            producer_id: ProducerId(id),
            producer_epoch: ProducerEpoch(epoch),
            base_sequence: Sequence(*sequence),
            ..BatchOptions::default()
        });
        let value = |record: u64| {
            let len = usize::try_from(random.below(VALUE_BYTES_MAX)).expect("is small");
            Bytes::from(format!(
                "{name} #{}  {}",
                i64::from(*sequence) + i64::try_from(record).unwrap_or(0),
                "x".repeat(len)
            ))
        };
        let values: Vec<Bytes> = (0..count).map(value).collect();
        let timestamp = Timestamp(1_750_000_000_000) + i64::try_from(self.now().0 / 1_000_000).unwrap_or(0);
        values.iter().for_each(|value| builder.append(timestamp, None, Some(value), &[]));
        *sequence += i32::try_from(count).expect("is small");
        self.told.borrow_mut().sent(partition, name, &values);
        Batch { values, bytes: builder.build().expect("is small").bytes().clone() }
    }

    /// The high watermark of a partition, as its leader tells consumers that wait at an offset.
    pub(super) async fn high_watermark(&self, random: &mut Random, partition: Partition, offset: i64) -> Option<i64> {
        let (mut link, _) = self.find(random, partition, false).await?;
        let part = self.executor().within(ANSWER_MS, fetch(&mut link, partition, offset, 1)).await?.ok()?;
        (part.error_code.is_none()).then_some(part.high_watermark.0)
    }

    /// Reads a partition from its beginning on, and remembers all that it is shown.
    pub(super) async fn consume(self, mut random: Random, partition: Partition) {
        let mut offset = 0;
        while !self.finish.is_raised() {
            let any = random.chance(FETCHES_FROM_ANY_PER_MILLE);
            if let Some((mut link, _)) = self.find(&mut random, partition, any).await {
                for _ in 0..random.between(1, 50) {
                    let asked_at = self.now();
                    let fetched = fetch(&mut link, partition, offset, FETCH_WAIT_MS);
                    let Some(Ok(part)) = self.executor().within(ANSWER_MS, fetched).await else { break };
                    if !part.error_code.is_none() {
                        // After a loss the partition may be shorter. Otherwise it is a replica that lags.
                        if part.error_code == ErrorCode::OFFSET_OUT_OF_RANGE
                            && self.told.borrow().may_have_lost(partition)
                        {
                            offset = 0;
                        }
                        break;
                    }
                    let image = self.controller.image();
                    let mut told = self.told.borrow_mut();
                    told.saw_high_watermark(partition, part.high_watermark.0, asked_at, &image);
                    match values(&part, offset) {
                        Ok(values) => {
                            for value in values {
                                told.shown(partition, offset, value, asked_at, &image);
                                offset += 1;
                            }
                        }
                        Err(fault) => {
                            told.violation(format!("{partition:?} from {offset}: {fault}"));
                            break;
                        }
                    }
                }
            }
            self.executor().sleep_ms(RETRY_MS).await;
        }
    }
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

fn request((topic, index): Partition, batch: &Batch) -> ProduceRequest {
    ProduceRequest {
        transactional_id: None,
        acks: -1,
        timeout_ms: PRODUCE_TIMEOUT_MS,
        topic_data: vec![produce_request::TopicProduceData {
            name: topic.into(),
            partition_data: vec![produce_request::PartitionProduceData { index, records: Some(batch.bytes.clone()) }],
            ..Default::default()
        }],
    }
}
