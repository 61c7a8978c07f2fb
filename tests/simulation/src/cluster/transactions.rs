//! Transactions of a producer that adds its partitions itself, as before KIP-890. The partition leader then verifies
//! the first batch with the coordinator, and a marker can arrive while it waits for the response.
//!
//! Each transaction has an epoch of its own, unless a script [continues](Transaction::continued) in the same one.

use bytes::Bytes;
use corelane_core::base::{ProducerEpoch, ProducerId, Sequence};
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::{
    AddPartitionsToTxnRequest, EndTxnRequest, InitProducerIdRequest, ProduceRequest, add_partitions_to_txn_request,
};
use corelane_core::record::BatchOptions;

use super::clients::{ANSWER_MS, Clients, RETRY_MS, produce_request};
use super::history::Outcome;
use crate::client::Link;
use crate::promises::Partition;
use crate::random::Random;

/// The log of the transaction coordinators.
pub const TRANSACTION_TOPIC: &str = "__transaction_state";

const INIT_PRODUCER_ID_VERSION: i16 = 4;
const ADD_PARTITIONS_VERSION: i16 = 3;
const PRODUCE_VERSION: i16 = 11;
const END_TXN_VERSION: i16 = 4;
const TRANSACTION_TIMEOUT_MS: i32 = 60_000;
/// Longest pause before a transaction.
const PAUSE_MS_MAX: u64 = 1000;
/// Transactions out of a thousand that are aborted before their batch is answered.
const GIVEN_UP_PER_MILLE: u64 = 400;
/// Longest time from such a batch to the abort.
const PATIENCE_MS_MAX: u64 = 20;

/// One transaction. Each step sends one request, and returns `None` if there is no response.
pub struct Transaction {
    clients: Clients,
    /// The transactional id.
    pub name: &'static str,
    /// The partition of the coordinator.
    coordinator: Partition,
    pub producer_id: i64,
    pub producer_epoch: i16,
    /// The sequence of its batches.
    sequence: Sequence,
    values: Vec<(Partition, Bytes)>,
}

/// A batch that was sent, and whose answer was not read yet.
pub struct SentBatch {
    clients: Clients,
    link: Link,
}

impl Clients {
    /// Gets a new epoch for a transactional id, with retries. The previous transaction has ended by then.
    pub(super) async fn begin(&self, name: &'static str, coordinator: Partition) -> Transaction {
        let request = InitProducerIdRequest {
            transactional_id: Some(name.into()),
            transaction_timeout_ms: TRANSACTION_TIMEOUT_MS,
            ..Default::default()
        };
        loop {
            let answer = self.call_leader(coordinator, INIT_PRODUCER_ID_VERSION, &request).await;
            if let Some(answer) = answer.filter(|answer| answer.error_code.is_none()) {
                let (producer_id, producer_epoch) = (answer.producer_id.0, answer.producer_epoch.0);
                let (clients, values) = (self.clone(), Vec::new());
                return Transaction {
                    clients,
                    name,
                    coordinator,
                    producer_id,
                    producer_epoch,
                    sequence: Sequence(0),
                    values,
                };
            }
            self.executor().sleep_ms(RETRY_MS).await;
        }
    }

    /// Commits and aborts transactions of one batch each, until `finish` is raised.
    pub(super) async fn keep_transacting(self, mut random: Random, name: &'static str, partitions: Vec<Partition>) {
        loop {
            let mut transaction = self.begin(name, (TRANSACTION_TOPIC, 0)).await;
            if self.finish.is_raised() {
                break;
            }
            self.executor().sleep_ms(random.below(PAUSE_MS_MAX)).await;
            let partition = partitions[random.index(partitions.len())];
            if transaction.add(partition).await != Some(ErrorCode::NONE) {
                continue;
            }
            let Some(batch) = transaction.send(partition).await else { continue };
            if random.chance(GIVEN_UP_PER_MILLE) {
                self.executor().sleep_ms(random.below(PATIENCE_MS_MAX)).await;
                transaction.end(false).await;
                batch.answer().await;
            } else {
                let is_written = batch.answer().await == Some(ErrorCode::NONE);
                transaction.end(is_written).await;
            }
        }
        self.running.set(self.running.get() - 1);
    }
}

impl Transaction {
    /// The next transaction in the same epoch, as librdkafka has them. It must write to the same partitions.
    #[must_use]
    pub fn continued(self) -> Self {
        Self { sequence: Sequence(self.sequence.0 + 1), values: Vec::new(), ..self }
    }

    /// Sends AddPartitionsToTxn.
    pub async fn add(&self, (topic, index): Partition) -> Option<ErrorCode> {
        let topic =
            add_partitions_to_txn_request::AddPartitionsToTxnTopic { name: topic.into(), partitions: vec![index] };
        let request = AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: self.name.into(),
            v3_and_below_producer_id: self.producer_id,
            v3_and_below_producer_epoch: self.producer_epoch,
            v3_and_below_topics: vec![topic],
            ..Default::default()
        };
        let answer = self.clients.call_leader(self.coordinator, ADD_PARTITIONS_VERSION, &request).await?;
        Some(answer.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code)
    }

    /// Sends the first batch for a partition to its leader.
    pub async fn send(&mut self, partition: Partition) -> Option<SentBatch> {
        let options = BatchOptions {
            producer_id: ProducerId(self.producer_id),
            producer_epoch: ProducerEpoch(self.producer_epoch),
            base_sequence: self.sequence,
            transactional: true,
            ..BatchOptions::default()
        };
        let mut link = self.clients.connect(self.clients.leader(partition)?)?;
        let (value, records) = self.clients.single_record(partition, self.name, 0, options);
        self.clients.history.borrow_mut().expect(partition, value.clone(), Outcome::Aborted);
        self.values.push((partition, value));
        let request =
            ProduceRequest { transactional_id: Some(self.name.into()), ..produce_request(partition, records) };
        link.send(PRODUCE_VERSION, &request).await.ok()?;
        Some(SentBatch { clients: self.clients.clone(), link })
    }

    /// Asks the coordinator to commit or to abort. It answers before the markers are written.
    pub async fn end(&self, commits: bool) -> Option<ErrorCode> {
        let expect = |outcome| {
            for (partition, value) in self.values.iter().filter(|_| commits) {
                self.clients.history.borrow_mut().expect(*partition, value.clone(), outcome);
            }
        };
        let request = EndTxnRequest {
            transactional_id: self.name.into(),
            producer_id: self.producer_id,
            producer_epoch: self.producer_epoch,
            committed: commits,
        };
        expect(Outcome::InDoubt);
        let code = self.clients.call_leader(self.coordinator, END_TXN_VERSION, &request).await?.error_code;
        self.clients
            .executor()
            .trace(format_args!("{} ends epoch {}, commits {commits}: {code}", self.name, self.producer_epoch));
        if code.is_none() {
            expect(Outcome::Committed);
        }
        Some(code)
    }
}

impl SentBatch {
    /// Waits for the leader's answer.
    pub async fn answer(mut self) -> Option<ErrorCode> {
        let answer = self.clients.executor().within(ANSWER_MS, self.link.answer::<ProduceRequest>()).await?.ok()?;
        Some(answer.responses[0].partition_responses[0].error_code)
    }
}
