//! The bounds of share coordinators, of their client, and of dead letters.

use super::{COORDINATOR_TIMEOUT_MS, PEER_TIMEOUT_MS};

/// Bytes of state that one share coordinator holds. It initializes no more share partitions then.
pub const SHARE_STATE_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Bytes up to which writes may grow the share partitions that it has.
pub const SHARE_STATE_GROWN_BYTES_MAX: usize = 2 * SHARE_STATE_BYTES_MAX;

/// Bytes of state that it loads. Apache Kafka may have written more than we accept.
pub const SHARE_STATE_LOADED_BYTES_MAX: usize = 4 * SHARE_STATE_BYTES_MAX;

/// Ranges of offsets that are stored for one share partition. Each takes 20 bytes in a snapshot.
pub const SHARE_STATE_BATCHES_MAX: usize = 32 * 1024;

/// Ranges in a chunk of a coordinator's memory, or up to twice as many. A write copies only the chunks that it touches.
pub const SHARE_STATE_CHUNK_BATCHES: usize = 128;

/// Lines of one kind about skipped records, rewinds or short retention that a shard logs in a period.
pub const SHARE_NOTICE_LINES_MAX: u32 = 20;

/// That period.
pub const SHARE_NOTICE_PERIOD_MS: u64 = 60_000;

/// Bytes of requests that wait for a share coordinator's next append. More get a retriable error.
pub const SHARE_STATE_QUEUE_BYTES_MAX: usize = 8 * 1024 * 1024;

/// Bytes of a group id with which a request may name any number of share partitions.
pub const SHARE_GROUP_ID_FREE_BYTES: usize = 1024;

/// The further bytes of a group id, times the share partitions of one request.
pub const SHARE_REQUEST_KEY_BYTES_MAX: usize = 1024 * 1024;

/// Bytes at which an append of a share coordinator takes no further record.
pub const SHARE_STATE_APPEND_BYTES: usize = 256 * 1024;

/// Time for which a broker repeats a request to a share coordinator.
pub const SHARE_STATE_CALL_MS_MAX: u64 = 15_000;

/// The first pause before such a request or a dead letter is sent again. Each later pause is twice as long.
pub const SHARE_RETRY_MS_MIN: u64 = 5;

/// The longest such pause.
pub const SHARE_RETRY_MS_MAX: u64 = 250;

/// Time for which a failed read of the source is repeated. Then the dead letters go without key and value.
pub const DEAD_LETTER_READ_MS_MAX: u64 = 30_000;

/// Time for which a passing error of dead letters is repeated quickly and without a report. After that they wait.
pub const DEAD_LETTER_RETRY_MS_MAX: u64 = 5_000;

/// Time between two attempts of dead letters that wait.
pub const DEAD_LETTER_WAIT_MS: u64 = 1_000;

/// Time between two log lines about the waiting dead letters of one share partition.
pub const DEAD_LETTER_REMINDER_MS: u64 = 60_000;

/// Time for which one attempt waits for the replicas of the dead-letter topic.
pub const DEAD_LETTER_ATTEMPT_MS: u64 = 8_000;

/// Bytes of one batch of dead letters, unless a single record is larger. As many are read from the source at once.
pub const DEAD_LETTER_BATCH_BYTES: usize = 1024 * 1024;

/// Batches of dead letters that one shard holds at a time.
pub const DEAD_LETTER_BATCHES_MAX: usize = 8;

/// Those of them that are set aside for letters that wait, which may take no others.
pub const DEAD_LETTER_WAITING_BATCHES_MAX: usize = 2;

/// Lines about waiting, lost or incomplete dead letters that one shard logs in a second.
pub const DEAD_LETTER_LOG_LINES_MAX: u32 = 20;

// An append fits the smallest segment, even if it ends in the largest snapshot with the longest group id.
const _: () = assert!(SHARE_STATE_APPEND_BYTES + 20 * SHARE_STATE_BATCHES_MAX + 64 * 1024 <= 1024 * 1024);
// A request to a silent broker is repeated at least once.
const _: () = assert!(SHARE_STATE_CALL_MS_MAX >= PEER_TIMEOUT_MS + COORDINATOR_TIMEOUT_MS);
const _: () = assert!(DEAD_LETTER_WAITING_BATCHES_MAX < DEAD_LETTER_BATCHES_MAX);
// Letters wait after one timeout, so they hold up those of other groups only once.
const _: () = assert!(DEAD_LETTER_RETRY_MS_MAX < DEAD_LETTER_ATTEMPT_MS);
const _: () = assert!(DEAD_LETTER_ATTEMPT_MS < PEER_TIMEOUT_MS);
