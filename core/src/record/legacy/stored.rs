//! Messages of formats 0 and 1 in a log that Kafka wrote before 0.11, and their conversion for readers of single
//! records.
//!
//! Such a message is stored, replicated and fetched as it is. The log sees it as a batch with one offset, because the
//! first offset of a wrapper is known only once the wrapper is opened.

use std::io::Write;

use super::message::{Entries, Fields, Malformed, Message, PREFIX_BYTES, SIZE_MIN};
use super::up::reject_malformed;
use super::wrapper::{Contents, InnerMessages, frame};
use crate::base::{LeaderEpoch, Offset, Timestamp};
use crate::limits::LEGACY_CONVERTED_BYTES_MAX;
use crate::record::Batch;
use crate::record::batch_writer::BatchWriter;
use crate::record::builder::{RecordDeltas, nullable_size_bytes, put_nullable_bytes, put_record_start};
use crate::record::codec::{Codec, CodecError, Compression};
use crate::record::header::{Attributes, BatchHeader, TimestampType};
use crate::record::opened::Opened;
use crate::record::records::{put_varint, varint_bytes};
use crate::record::validate::{AppendError, reject_codec};

/// Bytes of the smallest message with its offset and size. They include the timestamp of format 1.
pub(crate) const MESSAGE_BYTES_MIN: usize = PREFIX_BYTES + SIZE_MIN;

/// The end of a record that has no headers.
const NO_HEADERS: [u8; 1] = [0];

/// The header that stands for the message at the start of `bytes`; `None` if they are fewer than any message has.
pub(crate) fn header_of(bytes: &[u8]) -> Option<BatchHeader> {
    let mut fields = Fields(bytes.get(..MESSAGE_BYTES_MIN)?);
    let offset = Offset(i64::from_be_bytes(fields.array()?));
    let length = i32::from_be_bytes(fields.array()?);
    let crc = u32::from_be_bytes(fields.array()?);
    let [magic, attributes] = fields.array()?;
    let timestamp = if magic == 0 { Timestamp::NONE } else { Timestamp(i64::from_be_bytes(fields.array()?)) };
    let message = Message { offset, magic, attributes, timestamp, key: None, value: None };

    let mut header = BatchHeader::of_message(magic.cast_signed(), length);
    header.set_position(offset, LeaderEpoch::NONE);
    header.set_crc(crc);
    // An unknown codec is detected when the message is converted.
    let attributes = Attributes::default().with_codec(message.codec().unwrap_or_default());
    header.set_attributes(attributes.with_timestamp_type(message.timestamp_type()));
    header.set_timestamps(timestamp, timestamp);
    header.set_record_count(1);
    Some(header)
}

/// Whether `stored` begins with a whole message whose checksum matches.
pub(crate) fn is_crc_valid(stored: &[u8]) -> bool {
    Entries::new(stored).next().is_some_and(|entry| entry.is_ok_and(|entry| entry.check().is_ok()))
}

/// The batch of format 2 that has the records of a stored message, at their offsets and with their codec. `None` if the
/// message is damaged.
pub(crate) fn upgrade(stored: &[u8]) -> Option<Batch> {
    let message = Entries::new(stored).next()?.ok()?.checked().ok()?;
    let codec = message.codec().ok()?;
    let mut upgrade = Upgrade::new(codec).ok()?;
    if codec == Codec::None {
        upgrade.add_plain(&message).ok()?;
    } else {
        upgrade.add_wrapped(&message, codec).ok()?;
    }
    upgrade.finish(&message, codec)
}

/// The state of one conversion to format 2.
struct Upgrade {
    writer: BatchWriter,
    /// Offset and timestamp of the first record.
    base: Option<(Offset, Timestamp)>,
    /// The least offset of the next record.
    next_offset: Offset,
    max_timestamp: Timestamp,
    records: i32,
    /// The bytes of a record in front of its value.
    record_start: Vec<u8>,
}

impl Upgrade {
    fn new(codec: Codec) -> Result<Self, CodecError> {
        let writer = BatchWriter::new(Compression { codec, level: None }, LEGACY_CONVERTED_BYTES_MAX)?;
        let (next_offset, max_timestamp) = (Offset(0), Timestamp::NONE);
        Ok(Self { writer, base: None, next_offset, max_timestamp, records: 0, record_start: Vec::new() })
    }

