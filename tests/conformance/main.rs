//! Checks every API version that ApiVersions advertises: a valid request gets a response in that version, with the same
//! meaning as Apache Kafka's.

mod administration;
mod consumer_groups;
mod groups;
mod k00_produce;
mod k01_fetch;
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
mod k17_sasl_handshake;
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
mod k36_sasl_authenticate;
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
mod k74_list_config_resources;
mod k75_describe_topic_partitions;
mod security;
mod share_fetch;
mod share_groups;
mod share_state;
mod streams_groups;
mod transactions;

use std::collections::BTreeMap;

use bytes::Bytes;
use corelane_core::base::{PartitionIndex, Timestamp, Uuid};
use corelane_core::protocol::messages::{
    ApiVersionsRequest, CreateTopicsRequest, FetchRequest, ProduceRequest, create_topics_request, fetch_request,
    fetch_response, produce_request,
};
use corelane_core::protocol::wire::KafkaString;
use corelane_core::protocol::{ApiKey, ErrorCode};
use corelane_core::record::legacy::MessageSet;
use corelane_core::record::{Batch, BatchBuilder, BatchOptions};
use corelane_hostile::world::{Clients, with_broker};
use corelane_server::SERVED;
use corelane_simulation::client::Link;

/// About when the simulation's wall clock begins.
const WALL_MS: i64 = 1_750_000_000_000;
/// Kafka's value for authorized operations that were not requested.
const NO_OPERATIONS: i32 = i32::MIN;
/// All operations on a topic: read, write, create, delete, alter, describe, describe configs and alter configs.
const TOPIC_OPERATIONS: i32 = 0b1101_1111_1000;
/// All operations on a cluster.
const CLUSTER_OPERATIONS: i32 = 0b1_1111_1010_0000;

/// Asks the broker for everything that it advertises.
#[test]
fn every_advertised_version_answers_as_it_should() {
    for shards in [1, 2] {
        with_broker(3, shards, |clients| async move {
            let advertised = advertised(&clients).await;
            // These two need an admin plane. tests/monitoring covers them with real clients.
            let telemetry = [ApiKey::GetTelemetrySubscriptions, ApiKey::PushTelemetry];
            let covered = SERVED.iter().filter(|(key, _)| !telemetry.contains(key));
            let covered: BTreeMap<i16, (i16, i16)> =
                covered.map(|(key, range)| (*key as i16, (*range.start(), *range.end()))).collect();
            assert_eq!(advertised, covered, "what is advertised and what is tested here");
            for (key, (min, max)) in advertised {
                let key = ApiKey::from_i16(key).expect("is known");
                for version in min..=max {
                    let link = clients.honest().await;
                    let finished = clients.within_ms(10_000, check_version(&clients, key, version, link)).await;
                    assert!(finished.is_some(), "{} {version} is not answered", key.name());
                }
            }
        });
    }
}

async fn advertised(clients: &Clients) -> BTreeMap<i16, (i16, i16)> {
    let answer = clients.honest().await.call(0, &ApiVersionsRequest::default()).await.expect("is answered");
    assert_eq!(answer.error_code, ErrorCode::NONE);
    answer.api_keys.iter().map(|api| (api.api_key, (api.min_version, api.max_version))).collect()
}

