//! Latency histograms for the stages of a request, on each shard.
//!
//! A sample costs one clock reading and a few additions, so recording is always on. SIGUSR1 writes the figures to the
//! broker's log.

use std::cell::RefCell;

use corelane_core::base::Monotonic;
use hdrhistogram::Histogram;

/// The resolution of the histograms.
const TIME_NS_MIN: u64 = 128;
/// Longer times are recorded as this value.
const TIME_NS_MAX: u64 = 600_000_000_000;
/// Significant decimal digits of a recorded time.
const DIGITS: u8 = 2;

/// A stage in the processing of a request or its records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stage {
    /// From the last received byte until the handler starts. The request waits for earlier ones, and for capacity.
    Socket,
    /// The handler's first poll: decoding, checks, and all work that needs no waiting.
    Parse,
    /// Batches wait in the queue of their partition until they are written.
    Queue,
    /// Writing batches to the page cache, those of a group together.
    Append,
    /// Syncing written data, where a topic requires it and at segment rolls.
    Sync,
    /// From the end of the handler until the socket has taken the response. It waits for earlier responses, and for the
    /// peer.
    Respond,
    /// From the last byte in to the last byte out. For a long poll this is mostly the wait for records.
    Whole,
}

impl Stage {
    const ALL: [Self; 7] =
        [Self::Socket, Self::Parse, Self::Queue, Self::Append, Self::Sync, Self::Respond, Self::Whole];

    fn name(self) -> &'static str {
        match self {
            Self::Socket => "socket",
            Self::Parse => "parse",
            Self::Queue => "queue",
            Self::Append => "append",
            Self::Sync => "sync",
            Self::Respond => "respond",
            Self::Whole => "whole",
        }
    }
}

/// The times of one shard.
pub(crate) struct Stages(Vec<RefCell<Histogram<u64>>>);

impl Default for Stages {
    fn default() -> Self {
        Self(Stage::ALL.iter().map(|_| RefCell::new(new_histogram())).collect())
    }
}

/// A histogram for times in nanoseconds.
pub(crate) fn new_histogram() -> Histogram<u64> {
    Histogram::new_with_bounds(TIME_NS_MIN, TIME_NS_MAX, DIGITS).expect("bounds and digits are in range")
}

/// A summary of the times of one stage, in microseconds.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct StageTimes {
    pub(crate) stage: &'static str,
    pub(crate) count: u64,
    pub(crate) mean: f64,
    pub(crate) p50: f64,
    pub(crate) p99: f64,
    pub(crate) p999: f64,
    pub(crate) p9999: f64,
    pub(crate) max: f64,
}

impl Stages {
    /// Records one sample for a stage.
    pub(crate) fn add(&self, stage: Stage, from: Monotonic, to: Monotonic) {
        if let Some(histogram) = self.0.get(stage as usize) {
            histogram.borrow_mut().saturating_record(to.since_ns(from));
        }
    }

    /// A copy of all times, by the name of the stage.
    pub(crate) fn histograms(&self) -> Vec<(&'static str, Histogram<u64>)> {
        Stage::ALL.iter().zip(&self.0).map(|(stage, times)| (stage.name(), times.borrow().clone())).collect()
    }

    /// Summarizes each stage that has samples.
    pub(crate) fn times(&self) -> Vec<StageTimes> {
        let passed = Stage::ALL.iter().zip(&self.0).filter(|(_, histogram)| !histogram.borrow().is_empty());
        passed
            .map(|(stage, histogram)| {
                let histogram = histogram.borrow();
                let at = |quantile| histogram.value_at_quantile(quantile) as f64 / 1e3;
                StageTimes {
                    stage: stage.name(),
                    count: histogram.len(),
                    mean: histogram.mean() / 1e3,
                    p50: at(0.5),
                    p99: at(0.99),
                    p999: at(0.999),
                    p9999: at(0.9999),
                    // `max()` is 0 if all times are in the first bucket, while a quantile is the end of that bucket.
                    max: at(1.0),
                }
            })
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_counted_by_stage() {
        let stages = Stages::default();
        assert_eq!(stages.times(), vec![]);
        for ns in 1..=10_000 {
            stages.add(Stage::Append, Monotonic(500), Monotonic(500 + ns * 1_000));
        }
        stages.add(Stage::Whole, Monotonic(0), Monotonic(u64::MAX));
        let [append, whole] = stages.times()[..] else { panic!("two stages were passed") };
        assert_eq!((append.stage, append.count), ("append", 10_000));
        for (measured, expected) in [(append.p50, 5_000.0), (append.p99, 9_900.0), (append.p9999, 9_999.0)] {
            assert!((measured / expected - 1.0).abs() < 0.01, "{append:?}");
        }
        assert_eq!((whole.stage, whole.count), ("whole", 1), "a time beyond all bounds is the longest");
    }

    #[test]
    fn the_maximum_of_times_below_the_resolution_is_their_median() {
        let stages = Stages::default();
        stages.add(Stage::Queue, Monotonic(7), Monotonic(7));
        let [queue] = stages.times()[..] else { panic!("one stage was passed") };
        assert!((queue.max - queue.p50).abs() < f64::EPSILON, "{queue:?}");
    }

    #[test]
    fn every_stage_has_its_index() {
        for (index, stage) in Stage::ALL.into_iter().enumerate() {
            assert_eq!(stage as usize, index);
        }
    }
}
