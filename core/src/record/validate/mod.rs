//! Validates produced batches, without regard to the partition's state.
//!
//! The checks come in Kafka's order, because a batch that breaks two rules must get the same error here as there.
//!
//! Every record is read, also in a compressed batch: consumers, lookups by time and share groups all rely on the header
//! matching the records. The payload is kept as it came, unless the topic wants another codec.

use crate::base::{Offset, Timestamp};
use crate::limits::{OPENED_KEY_BYTES_MAX, SMALL_PAYLOAD_BYTES_MAX};
use crate::protocol::ErrorCode;
use crate::record::batch::{Batch, BatchError};
use crate::record::batch_writer::BatchWriter;
use crate::record::codec::{self, Codec, CodecError, Compression};
use crate::record::header::{BatchHeader, TimestampType};
use crate::record::opened::Opened;
use crate::record::records::{RecordError, RecordHead, Records};
use crate::record::stream::{PayloadError, RecordStream};

mod produced;
#[cfg(test)]
mod tests;
mod timestamps;
mod valid_batch;

pub use produced::ProducedRecords;
pub(super) use timestamps::TimestampWindow;
pub use timestamps::hides_its_times;
pub use valid_batch::{StampedBatch, ValidBatch};

/// The topic settings that control validation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AppendRules {
    /// Largest batch, its first 12 bytes included (`max.message.bytes`).
    pub max_message_bytes: u64,
    /// Largest batch that fits a segment (`segment.bytes`).
    pub segment_bytes: u64,
    /// The kind of timestamp that is stored (`message.timestamp.type`).
    pub timestamp_type: TimestampType,
    /// How far behind the broker's clock a record may be (`message.timestamp.before.max.ms`).
    pub timestamp_before_max_ms: i64,
    /// How far ahead of the broker's clock a record may be (`message.timestamp.after.max.ms`).
    pub timestamp_after_max_ms: i64,
    /// The stored codec and its level (`compression.type`).
    pub compression: CompressionRule,
    /// Whether each record needs a key (`cleanup.policy` contains `compact`).
    pub compacted: bool,
}

impl Default for AppendRules {
    /// Kafka's defaults.
    fn default() -> Self {
        Self {
            max_message_bytes: 1_048_588,
            segment_bytes: 1 << 30,
            timestamp_type: TimestampType::CreateTime,
            timestamp_before_max_ms: i64::MAX,
            timestamp_after_max_ms: 3_600_000,
            compression: CompressionRule::Producer,
            compacted: false,
        }
    }
}

/// The codec in which batches are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CompressionRule {
    /// Keep the producer's codec.
    Producer,
    /// This one; a batch with another codec is compressed again.
    Topic(Compression),
}

/// A rejected batch, as the Produce response reports it for its partition.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{code:?}: {message}")]
pub struct AppendError {
    /// Error of the partition.
    pub code: ErrorCode,
    /// Text for `error_message`.
    pub message: String,
    /// The first records at fault; empty if the whole batch is.
    pub record_errors: Vec<RecordFault>,
}

/// One record at fault (KIP-467).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordFault {
    /// Index of the record in its batch.
    pub index: i32,
    pub message: String,
}

impl AppendError {
    /// The whole batch is refused.
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        Self { code, message: message.into(), record_errors: Vec::new() }
    }
}

/// First version of Produce whose senders know zstd (KIP-110).
const PRODUCE_VERSION_WITH_ZSTD: i16 = 7;

/// Refuses what a Produce request of `version` (3 or above) may not carry. Goes before [`validate_produce`], which
/// does not know the version.
///
/// # Errors
/// `UNSUPPORTED_COMPRESSION_TYPE`.
pub fn check_produce_version(header: &BatchHeader, version: i16) -> Result<(), AppendError> {
    if header.attributes().codec() == Some(Codec::Zstd) && version < PRODUCE_VERSION_WITH_ZSTD {
        let message = format!("zstd needs Produce {PRODUCE_VERSION_WITH_ZSTD} or later, this is {version}");
        return Err(AppendError::new(ErrorCode::UNSUPPORTED_COMPRESSION_TYPE, message));
    }
    Ok(())
}

/// Checks the records that a client sent for one partition: exactly one batch that keeps every rule which does not
/// depend on the partition's state. `now` is the broker's clock, for the window of timestamps.
///
/// # Errors
/// The error of the partition in the Produce answer.
pub fn validate_produce(
    records: &ProducedRecords,
    rules: &AppendRules,
    now: Timestamp,
) -> Result<ValidBatch, AppendError> {
    let produced = ProducedBatch::new(records, rules, now)?;
    let max_timestamp = match (produced.check_if_quick(), produced.target) {
        (Some(checked), _) => checked?,
        (None, Some(target)) => return fit_segment(produced.recompress(target)?, rules),
        (None, None) => produced.check_stream(RecordStream::portable(&produced.batch).map_err(reject_unreadable)?)?,
    };
    fit_segment(ValidBatch::keep(produced.batch, max_timestamp), rules)
}

