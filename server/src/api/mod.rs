//! The handlers of requests. Each API key has a file, whose `serve` decodes the request, asks the owners of the data
//! and encodes the response.
//!
//! [`SERVED`] lists the APIs and versions that ApiVersions advertises and the broker accepts. A version is listed only
//! if every field of it works. As in Kafka, any other request closes the connection.

mod acls;
mod by_owner;
mod coordinator;
mod delegation_tokens;
mod forwarded;
mod k00_produce;
mod k01_down_conversion;
mod k01_fetch;
mod k01_records;
mod k01_response;
mod k01_routing;
mod k01_session;
mod k01_traffic;
mod k02_list_offsets;
mod k03_metadata;
mod k08_offset_commit;
mod k09_offset_fetch;
mod k10_find_coordinator;
mod k11_join_group;
mod k12_heartbeat;
mod k13_leave_group;
mod k14_sync_group;
mod k15_describe_groups;
mod k16_list_groups;
pub(crate) mod k17_sasl_handshake;
mod k18_api_versions;
mod k19_create_topics;
mod k20_delete_topics;
mod k21_delete_records;
mod k22_init_producer_id;
mod k23_offset_for_leader_epoch;
mod k24_add_partitions_to_txn;
mod k25_add_offsets_to_txn;
mod k26_end_txn;
mod k27_write_txn_markers;
mod k28_txn_offset_commit;
mod k29_describe_acls;
mod k30_create_acls;
mod k31_delete_acls;
mod k32_describe_configs;
mod k33_alter_configs;
mod k34_alter_replica_log_dirs;
mod k35_describe_log_dirs;
pub(crate) mod k36_sasl_authenticate;
mod k37_create_partitions;
mod k38_create_delegation_token;
mod k39_renew_delegation_token;
mod k40_expire_delegation_token;
mod k41_describe_delegation_token;
mod k42_delete_groups;
mod k43_elect_leaders;
mod k44_incremental_alter_configs;
mod k45_alter_partition_reassignments;
mod k46_list_partition_reassignments;
mod k47_offset_delete;
mod k48_describe_client_quotas;
mod k49_alter_client_quotas;
mod k50_describe_user_scram_credentials;
mod k51_alter_user_scram_credentials;
mod k55_describe_quorum;
mod k57_update_features;
mod k60_describe_cluster;
mod k61_describe_producers;
mod k64_unregister_broker;
mod k65_describe_transactions;
mod k66_list_transactions;
mod k68_consumer_group_heartbeat;
mod k69_consumer_group_describe;
mod k71_get_telemetry_subscriptions;
mod k72_push_telemetry;
mod k74_list_config_resources;
mod k75_describe_topic_partitions;
mod metadata_fields;
mod renewal;
mod telemetry;
mod transactions;

use std::collections::BTreeSet;
use std::future::Future;
use std::ops::RangeInclusive;
use std::pin::Pin;
use std::rc::Rc;

use bytes::Bytes;
use corelane_core::limits::{QUOTED_NAME_BYTES_MAX, REPEATS_ANSWERED_MAX, SERVED_BYTES_FREE, SERVED_PART_BYTES};
use corelane_core::protocol::messages::{RequestHeader, ResponseHeader};
use corelane_core::protocol::wire::{DecodeError, DecodeErrorKind, EncodeError, KafkaString, Reader, Writer};
use corelane_core::protocol::{ApiKey, ErrorCode, Message, Request as RequestMessage};

use crate::connection::Peer;
use crate::connection::responses::{Piece, Response};
use crate::quota::{self, Meter};
use crate::shard::calls::Origin;
use crate::shard::{Shard, ShardSys};

/// Makes [`SERVED`] and [`serve`] from one table: API, module of its handler, served versions.
///
/// The `mod` lines above stay outside of it because rustfmt does not see modules that a macro declares. The compiler
/// holds them against the table: a row without a module is an error, and a module without a row is dead code.
macro_rules! apis {
    ($($api:ident => $module:ident, $versions:expr;)*) => {
        /// The APIs that are served, and in which versions.
        pub const SERVED: &[(ApiKey, RangeInclusive<i16>)] = &[$((ApiKey::$api, $versions),)*];

        /// Runs the handler of a request. Each API has a future of its own, so one that waits takes the memory that its
        /// handler needs, not what the largest handler would.
        pub(crate) fn handle<S: ShardSys>(shard: Rc<Shard<S>>, request: Request) -> Serving<S> {
            let goes_on = forwarded::is_forwarded(request.key) && !forwarded::is_checked_here(request.key);
            if goes_on && shard.is_in_cluster() {
                return Box::pin(async move { response(forwarded::serve(&shard, &request).await, request) });
            }
            match request.key {
                $(ApiKey::$api => Box::pin(async move { response($module::serve(&shard, &request).await, request) }),)*
                other => unreachable!("{} was refused when its header was read", other.name()),
            }
        }
    };
}

