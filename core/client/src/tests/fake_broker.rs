//! A small broker in memory, naive on purpose. It keeps batches in vectors and checks sequence numbers literally, so
//! that code independent of the client judges its retries.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::fake_group::FakeGroup;
use corelane_core::base::{LeaderEpoch, NodeId, Offset, PartitionIndex, ProducerId, Uuid};
use corelane_core::protocol::messages::api_versions_response::ApiVersion;
use corelane_core::protocol::messages::fetch_response::{FetchableTopicResponse, PartitionData};
use corelane_core::protocol::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use corelane_core::protocol::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use corelane_core::protocol::messages::produce_response::{
    LeaderIdAndEpoch, PartitionProduceResponse, TopicProduceResponse,
};
use corelane_core::protocol::messages::*;
use corelane_core::protocol::wire::{Reader, Writer};
use corelane_core::protocol::{ApiKey, ErrorCode, KafkaString, Message};
use corelane_core::record::Batch;

pub(super) const TOPIC: &str = "t";
pub(super) const TOPIC_UUID: Uuid = Uuid([7; 16]);
pub(super) const NODE: i32 = 1;

/// A fault to inject into the next request of an API.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    /// The connection ends before the request is read.
    LoseRequest,
    /// The connection ends after the request has taken effect.
    LoseAnswer,
    /// The request has no effect, and every partition in it gets this error.
    Refuse(ErrorCode),
    /// No answer ever comes.
    Hang,
}

#[derive(Default)]
pub(super) struct FakePartition {
    /// Metadata names a second node as its leader, which has the same address.
    pub(super) is_elsewhere: bool,
    pub(super) batches: Vec<Batch>,
    pub(super) start: i64,
    pub(super) end: i64,
    /// Next sequence of each producer, and the base offsets of its batches by first sequence.
    pub(super) sequences: BTreeMap<i64, (i32, BTreeMap<i32, i64>)>,
}

pub(super) struct FakeBroker {
    pub(super) partitions: Vec<FakePartition>,
    /// The highest version of ApiVersions that the broker accepts.
    pub(super) api_versions_max: i16,
    /// Overrides of the supported version ranges, by API key.
    pub(super) versions: BTreeMap<i16, (i16, i16)>,
    pub(super) faults: Vec<(ApiKey, Fault)>,
    pub(super) next_producer: i64,
    /// Requests read: API and version.
    pub(super) seen: Vec<(ApiKey, i16)>,
    /// The `max_wait_ms` of each Fetch.
    pub(super) fetch_waits: Vec<i32>,
    /// The number of Metadata responses before the topic exists.
    pub(super) topic_appears_after: usize,
    pub(super) is_deleted: bool,
    /// The leader that responses to producers name.
    pub(super) leader_hint: LeaderIdAndEpoch,
    pub(super) group: FakeGroup,
}

impl FakeBroker {
    pub(super) fn new(partitions: usize) -> Self {
        Self {
            partitions: (0..partitions).map(|_| FakePartition::default()).collect(),
            api_versions_max: 4,
            versions: BTreeMap::new(),
            faults: Vec::new(),
            next_producer: 1_000,
            seen: Vec::new(),
            fetch_waits: Vec::new(),
            topic_appears_after: 0,
            is_deleted: false,
            leader_hint: LeaderIdAndEpoch::default(),
            group: FakeGroup::default(),
        }
    }

    pub(super) fn fault(mut self, api: ApiKey, fault: Fault) -> Self {
        self.faults.push((api, fault));
        self
    }

