//! The bounds of share sessions and share partitions.

/// Offsets from the start of a share partition that can be in flight. A fetch exceeds
/// `share.partition.max.record.locks` to finish a batch, but never this. It keeps a state write below 1 MiB.
pub const SHARE_WINDOW_OFFSETS_MAX: i64 = 20_000;

/// A share partition with this many ranges takes no further offsets into its window.
pub const SHARE_RANGES_MAX: usize = 20_000;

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