// Where Kafka 4 dropped old versions (KIP-896), these ranges begin where those of Kafka 3.9 do.
apis! {
    Produce => k00_produce, 0..=13;
    Fetch => k01_fetch, 0..=18;
    ListOffsets => k02_list_offsets, 0..=11;
    Metadata => k03_metadata, 0..=13;
    OffsetCommit => k08_offset_commit, 1..=10;
    OffsetFetch => k09_offset_fetch, 1..=10;
    FindCoordinator => k10_find_coordinator, 0..=6;
    JoinGroup => k11_join_group, 0..=9;
    Heartbeat => k12_heartbeat, 0..=4;
    LeaveGroup => k13_leave_group, 0..=5;
    SyncGroup => k14_sync_group, 0..=5;
    DescribeGroups => k15_describe_groups, 0..=6;
    ListGroups => k16_list_groups, 0..=5;
    SaslHandshake => k17_sasl_handshake, 0..=1;
    ApiVersions => k18_api_versions, 0..=4;
    CreateTopics => k19_create_topics, 0..=7;
    DeleteTopics => k20_delete_topics, 0..=6;
    DeleteRecords => k21_delete_records, 0..=2;
    InitProducerId => k22_init_producer_id, 0..=5;
    OffsetForLeaderEpoch => k23_offset_for_leader_epoch, 0..=4;
    AddPartitionsToTxn => k24_add_partitions_to_txn, 0..=5;
    AddOffsetsToTxn => k25_add_offsets_to_txn, 0..=4;
    EndTxn => k26_end_txn, 0..=5;
    WriteTxnMarkers => k27_write_txn_markers, 1..=2;
    TxnOffsetCommit => k28_txn_offset_commit, 0..=5;
    DescribeAcls => k29_describe_acls, 0..=3;
    CreateAcls => k30_create_acls, 0..=3;
    DeleteAcls => k31_delete_acls, 0..=3;
    DescribeConfigs => k32_describe_configs, 0..=4;
    AlterConfigs => k33_alter_configs, 0..=2;
    AlterReplicaLogDirs => k34_alter_replica_log_dirs, 0..=2;
    DescribeLogDirs => k35_describe_log_dirs, 0..=5;
    SaslAuthenticate => k36_sasl_authenticate, 0..=2;
    CreatePartitions => k37_create_partitions, 0..=3;
    CreateDelegationToken => k38_create_delegation_token, 1..=3;
    RenewDelegationToken => k39_renew_delegation_token, 1..=2;
    ExpireDelegationToken => k40_expire_delegation_token, 1..=2;
    DescribeDelegationToken => k41_describe_delegation_token, 1..=3;
    DeleteGroups => k42_delete_groups, 0..=2;
    ElectLeaders => k43_elect_leaders, 0..=2;
    IncrementalAlterConfigs => k44_incremental_alter_configs, 0..=1;
    AlterPartitionReassignments => k45_alter_partition_reassignments, 0..=1;
    ListPartitionReassignments => k46_list_partition_reassignments, 0..=0;
    OffsetDelete => k47_offset_delete, 0..=0;
    DescribeClientQuotas => k48_describe_client_quotas, 0..=1;
    AlterClientQuotas => k49_alter_client_quotas, 0..=1;
    DescribeUserScramCredentials => k50_describe_user_scram_credentials, 0..=0;
    AlterUserScramCredentials => k51_alter_user_scram_credentials, 0..=0;
    DescribeQuorum => k55_describe_quorum, 0..=2;
    UpdateFeatures => k57_update_features, 0..=2;
    DescribeCluster => k60_describe_cluster, 0..=2;
    DescribeProducers => k61_describe_producers, 0..=0;
    UnregisterBroker => k64_unregister_broker, 0..=0;
    DescribeTransactions => k65_describe_transactions, 0..=0;
    ListTransactions => k66_list_transactions, 0..=2;
    ConsumerGroupHeartbeat => k68_consumer_group_heartbeat, 0..=1;
    ConsumerGroupDescribe => k69_consumer_group_describe, 0..=1;
    GetTelemetrySubscriptions => k71_get_telemetry_subscriptions, 0..=0;
    PushTelemetry => k72_push_telemetry, 0..=0;
    ListConfigResources => k74_list_config_resources, 0..=1;
    DescribeTopicPartitions => k75_describe_topic_partitions, 0..=0;
}

