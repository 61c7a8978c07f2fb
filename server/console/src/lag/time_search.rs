//! Finds the time of the record at an offset, with the right to describe only.
//!
//! ListOffsets answers the opposite question: the first offset at or after a time. So the search bisects the record's
//! age. If timestamps are out of order, it finds the latest one up to the offset.

use super::figures::{Age, Precision};

/// The first guess. Most groups commit every 5 s, and their search ends after a few steps.
const USUAL_AGE_MS: i64 = 8_000;
/// A search ends within this time, or within a fiftieth of the age.
const TOLERANCE_MS: i64 = 1_000;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum TimeSearch {
    #[default]
    New,
    /// The record is older than this time.
    Before(i64),
    /// It has at least the first time, and is older than the second.
    Between(i64, i64),
    /// It has this timestamp, which is negative if it has none.
    Found(i64),
}

impl TimeSearch {
    /// The time to ask for next, unless the search has ended.
    pub(super) fn question(self, now_ms: i64) -> Option<i64> {
        match self {
            Self::New => Some(now_ms - USUAL_AGE_MS),
            Self::Before(_) => Some(0),
            Self::Between(from, to) if to - from > TOLERANCE_MS.max((now_ms - to) / 50) => {
                let age = ((now_ms - from) as f64 * (now_ms - to).max(TOLERANCE_MS / 2) as f64).sqrt();
                Some((now_ms - age as i64).clamp(from + 1, to - 1))
            }
            Self::Between(..) | Self::Found(_) => None,
        }
    }

    /// Takes the answer to any question about the partition. `offset` is -1 if no record is that new.
    pub(super) fn learn(&mut self, wanted: i64, asked_ms: i64, (offset, time_ms): (i64, i64), now_ms: i64) {
        let is_earlier = (0..wanted).contains(&offset) && time_ms >= 0;
        *self = match (*self, is_earlier) {
            (Self::Found(_), _) => *self,
            // If the whole log begins later, compaction has removed the record, and the first one is read next.
            (_, false) if offset == wanted || asked_ms == 0 => Self::Found(time_ms),
            (Self::New, true) => Self::Between(time_ms, now_ms),
            (Self::New, false) => Self::Before(asked_ms),
            (Self::Before(to), true) => Self::Between(time_ms, to),
            (Self::Before(to), false) => Self::Before(to.min(asked_ms)),
            (Self::Between(from, to), true) => Self::Between(from.max(time_ms), to),
            (Self::Between(from, to), false) => Self::Between(from, to.min(asked_ms)),
        };
    }

    pub(super) fn age(self, now_ms: i64) -> Age {
        let (time_ms, precision) = match self {
            Self::New | Self::Found(..0) => return Age::UNKNOWN,
            Self::Found(time_ms) => (time_ms, Precision::Exact),
            Self::Between(from, _) if self.question(now_ms).is_none() => (from, Precision::Estimate),
            Self::Before(to) | Self::Between(_, to) => (to, Precision::AtLeast),
        };
        // The producer's clock may be ahead. An age of 0 would mean that nothing is unread.
        Age { ms: (now_ms - time_ms).max(1), precision }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW_MS: i64 = 1_800_000_000_000;

    fn search(log: &[(i64, i64)], wanted: i64) -> Age {
        let mut search = TimeSearch::New;
        for _ in 0..14 {
            let Some(asked) = search.question(NOW_MS) else { return search.age(NOW_MS) };
            let answer = log.iter().copied().find(|(_, time)| *time >= asked).unwrap_or((-1, -1));
            search.learn(wanted, asked, answer, NOW_MS);
        }
        panic!("the search does not end: {search:?}");
    }

    #[test]
    fn the_age_is_found_within_the_tolerance() {
        for gap_ms in [1, 70, 5_000, 86_400_000] {
            let log: Vec<_> = (0..3_000).map(|offset| (offset, NOW_MS - (1_000 - offset / 3) * gap_ms)).collect();
            for &(offset, time) in log.iter().step_by(29) {
                let (found, age) = (search(&log, offset).ms, NOW_MS - time);
                assert!((found - age).abs() <= TOLERANCE_MS.max(age / 50), "{found} for {age}");
            }
        }
    }

    #[test]
    fn odd_logs_give_no_odd_age() {
        assert_eq!(search(&[(9, NOW_MS - 60_000)], 2).ms, 60_000);
        assert_eq!(search(&[(0, -1), (1, -1)], 1), Age::UNKNOWN);
        assert_eq!(search(&[(0, i64::MAX), (1, i64::MAX)], 1).ms, 1);
    }
}