/// As [`validate_produce`], but `None` if the payload is not [small](SMALL_PAYLOAD_BYTES_MAX) once it is
/// decompressed, or needs another codec. That takes time in proportion to the uncompressed size, so a shard leaves it
/// to another thread. This function allocates nothing for a valid batch.
#[must_use]
pub fn validate_if_quick(
    records: &ProducedRecords,
    rules: &AppendRules,
    now: Timestamp,
) -> Option<Result<ValidBatch, AppendError>> {
    // The other thread computes the checksum too, which should not be paid twice for a large batch.
    if records.is_compressed() && records.bytes().len() > SMALL_PAYLOAD_BYTES_MAX {
        return None;
    }
    let produced = match ProducedBatch::new(records, rules, now) {
        Ok(produced) => produced,
        Err(error) => return Some(Err(error)),
    };
    let checked = produced.check_if_quick()?;
    Some(checked.and_then(|max_timestamp| fit_segment(ValidBatch::keep(produced.batch, max_timestamp), rules)))
}

fn fit_segment(valid: ValidBatch, rules: &AppendRules) -> Result<ValidBatch, AppendError> {
    check_segment(bytes_u64(valid.size_bytes()), rules).map(|()| valid)
}

/// A batch that has passed all checks but those of its records.
struct ProducedBatch<'a> {
    batch: Batch,
    codec: Codec,
    /// The topic's codec, if it is another one.
    target: Option<Compression>,
    /// The invalid records that an error may list.
    listed_max: usize,
    rules: &'a AppendRules,
    now: Timestamp,
}

impl<'a> ProducedBatch<'a> {
    fn new(records: &ProducedRecords, rules: &'a AppendRules, now: Timestamp) -> Result<Self, AppendError> {
        let batch = single_batch(records)?;
        check_envelope(&batch, rules)?;
        let codec = check_header(batch.header())?;
        if let Some(message) = codec::portability_fault(codec, batch.payload_slice()) {
            return Err(AppendError::new(ErrorCode::INVALID_RECORD, message));
        }
        let target = match rules.compression {
            CompressionRule::Topic(target) if target.codec != codec => Some(target),
            _ => None,
        };
        Ok(Self { batch, codec, target, listed_max: records.record_errors_max(), rules, now })
    }

    /// Checks a payload that is kept, if it is uncompressed or small. Returns the largest timestamp.
    fn check_if_quick(&self) -> Option<Result<Timestamp, AppendError>> {
        let check = |plain: &[u8]| {
            let mut records = Records::new(plain, self.batch.header().record_count());
            let next = || records.next().map(|record| record.map(|record| record.head()).map_err(PayloadError::Record));
            check_records(self.batch.header(), self.listed_max, next, self.rules, self.now)
        };
        match self.codec {
            _ if self.target.is_some() => None,
            Codec::None => Some(check(self.batch.payload_slice())),
            codec => codec::with_quick(codec, self.batch.payload_slice(), check),
        }
    }

    fn check_stream(&self, mut stream: RecordStream<'_>) -> Result<Timestamp, AppendError> {
        // A cleaner will hold each key.
        let key_bytes_max = if self.rules.compacted { OPENED_KEY_BYTES_MAX } else { usize::MAX };
        check_records(self.batch.header(), self.listed_max, || stream.next_checked(key_bytes_max), self.rules, self.now)
    }

    /// Checks the records, and compresses them as the topic wants it.
    fn recompress(&self, target: Compression) -> Result<ValidBatch, AppendError> {
        let opened = Opened::new(&self.batch).map_err(reject_unreadable)?;
        let stream = opened.records(self.batch.header().record_count()).map_err(reject_unreadable)?;
        recompress(&self.batch, &opened, target, self.check_stream(stream)?, self.rules)
    }
}

