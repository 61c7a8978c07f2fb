//! The partition counts and settings of the internal topics. They apply no matter who requests the creation.
//!
//! Only a node that takes no members ignores their replication factors and minimum ISR ([`complete`]). Any other node
//! keeps to its settings ([`of_cluster`]), and the creation fails until enough brokers have joined.

use std::collections::BTreeMap;

use corelane_control::controller::{CreatedTopic, Decision, NewPartitions, NewTopic, TopicAnswer, create_partitions};
use corelane_coordinators::group::OFFSETS_TOPIC_NAME;
use corelane_coordinators::share::state::SHARE_STATE_TOPIC_NAME;
use corelane_coordinators::transaction::TRANSACTION_TOPIC_NAME;
use corelane_core::compact::CompactCollect;
use corelane_core::config::BrokerConfig;
use corelane_core::metadata::{ConfigResource, ConfigResourceKind, MetadataImage, MetadataRecord, Topic};

/// Every internal topic has this setting, unless it was created like an ordinary topic.
const CLEANUP_POLICY: &str = "cleanup.policy";

/// Partitions and settings of an internal topic, as in Kafka; `None` for other topics.
fn internal<'a>(config: &'a BrokerConfig, name: &str) -> Option<(i32, Vec<(&'a str, &'a str)>)> {
    let value = |name: &str| config.value(name).unwrap_or_default();
    let (partitions, configs) = match name {
        OFFSETS_TOPIC_NAME => (
            value("offsets.topic.num.partitions"),
            vec![
                (CLEANUP_POLICY, "compact"),
                ("compression.type", "producer"),
                ("segment.bytes", value("offsets.topic.segment.bytes")),
            ],
        ),
        TRANSACTION_TOPIC_NAME => (
            value("transaction.state.log.num.partitions"),
            vec![
                (CLEANUP_POLICY, "compact"),
                ("compression.type", "uncompressed"),
                ("min.insync.replicas", "1"),
                ("segment.bytes", value("transaction.state.log.segment.bytes")),
                ("unclean.leader.election.enable", "false"),
            ],
        ),
        SHARE_STATE_TOPIC_NAME => (
            value("share.coordinator.state.topic.num.partitions"),
            vec![
                (CLEANUP_POLICY, "delete"),
                ("compression.type", "producer"),
                ("retention.ms", "-1"),
                ("segment.bytes", value("share.coordinator.state.topic.segment.bytes")),
            ],
        ),
        _ => return None,
    };
    Some((partitions.parse().unwrap_or(1), configs))
}

/// Number of partitions, number of replicas, and settings.
type Shape<'a> = (i32, i16, Vec<(&'a str, &'a str)>);

/// The shape of an internal topic where the node takes members; `None` for other topics.
pub(crate) fn of_cluster<'a>(config: &'a BrokerConfig, image: &MetadataImage, name: &str) -> Option<Shape<'a>> {
    let (partitions, mut configs) = internal(config, name)?;
    if name == SHARE_STATE_TOPIC_NAME {
        let (replicas, in_sync) = share_state_replicas(config, image)?;
        configs.extend(in_sync.map(|in_sync| ("min.insync.replicas", in_sync)));
        return Some((partitions, replicas, configs));
    }
    let replicas = match name {
        OFFSETS_TOPIC_NAME => "offsets.topic.replication.factor",
        _ => "transaction.state.log.replication.factor",
    };
    if name == TRANSACTION_TOPIC_NAME {
        let in_sync = config.value("transaction.state.log.min.isr").unwrap_or("2");
        configs.iter_mut().filter(|(name, _)| *name == "min.insync.replicas").for_each(|config| config.1 = in_sync);
    }
    Some((partitions, config.value(replicas)?.parse().ok()?, configs))
}

/// The replicas and the minimum ISR of `__share_group_state`. The settings of most small clusters are older than share
/// groups, and Kafka's defaults would not work there. So the topic follows `__consumer_offsets` unless they name it.
fn share_state_replicas<'a>(config: &'a BrokerConfig, image: &MetadataImage) -> Option<(i16, Option<&'a str>)> {
    const IN_SYNC: &str = "share.coordinator.state.topic.min.isr";
    let offsets = image.topic(OFFSETS_TOPIC_NAME);
    // A partition that is being reassigned has more replicas than the others.
    let of_offsets = offsets.and_then(|topic| topic.partitions().map(|(_, it)| it.replicas.len()).min());
    let replicas = match (config.set("share.coordinator.state.topic.replication.factor"), of_offsets) {
        (Some(set), _) => set.trim().parse().ok()?,
        (None, Some(replicas)) => i16::try_from(replicas).ok()?,
        (None, None) => config.value("offsets.topic.replication.factor")?.parse().ok()?,
    };
    Some((replicas, if replicas < 3 { config.set(IN_SYNC) } else { config.value(IN_SYNC) }))
}

/// Fills in the partition count and settings that a request for an internal topic omits, on a node without members.
pub(crate) fn complete<'a>(config: &'a BrokerConfig, mut topic: NewTopic<'a>) -> NewTopic<'a> {
    let Some((partitions, mut configs)) = internal(config, topic.name) else { return topic };
    if topic.partition_count == -1 && topic.assignments.is_empty() {
        topic.partition_count = partitions;
    }
    configs.retain(|(name, _)| topic.configs.iter().all(|(given, _)| given != name));
    topic.configs.extend(configs.into_iter().map(|(name, value)| (name, Some(value))));
    topic
}

/// Repairs an internal topic that format version 1 stores like an ordinary one, because a client had named it before
/// there was a group or a transaction. Retention would delete the state in it. Its records are moved to their
/// partitions afterwards ([`crate::coordination::relocation`]).
pub(crate) fn mend(
    config: &BrokerConfig,
    image: &MetadataImage,
    topic: &Topic,
    random: &mut dyn FnMut() -> u128,
) -> Decision<TopicAnswer<CreatedTopic>> {
    let mut decision = Decision { records: Vec::new(), answers: Vec::new() };
    let set = image.topic_config(&topic.name);
    let Some((partitions, configs)) = internal(config, &topic.name) else { return decision };
    if set.is_some_and(|set| set.contains_key(CLEANUP_POLICY)) {
        return decision;
    }
    if usize::try_from(partitions).is_ok_and(|partitions| partitions > topic.partition_count()) {
        let wanted = NewPartitions { name: &topic.name, partition_count: partitions, assignments: None };
        let grown = create_partitions(image, &[], &[wanted], random);
        if let Some(error) = grown.answers.into_iter().find_map(|(_, outcome)| outcome.err()) {
            decision.answers.push((topic.name.to_string(), Err(error)));
            return decision;
        }
        // Coordinators write their partition's epoch into markers, and an older one than before would be fenced.
        let epoch = topic.partitions().map(|(_, partition)| partition.leader_epoch).max().unwrap_or_default();
        decision.records.extend(grown.records.into_iter().map(|mut record| {
            if let MetadataRecord::Partition(partition) = &mut record {
                partition.leader_epoch = epoch;
            }
            record
        }));
    }
    let resource = ConfigResource { kind: ConfigResourceKind::TOPIC, name: topic.name.to_string() };
    let missing: BTreeMap<&str, &str> =
        configs.into_iter().filter(|(name, _)| !set.is_some_and(|set| set.contains_key(*name))).collect_map();
    let missing = missing.into_iter();
    decision.records.extend(missing.map(|(name, value)| MetadataRecord::config(&resource, name, Some(value))));
    decision
}
