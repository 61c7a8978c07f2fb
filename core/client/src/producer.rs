//! A producer. It batches records, sends the batches to the partition leaders, and reports the outcome of each.
//!
//! With acks=all it is idempotent, like Kafka's own (KIP-98, KIP-679). Batches carry a producer id and sequence
//! numbers, so a retried batch is stored once, and order holds with several batches in flight. With a transactional id
//! it writes in transactions; see [`transactions`](super::transactions).

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::batch_queue::{BatchQueue, OutgoingBatch, ProducerIdentity, size_bytes_max};
use super::cluster::{Client, SendOptions};
use super::connection::Answer;
use super::delivery::{Acks, AppendError, Delivery, DeliveryError, ProducerOptions, RecordId, RecordToSend};
use super::error::{check, is_stale_metadata};
use super::metadata::TopicMetadata;
use super::metrics::ProducerMetrics;
use super::partitioner::{StickyPartition, partition_of_key};
use super::request::{RequestError, RequestId, Target};
use super::shared_name::SharedName;
use super::transactions::{Learned, TransactionOptions, Transactions};
use corelane_core::base::{Monotonic, NodeId, Offset, PartitionIndex, Uuid};
use corelane_core::compact::CompactSort;
use corelane_core::protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use corelane_core::protocol::messages::produce_response::PartitionProduceResponse;
use corelane_core::protocol::messages::{InitProducerIdRequest, ProduceRequest};
use corelane_core::protocol::{ErrorCode, KafkaString};
use corelane_core::record::Codec;

/// The last version of Produce that identifies topics by name.
const PRODUCE_BY_NAME_VERSION_MAX: i16 = 12;
/// Bytes reserved in a request for everything but the batches.
const REQUEST_OVERHEAD_BYTES: usize = 1_024;

type PartitionKey = (SharedName, PartitionIndex);

#[derive(Debug)]
struct SentRequest {
    node: NodeId,
    at: Monotonic,
    partitions: Vec<PartitionKey>,
}

#[derive(Debug, PartialEq, Eq)]
enum Identity {
    /// Not idempotent.
    Unneeded,
    /// A producer id will be requested once nothing is in flight.
    Wanted,
    /// InitProducerId is in flight.
    Requested(RequestId),
    /// InitProducerId failed, and is retried at that time.
    Failed(Monotonic),
    Known(ProducerIdentity),
}

/// Which batches may be sent.
#[derive(Clone, Copy, Debug)]
enum Sending {
    /// All batches, with sequence numbers if there is an identity.
    All(Option<ProducerIdentity>),
    /// Only batches that the broker may have stored already. They are resent unchanged.
    InDoubt,
}

impl Sending {
    fn admits(self, queue: &BatchQueue) -> bool {
        match self {
            Self::All(_) => true,
            Self::InDoubt => queue.is_in_doubt(),
        }
    }

    fn identity(self) -> Option<ProducerIdentity> {
        match self {
            Self::All(identity) => identity,
            Self::InDoubt => None,
        }
    }
}

/// The partitioning state of a topic.
#[derive(Debug)]
struct Destination {
    sticky: StickyPartition,
    /// Bytes that the sticky partition has got since it was chosen.
    sticky_bytes: usize,
    /// The partition of the latest record. Reusing this key avoids a clone of the name for each record: the atomic
    /// reference count would stall the CPU until the previous record is written to memory.
    latest: PartitionKey,
}

#[derive(Debug)]
pub struct Producer {
    options: ProducerOptions,
    identity: Identity,
    transactions: Option<Transactions>,

    // Records.
    next_record: u64,
    buffered_bytes: usize,
    topics: BTreeMap<SharedName, Destination>,
    queues: BTreeMap<PartitionKey, BatchQueue>,
    /// Empty queues, kept only for their sequence numbers. `advance` does not visit them.
    parked: BTreeMap<PartitionKey, BatchQueue>,

    // Requests.
    sent: BTreeMap<RequestId, SentRequest>,
    in_flight: BTreeMap<NodeId, usize>,

    // Outcomes.
    deliveries: VecDeque<Delivery>,
    last_error: Option<String>,
    is_flushing: bool,
    /// The last record found the buffer full, so lingering would add none.
    is_exhausted: bool,
    /// The time of the last `advance`, if it found the buffer exhausted.
    exhausted_at: Option<Monotonic>,
    metrics: ProducerMetrics,
}

