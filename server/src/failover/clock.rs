//! The time by which silence is measured. It stands still while this thread cannot hear other nodes.
//!
//! The clock never passes the time of the next check. After a long decision or a pause of the process, that check is
//! late, and the delay counts as no node's silence. Before the first check the clock does not run.

use std::cell::Cell;

use corelane_core::base::Monotonic;

/// See the module. `real` is the time of the machine.
pub(crate) struct SessionClock {
    /// Its distance behind the real time.
    lost_ns: Cell<u64>,
    next_check: Cell<Monotonic>,
}

impl SessionClock {
    pub(crate) fn stopped_at(real: Monotonic) -> Self {
        Self { lost_ns: Cell::new(0), next_check: Cell::new(real) }
    }

    pub(crate) fn now(&self, real: Monotonic) -> Monotonic {
        let now = Monotonic(real.0 - self.lost_ns.get()).min(self.next_check.get());
        self.lost_ns.set(real.since_ns(now));
        now
    }

    /// Lets the clock run up to the next check, and returns the real time of that.
    pub(crate) fn run_until(&self, next_check: Monotonic, real: Monotonic) -> Monotonic {
        self.next_check.set(next_check.max(self.now(real)));
        Monotonic(self.next_check.get().0.saturating_add(self.lost_ns.get()))
    }
}
