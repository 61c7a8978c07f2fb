//! The space that is reserved for a full disk, and the timers of that state.

/// Disk space that the metadata log reserves for changes that free space: a few thousand topic deletions.
pub const METADATA_RESERVE_BYTES: u64 = 256 * 1024;

/// Size of the reserve file of a node without partitions.
pub const RESERVE_FILE_BYTES_MIN: u64 = 512 * 1024;

/// Size beyond which the reserve file does not grow.
pub const RESERVE_FILE_BYTES_MAX: u64 = 64 * 1024 * 1024;

/// The reserve file grows to one such part of its file system at most.
pub const RESERVE_FILE_DISK_PARTS: u64 = 16;

/// The reserve for one partition: a block each for two indexes, a producer snapshot and the leader epochs.
pub const RESERVE_PARTITION_BYTES: u64 = 16 * 1024;

/// The part of the reserve file that the files of partitions must leave.
pub const RESERVE_QUORUM_BYTES: u64 = 384 * 1024;

/// The part of the reserve file that the metadata log must leave, for starts and votes.
pub const RESERVE_START_BYTES: u64 = 128 * 1024;

/// Attempts of a write to get space from the reserve file. Each releases twice as much as the last.
pub const RESERVE_RELEASES_MAX: u32 = 16;

/// Least interval between two resignations of a controller whose disk has only the reserved space left.
pub const FULL_DISK_RESIGNATION_INTERVAL_MS: u64 = 30_000;

/// Time for which a voter's report of a full disk counts, unless a newer heartbeat replaces it.
pub const FULL_DISK_REPORT_MS_MAX: u64 = 10_000;

/// Interval at which files that wait for `file.delete.delay.ms` check whether their disk has filled up.
pub const DELETED_FILES_CHECK_INTERVAL_MS: u64 = 5_000;

/// The default floor of free space is one such part of the file system.
pub const FLOOR_DEFAULT_DISK_PARTS: u64 = 100;

/// Size beyond which the default floor does not grow.
pub const FLOOR_DEFAULT_BYTES_MAX: u64 = 128 * 1024 * 1024;

/// Producers are served again at twice the floor, or at this much above it.
pub const FLOOR_MARGIN_BYTES_MAX: u64 = 128 * 1024 * 1024;

/// All shards together count at most one such part of that margin ahead of their appends.
pub const FLOOR_CREDIT_PARTS: u64 = 4;

/// Most bytes that one shard counts ahead.
pub const FLOOR_CREDIT_BYTES_MAX: u64 = 1024 * 1024;

const _: () = assert!(RESERVE_START_BYTES < RESERVE_QUORUM_BYTES && RESERVE_QUORUM_BYTES < RESERVE_FILE_BYTES_MIN);
const _: () = assert!(RESERVE_PARTITION_BYTES << (RESERVE_RELEASES_MAX - 1) >= RESERVE_FILE_BYTES_MAX);
