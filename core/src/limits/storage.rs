//! The bounds of a partition's log: writes, indexes, recovery and cleaning.

/// Size and file alignment of one write that a shard itself makes to the page cache; larger appends are split. The
/// kernel looks for contiguous memory of the write's size, and compacts fragmented memory in the middle of the write
/// (decision 0009).
pub const APPEND_BYTES_MAX: usize = 64 * 1024;

/// Logs of a node that are cleaned at the same time. They share `log.cleaner.dedupe.buffer.size`.
pub const CLEANINGS_AT_ONCE_MAX: u64 = 8;

/// Batches that one write to a partition takes together.
pub const APPEND_GROUP_BATCHES_MAX: usize = 256;

/// Bytes from which a write to a partition takes no further batch.
pub const APPEND_GROUP_BYTES_MAX: usize = 1024 * 1024;

/// The futures of finished appends that a shard keeps for later ones. Each log that waits for a write needs one.
pub const IDLE_APPEND_TASKS_MAX: usize = 128;

/// Free disk space that a partition needs to accept records again after a failed write: the size of one write.
pub const RESUME_FREE_BYTES: u64 = APPEND_GROUP_BYTES_MAX as u64;

/// Interval at which such a partition checks whether it can accept records again.
pub const RESUME_INTERVAL_MS: u64 = 1_000;

/// Block size of direct I/O. The position and length of a direct write are multiples of it.
pub const BLOCK_BYTES: usize = 4 * 1024;

/// Zeros that are written at once past the end of a log that uses direct I/O.
pub const ZEROED_BYTES: u64 = 1024 * 1024;

/// Such a log keeps as many zeroed bytes ahead as its segment has bytes, but at least this many.
pub const ZEROED_AHEAD_BYTES_MIN: u64 = 64 * 1024;

/// The upper bound of those zeroed bytes. More are written when less than half of the target is left.
pub const ZEROED_AHEAD_BYTES_MAX: u64 = 4 * 1024 * 1024;

/// Bytes written to a partition after which writeback is started.
pub const WRITEBACK_BYTES: u64 = 4 * 1024 * 1024;

/// The largest page size of the page cache on any platform.
pub const PAGE_BYTES_MAX: u64 = 64 * 1024;

/// Bytes written to a partition after which they are synced in the background, which moves its recovery point.
pub const UNSYNCED_BYTES_MAX: u64 = 64 * 1024 * 1024;

/// Batches at the end of a log whose positions its owner remembers.
pub const RECENT_BATCHES_MAX: usize = 16;

/// Index entries that wait in memory before they are written to their files.
pub const UNWRITTEN_INDEX_ENTRIES_MAX: usize = 512;

/// Written entries of each index that an active segment keeps in memory. By default they cover at least 4 MiB.
pub const CACHED_INDEX_ENTRIES: usize = 1_024;

/// Bytes of an index file that a search reads at once when its range is small enough: one page.
pub const INDEX_WINDOW_BYTES: u64 = 4 * 1024;

/// Bytes of a segment that a walk over batch headers reads at a time.
pub const WALK_BYTES: usize = 8 * 1024;

/// Bytes of a segment that a recovery reads at a time.
pub const RECOVERY_CHUNK_BYTES: usize = 1024 * 1024;
/// Bytes at a damaged batch that a recovery reads, to tell an unfinished write from other damage.
pub const DAMAGE_EXAMINED_BYTES_MAX: usize = 16 * 1024 * 1024;
/// The smallest unit that a device writes whole or not at all.
pub const SECTOR_BYTES: usize = 512;
/// Logs that a shard opens or closes at the same time, each with some files of its own.
pub const LOGS_AT_ONCE_MAX: usize = 64;

/// Time that a metadata update waits for slow logs that change role or are deleted. These then finish in the
/// background.
pub const SLOW_LOG_WAIT_MS_MAX: u64 = 2_000;

/// Attempts of DeleteRecords to checkpoint the log start offsets.
pub const DELETE_RECORDS_TRIES_MAX: u32 = 30;

/// Backoff between those attempts.
pub const DELETE_RECORDS_RETRY_MS: u64 = 100;

const _: () = assert!(ZEROED_BYTES.is_multiple_of(BLOCK_BYTES as u64));
const _: () = assert!(ZEROED_AHEAD_BYTES_MIN.is_multiple_of(BLOCK_BYTES as u64));
const _: () = assert!(ZEROED_AHEAD_BYTES_MIN <= ZEROED_AHEAD_BYTES_MAX);
