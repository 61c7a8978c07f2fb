//! The timestamps that a topic accepts, and when the header of a compressed batch can be trusted about them.

use super::AppendRules;
use crate::base::{LeaderEpoch, ProducerEpoch, Timestamp};
use crate::limits::BELIEVED_TIMES_MS;
use crate::record::header::{BatchHeader, TimestampType};

/// Checks the header's first and largest timestamps against the window, without reading records. A batch that fails is
/// decompressed, so that the response can list the invalid records.
pub(super) fn are_declared_timestamps_good(
    header: &BatchHeader,
    version: i16,
    rules: &AppendRules,
    now: Timestamp,
) -> bool {
    let window = TimestampWindow::new(header.attributes().timestamp_type(), rules, now);
    let first = match header.attributes().timestamp_type() {
        TimestampType::CreateTime => header.base_timestamp(),
        TimestampType::LogAppendTime => header.max_timestamp(),
    };
    let is_needed = rules.timestamp_type == TimestampType::CreateTime;
    window.fault(first).is_none()
        && window.fault(header.max_timestamp()).is_none()
        && !(is_needed && (hides_its_times(header) || may_name_too_early(header, version, now)))
}

/// Whether the header's maximum timestamp is certainly wrong, so that the records must be read. That is the case if it
/// is below the base timestamp, which every known client takes from one of the records.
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

/// Last version of Produce that clients with doubtful timestamps send. Java has sent later ones since 2.4, and today's
/// franz-go and librdkafka send them too.
const PRODUCE_VERSION_OF_DOUBTFUL_TIMES: i16 = 7;

/// Whether the largest timestamp of a compressed batch may be too early although it is not below the base. Two clients
/// send such headers where the application sets the times:
///
/// | client | largest timestamp in the header | how its batches are known |
/// | --- | --- | --- |
/// | kafka-go's `Conn`, and its `Writer` before 0.4 | that of the last record | leader epoch −1 and no producer |
/// | kafkajs | the largest one that the application set, while records without one get the present | leader epoch 0, and a producer epoch of at least 0 even without an idempotent producer |
///
/// Some correct clients look the same: Java before 2.4 without idempotence like the first, and idempotent producers of
/// Sarama and of older librdkafka like the second.
///
/// Records that are sent when they are created have timestamps close to the broker's clock, so the error is small. Only
/// older batches are decompressed.
///
/// A batch without a maximum timestamp is decompressed for every client: a record has a timestamp if its delta is above
/// 0.
fn may_name_too_early(header: &BatchHeader, version: i16, now: Timestamp) -> bool {
    let is_kafka_go = header.leader_epoch() == LeaderEpoch(-1) && !header.has_producer();
    let is_kafkajs = header.leader_epoch() == LeaderEpoch(0) && header.producer_epoch() >= ProducerEpoch(0);
    let is_doubtful = version <= PRODUCE_VERSION_OF_DOUBTFUL_TIMES && (is_kafka_go || is_kafkajs);
    header.attributes().timestamp_type() == TimestampType::CreateTime
        && header.record_count() > 1
        && (is_doubtful || header.max_timestamp() == Timestamp::NONE)
        && header.max_timestamp().0 < now.0.saturating_sub(BELIEVED_TIMES_MS)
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
