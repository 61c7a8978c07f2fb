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

/// Bytes that a move between data directories reads and writes at once. A node copies one log at a time.
pub const LOG_MOVE_PIECE_BYTES: u64 = 256 * 1024;

/// Bytes of a move's copy that may be unsynced. The fsyncs of other logs on that disk may have to wait for them.
pub const LOG_MOVE_UNSYNCED_BYTES_MAX: u64 = 4 * 1024 * 1024;

/// Files of a move's copy that stay open until they are synced together.
pub const LOG_MOVE_UNSYNCED_FILES_MAX: usize = 8;

/// A move holds the appends of its log once fewer bytes than this are left to copy.
pub const LOG_MOVE_REST_BYTES: u64 = 1024 * 1024;

/// The same for a log that grows so fast that the rest no longer shrinks.
pub const LOG_MOVE_REST_BYTES_MAX: u64 = 16 * 1024 * 1024;

/// Time for which appends wait for the copy of that rest. The move is given up after it.
pub const LOG_MOVE_HOLD_MS_MAX: u64 = 5_000;

/// Time without a step after which a move lets those to other data directories pass.
pub const LOG_MOVE_STALL_MS_MAX: u64 = 5_000;