/// Serves one request.
pub(crate) fn serve<S: ShardSys>(shard: Rc<Shard<S>>, request: Request) -> Serving<S> {
    if shard.quotas.are_set() { quota::serve(shard, request) } else { handle(shard, request) }
}

/// The APIs that are served, and in which versions, here or by the controllers of a cluster.
fn served(is_in_cluster: bool) -> impl Iterator<Item = (ApiKey, RangeInclusive<i16>)> {
    let of_controllers = forwarded::OF_CONTROLLERS.into_iter().filter(move |_| is_in_cluster);
    SERVED.iter().cloned().chain(of_controllers.map(|key| (key, key.versions())))
}

/// A request with its header decoded.
pub(crate) struct Request {
    pub(crate) key: ApiKey,
    pub(crate) version: i16,
    pub(crate) correlation_id: i32,
    pub(crate) client_id: Option<KafkaString>,
    pub(crate) origin: Origin,
    /// The client. A long poll ends when it closes the connection.
    pub(crate) peer: Rc<Peer>,
    /// Counts what it costs, if there are quotas.
    pub(crate) meter: Option<Rc<Meter>>,
    body: Reader,
}

impl Request {
    /// Decodes the header of a frame.
    ///
    /// # Errors
    /// The reason why the connection must be closed: a request in an unknown format cannot get a response.
    pub(crate) fn parse(frame: Bytes, peer: &Rc<Peer>, is_in_cluster: bool) -> Result<Self, String> {
        let origin = peer.origin;
        let mut peek = Reader::new(frame.clone());
        let malformed = |error: DecodeError| format!("malformed request header: {error}");
        let number = peek.field("request_api_key").i16().map_err(malformed)?;
        let version = peek.field("request_api_version").i16().map_err(malformed)?;
        let correlation_id = peek.field("correlation_id").i32().map_err(malformed)?;
        let key = ApiKey::from_i16(number).ok_or_else(|| format!("unknown api key {number}"))?;
        let served = served(is_in_cluster)
            .find_map(|(served, versions)| (served == key).then_some(versions))
            .ok_or_else(|| format!("{} ({number}) is not served", key.name()))?;
        let refused = !served.contains(&version);
        if refused && key == ApiKey::ApiVersions {
            // Only this API responds to versions that are not served. It does not read their body.
            let body = Reader::new(Bytes::new());
            let peer = Rc::clone(peer);
            return Ok(Self { key, version, correlation_id, client_id: None, origin, peer, meter: None, body });
        }
        if refused {
            return Err(format!("{} version {version} is not served, only {served:?}", key.name()));
        }
        let mut body = Reader::new(frame);
        let header = RequestHeader::decode(&mut body, key.request_header_version(version)).map_err(malformed)?;
        let body = body.with_memory(SERVED_BYTES_FREE, SERVED_PART_BYTES);
        let (client_id, peer) = (header.client_id, Rc::clone(peer));
        Ok(Self { key, version, correlation_id, client_id, origin, peer, meter: None, body })
    }

    /// Bytes of the whole request.
    pub(crate) fn bytes(&self) -> usize {
        self.body.whole().len()
    }

    /// Whether this version is served. Only of ApiVersions others get here.
    pub(crate) fn is_served(&self) -> bool {
        SERVED.iter().any(|(served, versions)| *served == self.key && versions.contains(&self.version))
    }

    /// Decodes the body. Comes before everything else that a handler does, because it may end in
    /// [`ServeError::Memory`], and the request is then served again.
    fn decode<M: RequestMessage>(&self) -> Result<M, ServeError> {
        M::decode(&mut self.body.clone(), self.version).map_err(|error| match error.kind {
            DecodeErrorKind::OutOfMemory { .. } => match M::decoded_bytes(&self.body, self.version) {
                Ok(bytes) => ServeError::Memory { bytes, refuse: Self::refuse::<M> },
                Err(error) => ServeError::Decode(error),
            },
            _ => ServeError::Decode(error),
        })
    }

    /// The response that refuses the whole request; none if its API has no error code for that.
    fn refuse<M: RequestMessage>(&self) -> Option<Vec<Bytes>> {
        self.encode(self.version, &M::refusal(ErrorCode::INVALID_REQUEST)?).ok()?.into_frame().ok()
    }

    /// The request, to be served with so much memory.
    fn with_memory(self, bytes: usize) -> Self {
        Self { body: self.body.with_memory(bytes, SERVED_PART_BYTES), ..self }
    }

    /// Encodes the response.
    fn respond<F, M: Message>(&self, message: &M) -> Result<Response<F>, ServeError> {
        self.respond_in(self.version, message)
    }

