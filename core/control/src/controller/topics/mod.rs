//! Turns requests to create, grow and delete topics into metadata records.
//!
//! Pure functions. Checks come in Kafka's order, so that a request with several faults gets the same code from us as
//! from Kafka 4.3; the table of cases in the tests was answered by a real broker first. Authorization comes before,
//! in the server: a topic that the client may not see never gets here.

use std::collections::{BTreeMap, BTreeSet};

use corelane_core::base::{NodeId, PartitionIndex, TopicId, Uuid};
use corelane_core::compact::CompactCollect;
use corelane_core::config::InvalidTopicConfig;
use corelane_core::limits::{CONFIG_TEXT_BYTES_MAX, CREATE_TOPICS_PARTITIONS_MAX, METADATA_CHANGE_RECORDS_MAX};
use corelane_core::metadata::{
    ConfigResource, ConfigResourceKind, METADATA_TOPIC_NAME, MetadataImage, MetadataRecord, Partition, Topic,
    check_topic_name,
};
use corelane_core::protocol::{ApiError, ErrorCode};
use corelane_protocol::records::RemoveTopicRecord;

use super::min_isr::clear_elr_records;
use super::placement::Placement;
use super::share_state_topic::check_topic_setting;
use super::tiering;

// Clients match Kafka's error texts ("already exists"), so ours begin with the same words.
const DUPLICATE_NAME: &str = "Duplicate topic name.";
const UNKNOWN_TOPIC: &str = "This server does not host this topic-partition.";

/// A topic in a CreateTopics request.
#[derive(Clone, Debug, Default)]
pub struct NewTopic<'a> {
    pub name: &'a str,
    /// −1 for the broker's default, or with a manual assignment.
    pub partition_count: i32,
    /// −1 for the broker's default, or with a manual assignment.
    pub replication_factor: i16,
    /// A manual assignment: partition index and node ids, preferred leader first. If it is empty, the broker assigns.
    pub assignments: Vec<(i32, Vec<i32>)>,
    /// Settings other than the defaults; a later one of the same name wins.
    pub configs: Vec<(&'a str, Option<&'a str>)>,
}

/// The broker's defaults for new topics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TopicDefaults {
    /// `num.partitions`.
    pub partition_count: i32,
    /// `default.replication.factor`.
    pub replication_factor: i16,
}

/// A topic that will be there once the records are on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CreatedTopic {
    pub id: TopicId,
    pub partition_count: i32,
    /// Number of replicas of each.
    pub replication_factor: i16,
}

/// The records to append, and an answer for each requested item. The answers hold once the records are durable.
#[derive(Clone, Debug, PartialEq)]
pub struct Decision<A> {
    /// One atomic batch. Empty if nothing changes.
    pub records: Vec<MetadataRecord>,
    /// In the order of the request. A repeated item is answered once, as in Kafka.
    pub answers: Vec<A>,
}

/// The outcome for one topic that was named.
pub type TopicAnswer<T> = (String, Result<T, ApiError>);

/// Checks the settings of a new topic.
pub type ValidateConfigs<'a> = &'a dyn Fn(&BTreeMap<&str, &str>) -> Result<(), InvalidTopicConfig>;

