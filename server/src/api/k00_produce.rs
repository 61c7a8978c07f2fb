//! Produce: checks each batch, has its owner append it, and responds when all are acknowledged.

use std::cell::OnceCell;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::rc::Rc;
use std::sync::Arc;

use corelane_coordinators::coordinator::TransactionVerification;
use corelane_core::base::{Offset, PartitionIndex, Timestamp};
use corelane_core::limits::{EXACT_RECEIVE_BYTES_MIN, LIGHT_BYTES_MAX, LIGHT_PARTITIONS_MAX};
use corelane_core::log::producers::in_flight::{ProducerPartition, SentBatch, Sequences};
use corelane_core::metadata::is_internal_topic;
use corelane_core::protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use corelane_core::protocol::messages::produce_response::{
    BatchIndexAndErrorMessage, LeaderIdAndEpoch, NodeEndpoint, PartitionProduceResponse, TopicProduceResponse,
};
use corelane_core::protocol::messages::{ProduceRequest, ProduceResponse};
use corelane_core::protocol::{ErrorCode, KafkaString};
use corelane_core::record::legacy::up::{self, validate_legacy_produce};
use corelane_core::record::validate::{check_produce_version, validate_if_quick, validate_produce};
use corelane_core::record::{AppendRules, ProducedRecords};
use corelane_core::security::acl::Operation;

use super::HandlerResult;
use super::by_owner::ByOwner;
use super::metadata_fields::{Broker, leading_brokers, wants_leader};
use crate::catalog::Topic;
use crate::counters::traffic::TopicTraffic;
use crate::failover::forced_refresh;
use crate::request::Request;
use crate::request::response::Response;
use crate::security::Access;
use crate::services::Services;
use crate::shard::calls::Append;
use crate::shard::{Shard, ShardSys};
use crate::storage::{Acks, AppendError, AppendItem, AppendResult, Appended, Incoming, PartitionKey};
use crate::sys::Class;

/// The largest batch whose checksum a shard computes itself.
const CHECKED_BYTES_MAX: usize = 2 << 20;
/// Shortest timeout of a request. In Kafka even a timeout of 0 succeeds, because it writes before it checks the time.
/// Here the call to another shard takes some of the time.
const TIMEOUT_MS_MIN: u64 = 1_000;
/// Batches for which memory is allocated before they are checked.
const EXPECTED_BATCHES_MAX: usize = 256;
/// Last version that carries message formats 0 and 1.
const VERSION_MAX_WITH_MESSAGES: i16 = 2;
/// The client id that may write to internal topics, as in Kafka.
const ADMIN_CLIENT: &str = "__admin_client";
/// First version whose response names the leader with some errors (KIP-951).
const VERSION_WITH_LEADER_HINTS: i16 = 10;
/// First version whose clients know TRANSACTION_ABORTABLE.
const VERSION_WITH_ABORTABLE: i16 = 11;
/// First version whose clients let the broker add partitions to their transactions (KIP-890).
const VERSION_WITH_ADDING: i16 = 12;
/// First version that names topics by id.
const VERSION_WITH_TOPIC_IDS: i16 = 13;

