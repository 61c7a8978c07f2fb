//! Request headers, response frames, and the dispatch of all requests but Produce and Fetch.

use std::ops::RangeInclusive;

use bytes::Bytes;
use corelane_core::base::{LeaderEpoch, NodeId, Offset, PartitionIndex, ProducerEpoch, ProducerId, Uuid};
use corelane_core::protocol::messages::api_versions_response::ApiVersion;
use corelane_core::protocol::messages::create_topics_response::CreatableTopicResult;
use corelane_core::protocol::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use corelane_core::protocol::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use corelane_core::protocol::messages::{
    ApiVersionsResponse, CreateTopicsRequest, CreateTopicsResponse, HeartbeatResponse, InitProducerIdRequest,
    InitProducerIdResponse, ListOffsetsRequest, ListOffsetsResponse, MetadataRequest, MetadataResponse, RequestHeader,
    ResponseHeader,
};
use corelane_core::protocol::wire::{Reader, Writer};
use corelane_core::protocol::{ApiKey, ErrorCode, KafkaString, Message};

use super::connection::End;
use super::group::{leave_group, offset_commit, offset_fetch, sync_group};
use super::topics::{LEADER_EPOCH, Topics};

/// The advertised versions. Topics are known only by name, so versions that use topic ids are left out. Produce
/// versions before [`OLDEST_PRODUCE`] are refused, but listed for librdkafka: without them it compresses only with
/// Zstandard.
const LISTED: &[(ApiKey, RangeInclusive<i16>)] = &[
    (ApiKey::Produce, 0..=12),
    (ApiKey::Fetch, 4..=12),
    (ApiKey::ListOffsets, 1..=7),
    (ApiKey::Metadata, 0..=12),
    (ApiKey::OffsetCommit, 2..=9),
    (ApiKey::OffsetFetch, 1..=7),
    (ApiKey::FindCoordinator, 0..=4),
    (ApiKey::JoinGroup, 0..=9),
    (ApiKey::Heartbeat, 0..=4),
    (ApiKey::LeaveGroup, 0..=5),
    (ApiKey::SyncGroup, 0..=5),
    (ApiKey::ApiVersions, 0..=4),
    (ApiKey::CreateTopics, 0..=7),
    (ApiKey::InitProducerId, 0..=5),
];

/// The first version of Produce with record batches of format 2.
pub(super) const OLDEST_PRODUCE: i16 = 3;

/// The one broker there is.
pub(super) const NODE_ID: NodeId = NodeId(1);
const CLUSTER_ID: &str = "bare";
/// The first version of ListOffsets that returns a leader epoch.
const VERSION_WITH_LEADER_EPOCH: i16 = 4;
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;

/// The header fields that are needed to decode a request and encode its response.
#[derive(Clone, Copy)]
pub(super) struct RequestContext {
    pub(super) api: ApiKey,
    pub(super) version: i16,
    correlation_id: i32,
}

impl RequestContext {
    /// Reads a request header, and leaves `reader` at the start of the body.
    pub(super) fn read(reader: &mut Reader) -> Result<Self, End> {
        let mut ahead = reader.clone();
        let (key, version) = (ahead.i16().map_err(malformed)?, ahead.i16().map_err(malformed)?);
        let listed = LISTED.iter().find(|(api, _)| *api as i16 == key);
        let (api, versions) =
            listed.ok_or_else(|| End::Fault(format!("asks for API {key}, which is not served here")))?;
        let oldest = if *api == ApiKey::Produce { OLDEST_PRODUCE } else { *versions.start() };
        let served = oldest..=*versions.end();
        let header = RequestHeader::decode(reader, api.request_header_version(version)).map_err(malformed)?;
        let context = Self { api: *api, version, correlation_id: header.correlation_id };
        if !served.contains(&version) && *api != ApiKey::ApiVersions {
            return Err(End::Fault(format!("asks for {} in version {version}, not {served:?}", api.name())));
        }
        Ok(context)
    }