impl Producer {
    #[must_use]
    pub fn new(mut options: ProducerOptions) -> Self {
        if options.compression.codec != Codec::None {
            // Random bytes grow in a codec. The Java client leaves the same 5 %.
            options.batch_bytes_max -= options.batch_bytes_max / 21;
        }
        let is_idempotent = options.is_idempotent && options.acks == Acks::All;
        Self {
            options,
            identity: if is_idempotent { Identity::Wanted } else { Identity::Unneeded },
            transactions: None,
            next_record: 0,
            buffered_bytes: 0,
            topics: BTreeMap::new(),
            queues: BTreeMap::new(),
            parked: BTreeMap::new(),
            sent: BTreeMap::new(),
            in_flight: BTreeMap::new(),
            deliveries: VecDeque::new(),
            last_error: None,
            is_flushing: false,
            is_exhausted: false,
            exhausted_at: None,
            metrics: ProducerMetrics::default(),
        }
    }

    /// A transactional producer. It always uses acks=all and idempotence, whatever `options` say.
    ///
    /// A transaction begins with its first record. The coordinator aborts an unfinished one when it times out, or when
    /// another producer takes the transactional id.
    #[must_use]
    pub fn transactional(options: ProducerOptions, transactions: TransactionOptions) -> Self {
        let options = ProducerOptions { acks: Acks::All, is_idempotent: true, ..options };
        Self { transactions: Some(Transactions::new(transactions)), ..Self::new(options) }
    }

    /// Whether records can be sent. A transactional producer first needs its producer id.
    #[must_use]
    pub fn is_initialized(&self) -> bool {
        self.transactions.as_ref().is_none_or(Transactions::is_initialized)
    }

    /// Ends the transaction once all its records are acknowledged. Do not append records until
    /// [`poll_end`](Self::poll_end) has returned the result.
    pub fn end_transaction(&mut self, commits: bool) {
        if let Some(transactions) = &mut self.transactions {
            transactions.end(commits);
        }
    }

    /// Takes the result of ending a transaction, or a fatal error of the producer.
    pub fn poll_end(&mut self) -> Option<Result<(), RequestError>> {
        self.transactions.as_mut()?.poll_end()
    }

    /// Queues a record. [`Client::want_topic`] must have been called for its topic. Without `partition`, the key
    /// selects the partition. Without a key, `random` selects a sticky one.
    ///
    /// # Errors
    /// The record is too large, the buffer is full, or the topic or partition is not available.
    pub fn append(
        &mut self,
        now: Monotonic,
        client: &Client,
        topic: &str,
        partition: Option<PartitionIndex>,
        record: &RecordToSend<'_>,
        random: u32,
    ) -> Result<RecordId, AppendError> {
        let size_bytes = size_bytes_max(record);
        let size_bytes_limit = self.options.request_bytes_max.saturating_sub(REQUEST_OVERHEAD_BYTES);
        if size_bytes > size_bytes_limit {
            return Err(AppendError::TooLarge { size_bytes, size_bytes_max: size_bytes_limit });
        }
        self.is_exhausted = self.buffered_bytes > 0 && self.buffered_bytes + size_bytes > self.options.buffer_bytes_max;
        if self.is_exhausted {
            return Err(AppendError::BufferFull);
        }
        let metadata = match client.cluster().topic(topic) {
            None => return Err(AppendError::TopicUnknown),
            Some(Err(code)) => return Err(AppendError::Topic(*code)),
            Some(Ok(metadata)) => metadata,
        };
        let count = metadata.partition_count();
        let destination = match self.topics.get_mut(topic) {
            Some(destination) => destination,
            None => {
                let name = SharedName::from(topic);
                let latest = (name.clone(), PartitionIndex(0));
                self.topics.entry(name).or_insert(Destination {
                    sticky: StickyPartition::default(),
                    sticky_bytes: 0,
                    latest,
                })
            }
        };
        let Destination { sticky, sticky_bytes, latest } = destination;
        latest.1 = match (partition, record.key) {
            (Some(partition), _) if metadata.partition(partition).is_none() => {
                return Err(AppendError::NoSuchPartition { count });
            }
            (Some(partition), _) => partition,
            (None, Some(key)) => partition_of_key(key, count),
            (None, None) => sticky.choose(count, random),
        };
        if partition.is_none() && record.key.is_none() {
            // A slow producer fills no batch, and must still reach all partitions (KIP-794).
            let has_had_share = *sticky_bytes >= self.options.batch_bytes_max;
            let open = self.queues.get(latest).filter(|queue| queue.has_waiting());
            if open.map_or(has_had_share, |queue| !queue.has_capacity(self.options.batch_bytes_max, record)) {
                self.queues.get_mut(latest).into_iter().for_each(BatchQueue::mark_full);
                sticky.batch_is_full();
                *sticky_bytes = 0;
                latest.1 = sticky.choose(count, next_with_leader(metadata, random));
            }
            *sticky_bytes += size_bytes;
        }
        let queue = match self.queues.get_mut(latest) {
            Some(queue) => queue,
            None => self.queues.entry(latest.clone()).or_insert(self.parked.remove(latest).unwrap_or_default()),
        };
        let id = RecordId(self.next_record);
        self.next_record += 1;
        self.buffered_bytes += size_bytes;
        queue.append(now, self.options.compression, self.options.batch_bytes_max, id, record);
        Ok(id)
    }