pub(super) async fn serve<S: ShardSys>(services: &Services<S>, request: &Request) -> HandlerResult<S> {
    let body: ProduceRequest = request.decode()?;
    let acks = body.acks;
    let version = request.version;
    let timeout_ms = u64::try_from(body.timeout_ms).unwrap_or(0).max(TIMEOUT_MS_MIN);
    // As in Kafka, the timeout counts only for clients that wait for all replicas.
    let deadline = (acks == -1).then(|| services.shard.sys.recent().plus_ms(timeout_ms));
    request.peer.blocks_next_request.set(true);
    let (mut response, appends) = check_batches(services, request, body).await;
    request.peer.blocks_next_request.set(false);
    if acks == -1 && request.bytes() >= EXACT_RECEIVE_BYTES_MIN {
        // The frame is then freed once its records are written, and not only when slow followers have them.
        response.responses.iter_mut().for_each(|topic| topic.name = KafkaString::copied(&topic.name));
        request.release_frame();
    }
    request.peer.affinity.note(appends.owners());
    let place = |position: ResultPosition, result: AppendResult| {
        let result =
            result.and_then(|it| if it.base_offset < Offset(0) { Err(old_duplicate(request)) } else { Ok(it) });
        position.note_result(request, result.as_ref().map_or_else(|error| error.code, |_| ErrorCode::NONE));
        let topic = response.responses.get_mut(position.topic).expect("placed by this request");
        *topic.partition_responses.get_mut(position.partition).expect("placed by this request") =
            partition_response(position.index, result.map_err(|error| known_to(version, error)));
    };
    // The first poll of each call puts the batches into the queues of their partitions, or into the rings to their
    // owners. This keeps the order of requests.
    appends.call_all(|owner, items| services.append_on(owner, Append(items, deadline)), place).await;
    if acks != 0 {
        if request.version >= VERSION_WITH_LEADER_HINTS {
            name_leaders(&services.shard, request, &mut response);
        }
        return request.respond(&response);
    }
    let failed =
        response.responses.iter().flat_map(|topic| &topic.partition_responses).find(|p| !p.error_code.is_none());
    if let Some(failed) = failed {
        // The client wants no responses. As in Kafka, it learns of the error by a closed connection.
        let why = failed.error_message.as_deref().unwrap_or_default();
        tracing::info!(partition = failed.index, error = %failed.error_code, why, "produce with acks=0 failed");
        return Ok(Response::Close);
    }
    Ok(Response::Nothing)
}

/// Adds the leaders of partitions that another broker leads, and the addresses of these brokers.
fn name_leaders<S: ShardSys>(shard: &Shard<S>, request: &Request, response: &mut ProduceResponse) {
    let catalog = shard.catalog();
    let view = shard.view(request.origin);
    let mut leaders = Vec::new();
    for topic in &mut response.responses {
        for answer in topic.partition_responses.iter_mut().filter(|answer| wants_leader(answer.error_code)) {
            if forced_refresh::omits_hint(&request.peer, answer.error_message.as_deref()) {
                continue;
            }
            let known = catalog.topic_by_id(topic.topic_id).or_else(|| catalog.topic_by_name(&topic.name));
            let index = PartitionIndex(answer.index);
            let leader = known.and_then(|known| view.leader(PartitionKey { topic: known.image.id, index }));
            if let Some((leader, epoch)) = leader {
                answer.current_leader = LeaderIdAndEpoch { leader_id: leader, leader_epoch: epoch };
                leaders.push(leader);
            }
        }
    }
    response.node_endpoints = leading_brokers(shard, request, leaders.into_iter())
        .into_iter()
        .map(|Broker { id: node_id, host, port, rack }| NodeEndpoint { node_id, host, port, rack })
        .collect();
}

/// The position of a result in the response.
struct ResultPosition {
    topic: usize,
    partition: usize,
    index: i32,
    /// The size of the records, which is added to `traffic` if they are rejected.
    bytes: usize,
    traffic: Option<Rc<TopicTraffic>>,
    /// Set if the batch has sequences.
    sent: Option<SentBatch>,
}

impl ResultPosition {
    fn note_result(&self, request: &Request, code: ErrorCode) {
        if let Some(sent) = self.sent {
            request.peer.in_flight.borrow_mut().answered(sent, code);
        }
        if let Some(traffic) = self.traffic.as_ref().filter(|_| !code.is_none()) {
            traffic.refused(code, self.bytes);
        }
    }
}

