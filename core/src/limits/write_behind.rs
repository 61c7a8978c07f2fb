//! The bounds of write-behind, by which busy logs bypass the page cache. The *pool* is a shard's tail buffers for one
//! data directory. Its tail journal has the same size.

use super::PAGE_BYTES_MAX;

/// Bytes of one tail buffer. Direct and buffered writes meet only at its bounds, which are those of pages.
pub const TAIL_CHUNK_BYTES: u64 = PAGE_BYTES_MAX;
/// A pool has at least this many chunks. Only a pool that tests make tiny needs smaller ones for that.
pub const TAIL_CHUNKS_MIN: u64 = 64;
/// With a smaller pool, direct writes would be too small to save anything.
pub const TAIL_POOL_BYTES_MIN: u64 = 16 * 1024 * 1024;
/// One append, and one frame of the journal, takes at most one of this many parts of the pool.
pub const TAIL_FRAME_PARTS: u64 = 8;
/// A pool serves one log for this many chunks, because each log may waste a part of two.
pub const TAIL_CHUNKS_PER_LOG: u64 = 4;

/// Bytes of one direct write. An append is not larger either, because its copy holds the shard.
pub const DIRECT_WRITE_BYTES_MAX: u64 = 4 * 1024 * 1024;
/// Direct writes that a shard has in flight in one data directory.
pub const DIRECT_WRITES_AT_ONCE_MAX: usize = 8;
/// Records are in their segment after this time.
pub const TAIL_AGE_MS_MAX: u64 = 1_000;
/// The most disk space that a log reserves ahead. It takes as much as it appends in a round.
pub const TAIL_RESERVED_BYTES_MAX: u64 = 32 * 1024 * 1024;
/// It also takes at least one of this many parts of its segment so far, so that the file gets few extents.
pub const TAIL_RESERVED_PARTS: u64 = 8;

/// From this size on, records go from tail buffers to the socket without a copy in between.
pub const BUFFERED_SEND_BYTES_MIN: u64 = 4 * 1024;
/// One send gathers about so many bytes of tail buffers, from so many parts of a response.
pub const BUFFERED_SEND_BYTES_MAX: usize = 256 * 1024;
pub const BUFFERED_SEND_SLICES_MAX: usize = 256;

/// A log is written behind if it appends this much in a round, and stays there with half of it. Smaller writes would
/// give the device far more requests than the page cache does.
pub const BUSY_LOG_BYTES_MIN: u64 = 1024 * 1024;
/// Write-behind begins if half the pool's size is appended within this time.
pub const BUSY_ROUND_MS_MAX: u64 = 1_500;
/// It ends if that takes longer than this. Linux writes the journal back every 30 s, which then adds at most 13 %.
pub const ROUND_MS_MAX: u64 = 2_000;
/// A tail journal without a busy log is removed after this time, and its pool is freed. New ones need fresh pages, so
/// bursts should find the old ones.
pub const TAIL_JOURNAL_IDLE_MS_MAX: u64 = 60_000;

/// Records of up to this age, and at least half of it, would probably still be in the page cache.
pub const RECENT_RECORDS_MS_MAX: u64 = 60_000;
/// Readers that lag for this time return their log to the page cache.
pub const LAG_MS_MIN: u64 = 250;
/// It stays there for this time after their last fetch.
pub const LAG_PAUSE_MS: u64 = 10_000;

/// A slower device keeps the page cache, which takes bursts and serves readers faster than it could.
pub const DIRECT_WRITE_BYTES_PER_MS_MIN: u64 = 300_000;
/// The time over which a device is judged.
pub const DIRECT_WRITE_SAMPLE_MS: u64 = 500;
/// Bytes of the trial write before a tail journal is opened.
pub const TRIAL_WRITE_BYTES: u64 = 2 * 1024 * 1024;
/// One of so many trial writes must be fast. They compete with the writeback of the same logs.
pub const TRIAL_WRITES_MAX: u32 = 5;
pub const TRIAL_WRITE_INTERVAL_MS: u64 = 40;
/// A device that has kept up for this time counts as good.
pub const DIRECT_WRITE_PROVEN_MS: u64 = 5_000;
/// The time until the next trial of such a device. Good disks stall too, as after a deletion.
pub const DIRECT_WRITE_PAUSE_MS_MIN: u64 = 2_000;
/// It doubles up to this time while the device stays slow. A failing one waits this long at once.
pub const DIRECT_WRITE_PAUSE_MS_MAX: u64 = 30_000;
