//! The minimum free disk space, or *floor*. Below it, a data directory refuses the new batches of clients.
//!
//! Each measurement of the disk sets how many bytes may follow. Appends count against that limit, so a fast producer
//! cannot pass the floor between two measurements. A shard takes credit from the shared count in steps, so most batches
//! touch no shared counter. Indexes and other files are not counted: the next measurement sees them.
//!
//! | a batch below the floor | in memory | in the page cache | on the device | told |
//! | --- | --- | --- | --- | --- |
//! | admitted before | as usual | as usual | as usual | its producer: the offset |
//! | new, of a client | no offset or sequence | nothing | nothing | its producer: KAFKA_STORAGE_ERROR |
//! | in flight behind that | the same | nothing | nothing | its producer: a retriable error, also if room is back |
//! | a duplicate | as usual | its original | as its original | its producer: the original's offset |
//! | of a leader or a coordinator, for `__remote_log_metadata`, or a marker | as usual | as usual | as usual | as usual |
//!
//! Nothing of this state is stored, and a start measures before it serves. The controller hears of it in heartbeats.

use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use corelane_core::limits::{FLOOR_CREDIT_BYTES_MAX, FLOOR_CREDIT_PARTS, FLOOR_MARGIN_BYTES_MAX};

/// The floor of one data directory. All shards share it.
#[derive(Debug, Default)]
pub(crate) struct Floor {
    /// The minimum free space; 0 if there is none.
    bytes: AtomicU64,
    /// The sum of all credits that the shards have taken.
    counted_bytes: AtomicU64,
    /// The count at which the floor is reached.
    limit_bytes: AtomicU64,
    /// The size of the batch that did not fit, or 1 if a measurement came first; 0 above the floor.
    lacking_bytes: AtomicU64,
}

impl Floor {
    /// Whether appending this many more bytes would reach the floor.
    pub(in crate::storage) fn is_within(&self, bytes: u64) -> bool {
        let left_bytes = self.limit_bytes.load(Ordering::Relaxed).saturating_sub(self.counted_bytes());
        self.is_reached() || (self.bytes() > 0 && left_bytes < bytes)
    }

    /// Whether less than twice the floor is free.
    pub(crate) fn is_near(&self) -> bool {
        self.is_within(self.bytes())
    }

    /// Whether the disk has been measured. Until then, the results of the other methods are meaningless.
    pub(in crate::storage) fn is_measured(&self) -> bool {
        self.limit_bytes.load(Ordering::Relaxed) > 0 || self.is_reached()
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Acquire)
    }

    pub(in crate::storage) fn is_reached(&self) -> bool {
        self.lacking_bytes.load(Ordering::Acquire) != 0
    }

    pub(crate) fn counted_bytes(&self) -> u64 {
        self.counted_bytes.load(Ordering::Relaxed)
    }

    /// The free space at which clients are served again. Their retries then fit, so the state does not flap.
    pub(crate) fn resume_bytes(&self) -> u64 {
        let floor = self.bytes();
        floor.saturating_add(floor.min(FLOOR_MARGIN_BYTES_MAX) + self.lacking_bytes.load(Ordering::Relaxed))
    }

    /// Applies a measurement of the free space. `counted_bytes` is the count from when the measurement began. Only one
    /// task calls this.
    pub(crate) fn measured(&self, floor_bytes: u64, usable_bytes: u64, counted_bytes: u64) {
        let room_bytes = usable_bytes.saturating_sub(floor_bytes);
        self.limit_bytes.store(counted_bytes.saturating_add(room_bytes), Ordering::Relaxed);
        let is_lowered = self.bytes.swap(floor_bytes, Ordering::Release) > floor_bytes;
        if usable_bytes < floor_bytes {
            self.lacking_bytes.fetch_max(1, Ordering::Relaxed);
        } else if self.is_reached() && (floor_bytes == 0 || is_lowered || usable_bytes >= self.resume_bytes()) {
            self.lacking_bytes.store(0, Ordering::Release);
        }
    }
}

