//! The settings of share coordinators and of their topic.

use super::SHARE_STATE_TOPIC_NAME;
use crate::config::BrokerConfig;
use crate::coordinator::compression::codec_of;
use crate::protocol::{ApiError, ErrorCode};
use crate::record::Codec;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShareStateSettings {
    /// Update records of a share partition between two of its snapshots.
    pub updates_per_snapshot: u64,
    /// Time between two rounds of cold snapshots.
    pub cold_interval_ms: u64,
    /// Time between two moves of the log's start.
    pub prune_interval_ms: u64,
    /// The codec for large batches.
    pub codec: Codec,
}

impl ShareStateSettings {
    #[must_use]
    pub fn of(broker: &BrokerConfig) -> Self {
        let number = |name: &str| broker.value(name).and_then(|text| text.parse().ok()).unwrap_or_default();
        Self {
            updates_per_snapshot: number("share.coordinator.snapshot.update.records.per.snapshot"),
            cold_interval_ms: number("share.coordinator.cold.partition.snapshot.interval.ms"),
            prune_interval_ms: number("share.coordinator.state.topic.prune.interval.ms"),
            codec: codec_of(broker.value("share.coordinator.state.topic.compression.codec")),
        }
    }
}

/// Checks a valid setting of any topic against the needs of share coordinators.
///
/// # Errors
/// It would compact their topic.
pub fn check_topic_setting(topic: &str, name: &str, value: &str) -> Result<(), ApiError> {
    if topic == SHARE_STATE_TOPIC_NAME && name == "cleanup.policy" && value.contains("compact") {
        let message = "Compaction of __share_group_state would drop acknowledgements. Set cleanup.policy=delete; the \
                       share coordinators remove old records themselves.";
        return Err(ApiError::new(ErrorCode::INVALID_CONFIG, message));
    }
    Ok(())
}
