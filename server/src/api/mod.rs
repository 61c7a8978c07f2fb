//! The request handlers. Each API key has a file, whose `serve` decodes the request, calls the owners of the data and
//! encodes the response.
//!
//! [`SERVED`] lists the APIs and versions that a broker listener advertises and accepts, and [`SERVED_BY_CONTROLLER`]
//! those of a controller listener. A version is listed only if every field of it works. As in Kafka, any other request
//! closes the connection.
//!
//! The handlers of administrative requests are in both tables. They also run on the control thread, where they must
//! not call a data shard.

mod acls;
mod audit;
mod by_owner;
mod controller_listener;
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
mod k32_queue_waits;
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
mod k44_disconnect;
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
mod k76_share_group_heartbeat;
mod k77_share_group_describe;
mod k78_response;
mod k78_share_fetch;
mod k79_share_acknowledge;
mod k88_streams_group_heartbeat;
mod k89_streams_group_describe;
mod k90_describe_share_group_offsets;
mod k91_alter_share_group_offsets;
mod k92_delete_share_group_offsets;
mod membership;
mod metadata_fields;
mod offset_topics;
mod peer_queries;
mod renewal;
mod share_requests;
mod share_state;
pub(crate) mod subject;
mod telemetry;
pub(crate) mod transactions;

use std::ops::RangeInclusive;
use std::rc::Rc;

use bytes::Bytes;
use corelane_core::protocol::messages::{
    AllocateProducerIdsRequest, AlterPartitionRequest, AssignReplicasToDirsRequest, BrokerHeartbeatRequest,
    BrokerRegistrationRequest, ControllerRegistrationRequest, DeleteShareGroupStateRequest,
    InitializeShareGroupStateRequest, ReadShareGroupStateRequest, ReadShareGroupStateSummaryRequest,
    WriteShareGroupStateRequest,
};
use corelane_core::protocol::{ApiError, ApiKey};

use self::controller_listener::{admission, k58_envelope, members, quorum};
pub(crate) use self::forwarded::goes_to_controllers;
use crate::request::peer::Peer;
use crate::request::response::{Response, Serving};
use crate::request::{HeaderError, Request, ServeError, response_or_close};
use crate::services::Services;
use crate::shard::{Shard, ShardSys};
use crate::sys::Class;

