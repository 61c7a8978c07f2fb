//! The format of a journal, which makes the small writes of many strict logs durable together, and of a tail journal.
//!
//! A file has two copies of its header, and then a ring of frames. A frame is one write of whole blocks, and its
//! entries are copies of writes to segments. `docs/internals/journal.md` says why a replay is correct.

mod gathering;
mod reading;
mod ring;
mod tail;
#[cfg(test)]
mod tests;

use zerocopy::big_endian::{I64, U16, U32, U64};
use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout, Unaligned};

pub use self::gathering::GatheringRing;
pub use self::reading::{JournalContents, JournalError, read, salt};
pub use self::ring::{Checkpoint, Frame, Ring};
pub use self::tail::{TailJournalId, guard_contents};
use super::names::{FileStage, SegmentFile, SegmentFileKind};
use crate::base::{FilePosition, Offset, ShardId};
use crate::limits::BLOCK_BYTES;
use crate::record;

/// Where the copies of the header are.
pub const HEADER_POSITIONS: [FilePosition; 2] = [FilePosition(0), FilePosition(BLOCK_BYTES as u64)];

/// The length of a journal that has only its headers.
pub const RING_START: usize = 2 * BLOCK_BYTES;
const MAGIC: [u8; 16] = *b"corelane journal";
const VERSION: u32 = 1;
const NAME_PREFIX: &str = ".corelane_journal_";

/// The name of a shard's journal in a data directory.
#[must_use]
pub fn file_name(ShardId(shard): ShardId) -> String {
    format!("{NAME_PREFIX}{shard}")
}

/// Whether this is the [name](file_name) of any shard's journal.
#[must_use]
pub fn is_file_name(name: &str) -> bool {
    name.strip_prefix(NAME_PREFIX).is_some_and(|shard| shard.parse::<u16>().is_ok())
        && TailJournalId::of_name(name).is_none()
}

/// Binds entries to the files of a log. They are replayed only while its folder has an empty file of this name.
///
/// To Kafka the file is the leftover of a cleaning. Kafka removes it before it writes to the
/// log. Its number is above every offset, so it does not affect the swap of a real cleaning.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Token(i64);

impl Token {
    /// Binds no entries. It marks a log whose journal was lost, until that is reported.
    pub const LOST: Self = Self(8_999_999_999_999_999_999);
    const FIRST: i64 = 8_000_000_000_000_000_000;
    const PER_SHARD: i64 = 10_000_000_000_000;

    /// A token for the journal of a shard. Its file must exist only while that journal does.
    #[must_use]
    pub fn new(ShardId(shard): ShardId, random: u64) -> Self {
        Self(Self::FIRST + i64::from(shard) * Self::PER_SHARD + random.cast_signed().rem_euclid(Self::PER_SHARD))
    }

    /// The shard whose journal must exist. The tokens of format version 4 begin at 9 × 10¹⁸, and name none.
    #[must_use]
    pub fn shard(self) -> Option<ShardId> {
        u16::try_from(self.0.checked_sub(Self::FIRST)?.div_euclid(Self::PER_SHARD)).ok().map(ShardId)
    }

    #[must_use]
    pub fn file(self) -> SegmentFile {
        SegmentFile { base_offset: Offset(self.0), kind: SegmentFileKind::TransactionIndex, stage: FileStage::Cleaned }
    }

    /// The token that a file stands for, if any.
    #[must_use]
    pub fn of(file: SegmentFile) -> Option<Self> {
        Some(Self(file.base_offset.0)).filter(|token| token.0 >= Self::FIRST && token.file() == file)
    }
}

/// Where the bytes of an entry belong.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Destination<'a> {
    /// The name of the partition's folder.
    pub folder: &'a str,
    pub token: Token,
    pub segment: Offset,
    pub position: FilePosition,
}

#[derive(FromBytes, IntoBytes, Immutable, KnownLayout, Unaligned)]
#[repr(C)]
struct FileHeader {
    /// Of the rest of the block.
    crc: U32,
    magic: [u8; 16],
    version: U32,
    /// Random. No producer knows it, so no record can pass for a frame.
    salt: U64,
    /// The entries of earlier frames are synced in their segments.
    first_needed: U64,
}

#[derive(FromBytes, IntoBytes, Immutable, KnownLayout, Unaligned)]
#[repr(C)]
struct FrameHeader {
    /// Of the rest of the frame, without its padding.
    crc: U32,
    /// With this header, without the padding.
    bytes: U32,
    salt: U64,
    sequence: U64,
    /// The file had this length before the frame was written.
    file_bytes: U64,
}

/// The folder's name and the batches follow it.
#[derive(FromBytes, IntoBytes, Immutable, KnownLayout, Unaligned)]
#[repr(C)]
struct EntryHeader {
    token: I64,
    segment: I64,
    position: U64,
    batch_bytes: U32,
    folder_bytes: U16,
}

/// The checksum of a header block or a frame. Both begin with the field for it.
fn checksum(bytes: &[u8]) -> U32 {
    record::checksum(bytes.get(size_of::<U32>()..).unwrap_or_default()).into()
}
