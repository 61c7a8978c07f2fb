//! Elections that no event of a broker causes: those on request, and the periodic ones.

use super::changes::Changes;
use super::partition_change::Election;
use super::requests::Context;
use crate::base::PartitionIndex;
use crate::limits::PERIODIC_ELECTIONS_MAX;
use crate::metadata::{MetadataRecord, Partition, Topic, quoted};
use crate::protocol::messages::elect_leaders_request::TopicPartitions;
use crate::protocol::messages::elect_leaders_response::{PartitionResult, ReplicaElectionResult};
use crate::protocol::messages::{ElectLeadersRequest, ElectLeadersResponse};
use crate::protocol::{ErrorCode, KafkaString};

pub(super) fn elect_leaders(
    context: &Context<'_>,
    request: ElectLeadersRequest,
) -> (Vec<MetadataRecord>, ElectLeadersResponse) {
    let election = match request.election_type {
        0 => Election::Preferred,
        1 => Election::Unclean,
        _ if request.topic_partitions.as_ref().is_some_and(Vec::is_empty) => Election::Preferred,
        unknown => {
            let (error_code, message) = (ErrorCode::INVALID_REQUEST, format!("Unknown election type {unknown}").into());
            let topics = request.topic_partitions.into_iter().flatten();
            let replica_election_results = topics.map(|wanted| refused(wanted, error_code, &message)).collect();
            return (Vec::new(), ElectLeadersResponse { error_code, replica_election_results, ..Default::default() });
        }
    };
    let mut changes = Changes::new(context);
    let replica_election_results = match request.topic_partitions {
        Some(topics) => topics.into_iter().map(|wanted| elect_named(&mut changes, wanted, election)).collect(),
        // The response lists every topic, but only the partitions that needed an election.
        None => Vec::from_iter(context.image.topics().map(|topic| {
            let needy = topic.partitions().filter(|(_, partition)| is_needed(partition, election));
            let partition_result = needy.map(|(index, _)| elect(&mut changes, topic, index, election)).collect();
            ReplicaElectionResult { topic: KafkaString::copied(&topic.name), partition_result }
        })),
    };
    (changes.into_records(), ElectLeadersResponse { replica_election_results, ..Default::default() })
}

fn elect_named(changes: &mut Changes<'_>, wanted: TopicPartitions, election: Election) -> ReplicaElectionResult {
    let Some(topic) = changes.image_before().topic(&wanted.topic) else {
        let message = format!("No such topic as {}", quoted(&wanted.topic)).into();
        return refused(wanted, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, &message);
    };
    let results = wanted.partitions.into_iter().map(|index| elect(changes, topic, PartitionIndex(index), election));
    ReplicaElectionResult { partition_result: results.collect(), topic: wanted.topic }
}

fn elect(changes: &mut Changes<'_>, topic: &Topic, index: PartitionIndex, election: Election) -> PartitionResult {
    let result = |error_code, error_message| PartitionResult { partition_id: index.0, error_code, error_message };
    let Some(partition) = changes.partition(topic, index) else {
        let message = format!("No such partition as {}-{index}", topic.name);
        return result(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, Some(message.into()));
    };
    let (error_code, message) = if !is_needed(&partition, election) {
        (ErrorCode::ELECTION_NOT_NEEDED, "Leader election not needed for topic partition.")
    } else if run(changes, topic, index, &partition, election) {
        return result(ErrorCode::NONE, None);
    } else if election == Election::Preferred {
        (ErrorCode::PREFERRED_LEADER_NOT_AVAILABLE, "The preferred leader was not available.")
    } else {
        (ErrorCode::ELIGIBLE_LEADERS_NOT_AVAILABLE, "Eligible topic partition leaders are not available.")
    };
    result(error_code, Some(message.into()))
}

fn refused(wanted: TopicPartitions, error_code: ErrorCode, message: &KafkaString) -> ReplicaElectionResult {
    let result = |partition_id| PartitionResult { partition_id, error_code, error_message: Some(message.clone()) };
    ReplicaElectionResult { topic: wanted.topic, partition_result: wanted.partitions.into_iter().map(result).collect() }
}

/// Returns partitions to their preferred leaders.
pub(super) fn elect_preferred(context: &Context<'_>) -> Vec<MetadataRecord> {
    elect_where_needed(context, Election::Preferred, PERIODIC_ELECTIONS_MAX)
}

/// Elects any replica for the leaderless partitions whose topics allow that.
pub(super) fn elect_unclean(context: &Context<'_>) -> Vec<MetadataRecord> {
    elect_where_needed(context, Election::Unclean, PERIODIC_ELECTIONS_MAX)
}

/// Elects for leaderless partitions after a directory has come back. Kafka leaves that to the periodic elections,
/// because a directory of its brokers comes back only with a restart.
pub(super) fn elect_for_leaderless(context: &Context<'_>) -> Vec<MetadataRecord> {
    elect_where_needed(context, Election::Clean, usize::MAX)
}

fn elect_where_needed(context: &Context<'_>, election: Election, records_max: usize) -> Vec<MetadataRecord> {
    let mut changes = Changes::new(context);
    for topic in context.image.topics() {
        for (index, partition) in topic.partitions().filter(|(_, partition)| is_needed(partition, election)) {
            if changes.record_count() >= records_max {
                return changes.into_records();
            }
            if election != Election::Unclean || changes.election(topic, partition) == election {
                run(&mut changes, topic, index, partition, election);
            }
        }
    }
    changes.into_records()
}

fn is_needed(partition: &Partition, election: Election) -> bool {
    match election {
        Election::Preferred => partition.leader != partition.replicas.first().copied(),
        Election::Clean | Election::Unclean => partition.leader.is_none(),
    }
}

/// Returns whether the election has changed the partition.
fn run(
    changes: &mut Changes<'_>,
    topic: &Topic,
    index: PartitionIndex,
    before: &Partition,
    election: Election,
) -> bool {
    let mut change = changes.begin(topic, index, before);
    change.election = election;
    changes.finish(change).is_some()
}
