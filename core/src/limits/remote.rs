//! Tiered storage: uploads, deletions and the small objects.

/// Size of a manifest. That of a compressed segment grows by a few bytes for each chunk.
pub const REMOTE_MANIFEST_BYTES_MAX: u64 = 4 * 1024 * 1024;

/// Size of an `.indexes` object: two indexes of 10 MiB by default, and a snapshot of very many producers.
pub const REMOTE_INDEXES_BYTES_MAX: u64 = 256 * 1024 * 1024;
