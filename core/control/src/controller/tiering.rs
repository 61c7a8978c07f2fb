//! Keeps tiered topics away from brokers that would leave their logs offline, and guards the list of remote segments.
//!
//! The creation of `__remote_log_metadata` is not checked, because a Kafka broker stops if it cannot create the topic
//! as its settings say. The health report names a retention that would lose segments.

use corelane_core::base::NodeId;
use corelane_core::config::{BrokerConfig, TopicConfig};
use corelane_core::metadata::{BrokerRegistration, ConfigOverrides, MetadataImage, SupportedFeature};
use corelane_core::protocol::{ApiError, ErrorCode};
use corelane_core::remote::METADATA_TOPIC;

/// A broker with this feature in its registration has tiered storage on. No level is ever finalized.
pub(super) const FEATURE: &str = "corelane.tiered";
/// From this version of it on, a replica fetches the records that it lacks when tiering ends.
const REFETCH_VERSION: i16 = 2;
/// The setting that turns tiered storage on for a broker.
pub const BROKER_SETTING: &str = "remote.log.storage.system.enable";
/// The same for a topic.
pub const TOPIC_SETTING: &str = "remote.storage.enable";
/// The setting without which a topic cannot turn it off again.
pub const DELETION_SETTING: &str = "remote.log.delete.on.disable";

/// A broker that cannot have a replica of a tiered topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "Broker {0} has tiered storage off, or runs an older Corelane. Start this release there with \
     {BROKER_SETTING}=true, or remove it with `corelane cluster remove {0}`."
)]
pub(super) struct LacksTiering(pub(super) NodeId);

/// The feature that this broker adds to its registration.
#[must_use]
pub fn announced_feature(config: &BrokerConfig) -> Option<SupportedFeature> {
    config.remote.is_some().then(feature)
}

pub(super) fn feature() -> SupportedFeature {
    SupportedFeature { name: FEATURE.into(), min_supported_version: 0, max_supported_version: REFETCH_VERSION }
}

/// A broker without any feature of ours runs Kafka. Its registration does not tell, so it counts as able.
pub(super) fn can_tier(broker: &BrokerRegistration) -> bool {
    let names = || broker.features.iter().map(|feature| &*feature.name);
    names().any(|name| name == FEATURE) || !names().any(|name| name.starts_with("corelane."))
}

pub(super) fn lacks_tiering(image: &MetadataImage, id: NodeId) -> bool {
    image.broker(id).is_some_and(|broker| !can_tier(broker))
}

/// Whether a replica on this broker fetches its leader's earlier records when tiering ends. Any other begins its log
/// with its own first segment, and the other replicas adopt that start once it leads.
#[must_use]
pub fn can_refetch(broker: &BrokerRegistration) -> bool {
    broker.features.iter().any(|it| it.name == FEATURE && it.max_supported_version >= REFETCH_VERSION)
}

/// Whether a value of [`TOPIC_SETTING`] or [`BROKER_SETTING`] turns tiered storage on.
#[must_use]
pub fn is_on(value: &str) -> bool {
    value.trim().eq_ignore_ascii_case("true")
}

fn has_tiering(overrides: &ConfigOverrides) -> bool {
    overrides.get(TOPIC_SETTING).is_some_and(|value| is_on(value))
}

pub(super) fn is_tiered(image: &MetadataImage, topic: &str) -> bool {
    image.topic_config(topic).is_some_and(|overrides| has_tiering(overrides))
}

/// Those of a topic that is no longer tiered are deleted in the background.
pub(super) fn may_have_remote_segments(image: &MetadataImage, topic: &str) -> bool {
    image.topic_config(topic).is_some_and(|overrides| {
        has_tiering(overrides) || overrides.get(DELETION_SETTING).is_some_and(|value| is_on(value))
    })
}

/// It may visit all topics with settings.
fn has_tiered_topic(image: &MetadataImage) -> bool {
    image.topic_configs().any(|(_, overrides)| has_tiering(overrides))
}

/// Checks the brokers that get new replicas of a topic.
pub(super) fn check_replicas(image: &MetadataImage, topic: &str, ids: &[NodeId]) -> Result<(), ApiError> {
    match ids.iter().find(|id| is_tiered(image, topic) && lacks_tiering(image, **id)) {
        Some(id) => {
            let message = format!("The topic {topic} is tiered. {}", LacksTiering(*id));
            Err(ApiError::new(ErrorCode::INVALID_REPLICA_ASSIGNMENT, message))
        }
        None => Ok(()),
    }
}