    /// Encodes the response frame.
    pub(super) fn answer<M: Message>(self, response: &M) -> Result<Vec<Bytes>, End> {
        let mut writer = Writer::frame();
        let header = ResponseHeader { correlation_id: self.correlation_id };
        let encoded = header
            .encode(&mut writer, self.api.response_header_version(self.version))
            .and_then(|()| response.encode(&mut writer, self.version))
            .and_then(|()| writer.into_frame());
        encoded.map_err(|error| End::Fault(format!("is owed an answer that cannot be written: {error}")))
    }
}

/// Reads the body of a request.
pub(super) fn decode<M: Message>(context: RequestContext, reader: &mut Reader) -> Result<M, End> {
    M::decode(reader, context.version).map_err(malformed)
}

fn malformed(error: impl std::fmt::Display) -> End {
    End::Fault(format!("sends a request that is none: {error}"))
}

/// The state for metadata, group and producer id requests.
pub(super) struct Cluster {
    /// The advertised host.
    pub(super) host: KafkaString,
    pub(super) port: i32,
    pub(super) next_producer_id: i64,
    /// The number of member ids generated so far.
    pub(super) members: u64,
}

impl Cluster {
    /// Serves everything but produce and fetch.
    pub(super) fn serve(
        &mut self,
        context: RequestContext,
        reader: &mut Reader,
        topics: &mut Topics,
    ) -> Result<Vec<Bytes>, End> {
        match context.api {
            ApiKey::Metadata => context.answer(&self.metadata(&decode(context, reader)?, context.version, topics)),
            ApiKey::ListOffsets => context.answer(&list_offsets(decode(context, reader)?, context.version, topics)),
            ApiKey::CreateTopics => context.answer(&create_topics(decode(context, reader)?, topics)),
            ApiKey::InitProducerId => context.answer(&self.init_producer_id(&decode(context, reader)?)),
            ApiKey::FindCoordinator => context.answer(&self.find_coordinator(decode(context, reader)?)),
            ApiKey::JoinGroup => context.answer(&self.join_group(decode(context, reader)?, context.version)),
            ApiKey::SyncGroup => context.answer(&sync_group(decode(context, reader)?)),
            ApiKey::Heartbeat => context.answer(&HeartbeatResponse::default()),
            ApiKey::LeaveGroup => context.answer(&leave_group(decode(context, reader)?)),
            ApiKey::OffsetFetch => context.answer(&offset_fetch(decode(context, reader)?)),
            ApiKey::OffsetCommit => context.answer(&offset_commit(decode(context, reader)?)),
            _ => api_versions(context),
        }
    }

    fn metadata(&self, request: &MetadataRequest, version: i16, topics: &mut Topics) -> MetadataResponse {
        // Version 0 has no null list. There, an empty list means all topics.
        let named = request.topics.as_ref().filter(|named| version > 0 || !named.is_empty());
        let found: Vec<(KafkaString, Result<usize, ErrorCode>)> = match named {
            Some(named) => {
                let names = named.iter().map(|topic| topic.name.clone().unwrap_or_default());
                names.map(|name| (name.clone(), topics.named(&name))).collect()
            }
            None => (0..topics.count())
                .filter_map(|number| topics.get(number).map(|topic| (topic.name.clone(), Ok(number))))
                .collect(),
        };
        let broker =
            MetadataResponseBroker { node_id: NODE_ID, host: self.host.clone(), port: self.port, ..Default::default() };
        MetadataResponse {
            brokers: vec![broker],
            cluster_id: Some(CLUSTER_ID.into()),
            controller_id: NODE_ID,
            topics: found.into_iter().map(|(name, number)| described(name, number, topics)).collect(),
            ..Default::default()
        }
    }