/// The bytes that one shard may append in one data directory before it updates the shared count. The default has no
/// floor.
#[derive(Default)]
pub(crate) struct Credit {
    floor: Arc<Floor>,
    shards: u16,
    bytes: Cell<u64>,
}

impl Credit {
    pub(crate) fn new(floor: Arc<Floor>, shards: u16) -> Self {
        Self { floor, shards, bytes: Cell::new(0) }
    }

    pub(in crate::storage) fn floor(&self) -> &Arc<Floor> {
        &self.floor
    }

    /// Counts a batch. Returns false if it does not fit above the floor.
    #[inline]
    pub(in crate::storage) fn spend(&self, bytes: u64) -> bool {
        if self.floor.is_reached() {
            return false;
        }
        let Some(rest) = self.bytes.get().checked_sub(bytes) else { return self.renew(bytes) };
        self.bytes.set(rest);
        true
    }

    #[cold]
    fn renew(&self, bytes: u64) -> bool {
        let floor_bytes = self.floor.bytes();
        if floor_bytes == 0 {
            return true;
        }
        let part_bytes = floor_bytes.min(FLOOR_MARGIN_BYTES_MAX) / FLOOR_CREDIT_PARTS / u64::from(self.shards.max(1));
        let ahead_bytes = part_bytes.min(FLOOR_CREDIT_BYTES_MAX);
        let missing_bytes = bytes - self.bytes.take();
        let counted_bytes = self.floor.counted_bytes.fetch_add(missing_bytes + ahead_bytes, Ordering::Relaxed);
        let fits = counted_bytes + missing_bytes + ahead_bytes <= self.floor.limit_bytes.load(Ordering::Relaxed);
        if fits {
            self.bytes.set(ahead_bytes);
        } else {
            self.floor.lacking_bytes.fetch_max(bytes, Ordering::Relaxed);
        }
        fits
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FLOOR: u64 = 1 << 20;

    #[test]
    fn shards_stop_at_the_floor_without_a_measurement() {
        for (shards, batch) in [(1, 100), (16, 100), (16, 70_000), (3, 3 * FLOOR)] {
            let floor = Arc::<Floor>::default();
            let credits: Vec<_> = (0..shards).map(|_| Credit::new(Arc::clone(&floor), shards)).collect();
            floor.measured(FLOOR, 9 * FLOOR, 0);
            let taken = credits.iter().cycle().take_while(|credit| credit.spend(batch)).count() as u64;
            let usable = 9 * FLOOR - taken * batch;
            assert!((FLOOR..=FLOOR + FLOOR / FLOOR_CREDIT_PARTS + batch).contains(&usable), "{usable}");
            for (usable, is_open) in [(usable, false), (2 * FLOOR, false), (2 * FLOOR + batch, true)] {
                floor.measured(FLOOR, usable, floor.counted_bytes());
                assert!(credits.iter().all(|credit| credit.spend(1) == is_open), "{shards} shards, {usable} free");
            }
        }
    }

    #[test]
    fn appends_during_a_measurement_count() {
        let credit = Credit::new(Arc::default(), 1);
        credit.floor.measured(FLOOR, 4 * FLOOR, 0);
        assert!(credit.spend(2 * FLOOR));
        credit.floor.measured(FLOOR, 4 * FLOOR, 0);
        assert!(!credit.spend(2 * FLOOR));
    }

    #[test]
    fn a_lowered_floor_needs_no_margin() {
        let floor = Floor::default();
        for (bytes, usable, is_reached) in [(10, 9, true), (10, 19, true), (9, 10, false), (9, 0, true), (0, 0, false)]
        {
            floor.measured(bytes, usable, 0);
            assert_eq!(floor.is_reached(), is_reached, "{usable} of {bytes}");
        }
    }
}
