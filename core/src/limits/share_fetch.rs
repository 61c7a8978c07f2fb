//! The bounds of share sessions and share partitions.

/// Offsets from the start of a share partition that can be in flight. A fetch exceeds
/// `share.partition.max.record.locks` to finish a batch, but never this. It keeps a state write below 1 MiB.
pub const SHARE_WINDOW_OFFSETS_MAX: i64 = 20_000;

/// A share partition with this many ranges takes no further offsets into its window.
pub const SHARE_RANGES_MAX: usize = 20_000;

/// Ranges that the share partitions of one shard have, or can get by acknowledgements: a locked offset counts as one.
/// A range takes 24 bytes, and 64 more if it was acquired or renewed alone.
pub const SHARE_SHARD_RANGES_MAX: u64 = 2_500_000;

/// Offsets from the start of a share partition that can be acquired although its shard has that many ranges.
pub const SHARE_CONFINED_OFFSETS: i64 = 32;

/// Time between two warnings of a shard about that.
pub const SHARE_CONFINED_WARNING_MS: u64 = 60_000;

/// Share partitions in the memory of one shard.
pub const SHARE_PARTITIONS_MAX: usize = 100_000;

/// Partitions in all share sessions of a node.
pub const SHARE_SESSION_PARTITIONS_MAX: usize = 1_000_000;

/// Partitions with an earlier error that one request of a share session tries again.
pub const SHARE_SESSION_RETRIES_MAX: usize = 1_000;

/// Pause of a share partition after a failed call to its coordinator.
pub const SHARE_PARTITION_RETRY_MS: u64 = 200;

/// A share partition that has not heard from its coordinator for this long checks whether its state was reset.
pub const SHARE_PARTITION_CHECK_MS: u64 = 30_000;