/// Checks all batches. Returns the response with the errors found so far, and the valid batches grouped by owner.
/// The catalog may be outdated by then, as it may be when a call reaches another shard. The owners check again.
async fn check_batches<S: ShardSys>(
    services: &Services<S>,
    request: &Request,
    body: ProduceRequest,
) -> (ProduceResponse, ByOwner<ResultPosition, AppendItem>) {
    let shard = &services.shard;
    let catalog = &*shard.catalog();
    let view = shard.view(request.origin);
    let ProduceRequest { acks, topic_data, transactional_id, .. } = body;
    let mut lacks_transactional_id = false;
    let access = services.security.access(request);
    let may_use_id = OnceCell::new();
    let copied_id = OnceCell::new();
    let batch_count: usize = topic_data.iter().map(|topic| topic.partition_data.len()).sum();
    if batch_count > LIGHT_PARTITIONS_MAX || request.bytes() > LIGHT_BYTES_MAX {
        request.peer.flow.set_class(Class::Heavy);
    }
    let expected = batch_count.min(EXPECTED_BATCHES_MAX);
    let mut appends = ByOwner::new(expected.div_ceil(shard.sys.shards().into()));
    let produce = Produce { services, request, access, acks, batch_count, transactional_id, may_use_id, copied_id };
    let mut responses = Vec::with_capacity(topic_data.len());
    for TopicProduceData { name, topic_id, partition_data, .. } in topic_data {
        if !responses.is_empty() {
            shard.sys.pace_small_step().await;
        }
        let topic = if request.version >= VERSION_WITH_TOPIC_IDS {
            let topic = catalog.topic_by_id(topic_id).ok_or(ErrorCode::UNKNOWN_TOPIC_ID);
            topic.and_then(|topic| produce.access.topic(Operation::WRITE, &topic.image.name).map(|()| topic))
        } else {
            let known = || catalog.topic_by_name(&name).ok_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
            produce.access.topic(Operation::WRITE, &name).and_then(|()| known())
        };
        let traffic = topic.ok().map(|topic| shard.counters.traffic.of(topic.image.id));
        if let Some(traffic) = &traffic {
            traffic.add(|it| &it.produce_requests, partition_data.len() as u64);
        }
        let mut partition_responses = Vec::with_capacity(partition_data.len());
        let hash = OnceCell::new();
        let topic_hash = || {
            *hash.get_or_init(|| {
                BuildHasherDefault::<DefaultHasher>::new().hash_one((catalog.start.hash_key, topic_id, &*name))
            })
        };
        for PartitionProduceData { index, records, .. } in partition_data {
            let records = ProducedRecords::from(records.unwrap_or_default()).among(batch_count);
            let bytes = records.bytes().len();
            // A few compressed bytes can be as much work as a large batch.
            if bytes >= EXACT_RECEIVE_BYTES_MIN || (batch_count > 1 && records.is_compressed()) {
                shard.sys.pace().await;
            } else if batch_count > 1 {
                shard.sys.pace_small_step().await;
            }
            let traffic = traffic.clone();
            let sent = produce.note_arrival(&records, PartitionIndex(index), topic_hash);
            let follows = sent.is_some_and(|sent| sent.follows);
            let partition = partition_responses.len();
            let position = ResultPosition { topic: responses.len(), partition, index, bytes, traffic, sent };
            lacks_transactional_id |= produce.lacks_transactional_id(&records);
            partition_responses.push(match produce.check(topic, index, records) {
                // Kafka 3.9 accepts no records at all from old clients. Later versions of the request need a batch.
                Ok(None) => PartitionProduceResponse { index, base_offset: Offset(-1), ..Default::default() },
                Ok(Some(item)) => {
                    match appends.add(view.route(item.partition), position, AppendItem { follows, ..item }) {
                        Ok(()) => PartitionProduceResponse::default(),
                        Err(code) => partition_response(index, Err(AppendError::new(code, ""))),
                    }
                }
                Err(error) => {
                    position.note_result(request, error.code);
                    partition_response(index, Err(error))
                }
            });
        }
        responses.push(TopicProduceResponse { name, topic_id, partition_responses });
    }
    if lacks_transactional_id {
        // As in Kafka, one such batch refuses the whole request.
        appends = ByOwner::new(0);
        for answer in responses.iter_mut().flat_map(|topic| &mut topic.partition_responses) {
            let message = "records of a transaction come without a transactional id that the client may use";
            let error = AppendError::new(ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED, message);
            *answer = partition_response(answer.index, Err(error));
        }
    }
    (ProduceResponse { responses, ..Default::default() }, appends)
}

/// The fields of a request that apply to all its batches.
struct Produce<'a, S: ShardSys> {
    services: &'a Services<S>,
    request: &'a Request,
    access: Access<'a>,
    acks: i16,
    batch_count: usize,
    transactional_id: Option<KafkaString>,
    /// Whether the client may write with this id. Only transactional records trigger the check.
    may_use_id: OnceCell<bool>,
    /// Several batches share one copy of the id, which may be long.
    copied_id: OnceCell<KafkaString>,
}

