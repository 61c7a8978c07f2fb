//! The bounds on the memory of requests.

/// Bytes that the large requests of all shards together hold in memory while they are received and served, unless
/// `queued.max.request.bytes` says otherwise. One request may go beyond it.
pub const REQUEST_MEMORY_BYTES_MAX: usize = 256 * 1024 * 1024;

/// One part in this many of that memory is reserved for requests that arrive quickly.
pub const QUICK_MEMORY_DIVISOR: usize = 4;

/// Requests other than Produce have a reserve beside that memory, of one part in this many. So have followers.
pub const RESERVE_MEMORY_DIVISOR: usize = 16;

/// Bytes of the unanswered requests of a connection from which its next one waits. It bounds how far one producer can
/// drive a leader ahead of its followers.
pub const PIPELINE_BYTES_MAX: usize = 32 * 1024 * 1024;

/// The same while its requests take longer than [`SLOW_PIPELINE_MS`]. More would only grow the followers' backlog.
pub const SLOW_PIPELINE_BYTES_MAX: usize = 256 * 1024;
pub const SLOW_PIPELINE_MS: u64 = 1_000;

/// Memory beyond its frame that a request may use without charging that budget. It suffices for a fetch of a thousand
/// partitions.
pub const SERVED_BYTES_FREE: usize = 1024 * 1024;

/// Group or transaction lookups that one request has in flight to coordinators.
pub const REQUESTED_AT_ONCE_MAX: usize = 256;

/// Extra memory for each part of a request until it is answered: its part of the response and of the messages between
/// shards. tests/hostile measures this for every API.
pub const SERVED_PART_BYTES: usize = 768;

/// Bytes of a large request that must arrive before it can count as quick.
pub const QUICK_PROOF_BYTES: usize = 32 * 1024;

/// Time within which those bytes must arrive.
pub const QUICK_PROOF_MS: u64 = 100;

/// Minimum rate of a quick request.
pub const QUICK_BYTES_PER_MS_MIN: u64 = QUICK_PROOF_BYTES as u64 / QUICK_PROOF_MS;

/// Interval at which a shard with waiting requests checks whether other shards have freed memory.
pub const MEMORY_CHECK_INTERVAL_MS: u64 = 10;

/// The long poll of a fetch that had to wait for memory. Others wait behind it.
pub const CROWDED_FETCH_WAIT_MS_MAX: i32 = 10;

/// A larger request gets no memory until [`QUICK_PROOF_BYTES`] of it have arrived.
pub const ANNOUNCED_BYTES_MAX: usize = 1024 * 1024;

/// Grace time of a large request beyond [`FRAME_BYTES_PER_MS_MIN`], while others wait for the memory that it holds.
pub const FRAME_WAIT_MS: u64 = 5_000;

/// Minimum rate of such a request. A client that sends 500 KB more slowly times out itself after 30 s
/// (`request.timeout.ms`).
pub const FRAME_BYTES_PER_MS_MIN: u64 = 16;

/// Interval of the check for requests below that rate.
pub const FRAME_CHECK_INTERVAL_MS: u64 = 500;
