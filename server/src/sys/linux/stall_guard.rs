//! Sees when the device holds up writes to the page cache.

use std::cell::Cell;
use std::time::Duration;

/// A write that takes longer than this did not just copy to the page cache.
const STALL_MIN: Duration = Duration::from_millis(5);
/// Writes in a row that the helper must do quickly before the shard writes by itself again.
const CALM_WRITES: u32 = 8;

/// Decides whether a shard may write to the page cache inline, or must use a helper thread.
#[derive(Default)]
pub(crate) struct StallGuard {
    /// The number of quick writes still needed before the shard writes inline again.
    distrust: Cell<u32>,
    /// For tests: the minimum duration that is recorded for a write.
    #[cfg(test)]
    pub(crate) slowness: Cell<Duration>,
    /// For tests: writes that went to a helper.
    #[cfg(test)]
    pub(crate) handed_over: Cell<u32>,
}

impl StallGuard {
    pub(crate) fn is_stalled(&self) -> bool {
        self.distrust.get() > 0
    }

    pub(crate) fn record(&self, took: Duration) {
        #[cfg(test)]
        let took = took.max(self.slowness.get());
        let distrust = if took > STALL_MIN { CALM_WRITES } else { self.distrust.get().saturating_sub(1) };
        self.distrust.set(distrust);
    }
}