impl<S: ShardSys> Produce<'_, S> {
    /// Runs the checks that need no partition state. Returns `None` if there are no records.
    fn check(
        &self,
        topic: Result<&Arc<Topic>, ErrorCode>,
        index: i32,
        records: ProducedRecords,
    ) -> Result<Option<AppendItem>, AppendError> {
        if topic.err() == Some(ErrorCode::TOPIC_AUTHORIZATION_FAILED) {
            return Err(AppendError::new(ErrorCode::TOPIC_AUTHORIZATION_FAILED, ""));
        }
        if !self.has_valid_acks() {
            return Err(AppendError::new(ErrorCode::INVALID_REQUIRED_ACKS, "acks must be -1, 0 or 1"));
        }
        let topic = topic.map_err(|code| AppendError::new(code, ""))?;
        let partition = PartitionKey { topic: topic.image.id, index: PartitionIndex(index) };
        self.check_topic(topic, partition)?;
        let Some(batch) = self.check_records(&topic.settings.append, records)? else { return Ok(None) };
        let verification = self.verification(&batch);
        let acks = if self.acks == -1 { Acks::All } else { Acks::Leader };
        let forces_refresh = self.services.failover.takes_forced_refresh(self.request, acks, &batch);
        Ok(Some(AppendItem { partition, batch, verification, acks, forces_refresh, follows: false }))
    }

    /// Adds a batch with sequences to those that the connection has in flight.
    fn note_arrival(
        &self,
        records: &ProducedRecords,
        index: PartitionIndex,
        topic_hash: impl Fn() -> u64,
    ) -> Option<SentBatch> {
        let header = records.batch_header().filter(|header| header.has_producer() && header.base_sequence().0 >= 0)?;
        let key = ProducerPartition { index, topic_hash: topic_hash(), producer: header.producer_id() };
        let sequences =
            Sequences { epoch: header.producer_epoch(), first: header.base_sequence(), last: header.last_sequence() };
        let mut in_flight = self.request.peer.in_flight.borrow_mut();
        in_flight.reserve(self.batch_count.min(EXPECTED_BATCHES_MAX));
        Some(in_flight.arrived(key, sequences, self.services.shard.sys.recent()))
    }

    fn has_valid_acks(&self) -> bool {
        (-1..=1).contains(&self.acks)
    }

    /// Whether the records are transactional and the request has no transactional id that the client may use. The error
    /// for invalid acks takes precedence.
    fn lacks_transactional_id(&self, records: &ProducedRecords) -> bool {
        if self.transactional_id.is_some() && !self.access.has_authorizer() {
            return false;
        }
        self.has_valid_acks()
            && records.batch_header().is_some_and(|header| header.attributes().is_transactional())
            && !self.may_use_id()
    }

    fn may_use_id(&self) -> bool {
        let may = |id: &KafkaString| self.access.transactional_id(Operation::WRITE, id).is_ok();
        *self.may_use_id.get_or_init(|| self.transactional_id.as_ref().is_some_and(may))
    }

    /// Checks that the client may write to the partition.
    fn check_topic(&self, topic: &Topic, partition: PartitionKey) -> Result<(), AppendError> {
        let name = &topic.image.name;
        if topic.image.partition(partition.index).is_none() {
            let message = format!("topic {name} has no partition {}", partition.index);
            return Err(AppendError::new(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, message));
        }
        if is_internal_topic(name) && self.request.client_id.as_deref() != Some(ADMIN_CLIENT) {
            let message = format!("{name} is written by the broker alone");
            return Err(AppendError::new(ErrorCode::INVALID_TOPIC_EXCEPTION, message));
        }
        Ok(())
    }

    /// Validates the records if that is quick. Otherwise a helper thread of the owner validates them, while they keep
    /// their position in the partition's queue.
    fn check_records(
        &self,
        rules: &Arc<AppendRules>,
        records: ProducedRecords,
    ) -> Result<Option<Incoming>, AppendError> {
        let version = self.request.version;
        if version <= VERSION_MAX_WITH_MESSAGES && records.batch_header().is_none() {
            if up::is_empty(records.bytes()) {
                return Ok(None);
            }
            return Ok(Some(if up::is_quick(records.bytes(), rules) {
                Incoming::Valid(validate_legacy_produce(&records, rules, self.services.shard.sys.recent_wall())?)
            } else {
                Incoming::Unopened(records, Arc::clone(rules), validate_legacy_produce)
            }));
        }
        if version > VERSION_MAX_WITH_MESSAGES
            && let Some(header) = records.header()
        {
            check_produce_version(header, version)?;
        }
        let sys = &self.services.shard.sys;
        let bytes_max =
            if records.is_compressed() { sys.inline_cost_max(CHECKED_BYTES_MAX) } else { CHECKED_BYTES_MAX };
        if records.bytes().len() <= bytes_max
            && let Some(checked) = validate_if_quick(&records, rules, sys.recent_wall())
        {
            return Ok(Some(Incoming::Valid(checked?)));
        }
        Ok(Some(Incoming::Unopened(records, Arc::clone(rules), validate_produce)))
    }

    /// The transaction that a batch belongs to, if it is transactional.
    fn verification(&self, batch: &Incoming) -> Option<TransactionVerification> {
        let transactional_id = self.transactional_id.as_deref()?;
        let header = batch.header().filter(|header| header.attributes().is_transactional())?;
        let copy = || KafkaString::copied(transactional_id);
        Some(TransactionVerification {
            // The first clone allocates.
            transactional_id: if self.batch_count == 1 { copy() } else { self.copied_id.get_or_init(copy).clone() },
            producer: header.producer_id(),
            epoch: header.producer_epoch(),
            adds: self.request.version >= VERSION_WITH_ADDING,
        })
    }
}