    /// Stops batches from lingering, from now on.
    pub fn flush(&mut self) {
        self.is_flushing = true;
    }

    /// Whether no batch is waiting or in flight.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        self.queues.values().all(BatchQueue::is_empty)
    }

    /// Takes the outcome of the next completed batch.
    pub fn poll_delivery(&mut self) -> Option<Delivery> {
        self.deliveries.pop_front()
    }

    /// The error that caused the latest retry.
    #[must_use]
    pub fn last_error(&self) -> Option<&str> {
        self.last_error.as_deref()
    }

    #[must_use]
    pub fn metrics(&self) -> ProducerMetrics {
        ProducerMetrics {
            buffer_bytes: self.options.buffer_bytes_max,
            free_buffer_bytes: self.options.buffer_bytes_max.saturating_sub(self.buffered_bytes),
            requests_in_flight: self.sent.len(),
            ..self.metrics
        }
    }

    fn linger_ms(&self) -> u64 {
        let is_ending = self.transactions.as_ref().is_some_and(Transactions::is_ending);
        if self.is_flushing || self.is_exhausted || is_ending { 0 } else { self.options.linger_ms }
    }

    /// The time of the next [`advance`](Self::advance), unless a response arrives earlier.
    #[must_use]
    pub fn poll_timeout(&self, now: Monotonic) -> Option<Monotonic> {
        let expiry =
            |queue: &BatchQueue| queue.oldest_waiting().map(|oldest| oldest.plus_ms(self.options.delivery_timeout_ms));
        // A ready batch that could not be sent waits for a response, not for a timer.
        let ready = |queue: &BatchQueue| queue.ready_at(self.linger_ms()).filter(|at| *at > now);
        let identity = match self.identity {
            Identity::Failed(at) => Some(at),
            _ => None,
        };
        let transactions = self.transactions.as_ref().and_then(|transactions| transactions.poll_timeout(now));
        let queues = self.queues.values().flat_map(|queue| [ready(queue), expiry(queue)]).flatten();
        queues.chain(identity).chain(transactions).min()
    }

    /// Sends the batches that are due, and fails those that have expired.
    pub fn advance(&mut self, now: Monotonic, client: &mut Client) {
        if let Some(since) = std::mem::replace(&mut self.exhausted_at, self.is_exhausted.then_some(now)) {
            self.metrics.buffer_wait_ms.record_time(since, now);
        }
        if self.queues.len() > 1 {
            self.parked.extend(self.queues.extract_if(.., |_, queue| queue.is_empty()));
        }
        self.expire(now, client);
        self.advance_transactions(now, client);
        let Some(sending) = self.obtain_identity(now, client) else { return };
        let mut blocked: BTreeSet<PartitionKey> = BTreeSet::new();
        while let Some(node) = self.next_node(now, client, sending, &mut blocked) {
            self.send_to(now, client, node, sending);
        }
    }

    /// Sends the next request to the transaction coordinator, if one is needed.
    fn advance_transactions(&mut self, now: Monotonic, client: &mut Client) {
        let (is_idle, linger_ms) = (self.is_idle(), self.linger_ms());
        let Some(transactions) = &mut self.transactions else { return };
        let unknown = self.queues.iter().filter(|(key, queue)| {
            !transactions.may_send(key) && queue.ready_at(linger_ms).is_some_and(|at| at <= now)
        });
        let unknown = unknown.map(|(key, _)| key.clone()).collect();
        transactions.advance(now, client, unknown, is_idle);
    }

    fn expire(&mut self, now: Monotonic, client: &Client) {
        let Some(since_ns) = now.0.checked_sub(self.options.delivery_timeout_ms.saturating_mul(1_000_000)) else {
            return;
        };
        let overdue = |queue: &BatchQueue| queue.oldest_waiting().is_some_and(|since| since.0 <= since_ns);
        let keys = self.queues.iter().filter(|(_, queue)| overdue(queue)).map(|(key, _)| key.clone());
        let keys: Vec<PartitionKey> = keys.collect();
        for key in keys {
            let expired =
                self.queues.get_mut(&key).map(|queue| queue.take_expired(Monotonic(since_ns))).unwrap_or_default();
            // A producer id that is on its way is new, and renumbers the batches.
            let is_numbered = !expired.is_empty() && matches!(self.identity, Identity::Known(_));
            for batch in expired {
                let last = self.last_error.clone().or_else(|| client.metadata_failure().map(ToString::to_string));
                self.deliver(&key, batch, Err(DeliveryError::TimedOut(last)));
            }
            if is_numbered && self.transactions.is_none() {
                // A batch that was sent once may leave a gap in the sequences.
                self.identity = Identity::Wanted;
            }
        }
    }

    /// Decides which batches may be sent now. Returns `None` while the producer waits for a producer id.
    fn obtain_identity(&mut self, now: Monotonic, client: &mut Client) -> Option<Sending> {
        match self.identity {
            Identity::Unneeded => return Some(Sending::All(None)),
            Identity::Known(identity) => return Some(Sending::All(Some(identity))),
            Identity::Requested(_) => return None,
            // The transaction coordinator assigns the id.
            _ if self.transactions.is_some() => return None,
            Identity::Failed(at) if at > now => return None,
            Identity::Failed(_) | Identity::Wanted => {}
        }
        // The old producer id stays in use until the outcome of all its batches is known.
        if self.queues.values().any(BatchQueue::is_in_doubt) {
            return Some(Sending::InDoubt);
        }
        if self.sent.is_empty() && !self.is_idle() {
            let request = InitProducerIdRequest {
                transactional_id: None,
                transaction_timeout_ms: i32::MAX,
                ..InitProducerIdRequest::default()
            };
            self.identity = Identity::Requested(client.send(now, Target::Any, request));
        }
        None
    }

    /// A broker that leads a partition with a batch to send.
    fn next_node(
        &self,
        now: Monotonic,
        client: &mut Client,
        sending: Sending,
        blocked: &mut BTreeSet<PartitionKey>,
    ) -> Option<NodeId> {
        for (key, queue) in &self.queues {
            let is_ready = sending.admits(queue) && queue.ready_at(self.linger_ms()).is_some_and(|at| at <= now);
            let may_send = self.transactions.as_ref().is_none_or(|transactions| transactions.may_send(key));
            let has_room = queue.has_room(self.partition_in_flight_max(), sending.identity());
            if !is_ready || !may_send || !has_room || blocked.contains(key) {
                continue;
            }
            match client.cluster().leader(&key.0, key.1) {
                Some(node) if !queue.may_go_to(node) => {}
                Some(node) if self.in_flight.get(&node).copied().unwrap_or(0) < self.options.in_flight_max => {
                    return Some(node);
                }
                Some(_) => {}
                None => client.refresh_metadata(),
            }
            blocked.insert(key.clone());
        }
        None
    }

    /// Without sequences, order holds only with one batch in flight.
    fn partition_in_flight_max(&self) -> usize {
        match self.identity {
            Identity::Unneeded if self.options.acks != Acks::None && !self.options.may_reorder => 1,
            _ => self.options.in_flight_max,
        }
    }

    /// Sends the first batches of all partitions that `node` leads, as far as they fit one request. As in the Java
    /// client, batches that still linger go along with the one that is due.
    fn send_to(&mut self, now: Monotonic, client: &mut Client, node: NodeId, sending: Sending) {
        let (linger_ms, in_flight_max) = (self.linger_ms(), self.partition_in_flight_max());
        let mut topics: Vec<TopicProduceData> = Vec::new();
        let mut partitions: Vec<PartitionKey> = Vec::new();
        let mut unfit: Vec<(PartitionKey, OutgoingBatch)> = Vec::new();
        let mut has_ids = true;
        let mut records = 0.0;
        let sendable = self.queues.iter_mut().filter(|(key, queue)| {
            queue.ready_at(0).is_some_and(|at| at <= now)
                && queue.has_room(in_flight_max, sending.identity())
                && self.transactions.as_ref().is_none_or(|transactions| transactions.may_send(key))
                && sending.admits(queue)
                && queue.may_go_to(node)
                && client.cluster().leader(&key.0, key.1) == Some(node)
        });
        for (key, queue) in oldest_that_fit(sendable.collect(), self.options.request_bytes_max, linger_ms) {
            queue.sent_to = Some(node);
            let batch = match queue.take(now, sending.identity(), self.transactions.is_some(), &mut self.metrics) {
                Some(Ok(batch)) => batch,
                Some(Err((batch, _))) => {
                    unfit.push((key.clone(), batch));
                    continue;
                }
                None => continue,
            };
            records += f64::from(batch.header().record_count());
            let data = PartitionProduceData { index: key.1.0, records: Some(batch.bytes().clone()) };
            partitions.push(key.clone());
            match topics.last_mut().filter(|topic| topic.name == *key.0) {
                Some(topic) => topic.partition_data.push(data),
                None => {
                    let id = match client.cluster().topic(&key.0) {
                        Some(Ok(topic)) => topic.id,
                        _ => Uuid::ZERO,
                    };
                    has_ids &= id != Uuid::ZERO;
                    let name = KafkaString::copied(&key.0);
                    topics.push(TopicProduceData { name, topic_id: id, partition_data: vec![data] });
                }
            }
        }
        for (key, batch) in unfit {
            self.deliver(&key, batch, Err(DeliveryError::Compression));
        }
        if partitions.is_empty() {
            return;
        }
        if let Some(transactions) = &mut self.transactions {
            transactions.sent(&partitions);
        }
        let transactions = self.transactions.as_ref();
        let request = ProduceRequest {
            transactional_id: transactions.map(Transactions::transactional_id),
            acks: self.options.acks.number(),
            timeout_ms: self.options.request_timeout_ms,
            topic_data: topics,
        };
        let options = SendOptions {
            version_max: if has_ids { i16::MAX } else { PRODUCE_BY_NAME_VERSION_MAX }
                .min(transactions.map_or(i16::MAX, Transactions::produce_version_max)),
            is_answered: self.options.acks != Acks::None,
            timeout_ms: None,
        };
        let id = client.send_with(now, Target::Node(node), request, options);
        self.sent.insert(id, SentRequest { node, at: now, partitions });
        self.metrics.request_records.record(records);
        *self.in_flight.entry(node).or_insert(0) += 1;
    }

    /// Handles a response to one of this producer's requests.
    ///
    /// # Errors
    /// Returns the response if it belongs to another request.
    pub fn handle_answer(
        &mut self,
        now: Monotonic,
        client: &mut Client,
        id: RequestId,
        result: Result<Answer, RequestError>,
    ) -> Result<(), Result<Answer, RequestError>> {
        if self.identity == Identity::Requested(id) {
            self.handle_identity(now, client, result);
            return Ok(());
        }
        let result = match &mut self.transactions {
            None => result,
            Some(transactions) => match transactions.handle_answer(now, client, id, result) {
                Err(result) => result,
                Ok(learned) => {
                    self.learn(learned);
                    return Ok(());
                }
            },
        };
        self.handle_produced(now, client, id, result)
    }

    fn learn(&mut self, learned: Learned) {
        match learned {
            Learned::Nothing => {}
            Learned::Identity(identity) => {
                for queue in self.queues.values_mut().chain(self.parked.values_mut()) {
                    queue.renumber(identity);
                }
                self.identity = Identity::Known(identity);
            }
            Learned::Fatal(error) => self.give_up(&error),
        }
    }

    fn handle_produced(
        &mut self,
        now: Monotonic,
        client: &mut Client,
        id: RequestId,
        result: Result<Answer, RequestError>,
    ) -> Result<(), Result<Answer, RequestError>> {
        let Some(sent) = self.sent.remove(&id) else { return Err(result) };
        if let Some(in_flight) = self.in_flight.get_mut(&sent.node) {
            *in_flight = in_flight.saturating_sub(1);
        }
        if self.options.acks == Acks::None {
            self.handle_unanswered(now, client, &sent, result);
        } else {
            match result.and_then(|answer| answer.decode::<ProduceRequest>().map_err(RequestError::Malformed)) {
                Ok(response) => {
                    self.metrics.request_latency_ms.record_time(sent.at, now);
                    self.metrics.throttle_ms.record(response.throttle_time_ms.into());
                    let mut parts = BTreeMap::new();
                    for topic in response.responses {
                        let name = self.name_of(client, &sent, &topic.name, topic.topic_id);
                        for partition in topic.partition_responses {
                            parts.insert((name.clone(), PartitionIndex(partition.index)), partition);
                        }
                    }
                    for key in &sent.partitions {
                        self.handle_partition(now, client, sent.node, key, parts.remove(key));
                    }
                }
                Err(error) => self.handle_failure(now, client, &sent, &error),
            }
        }
        for key in &sent.partitions {
            if let Some(queue) = self.queues.get_mut(key) {
                queue.settle();
            }
        }
        Ok(())
    }

    /// A response identifies topics by name, or by id from version 13 on.
    fn name_of(&self, client: &Client, sent: &SentRequest, name: &str, id: Uuid) -> SharedName {
        let has_id = |topic: &str| matches!(client.cluster().topic(topic), Some(Ok(topic)) if topic.id == id);
        let of_sent = sent.partitions.iter().map(|(topic, _)| topic);
        of_sent
            .clone()
            .find(|topic| if name.is_empty() { has_id(topic) } else { ***topic == *name })
            .cloned()
            .unwrap_or_else(|| SharedName::from(name))
    }

    fn handle_identity(&mut self, now: Monotonic, client: &mut Client, result: Result<Answer, RequestError>) {
        let response = result
            .and_then(|answer| answer.decode::<InitProducerIdRequest>().map_err(RequestError::Malformed))
            .and_then(|response| match check(response.error_code) {
                Ok(()) => Ok(response),
                Err(code) => Err(RequestError::Refused { code, message: String::new() }),
            });
        match response {
            Ok(response) => {
                let identity = ProducerIdentity { id: response.producer_id, epoch: response.producer_epoch };
                for queue in self.queues.values_mut().chain(self.parked.values_mut()) {
                    queue.renumber(identity);
                }
                self.identity = Identity::Known(identity);
            }
            Err(error) => {
                self.last_error = Some(error.to_string());
                let backoff_ms = client.config().retry_backoff_ms;
                self.identity = Identity::Failed(now.plus_ms(backoff_ms));
                if !error.is_retriable() {
                    self.identity = Identity::Wanted;
                    self.give_up(&error);
                }
            }
        }
    }

    /// Fails all waiting batches.
    fn give_up(&mut self, error: &RequestError) {
        let keys: Vec<PartitionKey> = self.queues.keys().cloned().collect();
        for key in keys {
            let all =
                self.queues.get_mut(&key).map(|queue| queue.take_expired(Monotonic(u64::MAX))).unwrap_or_default();
            for batch in all {
                self.deliver(&key, batch, Err(DeliveryError::Request(error.clone())));
            }
        }
    }

    /// With acks=0, a batch counts as delivered once it is written.
    fn handle_unanswered(
        &mut self,
        now: Monotonic,
        client: &mut Client,
        sent: &SentRequest,
        result: Result<Answer, RequestError>,
    ) {
        match result {
            Ok(_) => {
                for key in &sent.partitions {
                    if let Some(batch) = self.queues.get_mut(key).and_then(BatchQueue::answered) {
                        self.deliver(key, batch, Ok(Offset(-1)));
                    }
                }
            }
            Err(error) => self.handle_failure(now, client, sent, &error),
        }
    }

    /// Handles a request that got no response.
    fn handle_failure(&mut self, now: Monotonic, client: &mut Client, sent: &SentRequest, error: &RequestError) {
        self.last_error = Some(error.to_string());
        client.refresh_metadata();
        for key in &sent.partitions {
            let Some(batch) = self.queues.get_mut(key).and_then(BatchQueue::answered) else { continue };
            if error.is_retriable() {
                self.repeat(now, client, key, batch, true);
            } else {
                self.deliver(key, batch, Err(DeliveryError::Request(error.clone())));
            }
        }
    }

    fn handle_partition(
        &mut self,
        now: Monotonic,
        client: &mut Client,
        node: NodeId,
        key: &PartitionKey,
        response: Option<PartitionProduceResponse>,
    ) {
        let Some(queue) = self.queues.get_mut(key) else { return };
        let Some(batch) = queue.answered() else { return };
        let response = response.unwrap_or(PartitionProduceResponse {
            error_code: ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
            ..PartitionProduceResponse::default()
        });
        let code = response.error_code;
        let is_idempotent = self.identity != Identity::Unneeded;
        // A batch after a failed one is out of sequence, until the failed one is stored or both are renumbered.
        let is_behind = is_idempotent
            && code == ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER
            && (queue.has_failed() || self.identity == Identity::Wanted);
        if code == ErrorCode::NONE || code == ErrorCode::DUPLICATE_SEQUENCE_NUMBER {
            queue.acknowledge(&batch);
            return self.deliver(key, batch, Ok(response.base_offset));
        }
        if is_stale_metadata(code) {
            // As in Kafka's clients, a batch goes to a new leader without a backoff.
            let (leader, epoch) = (response.current_leader.leader_id, response.current_leader.leader_epoch);
            if leader != node && client.cluster_mut().learn_leader(&key.0, key.1, leader, epoch) {
                return queue.repeat(batch, now, true);
            }
            client.refresh_metadata();
        }
        if code.is_retriable() || is_behind {
            self.last_error = Some(code.to_string());
            return self.repeat(now, client, key, batch, !is_behind);
        }
        if is_idempotent && self.transactions.is_none() {
            // The rejected batch leaves a gap in the sequence numbers, so later batches need a new producer id.
            self.identity = Identity::Wanted;
        }
        let mut message = response.error_message.map_or(String::new(), |text| text.to_string());
        if let Some(error) = response.record_errors.first() {
            let text = error.batch_index_error_message.as_ref().map_or("", |text| text.as_str());
            message = format!("{message} (record {} of the batch: {text})", error.batch_index).trim_start().to_owned();
        }
        self.deliver(key, batch, Err(DeliveryError::Refused { code, message }));
    }

    fn repeat(
        &mut self,
        now: Monotonic,
        client: &Client,
        key: &PartitionKey,
        batch: OutgoingBatch,
        may_be_stored: bool,
    ) {
        let at = now.plus_ms(client.config().retry_backoff_ms);
        if let Some(queue) = self.queues.get_mut(key) {
            queue.repeat(batch, at, may_be_stored);
        }
    }

    fn deliver(&mut self, key: &PartitionKey, batch: OutgoingBatch, result: Result<Offset, DeliveryError>) {
        self.buffered_bytes = self.buffered_bytes.saturating_sub(batch.reserved_bytes);
        let (topic, partition) = key.clone();
        let topic = topic.into_text();
        self.deliveries.push_back(Delivery { topic, partition, records: batch.records, result });
    }
}

