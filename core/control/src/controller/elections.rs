//! Elections that no event of a broker causes: those on request, and the periodic ones.

use corelane_core::base::{NodeId, PartitionIndex};
use corelane_core::limits::PERIODIC_ELECTIONS_MAX;
use corelane_core::metadata::{MetadataRecord, Partition, Topic, quoted};
use corelane_core::protocol::messages::elect_leaders_request::TopicPartitions;
use corelane_core::protocol::messages::elect_leaders_response::{PartitionResult, ReplicaElectionResult};
use corelane_core::protocol::messages::{ElectLeadersRequest, ElectLeadersResponse};
use corelane_core::protocol::{ErrorCode, KafkaString};

use super::best_copy::{Obstacle, Occasion, choose};
use super::changes::Changes;
use super::floor;
use super::known_logs::KnownLogs;
use super::log_reports::are_compared;
use super::partition_change::Election;
use super::requests::Context;
use super::sessions::Sessions;
use super::unclean;

/// The election types of ElectLeaders.
pub const PREFERRED: i8 = 0;
pub const UNCLEAN: i8 = 1;
/// Answers as an unclean election does, and changes nothing. Kafka refuses this type.
pub const UNCLEAN_DRY_RUN: i8 = 101;

/// Whether an unclean election of this request would fail only because a running replica is not ready.
pub(super) fn awaits_replica(context: &Context<'_>, logs: &KnownLogs, request: &ElectLeadersRequest) -> bool {
    let waits = |topic: &Topic, index| {
        let partition =
            topic.partition(index).filter(|it| it.leader.is_none() && are_compared(context.image, &it.replicas));
        let chosen = partition.map(|it| choose(context, logs, (topic.id, index), it, Occasion::Request));
        matches!(chosen, Some(Err(Obstacle::NotReady(_))))
    };
    match &request.topic_partitions {
        _ if ![UNCLEAN, UNCLEAN_DRY_RUN].contains(&request.election_type) => false,
        Some(topics) => topics.iter().any(|wanted| {
            let topic = context.image.topic(&wanted.topic);
            topic.is_some_and(|topic| wanted.partitions.iter().any(|index| waits(topic, PartitionIndex(*index))))
        }),
        None => context.image.topics().any(|topic| topic.partitions().any(|(index, _)| waits(topic, index))),
    }
}

pub(super) fn elect_leaders(
    context: &Context<'_>,
    logs: &KnownLogs,
    request: ElectLeadersRequest,
) -> (Vec<MetadataRecord>, ElectLeadersResponse) {
    let election = match request.election_type {
        PREFERRED => Election::Preferred,
        UNCLEAN | UNCLEAN_DRY_RUN => Election::Unclean,
        _ if request.topic_partitions.as_ref().is_some_and(Vec::is_empty) => Election::Preferred,
        unknown => {
            let (error_code, message) = (ErrorCode::INVALID_REQUEST, format!("Unknown election type {unknown}").into());
            let topics = request.topic_partitions.into_iter().flatten();
            let replica_election_results = topics.map(|wanted| refused(wanted, error_code, &message)).collect();
            return (Vec::new(), ElectLeadersResponse { error_code, replica_election_results, ..Default::default() });
        }
    };
    let is_dry_run = request.election_type == UNCLEAN_DRY_RUN;
    let mut requested = Requested { changes: Changes::new(context), logs, election, is_dry_run };
    let replica_election_results = match request.topic_partitions {
        Some(topics) => topics.into_iter().map(|wanted| requested.elect_named(wanted)).collect(),
        // The response lists every topic, but only the partitions that needed an election.
        None => Vec::from_iter(context.image.topics().map(|topic| {
            let needy = topic.partitions().filter(|(_, partition)| is_needed(partition, election));
            let partition_result = needy.map(|(index, _)| requested.elect(topic, index)).collect();
            ReplicaElectionResult { topic: KafkaString::copied(&topic.name), partition_result }
        })),
    };
    let records = if is_dry_run { Vec::new() } else { requested.changes.into_records() };
    (records, ElectLeadersResponse { replica_election_results, ..Default::default() })
}

/// The elections of one request.
struct Requested<'a> {
    changes: Changes<'a>,
    logs: &'a KnownLogs,
    election: Election,
    is_dry_run: bool,
}

