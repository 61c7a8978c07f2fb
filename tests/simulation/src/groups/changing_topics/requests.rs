//! The requests of this workload. Each is repeated until it succeeds, and an error that is not retriable panics.

use std::fmt::Debug;
use std::net::SocketAddr;

use corelane_core::base::{ProducerEpoch, ProducerId, Sequence, Timestamp, TopicId};
use corelane_core::metadata::ConfigResourceKind;
use corelane_core::protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use corelane_core::protocol::messages::create_partitions_request::CreatePartitionsTopic;
use corelane_core::protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use corelane_core::protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use corelane_core::protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use corelane_core::protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use corelane_core::protocol::messages::{
    AddPartitionsToTxnRequest, CreatePartitionsRequest, DeleteTopicsRequest, EndTxnRequest,
    IncrementalAlterConfigsRequest, InitProducerIdRequest, ListOffsetsRequest, OffsetCommitRequest, OffsetFetchRequest,
    ProduceRequest, ShareFetchRequest, ShareGroupHeartbeatRequest,
};
use corelane_core::protocol::{ErrorCode, KafkaString, Request};
use corelane_core::record::{BatchBuilder, BatchOptions};

use super::TOPIC;
use crate::cluster::{Script, produce_request};
use crate::controller::Controller;
use crate::groups::client::{Client, GROUP_KEY, TRANSACTION_KEY};
use crate::groups::share_consumer::fetch_topic;

/// A partition of the present topic.
#[derive(Clone)]
pub(super) struct Target {
    pub(super) script: Script,
    pub(super) topic_id: TopicId,
    pub(super) index: i32,
}

