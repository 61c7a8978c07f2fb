//! The bounds on open files.

/// Rolled segments that are not synced yet, over all shards.
pub const ENDED_LOGS_MAX: usize = 2048;

/// One shard's minimum share of those segments.
pub const ENDED_LOGS_OF_A_SHARD_MIN: usize = 64;

/// Segments that a shard rolls at the same time, and as many syncs and searches that open files.
pub const FILES_AT_ONCE_MAX: usize = 32;

/// Segment files that stay open for their next use, over all shards, if the limit on open files is not known.
pub const CACHED_FILES: usize = 256;

/// The same if that limit is high.
pub const CACHED_FILES_MAX: usize = 16 * 1024;

/// One shard's minimum share of those files.
pub const CACHED_FILES_OF_A_SHARD_MIN: usize = 16;

/// Longest wait between two tries to open a file while the process has no descriptor left. The first waits are shorter.
pub const OPEN_RETRY_MS_MAX: u64 = 100;

/// Time after which a file that cannot be opened for lack of descriptors is an error.
pub const OPEN_WAIT_MS_MAX: u64 = 5_000;

/// Files of a shard that wait behind the device's work to be closed. Further ones are closed before the next open.
pub const QUEUED_CLOSES_MAX: usize = 8;

/// Connections that a node takes even from the reserved descriptors, so that an operator can still delete a topic.
pub const CONNECTIONS_MIN: usize = 32;

/// Connections that a shard takes beyond its limit, from a listener only for other brokers.
pub const BROKER_CONNECTIONS_RESERVE: usize = 1024;