    fn add_plain(&mut self, message: &Message<'_>) -> Result<(), AppendError> {
        self.begin_record(message, message.value.map(<[u8]>::len))?;
        write(&mut self.writer, message.value.unwrap_or_default())?;
        write(&mut self.writer, &NO_HEADERS)
    }

    fn add_wrapped(&mut self, wrapper: &Message<'_>, codec: Codec) -> Result<(), AppendError> {
        let frame = frame(codec, wrapper.magic, wrapper.value.ok_or_else(malformed)?);
        let opened = Opened::of(codec, &frame).map_err(reject_codec)?;
        let Contents { messages, last_offset } = Contents::of(&opened)?.ok_or_else(malformed)?;
        // Inner offsets of format 1 are relative, and the wrapper has the offset of the last one (KIP-31).
        let shift = if wrapper.magic == 0 { 0 } else { wrapper.offset.0.saturating_sub(last_offset.0) };
        let mut inner = InnerMessages::new(&opened)?;
        for _ in 0..messages {
            let (mut message, value_bytes) = inner.next_message()?;
            if message.is_wrapper() {
                return Err(malformed());
            }
            message.offset = message.offset.plus(shift);
            if wrapper.timestamp_type() == TimestampType::LogAppendTime {
                message.timestamp = wrapper.timestamp;
            }
            self.begin_record(&message, value_bytes)?;
            inner.pass_value(|piece| write(&mut self.writer, piece))?;
            write(&mut self.writer, &NO_HEADERS)?;
            inner.check()?;
        }
        Ok(())
    }

    /// Writes a record up to its value, which has `value_bytes` and follows.
    fn begin_record(&mut self, message: &Message<'_>, value_bytes: Option<usize>) -> Result<(), AppendError> {
        if message.offset < self.next_offset {
            return Err(malformed());
        }
        let (base_offset, base_timestamp) = *self.base.get_or_insert((message.offset, message.timestamp));
        let offset = i32::try_from(message.offset - base_offset).map_err(|_| malformed())?;
        let deltas = RecordDeltas { offset, timestamp_ms: message.timestamp.0.wrapping_sub(base_timestamp.0) };
        self.next_offset = message.offset.plus(1);
        self.max_timestamp = self.max_timestamp.max(message.timestamp);
        self.records = self.records.saturating_add(1);

        let value_length = value_bytes.map_or(Ok(-1), i32::try_from).map_err(|_| malformed())?;
        let rest_bytes = [varint_bytes(value_length), value_bytes.unwrap_or(0), NO_HEADERS.len()];
        let rest_bytes = rest_bytes.into_iter().fold(nullable_size_bytes(message.key), usize::saturating_add);
        self.record_start.clear();
        if !put_record_start(&mut self.record_start, deltas, rest_bytes) {
            return Err(malformed());
        }
        put_nullable_bytes(&mut self.record_start, message.key);
        put_varint(&mut self.record_start, value_length);
        write(&mut self.writer, &self.record_start)
    }

    /// The batch, which ends at the offset of the stored message, as the log and its indexes expect.
    fn finish(self, stored: &Message<'_>, codec: Codec) -> Option<Batch> {
        let (base_offset, base_timestamp) = self.base.filter(|_| self.next_offset <= stored.offset.plus(1))?;
        let mut header = BatchHeader::empty();
        header.set_position(base_offset, LeaderEpoch::NONE);
        header.set_attributes(Attributes::default().with_codec(codec).with_timestamp_type(stored.timestamp_type()));
        header.set_timestamps(base_timestamp, self.max_timestamp);
        header.set_record_count(i32::try_from(stored.offset.plus(1) - base_offset).ok()?);
        header.set_retained_count(self.records);
        self.writer.finish(header).ok()
    }
}

fn write(writer: &mut BatchWriter, bytes: &[u8]) -> Result<(), AppendError> {
    writer.write_all(bytes).map_err(|error| reject_codec(CodecError::of_stream(&error)))
}

fn malformed() -> AppendError {
    reject_malformed(Malformed::Lengths)
}
