//! The bounds of unclean elections, and of the reports that they compare.

/// Logs of leaderless partitions that a broker reports in one request, and so the elections that it can cause.
pub const LOG_REPORTS_AT_ONCE_MAX: usize = 1_000;

/// The pause between two rounds of such reports. New metadata shortens it.
pub const LOG_REPORT_PAUSE_MS_MIN: u64 = 50;
pub const LOG_REPORT_PAUSE_MS_MAX: u64 = 500;

/// The wait of a requested unclean election for replicas that are not ready. It exceeds the default session.
pub const UNCLEAN_ELECTION_WAIT_MS_MAX: u64 = 10_000;