/// Runs the test of one API in one version.
async fn check_version(clients: &Clients, key: ApiKey, version: i16, mut link: Link) {
    let link = &mut link;
    match key {
        ApiKey::Produce => k00_produce::produce(version, link).await,
        ApiKey::Fetch => k01_fetch::fetch(version, link).await,
        ApiKey::ListOffsets if version == 0 => k02_list_offsets::list_segments(link).await,
        ApiKey::ListOffsets => k02_list_offsets::list_offsets(version, link).await,
        ApiKey::Metadata => k03_metadata::metadata(version, link).await,
        ApiKey::ApiVersions => k18_api_versions::api_versions(version, link, &advertised(clients).await).await,
        ApiKey::CreateTopics => k19_create_topics::create_topics(version, link).await,
        ApiKey::DeleteTopics => k20_delete_topics::delete_topics(version, link).await,
        ApiKey::InitProducerId => {
            k22_init_producer_id::idempotent(version, link).await;
            k22_init_producer_id::transactional(version, link).await;
        }
        ApiKey::AddPartitionsToTxn => k24_add_partitions_to_txn::add_partitions(version, link).await,
        ApiKey::AddOffsetsToTxn => k25_add_offsets_to_txn::add_offsets(version, link).await,
        ApiKey::EndTxn => k26_end_txn::end_txn(version, link).await,
        ApiKey::WriteTxnMarkers => k27_write_txn_markers::write_txn_markers(version, link).await,
        ApiKey::TxnOffsetCommit => k28_txn_offset_commit::txn_offset_commit(version, link).await,
        ApiKey::DescribeTransactions => k65_describe_transactions::describe_transactions(version, link).await,
        ApiKey::ListTransactions => k66_list_transactions::list_transactions(version, link).await,
        ApiKey::OffsetForLeaderEpoch => k23_offset_for_leader_epoch::offset_for_leader_epoch(version, link).await,
        ApiKey::DescribeConfigs => k32_describe_configs::describe_configs(version, link).await,
        ApiKey::CreatePartitions => k37_create_partitions::create_partitions(version, link).await,
        ApiKey::DescribeCluster => k60_describe_cluster::describe_cluster(version, link).await,
        ApiKey::DescribeTopicPartitions => {
            k75_describe_topic_partitions::describe_topic_partitions(version, link).await
        }
        ApiKey::DeleteRecords => k21_delete_records::delete_records(version, link).await,
        ApiKey::AlterConfigs => k33_alter_configs::alter_configs(version, link).await,
        ApiKey::IncrementalAlterConfigs => {
            k44_incremental_alter_configs::incremental_alter_configs(version, link).await
        }
        ApiKey::AlterReplicaLogDirs => k34_alter_replica_log_dirs::alter_replica_log_dirs(version, link).await,
        ApiKey::DescribeLogDirs => k35_describe_log_dirs::describe_log_dirs(version, link).await,
        ApiKey::ElectLeaders => k43_elect_leaders::elect_leaders(version, link).await,
        ApiKey::AlterPartitionReassignments => {
            k45_alter_partition_reassignments::alter_partition_reassignments(version, link).await
        }
        ApiKey::ListPartitionReassignments => {
            k46_list_partition_reassignments::list_partition_reassignments(version, link).await
        }
        ApiKey::DescribeClientQuotas => k48_describe_client_quotas::describe_client_quotas(version, link).await,
        ApiKey::AlterClientQuotas => k49_alter_client_quotas::alter_client_quotas(version, link).await,
        ApiKey::DescribeAcls => k29_describe_acls::describe_acls(version, link).await,
        ApiKey::CreateAcls => k30_create_acls::create_acls(version, link).await,
        ApiKey::DeleteAcls => k31_delete_acls::delete_acls(version, link).await,
        ApiKey::DescribeQuorum => k55_describe_quorum::describe_quorum(version, link).await,
        ApiKey::UpdateFeatures => k57_update_features::update_features(version, link).await,
        ApiKey::DescribeProducers => k61_describe_producers::describe_producers(version, link).await,
        ApiKey::UnregisterBroker => k64_unregister_broker::unregister_broker(version, link).await,
        ApiKey::ListConfigResources => k74_list_config_resources::list_config_resources(version, link).await,
        ApiKey::InitializeShareGroupState
        | ApiKey::ReadShareGroupState
        | ApiKey::WriteShareGroupState
        | ApiKey::DeleteShareGroupState
        | ApiKey::ReadShareGroupStateSummary => share_state::life_of_a_share_partition(key, version, link).await,
        ApiKey::FindCoordinator => k10_find_coordinator::find_coordinator(version, link).await,
        ApiKey::JoinGroup => k11_join_group::join_group(version, link).await,
        ApiKey::SyncGroup => k14_sync_group::sync_group(version, link).await,
        ApiKey::Heartbeat => k12_heartbeat::heartbeat(version, link).await,
        ApiKey::LeaveGroup => k13_leave_group::leave_group(version, link).await,
        ApiKey::OffsetCommit => k08_offset_commit::offset_commit(version, link).await,
        ApiKey::OffsetFetch => k09_offset_fetch::offset_fetch(version, link).await,
        ApiKey::DescribeGroups => k15_describe_groups::describe_groups(version, link).await,
        ApiKey::ListGroups => k16_list_groups::list_groups(version, link).await,
        ApiKey::DeleteGroups => k42_delete_groups::delete_groups(version, link).await,
        ApiKey::OffsetDelete => k47_offset_delete::offset_delete(version, link).await,
        ApiKey::StreamsGroupHeartbeat => streams_groups::heartbeat(version, link).await,
        ApiKey::StreamsGroupDescribe => streams_groups::describe(version, link).await,
        ApiKey::ShareGroupHeartbeat => share_groups::heartbeat(version, link).await,
        ApiKey::ShareGroupDescribe => share_groups::describe(version, link).await,
        ApiKey::ShareFetch | ApiKey::ShareAcknowledge => {
            share_fetch::a_released_record_comes_again(key, version, link).await
        }
        ApiKey::DescribeShareGroupOffsets => share_groups::describe_offsets(version, link).await,
        ApiKey::AlterShareGroupOffsets => share_groups::alter_offsets(version, link).await,
        ApiKey::DeleteShareGroupOffsets => share_groups::delete_offsets(version, link).await,
        ApiKey::ConsumerGroupHeartbeat => k68_consumer_group_heartbeat::heartbeat(version, link).await,
        ApiKey::ConsumerGroupDescribe => k69_consumer_group_describe::describe(version, link).await,
        ApiKey::SaslHandshake => k17_sasl_handshake::sasl_handshake(version, link).await,
        ApiKey::SaslAuthenticate => k36_sasl_authenticate::sasl_authenticate(version, link).await,
        ApiKey::CreateDelegationToken => k38_create_delegation_token::create_delegation_token(version, link).await,
        ApiKey::RenewDelegationToken => k39_renew_delegation_token::renew_delegation_token(version, link).await,
        ApiKey::ExpireDelegationToken => k40_expire_delegation_token::expire_delegation_token(version, link).await,
        ApiKey::DescribeDelegationToken => {
            k41_describe_delegation_token::describe_delegation_token(version, link).await
        }
        ApiKey::DescribeUserScramCredentials => {
            k50_describe_user_scram_credentials::describe_user_scram_credentials(version, link).await
        }
        ApiKey::AlterUserScramCredentials => {
            k51_alter_user_scram_credentials::alter_user_scram_credentials(version, link).await
        }
        other => panic!("{} is advertised and nothing here asks for it", other.name()),
    }
}

