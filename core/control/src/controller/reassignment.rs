//! Starts, cancels and lists the moves of replicas to other brokers (KIP-455).
//!
//! A partition has its old and its new replicas meanwhile. The change that brings the last new one into the ISR also
//! removes the old ones; see `partition_change`.

use corelane_core::base::{NodeId, PartitionIndex};
use corelane_core::compact::CompactSort;
use corelane_core::limits::METADATA_CHANGE_RECORDS_MAX;
use corelane_core::metadata::{MetadataImage, MetadataRecord, Partition, Topic, quoted};
use corelane_core::protocol::messages::alter_partition_reassignments_request::ReassignablePartition;
use corelane_core::protocol::messages::alter_partition_reassignments_response::{
    ReassignablePartitionResponse, ReassignableTopicResponse,
};
use corelane_core::protocol::messages::list_partition_reassignments_response::{
    OngoingPartitionReassignment, OngoingTopicReassignment,
};
use corelane_core::protocol::messages::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse, ListPartitionReassignmentsRequest,
    ListPartitionReassignmentsResponse,
};
use corelane_core::protocol::{ErrorCode, KafkaString};

use super::changes::Changes;
use super::log_reports::are_compared;
use super::partition_change::{Election, PartitionChange, without};
use super::requests::Context;
use super::tiering;

type PartitionError = (ErrorCode, Option<KafkaString>);

fn partition_error(code: ErrorCode, message: impl Into<KafkaString>) -> PartitionError {
    (code, Some(message.into()))
}

pub(super) fn alter(
    context: &Context<'_>,
    request: AlterPartitionReassignmentsRequest,
) -> (Vec<MetadataRecord>, AlterPartitionReassignmentsResponse) {
    if request.topics.is_empty() {
        return (Vec::new(), AlterPartitionReassignmentsResponse::default());
    }
    let allow_replication_factor_change = request.allow_replication_factor_change;
    let mut changes = Changes::new(context);
    let responses = request.topics.into_iter().map(|wanted| {
        let topic = context.image.topic(&wanted.name).ok_or_else(|| {
            let message = format!("Unable to find a topic named {}.", quoted(&wanted.name));
            partition_error(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, message)
        });
        let partitions = wanted.partitions.into_iter().map(|partition| {
            let partition_index = partition.partition_index;
            let alter = |topic: &std::sync::Arc<Topic>| {
                alter_one(&mut changes, topic, partition, allow_replication_factor_change)
            };
            let (error_code, error_message) = topic.clone().and_then(alter).err().unwrap_or((ErrorCode::NONE, None));
            ReassignablePartitionResponse { partition_index, error_code, error_message }
        });
        ReassignableTopicResponse { partitions: partitions.collect(), name: wanted.name }
    });
    let response = AlterPartitionReassignmentsResponse {
        allow_replication_factor_change,
        error_message: None,
        responses: responses.collect(),
        ..Default::default()
    };
    (changes.into_records(), response)
}

fn alter_one(
    changes: &mut Changes<'_>,
    topic: &Topic,
    wanted: ReassignablePartition,
    may_change_factor: bool,
) -> Result<(), PartitionError> {
    let index = PartitionIndex(wanted.partition_index);
    let Some(partition) = changes.partition(topic, index) else {
        let message = format!("Unable to find partition {}:{index}.", topic.name);
        return Err(partition_error(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, message));
    };
    let mut change = changes.begin(topic, index, &partition);
    if let Some(target) = wanted.replicas {
        let target: Vec<NodeId> = target.into_iter().map(NodeId).collect();
        check_target(changes.image_before(), &target)?;
        tiering::check_replicas(changes.image_before(), &topic.name, &without(&target, &partition.replicas))
            .map_err(|error| partition_error(error.code, error.message))?;
        let factor = without(&partition.replicas, &partition.removing_replicas).len();
        if !may_change_factor && factor != target.len() {
            let message = format!("The replication factor is changed from {factor} to {}", target.len());
            return Err(partition_error(ErrorCode::INVALID_REPLICATION_FACTOR, message));
        }
        start(&mut change, target);
    } else {
        if !is_moving(&partition) {
            return Err((ErrorCode::NO_REASSIGNMENT_IN_PROGRESS, None));
        }
        change.election = changes.election(topic, &partition);
        if !cancel(changes.image_before(), &mut change) {
            let message = format!(
                "Unable to revert partition assignment for {}:{index} because it would require an unclean leader \
                 election.",
                topic.name
            );
            return Err(partition_error(ErrorCode::INVALID_REPLICA_ASSIGNMENT, message));
        }
    }
    if changes.record_count() >= METADATA_CHANGE_RECORDS_MAX {
        return Err(partition_error(ErrorCode::POLICY_VIOLATION, "The request changes too many partitions."));
    }
    changes.finish(change);
    Ok(())
}

