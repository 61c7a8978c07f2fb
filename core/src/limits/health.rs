//! The thresholds and bounds of the health report.

/// Bytes of a node's report. It travels as one string of the protocol.
pub const NODE_REPORT_BYTES_MAX: usize = 32_767;

/// The rates of a node's report cover at least this time, and at most twice as much.
pub const NODE_REPORT_WINDOW_MS: u64 = 5_000;

/// A disk is a finding once this share of it is taken.
pub const DISK_WARNING_PERCENT: u64 = 90;

/// A certificate is a finding once it has fewer days left.
pub const CERTIFICATE_WARNING_DAYS: i64 = 14;

/// Missing logs that a start names in warnings, if other replicas have them.
pub const MISSING_LOG_WARNINGS_MAX: usize = 5;

/// Topics or brokers that the text of one finding names.
pub const FINDING_NAMES_MAX: usize = 5;

/// Bytes of a name or an error in a node's report. A longer name is left out, and a longer error is cut.
pub const REPORT_TEXT_BYTES_MAX: usize = 512;

/// Removed nodes that a node's report lists.
pub const REPORT_REMOVED_NODES_MAX: usize = 500;

/// The full window of a queue is a finding once it has admitted no record for this long, and for its lock duration.
pub const FULL_WINDOW_WARNING_MS: u64 = 5_000;

/// A limit is a finding once this share of it is taken.
pub const LIMIT_WARNING_PERCENT: u64 = 80;

/// A broker's clock is a finding once it differs by this much from the others.
pub const CLOCK_WARNING_MS: i64 = 30_000;

/// Failing calls to the remote store are a finding after this time.
pub const REMOTE_STORE_WARNING_MS: u64 = 60_000;

/// The same for the topic that lists the remote segments. An election interrupts it for a shorter time.
pub const REMOTE_METADATA_WARNING_MS: u64 = 15_000;

/// A failure of the store is forgotten if no call has followed it for this long.
pub const REMOTE_FAILURE_AGE_MS_MAX: u64 = 300_000;

/// A segment is a finding once it has waited this long for its upload.
pub const REMOTE_COPY_WARNING_MS: u64 = 600_000;

/// The share of a limit, rounded down.
#[must_use]
pub fn percent(used: usize, limit: usize) -> u64 {
    (used.saturating_mul(100) / limit.max(1)) as u64
}