/// Makes a list of served APIs and the function that runs their handlers from one table: API, handler, served versions.
///
/// The `mod` lines above stay outside of it because rustfmt does not see modules that a macro declares. The compiler
/// holds them against the tables: a row without a module is an error, and a module without a row is dead code.
macro_rules! apis {
    ($(#[$doc:meta])* $served:ident, $handle:ident, is_controller = $is_controller:literal:
     $($api:ident => $handler:expr, $versions:expr;)*) => {
        $(#[$doc])*
        pub const $served: &[(ApiKey, RangeInclusive<i16>)] = &[$((ApiKey::$api, $versions),)*];

        /// Runs the handler of a request. Each API has its own future, so a waiting request takes only the memory of
        /// its own handler and not that of the largest. An instance has either the [cold](is_cold) handlers or the
        /// rest.
        pub(crate) fn $handle<S: ShardSys, const IS_COLD: bool>(services: Rc<Services<S>>, request: Request) -> Serving<S> {
            match request.key {
                $(ApiKey::$api if const { is_cold(ApiKey::$api, $is_controller) == IS_COLD } => {
                    Box::pin(async move {
                        let answered = $handler(&services, &request).await;
                        response_or_close(&services.shard.sys, answered, request).await
                    })
                })*
                _ if !IS_COLD => (services.cold.$handle)(services, request),
                other => unreachable!("{} was refused when its header was read", other.name()),
            }
        }
    };
}

// Where Kafka 4 dropped old versions (KIP-896), these ranges begin where those of Kafka 3.9 do.
apis! {
    /// The APIs that broker listeners serve, and in which versions.
    SERVED, handle_as_broker, is_controller = false:
    Produce => k00_produce::serve, 0..=13;
    Fetch => k01_fetch::serve, 0..=18;
    ListOffsets => k02_list_offsets::serve, 0..=11;
    Metadata => k03_metadata::serve, 0..=13;
    OffsetCommit => k08_offset_commit::serve, 1..=10;
    OffsetFetch => k09_offset_fetch::serve, 1..=10;
    FindCoordinator => k10_find_coordinator::serve, 0..=6;
    JoinGroup => k11_join_group::serve, 0..=9;
    Heartbeat => k12_heartbeat::serve, 0..=4;
    LeaveGroup => k13_leave_group::serve, 0..=5;
    SyncGroup => k14_sync_group::serve, 0..=5;
    DescribeGroups => k15_describe_groups::serve, 0..=6;
    ListGroups => k16_list_groups::serve, 0..=5;
    SaslHandshake => k17_sasl_handshake::serve, 0..=1;
    ApiVersions => k18_api_versions::serve, 0..=4;
    CreateTopics => k19_create_topics::serve, 0..=7;
    DeleteTopics => k20_delete_topics::serve, 0..=6;
    DeleteRecords => k21_delete_records::serve, 0..=2;
    InitProducerId => k22_init_producer_id::serve, 0..=5;
    OffsetForLeaderEpoch => k23_offset_for_leader_epoch::serve, 0..=4;
    AddPartitionsToTxn => k24_add_partitions_to_txn::serve, 0..=5;
    AddOffsetsToTxn => k25_add_offsets_to_txn::serve, 0..=4;
    EndTxn => k26_end_txn::serve, 0..=5;
    WriteTxnMarkers => k27_write_txn_markers::serve, 1..=2;
    TxnOffsetCommit => k28_txn_offset_commit::serve, 0..=5;
    DescribeAcls => k29_describe_acls::serve, 0..=3;
    CreateAcls => k30_create_acls::serve, 0..=3;
    DeleteAcls => k31_delete_acls::serve, 0..=3;
    DescribeConfigs => k32_describe_configs::serve, 0..=4;
    AlterConfigs => k33_alter_configs::serve, 0..=2;
    AlterReplicaLogDirs => k34_alter_replica_log_dirs::serve, 0..=2;
    DescribeLogDirs => k35_describe_log_dirs::serve, 0..=5;
    SaslAuthenticate => k36_sasl_authenticate::serve, 0..=2;
    CreatePartitions => k37_create_partitions::serve, 0..=3;
    CreateDelegationToken => k38_create_delegation_token::serve, 1..=3;
    RenewDelegationToken => k39_renew_delegation_token::serve, 1..=2;
    ExpireDelegationToken => k40_expire_delegation_token::serve, 1..=2;
    DescribeDelegationToken => k41_describe_delegation_token::serve, 1..=3;
    DeleteGroups => k42_delete_groups::serve, 0..=2;
    ElectLeaders => k43_elect_leaders::serve, 0..=2;
    IncrementalAlterConfigs => k44_incremental_alter_configs::serve, 0..=1;
    AlterPartitionReassignments => k45_alter_partition_reassignments::serve, 0..=1;
    ListPartitionReassignments => k46_list_partition_reassignments::serve, 0..=0;
    OffsetDelete => k47_offset_delete::serve, 0..=0;
    DescribeClientQuotas => k48_describe_client_quotas::serve, 0..=1;
    AlterClientQuotas => k49_alter_client_quotas::serve, 0..=1;
    DescribeUserScramCredentials => k50_describe_user_scram_credentials::serve, 0..=0;
    AlterUserScramCredentials => k51_alter_user_scram_credentials::serve, 0..=0;
    DescribeQuorum => k55_describe_quorum::serve, 0..=2;
    UpdateFeatures => k57_update_features::serve, 0..=2;
    DescribeCluster => k60_describe_cluster::serve, 0..=2;
    DescribeProducers => k61_describe_producers::serve, 0..=0;
    UnregisterBroker => k64_unregister_broker::serve, 0..=0;
    DescribeTransactions => k65_describe_transactions::serve, 0..=0;
    ListTransactions => k66_list_transactions::serve, 0..=2;
    ConsumerGroupHeartbeat => k68_consumer_group_heartbeat::serve, 0..=1;
    ConsumerGroupDescribe => k69_consumer_group_describe::serve, 0..=1;
    GetTelemetrySubscriptions => k71_get_telemetry_subscriptions::serve, 0..=0;
    PushTelemetry => k72_push_telemetry::serve, 0..=0;
    ListConfigResources => k74_list_config_resources::serve, 0..=1;
    DescribeTopicPartitions => k75_describe_topic_partitions::serve, 0..=0;
    ShareGroupHeartbeat => k76_share_group_heartbeat::serve, 1..=1;
    ShareGroupDescribe => k77_share_group_describe::serve, 1..=1;
    ShareFetch => k78_share_fetch::serve, 1..=2;
    ShareAcknowledge => k79_share_acknowledge::serve, 1..=2;
    InitializeShareGroupState => share_state::serve::<S, InitializeShareGroupStateRequest>, 0..=0;
    ReadShareGroupState => share_state::serve::<S, ReadShareGroupStateRequest>, 0..=0;
    WriteShareGroupState => share_state::serve::<S, WriteShareGroupStateRequest>, 0..=1;
    DeleteShareGroupState => share_state::serve::<S, DeleteShareGroupStateRequest>, 0..=0;
    ReadShareGroupStateSummary => share_state::serve::<S, ReadShareGroupStateSummaryRequest>, 0..=1;
    StreamsGroupHeartbeat => k88_streams_group_heartbeat::serve, 0..=1;
    StreamsGroupDescribe => k89_streams_group_describe::serve, 0..=1;
    DescribeShareGroupOffsets => k90_describe_share_group_offsets::serve, 0..=1;
    AlterShareGroupOffsets => k91_alter_share_group_offsets::serve, 0..=0;
    DeleteShareGroupOffsets => k92_delete_share_group_offsets::serve, 0..=0;
}

// A Fetch names the metadata log by its topic id, which versions before 13 lack.
apis! {
    /// The APIs that controller listeners serve, and in which versions.
    SERVED_BY_CONTROLLER, handle_as_controller, is_controller = true:
    Fetch => quorum::fetch, 13..=18;
    SaslHandshake => k17_sasl_handshake::serve, 0..=1;
    ApiVersions => k18_api_versions::serve, 0..=4;
    CreateTopics => k19_create_topics::serve, 0..=7;
    DeleteTopics => k20_delete_topics::serve, 0..=6;
    DescribeAcls => k29_describe_acls::serve, 0..=3;
    CreateAcls => k30_create_acls::serve, 0..=3;
    DeleteAcls => k31_delete_acls::serve, 0..=3;
    DescribeConfigs => k32_describe_configs::serve, 0..=4;
    AlterConfigs => k33_alter_configs::serve, 0..=2;
    SaslAuthenticate => k36_sasl_authenticate::serve, 0..=2;
    CreatePartitions => k37_create_partitions::serve, 0..=3;
    CreateDelegationToken => k38_create_delegation_token::serve, 1..=3;
    RenewDelegationToken => k39_renew_delegation_token::serve, 1..=2;
    ExpireDelegationToken => k40_expire_delegation_token::serve, 1..=2;
    ElectLeaders => k43_elect_leaders::serve, 0..=2;
    IncrementalAlterConfigs => k44_incremental_alter_configs::serve, 0..=1;
    AlterPartitionReassignments => k45_alter_partition_reassignments::serve, 0..=1;
    ListPartitionReassignments => k46_list_partition_reassignments::serve, 0..=0;
    AlterClientQuotas => k49_alter_client_quotas::serve, 0..=1;
    AlterUserScramCredentials => k51_alter_user_scram_credentials::serve, 0..=0;
    Vote => quorum::vote, 0..=2;
    BeginQuorumEpoch => quorum::begin_epoch, 0..=1;
    EndQuorumEpoch => quorum::end_epoch, 0..=1;
    DescribeQuorum => k55_describe_quorum::serve, 0..=2;
    AlterPartition => members::serve::<S, AlterPartitionRequest>, 2..=3;
    UpdateFeatures => k57_update_features::serve, 0..=2;
    Envelope => k58_envelope::serve, 0..=0;
    FetchSnapshot => quorum::fetch_snapshot, 0..=1;
    DescribeCluster => k60_describe_cluster::serve, 0..=2;
    BrokerRegistration => members::serve::<S, BrokerRegistrationRequest>, 0..=4;
    BrokerHeartbeat => members::serve::<S, BrokerHeartbeatRequest>, 0..=2;
    UnregisterBroker => k64_unregister_broker::serve, 0..=0;
    AllocateProducerIds => members::serve::<S, AllocateProducerIdsRequest>, 0..=0;
    ControllerRegistration => members::serve::<S, ControllerRegistrationRequest>, 0..=0;
    AssignReplicasToDirs => members::serve::<S, AssignReplicasToDirsRequest>, 0..=0;
    AddRaftVoter => quorum::add_voter, 0..=1;
    RemoveRaftVoter => quorum::remove_voter, 0..=0;
    UpdateRaftVoter => quorum::update_voter, 0..=0;
}

/// Whether a handler belongs to the [cold code](crate::node::ColdCode). An envelope can reach every handler.
const fn is_cold(key: ApiKey, is_controller: bool) -> bool {
    if is_controller {
        return !matches!(key, ApiKey::Envelope);
    }
    matches!(
        key,
        ApiKey::DescribeGroups
            | ApiKey::ListGroups
            | ApiKey::CreateTopics
            | ApiKey::DeleteTopics
            | ApiKey::DeleteRecords
            | ApiKey::DescribeAcls
            | ApiKey::CreateAcls
            | ApiKey::DeleteAcls
            | ApiKey::DescribeConfigs
            | ApiKey::AlterConfigs
            | ApiKey::AlterReplicaLogDirs
            | ApiKey::DescribeLogDirs
            | ApiKey::CreatePartitions
            | ApiKey::CreateDelegationToken
            | ApiKey::RenewDelegationToken
            | ApiKey::ExpireDelegationToken
            | ApiKey::DescribeDelegationToken
            | ApiKey::DeleteGroups
            | ApiKey::ElectLeaders
            | ApiKey::IncrementalAlterConfigs
            | ApiKey::AlterPartitionReassignments
            | ApiKey::ListPartitionReassignments
            | ApiKey::OffsetDelete
            | ApiKey::DescribeClientQuotas
            | ApiKey::AlterClientQuotas
            | ApiKey::DescribeUserScramCredentials
            | ApiKey::AlterUserScramCredentials
            | ApiKey::DescribeQuorum
            | ApiKey::UpdateFeatures
            | ApiKey::DescribeCluster
            | ApiKey::DescribeProducers
            | ApiKey::UnregisterBroker
            | ApiKey::DescribeTransactions
            | ApiKey::ListTransactions
            | ApiKey::ConsumerGroupDescribe
            | ApiKey::ListConfigResources
            | ApiKey::DescribeTopicPartitions
            | ApiKey::ShareGroupDescribe
            | ApiKey::StreamsGroupDescribe
            | ApiKey::DescribeShareGroupOffsets
            | ApiKey::AlterShareGroupOffsets
            | ApiKey::DeleteShareGroupOffsets
    )
}

/// Serves one request.
pub(crate) fn serve<S: ShardSys>(services: Rc<Services<S>>, request: Request) -> Serving<S> {
    match audit::describer(&services, &request) {
        Some(describe) => audit::serve(services, request, describe, meter),
        None => meter(services, request),
    }
}

fn meter<S: ShardSys>(services: Rc<Services<S>>, request: Request) -> Serving<S> {
    if !services.quotas.are_set() {
        return handle(services, request);
    }
    Rc::clone(&services.quotas).meter(request, |request| handle(services, request))
}

fn handle<S: ShardSys>(services: Rc<Services<S>>, request: Request) -> Serving<S> {
    if services.shard.is_control() {
        return admission::admit(services, request);
    }
    if is_cold(request.key, false) {
        request.peer.flow.set_class(Class::Background);
    }
    if goes_to_controllers(&services.shard, request.key)
        && let Some(error) = admission::size_error(&request, forwarded::bytes_max(&services.shard, &request))
    {
        return reject(services, request, error);
    }
    let goes_on = forwarded::is_forwarded(request.key) && !forwarded::is_checked_here(request.key);
    if forwarded::OF_CONTROLLERS.contains(&request.key) || (goes_on && services.shard.forwards_changes()) {
        return Box::pin(async move {
            match forwarded::serve(&services, &request).await {
                // Only the handler knows the type of the response.
                Err(ServeError::Abandoned(error)) => reject(services, request, *error).await,
                answered => response_or_close(&services.shard.sys, answered, request).await,
            }
        });
    }
    handle_as_broker::<S, false>(services, request)
}

/// Answers a request for the controllers with an error.
fn reject<S: ShardSys>(services: Rc<Services<S>>, request: Request, error: ApiError) -> Serving<S> {
    let request = request.rejected(error, services.shard.settings.request_bytes_max());
    handle_as_controller::<S, false>(services, request)
}

/// Decodes the header of a frame.
///
/// # Errors
/// The request is malformed or is not served, so the connection must be closed.
pub(crate) fn parse<S: ShardSys>(frame: Bytes, peer: &Rc<Peer>, shard: &Shard<S>) -> Result<Request, HeaderError> {
    Request::parse(frame, peer, &shard.response_budget, shard.settings.request_bytes_free, |key| {
        served_versions(shard, key)
    })
}

/// Whether the version of an ApiVersions request is served. Other APIs do not get past [`parse`] in other versions.
pub(crate) fn is_served(request: &Request) -> bool {
    SERVED.iter().any(|(served, versions)| *served == request.key && versions.contains(&request.version))
}

/// The APIs that the listeners of a thread serve, and in which versions. A broker of a cluster also offers those
/// that it only forwards.
fn served<S: ShardSys>(shard: &Shard<S>) -> impl Iterator<Item = (ApiKey, RangeInclusive<i16>)> {
    let own = if shard.is_control() { SERVED_BY_CONTROLLER } else { SERVED };
    let forwards = !shard.is_control() && shard.settings.config.takes_members();
    let of_controllers = forwarded::OF_CONTROLLERS.into_iter().filter(move |_| forwards);
    own.iter().cloned().chain(of_controllers.map(|key| (key, key.versions())))
}

fn served_versions<S: ShardSys>(shard: &Shard<S>, key: ApiKey) -> Option<RangeInclusive<i16>> {
    served(shard).find_map(|(served, versions)| (served == key).then_some(versions))
}

/// The isolation level of clients that read only committed transactions.
const READ_COMMITTED: i8 = 1;

type HandlerResult<S> = Result<Response<<S as crate::sys::Sys>::File>, ServeError>;
