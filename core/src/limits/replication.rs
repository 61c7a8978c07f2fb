//! The bounds of followers, and of the check of the ISR.

/// Interval of the check for followers that have lagged for too long.
pub const ISR_CHECK_INTERVAL_MS: u64 = 500;

/// Time that a follower waits for the steps of one response, such as syncs and truncations, before it fetches the other
/// partitions without them. It also caps the fetch's long poll while a step runs.
pub const REPLICA_STEP_WAIT_MS_MAX: u16 = 10;

/// A follower's first wait for a leader that has not heard of its election. It doubles up to the usual back-off.
pub const REPLICA_BACKOFF_MS_MIN: u64 = 5;

/// For this long after a broker has gained a partition or a follower, it holds a follower's Fetch for only
/// [`REPLICA_STEP_WAIT_MS_MAX`]. The follower learns of the change in that time.
pub const NEW_LEADER_SHORT_POLLS_MS: u64 = 500;

/// Maximum-size responses of one leader that a shard may hold for unfinished appends. At this limit it stops fetching.
pub const REPLICA_UNSTORED_RESPONSES_MAX: usize = 3;

/// Response bytes that all fetchers of a broker may request together, in equal parts. Copies get as much again.
pub const REPLICA_FETCH_BYTES_MAX: usize = 256 * 1024 * 1024;

/// Response bytes that each fetcher may request, however many fetchers there are.
pub const REPLICA_RESPONSE_BYTES_MIN: usize = 128 * 1024;

/// Local retention of a tiered log waits this long for the next step of a follower that catches up. Many copies may
/// share one throttle, and take turns.
pub const REPLICA_COPY_HOLD_MS_MAX: u64 = 5 * 60 * 1000;

/// Logs of a shard that download the state of a remote segment at once. Each holds that segment's indexes.
pub const REMOTE_INSTALLS_AT_ONCE_MAX: usize = 8;

/// Bytes of a remote segment that are downloaded at once to rebuild the state of its producers.
pub const REMOTE_REPLAY_PIECE_BYTES: u64 = 1024 * 1024;

/// The first wait of an empty leader that cannot restore its remote history. It doubles up to the maximum.
pub const REMOTE_RESTORE_BACKOFF_MS_MIN: u64 = 20;

/// The longest such wait.
pub const REMOTE_RESTORE_BACKOFF_MS_MAX: u64 = 1_000;

/// That leader warns after this time. The metadata topic usually needs a moment after a start.
pub const REMOTE_RESTORE_WARNING_MS: u64 = 10_000;

/// Logs of a shard that fetch records again at once, after tiering has ended.
pub const REFETCHES_AT_ONCE_MAX: usize = 2;

/// Bytes that such a log asks for in one request.
pub const REFETCH_BYTES: i32 = 1024 * 1024;

/// Longest that a follower waits for its turn to do so. The one before it may have no room.
pub const REFETCH_TURN_MS_MAX: u64 = 5 * 60 * 1000;

/// Longest wait for another replica to say which offsets it has.
pub const REPLICA_OFFSETS_QUERY_MS_MAX: u64 = 5_000;
