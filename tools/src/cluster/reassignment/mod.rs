//! Partition reassignment: lists replicas and ongoing reassignments, and starts or cancels reassignments.

pub(crate) mod arrivals;
pub(crate) mod directories;
mod disk_moves;
pub(crate) mod disks;
mod offline;
pub(crate) mod plan;
pub(crate) mod throttle;

use std::collections::BTreeMap;

use corelane_client::{Destination, ErrorCode};
use corelane_core::protocol::KafkaString;
use corelane_core::protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use corelane_core::protocol::messages::list_partition_reassignments_response::OngoingPartitionReassignment;
use corelane_core::protocol::messages::{AlterPartitionReassignmentsRequest, ListPartitionReassignmentsRequest};

use crate::support::admin::{Admin, CHANGE_TIMEOUT_MS, TopicPartition, by_topic};
use crate::support::failure::Failure;

/// The ongoing reassignments.
pub(crate) fn moving(admin: &mut Admin) -> Result<BTreeMap<TopicPartition, OngoingPartitionReassignment>, Failure> {
    let request = ListPartitionReassignmentsRequest { timeout_ms: CHANGE_TIMEOUT_MS, topics: None };
    let response = admin.call(Destination::Controller, request)?;
    if !response.error_code.is_none() {
        let code = response.error_code;
        return Err(Failure::new(response.error_message.map_or(code.message().to_owned(), |text| text.to_string())));
    }
    let mut moving = BTreeMap::new();
    for topic in response.topics {
        for each in topic.partitions {
            moving.insert(TopicPartition::new(&topic.name, each.partition_index), each);
        }
    }
    Ok(moving)
}

/// The controller's error for one partition, or for the whole request if `partition` is `None`.
pub(crate) struct ReassignmentError {
    pub(crate) partition: Option<TopicPartition>,
    pub(crate) code: ErrorCode,
    /// May be empty.
    pub(crate) message: String,
}

impl ReassignmentError {
    fn new(partition: Option<TopicPartition>, code: ErrorCode, message: Option<KafkaString>) -> Option<Self> {
        let message = message.map_or_else(String::new, |text| text.to_string());
        (!code.is_none()).then_some(Self { partition, code, message })
    }

    /// Prefixes a message with the partition, if any.
    pub(crate) fn prefixed(&self, words: &str) -> String {
        self.partition.as_ref().map_or_else(|| words.to_owned(), |at| format!("{at}: {words}"))
    }
}

/// Reassigns partitions. `None` cancels a partition's reassignment. Returns the controller's errors.
pub(crate) fn reassign<'a>(
    admin: &mut Admin,
    wanted: impl IntoIterator<Item = (&'a TopicPartition, Option<Vec<i32>>)>,
) -> Result<Vec<ReassignmentError>, Failure> {
    let mut topics = Vec::new();
    for (name, partitions) in by_topic(wanted) {
        let partitions = partitions
            .into_iter()
            .map(|(partition_index, replicas)| ReassignablePartition { partition_index, replicas });
        topics.push(ReassignableTopic { name: KafkaString::copied(name), partitions: partitions.collect() });
    }
    let request = AlterPartitionReassignmentsRequest {
        timeout_ms: CHANGE_TIMEOUT_MS,
        topics,
        ..AlterPartitionReassignmentsRequest::default()
    };
    let response = admin.call(Destination::Controller, request)?;
    let mut refused: Vec<ReassignmentError> =
        ReassignmentError::new(None, response.error_code, response.error_message).into_iter().collect();
    for topic in response.responses {
        refused.extend(topic.partitions.into_iter().filter_map(|each| {
            let at = TopicPartition::new(&topic.name, each.partition_index);
            ReassignmentError::new(Some(at), each.error_code, each.error_message)
        }));
    }
    Ok(refused)
}