fn text(text: &str) -> KafkaString {
    text.to_owned().into()
}

struct Topic {
    name: String,
    id: Uuid,
}

async fn create(link: &mut Link, name: String, partitions: i32) -> Topic {
    let request = CreateTopicsRequest { topics: vec![wanted_topic(&name, partitions)], ..Default::default() };
    let answer = link.call(7, &request).await.expect("is answered");
    assert_eq!(answer.topics[0].error_code, ErrorCode::NONE, "{name}: {:?}", answer.topics[0].error_message);
    assert_ne!(answer.topics[0].topic_id, Uuid::ZERO);
    Topic { name, id: answer.topics[0].topic_id }
}

fn wanted_topic(name: &str, partitions: i32) -> create_topics_request::CreatableTopic {
    let config = ("max.message.bytes", "1000000");
    create_topics_request::CreatableTopic {
        name: text(name),
        num_partitions: partitions,
        replication_factor: 1,
        configs: vec![create_topics_request::CreatableTopicConfig {
            name: config.0.into(),
            value: Some(config.1.into()),
        }],
        ..Default::default()
    }
}

/// Three records, a second apart.
fn batch(value: &str) -> Bytes {
    let mut builder = BatchBuilder::new(BatchOptions::default());
    for number in 0..3 {
        builder.append(Timestamp(WALL_MS + number * 1_000), Some(b"key"), Some(value.as_bytes()), &[]);
    }
    builder.build().expect("can be built").bytes().clone()
}