/// The first partition from a random one on that has a leader, if any has.
fn next_with_leader(topic: &TopicMetadata, random: u32) -> u32 {
    let count = topic.partition_count().unsigned_abs();
    let has_leader =
        |index: &u32| topic.partition(PartitionIndex(index.cast_signed())).is_some_and(|it| it.leader.is_some());
    (0..count).map(|step| (random % count + step) % count).find(has_leader).unwrap_or(random)
}

type Queues<'a> = Vec<(&'a PartitionKey, &'a mut BatchQueue)>;

/// Selects the queues for one request, and keeps their order. The oldest batches win, so that no partition starves.
fn oldest_that_fit(mut queues: Queues<'_>, bytes_max: usize, linger_ms: u64) -> Queues<'_> {
    if queues.iter().map(|(_, queue)| queue.first_size_bytes()).sum::<usize>() > bytes_max {
        queues.compact_sort_by(|a, b| a.1.ready_at(linger_ms).cmp(&b.1.ready_at(linger_ms)));
        let mut bytes = 0;
        let fitting = queues.iter().take_while(|(_, queue)| {
            bytes += queue.first_size_bytes();
            bytes <= bytes_max
        });
        let count = fitting.count().max(1);
        queues.truncate(count);
        queues.compact_sort_by(|a, b| a.0.cmp(b.0));
    }
    queues
}
