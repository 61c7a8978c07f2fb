//! AddPartitionsToTxn: adds partitions to transactions.
//!
//! Up to version 3, clients send it before they write. Later versions are for brokers: a partition leader sends it on
//! behalf of its producers (KIP-890).

use std::collections::{BTreeMap, BTreeSet};

use corelane_coordinators::coordinator::TransactionVerification;
use corelane_coordinators::transaction::TopicPartition;
use corelane_core::base::{NodeId, PartitionIndex, ProducerEpoch, ProducerId};
use corelane_core::metadata::is_internal_topic;
use corelane_core::protocol::messages::add_partitions_to_txn_request::{
    AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};
use corelane_core::protocol::messages::add_partitions_to_txn_response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnResult, AddPartitionsToTxnTopicResult,
};
use corelane_core::protocol::messages::{AddPartitionsToTxnRequest, AddPartitionsToTxnResponse};
use corelane_core::protocol::{ErrorCode, KafkaString};
use corelane_core::security::acl::Operation;

use super::coordinator::{has_partition, pace};
use super::{HandlerResult, transactions};
use crate::request::Request;
use crate::services::Services;
use crate::shard::ShardSys;
use crate::task_sync::each_paced;

/// First version whose clients know PRODUCER_FENCED.
const VERSION_WITH_FENCE: i16 = 2;
/// The client ids of our brokers and of Kafka's, without the node id at their end.
const BROKER_CLIENT_IDS: [&str; 2] = ["broker-", "AddPartitionsManager-client-"];

pub(super) async fn serve<S: ShardSys>(services: &Services<S>, request: &Request) -> HandlerResult<S> {
    let sys = &services.shard.sys;
    let (body, in_order) = request.decode_in_order::<AddPartitionsToTxnRequest>(sys).await?;
    let access = services.security.access(request);
    let mut response = AddPartitionsToTxnResponse::default();
    if request.version >= transactions::VERSION_OF_BROKERS {
        // These need no order: the producer's epoch fences a late addition, and the leader's guard a late verification.
        drop(in_order);
        let answered = body.transactions.into_iter().map(|transaction| serve_leader(services, request, transaction));
        match access.cluster(Operation::CLUSTER_ACTION) {
            Ok(()) => response.results_by_transaction = each_paced(sys, answered).await,
            Err(code) => response.error_code = code,
        }
        return request.respond_wide(sys, response).await;
    }
    let id = body.v3_and_below_transactional_id;
    let allowed = access.transactional_id(Operation::WRITE, &id);
    let authorize = |name: &str| {
        allowed?;
        // As in Kafka, internal topics take part in transactions on behalf of their coordinators only.
        if is_internal_topic(name) {
            Err(ErrorCode::TOPIC_AUTHORIZATION_FAILED)
        } else {
            access.topic(Operation::WRITE, name)
        }
    };
    let (mut results, partitions) = check(services, request, body.v3_and_below_topics, &authorize).await;
    drop(in_order);
    if let Some(partitions) = partitions.filter(|_| allowed.is_ok()) {
        let producer = transactions::producer(body.v3_and_below_producer_id, body.v3_and_below_producer_epoch);
        let code = transactions::add(services, request, id, producer, partitions).await;
        for result in results.iter_mut().flat_map(|topic| &mut topic.results_by_partition) {
            result.partition_error_code = transactions::known_fence(code, request.version, VERSION_WITH_FENCE);
        }
    }
    response.results_by_topic_v3_and_below = results;
    request.respond_wide(sys, response).await
}

