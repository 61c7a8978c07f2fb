//! Up-converts produced messages of formats 0 and 1 to one batch of format 2 (Produce 0 to 2).
//!
//! The rules and their order are those of Kafka 3.9, the last release that accepted these formats. A set has either any
//! number of plain messages or a single wrapper, all in one format. The client's offsets are ignored, but those in a
//! wrapper of format 1 must be consistent.

use std::io::Write;

use super::message::{self, Entries, Entry, MAGIC_OF_BATCHES, Malformed, Message};
use super::wrapper::{Contents, InnerMessages, frame};
use crate::base::{Offset, Timestamp};
use crate::limits::LEGACY_INLINE_BYTES_MAX;
use crate::protocol::ErrorCode;
use crate::record::batch_writer::BatchWriter;
use crate::record::builder::{RecordDeltas, nullable_size_bytes, put_nullable_bytes, put_record_start};
use crate::record::codec::{Codec, CodecError, Compression};
use crate::record::header::{Attributes, BatchHeader, TimestampType};
use crate::record::opened::Opened;
use crate::record::records::{put_varint, varint_bytes};
use crate::record::validate::{
    AppendError, AppendRules, CompressionRule, Faults, ProducedRecords, TimestampWindow, ValidBatch, bytes_u64,
    check_segment, check_size, reject_codec, size_limit, validate_produce,
};

/// The end of a record that has no headers.
const NO_HEADERS: [u8; 1] = [0];

/// Whether the set is small and needs no codec, so that converting it inline is faster than using another thread.
#[must_use]
pub fn is_quick(records: &[u8], rules: &AppendRules) -> bool {
    let compresses = matches!(rules.compression, CompressionRule::Topic(target) if target.codec != Codec::None);
    let mut entries = Entries::new(records);
    records.len() <= LEGACY_INLINE_BYTES_MAX
        && !compresses
        && entries.all(|entry| {
            entry.is_ok_and(|entry| {
                entry.magic() < MAGIC_OF_BATCHES && entry.unchecked().is_ok_and(|message| !message.is_wrapper())
            })
        })
}

/// Whether there is no whole message at all. Kafka 3.9 answers such a produce with success and offset −1.
#[must_use]
pub fn is_empty(records: &[u8]) -> bool {
    Entries::new(records).next().is_none()
}

/// Checks what a client sent in Produce 0 to 2 for one partition, and makes it one batch of format 2. A batch that is
/// of format 2 already is taken too, as Kafka 3.9 does. `now` is the broker's clock, for the window of timestamps.
///
/// # Errors
/// The error of the partition in the Produce answer.
pub fn validate_legacy_produce(
    records: &ProducedRecords,
    rules: &AppendRules,
    now: Timestamp,
) -> Result<ValidBatch, AppendError> {
    let source = check_entries(records.bytes(), rules)?;
    let mut entries = Entries::new(records.bytes()).flatten();
    let Some(first) = entries.next() else {
        return Err(AppendError::new(ErrorCode::INVALID_RECORD, "no whole message"));
    };
    if first.magic() == MAGIC_OF_BATCHES {
        return validate_produce(records, rules, now);
    }
    let compression = match rules.compression {
        CompressionRule::Topic(target) => target,
        CompressionRule::Producer => Compression { codec: source, level: None },
    };
    let mut conversion = Conversion::new(rules, now, compression)?;
    if source == Codec::None {
        conversion.add(&first)?;
        for entry in entries {
            if entry.magic() != first.magic() {
                let message = format!("messages of formats {} and {} in one set", first.magic(), entry.magic());
                return Err(AppendError::new(ErrorCode::INVALID_RECORD, message));
            }
            conversion.add(&entry)?;
        }
    } else {
        if entries.next().is_some() {
            return Err(AppendError::new(ErrorCode::INVALID_RECORD, "a compressed message is not alone in its set"));
        }
        conversion.open(&first)?;
    }
    conversion.finish()
}

