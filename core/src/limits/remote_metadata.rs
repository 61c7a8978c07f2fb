//! Tiered storage: the metadata topic, and the sweep of deleted topics.

use super::PEER_TIMEOUT_MS;

/// Remote segments that a node holds in memory, at about 400 bytes each. Beyond it, the node begins no upload.
pub const REMOTE_SEGMENTS_MAX: usize = 1_000_000;

/// From this number on, the health report warns of that limit.
pub const REMOTE_SEGMENTS_WARNING: usize = REMOTE_SEGMENTS_MAX / 5 * 4;

/// Beyond this the node stops reading. Other brokers may add segments after it has reached the limit above.
pub const REMOTE_SEGMENTS_READ_MAX: usize = 4 * REMOTE_SEGMENTS_MAX;

/// Bytes of one fetch from the metadata topic, and of one batch for it.
pub const REMOTE_METADATA_BATCH_BYTES: usize = 256 * 1024;

/// Size of a decompressed batch. One step of a replay also ends once it has decoded this much.
pub const REMOTE_METADATA_OPENED_BYTES_MAX: usize = 16 * 1024 * 1024;

/// Time for which a failed request is repeated before its callers get the error. It covers a change of the leader.
pub const REMOTE_METADATA_RETRY_MS: u64 = 5_000;

/// Time that the replicas get to acknowledge a batch.
pub const REMOTE_METADATA_PRODUCE_MS: u64 = 8_000;
const _: () = assert!(REMOTE_METADATA_PRODUCE_MS < PEER_TIMEOUT_MS);

/// Time that a caller waits for a read, or for the creation of the topic. The work goes on without it.
pub const REMOTE_METADATA_WAIT_MS: u64 = 15_000;

/// After a failed read or creation, callers get its error at once for this long. The time doubles with each failure.
pub const REMOTE_METADATA_BACKOFF_MS_MIN: u64 = 100;
pub const REMOTE_METADATA_BACKOFF_MS_MAX: u64 = 2_000;

/// Time between two checks of the topic's identity and of its failing partitions.
pub const REMOTE_METADATA_CHECK_MS: u64 = 2_000;

/// A failure that has not recurred for this long is no longer reported. The node may have nothing more to write.
pub const REMOTE_METADATA_FAILURE_MS: u64 = 90_000;

/// Finished copies in a sample.
pub const REMOTE_SAMPLE_SEGMENTS_MAX: usize = 8;

/// Time between two sweeps. Within these bounds it is `remote.log.manager.task.interval.ms`.
pub const REMOTE_SWEEP_INTERVAL_MS_MIN: u64 = 500;
pub const REMOTE_SWEEP_INTERVAL_MS_MAX: u64 = 30_000;

/// Time for which the controller must confirm that a topic is absent, and after which an upload counts as dead.
pub const REMOTE_SWEEP_GRACE_MS: u64 = 3_600_000;

/// That time begins again after such a gap between two confirmations. The process may have been paused.
pub const REMOTE_SWEEP_GAP_MS_MAX: u64 = 600_000;
const _: () = assert!(REMOTE_SWEEP_INTERVAL_MS_MAX < REMOTE_SWEEP_GAP_MS_MAX);

/// Segments that the sweep deletes between two appends.
pub const REMOTE_SWEEP_SEGMENTS_MAX: usize = 200;

/// Calls of the sweep that the store has at a time.
pub const REMOTE_SWEEP_CALLS_MAX: usize = 4;

/// Deleted topics that a node remembers. The segments of further ones wait for [`REMOTE_SWEEP_GRACE_MS`].
pub const REMOTE_DELETED_TOPICS_MAX: usize = 100_000;
