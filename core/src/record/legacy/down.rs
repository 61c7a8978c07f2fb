//! Down-converts stored batches to messages of format 1 or 0, for Fetch 0 to 3.
//!
//! The conversion drops headers, producer fields and control batches, and for format 0 also timestamps. Offsets do not
//! change. A compressed batch becomes a wrapper, usually with the same codec. An uncompressed one becomes one message
//! per record.

use std::io::Write;

use bytes::Bytes;

use super::message::{Message, attributes};
use crate::base::{Offset, Timestamp};
use crate::limits::{LEGACY_CONVERTED_BYTES_MAX, LEGACY_INLINE_BYTES_MAX, LEGACY_PIECE_BYTES};
use crate::record::batch::{Batch, Batches, WrongChecksum};
use crate::record::codec::{Codec, CodecError, Compression, Compressor};
use crate::record::header::TimestampType;
use crate::record::records::RecordError;
use crate::record::stream::{PayloadError, RecordStream};

/// The format that a client reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// Fetch 0 and 1: no timestamps.
    V0,
    /// Fetch 2 and 3.
    V1,
}

impl Format {
    /// The format of a Fetch version; `None` if its clients read format 2.
    #[must_use]
    pub const fn of_fetch(version: i16) -> Option<Self> {
        match version {
            ..=1 => Some(Self::V0),
            2 | 3 => Some(Self::V1),
            _ => None,
        }
    }

    const fn magic(self) -> u8 {
        match self {
            Self::V0 => 0,
            Self::V1 => 1,
        }
    }
}

/// Why a stored batch cannot be given to an old client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConversionError {
    /// It is compressed with a codec that the old formats do not have: UNSUPPORTED_COMPRESSION_TYPE.
    #[error("zstd is not known to message formats 0 and 1")]
    UnknownToOldFormats,
    /// It is larger than what is converted at once.
    #[error("a batch of more than {LEGACY_CONVERTED_BYTES_MAX} bytes in an old format")]
    TooLarge,
    #[error(transparent)]
    Checksum(#[from] WrongChecksum),
    /// Its payload cannot be decompressed.
    #[error(transparent)]
    Codec(#[from] CodecError),
    /// Its records are malformed.
    #[error(transparent)]
    Record(RecordError),
}

impl From<PayloadError> for ConversionError {
    fn from(error: PayloadError) -> Self {
        match error {
            PayloadError::Codec(error) => Self::Codec(error),
            PayloadError::Record(error) => Self::Record(error),
        }
    }
}

/// Messages for an old client.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Converted {
    /// Whole messages; empty if the batches have no records for the client.
    pub messages: Vec<u8>,
    /// The offset after the last batch that was processed; `None` if there was none.
    pub next: Option<Offset>,
}

/// Whether the batches are small and uncompressed, so that converting them inline is faster than using another thread.
#[must_use]
pub fn is_quick(run: &Bytes) -> bool {
    let mut batches = Batches::stored(run.clone()).map_while(Result::ok);
    run.len() <= LEGACY_INLINE_BYTES_MAX
        && batches.all(|batch| batch.header().attributes().codec() == Some(Codec::None))
}

/// Converts the whole batches in `run` for a client that fetches from `first_offset`. The first batch with records is
/// converted whatever its size, and further ones while the total fits `bytes_max`.
///
/// Records before `first_offset` are left out of plain batches, because some librdkafka rely on it; a wrapper is whole.
///
/// # Errors
/// The first batch with records cannot be converted. A later failure only ends the output, and the client meets it in
/// its next fetch.
pub fn down_convert(
    run: &Bytes,
    format: Format,
    first_offset: Offset,
    bytes_max: usize,
) -> Result<Converted, ConversionError> {
    let mut converted = Converted::default();
    // An incomplete batch marks the end of the read.
    for batch in Batches::stored(run.clone()).map_while(Result::ok) {
        let whole = converted.messages.len();
        let is_first = whole == 0;
        let put = put_batch(&mut converted.messages, &batch, format, first_offset);
        let fits = is_first || converted.messages.len() <= bytes_max;
        match put {
            Ok(()) if fits => converted.next = Some(batch.header().last_offset().plus(1)),
            Err(error) if is_first => return Err(error),
            _ => {
                converted.messages.truncate(whole);
                break;
            }
        }
    }
    Ok(converted)
}

