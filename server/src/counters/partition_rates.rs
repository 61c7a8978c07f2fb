//! The recent traffic of each partition of a topic, for the plan of a balance.
//!
//! Bytes decay at a fixed rate, so the counts of shards and brokers can be added up. They outlive the replica, and so
//! the sum stays right when a leader or a replica moves. No timer visits them: a count decays when it is used.

use std::cell::RefCell;
use std::f64::consts::LN_2;

use corelane_control::planner::Traffic;
use corelane_core::base::{Monotonic, PartitionIndex};
use corelane_core::limits::{TRAFFIC_DECAY_MS_MIN, TRAFFIC_HALF_LIFE_MS};

const HALF_LIFE_SECONDS: f64 = TRAFFIC_HALF_LIFE_MS as f64 / 1e3;

#[derive(Clone, Copy, Debug, Default)]
struct Count {
    bytes_in: u64,
    bytes_out: u64,
    at: Monotonic,
}

impl Count {
    #[cold]
    fn decayed(self, now: Monotonic, factor: f64) -> Self {
        let factor = factor * (now.since_ns(self.at) as f64 / -1e9 / HALF_LIFE_SECONDS).exp2();
        let [bytes_in, bytes_out] = [self.bytes_in, self.bytes_out].map(|bytes| (bytes as f64 * factor) as u64);
        Self { bytes_in, bytes_out, at: now }
    }
}

/// By partition, up to the last one that has had traffic on this shard.
#[derive(Debug, Default)]
pub(crate) struct PartitionRates(RefCell<Vec<Count>>);

impl PartitionRates {
    /// The partition must exist.
    pub(crate) fn add(&self, index: PartitionIndex, bytes_in: u64, bytes_out: u64, now: Monotonic) {
        let Ok(index) = usize::try_from(index.0) else { return };
        let mut counts = self.0.borrow_mut();
        if counts.len() <= index {
            counts.resize(index + 1, Count::default());
        }
        let count = &mut counts[index];
        if now >= count.at.plus_ms(TRAFFIC_DECAY_MS_MIN) {
            *count = count.decayed(now, 1.0);
        }
        count.bytes_in += bytes_in;
        count.bytes_out += bytes_out;
    }

    /// `None` if neither this partition nor a later one has had traffic.
    pub(crate) fn get(&self, index: PartitionIndex, now: Monotonic) -> Option<Traffic> {
        let count = *self.0.borrow().get(usize::try_from(index.0).ok()?)?;
        let Count { bytes_in, bytes_out, .. } = count.decayed(now, LN_2 / HALF_LIFE_SECONDS);
        Some(Traffic { bytes_in, bytes_out })
    }
}