/// Sizes and checksums of everything in the set, and the codec of its last wrapper.
fn check_entries(records: &[u8], rules: &AppendRules) -> Result<Codec, AppendError> {
    let mut source = Codec::None;
    for entry in Entries::new(records) {
        let entry = entry.map_err(reject_malformed)?;
        let is_batch = entry.magic() == MAGIC_OF_BATCHES;
        if is_batch && entry.offset != Offset(0) {
            return Err(AppendError::new(ErrorCode::INVALID_RECORD, "the base offset of a produced batch must be 0"));
        }
        check_size(entry.size_bytes(), rules)?;
        if is_batch {
            // Alone it is checked as the batch that it is; among messages it is refused.
            continue;
        }
        entry.check().map_err(reject_malformed)?;
        match message::codec(entry.attributes()) {
            Ok(Codec::None) => {}
            Ok(codec) => source = codec,
            Err(number) => {
                return Err(AppendError::new(ErrorCode::CORRUPT_MESSAGE, format!("no codec has the number {number}")));
            }
        }
    }
    Ok(source)
}

/// The batch under construction. Its records are compressed as they arrive.
struct Conversion<'a> {
    rules: &'a AppendRules,
    now: Timestamp,
    codec: Codec,
    writer: BatchWriter,
    /// The batch exceeds the size limit. Nothing more is written, but the remaining messages are still validated.
    is_too_large: bool,
    records: i32,
    base_timestamp: Timestamp,
    max_timestamp: Timestamp,
    /// The bytes of a record in front of its value. They are written before the next one begins.
    record_start: Vec<u8>,
}

impl<'a> Conversion<'a> {
    fn new(rules: &'a AppendRules, now: Timestamp, compression: Compression) -> Result<Self, AppendError> {
        Ok(Self {
            rules,
            now,
            codec: compression.codec,
            writer: BatchWriter::new(compression, size_limit(rules)).map_err(reject_codec)?,
            is_too_large: false,
            records: 0,
            base_timestamp: Timestamp::NONE,
            max_timestamp: Timestamp::NONE,
            record_start: Vec::new(),
        })
    }

    /// Adds a plain message. Kafka treats each as a batch of its own, so the first invalid one determines the error.
    fn add(&mut self, entry: &Entry<'_>) -> Result<(), AppendError> {
        let message = entry.unchecked().map_err(reject_malformed)?;
        let window = TimestampWindow::new(message.timestamp_type(), self.rules, self.now);
        let mut faults = Faults::default();
        self.check(0, &message, message.timestamp, &window, &mut faults);
        faults.into_result()?;
        self.begin_record(message.timestamp, message.key, message.value.map(<[u8]>::len))?;
        self.write(message.value.unwrap_or_default())?;
        self.end_record()
    }

    /// Adds the messages in a wrapper.
    fn open(&mut self, entry: &Entry<'_>) -> Result<(), AppendError> {
        let invalid = |why: String| Err(AppendError::new(ErrorCode::INVALID_RECORD, why));
        let wrapper = entry.unchecked().map_err(reject_malformed)?;
        let codec = wrapper.codec().unwrap_or_default();
        if codec == Codec::Zstd {
            return invalid(format!("zstd cannot be in a message of format {}", wrapper.magic));
        }
        let Some(value) = wrapper.value else {
            return invalid("a compressed message without a value".to_owned());
        };
        let frame = frame(codec, wrapper.magic, value);
        let opened = Opened::of(codec, &frame).map_err(reject_codec)?;
        let Some(Contents { messages, last_offset }) = Contents::of(&opened)? else {
            return invalid("a compressed message with nothing in it".to_owned());
        };
        // Some librdkafka sends 0 whatever is inside.
        if wrapper.magic > 0 && wrapper.offset != Offset(0) && wrapper.offset < last_offset {
            return invalid(format!(
                "wrapper offset {} is below that of its last message, {last_offset}",
                wrapper.offset
            ));
        }

        let window = TimestampWindow::new(wrapper.timestamp_type(), self.rules, self.now);
        let mut faults = Faults::default();
        let mut inner = InnerMessages::new(&opened)?;
        for index in (0..).take(messages) {
            let (message, value_bytes) = inner.next_message()?;
            if message.is_wrapper() {
                return invalid(format!("message {index} in a compressed message is compressed itself"));
            }
            if message.magic != wrapper.magic {
                faults.add(index, ErrorCode::INVALID_RECORD, || {
                    format!("its format is {}, that of its wrapper is {}", message.magic, wrapper.magic)
                });
                continue;
            }
            let timestamp = match wrapper.timestamp_type() {
                TimestampType::CreateTime => message.timestamp,
                TimestampType::LogAppendTime => wrapper.timestamp,
            };
            self.check(index, &message, timestamp, &window, &mut faults);
            if faults.is_empty() {
                self.begin_record(timestamp, message.key, value_bytes)?;
                inner.pass_value(|piece| self.write(piece))?;
                self.end_record()?;
            }
            inner.check()?;
        }
        faults.into_result()
    }

