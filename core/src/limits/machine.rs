//! The bounds that follow the limits of the process.

use super::{
    BROKER_PRODUCERS_BYTES_MAX, CACHED_FILES, CACHED_FILES_MAX, CACHED_FILES_OF_A_SHARD_MIN, DIRECT_READ_BYTES_MAX,
    DIRECT_READ_CHUNK_BYTES, PRODUCER_ENTRY_BYTES,
};

/// The limits of the process. `None` is no known limit.
#[derive(Clone, Copy, Debug, Default)]
pub struct MachineLimits {
    /// Of its control group.
    pub memory_bytes: Option<usize>,
    pub descriptors: Option<usize>,
}

impl MachineLimits {
    /// The default size of a large buffer. Requests, fetch responses and the cleaner's keys each get at most an eighth
    /// of the memory. The rest is for the program, its state, the sockets and the page cache.
    #[must_use]
    pub fn buffer_bytes(self, usual_bytes: usize) -> usize {
        self.memory_bytes.map_or(usual_bytes, |limit| usual_bytes.min(limit / 8))
    }

    /// The size of a pool of reused buffers that each shard has. Together they get at most a 32nd of the memory.
    #[must_use]
    pub fn shard_pool_bytes(self, usual_bytes: usize, shards: u16) -> usize {
        self.memory_bytes.map_or(usual_bytes, |limit| usual_bytes.min(limit / 32 / usize::from(shards.max(1))))
    }

    /// The chunks that one shard has for direct reads. Each may keep a descriptor open.
    #[must_use]
    pub fn direct_read_bytes(self, shards: u16) -> usize {
        let chunks = self.descriptors.map_or(usize::MAX, |limit| limit / 32 / usize::from(shards.max(1)));
        self.shard_pool_bytes(DIRECT_READ_BYTES_MAX, shards).min(chunks.saturating_mul(DIRECT_READ_CHUNK_BYTES))
    }

    /// The producers that all partitions of a broker remember by default.
    #[must_use]
    pub fn producers(self) -> usize {
        self.buffer_bytes(BROKER_PRODUCERS_BYTES_MAX) / PRODUCER_ENTRY_BYTES
    }

    /// Segment files that one shard keeps open for their next use. Responses may hold as many again.
    #[must_use]
    pub fn cached_files(self, shards: u16) -> usize {
        let of_node = self.descriptors.map_or(CACHED_FILES, |limit| CACHED_FILES_MAX.min(limit / 8));
        (of_node / usize::from(shards.max(1))).max(CACHED_FILES_OF_A_SHARD_MIN)
    }

    /// Whether a descriptor is among the last sixteenth, which is kept for logs and the quorum. Linux always hands out
    /// the lowest free one. A listener only for other brokers may use half of them.
    #[must_use]
    pub fn is_reserved(self, descriptor: usize, is_for_brokers: bool) -> bool {
        let divisor = if is_for_brokers { 32 } else { 16 };
        self.descriptors.is_some_and(|limit| descriptor >= limit - limit / divisor)
    }
}
