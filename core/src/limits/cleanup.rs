//! The bounds of retention and compaction among replicas, and of the records that a follower keeps after a cut.

/// Bytes of a log that the cleaner reads at once, unless a batch is larger. A helper thread may keep the core from
/// its shard while it filters them.
pub const CLEANER_PIECE_BYTES: usize = 256 * 1024;

/// Time between the starts of two rounds of compaction, unless `log.cleaner.backoff.ms` is shorter.
pub const CLEANER_ROUND_MS_MIN: u64 = 1_000;

/// Time after which a round begins no further pass, because other logs may be dirtier by then.
pub const CLEANER_ROUND_MS_MAX: u64 = 15_000;

/// Wait after a pass that found its log damaged. The next one reports the damage again, unless it was deleted.
pub const CLEANER_DAMAGE_RETRY_MS: u64 = 3_600_000;

/// Longest that a pass of compaction waits for another replica to say how far it has compacted.
pub const CLEANED_QUERY_MS_MAX: u64 = 2_000;

/// Other brokers whose clocks a broker compares with its own before records expire.
pub const CLOCK_PEERS_MAX: usize = 4;

/// Time between two comparisons, and the longest wait for an answer.
pub const CLOCK_QUERY_INTERVAL_MS: u64 = 60_000;
pub const CLOCK_QUERY_MS_MAX: u64 = 2_000;

/// First pause after a comparison without an answer. It doubles while live brokers stay silent.
pub const CLOCK_RETRY_MS: u64 = 1_000;

/// Time after the start for which no record expires by age, while no other broker has answered.
pub const UNCONFIRMED_CLOCK_MS_MAX: u64 = 3_600_000;

/// Bytes that are kept of one cut. The partition does not change its role while they are copied.
pub const CUT_FILE_BYTES_MAX: u64 = 256 * 1024 * 1024;

/// Cuts of one partition that are kept.
pub const CUT_FILES_MAX: usize = 4;

/// Age at which the records of a cut are removed.
pub const CUT_FILE_AGE_MS_MAX: i64 = 7 * 24 * 3_600_000;

/// Free space that cut records leave to the logs, or a tenth of the disk if that is less.
pub const CUT_FREE_BYTES_MIN: u64 = 1024 * 1024 * 1024;

/// Bytes of cut records that are copied at once. All partitions of a node may be cut together.
pub const CUT_PIECE_BYTES: usize = 128 * 1024;