    /// The response to a frame. `Err` closes the connection, and `Ok(None)` sends nothing.
    pub(super) fn serve(&mut self, frame: Bytes) -> Result<Option<Vec<u8>>, ()> {
        let mut reader = Reader::new(frame.clone());
        let key = i16::from_be_bytes([frame[0], frame[1]]);
        let version = i16::from_be_bytes([frame[2], frame[3]]);
        let api = ApiKey::from_i16(key).unwrap();
        let header = RequestHeader::decode(&mut reader, api.request_header_version(version)).unwrap();
        self.seen.push((api, version));
        let fault = self.faults.iter().position(|(of, _)| *of == api).map(|at| self.faults.remove(at).1);
        match fault {
            Some(Fault::LoseRequest) => return Err(()),
            Some(Fault::Hang) => return Ok(None),
            _ => {}
        }
        let injected_error = match fault {
            Some(Fault::Refuse(code)) => Some(code),
            _ => None,
        };
        let mut writer = Writer::frame();
        ResponseHeader { correlation_id: header.correlation_id }
            .encode(&mut writer, api.response_header_version(version))
            .unwrap();
        match api {
            ApiKey::ApiVersions if version > self.api_versions_max => {
                // A broker that does not know the version cannot read the body.
                reader.skip(reader.remaining()).unwrap();
                self.refuse_api_versions(&mut writer);
            }
            ApiKey::ApiVersions => {
                ApiVersionsRequest::decode(&mut reader, version).unwrap();
                self.api_versions().encode(&mut writer, version).unwrap();
            }
            ApiKey::Metadata => {
                let request = MetadataRequest::decode(&mut reader, version).unwrap();
                self.metadata(&request).encode(&mut writer, version).unwrap();
            }
            ApiKey::InitProducerId => {
                let request = InitProducerIdRequest::decode(&mut reader, version).unwrap();
                assert_eq!(request.transactional_id, None);
                self.next_producer += 1;
                let error_code = injected_error.unwrap_or_default();
                InitProducerIdResponse {
                    error_code,
                    producer_id: ProducerId(self.next_producer),
                    ..Default::default()
                }
                .encode(&mut writer, version)
                .unwrap();
            }
            ApiKey::Produce => {
                let request = ProduceRequest::decode(&mut reader, version).unwrap();
                let response = self.produce(&request, injected_error);
                if request.acks == 0 {
                    return Ok(None);
                }
                response.encode(&mut writer, version).unwrap();
            }
            ApiKey::ListOffsets => {
                let request = ListOffsetsRequest::decode(&mut reader, version).unwrap();
                self.list_offsets(&request).encode(&mut writer, version).unwrap();
            }
            ApiKey::Fetch => {
                let request = FetchRequest::decode(&mut reader, version).unwrap();
                self.fetch(&request, injected_error).encode(&mut writer, version).unwrap();
            }
            other if self.group.serve(other, version, &mut reader, &mut writer, injected_error) => {}
            other => panic!("{other:?} is not asked by the client"),
        }
        reader.finish().unwrap();
        if fault == Some(Fault::LoseAnswer) {
            return Err(());
        }
        let slices = writer.into_frame().unwrap();
        Ok(Some(slices.iter().flat_map(|slice| slice.to_vec()).collect()))
    }

    pub(super) fn refuse_api_versions(&self, writer: &mut Writer) {
        let only = ApiVersion { api_key: 18, min_version: 0, max_version: self.api_versions_max };
        let error_code = ErrorCode::UNSUPPORTED_VERSION;
        let response = ApiVersionsResponse { error_code, api_keys: vec![only], ..Default::default() };
        response.encode(writer, 0).unwrap();
    }

    pub(super) fn api_versions(&self) -> ApiVersionsResponse {
        let listed = |api: &ApiKey| {
            let range = api.versions();
            let (min, max) = self.versions.get(&(*api as i16)).copied().unwrap_or((*range.start(), *range.end()));
            ApiVersion { api_key: *api as i16, min_version: min, max_version: max }
        };
        ApiVersionsResponse { api_keys: ApiKey::ALL.iter().map(listed).collect(), ..Default::default() }
    }