    fn check(
        &self,
        index: i32,
        message: &Message<'_>,
        timestamp: Timestamp,
        window: &TimestampWindow,
        faults: &mut Faults,
    ) {
        if self.rules.compacted && message.key.is_none() {
            faults.add(index, ErrorCode::INVALID_RECORD, || "a compacted topic needs a key in each record".to_owned());
        } else if let Some(why) = window.fault(timestamp) {
            faults.add(index, ErrorCode::INVALID_TIMESTAMP, || why);
        } else if timestamp < Timestamp::NONE {
            faults.add(index, ErrorCode::INVALID_TIMESTAMP, || format!("timestamp {timestamp} is negative"));
        }
    }

    /// Writes a record up to its value, which has `value_bytes` and follows.
    fn begin_record(
        &mut self,
        timestamp: Timestamp,
        key: Option<&[u8]>,
        value_bytes: Option<usize>,
    ) -> Result<(), AppendError> {
        if self.records == 0 {
            self.base_timestamp = timestamp;
        }
        self.max_timestamp = self.max_timestamp.max(timestamp);
        let timestamp_ms = timestamp.0.wrapping_sub(self.base_timestamp.0);
        let deltas = RecordDeltas { offset: self.records, timestamp_ms };
        self.records = self.records.saturating_add(1);

        let value_length = value_bytes.map_or(-1, |bytes| i32::try_from(bytes).unwrap_or(i32::MAX));
        let rest_bytes = [varint_bytes(value_length), value_bytes.unwrap_or(0), NO_HEADERS.len()];
        let rest_bytes = rest_bytes.into_iter().fold(nullable_size_bytes(key), usize::saturating_add);
        let mut start = std::mem::take(&mut self.record_start);
        start.clear();
        if put_record_start(&mut start, deltas, rest_bytes) {
            put_nullable_bytes(&mut start, key);
            put_varint(&mut start, value_length);
        } else {
            self.is_too_large = true;
        }
        let written = self.write(&start);
        self.record_start = start;
        written
    }

    fn end_record(&mut self) -> Result<(), AppendError> {
        self.write(&NO_HEADERS)
    }

    fn write(&mut self, bytes: &[u8]) -> Result<(), AppendError> {
        if self.is_too_large {
            return Ok(());
        }
        match self.writer.write_all(bytes).map_err(|error| CodecError::of_stream(&error)) {
            Err(CodecError::TooLarge { .. }) => self.is_too_large = true,
            written => written.map_err(reject_codec)?,
        }
        Ok(())
    }

    fn finish(self) -> Result<ValidBatch, AppendError> {
        let rules = self.rules;
        let mut header = BatchHeader::empty();
        header.set_attributes(Attributes::default().with_codec(self.codec));
        header.set_timestamps(self.base_timestamp, self.max_timestamp);
        header.set_record_count(self.records);
        let batch = if self.is_too_large {
            Err(CodecError::TooLarge { limit_bytes: size_limit(rules) })
        } else {
            self.writer.finish(header)
        };
        let valid = ValidBatch::internal(batch.map_err(|error| match error {
            CodecError::TooLarge { limit_bytes } => {
                let message = format!("as a batch of format 2 the messages have more than {limit_bytes} bytes");
                AppendError::new(ErrorCode::MESSAGE_TOO_LARGE, message)
            }
            error => reject_codec(error),
        })?);
        check_segment(bytes_u64(valid.size_bytes()), rules)?;
        Ok(valid)
    }
}

pub(super) fn reject_malformed(error: Malformed) -> AppendError {
    AppendError::new(ErrorCode::CORRUPT_MESSAGE, error.to_string())
}
