//! The history's clock, and a bounded series of samples.

use std::collections::{VecDeque, vec_deque};
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use crate::limits::history::{AGE_MAX, SAMPLES_MAX};

/// Milliseconds of the monotonic clock. A step of the wall clock changes neither a rate nor the order of samples.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Moment(u64);

impl Moment {
    pub(crate) fn now() -> Self {
        static START: LazyLock<Instant> = LazyLock::new(Instant::now);
        Self(START.elapsed().as_millis() as u64)
    }

    #[cfg(test)]
    pub(crate) fn at_second(second: u64) -> Self {
        Self(second * 1000)
    }

    pub(crate) fn since(self, earlier: Self) -> Duration {
        Duration::from_millis(self.0.saturating_sub(earlier.0))
    }
}

/// The samples of the last hour, oldest first.
pub(crate) struct Ring<T>(VecDeque<(Moment, T)>);

impl<T> Default for Ring<T> {
    fn default() -> Self {
        Self(VecDeque::with_capacity(SAMPLES_MAX))
    }
}

impl<T> Ring<T> {
    pub(crate) fn push(&mut self, at: Moment, sample: T) {
        while self.0.front().is_some_and(|(first, _)| self.0.len() >= SAMPLES_MAX || at.since(*first) > AGE_MAX) {
            self.0.pop_front();
        }
        self.0.push_back((at, sample));
    }

    pub(crate) fn iter(&self) -> vec_deque::Iter<'_, (Moment, T)> {
        self.0.iter()
    }

    /// The samples of the last `span`, and one more, so that a line reaches the edge of its chart.
    pub(crate) fn recent(&self, span: Duration) -> vec_deque::Iter<'_, (Moment, T)> {
        let now = Moment::now();
        self.0.range(self.0.partition_point(|(at, _)| now.since(*at) > span).saturating_sub(1)..)
    }

    pub(crate) fn last(&self) -> Option<&(Moment, T)> {
        self.0.back()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ring_is_bounded_by_count_and_by_age() {
        let mut ring = Ring::default();
        (0..1000).for_each(|second| ring.push(Moment::at_second(second), second));
        assert!(ring.iter().map(|it| it.1).eq(280..1000));
        ring.push(Moment::at_second(4599), 4599);
        assert!(ring.iter().map(|it| it.1).eq([999, 4599]));
    }
}