    pub(super) fn metadata(&mut self, request: &MetadataRequest) -> MetadataResponse {
        let exists = self.topic_appears_after == 0 && !self.is_deleted;
        self.topic_appears_after = self.topic_appears_after.saturating_sub(1);
        let partition = |index: usize| MetadataResponsePartition {
            partition_index: PartitionIndex(i32::try_from(index).unwrap()),
            leader_id: NodeId(NODE + i32::from(self.partitions[index].is_elsewhere)),
            leader_epoch: LeaderEpoch(0),
            replica_nodes: vec![NodeId(NODE)],
            isr_nodes: vec![NodeId(NODE)],
            ..Default::default()
        };
        let topic = |name: KafkaString| {
            let is_known = exists && name == TOPIC;
            MetadataResponseTopic {
                error_code: if is_known { ErrorCode::NONE } else { ErrorCode::UNKNOWN_TOPIC_OR_PARTITION },
                name: Some(name),
                topic_id: if is_known { TOPIC_UUID } else { Uuid::ZERO },
                partitions: if is_known { (0..self.partitions.len()).map(partition).collect() } else { Vec::new() },
                ..Default::default()
            }
        };
        let broker = |id| MetadataResponseBroker {
            node_id: NodeId(id),
            host: "broker".into(),
            port: 9092,
            ..Default::default()
        };
        let last_node = NODE + i32::from(self.partitions.iter().any(|it| it.is_elsewhere));
        MetadataResponse {
            brokers: (NODE..=last_node).map(broker).collect(),
            controller_id: NodeId(NODE),
            topics: request.topics.iter().flatten().map(|wanted| topic(wanted.name.clone().unwrap())).collect(),
            ..Default::default()
        }
    }

    pub(super) fn partition(&mut self, index: i32) -> &mut FakePartition {
        &mut self.partitions[usize::try_from(index).unwrap()]
    }

    pub(super) fn produce(&mut self, request: &ProduceRequest, injected_error: Option<ErrorCode>) -> ProduceResponse {
        let mut responses = Vec::new();
        for topic in &request.topic_data {
            let is_known = topic.name == TOPIC || topic.topic_id == TOPIC_UUID;
            let mut answers = Vec::new();
            for data in &topic.partition_data {
                let (partition, records) = (self.partition(data.index), data.records.clone().unwrap());
                let outcome = match injected_error.or_else(|| (!is_known).then_some(ErrorCode::UNKNOWN_TOPIC_ID)) {
                    // A duplicate of a stored batch never gets a non-retriable error.
                    Some(code) if code.is_retriable() || !partition.is_known(records.clone()) => Err(code),
                    _ => partition.append(records),
                };
                answers.push(PartitionProduceResponse {
                    index: data.index,
                    error_code: outcome.err().unwrap_or_default(),
                    base_offset: Offset(outcome.unwrap_or(-1)),
                    current_leader: self.leader_hint.clone(),
                    ..Default::default()
                });
            }
            responses.push(TopicProduceResponse {
                name: topic.name.clone(),
                topic_id: topic.topic_id,
                partition_responses: answers,
            });
        }
        ProduceResponse { responses, ..Default::default() }
    }

    pub(super) fn list_offsets(&mut self, request: &ListOffsetsRequest) -> ListOffsetsResponse {
        let mut topics = Vec::new();
        for topic in &request.topics {
            let mut answers = Vec::new();
            for requested in &topic.partitions {
                let partition = self.partition(requested.partition_index);
                let offset = match requested.timestamp {
                    -1 => partition.end,
                    -2 => partition.start,
                    timestamp => partition.first_at(timestamp),
                };
                answers.push(ListOffsetsPartitionResponse {
                    partition_index: requested.partition_index,
                    offset: Offset(offset),
                    ..Default::default()
                });
            }
            topics.push(ListOffsetsTopicResponse { name: topic.name.clone(), partitions: answers });
        }
        ListOffsetsResponse { topics, ..Default::default() }
    }