/// Decides a CreateTopics request.
///
/// `random` yields 128 random bits at each call, for topic ids and for where placement begins.
pub fn create_topics(
    image: &MetadataImage,
    full_brokers: &[NodeId],
    wanted: &[NewTopic<'_>],
    defaults: TopicDefaults,
    validate_configs: ValidateConfigs<'_>,
    random: &mut dyn FnMut() -> u128,
) -> Decision<TopicAnswer<CreatedTopic>> {
    let refuse_all = |error: &ApiError| Decision {
        records: Vec::new(),
        answers: wanted.iter().map(|topic| (topic.name.to_owned(), Err(error.clone()))).collect(),
    };
    let repeated = repeated(wanted.iter().map(|topic| topic.name));
    let eligible = |topic: &&NewTopic<'_>| !repeated.contains(topic.name) && topic.name != METADATA_TOPIC_NAME;
    let partitions: i64 = wanted.iter().filter(eligible).map(|topic| requested_partitions(topic, defaults)).sum();
    if partitions > CREATE_TOPICS_PARTITIONS_MAX as i64 {
        let message = format!(
            "Excessively large number of partitions per request. It asks for {partitions}; at most \
             {CREATE_TOPICS_PARTITIONS_MAX} are possible."
        );
        return refuse_all(&ApiError::new(ErrorCode::POLICY_VIOLATION, message));
    }

    let mut records = Vec::new();
    let mut answers = Vec::new();
    let mut answered = BTreeSet::new();
    for topic in wanted {
        if !answered.insert(topic.name) {
            continue;
        }
        let outcome = if repeated.contains(topic.name) {
            Err(ApiError::new(ErrorCode::INVALID_REQUEST, DUPLICATE_NAME))
        } else if topic.name == METADATA_TOPIC_NAME {
            let message = format!("Creation of internal topic {METADATA_TOPIC_NAME} is prohibited.");
            Err(ApiError::new(ErrorCode::INVALID_REQUEST, message))
        } else {
            create_topic(image, full_brokers, topic, defaults, validate_configs, random).map(|(created, mut more)| {
                records.append(&mut more);
                created
            })
        };
        answers.push((topic.name.to_owned(), outcome));
    }
    if let Some(error) = too_many_records(&records) {
        return refuse_all(&error);
    }
    Decision { records, answers }
}

/// Decides which topics a Metadata request creates automatically.
///
/// An invalid name gets INVALID_TOPIC_EXCEPTION. After any other error the topic is reported as unknown, as clients
/// expect from Metadata.
pub fn auto_create_topics(
    image: &MetadataImage,
    full_brokers: &[NodeId],
    wanted: &[NewTopic<'_>],
    defaults: TopicDefaults,
    validate_configs: ValidateConfigs<'_>,
    random: &mut dyn FnMut() -> u128,
) -> Decision<TopicAnswer<CreatedTopic>> {
    let mut decision = create_topics(image, full_brokers, wanted, defaults, validate_configs, random);
    for (name, outcome) in &mut decision.answers {
        if let Err(error) = outcome
            && check_topic_name(name).is_ok()
        {
            error.code = ErrorCode::UNKNOWN_TOPIC_OR_PARTITION;
        }
    }
    decision
}

/// A topic in a CreatePartitions request.
#[derive(Clone, Debug, Default)]
pub struct NewPartitions<'a> {
    pub name: &'a str,
    /// The new total.
    pub partition_count: i32,
    /// A manual assignment for each added partition. With `None`, the broker assigns.
    pub assignments: Option<Vec<Vec<i32>>>,
}

/// Decides a CreatePartitions request.
pub fn create_partitions(
    image: &MetadataImage,
    full_brokers: &[NodeId],
    wanted: &[NewPartitions<'_>],
    random: &mut dyn FnMut() -> u128,
) -> Decision<TopicAnswer<()>> {
    let repeated = repeated(wanted.iter().map(|topic| topic.name));
    let mut records = Vec::new();
    let mut answers = Vec::new();
    let mut answered = BTreeSet::new();
    for topic in wanted {
        if !answered.insert(topic.name) {
            continue;
        }
        let outcome = if repeated.contains(topic.name) {
            Err(ApiError::new(ErrorCode::INVALID_REQUEST, DUPLICATE_NAME))
        } else {
            let records_left = METADATA_CHANGE_RECORDS_MAX - records.len();
            grow_topic(image, full_brokers, topic, records_left, random).map(|mut more| records.append(&mut more))
        };
        answers.push((topic.name.to_owned(), outcome));
    }
    Decision { records, answers }
}

/// A topic in a DeleteTopics request, given by name or by a non-zero id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TopicToDelete<'a> {
    pub name: Option<&'a str>,
    /// Zero if the topic is given by name.
    pub id: TopicId,
}

/// The result for one topic in a DeleteTopics request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicDeletion {
    /// Name, if the client said it or the topic was found.
    pub name: Option<String>,
    /// Zero if the topic was given by name and not found.
    pub id: TopicId,
    pub outcome: Result<(), ApiError>,
}

