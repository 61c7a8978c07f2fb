//! The bounds of reports on the waits and losses of share groups.

/// Partitions that one request for waits names.
pub const SHARE_WAITS_REQUEST_PARTITIONS_MAX: usize = 200;

/// Bytes of a member id or a key that the report of a wait shows.
pub const SHARE_WAIT_TEXT_BYTES_MAX: usize = 256;

/// Share partitions whose waits a shard examines for a scrape, and that a broker's metrics name.
pub const SHARE_WAITS_METRICS_MAX: usize = 1_000;

/// Reads, and offsets in each, that look for an undelivered record among markers and aborted batches.
pub const SHARE_OVERDUE_READS_MAX: usize = 8;
pub const SHARE_OVERDUE_READ_OFFSETS: i64 = 32;

/// A shard warns of lost records once in this time for each group and cause.
pub const SHARE_LOSS_WARNING_MS: u64 = 60_000;

/// All its warnings in that time.
pub const SHARE_LOSS_WARNINGS_MAX: usize = 20;
