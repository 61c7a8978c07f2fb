//! Tiered storage: the chunks of a remote segment.

/// The chunk size in our manifests. Aiven's plugin downloads whole chunks, and its manual recommends this size.
pub const REMOTE_CHUNK_BYTES: u64 = 4 * 1024 * 1024;

/// Decompressed size of a chunk that the plugin has compressed. A read holds at least one in memory.
pub const REMOTE_COMPRESSED_CHUNK_BYTES_MAX: u64 = 64 * 1024 * 1024;

/// Chunks of one compressed segment. Each takes four bytes in a parsed manifest.
pub const REMOTE_COMPRESSED_CHUNKS_MAX: u64 = 1024 * 1024;