/// Decides a DeleteTopics request.
pub fn delete_topics(image: &MetadataImage, unwanted: &[TopicToDelete<'_>]) -> Decision<TopicDeletion> {
    let repeated_names = repeated(unwanted.iter().filter_map(|topic| topic.name));
    let repeated_ids = repeated(unwanted.iter().map(|topic| topic.id).filter(|id| *id != Uuid::ZERO));
    let by_id = unwanted.iter().filter(|topic| topic.name.is_none()).map(|topic| topic.id).collect_set();
    let named_too: BTreeSet<TopicId> = unwanted
        .iter()
        .filter(|topic| topic.id == Uuid::ZERO)
        .filter_map(|topic| image.topic_id(topic.name?))
        .filter(|id| by_id.contains(id))
        .collect_set();

    let (mut records, mut answers) = (Vec::new(), Vec::new());
    let (mut seen, mut found) = (BTreeSet::new(), BTreeSet::new());
    for topic in unwanted {
        let answer = match (topic.name, topic.id) {
            (None, Uuid::ZERO) => {
                refuse_deletion(topic, ErrorCode::INVALID_REQUEST, "Neither topic name nor id were specified.")
            }
            (Some(_), id) if id != Uuid::ZERO => {
                refuse_deletion(topic, ErrorCode::INVALID_REQUEST, "You may not specify both topic name and topic id.")
            }
            (Some(name), _) if repeated_names.contains(name) => {
                refuse_deletion(topic, ErrorCode::INVALID_REQUEST, DUPLICATE_NAME)
            }
            (None, id) if repeated_ids.contains(&id) => {
                refuse_deletion(topic, ErrorCode::INVALID_REQUEST, "Duplicate topic id.")
            }
            (Some(name), _) => match image.topic(name) {
                Some(found) => deletion(image, found, &named_too),
                None => refuse_deletion(topic, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, UNKNOWN_TOPIC),
            },
            (None, id) => match image.topic_by_id(id) {
                Some(found) => deletion(image, found, &named_too),
                None => refuse_deletion(topic, ErrorCode::UNKNOWN_TOPIC_ID, "This server does not host this topic ID."),
            },
        };
        if answer.outcome.is_ok()
            && let Some(found) = image.topic_by_id(answer.id)
        {
            records.extend(removal_records(image, found));
        }
        // A topic that is named twice, by name or by id, is answered once.
        let anonymous = topic.name.is_none() && topic.id == Uuid::ZERO;
        let again = !seen.insert((topic.name, topic.id));
        let found_again = answer.name.is_some() && answer.id != Uuid::ZERO && !found.insert(answer.id);
        if anonymous || !(again || found_again) {
            answers.push(answer);
        }
    }
    if let Some(error) = too_many_records(&records) {
        records.clear();
        answers
            .iter_mut()
            .filter(|answer| answer.outcome.is_ok())
            .for_each(|answer| answer.outcome = Err(error.clone()));
    }
    Decision { records, answers }
}

/// Deletes the topic's settings one by one, and then the topic. RemoveTopicRecord alone implies both. But a Kafka 4.3
/// broker that reads a removal and a new topic of that name together, as at its start, shows the new topic with the old
/// settings.
fn removal_records(image: &MetadataImage, topic: &Topic) -> Vec<MetadataRecord> {
    let resource = ConfigResource { kind: ConfigResourceKind::TOPIC, name: topic.name.to_string() };
    let settings = image.topic_config(&topic.name).into_iter().flat_map(|overrides| overrides.keys());
    let mut records: Vec<_> = settings.map(|name| MetadataRecord::config(&resource, name, None)).collect();
    records.push(RemoveTopicRecord { topic_id: topic.id }.into());
    records
}

fn refuse_deletion(topic: &TopicToDelete<'_>, kind: ErrorCode, message: &str) -> TopicDeletion {
    let name = topic.name.map(str::to_owned);
    TopicDeletion { name, id: topic.id, outcome: Err(ApiError::new(kind, message)) }
}

fn deletion(image: &MetadataImage, topic: &Topic, named_too: &BTreeSet<TopicId>) -> TopicDeletion {
    let outcome = if named_too.contains(&topic.id) {
        Err(ApiError::new(ErrorCode::INVALID_REQUEST, "the request names this topic by its name and by its id"))
    } else {
        super::protection::check_deletion(image, &topic.name).and_then(|()| tiering::check_deletion(image, &topic.name))
    };
    TopicDeletion { name: Some(topic.name.to_string()), id: topic.id, outcome }
}

fn create_topic(
    image: &MetadataImage,
    full_brokers: &[NodeId],
    topic: &NewTopic<'_>,
    defaults: TopicDefaults,
    validate_configs: ValidateConfigs<'_>,
    random: &mut dyn FnMut() -> u128,
) -> Result<(CreatedTopic, Vec<MetadataRecord>), ApiError> {
    check_topic_name(topic.name)
        .map_err(|error| ApiError::new(ErrorCode::INVALID_TOPIC_EXCEPTION, error.to_string()))?;
    if image.topic(topic.name).is_some() {
        let message = format!("Topic '{}' already exists.", topic.name);
        return Err(ApiError::new(ErrorCode::TOPIC_ALREADY_EXISTS, message));
    }
    // Two such topics in one request pass, as in Kafka: it looks at those that exist.
    if let Some(other) = image.similar_topic(topic.name) {
        let message = format!("Topic '{}' collides with existing topic: {other}", topic.name);
        return Err(ApiError::new(ErrorCode::INVALID_TOPIC_EXCEPTION, message));
    }
    let configs = check_configs(&topic.configs, validate_configs)?;
    for (name, value) in &configs {
        check_topic_setting(topic.name, name, value)?;
        tiering::check_setting(image, topic.name, name, value)?;
    }
    let partitions = assign_replicas(image, full_brokers, topic, defaults, random)?;

    let id = Uuid::from_random(random());
    let resource = ConfigResource { kind: ConfigResourceKind::TOPIC, name: topic.name.to_owned() };
    let replication_factor = partitions.first().map_or(0, |first| first.replicas.len());
    let created = CreatedTopic {
        id,
        partition_count: i32::try_from(partitions.len()).unwrap_or(i32::MAX),
        replication_factor: i16::try_from(replication_factor).unwrap_or(i16::MAX),
    };
    let mut records = vec![MetadataRecord::topic(topic.name, id)];
    records.extend(configs.into_iter().map(|(name, value)| MetadataRecord::config(&resource, name, Some(value))));
    records.extend(clear_elr_records(image, &records));
    let partitions = (0..).zip(partitions);
    records.extend(partitions.map(|(index, new)| MetadataRecord::partition(id, PartitionIndex(index), new)));
    Ok((created, records))
}

fn check_configs<'a>(
    configs: &[(&'a str, Option<&'a str>)],
    validate_configs: ValidateConfigs<'_>,
) -> Result<BTreeMap<&'a str, &'a str>, ApiError> {
    let mut checked = BTreeMap::new();
    for &(name, value) in configs {
        let refuse = |message: String| ApiError::new(ErrorCode::INVALID_CONFIG, message);
        let value = value.ok_or_else(|| refuse(format!("Null value not supported for topic configs: {name}")))?;
        // Kafka cannot read longer strings from its metadata log.
        if name.len().max(value.len()) > CONFIG_TEXT_BYTES_MAX {
            return Err(refuse(format!("a topic setting is longer than {CONFIG_TEXT_BYTES_MAX} bytes")));
        }
        checked.insert(name, value);
    }
    validate_configs(&checked).map_err(|error| ApiError::new(ErrorCode::INVALID_CONFIG, error.to_string()))?;
    Ok(checked)
}

