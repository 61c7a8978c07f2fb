//! The memory that a thread keeps for its next batch or TLS record. It is allocated at the first use.

use super::TLS_RECEIVE_BYTES;

/// Uncompressed size of a payload for which codecs reuse their state, and of the buffer that it is decompressed into.
/// The decoders of zstd and gzip take about as much again. A shard validates such a payload itself.
pub const SMALL_PAYLOAD_BYTES_MAX: usize = 128 * 1024;

/// The zstd window of level 19. A node validates one batch with a wider window at a time.
pub const ZSTD_USUAL_WINDOW_BYTES_MAX: u64 = 8 * 1024 * 1024;

/// How often such a batch looks whether its turn has come.
pub const WIDE_WINDOW_CHECK_MS: u64 = 1;

/// Address space of a zstd compressor that is kept; enough for the default level. At that level 2 MiB are the window,
/// of which small payloads touch only the start.
pub const KEPT_COMPRESSOR_BYTES_MAX: usize = 3_600 * 1024;

/// Each of the two buffers for encrypted bytes: a receive behind an incomplete record, or a send.
pub const TLS_KEPT_BUFFER_BYTES_MAX: usize = TLS_RECEIVE_BYTES + 20 * 1024;