/// The one batch in `records`. Bytes after it that are too few to be a batch are dropped, as Kafka does.
fn single_batch(records: &ProducedRecords) -> Result<Batch, AppendError> {
    let (batch, mut rest) = match records.split() {
        Ok((batch, rest)) if rest.is_empty() => return Ok(batch),
        Ok(split) => split,
        Err(error @ BatchError::Incomplete { .. }) => {
            return Err(AppendError::new(ErrorCode::INVALID_RECORD, format!("no whole record batch: {error}")));
        }
        Err(error @ BatchError::LegacyMagic(_)) => {
            return Err(AppendError::new(
                ErrorCode::INVALID_RECORD,
                format!("only message format 2 is accepted: {error}"),
            ));
        }
        Err(error @ (BatchError::LengthTooSmall(_) | BatchError::UnknownMagic(_) | BatchError::DamagedMessage(_))) => {
            return Err(AppendError::new(ErrorCode::CORRUPT_MESSAGE, error.to_string()));
        }
    };
    match Batch::split_from(&mut rest) {
        Err(BatchError::Incomplete { .. }) => Ok(batch),
        Ok(_) | Err(BatchError::LegacyMagic(_)) => {
            Err(AppendError::new(ErrorCode::INVALID_RECORD, "more than one record batch for a partition"))
        }
        Err(error) => Err(AppendError::new(ErrorCode::CORRUPT_MESSAGE, format!("after the first batch: {error}"))),
    }
}

/// Base offset, size and checksum.
fn check_envelope(batch: &Batch, rules: &AppendRules) -> Result<(), AppendError> {
    let base_offset = batch.header().base_offset();
    if base_offset != Offset(0) {
        return Err(AppendError::new(
            ErrorCode::INVALID_RECORD,
            format!("the base offset of a produced batch must be 0, not {base_offset}"),
        ));
    }
    check_size(batch.bytes().len(), rules)?;
    if !batch.is_crc_valid() {
        return Err(AppendError::new(ErrorCode::CORRUPT_MESSAGE, "the checksum of the record batch does not match"));
    }
    Ok(())
}

pub(super) fn check_size(bytes: usize, rules: &AppendRules) -> Result<(), AppendError> {
    if bytes_u64(bytes) > rules.max_message_bytes {
        let message = format!("the record batch has {bytes} bytes, the topic allows {}", rules.max_message_bytes);
        return Err(AppendError::new(ErrorCode::MESSAGE_TOO_LARGE, message));
    }
    Ok(())
}

pub(super) fn check_segment(bytes: u64, rules: &AppendRules) -> Result<(), AppendError> {
    if bytes > rules.segment_bytes {
        let segment_bytes = rules.segment_bytes;
        let message =
            format!("the batch of {bytes} bytes is larger than a segment of the topic, {segment_bytes} bytes");
        return Err(AppendError::new(ErrorCode::RECORD_LIST_TOO_LARGE, message));
    }
    Ok(())
}

/// Counts, producer fields, flags and codec.
fn check_header(header: &BatchHeader) -> Result<Codec, AppendError> {
    let invalid = |message: String| Err(AppendError::new(ErrorCode::INVALID_RECORD, message));
    let (count, last_delta) = (header.record_count(), header.last_offset_delta());
    if last_delta < 0 {
        return invalid(format!("the last offset delta is {last_delta}"));
    }
    if count <= 0 {
        return invalid(format!("the batch claims {count} records"));
    }
    if last_delta.checked_add(1) != Some(count) {
        return invalid(format!("{count} records cannot have a last offset delta of {last_delta}"));
    }
    if header.has_producer() && header.base_sequence().0 < 0 {
        return invalid(format!("producer {} sent base sequence {}", header.producer_id(), header.base_sequence()));
    }
    if header.attributes().is_control() {
        return invalid("clients may not write control records".to_owned());
    }
    let Some(codec) = header.attributes().codec() else {
        return Err(AppendError::new(ErrorCode::CORRUPT_MESSAGE, "no codec has the number in the batch's attributes"));
    };
    Ok(codec)
}

/// Walks the records that `next` returns, and returns their largest timestamp.
fn check_records(
    header: &BatchHeader,
    listed_max: usize,
    next: impl FnMut() -> Option<Result<RecordHead, PayloadError>>,
    rules: &AppendRules,
    now: Timestamp,
) -> Result<Timestamp, AppendError> {
    let mut faults = Faults { listed_max, ..Faults::default() };
    let mut max_timestamp = Timestamp::NONE;
    let window = TimestampWindow::new(header.attributes().timestamp_type(), rules, now);
    for (index, record) in (0..).zip(std::iter::from_fn(next)) {
        let record = record.map_err(reject_payload)?;
        let timestamp = match header.attributes().timestamp_type() {
            TimestampType::CreateTime => Timestamp(header.base_timestamp().0.wrapping_add(record.timestamp_delta_ms)),
            TimestampType::LogAppendTime => header.max_timestamp(),
        };
        max_timestamp = max_timestamp.max(timestamp);
        if record.offset_delta != index {
            faults.add(index, ErrorCode::INVALID_RECORD, || {
                format!("the offset delta is {}, expected {index}", record.offset_delta)
            });
        } else if rules.compacted && !record.has_key {
            faults.add(index, ErrorCode::INVALID_RECORD, || "a compacted topic needs a key in each record".to_owned());
        } else if let Some(message) = window.fault(timestamp) {
            faults.add(index, ErrorCode::INVALID_TIMESTAMP, || message);
        }
    }
    faults.into_result().map(|()| max_timestamp)
}