fn assign_replicas(
    image: &MetadataImage,
    full_brokers: &[NodeId],
    topic: &NewTopic<'_>,
    defaults: TopicDefaults,
    random: &mut dyn FnMut() -> u128,
) -> Result<Vec<Partition>, ApiError> {
    if !topic.assignments.is_empty() {
        let counted = match (topic.replication_factor, topic.partition_count) {
            (-1, -1) => return assign_manually(image, &topic.assignments),
            (-1, _) => "numPartitions",
            _ => "replication factor",
        };
        let message = format!("A manual partition assignment was specified, but {counted} was not set to -1.");
        return Err(ApiError::new(ErrorCode::INVALID_REQUEST, message));
    }
    let replicas = match topic.replication_factor {
        -1 => defaults.replication_factor,
        replicas => replicas,
    };
    let Some(replicas) = usize::try_from(replicas).ok().filter(|replicas| *replicas > 0) else {
        let message = "Replication factor must be larger than 0, or -1 to use the default value.";
        return Err(ApiError::new(ErrorCode::INVALID_REPLICATION_FACTOR, message));
    };
    let partitions = match topic.partition_count {
        -1 => defaults.partition_count,
        partitions => partitions,
    };
    let Some(partitions) = usize::try_from(partitions).ok().filter(|partitions| *partitions > 0) else {
        let message = "Number of partitions was set to an invalid non-positive value.";
        return Err(ApiError::new(ErrorCode::INVALID_PARTITIONS, message));
    };
    Placement::new(image).avoiding(full_brokers).choose(partitions, replicas, random())
}