fn produce_request(version: i16, topic: &Topic, index: i32, records: Bytes, acks: i16) -> ProduceRequest {
    let by_id = version >= 13;
    ProduceRequest {
        acks,
        timeout_ms: 5_000,
        topic_data: vec![produce_request::TopicProduceData {
            name: if by_id { "".into() } else { text(&topic.name) },
            topic_id: if by_id { topic.id } else { Uuid::ZERO },
            partition_data: vec![produce_request::PartitionProduceData { index, records: Some(records) }],
        }],
        ..Default::default()
    }
}

/// Appends a batch with the newest version, and returns its base offset.
async fn append(link: &mut Link, topic: &Topic, index: i32, value: &str) -> i64 {
    let answer = link.call(13, &produce_request(13, topic, index, batch(value), -1)).await.expect("is answered");
    let part = &answer.responses[0].partition_responses[0];
    assert_eq!(part.error_code, ErrorCode::NONE);
    part.base_offset.0
}

fn fetch_request(version: i16, topic: &Topic, index: i32, offset: i64) -> FetchRequest {
    let by_id = version >= 13;
    let partition = fetch_request::FetchPartition {
        partition: index,
        fetch_offset: offset,
        partition_max_bytes: 1024 * 1024,
        ..Default::default()
    };
    FetchRequest {
        max_wait_ms: 50,
        min_bytes: 1,
        topics: vec![fetch_request::FetchTopic {
            topic: if by_id { "".into() } else { text(&topic.name) },
            topic_id: if by_id { topic.id } else { Uuid::ZERO },
            partitions: vec![partition],
        }],
        ..Default::default()
    }
}

/// The only partition of an answer to a fetch in a version.
async fn fetch_one(
    link: &mut Link,
    version: i16,
    topic: &Topic,
    index: i32,
    offset: i64,
) -> fetch_response::PartitionData {
    let answer = link.call(version, &fetch_request(version, topic, index, offset)).await.expect("is answered");
    assert_eq!((answer.error_code, answer.responses.len()), (ErrorCode::NONE, 1));
    let found = &answer.responses[0];
    if version >= 13 {
        assert_eq!(found.topic_id, topic.id);
    } else {
        assert_eq!(*found.topic, *topic.name);
    }
    assert_eq!(found.partitions.len(), 1);
    assert_eq!(found.partitions[0].partition_index, PartitionIndex(index));
    found.partitions[0].clone()
}

/// Values of the records of the first batch that a version of Fetch has read back, with its base offset.
fn read_back(version: i16, records: Option<Bytes>) -> (i64, Vec<String>) {
    let mut run = records.expect("records");
    if version <= 3 {
        let messages: Vec<_> = MessageSet::new(&run).map(|message| message.expect("a whole message")).collect();
        assert!(messages.iter().all(|message| message.magic == u8::from(version >= 2) && message.key == Some(b"key")));
        let values =
            messages.iter().take(3).map(|message| String::from_utf8(message.value.unwrap_or_default().to_vec()));
        return (messages[0].offset.0, values.map(|value| value.expect("text")).collect());
    }
    let batch = Batch::split_from(&mut run).expect("a whole batch");
    assert!(batch.is_crc_valid());
    let opened = batch.open(1 << 20).expect("opens");
    let values = batch.records(&opened).map(|record| {
        let value = record.expect("a record").value.expect("has a value");
        String::from_utf8(value.to_vec()).expect("text")
    });
    (batch.header().base_offset().0, values.collect())
}
