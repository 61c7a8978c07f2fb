//! A rate over the last seconds, as Kafka measures it.
//!
//! Amounts are summed in samples, each a second long by default. A sample starts with its first amount, and is dropped
//! one window after its last. The rate is averaged over at least all samples but one, so that a client's first requests
//! do not look like a flood.

use std::collections::VecDeque;

/// The samples by which a rate is measured: `quota.window.num` and `quota.window.size.seconds`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Window {
    /// How many samples count.
    pub samples: u64,
    /// Length of each.
    pub sample_ms: u64,
}

impl Default for Window {
    fn default() -> Self {
        Self { samples: 11, sample_ms: 1_000 }
    }
}

impl Window {
    /// The shortest time over which a rate is averaged.
    #[must_use]
    pub const fn full_ms(self) -> u64 {
        (self.samples.saturating_sub(1)).saturating_mul(self.sample_ms)
    }
}

#[derive(Clone, Copy, Debug)]
struct Sample {
    began_ms: u64,
    last_ms: u64,
    sum: f64,
}

/// A measured rate. Times are milliseconds of one clock that never goes back.
#[derive(Clone, Debug, Default)]
pub struct SampledRate(VecDeque<Sample>);

impl SampledRate {
    /// Records an amount. A negative one reverts an amount that was just recorded.
    pub fn add(&mut self, window: Window, amount: f64, now_ms: u64) {
        match self.0.back_mut() {
            Some(sample) if now_ms.saturating_sub(sample.began_ms) < window.sample_ms => {
                sample.sum += amount;
                sample.last_ms = now_ms;
            }
            _ => self.0.push_back(Sample { began_ms: now_ms, last_ms: now_ms, sum: amount }),
        }
        self.forget(window, now_ms);
    }

    /// Returns the idle time that brings the rate back down to the limit; 0 if it is not above the limit.
    pub fn excess_ms(&mut self, window: Window, per_second: f64, now_ms: u64) -> u64 {
        self.forget(window, now_ms);
        let elapsed_ms = self.0.front().map_or(0, |oldest| now_ms.saturating_sub(oldest.began_ms));
        let full_samples = elapsed_ms.checked_div(window.sample_ms).unwrap_or(0);
        let missing_samples = window.samples.saturating_sub(1).saturating_sub(full_samples);
        let span_ms = (elapsed_ms + missing_samples * window.sample_ms).max(1) as f64;
        let rate = self.0.iter().map(|sample| sample.sum).sum::<f64>() * 1_000.0 / span_ms;
        if rate > per_second { ((rate - per_second) / per_second * span_ms).round() as u64 } else { 0 }
    }

    /// Whether the window holds no usage.
    pub fn is_empty(&mut self, window: Window, now_ms: u64) -> bool {
        self.forget(window, now_ms);
        self.0.iter().map(|sample| sample.sum).sum::<f64>() <= 0.0
    }

    fn forget(&mut self, window: Window, now_ms: u64) {
        let window_ms = window.samples.saturating_mul(window.sample_ms);
        while self.0.front().is_some_and(|oldest| now_ms.saturating_sub(oldest.last_ms) >= window_ms) {
            self.0.pop_front();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::Random;

    /// Computes the throttle time from the whole history, without incremental state.
    fn naive_excess_ms(window: Window, counted: &[(u64, f64)], per_second: f64, now_ms: u64) -> u64 {
        let mut samples: Vec<Vec<(u64, f64)>> = Vec::new();
        for event in counted {
            match samples.last_mut() {
                Some(sample) if event.0 - sample[0].0 < window.sample_ms => sample.push(*event),
                _ => samples.push(vec![*event]),
            }
        }
        let is_kept = |sample: &Vec<(u64, f64)>| sample.last().unwrap().0 + window.samples * window.sample_ms > now_ms;
        let kept: Vec<(u64, f64)> = samples.into_iter().filter(is_kept).flatten().collect();
        let mut span_ms = kept.first().map_or(0, |first| now_ms - first.0);
        while span_ms / window.sample_ms < window.samples - 1 {
            span_ms += window.sample_ms;
        }
        let span_seconds = span_ms.max(1) as f64 / 1_000.0;
        let rate = kept.iter().map(|event| event.1).sum::<f64>() / span_seconds;
        ((rate / per_second - 1.0).max(0.0) * span_seconds * 1_000.0).round() as u64
    }

    #[test]
    fn random_histories_give_the_wait_that_the_whole_history_gives() {
        for seed in 0..200 {
            let mut random = Random::new(seed);
            let window = Window { samples: 1 + random.below(12) as u64, sample_ms: 100 + random.below(2_000) as u64 };
            let per_second = (1 + random.below(10_000)) as f64;
            let (mut rate, mut counted, mut now_ms) = (SampledRate::default(), Vec::new(), 0);
            for _ in 0..300 {
                now_ms += match random.below(10) {
                    0 => random.below(30_000),
                    1..4 => 0,
                    _ => random.below(1_500),
                } as u64;
                let amount = random.below(20_000) as f64;
                rate.add(window, amount, now_ms);
                counted.push((now_ms, amount));
                let (ours, theirs) =
                    (rate.excess_ms(window, per_second, now_ms), naive_excess_ms(window, &counted, per_second, now_ms));
                assert!(ours.abs_diff(theirs) <= 1, "seed {seed}, at {now_ms}: {ours}, not {theirs}");
            }
            assert!(rate.0.len() <= window.samples as usize + 1, "seed {seed}: {}", rate.0.len());
        }
    }

    /// Measured with Kafka 4.3.1.
    #[test]
    fn a_first_request_of_twice_the_window_waits_for_the_whole_window() {
        let (mut rate, window) = (SampledRate::default(), Window::default());
        rate.add(window, 2_000_000.0, 5);
        assert_eq!(rate.excess_ms(window, 100_000.0, 5), 10_000);
        rate.add(window, -2_000_000.0, 5);
        assert_eq!(rate.excess_ms(window, 100_000.0, 5), 0);
    }

    #[test]
    fn a_client_that_waits_as_told_keeps_its_rate() {
        let (mut rate, window, mut now_ms, mut sent) = (SampledRate::default(), Window::default(), 0, 0.0);
        while now_ms < 600_000 {
            rate.add(window, 16_384.0, now_ms);
            sent += 16_384.0;
            now_ms += 1 + rate.excess_ms(window, 100_000.0, now_ms);
        }
        let mean = sent / 600.0;
        assert!((95_000.0..105_000.0).contains(&mean), "{mean}");
    }
}