    /// Assigns producer ids. Sequence numbers are never checked.
    fn init_producer_id(&mut self, request: &InitProducerIdRequest) -> InitProducerIdResponse {
        if request.transactional_id.is_some() {
            let error_code = ErrorCode::UNSUPPORTED_VERSION;
            return InitProducerIdResponse { error_code, producer_epoch: ProducerEpoch(-1), ..Default::default() };
        }
        let producer_id = self.next_producer_id;
        self.next_producer_id += 1;
        InitProducerIdResponse { producer_id: ProducerId(producer_id), ..Default::default() }
    }
}

fn described(name: KafkaString, number: Result<usize, ErrorCode>, topics: &Topics) -> MetadataResponseTopic {
    let found = number.and_then(|number| {
        topics.get(number).map(|topic| (number, topic)).ok_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)
    });
    let (number, topic) = match found {
        Ok(found) => found,
        Err(code) => return MetadataResponseTopic { error_code: code, name: Some(name), ..Default::default() },
    };
    let partitions = (0_i32..).zip(&topic.partitions).map(|(partition_index, _)| MetadataResponsePartition {
        partition_index: PartitionIndex(partition_index),
        leader_id: NODE_ID,
        leader_epoch: LEADER_EPOCH,
        replica_nodes: vec![NODE_ID],
        isr_nodes: vec![NODE_ID],
        ..Default::default()
    });
    MetadataResponseTopic {
        name: Some(topic.name.clone()),
        // Zero would mean that the topic has no id.
        topic_id: Uuid((number as u128 + 1).to_be_bytes()),
        partitions: partitions.collect(),
        ..Default::default()
    }
}

fn list_offsets(request: ListOffsetsRequest, version: i16, topics: &mut Topics) -> ListOffsetsResponse {
    let mut answers = Vec::with_capacity(request.topics.len());
    for topic in request.topics {
        let number = topics.named(&topic.name);
        let partitions = topic.partitions.iter().map(|requested| {
            let partition = number.and_then(|number| topics.partition(number, requested.partition_index));
            let offset = partition.and_then(|partition| match requested.timestamp {
                LATEST => Ok(partition.next_offset()),
                EARLIEST => Ok(partition.first_offset()),
                _ => Err(ErrorCode::UNSUPPORTED_VERSION),
            });
            ListOffsetsPartitionResponse {
                partition_index: requested.partition_index,
                error_code: offset.err().unwrap_or_default(),
                offset: Offset(offset.unwrap_or(-1)),
                leader_epoch: if version >= VERSION_WITH_LEADER_EPOCH { LEADER_EPOCH } else { LeaderEpoch::NONE },
                ..Default::default()
            }
        });
        let partitions = partitions.collect();
        answers.push(ListOffsetsTopicResponse { name: topic.name, partitions });
    }
    ListOffsetsResponse { topics: answers, ..Default::default() }
}

fn create_topics(request: CreateTopicsRequest, topics: &mut Topics) -> CreateTopicsResponse {
    let answers = request.topics.into_iter().map(|topic| {
        let count = usize::try_from(topic.num_partitions).unwrap_or(1);
        let created = topics.create(&topic.name, count);
        CreatableTopicResult {
            name: topic.name,
            topic_id: created.map_or(Uuid::ZERO, |number| Uuid((number as u128 + 1).to_be_bytes())),
            error_code: created.err().unwrap_or_default(),
            num_partitions: topic.num_partitions,
            replication_factor: 1,
            ..Default::default()
        }
    });
    CreateTopicsResponse { topics: answers.collect(), ..Default::default() }
}

fn api_versions(context: RequestContext) -> Result<Vec<Bytes>, End> {
    let api_keys = LISTED.iter().map(|(api, versions)| ApiVersion {
        api_key: *api as i16,
        min_version: *versions.start(),
        max_version: *versions.end(),
    });
    let mut response = ApiVersionsResponse { api_keys: api_keys.collect(), ..Default::default() };
    if ApiKey::ApiVersions.versions().contains(&context.version) {
        return context.answer(&response);
    }
    // In version 0, which every client can read.
    response.error_code = ErrorCode::UNSUPPORTED_VERSION;
    RequestContext { version: 0, ..context }.answer(&response)
}