/// Verifies or adds the partitions of one transaction for their leader.
async fn serve_leader<S: ShardSys>(
    services: &Services<S>,
    request: &Request,
    body: AddPartitionsToTxnTransaction,
) -> AddPartitionsToTxnResult {
    let sys = &services.shard.sys;
    let is_in_doubt = doubts_leader(services, request, &body.topics).await;
    let allowed = if is_in_doubt && services.shard.current_catalog().await.is_none() {
        Err(ErrorCode::COORDINATOR_NOT_AVAILABLE)
    } else {
        Ok(())
    };
    let (mut topic_results, partitions) = check(services, request, body.topics, &|_| allowed).await;
    let verification = TransactionVerification {
        transactional_id: body.transactional_id.clone(),
        producer: ProducerId(body.producer_id),
        epoch: ProducerEpoch(body.producer_epoch),
        adds: !body.verify_only,
    };
    if let Some(partitions) = partitions {
        // Each verification hashes the transactional id, so a repeated partition is verified only once.
        let verifications =
            partitions.iter().map(|it| services.coordination.verify_here(verification.clone(), it.clone()));
        let mut errors = BTreeMap::new();
        for (partition, answer) in partitions.iter().zip(each_paced(sys, verifications).await) {
            pace(sys, request).await;
            errors.extend(answer.err().map(|code| ((&*partition.topic, partition.index.0), code)));
        }
        for topic in &mut topic_results {
            for result in &mut topic.results_by_partition {
                pace(sys, request).await;
                let error = errors.get(&(&*topic.name, result.partition_index));
                result.partition_error_code = error.copied().unwrap_or(ErrorCode::NONE);
            }
        }
    }
    AddPartitionsToTxnResult { transactional_id: body.transactional_id, topic_results }
}

/// Whether the sender is a broker that does not lead these partitions, as far as this node knows. It may lead a new
/// topic of the same name, and the marker would then go to the deleted one.
async fn doubts_leader<S: ShardSys>(
    services: &Services<S>,
    request: &Request,
    topics: &[AddPartitionsToTxnTopic],
) -> bool {
    let client_id = request.client_id.as_deref().unwrap_or_default();
    let sender = BROKER_CLIENT_IDS.iter().find_map(|prefix| client_id.strip_prefix(prefix)?.parse().ok().map(NodeId));
    let catalog = services.shard.newest_catalog();
    for topic in topics.iter().filter(|_| sender.is_some()) {
        let known = catalog.image.topic(&topic.name);
        for index in &topic.partitions {
            pace(&services.shard.sys, request).await;
            if known.and_then(|known| known.partition(PartitionIndex(*index))?.leader) != sender {
                return true;
            }
        }
    }
    false
}

/// Returns the results of a request that is not attempted, and its partitions if it may be. Either all partitions are
/// added, or none.
async fn check<S: ShardSys>(
    services: &Services<S>,
    request: &Request,
    topics: Vec<AddPartitionsToTxnTopic>,
    authorize: &dyn Fn(&str) -> Result<(), ErrorCode>,
) -> (Vec<AddPartitionsToTxnTopicResult>, Option<BTreeSet<TopicPartition>>) {
    let catalog = services.shard.newest_catalog();
    let mut results = Vec::with_capacity(topics.len());
    let mut distinct = BTreeSet::new();
    let mut is_valid = true;
    for AddPartitionsToTxnTopic { name, partitions } in topics {
        pace(&services.shard.sys, request).await;
        let allowed = authorize(&name);
        is_valid &= allowed.is_ok();
        let id = catalog.image.topic_id(&name);
        // The transaction must not keep the frame in memory.
        let topic = KafkaString::copied(&name);
        let mut results_by_partition = Vec::with_capacity(partitions.len());
        for partition_index in partitions {
            pace(&services.shard.sys, request).await;
            let partition_error_code = if allowed.is_ok() && has_partition(&catalog, id, partition_index) {
                distinct.insert(TopicPartition { topic: topic.clone(), index: PartitionIndex(partition_index) });
                ErrorCode::OPERATION_NOT_ATTEMPTED
            } else {
                is_valid = false;
                allowed.err().unwrap_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)
            };
            results_by_partition.push(AddPartitionsToTxnPartitionResult { partition_index, partition_error_code });
        }
        results.push(AddPartitionsToTxnTopicResult { name, results_by_partition });
    }
    (results, is_valid.then_some(distinct))
}
