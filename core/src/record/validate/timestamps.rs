//! The timestamps that a topic accepts, and the stored headers that are wrong about them.

use super::AppendRules;
use crate::base::Timestamp;
use crate::record::header::{BatchHeader, TimestampType};

/// Whether the maximum timestamp in a stored header is certainly wrong, so that the records must be read. That is the
/// case if it is below the base timestamp, which every known client takes from one of the records.
///
/// - Sarama before 1.45.1 leaves the field at −1, with every codec and setting. It is the reason for this check.
/// - Honest headers are never caught: the Java client, librdkafka, franz-go, kafka-go's `Writer`, kafka-python,
///   aiokafka, kafkajs, ruby-kafka, brod and kayrock compute the largest timestamp, which is at least that of the first
///   record.
///
/// Equal base and maximum timestamps are not suspicious, even with several records. The clients above send them for
/// records of the same millisecond, and kafkajs for every batch whose application sets no timestamps.
#[must_use]
pub fn hides_its_times(header: &BatchHeader) -> bool {
    let attributes = header.attributes();
    // A delete horizon stands where the base timestamp would.
    attributes.timestamp_type() == TimestampType::CreateTime
        && !attributes.has_delete_horizon()
        && header.max_timestamp() < header.base_timestamp()
}

/// Which timestamps a topic takes at a moment.
pub(in crate::record) struct TimestampWindow {
    is_checked: bool,
    is_append_time: bool,
    earliest: i64,
    latest: i64,
}

impl TimestampWindow {
    /// `kind` is the timestamp type in the client's header.
    pub(in crate::record) fn new(kind: TimestampType, rules: &AppendRules, now: Timestamp) -> Self {
        Self {
            is_checked: rules.timestamp_type == TimestampType::CreateTime,
            is_append_time: kind == TimestampType::LogAppendTime,
            earliest: now.0.saturating_sub(rules.timestamp_before_max_ms),
            latest: now.0.saturating_add(rules.timestamp_after_max_ms),
        }
    }

    /// Kafka rejects a client's `LogAppendTime` only where it does not check the timestamp itself. Otherwise the batch
    /// is stored as `CreateTime`, see [`ValidBatch`].
    pub(in crate::record) fn fault(&self, timestamp: Timestamp) -> Option<String> {
        if self.is_checked && timestamp != Timestamp::NONE {
            let is_outside = timestamp.0 < self.earliest || timestamp.0 > self.latest;
            return is_outside
                .then(|| format!("timestamp {timestamp} is outside {} to {}", self.earliest, self.latest));
        }
        self.is_append_time.then(|| "only the broker may set the append time".to_owned())
    }
}
