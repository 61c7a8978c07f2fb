//! Transactions whose coordinator and partitions are on different brokers.
//!
//! | sender | receiver | purpose |
//! | --- | --- | --- |
//! | the coordinator | the leader of a partition (WriteTxnMarkers) | the marker that ends the transaction there |
//! | the leader of a partition | the coordinator (AddPartitionsToTxn) | verifies that the partition is in the transaction, or adds it |
//!
//! Both requests are idempotent, and are retried until they succeed. The coordinator retries markers itself. A failed
//! verification gives the producer an error, and it sends its batch again.

use std::collections::BTreeMap;
use std::rc::Rc;

use corelane_coordinators::coordinator::TransactionVerification;
use corelane_coordinators::transaction::{
    MarkerRequest, TRANSACTION_TOPIC_NAME, TopicPartition, TransactionCoordinator,
};
use corelane_core::base::{NodeId, ProducerId};
use corelane_core::compact::CompactSort;
use corelane_core::limits::VERIFICATION_RETRY_MS;
use corelane_core::protocol::messages::add_partitions_to_txn_request::{
    AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};
use corelane_core::protocol::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use corelane_core::protocol::messages::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, WriteTxnMarkersRequest, WriteTxnMarkersResponse,
};
use corelane_core::protocol::{ErrorCode, KafkaString};

use super::transactions::marked;
use super::{Coordination, Coordinator};
use crate::inter_node::peer_queue::Replicas;
use crate::inter_node::peers::Merge;
use crate::shard::ShardSys;
use crate::storage::PartitionKey;

impl<S: ShardSys> Coordinator<S, TransactionCoordinator> {
    /// Sends markers to the broker that leads their partitions, and reports each result to the machine.
    pub(super) async fn mark_elsewhere(self: Rc<Self>, leader: NodeId, replicas: Replicas, mark: MarkerRequest) {
        let Some(coordination) = self.coordination.upgrade() else { return };
        let request = markers_request(&self.sys, &mark).await;
        if !self.is_serving() {
            return;
        }
        let send =
            |request| coordination.shard.call_broker(&coordination.marker_peers, leader, replicas.clone(), request);
        let mut answered = send(request).await;
        // The leader refuses a marker that could be a late one. The answer shows that this one is not.
        let is_refused = |(_, code)| code == ErrorCode::NOT_LEADER_OR_FOLLOWER;
        if answered.as_ref().is_ok_and(|response| marker_results(response, mark.producer.id).all(is_refused)) {
            let request = markers_request(&self.sys, &mark).await;
            if !self.is_serving() {
                return;
            }
            answered = send(request).await;
        }
        let response = answered.unwrap_or_else(|error| {
            tracing::debug!(%leader, %error, "markers were not written; trying again");
            Rc::default()
        });
        let mut results = BTreeMap::new();
        for (partition, code) in marker_results(&response, mark.producer.id) {
            results.insert(partition, code);
            self.sys.pace_small_step().await;
        }
        let mut all = mark.partitions.into_iter().map(|partition| {
            let code = results.get(&(&*partition.topic, partition.index.0)).copied();
            let result = match code.unwrap_or(ErrorCode::REQUEST_TIMED_OUT) {
                ErrorCode::NONE => Ok(()),
                code => Err(code),
            };
            (partition, marked(result))
        });
        self.note_marked(&mark.transactional_id, &mut all).await;
    }
}