/// The records at fault so far.
#[derive(Default)]
pub(super) struct Faults {
    total: usize,
    any_timestamp: bool,
    listed: Vec<RecordFault>,
    /// The first one is listed in any case.
    listed_max: usize,
}

impl Faults {
    pub(super) fn is_empty(&self) -> bool {
        self.total == 0
    }

    pub(super) fn add(&mut self, index: i32, code: ErrorCode, message: impl FnOnce() -> String) {
        self.total = self.total.saturating_add(1);
        self.any_timestamp |= code == ErrorCode::INVALID_TIMESTAMP;
        if self.listed.len() < self.listed_max.max(1) {
            self.listed.push(RecordFault { index, message: message() });
        }
    }

    pub(super) fn into_result(self) -> Result<(), AppendError> {
        let Some(first) = self.listed.first() else { return Ok(()) };
        let code = if self.any_timestamp { ErrorCode::INVALID_TIMESTAMP } else { ErrorCode::INVALID_RECORD };
        let message = format!("{} records refused, first record {}: {}", self.total, first.index, first.message);
        Err(AppendError { code, message, record_errors: self.listed })
    }
}

fn reject_payload(error: PayloadError) -> AppendError {
    match error {
        PayloadError::Codec(error) => reject_unreadable(error),
        PayloadError::Record(error @ (RecordError::TooLarge { .. } | RecordError::KeyTooLarge { .. })) => {
            AppendError::new(ErrorCode::MESSAGE_TOO_LARGE, error.to_string())
        }
        PayloadError::Record(error) => AppendError::new(ErrorCode::INVALID_RECORD, error.to_string()),
    }
}

/// The checksum of the batch is right, so the client has made it this way. It would retry after CORRUPT_MESSAGE.
fn reject_unreadable(error: CodecError) -> AppendError {
    match error {
        CodecError::Corrupt => AppendError::new(ErrorCode::INVALID_RECORD, error.to_string()),
        error => reject_codec(error),
    }
}

pub(super) fn reject_codec(error: CodecError) -> AppendError {
    let code = match error {
        CodecError::UnknownCodec | CodecError::Corrupt => ErrorCode::CORRUPT_MESSAGE,
        CodecError::TooLarge { .. } => ErrorCode::MESSAGE_TOO_LARGE,
    };
    AppendError::new(code, error.to_string())
}

/// The batch with its payload compressed as the topic wants it.
fn recompress(
    batch: &Batch,
    opened: &Opened<'_>,
    target: Compression,
    max_timestamp: Timestamp,
    rules: &AppendRules,
) -> Result<ValidBatch, AppendError> {
    let limit_bytes = size_limit(rules);
    let reject = |error| match error {
        CodecError::TooLarge { limit_bytes: passed } if passed == limit_bytes => {
            let codec = target.codec.name();
            let message =
                format!("with the topic's codec, {codec}, the record batch has more than {limit_bytes} bytes");
            AppendError::new(ErrorCode::MESSAGE_TOO_LARGE, message)
        }
        error => reject_codec(error),
    };
    let mut writer = BatchWriter::new(target, limit_bytes).map_err(reject)?;
    let mut plain = opened.reader().map_err(reject_codec)?;
    std::io::copy(&mut plain, &mut writer).map_err(|error| reject(CodecError::of_stream(&error)))?;

    let mut header = *batch.header();
    let attributes = header.attributes().with_codec(target.codec).with_timestamp_type(TimestampType::CreateTime);
    header.set_attributes(attributes);
    header.set_timestamps(header.base_timestamp(), max_timestamp);
    writer.finish(header).map(ValidBatch::internal).map_err(reject)
}

/// The size limit of a rebuilt batch.
pub(super) fn size_limit(rules: &AppendRules) -> usize {
    usize::try_from(rules.max_message_bytes).unwrap_or(usize::MAX)
}

pub(super) fn bytes_u64(bytes: usize) -> u64 {
    u64::try_from(bytes).unwrap_or(u64::MAX)
}
