//! The bounds of the validation, decompression and conversion of records.

/// Size up to which messages are converted to or from format 0 or 1 inline, rather than on a helper thread.
pub const LEGACY_INLINE_BYTES_MAX: usize = 4 * 1024;

/// Bytes that stored batches may become in format 0 or 1, where each record has 34 bytes of its own.
pub const LEGACY_CONVERTED_BYTES_MAX: usize = 128 * 1024 * 1024;

/// Compressed size up to which a shard itself validates a gzip payload of several blocks. Each block makes the decoder
/// build its tables, and can be as short as ten bits.
pub const QUICK_GZIP_BLOCKS_BYTES_MAX: usize = 2 * 1024;

/// Invalid records that the response lists for one rejected batch.
pub const RECORD_ERRORS_MAX: usize = 1_000;

/// Bytes of a payload that are decompressed at once.
pub const OPENED_PIECE_BYTES: usize = 64 * 1024;

/// Bytes of a compressed record that must be in memory whole, because a client of format 0 or 1 wants it.
pub const OPENED_RECORD_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Bytes of a compressed record's key in a compacted topic, or in a message of format 0 or 1. It must be in memory
/// whole.
pub const OPENED_KEY_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Decompressed size of one payload. An uncompressed batch cannot be longer, because its length is an `i32`; more is an
/// attempt to keep a helper thread busy.
pub const OPENED_BYTES_MAX: usize = i32::MAX as usize;

/// Decompressed bytes that are kept in memory, so that a typical batch is decompressed only once.
pub const OPENED_KEPT_BYTES_MAX: usize = 4 * 1024 * 1024;

/// Bytes of records that are compressed at once.
pub const COMPRESSED_PIECE_BYTES: usize = 64 * 1024;

/// Bytes of messages in an old format that are compressed at once.
pub const LEGACY_PIECE_BYTES: usize = 64 * 1024;

/// Bytes of one block of snappy. It must be in memory whole, because its elements may refer to any byte before them.
pub const SNAPPY_BLOCK_BYTES_MAX: usize = 256 * 1024 * 1024;

const _: () = assert!(OPENED_RECORD_BYTES_MAX < LEGACY_CONVERTED_BYTES_MAX);
