//! The times of a trial. The controlling thread sets them, and each load thread works from a copy.

use corelane_core::base::Monotonic;

pub(super) const NEVER: Monotonic = Monotonic(u64::MAX);

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Schedule {
    /// The time between two records, of all producers together.
    pub(super) interval_ns: f64,
    /// Record 0 is due.
    pub(super) start: Monotonic,
    /// The warm-up ends.
    pub(super) measured_from: Monotonic,
    /// No more records become due.
    pub(super) end: Monotonic,
    /// Consumers build a backlog.
    pub(super) is_paused: bool,
    /// The clients stop, whatever they have left.
    pub(super) is_over: bool,
}

impl Schedule {
    pub(super) fn new(rate: u64) -> Self {
        let interval_ns = 1e9 / rate as f64;
        Self { interval_ns, start: NEVER, measured_from: NEVER, end: NEVER, is_paused: false, is_over: false }
    }

    pub(super) fn due(&self, number: u64) -> Monotonic {
        Monotonic(self.start.0.saturating_add((number as f64 * self.interval_ns) as u64))
    }

    /// The number of records that are due before `time`.
    pub(super) fn due_before(&self, time: Monotonic) -> u64 {
        (time.since_ns(self.start) as f64 / self.interval_ns).ceil() as u64
    }

    pub(super) fn is_measured(&self, time: Monotonic) -> bool {
        self.measured_from <= time && time < self.end
    }
}