/// Appends the messages of one batch, if any. An error may leave partial output.
fn put_batch(into: &mut Vec<u8>, batch: &Batch, format: Format, first_offset: Offset) -> Result<(), ConversionError> {
    batch.verify()?;
    // A stored message may have another format than the client reads, so it goes through format 2 as well.
    let batch = &batch.clone().upgraded().map_err(|_| CodecError::Corrupt)?;
    let header = batch.header();
    if header.attributes().is_control() {
        return Ok(());
    }
    let codec = header.attributes().codec().ok_or(ConversionError::Codec(CodecError::UnknownCodec))?;
    if codec == Codec::Zstd {
        return Err(ConversionError::UnknownToOldFormats);
    }
    if codec == Codec::None {
        return put_records(into, batch, format, first_offset, false, |_| Ok(())).map(drop);
    }
    let compression = compression_for(format, codec);
    let mut compressor = Compressor::new(compression, Vec::new(), LEGACY_CONVERTED_BYTES_MAX)?;
    let mut compress = |inner: &mut Vec<u8>| {
        let written =
            compressor.write_all(inner).map_err(|error| ConversionError::Codec(CodecError::of_stream(&error)));
        inner.clear();
        written
    };
    let mut inner = Vec::new();
    // Inner offsets of format 1 count from the first record that is still there.
    let is_relative = format == Format::V1;
    let compress_pieces = |inner: &mut Vec<u8>| if inner.len() < LEGACY_PIECE_BYTES { Ok(()) } else { compress(inner) };
    let last = put_records(&mut inner, batch, format, Offset(i64::MIN), is_relative, compress_pieces)?;
    let Some(last) = last else { return Ok(()) };
    compress(&mut inner)?;
    let value = compressor.finish()?;
    let kind = header.attributes().timestamp_type();
    let magic = format.magic();
    put(
        into,
        &Message {
            offset: last.offset,
            magic,
            attributes: attributes(magic, compression.codec, kind),
            timestamp: last.max_timestamp,
            key: None,
            value: Some(&value),
        },
    )
}

/// The codec of a wrapper is that of its batch, except that gzip replaces LZ4 in format 0. Readers disagree about the
/// LZ4 header checksum there (see [`lz4`](super::lz4)): old Java clients require the wrong one, and pykafka the right
/// one unless it is configured for an old broker. All of them read gzip.
fn compression_for(format: Format, codec: Codec) -> Compression {
    if format == Format::V0 && codec == Codec::Lz4 {
        // The level that costs least: the client has not asked for this codec.
        return Compression { codec: Codec::Gzip, level: Some(1) };
    }
    Compression { codec, level: None }
}

/// The last offset and the largest timestamp of a wrapper's messages.
struct Last {
    offset: Offset,
    max_timestamp: Timestamp,
}

/// Appends the records of a batch as messages, from offset `from` on; `None` if there are none. With `is_relative`,
/// offsets count from the first message. `after_each` may drain the buffer after each message.
fn put_records(
    into: &mut Vec<u8>,
    batch: &Batch,
    format: Format,
    from: Offset,
    is_relative: bool,
    mut after_each: impl FnMut(&mut Vec<u8>) -> Result<(), ConversionError>,
) -> Result<Option<Last>, ConversionError> {
    let header = batch.header();
    let kind = header.attributes().timestamp_type();
    let magic = format.magic();
    let mut base = None;
    let mut last = None;
    let mut records = RecordStream::new(batch)?;
    while let Some(record) = records.next_record() {
        let record = record?;
        let offset = header.base_offset().plus(i64::from(record.offset_delta));
        if offset < from {
            continue;
        }
        let timestamp = match kind {
            TimestampType::LogAppendTime => header.max_timestamp(),
            TimestampType::CreateTime => Timestamp(header.base_timestamp().0.wrapping_add(record.timestamp_delta_ms)),
        };
        let base = *base.get_or_insert(if is_relative { offset } else { Offset(0) });
        let message = Message {
            offset: Offset(offset.0.wrapping_sub(base.0)),
            magic,
            attributes: attributes(magic, Codec::None, kind),
            timestamp,
            key: record.key,
            value: record.value,
        };
        put(into, &message)?;
        after_each(into)?;
        let before = last.as_ref().map_or(Timestamp::NONE, |last: &Last| last.max_timestamp);
        last = Some(Last { offset, max_timestamp: before.max(timestamp) });
    }
    Ok(last)
}

fn put(into: &mut Vec<u8>, message: &Message<'_>) -> Result<(), ConversionError> {
    let fits = message.write_to(into) && into.len() <= LEGACY_CONVERTED_BYTES_MAX;
    if fits { Ok(()) } else { Err(ConversionError::TooLarge) }
}
