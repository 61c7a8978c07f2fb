//! The bounds of reading old records past the page cache.

use super::BLOCK_BYTES;

/// Bytes of one direct read.
pub const DIRECT_READ_CHUNK_BYTES: usize = 512 * 1024;
/// The chunks of a shard, with enough memory.
pub const DIRECT_READ_BYTES_MAX: usize = 32 * 1024 * 1024;
/// Direct reads that a shard has in flight on one device.
pub const DIRECT_READS_AT_ONCE_MAX: usize = 4;
/// A larger range of a response is announced and sent in parts.
pub const ANNOUNCED_RANGE_BYTES_MAX: u32 = 1024 * 1024;
/// A chunk is freed if no reader uses it for this long.
pub const CHUNK_UNUSED_MS_MAX: u64 = 5_000;

/// A file is read directly only if nothing was written to it for this long.
pub const DIRECT_READ_QUIET_MS_MIN: i64 = 2_000;
/// Records are read ahead for a reader that comes back within this time.
pub const QUICK_READER_MS_MAX: u64 = 250;
/// Readers of a file that come within this time count as simultaneous.
pub const OTHER_READER_MS_MAX: u64 = 1_000;

/// A slower device is read through the page cache. One core can fill fresh pages at about this rate.
pub const DIRECT_READ_BYTES_PER_MS_MIN: u64 = 300_000;
/// The busy time over which that rate is measured.
pub const DIRECT_READ_SAMPLE_MS: u64 = 500;
/// The time until a slow or failing device gets direct reads again.
pub const DIRECT_READ_PAUSE_MS: u64 = 10_000;

const _: () = assert!(DIRECT_READ_CHUNK_BYTES.is_multiple_of(BLOCK_BYTES));