fn check_target(image: &MetadataImage, target: &[NodeId]) -> Result<(), PartitionError> {
    let refuse = |fault: &str| {
        let message = format!("The manual partition assignment includes {fault}");
        Err(partition_error(ErrorCode::INVALID_REPLICA_ASSIGNMENT, message))
    };
    if target.is_empty() {
        return refuse("an empty replica list.");
    }
    let mut sorted = target.to_vec();
    sorted.compact_sort();
    let mut previous = None;
    for id in sorted {
        if image.broker(id).is_none() {
            return refuse(&format!("broker {id}, but no such broker is registered."));
        }
        if previous.replace(id) == Some(id) {
            return refuse(&format!("the broker {id} more than once."));
        }
    }
    Ok(())
}

pub(super) fn start(change: &mut PartitionChange<'_>, target: Vec<NodeId>) {
    let (mut removing, mut adding) = (without(&change.replicas, &target), without(&target, &change.replicas));
    removing.compact_sort();
    adding.compact_sort();
    change.replicas = target;
    change.replicas.extend(&removing);
    // As in Kafka, a list of a running reassignment is only replaced by one that is not empty.
    if !removing.is_empty() {
        change.removing = removing;
    }
    if !adding.is_empty() {
        change.adding = adding;
    }
}

/// Returns to the old replicas; `false` if none of them is in sync and the topic does not allow the loss.
fn cancel(image: &MetadataImage, change: &mut PartitionChange<'_>) -> bool {
    let adding = std::mem::take(&mut change.adding);
    change.removing.clear();
    change.replicas = without(&change.replicas, &adding);
    change.isr = without(&change.isr, &adding);
    if change.isr.is_empty() && change.election == Election::Unclean {
        if are_compared(image, &change.replicas) {
            // The partition has no leader until the old replicas have reported their logs.
            change.lost = adding;
            return true;
        }
        change.isr.extend(change.replicas.first());
    }
    !change.isr.is_empty()
}

/// Cancels a move, unless that could lose records.
pub(super) fn revert(changes: &mut Changes<'_>, topic: &Topic, index: PartitionIndex, partition: &Partition) {
    let mut change = changes.begin(topic, index, partition);
    if cancel(changes.image_before(), &mut change) {
        changes.finish(change);
    }
}

pub(super) fn is_moving(partition: &Partition) -> bool {
    !partition.adding_replicas.is_empty() || !partition.removing_replicas.is_empty()
}

pub(super) fn list(
    image: &MetadataImage,
    request: ListPartitionReassignmentsRequest,
) -> ListPartitionReassignmentsResponse {
    let ongoing = |topic: &Topic, index: PartitionIndex| {
        let partition = topic.partition(index).filter(|partition| is_moving(partition))?;
        let numbers = |ids: &[NodeId]| ids.iter().map(|id| id.0).collect();
        Some(OngoingPartitionReassignment {
            partition_index: index.0,
            replicas: numbers(&partition.replicas),
            adding_replicas: numbers(&partition.adding_replicas),
            removing_replicas: numbers(&partition.removing_replicas),
        })
    };
    let mut topics = Vec::new();
    let mut add = |topic: &Topic, indexes: &mut dyn Iterator<Item = PartitionIndex>| {
        let partitions: Vec<_> = indexes.filter_map(|index| ongoing(topic, index)).collect();
        if !partitions.is_empty() {
            topics.push(OngoingTopicReassignment { name: KafkaString::copied(&topic.name), partitions });
        }
    };
    match request.topics {
        None => image.topics().for_each(|topic| add(topic, &mut topic.partitions().map(|(index, _)| index))),
        Some(named) => {
            for wanted in named {
                if let Some(topic) = image.topic(&wanted.name) {
                    add(topic, &mut wanted.partition_indexes.into_iter().map(PartitionIndex));
                }
            }
        }
    }
    ListPartitionReassignmentsResponse { error_message: None, topics, ..Default::default() }
}
