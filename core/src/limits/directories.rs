//! The bounds for data directories: their checkpoints, their failures and lost logs.

/// Time after which a new log, or DescribeLogDirs, takes a data directory that does not answer for a failed one.
pub const DIRECTORY_PROBE_MS_MAX: u64 = 4_000;

/// Time for which a start tries to have the controllers record its lost logs. The other logs are served after it.
pub const LOSS_REPORT_MS_MAX: u64 = 30_000;

/// Time between two writes of the checkpoint files.
pub const CHECKPOINT_INTERVAL_MS: u64 = 60_000;

/// Data directories count as equally empty for a new log if their free space differs by at most so many percentage
/// points. New logs are empty, so the emptiest alone would get all partitions of a topic.
pub const DIRECTORY_EVEN_PERCENT: u64 = 10;

/// Replicas that are not on a broker yet, and whose directory AlterReplicaLogDirs has named.
pub const PREFERRED_DIRECTORIES_MAX: usize = 100_000;
