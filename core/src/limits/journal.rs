//! The bounds of the journal of strict topics.

use super::BLOCK_BYTES;

/// The smallest ring of a journal.
pub const JOURNAL_BYTES_MIN: u64 = 64 * 1024;
/// The journals of a data directory together take at most one of this many parts of its free space.
pub const JOURNAL_DISK_PARTS: u64 = 16;
/// Bytes of one write to a journal. It has two buffers of this size.
pub const JOURNAL_FRAME_BYTES_MAX: usize = 1024 * 1024;
/// A write of this size to one log skips the journal, so that its bytes are not written twice.
pub const JOURNAL_LARGE_WRITE_BYTES: usize = 64 * 1024;
/// Large writes go through the page cache for this time after a read of their log. Its readers would else need the
/// device for each of them.
pub const JOURNAL_READER_MS_MAX: u64 = 10_000;
/// The longest time between two checkpoints. Linux writes dirty pages back after the same time.
pub const JOURNAL_CHECKPOINT_MS_MAX: u64 = 30_000;
/// Logs that a checkpoint syncs at once. More would delay the journal's own writes.
pub const JOURNAL_SYNCS_AT_ONCE_MAX: usize = 4;
/// A journal without new entries is removed after this time.
pub const JOURNAL_IDLE_MS_MAX: u64 = 300_000;
/// The time before a journal that has failed is created again.
pub const JOURNAL_RETRY_MS: u64 = 10_000;

const _: () = assert!(JOURNAL_FRAME_BYTES_MAX.is_multiple_of(BLOCK_BYTES));
const _: () = assert!(JOURNAL_LARGE_WRITE_BYTES + BLOCK_BYTES <= JOURNAL_FRAME_BYTES_MAX);