/// Checks a valid setting of a new topic, or a new value.
///
/// A fenced broker counts, because it may return without a new registration.
pub(super) fn check_setting(image: &MetadataImage, topic: &str, name: &str, value: &str) -> Result<(), ApiError> {
    if name != TOPIC_SETTING || !is_on(value) {
        return Ok(());
    }
    let message = match image.brokers.values().find(|broker| !can_tier(broker)) {
        _ if topic == METADATA_TOPIC => format!("{METADATA_TOPIC} lists the remote segments, so it cannot be tiered."),
        Some(broker) => format!("{name}=true needs tiered storage on all brokers. {}", LacksTiering(broker.broker_id)),
        None => return Ok(()),
    };
    Err(ApiError::new(ErrorCode::INVALID_CONFIG, message))
}

/// Checks a valid change of a topic's settings. `broker` is the configuration of the controller's node.
pub(super) fn check_change(
    image: &MetadataImage,
    broker: &BrokerConfig,
    topic: &str,
    before: &ConfigOverrides,
    after: &ConfigOverrides,
) -> Result<(), ApiError> {
    if has_tiering(after) && !has_tiering(before) {
        check_setting(image, topic, TOPIC_SETTING, "true")?;
    }
    if has_tiering(before) && !has_tiering(after) {
        check_ending(image, topic)?;
    }
    if topic != METADATA_TOPIC || !has_tiered_topic(image) {
        return Ok(());
    }
    let before = TopicConfig::resolve(broker, before);
    let after = TopicConfig::resolve(broker, after);
    let limit = |config: &TopicConfig, value: i64| if config.cleanup_delete && value >= 0 { value } else { i64::MAX };
    let remedy = if after.cleanup_compact && !before.cleanup_compact {
        "cleanup.policy=delete"
    } else if limit(&after, after.retention_ms) < limit(&before, before.retention_ms) {
        "retention.ms=-1"
    } else if limit(&after, after.retention_bytes) < limit(&before, before.retention_bytes) {
        "retention.bytes=-1"
    } else {
        return Ok(());
    };
    let message =
        format!("With this change, {METADATA_TOPIC} would lose the remote segments of tiered topics. Set {remedy}.");
    Err(ApiError::new(ErrorCode::INVALID_CONFIG, message))
}

/// Checks that no replica would delete the others' records once the topic is no longer tiered.
fn check_ending(image: &MetadataImage, topic: &str) -> Result<(), ApiError> {
    let Some(found) = image.topic(topic) else { return Ok(()) };
    let shared = found.partitions().filter(|(_, partition)| partition.replicas.len() > 1);
    let mut replicas = shared.flat_map(|(_, partition)| partition.replicas.iter().copied());
    let Some(id) = replicas.find(|id| image.broker(*id).is_some_and(|broker| !can_refetch(broker))) else {
        return Ok(());
    };
    let message = format!(
        "Broker {id} runs Kafka or an older Corelane, or has tiered storage off. Without {TOPIC_SETTING}, its replicas \
         of {topic} could make the others delete records. Start this release there with {BROKER_SETTING}=true, or \
         move those replicas. To stop only the uploads, set remote.log.copy.disable=true."
    );
    Err(ApiError::new(ErrorCode::INVALID_CONFIG, message))
}

/// Checks that a topic may get more partitions.
pub(super) fn check_growth(topic: &str) -> Result<(), ApiError> {
    if topic != METADATA_TOPIC {
        return Ok(());
    }
    let message = format!(
        "The partition count of {METADATA_TOPIC} cannot change, because brokers would look for remote segments in \
         other partitions."
    );
    Err(ApiError::new(ErrorCode::INVALID_PARTITIONS, message))
}

/// Checks that a topic may be deleted, or lose records.
///
/// # Errors
/// It lists the remote segments of a tiered topic.
pub fn check_deletion(image: &MetadataImage, topic: &str) -> Result<(), ApiError> {
    if topic != METADATA_TOPIC || !has_tiered_topic(image) {
        return Ok(());
    }
    let message = format!(
        "{METADATA_TOPIC} lists the remote segments of tiered topics, which would be lost with it. Delete those \
         topics first, or turn their {TOPIC_SETTING} off."
    );
    Err(ApiError::new(ErrorCode::POLICY_VIOLATION, message))
}