fn assign_manually(image: &MetadataImage, assignments: &[(i32, Vec<i32>)]) -> Result<Vec<Partition>, ApiError> {
    let refuse = |message: String| ApiError::new(ErrorCode::INVALID_REPLICA_ASSIGNMENT, message);
    let placement = Placement::new(image);
    let mut by_index = BTreeMap::new();
    let replicas = assignments.first().map(|(_, replicas)| replicas.len());
    for (index, nodes) in assignments {
        let partition = placement.manual(*index, nodes, replicas)?;
        if by_index.insert(*index, partition).is_some() {
            return Err(refuse(format!("Found multiple manual partition assignments for partition {index}")));
        }
    }
    if let Some((missing, _)) = (0..).zip(by_index.keys()).find(|(expected, index)| expected != *index) {
        let message =
            format!("partitions should be a consecutive 0-based integer sequence; partition {missing} is missing");
        return Err(refuse(message));
    }
    Ok(by_index.into_values().collect())
}

fn grow_topic(
    image: &MetadataImage,
    full_brokers: &[NodeId],
    wanted: &NewPartitions<'_>,
    records_left: usize,
    random: &mut dyn FnMut() -> u128,
) -> Result<Vec<MetadataRecord>, ApiError> {
    let Some(topic) = image.topic(wanted.name) else {
        return Err(ApiError::new(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, UNKNOWN_TOPIC));
    };
    let present = i32::try_from(topic.partition_count()).unwrap_or(i32::MAX);
    let added = match usize::try_from(i64::from(wanted.partition_count) - i64::from(present)) {
        Ok(added) if added > 0 => added,
        _ => {
            let message = if wanted.partition_count == present {
                format!("Topic already has {present} partition(s).")
            } else {
                let NewPartitions { name, partition_count, .. } = wanted;
                format!(
                    "The topic {name} currently has {present} partition(s); {partition_count} would not be an increase."
                )
            };
            return Err(ApiError::new(ErrorCode::INVALID_PARTITIONS, message));
        }
    };
    tiering::check_growth(wanted.name)?;
    if added > records_left {
        let message = format!(
            "{added} more partitions are too many for one request; at most {METADATA_CHANGE_RECORDS_MAX} are possible"
        );
        return Err(ApiError::new(ErrorCode::POLICY_VIOLATION, message));
    }
    let replicas = topic.partitions().next().map_or(1, |(_, partition)| partition.replicas.len());
    let placement = Placement::new(image).of_topic(wanted.name);
    let partitions = match &wanted.assignments {
        None => placement.avoiding(full_brokers).choose(added, replicas, random())?,
        Some(assignments) if assignments.len() != added => {
            let message = format!(
                "Attempted to add {added} additional partition(s), but only {} assignment(s) were specified.",
                assignments.len()
            );
            return Err(ApiError::new(ErrorCode::INVALID_REPLICA_ASSIGNMENT, message));
        }
        Some(assignments) => {
            let assigned = (present..).zip(assignments);
            assigned.map(|(index, nodes)| placement.manual(index, nodes, Some(replicas))).collect::<Result<_, _>>()?
        }
    };
    let partitions = (present..).zip(partitions);
    Ok(partitions.map(|(index, new)| MetadataRecord::partition(topic.id, PartitionIndex(index), new)).collect())
}

pub(super) fn repeated<T: Ord + Copy>(items: impl Iterator<Item = T>) -> BTreeSet<T> {
    let mut seen = BTreeSet::new();
    items.filter(|item| !seen.insert(*item)).collect_set()
}

fn requested_partitions(topic: &NewTopic<'_>, defaults: TopicDefaults) -> i64 {
    match (topic.assignments.len(), topic.partition_count) {
        (0, -1) => i64::from(defaults.partition_count),
        (0, count) => i64::from(count.max(0)),
        (assigned, _) => i64::try_from(assigned).unwrap_or(i64::MAX),
    }
}

pub(super) fn too_many_records(records: &[MetadataRecord]) -> Option<ApiError> {
    (records.len() > METADATA_CHANGE_RECORDS_MAX).then(|| {
        let message = format!(
            "the request makes {} metadata records, one for each topic, new partition and setting; at most \
             {METADATA_CHANGE_RECORDS_MAX} are possible at once",
            records.len()
        );
        ApiError::new(ErrorCode::POLICY_VIOLATION, message)
    })
}

#[cfg(test)]
mod tests;
