//! Transactions whose coordinator and partitions are on different brokers.
//!
//! | who | asks | for |
//! | --- | --- | --- |
//! | the coordinator | the leader of a partition (WriteTxnMarkers) | the marker that ends the transaction there |
//! | the leader of a partition | the coordinator (AddPartitionsToTxn) | whether the partition takes part, or to have it take part |
//!
//! Both are asked again until they answer: the coordinator tries markers again by itself, and a producer gets an error after
//! which it sends its batch again. Asking twice changes nothing.

use std::collections::BTreeMap;
use std::io;
use std::rc::Rc;

use corelane_core::base::NodeId;
use corelane_core::coordinator::Claim;
use corelane_core::limits::CLAIM_RETRY_MS;
use corelane_core::protocol::messages::add_partitions_to_txn_request::{
    AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};
use corelane_core::protocol::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use corelane_core::protocol::messages::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, WriteTxnMarkersRequest, WriteTxnMarkersResponse,
};
use corelane_core::protocol::{ErrorCode, KafkaString, Request};
use corelane_core::transaction::{Mark, TRANSACTION_TOPIC_NAME, TopicPartition, TransactionCoordinator};

use super::Coordinator;
use super::transactions::marked;
use crate::shard::{Shard, ShardSys};
use crate::storage::PartitionKey;

impl<S: ShardSys> Coordinator<S, TransactionCoordinator> {
    /// Has another broker write the markers of partitions that it leads, and tells the machine of each.
    pub(super) async fn mark_elsewhere(self: Rc<Self>, leader: NodeId, mark: Mark) {
        let Some(shard) = self.shard.upgrade() else { return };
        let answered = shard.ask_broker(leader, &markers_request(&mark)).await;
        let response = answered.unwrap_or_else(|error| {
            tracing::debug!(%leader, %error, "markers were not written; trying again");
            WriteTxnMarkersResponse::default()
        });
        let results = marker_results(&response);
        self.note_marked(
            &mark.transactional_id,
            mark.partitions.into_iter().map(|partition| {
                let code = results.get(&(&*partition.topic, partition.index.0)).copied();
                let result = match code.unwrap_or(ErrorCode::REQUEST_TIMED_OUT) {
                    ErrorCode::NONE => Ok(()),
                    code => Err(code),
                };
                (partition, marked(result))
            }),
        );
    }
}

fn markers_request(mark: &Mark) -> WriteTxnMarkersRequest {
    let mut topics: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
    for partition in &mark.partitions {
        topics.entry(&partition.topic).or_default().push(partition.index.0);
    }
    let topics = topics
        .into_iter()
        .map(|(name, partition_indexes)| WritableTxnMarkerTopic { name: KafkaString::copied(name), partition_indexes });
    WriteTxnMarkersRequest {
        markers: vec![WritableTxnMarker {
            producer_id: mark.producer.id.0,
            producer_epoch: mark.producer.epoch.0,
            transaction_result: mark.committed,
            topics: topics.collect(),
            coordinator_epoch: mark.coordinator_epoch,
            transaction_version: i8::try_from(mark.version.level()).unwrap_or_default(),
        }],
    }
}

/// The error codes of an answer, by topic and partition.
fn marker_results(response: &WriteTxnMarkersResponse) -> BTreeMap<(&str, i32), ErrorCode> {
    let topics = response.markers.iter().flat_map(|marker| &marker.topics);
    let partitions = topics.flat_map(|topic| topic.partitions.iter().map(move |partition| (&*topic.name, partition)));
    partitions.map(|(name, partition)| ((name, partition.partition_index), partition.error_code)).collect()
}

impl<S: ShardSys> Shard<S> {
    /// Asks another broker.
    async fn ask_broker<R: Request>(&self, id: NodeId, request: &R) -> io::Result<R::Response> {
        let address = self.inter_broker_address(id)?;
        let client_id = format!("broker-{}", self.settings.config.node_id);
        let access = self.catalog().access.brokers.clone();
        self.peers.ask(&self.sys, &access, &client_id, id, address, request).await
    }

    /// The broker that leads a partition, if it is not this one.
    pub(super) fn other_leader(&self, key: PartitionKey) -> Option<NodeId> {
        if !self.is_in_cluster() {
            return None;
        }
        let leader = self.catalog().topic_by_id(key.topic)?.image.partition(key.index)?.leader?;
        (leader != self.settings.config.node_id).then_some(leader)
    }

    /// The broker that coordinates a transactional id, if it is not this one.
    pub(super) fn other_transaction_coordinator(&self, transactional_id: &str) -> Option<NodeId> {
        let (index, _) = self.transaction_coordinator(transactional_id)?;
        let topic = self.catalog().topic_by_name(TRANSACTION_TOPIC_NAME)?.image.id;
        self.other_leader(PartitionKey { topic, index })
    }

    /// Asks another broker whether a partition takes part in a transaction, or has it take part.
    pub(super) async fn claim_elsewhere(
        &self,
        coordinator: NodeId,
        claim: &Claim,
        partition: &TopicPartition,
    ) -> Result<(), ErrorCode> {
        let request = claim_request(claim, partition);
        let patience_ms = if claim.adds { self.catalog().broker.claim_patience_ms() } else { 0 };
        let give_up = self.sys.now().plus_ms(patience_ms);
        loop {
            let answered = self.ask_broker(coordinator, &request).await;
            let code = answered.as_ref().map_or_else(
                |error| {
                    tracing::debug!(%coordinator, %error, "the coordinator of a transaction does not answer");
                    ErrorCode::COORDINATOR_NOT_AVAILABLE
                },
                claim_result,
            );
            let retry_at = self.sys.now().plus_ms(CLAIM_RETRY_MS);
            match code {
                ErrorCode::NONE => return Ok(()),
                // The transaction before is being ended. Clients begin the next one at once.
                ErrorCode::CONCURRENT_TRANSACTIONS if retry_at <= give_up => self.sys.sleep_until(retry_at).await,
                code => return Err(code),
            }
        }
    }
}

fn claim_request(claim: &Claim, partition: &TopicPartition) -> AddPartitionsToTxnRequest {
    let topic = AddPartitionsToTxnTopic { name: partition.topic.clone(), partitions: vec![partition.index.0] };
    AddPartitionsToTxnRequest {
        transactions: vec![AddPartitionsToTxnTransaction {
            transactional_id: claim.transactional_id.clone(),
            producer_id: claim.producer.0,
            producer_epoch: claim.epoch.0,
            verify_only: !claim.adds,
            topics: vec![topic],
        }],
        ..Default::default()
    }
}

/// The answer on the only partition that was asked about.
fn claim_result(response: &AddPartitionsToTxnResponse) -> ErrorCode {
    if !response.error_code.is_none() {
        return response.error_code;
    }
    let topics = response.results_by_transaction.iter().flat_map(|transaction| &transaction.topic_results);
    let mut partitions = topics.flat_map(|topic| &topic.results_by_partition);
    partitions.next().map_or(ErrorCode::UNKNOWN_SERVER_ERROR, |partition| partition.partition_error_code)
}
