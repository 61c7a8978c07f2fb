//! The chunks of a segment that Aiven's plugin has compressed. Each is one zstd frame.

#![deny(clippy::indexing_slicing, clippy::unwrap_used, clippy::cast_possible_truncation)]

use std::ops::Range;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;

use super::manifest::{InvalidObject, StoredRange};
use crate::limits::{REMOTE_COMPRESSED_CHUNK_BYTES_MAX, REMOTE_COMPRESSED_CHUNKS_MAX};
use crate::protocol::wire::Reader;

/// The count, the base and the width in the table of sizes.
const TABLE_HEADER_BYTES: usize = 9;

/// The places of the chunks in the `.log` object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Chunks {
    log_bytes: u64,
    /// Decompressed size of each chunk but the last. It is not 0.
    chunk_bytes: u64,
    /// The end of each chunk in the object.
    ends: Vec<u32>,
}

impl Chunks {
    /// `table` is the manifest's `transformedChunks`.
    pub(super) fn parse(log_bytes: u64, chunk_bytes: u64, table: &str) -> Result<Self, InvalidObject> {
        let chunk_bytes = chunk_bytes.min(log_bytes).max(1);
        let count = log_bytes.div_ceil(chunk_bytes);
        if chunk_bytes > REMOTE_COMPRESSED_CHUNK_BYTES_MAX || count > REMOTE_COMPRESSED_CHUNKS_MAX {
            return Err(InvalidObject(format!(
                "the segment is compressed in {count} chunks of {chunk_bytes} bytes, and Corelane reads at most \
                 {REMOTE_COMPRESSED_CHUNKS_MAX} chunks of at most {REMOTE_COMPRESSED_CHUNK_BYTES_MAX} bytes"
            )));
        }
        // Incompressible bytes grow by less than this. The bound keeps a download in proportion to its result.
        let stored_bytes_max = chunk_bytes + chunk_bytes / 128 + 1024;
        let ends = read_ends(table, length(count), stored_bytes_max).ok_or_else(|| {
            InvalidObject(format!("the manifest's transformedChunks are not the sizes of {count} chunks"))
        })?;
        Ok(Self { log_bytes, chunk_bytes, ends })
    }

    pub(super) fn stored_bytes(&self) -> u64 {
        self.stored_start(u64::MAX)
    }

    pub(super) fn memory_bytes(&self) -> usize {
        size_of_val(self.ends.as_slice())
    }

    /// The whole chunks around `wanted`, which lies within the segment.
    pub(super) fn locate(&self, wanted: &Range<u64>) -> StoredRange {
        let chunks = self.covering(wanted);
        StoredRange {
            stored: self.stored_start(chunks.start)..self.stored_start(chunks.end),
            original: self.original_start(chunks.start)..self.original_start(chunks.end),
        }
    }

    /// Decompresses a result of [`Self::locate`]. The output has the size that the manifest states, whatever the frames
    /// say.
    pub(super) fn decompress(&self, range: &StoredRange, mut stored: &[u8]) -> Result<Bytes, InvalidObject> {
        let mut decompressor = zstd::bulk::Decompressor::new().map_err(|error| InvalidObject(error.to_string()))?;
        let mut original = vec![0_u8; length(range.original.end.saturating_sub(range.original.start))];
        for (chunk, output) in self.covering(&range.original).zip(original.chunks_mut(length(self.chunk_bytes))) {
            let damaged = || InvalidObject(format!("chunk {chunk} of the segment cannot be decompressed"));
            let frame_bytes = length(self.stored_start(chunk + 1) - self.stored_start(chunk));
            let (frame, rest) = stored.split_at_checked(frame_bytes).ok_or_else(damaged)?;
            let expected = output.len();
            if decompressor.decompress_to_buffer(frame, output).ok() != Some(expected) {
                return Err(damaged());
            }
            stored = rest;
        }
        Ok(original.into())
    }

    fn covering(&self, original: &Range<u64>) -> Range<u64> {
        let end = original.end.div_ceil(self.chunk_bytes);
        if original.is_empty() { end..end } else { original.start / self.chunk_bytes..end }
    }

    fn stored_start(&self, chunk: u64) -> u64 {
        let before = self.ends.get(..length(chunk)).unwrap_or(&self.ends);
        before.last().map_or(0, |end| u64::from(*end))
    }

    fn original_start(&self, chunk: u64) -> u64 {
        chunk.saturating_mul(self.chunk_bytes).min(self.log_bytes)
    }
}

fn length(number: u64) -> usize {
    usize::try_from(number).unwrap_or(usize::MAX)
}

/// The table is a zstd frame in base64. After the count, it has a base and a width, each size but the last as its
/// distance from the base in that many bytes, and the last size. A table of one chunk has neither base nor width.
fn read_ends(table: &str, count: usize, stored_bytes_max: u64) -> Option<Vec<u32>> {
    let frame = STANDARD.decode(table).ok()?;
    let mut table = vec![0; TABLE_HEADER_BYTES + count * size_of::<u32>()];
    let table_bytes = zstd::bulk::decompress_to_buffer(&frame, table.as_mut_slice()).ok()?;
    table.truncate(table_bytes);
    let mut reader = Reader::new(table.into());
    if number(&mut reader, 4)? != count as u64 {
        return None;
    }
    let base = if count > 1 { number(&mut reader, 4)? } else { 0 };
    let width = if count > 1 { number(&mut reader, 1).filter(|width| (1..=4).contains(width))? } else { 0 };
    let mut ends = Vec::with_capacity(count);
    let mut end = 0;
    for chunk in 1..=count {
        let size = if chunk < count { base + number(&mut reader, length(width))? } else { number(&mut reader, 4)? };
        if !(1..=stored_bytes_max).contains(&size) {
            return None;
        }
        end += size;
        ends.push(u32::try_from(end).ok()?);
    }
    reader.finish().ok()?;
    Some(ends)
}

/// A big-endian number of at most four bytes.
fn number(reader: &mut Reader, width: usize) -> Option<u64> {
    Some(reader.take(width).ok()?.iter().fold(0, |number, byte| (number << 8) | u64::from(*byte)))
}