#[derive(Clone, Copy)]
enum Receiver<'a> {
    Coordinator(i8, &'a str),
    Leader(&'a Target),
}

impl Target {
    fn leader(&self) -> Option<SocketAddr> {
        Some(self.script.addresses()[self.script.leader((TOPIC, self.index))?])
    }

    fn produce_request(&self, options: BatchOptions) -> ProduceRequest {
        let mut builder = BatchBuilder::new(options);
        builder.append(Timestamp(1_750_000_000_000), None, Some(b"job"), &[]);
        let mut request = produce_request((TOPIC, self.index), builder.build().expect("is small").bytes().clone());
        request.topic_data[0].topic_id = self.topic_id;
        request
    }
}

pub(super) async fn grow(controller: &Controller, count: i32) {
    let topics = vec![CreatePartitionsTopic { name: TOPIC.into(), count, assignments: None }];
    let request = CreatePartitionsRequest { topics, timeout_ms: 10_000, validate_only: false };
    assert_eq!(controller.call(3, &request).await.results[0].error_code, ErrorCode::NONE);
    let is_grown = |topic_count: usize| i32::try_from(topic_count) == Ok(count);
    controller.until(|image| image.topic(TOPIC).is_some_and(|topic| is_grown(topic.partition_count()))).await;
}

pub(super) async fn delete(controller: &Controller) {
    let request = DeleteTopicsRequest { topic_names: vec![TOPIC.into()], timeout_ms: 10_000, ..Default::default() };
    assert_eq!(controller.call(5, &request).await.responses[0].error_code, ErrorCode::NONE);
    controller.until(|image| image.topic(TOPIC).is_none()).await;
}

pub(super) async fn start_at_earliest(controller: &Controller, group: &str) {
    let name = "share.auto.offset.reset".into();
    let configs = vec![AlterableConfig { name, value: Some("earliest".into()), ..Default::default() }];
    let resource_name = KafkaString::copied(group);
    let resources = vec![AlterConfigsResource { resource_type: ConfigResourceKind::GROUP.0, resource_name, configs }];
    let request = IncrementalAlterConfigsRequest { resources, validate_only: false };
    assert_eq!(controller.call(1, &request).await.responses[0].error_code, ErrorCode::NONE);
}

fn commit_request(group: &'static str, topic_id: TopicId, committed_offset: i64) -> OffsetCommitRequest {
    let partitions = vec![OffsetCommitRequestPartition { committed_offset, ..Default::default() }];
    let topics = vec![OffsetCommitRequestTopic { name: TOPIC.into(), topic_id, partitions }];
    OffsetCommitRequest { group_id: group.into(), generation_id_or_member_epoch: -1, topics, ..Default::default() }
}

impl Client {
    /// Repeats a request until `read` finds no error in its response, and a result.
    async fn insist<R: Request<Response: Debug>, T>(
        &mut self,
        receiver: Receiver<'_>,
        (version, request): (i16, &R),
        read: impl Fn(&R::Response) -> (ErrorCode, Option<T>),
    ) -> T {
        loop {
            let address = match receiver {
                Receiver::Coordinator(key_type, key) => self.coordinator(key_type, key).await,
                Receiver::Leader(target) => target.leader(),
            };
            let response = match address {
                Some(address) => self.call(address, version, request).await,
                None => None,
            };
            match response.as_ref().map(&read) {
                Some((ErrorCode::NONE, Some(result))) => return result,
                Some((code, _)) => assert!(code.is_none() || code.is_retriable(), "{} gets {response:?}", R::NAME),
                None => {}
            }
            self.wait_for(&format!("another answer to {} than {response:?}", R::NAME)).await;
        }
    }

    /// The group's offset in the first partition. The request has no topic id, as those of most clients.
    pub(super) async fn fetch_offset(&mut self, group: &'static str) -> Option<i64> {
        let topics = Some(vec![OffsetFetchRequestTopic { name: TOPIC.into(), partition_indexes: vec![0] }]);
        let request = OffsetFetchRequest { group_id: group.into(), topics, ..Default::default() };
        let fetched = self.insist(Receiver::Coordinator(GROUP_KEY, group), (7, &request), |response| {
            (response.error_code, response.topics.first().map(|topic| topic.partitions[0].committed_offset))
        });
        Some(fetched.await).filter(|offset| *offset >= 0)
    }

    pub(super) async fn commit_offset(&mut self, group: &'static str, offset: i64) {
        let request = commit_request(group, TopicId::ZERO, offset);
        self.insist(Receiver::Coordinator(GROUP_KEY, group), (8, &request), |response| {
            (response.topics[0].partitions[0].error_code, Some(()))
        })
        .await;
    }

    /// Tries it once.
    pub(super) async fn commit_by_id(&mut self, group: &'static str, topic_id: TopicId, offset: i64) {
        self.call_coordinator(group, 10, &commit_request(group, topic_id, offset)).await;
    }

    /// It names the topic by id. Later requests by name then find no earlier topic at this leader.
    pub(super) async fn produce_plain(&mut self, target: &Target) {
        self.produce(target, 13, &target.produce_request(BatchOptions::default())).await;
    }

    async fn produce(&mut self, target: &Target, version: i16, request: &ProduceRequest) -> i64 {
        self.insist(Receiver::Leader(target), (version, request), |response| {
            let partition = &response.responses[0].partition_responses[0];
            (partition.error_code, Some(partition.base_offset.0))
        })
        .await
    }

    /// Commits one record, and returns its offset. The client or the leader adds the partition (KIP-890).
    pub(super) async fn commit_transaction(&mut self, id: &'static str, target: &Target) -> i64 {
        let coordinator = Receiver::Coordinator(TRANSACTION_KEY, id);
        let transactional_id = Some(id.into());
        let init = InitProducerIdRequest { transactional_id, transaction_timeout_ms: 600_000, ..Default::default() };
        let (producer_id, producer_epoch): (ProducerId, ProducerEpoch) =
            self.insist(coordinator, (4, &init), |it| (it.error_code, Some((it.producer_id, it.producer_epoch)))).await;
        let adds_itself = self.random.chance(500);
        if adds_itself {
            let add = AddPartitionsToTxnRequest {
                v3_and_below_transactional_id: id.into(),
                v3_and_below_producer_id: producer_id.0,
                v3_and_below_producer_epoch: producer_epoch.0,
                v3_and_below_topics: vec![AddPartitionsToTxnTopic {
                    name: TOPIC.into(),
                    partitions: vec![target.index],
                }],
                ..Default::default()
            };
            self.insist(coordinator, (3, &add), |response| {
                (response.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code, Some(()))
            })
            .await;
        }
        let base_sequence = Sequence(0);
        let options =
            BatchOptions { producer_id, producer_epoch, base_sequence, transactional: true, ..Default::default() };
        let request = ProduceRequest { transactional_id: Some(id.into()), ..target.produce_request(options) };
        let offset = self.produce(target, if adds_itself { 11 } else { 12 }, &request).await;
        let end = EndTxnRequest {
            transactional_id: id.into(),
            producer_id: producer_id.0,
            producer_epoch: producer_epoch.0,
            committed: true,
        };
        self.insist(coordinator, (if adds_itself { 4 } else { 5 }, &end), |it| (it.error_code, Some(()))).await;
        offset
    }

    /// Waits until `read_committed` consumers get beyond an offset.
    pub(super) async fn await_stable(&mut self, target: &Target, offset: i64) {
        let partitions =
            vec![ListOffsetsPartition { partition_index: target.index, timestamp: -1, ..Default::default() }];
        let topics = vec![ListOffsetsTopic { name: TOPIC.into(), partitions }];
        let request = ListOffsetsRequest { replica_id: -1, isolation_level: 1, topics, ..Default::default() };
        self.insist(Receiver::Leader(target), (7, &request), |response| {
            let partition = &response.topics[0].partitions[0];
            (partition.error_code, (partition.offset.0 > offset).then_some(()))
        })
        .await;
    }

    /// Joins until the partition is assigned, which shows that its state exists.
    pub(super) async fn join_share_group(&mut self, group: &str, target: &Target) {
        let request = ShareGroupHeartbeatRequest {
            group_id: KafkaString::copied(group),
            member_id: "worker".into(),
            member_epoch: 0,
            rack_id: None,
            subscribed_topic_names: Some(vec![TOPIC.into()]),
        };
        self.insist(Receiver::Coordinator(GROUP_KEY, group), (1, &request), |response| {
            let mut topics = response.assignment.iter().flat_map(|assignment| &assignment.topic_partitions);
            let is_assigned = topics.any(|it| it.topic_id == target.topic_id && it.partitions.contains(&target.index));
            (response.error_code, is_assigned.then_some(()))
        })
        .await;
    }

    pub(super) async fn first_shared_offset(&mut self, group: &str, target: &Target) -> i64 {
        let request = ShareFetchRequest {
            group_id: Some(KafkaString::copied(group)),
            member_id: Some("worker".into()),
            max_wait_ms: 5_000,
            min_bytes: 1,
            max_records: 10,
            batch_size: 10,
            topics: vec![fetch_topic(target.topic_id, &[(target.index, Default::default())].into())],
            ..Default::default()
        };
        self.insist(Receiver::Leader(target), (2, &request), |response| {
            let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
            (response.error_code, partitions.flat_map(|it| &it.acquired_records).next().map(|it| it.first_offset))
        })
        .await
    }
}