async fn markers_request(sys: &impl ShardSys, mark: &MarkerRequest) -> WriteTxnMarkersRequest {
    let mut topics: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
    for partition in &mark.partitions {
        topics.entry(&partition.topic).or_default().push(partition.index.0);
        sys.pace_small_step().await;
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

impl Merge for WriteTxnMarkersRequest {
    /// Merges only markers of different producers, because the response identifies a marker by its producer alone.
    fn merge(&mut self, other: &Self) -> bool {
        let is_here = |new: &WritableTxnMarker| self.markers.iter().any(|marker| marker.producer_id == new.producer_id);
        let fits = !other.markers.iter().any(is_here);
        if fits {
            self.markers.extend_from_slice(&other.markers);
        }
        fits
    }
}

/// The error codes for the markers of one producer, by topic and partition.
fn marker_results(
    response: &WriteTxnMarkersResponse,
    producer: ProducerId,
) -> impl Iterator<Item = ((&str, i32), ErrorCode)> {
    let markers = response.markers.iter().filter(move |marker| marker.producer_id == producer.0);
    let topics = markers.flat_map(|marker| &marker.topics);
    let partitions = topics.flat_map(|topic| topic.partitions.iter().map(move |partition| (&*topic.name, partition)));
    partitions.map(|(name, partition)| ((name, partition.partition_index), partition.error_code))
}

impl<S: ShardSys> Coordination<S> {
    /// As [`other_leader`](crate::shard::Shard::other_leader), for the partition that coordinates a transactional id.
    pub(super) fn other_transaction_coordinator(&self, transactional_id: &str) -> Option<(NodeId, Replicas)> {
        let (index, _) = self.transaction_coordinator(transactional_id)?;
        let topic = self.shard.catalog().topic_by_name(TRANSACTION_TOPIC_NAME)?.image.id;
        self.shard.other_leader(PartitionKey { topic, index })
    }

    /// Asks the coordinator on another broker to verify or add a partition.
    pub(super) async fn verify_elsewhere(
        &self,
        (coordinator, replicas): (NodeId, Replicas),
        verification: &TransactionVerification,
        partition: &TopicPartition,
    ) -> Result<(), ErrorCode> {
        // A verification is answered from memory. An addition is written to the coordinator's log first.
        let replicas = if verification.adds { replicas } else { Replicas::new() };
        let wait_ms_max = if verification.adds { self.shard.catalog().broker.add_partition_timeout_ms() } else { 0 };
        let give_up = self.shard.sys.now().plus_ms(wait_ms_max);
        loop {
            let answered = self
                .shard
                .call_broker(
                    &self.verification_peers,
                    coordinator,
                    replicas.clone(),
                    verification_request(verification, partition),
                )
                .await;
            let code = answered.as_ref().map_or_else(
                |error| {
                    tracing::debug!(%coordinator, %error, "the coordinator of a transaction does not answer");
                    ErrorCode::COORDINATOR_NOT_AVAILABLE
                },
                |response| verification_result(response, verification, partition),
            );
            let retry_at = self.shard.sys.now().plus_ms(VERIFICATION_RETRY_MS);
            match code {
                ErrorCode::NONE => return Ok(()),
                // The previous transaction is still completing. Clients begin the next one at once.
                ErrorCode::CONCURRENT_TRANSACTIONS if retry_at <= give_up => self.shard.sys.sleep_until(retry_at).await,
                code => return Err(code),
            }
        }
    }
}

fn verification_request(
    verification: &TransactionVerification,
    partition: &TopicPartition,
) -> AddPartitionsToTxnRequest {
    let topic = AddPartitionsToTxnTopic { name: partition.topic.clone(), partitions: vec![partition.index.0] };
    AddPartitionsToTxnRequest {
        transactions: vec![AddPartitionsToTxnTransaction {
            transactional_id: verification.transactional_id.clone(),
            producer_id: verification.producer.0,
            producer_epoch: verification.epoch.0,
            verify_only: !verification.adds,
            topics: vec![topic],
        }],
        ..Default::default()
    }
}

impl Merge for AddPartitionsToTxnRequest {
    /// A request may name each transactional id once, and each topic once under it.
    fn merge(&mut self, other: &Self) -> bool {
        let [new] = other.transactions.as_slice() else { unreachable!("a claim is about one transaction") };
        let Some(known) = self.transactions.iter_mut().find(|it| it.transactional_id == new.transactional_id) else {
            self.transactions.push(new.clone());
            return true;
        };
        let merge_key = |it: &AddPartitionsToTxnTransaction| (it.producer_id, it.producer_epoch, it.verify_only);
        if merge_key(known) != merge_key(new) {
            return false;
        }
        for topic in &new.topics {
            match known.topics.iter_mut().find(|known| known.name == topic.name) {
                Some(known) => {
                    known.partitions.extend(&topic.partitions);
                    known.partitions.compact_sort();
                    known.partitions.dedup();
                }
                None => known.topics.push(topic.clone()),
            }
        }
        true
    }
}

/// Extracts the result of one verification from a merged response.
fn verification_result(
    response: &AddPartitionsToTxnResponse,
    verification: &TransactionVerification,
    partition: &TopicPartition,
) -> ErrorCode {
    match response.error_code {
        ErrorCode::NONE => {}
        // The right that is missing is this broker's, not the producer's. Kafka hides it in the same way.
        ErrorCode::CLUSTER_AUTHORIZATION_FAILED => return ErrorCode::INVALID_TXN_STATE,
        error => return error,
    }
    let transactions =
        response.results_by_transaction.iter().filter(|it| it.transactional_id == verification.transactional_id);
    let topics = transactions.flat_map(|it| &it.topic_results).filter(|topic| topic.name == partition.topic);
    let mut partitions = topics.flat_map(|topic| &topic.results_by_partition);
    match partitions.find(|it| it.partition_index == partition.index.0).map(|it| it.partition_error_code) {
        // The coordinator does not know another partition of the same request yet. The producer tries again.
        Some(ErrorCode::OPERATION_NOT_ATTEMPTED) => ErrorCode::COORDINATOR_NOT_AVAILABLE,
        code => code.unwrap_or(ErrorCode::UNKNOWN_SERVER_ERROR),
    }
}
