//! Tiered storage: the cache and the downloads of readers.

/// Memory of a node for downloads, unless `corelane.remote.cache.bytes` is set.
pub const REMOTE_CACHE_BYTES: usize = 128 * 1024 * 1024;

/// A reader's first download. One that takes a single record wastes no more.
pub const REMOTE_FIRST_RANGE_BYTES: u64 = 1024 * 1024;
/// The size of a download while the cache is short. A batch or a compressed chunk can make any download larger.
pub const REMOTE_RANGE_BYTES_MIN: u64 = 32 * 1024;
/// The size of a download in a long replay.
pub const REMOTE_RANGE_BYTES_MAX: u64 = 4 * 1024 * 1024;
/// The downloads of one reader at a time. They hide the store's latency.
pub const REMOTE_RANGES_MAX: usize = 4;
/// At least this much of a large range is copied to the incomplete batch before it. Small batches end in that part.
pub const REMOTE_JOINED_BYTES_MIN: usize = 64 * 1024;

/// A response gets a copy of fewer cached bytes. For more, it pins their buffer.
pub const REMOTE_PINNED_BYTES_MIN: usize = 64 * 1024;

/// The distance between the batches that a cached range lists. A lookup walks over the headers between two.
pub const REMOTE_MARK_BYTES: usize = 16 * 1024;

/// The part of an index that one download reads.
pub const REMOTE_INDEX_WINDOW_BYTES: u64 = 64 * 1024;
/// Concurrent downloads of manifests and index windows on one shard. A larger cache allows more.
pub const REMOTE_SMALL_DOWNLOADS_MIN: usize = 4;
pub const REMOTE_SMALL_DOWNLOADS_MAX: usize = 64;

/// The places at which one log is read ahead. Further readers take turns.
pub const REMOTE_STREAMS_OF_A_LOG_MAX: usize = 128;

/// Time for which records that a reader has passed are kept for others, unless memory is needed.
pub const REMOTE_PASSED_MS: u64 = 2_000;
/// A reader that has not advanced for this long loses its records to one that waits for memory.
pub const REMOTE_STALLED_MS: u64 = 2_000;
/// A reader that has not asked for this long loses its records in any case.
pub const REMOTE_IDLE_MS: u64 = 20_000;

/// Time for which a fetch without any records waits for a download, even if it asks for no wait. It is the default of
/// Kafka's `remote.fetch.max.wait.ms`.
pub const REMOTE_FETCH_WAIT_MS: u64 = 500;

/// The wait before a reader learns of a failure. Clients repeat their request at once.
pub const REMOTE_FAILURE_WAIT_MS: u64 = 1_000;

/// The time of unused fetch quota that a node saves up.
pub const REMOTE_QUOTA_BURST_MS: u64 = 1_000;

/// Time for which one attempt at a dead letter waits for a download.
pub const REMOTE_DEAD_LETTER_WAIT_MS: u64 = 2_000;
