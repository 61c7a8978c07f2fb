//! Tiered storage: uploads, deletions and the small objects.

/// Size of a manifest. That of a compressed segment grows by a few bytes for each chunk.
pub const REMOTE_MANIFEST_BYTES_MAX: u64 = 4 * 1024 * 1024;

/// Size of an `.indexes` object: two indexes of 10 MiB by default, and a snapshot of very many producers.
pub const REMOTE_INDEXES_BYTES_MAX: u64 = 256 * 1024 * 1024;

/// Uploads of one shard at the same time.
pub const REMOTE_UPLOADS_MAX: usize = 2;

/// Logs of one shard and data directory whose retention runs at the same time.
pub const REMOTE_VISITS_MAX: usize = 16;

/// Time between two checks of a store that has not answered since the start, or is not the cluster's.
pub const REMOTE_STORE_CHECK_MS_MAX: u64 = 2_000;

/// Objects whose failures a shard tells apart, for each kind of request.
pub const REMOTE_FAILING_OBJECTS_MAX: usize = 64;

/// Segments of one partition that are deleted in one step. They share their appends to the metadata topic.
pub const REMOTE_DELETIONS_MAX: usize = 64;

/// Attempts to record a log start. The first fails if the deletion of its segment overtakes it.
pub const REMOTE_START_TRIES_MAX: usize = 2;

/// Copies that a replica looks for in the store in one round, beyond those whose local segments are due to go.
pub const REMOTE_EARLY_CONFIRMATIONS_MAX: usize = 8;

/// Time for which a replica near its floor waits for the store before it removes a segment whose copy it has seen.
pub const REMOTE_VERIFICATION_MS_MAX: u64 = 2_000;

/// Age from which an unfinished copy counts as abandoned. Its objects could still arrive before.
pub const REMOTE_UNFINISHED_COPY_MS_MAX: i64 = 3_600_000;

/// The pace of a node's uploads without a quota, unless twice its produce rate is more.
pub const REMOTE_UPLOAD_BYTES_PER_SECOND_MIN: u64 = 32 * 1024 * 1024;

/// Time after which a shard that uploads works that pace out again.
pub const REMOTE_PACE_INTERVAL_MS: u64 = 2_000;

/// Remote segments of one partition up to which its retention is decided on the shard.
pub const REMOTE_INLINE_SEGMENTS_MAX: usize = 200;

/// Copies that one shard reads back at the same time. Each holds its indexes and one range.
pub const REMOTE_READ_BACKS_MAX: usize = 2;

/// Logs of one shard that look at one more of their copies in a round, in turn.
pub const REMOTE_PATROLS_MAX: usize = 4;

/// Lost copies that one log looks for in a round.
pub const REMOTE_PATROL_LOSSES_MAX: usize = 64;

/// Rounds for which a follower leaves a lost copy to its leader, and for which a repair that has failed waits.
pub const REMOTE_REPAIR_ROUNDS: u64 = 10;

/// Repairs in a row whose new copy was lost at once. After them, a log repairs nothing until its broker restarts.
pub const REMOTE_VAIN_REPAIRS_MAX: usize = 3;

/// A segment below this size, and below half of `segment.bytes`, is *small*. A disk near its floor rolls larger ones.
pub const REMOTE_SMALL_SEGMENT_BYTES: u64 = 16 * 1024 * 1024;

/// The size from which an active segment is rolled while its disk refuses producers.
pub const REMOTE_FULL_DISK_ROLL_BYTES_MIN: u64 = 1024 * 1024;

/// Local retention rolls no small segment while half of a log's newest copies, out of this many, are small.
pub const REMOTE_RECENT_COPIES_MAX: usize = 64;
