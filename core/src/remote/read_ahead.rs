//! How far a reader of remote records is read ahead, and how the cache is divided.

use crate::limits::{
    REMOTE_FIRST_RANGE_BYTES, REMOTE_INDEX_WINDOW_BYTES, REMOTE_RANGE_BYTES_MAX, REMOTE_RANGE_BYTES_MIN,
    REMOTE_RANGES_MAX, REMOTE_SMALL_DOWNLOADS_MAX, REMOTE_SMALL_DOWNLOADS_MIN,
};

/// One shard's part of the node's cache.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CacheSize {
    /// For records and lists of aborted transactions.
    pub bytes: u64,
    /// Concurrent downloads of manifests and index windows. Their memory is set aside, so they never wait for records
    /// that cannot be delivered without them.
    pub small_downloads: usize,
    /// The memory that all shards together may borrow for downloads that their own parts cannot hold.
    pub overdraft_bytes: u64,
    /// The buffers that the responses of all shards together may keep, also after their eviction.
    pub pinned_bytes: u64,
}

impl CacheSize {
    #[must_use]
    pub fn new(node_bytes: u64, shards: u16) -> Self {
        let part = node_bytes / u64::from(shards.max(1));
        let small_downloads = usize::try_from(part / 16 / REMOTE_INDEX_WINDOW_BYTES).unwrap_or(usize::MAX);
        let small_downloads = small_downloads.clamp(REMOTE_SMALL_DOWNLOADS_MIN, REMOTE_SMALL_DOWNLOADS_MAX);
        let bytes = part.saturating_sub(small_downloads as u64 * REMOTE_INDEX_WINDOW_BYTES).max(part / 2);
        Self { bytes, small_downloads, overdraft_bytes: node_bytes / 4, pinned_bytes: node_bytes / 4 }
    }

    /// Reading ahead stops here. The rest is for readers that have nothing, so slow ones cannot keep new ones out.
    #[must_use]
    pub fn ahead_bytes(self) -> u64 {
        self.bytes - self.bytes / 4
    }

    /// The part of the overdraft that all shards together may use for reading ahead.
    #[must_use]
    pub fn ahead_loan_bytes(self) -> u64 {
        self.overdraft_bytes / 2
    }

    /// As if this shard had all those loans. With many shards, a single replay needs them.
    #[must_use]
    pub fn with_loans(self) -> Self {
        Self { bytes: self.bytes + self.ahead_loan_bytes(), ..self }
    }

    /// Whether a download could wait long for its place, however the readers take turns.
    #[must_use]
    pub fn is_large(self, bytes: u64) -> bool {
        bytes > self.bytes / 4
    }
}

/// The sizes for one reader's next download.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadAhead {
    pub range_bytes: u64,
    /// The bytes that may be cached or on their way before the reader has asked for them.
    pub ahead_bytes: u64,
}

impl ReadAhead {
    /// `passed_bytes` is what this reader has read so far, and `readers` counts the active ones of the shard.
    #[must_use]
    pub fn new(cache: CacheSize, readers: usize, passed_bytes: u64, quota_bytes_per_second: Option<u64>) -> Self {
        let ranges = REMOTE_RANGES_MAX as u64;
        let share = cache.ahead_bytes() / readers.max(1) as u64;
        let share = share.min(quota_bytes_per_second.map_or(u64::MAX, |rate| rate / 2));
        let earned = passed_bytes.saturating_mul(2).min(ranges * REMOTE_RANGE_BYTES_MAX);
        let range_bytes = (earned / ranges).max(REMOTE_FIRST_RANGE_BYTES).min(share / 3).max(REMOTE_RANGE_BYTES_MIN);
        Self { range_bytes, ahead_bytes: earned.min(share) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1024 * 1024;

    #[test]
    fn it_grows_from_one_small_range_to_four_large_ones() {
        let sizes = |passed| {
            let ahead = ReadAhead::new(CacheSize::new(128 * MIB, 2), 1, passed * MIB, None);
            (ahead.range_bytes / MIB, ahead.ahead_bytes / MIB)
        };
        assert_eq!([0, 1, 4, 8, 1_000].map(sizes), [(1, 0), (1, 2), (2, 8), (4, 16), (4, 16)]);
    }

    #[test]
    fn all_readers_of_all_shards_stay_within_the_cache() {
        for shards in [1, 2, 64] {
            for readers in [1, 3, 200] {
                let cache = CacheSize::new(128 * MIB, shards);
                let ahead = ReadAhead::new(cache, readers, u64::MAX, None);
                let small_bytes = cache.small_downloads as u64 * REMOTE_INDEX_WINDOW_BYTES;
                assert!((cache.bytes + small_bytes) * u64::from(shards) <= 128 * MIB);
                assert!(ahead.ahead_bytes * readers as u64 <= cache.ahead_bytes());
                assert!(!cache.is_large(ahead.range_bytes));
            }
        }
    }

    #[test]
    fn a_single_replay_reads_far_ahead_however_many_shards_there_are() {
        for shards in [1, 16, 64] {
            let ahead = ReadAhead::new(CacheSize::new(128 * MIB, shards).with_loans(), 1, u64::MAX, None);
            assert!(ahead.range_bytes == 4 * MIB && ahead.ahead_bytes >= 12 * MIB, "{shards}: {ahead:?}");
        }
    }

    #[test]
    fn a_low_quota_makes_small_steps() {
        let ahead = ReadAhead::new(CacheSize::new(128 * MIB, 1), 1, u64::MAX, Some(1_000));
        assert_eq!(ahead, ReadAhead { range_bytes: REMOTE_RANGE_BYTES_MIN, ahead_bytes: 500 });
    }
}
