//! The bounds of the parts of Produce and Fetch responses that are not records, and the pace of slow writeback.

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
