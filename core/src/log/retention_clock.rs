//! The time by which records expire: this broker's own, but no later than the median of the brokers' clocks.
//!
//! Followers take over their leader's log start, and any of them may lead next. So a single clock that is ahead would
//! delete records on all replicas. A clock that is behind only keeps records longer.

use crate::base::{Monotonic, Timestamp};
use crate::compact::CompactSort;

/// The result of the last comparison.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RetentionClock {
    /// There is no other clock to compare with.
    #[default]
    Own,
    /// Other brokers exist, and none has answered yet. Nothing expires by age.
    Unconfirmed,
    /// The median at a moment. It advances with the monotonic clock, which a step of the wall clock leaves alone.
    Median(Timestamp, Monotonic),
}

/// The wall clock of a broker, which it had read by that moment.
#[derive(Clone, Copy, Debug)]
pub struct ClockReading {
    pub wall: Timestamp,
    pub at: Monotonic,
}

impl RetentionClock {
    /// Of two middle clocks, the earlier one counts.
    #[must_use]
    pub fn median(own: ClockReading, others: &[ClockReading]) -> Self {
        let mut times = Vec::from_iter(others.iter().chain([&own]).map(|it| advance(it.wall, it.at, own.at)));
        times.compact_sort();
        Self::Median(times.get(others.len() / 2).copied().unwrap_or(own.wall), own.at)
    }

    #[must_use]
    pub fn time(self, own: ClockReading) -> Timestamp {
        match self {
            Self::Own => own.wall,
            Self::Unconfirmed => Timestamp(0),
            Self::Median(wall, at) => own.wall.min(advance(wall, at, own.at)),
        }
    }
}

fn advance(wall: Timestamp, from: Monotonic, to: Monotonic) -> Timestamp {
    wall + i64::try_from(to.since_ns(from) / 1_000_000).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reading(wall_ms: i64, at_ms: u64) -> ClockReading {
        ClockReading { wall: Timestamp(wall_ms), at: Monotonic(0).plus_ms(at_ms) }
    }

    #[test]
    fn no_single_clock_brings_the_time_forward() {
        for (own, others, expected) in [
            (9_000, &[500][..], 500),
            (500, &[9_000], 500),
            (9_000, &[500, 510], 510),
            (500, &[9_000, 510], 500),
            (500, &[7, 510], 500),
            (7, &[500, 510], 7),
            (9_000, &[9_000, 500, 500, 500], 500),
        ] {
            let others = Vec::from_iter(others.iter().map(|wall| reading(*wall, 0)));
            let time = RetentionClock::median(reading(own, 0), &others).time(reading(own, 0));
            assert_eq!(time, Timestamp(expected), "{own} among {others:?}");
        }
    }

    #[test]
    fn time_goes_on_between_comparisons_but_does_not_jump() {
        let clock = RetentionClock::median(reading(520, 20), &[reading(500, 0)]);
        assert_eq!(clock.time(reading(600, 100)), Timestamp(600));
        assert_eq!(clock.time(reading(9_000, 100)), Timestamp(600));
    }
}
