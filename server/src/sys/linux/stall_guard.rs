//! Sees when the device holds up writes to the page cache.

use std::cell::Cell;
use std::time::{Duration, Instant};

/// A write that takes longer than this did not just copy to the page cache.
const STALL_MIN: Duration = Duration::from_millis(5);
/// Writes in a row that the helper must do quickly before the shard writes by itself again.
const CALM_WRITES: u32 = 8;
/// After the stall of a large write, quick ones do not count for so many times its length, within a limit.
const CALM_PER_STALL: u32 = 200;
const CALM_MAX: Duration = Duration::from_secs(10);

/// Decides whether a shard may write to the page cache inline, or must use a helper thread.
///
/// The stall of a large write diverts only large ones. It mostly waits for the writeback of its own file, which holds
/// up no other.
#[derive(Default)]
pub(crate) struct StallGuard {
    /// For small and for large writes: the quick ones still needed before the shard writes inline again.
    distrust: [Cell<u32>; 2],
    large_distrusted_until: Cell<Option<Instant>>,
    /// For tests: the minimum duration that is recorded for a write.
    #[cfg(test)]
    pub(crate) slowness: Cell<Duration>,
    /// For tests: writes that went to a helper.
    #[cfg(test)]
    pub(crate) handed_over: Cell<u32>,
}

impl StallGuard {
    pub(crate) fn is_stalled(&self, is_large: bool) -> bool {
        self.distrust[usize::from(is_large)].get() > 0
    }

    pub(crate) fn record(&self, is_large: bool, took: Duration) {
        #[cfg(test)]
        let took = took.max(self.slowness.get());
        let [small, large] = &self.distrust;
        if took > STALL_MIN {
            large.set(CALM_WRITES);
            if is_large {
                let until = Instant::now() + CALM_MAX.min(took * CALM_PER_STALL);
                self.large_distrusted_until.update(|before| before.max(Some(until)));
            } else {
                small.set(CALM_WRITES);
            }
        } else if !is_large {
            small.update(|writes| writes.saturating_sub(1));
        } else if large.get() > 0 && self.large_distrusted_until.get().is_none_or(|until| until <= Instant::now()) {
            large.update(|writes| writes - 1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn calm_down(guard: &StallGuard, is_large: bool) {
        for _ in 0..CALM_WRITES {
            assert!(guard.is_stalled(is_large));
            guard.record(is_large, Duration::ZERO);
        }
    }

    #[test]
    fn a_small_stall_diverts_both_kinds_until_each_is_quick() {
        let guard = StallGuard::default();
        guard.record(false, 2 * STALL_MIN);
        for is_large in [true, false] {
            calm_down(&guard, is_large);
            assert!(!guard.is_stalled(is_large));
        }
    }

    #[test]
    fn a_large_stall_ends_only_with_time_and_quick_writes() {
        let guard = StallGuard::default();
        guard.record(true, CALM_MAX);
        calm_down(&guard, true);
        guard.large_distrusted_until.set(Some(Instant::now()));
        calm_down(&guard, true);
        assert!(!guard.is_stalled(true));
    }
}
