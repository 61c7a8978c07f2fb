//! The sizes of the pools that the clients of a node share. No simulated workload could fill the real ones.

use corelane_core::limits::{ANSWER_MEMORY_BYTES_MAX, REQUEST_MEMORY_BYTES_MAX, SERVED_BYTES_FREE};

use crate::random::Random;

const KIB: usize = 1024;

#[derive(Clone, Copy, Debug)]
pub struct Bounds {
    pub request_bytes: usize,
    /// A request that takes more once it is decoded needs the pool.
    pub request_bytes_free: usize,
    pub response_bytes: usize,
    /// Lowers the size of the rings between shards.
    pub ring_messages: Option<usize>,
    /// The limit on open files. Sockets do not count.
    pub descriptors: Option<usize>,
}

impl Bounds {
    pub const REAL: Self = Self {
        request_bytes: REQUEST_MEMORY_BYTES_MAX,
        request_bytes_free: SERVED_BYTES_FREE,
        response_bytes: ANSWER_MEMORY_BYTES_MAX,
        ring_messages: None,
        descriptors: None,
    };

    /// A request with about ten partitions is large, and a few such fill their pool.
    #[must_use]
    pub fn tiny(seed: u64) -> Self {
        let mut random = Random::new(seed, "bounds");
        Self {
            request_bytes: [16, 64, 128][random.index(3)] * KIB,
            request_bytes_free: 8 * KIB,
            response_bytes: [1, 64][random.index(2)] * KIB,
            ring_messages: Some([1, 2, 8][random.index(3)]),
            descriptors: Some(256),
        }
    }

    /// Tiny for every third seed.
    #[must_use]
    pub fn of_seed(seed: u64) -> Self {
        if seed % 3 == 2 { Self::tiny(seed) } else { Self::REAL }
    }
}