    pub(super) fn fetch(&mut self, request: &FetchRequest, injected_error: Option<ErrorCode>) -> FetchResponse {
        self.fetch_waits.push(request.max_wait_ms);
        let mut responses = Vec::new();
        for topic in &request.topics {
            let mut answers = Vec::new();
            for requested in &topic.partitions {
                let max_bytes = usize::try_from(requested.partition_max_bytes).unwrap();
                let is_deleted = self.is_deleted;
                let partition = self.partition(requested.partition);
                let in_range = (partition.start..=partition.end).contains(&requested.fetch_offset);
                let code = match injected_error {
                    Some(code) => code,
                    None if is_deleted => ErrorCode::UNKNOWN_TOPIC_ID,
                    None if in_range => ErrorCode::NONE,
                    None => ErrorCode::OFFSET_OUT_OF_RANGE,
                };
                let records =
                    if code.is_none() { partition.read(requested.fetch_offset, max_bytes) } else { Vec::new() };
                answers.push(PartitionData {
                    partition_index: PartitionIndex(requested.partition),
                    error_code: code,
                    high_watermark: Offset(partition.end),
                    last_stable_offset: Offset(partition.end),
                    log_start_offset: Offset(partition.start),
                    records: Some(records.into()),
                    aborted_transactions: None,
                    ..Default::default()
                });
            }
            responses.push(FetchableTopicResponse {
                topic: topic.topic.clone(),
                topic_id: topic.topic_id,
                partitions: answers,
            });
        }
        FetchResponse { responses, ..Default::default() }
    }
}

impl FakePartition {
    pub(super) fn append(&mut self, records: Bytes) -> Result<i64, ErrorCode> {
        let mut run = records;
        let batch = Batch::split_from(&mut run).unwrap();
        assert!(run.is_empty(), "one batch in a request");
        assert!(batch.is_crc_valid());
        let header = *batch.header();
        assert_eq!((header.base_offset(), header.leader_epoch()), (Offset(0), LeaderEpoch::NONE));
        let count = header.record_count();
        if header.producer_id().0 >= 0 {
            let first = header.base_sequence().0;
            // As in Kafka, an unknown producer may begin with any sequence number.
            let (next, known) = self.sequences.entry(header.producer_id().0).or_insert((first, BTreeMap::new()));
            if let Some(base) = known.get(&first) {
                return Ok(*base);
            }
            if first != *next {
                return Err(ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER);
            }
            *next += count;
            known.insert(first, self.end);
        }
        let base = self.end;
        self.batches.push(batch.stamped(Offset(base), LeaderEpoch(0)));
        self.end += i64::from(count);
        Ok(base)
    }

    pub(super) fn is_known(&self, mut records: Bytes) -> bool {
        let header = *Batch::split_from(&mut records).unwrap().header();
        let known = self.sequences.get(&header.producer_id().0);
        known.is_some_and(|(_, known)| known.contains_key(&header.base_sequence().0))
    }

    /// Whole batches from the one that holds `offset`, then a part of the next, as a broker may truncate it.
    pub(super) fn read(&self, offset: i64, max_bytes: usize) -> Vec<u8> {
        let mut out = Vec::new();
        for batch in self.batches.iter().filter(|batch| batch.header().last_offset().0 >= offset) {
            out.extend_from_slice(batch.bytes());
            if out.len() > max_bytes {
                out.truncate(max_bytes.max(self.first_len(offset)));
                break;
            }
        }
        out
    }

    pub(super) fn first_len(&self, offset: i64) -> usize {
        let first = self.batches.iter().find(|batch| batch.header().last_offset().0 >= offset);
        first.map_or(0, |batch| batch.bytes().len())
    }

    pub(super) fn records(&self) -> Vec<(i64, i64, Vec<u8>)> {
        let mut out = Vec::new();
        for batch in &self.batches {
            let opened = batch.open(1 << 30).unwrap();
            for record in batch.records(&opened).map(Result::unwrap) {
                out.push((
                    batch.header().base_offset().0 + i64::from(record.offset_delta),
                    batch.header().base_timestamp().0 + record.timestamp_delta_ms,
                    record.value.unwrap().to_vec(),
                ));
            }
        }
        out
    }

    pub(super) fn first_at(&self, timestamp: i64) -> i64 {
        self.records().iter().find(|record| record.1 >= timestamp).map_or(-1, |record| record.0)
    }
}
