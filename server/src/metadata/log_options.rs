//! The options for opening the metadata log. A controller syncs each record, and a broker keeps only a cache.

use corelane_core::base::{LeaderEpoch, Uuid};
use corelane_core::config::{BrokerConfig, TopicConfig, TopicOverrides};
use corelane_core::metadata::METADATA_TOPIC_NAME;
use corelane_core::partition::{Leadership, LogSettings};

use super::METADATA_PARTITION;
use crate::catalog::log_settings;
use crate::storage::{Checkpoints, OpenOptions, PartitionKey};

/// The options for the metadata log of this node.
pub(crate) fn metadata_log<'a>(
    config: &BrokerConfig,
    checkpoints: &'a Checkpoints,
    is_synced: bool,
) -> OpenOptions<'a> {
    OpenOptions {
        topic: METADATA_TOPIC_NAME,
        key: PartitionKey { topic: Uuid::METADATA_TOPIC, index: METADATA_PARTITION },
        settings: metadata_log_settings(config, if is_synced { 1 } else { i64::MAX }),
        leadership: Leadership::Theirs(LeaderEpoch(0)),
        checkpoints,
        // A broker fetches missing records from the leader.
        is_cache: !is_synced,
        synced_to: None,
        is_sole: false,
        may_have_followed: false,
    }
}

/// The settings of the metadata log, as in Kafka. Retention is off: segments are deleted only below a snapshot.
fn metadata_log_settings(broker: &BrokerConfig, flush_messages: i64) -> LogSettings {
    let overrides = [
        ("flush.messages", flush_messages.to_string()),
        ("internal.segment.bytes", broker.metadata_segment_bytes.to_string()),
        ("segment.ms", broker.metadata_segment_ms.max(1).to_string()),
        ("retention.bytes", "-1".to_owned()),
        ("retention.ms", "-1".to_owned()),
        ("file.delete.delay.ms", "0".to_owned()),
    ];
    let overrides = TopicOverrides::from(overrides.map(|(name, value)| (name.to_owned(), value)));
    log_settings(&TopicConfig::resolve(&BrokerConfig::default(), &overrides), broker)
}