    /// Encodes the response in a version that may differ from the request's.
    fn respond_in<F, M: Message>(&self, version: i16, message: &M) -> Result<Response<F>, ServeError> {
        let slices = self.encode(version, message)?.into_frame().map_err(ServeError::Encode)?;
        Ok(Response::Frame(slices.into_iter().map(Piece::Bytes).collect(), None))
    }

    /// Encodes header and body of the response. The result still has to become a frame.
    fn encode<M: Message>(&self, version: i16, message: &M) -> Result<Writer, ServeError> {
        let mut writer = Writer::frame();
        let header = ResponseHeader { correlation_id: self.correlation_id };
        header.encode(&mut writer, self.key.response_header_version(version)).map_err(ServeError::Encode)?;
        message.encode(&mut writer, version).map_err(ServeError::Encode)?;
        Ok(writer)
    }
}

/// Tells for each name in a request whether to answer it. Of names that come again, only the first are answered: a name has a
/// few bytes, and the answer about it may take thousands of times as many.
fn without_repeats<T: Ord>() -> impl FnMut(T) -> bool {
    let (mut seen, mut repeats) = (BTreeSet::new(), 0);
    move |name| {
        let is_new = seen.insert(name);
        repeats += usize::from(!is_new);
        is_new || repeats <= REPEATS_ANSWERED_MAX
    }
}

/// A topic's name for a message that stands at each of its partitions. A request may name a topic with 32 KB.
fn quoted(name: &str) -> &str {
    &name[..name.floor_char_boundary(QUOTED_NAME_BYTES_MAX)]
}

/// The names in a request that are answered.
fn answered<T: Clone + Ord>(names: Vec<T>) -> impl Iterator<Item = T> {
    let mut is_answered = without_repeats();
    names.into_iter().filter(move |name| is_answered(name.clone()))
}

/// The reason why there is no response, and the connection is closed.
#[derive(Debug)]
pub(crate) enum ServeError {
    /// The request is malformed, which is the client's fault.
    Decode(DecodeError),
    /// The response could not be encoded, which is the broker's fault.
    Encode(EncodeError),
    /// The request takes more memory than it may yet.
    Memory {
        bytes: usize,
        /// The response if it never gets as much.
        refuse: fn(&Request) -> Option<Vec<Bytes>>,
    },
}

/// A request that is not served before it has memory.
pub(crate) struct Postponed {
    request: Request,
    /// Bytes that it takes beside its frame.
    pub(crate) bytes: usize,
    refuse: fn(&Request) -> Option<Vec<Bytes>>,
}

impl Postponed {
    /// The request, to be served again with the memory that it wants.
    pub(crate) fn granted(self) -> Request {
        self.request.with_memory(self.bytes)
    }

    /// The response if nobody gets as much memory.
    pub(crate) fn refuse<F>(&self) -> Response<F> {
        let Request { key, version, client_id, body, .. } = &self.request;
        let (api, client) = (key.name(), client_id.as_deref().unwrap_or_default());
        let (bytes, needed) = (body.whole().len(), self.bytes);
        tracing::warn!(
            api,
            version,
            client,
            "a request of {bytes} bytes was refused, because it would take {needed} bytes of memory; \
             send it in parts, or raise socket.request.max.bytes"
        );
        match (self.refuse)(&self.request) {
            Some(slices) => Response::Frame(slices.into_iter().map(Piece::Bytes).collect(), None),
            None => Response::Close,
        }
    }
}

/// The isolation level of clients that read only committed transactions.
const READ_COMMITTED: i8 = 1;

type HandlerResult<S> = Result<Response<<S as crate::sys::Sys>::File>, ServeError>;

/// A request that is being served.
pub(crate) type Serving<S> = Pin<Box<dyn Future<Output = Response<<S as crate::sys::Sys>::File>>>>;

/// What the client gets: the response, or the end of the connection.
fn response<F>(answered: Result<Response<F>, ServeError>, request: Request) -> Response<F> {
    answered.unwrap_or_else(|error| {
        if let ServeError::Memory { bytes, refuse } = error {
            return Response::Postponed(Box::new(Postponed { request, bytes, refuse }));
        }
        let (api, version) = (request.key.name(), request.version);
        let client = request.client_id.as_deref().unwrap_or_default();
        match error {
            ServeError::Decode(error) => tracing::info!(api, version, client, %error, "malformed request"),
            ServeError::Encode(error) => tracing::error!(api, version, client, %error, "answer could not be encoded"),
            ServeError::Memory { .. } => unreachable!("is looked at above"),
        }
        Response::Close
    })
}