/// Translates errors of a transaction coordinator, which older clients do not know, so that they retry where that
/// helps.
fn known_to(version: i16, error: AppendError) -> AppendError {
    let code = match error.code {
        ErrorCode::NETWORK_EXCEPTION
        | ErrorCode::COORDINATOR_LOAD_IN_PROGRESS
        | ErrorCode::COORDINATOR_NOT_AVAILABLE
        | ErrorCode::NOT_COORDINATOR => ErrorCode::NOT_ENOUGH_REPLICAS,
        ErrorCode::CONCURRENT_TRANSACTIONS if version < VERSION_WITH_ADDING => ErrorCode::NOT_ENOUGH_REPLICAS,
        ErrorCode::TRANSACTION_ABORTABLE if version < VERSION_WITH_ABORTABLE => ErrorCode::INVALID_TXN_STATE,
        code => code,
    };
    AppendError { code, ..error }
}

/// The answer to a batch whose sequences are stored, but not among the last five batches of its producer.
///
/// Clients take DUPLICATE_SEQUENCE_NUMBER for success, and Kafka never sends it. Only the Java producer retries so
/// late. Others may give old sequences to new records and would lose them, as franz-go does after it purged a topic.
#[cold]
fn old_duplicate(request: &Request) -> AppendError {
    let code = if forced_refresh::is_java(&request.peer.software()) {
        ErrorCode::DUPLICATE_SEQUENCE_NUMBER
    } else {
        ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER
    };
    AppendError::new(code, "the producer has used these sequences before")
}

fn partition_response(index: i32, result: AppendResult) -> PartitionProduceResponse {
    match result {
        Ok(Appended { base_offset, log_append_time, log_start }) => PartitionProduceResponse {
            index,
            base_offset,
            log_append_time_ms: log_append_time,
            log_start_offset: log_start,
            ..Default::default()
        },
        Err(AppendError { code, message, record_errors }) => PartitionProduceResponse {
            index,
            error_code: code,
            base_offset: Offset(-1),
            log_append_time_ms: Timestamp::NONE,
            log_start_offset: Offset(-1),
            record_errors: record_errors
                .into_iter()
                .map(|fault| BatchIndexAndErrorMessage {
                    batch_index: fault.index,
                    batch_index_error_message: Some(fault.message.into()),
                })
                .collect(),
            error_message: (!message.is_empty()).then(|| message.into()),
            ..Default::default()
        },
    }
}
