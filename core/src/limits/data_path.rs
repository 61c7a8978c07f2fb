//! The bounds of Produce and Fetch: parts of responses, the pace of slow writeback, and the tail cache.

/// Aborted transactions that the plan of a read holds. A longer list is made only for records that are sent.
pub const PLANNED_ABORTED_MAX: usize = 8;

/// Memory of an aborted transaction in a response: as found, in the message, and encoded. Its marker takes more in the
/// log, so a limit on the records also limits the transactions that end among them.
pub const LISTED_ABORTED_BYTES: usize = 65;

/// Bytes of records that a Fetch may convert, or list the aborted transactions of, when responses have no memory left.
pub const FETCH_UNRESERVED_BYTES: usize = 16 * 1024;

/// Invalid records that the batches of one Produce may list whatever their size. They share the number evenly.
pub const PRODUCE_RECORD_ERRORS_FREE: usize = 2_000;

/// A batch may list one more invalid record for so many of its bytes.
pub const RECORD_ERROR_BYTES: usize = 256;

/// A slow partition starts its writeback this long after the last one, once it has [`WRITEBACK_BYTES_MIN`].
pub const WRITEBACK_INTERVAL_MS: u64 = 1_000;
/// Smaller steps would cost more calls, and scatter the file.
pub const WRITEBACK_BYTES_MIN: u64 = 256 * 1024;

/// A connection without batches in flight keeps room for at most so many.
pub const IN_FLIGHT_IDLE_ENTRIES_MAX: usize = 16;

/// From this size on, sending from the file costs less than copying the records into the response.
pub const SEND_FILE_BYTES_MIN: u64 = 64 * 1024;

/// Bytes of records in the tail cache of a shard.
pub const TAIL_CACHE_BYTES: usize = 4 * 1024 * 1024;
/// Writes in that cache.
pub const TAIL_CACHE_WRITES: usize = 32 * 1024;
/// A larger write is not cached. Its copy would cost as much as the read that it saves.
pub const TAIL_WRITE_BYTES_MAX: usize = 32 * 1024;
/// Writes of a partition that one read from that cache looks at.
pub const TAIL_READ_WRITES_MAX: usize = 128;
/// Bytes that a shard has copied from that cache for readers on other shards, and that these have not dropped.
pub const TAIL_LENT_BYTES_MAX: usize = 4 * 1024 * 1024;
/// The part of those in one notice.
pub const NOTICE_RECORD_BYTES_MAX: usize = 256 * 1024;
/// A fetch that waits for more gets notices without records, because most of them would be replaced unused.
pub const NOTICE_FETCH_MIN_BYTES_MAX: i32 = 4 * 1024;

/// A request below this size leaves waking its owners to the requests that have arrived behind it.
pub const SHARED_WAKE_UP_REQUEST_BYTES_MAX: usize = 8 * 1024;

const _: () = assert!(TAIL_WRITE_BYTES_MAX <= TAIL_CACHE_BYTES && NOTICE_RECORD_BYTES_MAX <= TAIL_LENT_BYTES_MAX);