impl Requested<'_> {
    fn elect_named(&mut self, wanted: TopicPartitions) -> ReplicaElectionResult {
        let Some(topic) = self.changes.image_before().topic(&wanted.topic) else {
            let message = format!("No such topic as {}", quoted(&wanted.topic)).into();
            return refused(wanted, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, &message);
        };
        let results = wanted.partitions.into_iter().map(|index| self.elect(topic, PartitionIndex(index)));
        ReplicaElectionResult { partition_result: results.collect(), topic: wanted.topic }
    }

    fn elect(&mut self, topic: &Topic, index: PartitionIndex) -> PartitionResult {
        let result = |error_code, error_message| PartitionResult { partition_id: index.0, error_code, error_message };
        let Some(partition) = self.changes.partition(topic, index) else {
            let message = format!("No such partition as {}-{index}", topic.name);
            return result(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, Some(message.into()));
        };
        let context = &self.changes.context();
        let explain = |leader| unclean::explain(context, self.logs, (topic.id, index), &partition, leader).into();
        let (error_code, message) = if !is_needed(&partition, self.election) {
            (ErrorCode::ELECTION_NOT_NEEDED, "Leader election not needed for topic partition.".into())
        } else if self.election == Election::Unclean && are_compared(context.image, &partition.replicas) {
            match choose(context, self.logs, (topic.id, index), &partition, Occasion::Request) {
                Ok(leader) => {
                    unclean::elect(&mut self.changes, topic, index, &partition, leader);
                    (ErrorCode::NONE, explain(leader))
                }
                Err(obstacle) => (ErrorCode::ELIGIBLE_LEADERS_NOT_AVAILABLE, obstacle.to_string().into()),
            }
        } else if let Some(leader) = run(&mut self.changes, topic, index, &partition, self.election) {
            return result(ErrorCode::NONE, (self.is_dry_run && leader.0 >= 0).then(|| explain(leader)));
        } else if self.election == Election::Preferred {
            (ErrorCode::PREFERRED_LEADER_NOT_AVAILABLE, "The preferred leader was not available.".into())
        } else {
            (ErrorCode::ELIGIBLE_LEADERS_NOT_AVAILABLE, "Eligible topic partition leaders are not available.".into())
        };
        result(error_code, Some(message))
    }
}

fn refused(wanted: TopicPartitions, error_code: ErrorCode, message: &KafkaString) -> ReplicaElectionResult {
    let result = |partition_id| PartitionResult { partition_id, error_code, error_message: Some(message.clone()) };
    ReplicaElectionResult { topic: wanted.topic, partition_result: wanted.partitions.into_iter().map(result).collect() }
}

/// Returns partitions to their preferred leaders, unless those would refuse producers, or are silent.
pub(super) fn elect_preferred(context: &Context<'_>, sessions: &Sessions) -> Vec<MetadataRecord> {
    let has_room = |partition: &Partition| {
        partition.replicas.first().and_then(|id| floor::is_below(context.image, sessions, partition, *id)) != Some(true)
    };
    let is_silent = |partition: &Partition| {
        partition.replicas.first().and_then(|id| context.image.broker(*id)).is_some_and(|it| sessions.is_suspected(it))
    };
    elect_where_needed(context, Election::Preferred, PERIODIC_ELECTIONS_MAX, &|it| has_room(it) && !is_silent(it))
}

/// Elects any replica for the leaderless partitions whose topics allow that, and whose logs are not compared.
pub(super) fn elect_unclean(context: &Context<'_>) -> Vec<MetadataRecord> {
    elect_where_needed(context, Election::Unclean, PERIODIC_ELECTIONS_MAX, &|_| true)
}

/// Elects for leaderless partitions after a directory has come back. Kafka leaves that to the periodic elections,
/// because a directory of its brokers comes back only with a restart.
pub(super) fn elect_for_leaderless(context: &Context<'_>) -> Vec<MetadataRecord> {
    elect_where_needed(context, Election::Clean, usize::MAX, &|_| true)
}

fn elect_where_needed(
    context: &Context<'_>,
    election: Election,
    records_max: usize,
    is_wanted: &dyn Fn(&Partition) -> bool,
) -> Vec<MetadataRecord> {
    let mut changes = Changes::new(context);
    for topic in context.image.topics() {
        for (index, partition) in topic.partitions().filter(|(_, it)| is_needed(it, election) && is_wanted(it)) {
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

/// Returns the leader in the record, if the election has changed the partition.
fn run(
    changes: &mut Changes<'_>,
    topic: &Topic,
    index: PartitionIndex,
    before: &Partition,
    election: Election,
) -> Option<NodeId> {
    let mut change = changes.begin(topic, index, before);
    change.election = election;
    changes.finish(change).map(|record| record.leader)
}
