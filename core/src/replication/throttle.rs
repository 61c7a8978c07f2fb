//! Limits the rate at which replicas are copied.

use std::sync::atomic::{AtomicU64, Ordering};

use crate::base::Monotonic;
use crate::limits::MOVE_AHEAD_MS_MAX;

/// A copy may be this far ahead of its rate. A fetch that is held back ends after half a second at the latest
/// (`replica.fetch.wait.max.ms`), so the rate is reached nevertheless.
const AHEAD_MS: u64 = 1_000;
/// Bytes count for this long at most, as in Kafka's window of 11 samples. Replicas in sync are counted and never held
/// back, so their traffic would otherwise stall a move for hours.
const WINDOW_MS: u64 = 11_000;
const NS_PER_SECOND: u128 = 1_000_000_000;

/// Tracks copied bytes as the time that they take at the rate. All shards share one throttle, without locks.
#[derive(Debug, Default)]
pub struct Throttle {
    /// Bytes a second.
    rate: AtomicU64,
    /// The time at which the bytes copied so far are paid for at that rate.
    paid_at_ns: AtomicU64,
}

/// The throttles of a broker.
#[derive(Debug, Default)]
pub struct Throttles {
    /// Bytes that followers fetch from this broker.
    pub to_followers: Throttle,
    /// Bytes that this broker fetches from leaders.
    pub from_leaders: Throttle,
    /// Bytes that this broker fetches for a balance or a removal.
    pub moves: Throttle,
}

impl Throttle {
    /// Counts bytes that were copied.
    pub fn add(&self, rate: u64, bytes: u64, now: Monotonic) {
        self.set_rate(rate, now);
        let cost_ns = u128::from(bytes) * NS_PER_SECOND / u128::from(rate.max(1));
        let cost_ns = u64::try_from(cost_ns).unwrap_or(u64::MAX);
        let add = |paid_at: u64| Some(paid_at.max(now.0).saturating_add(cost_ns).min(now.plus_ms(WINDOW_MS).0));
        // The closure always gives a value, so this cannot fail.
        let _ = self.paid_at_ns.try_update(Ordering::Relaxed, Ordering::Relaxed, add);
    }

    /// Until when nothing more may be copied; `None` if something may be now.
    pub fn closed_until(&self, rate: u64, now: Monotonic) -> Option<Monotonic> {
        self.closed_beyond(AHEAD_MS, rate, now)
    }

    /// As [`closed_until`](Self::closed_until), but without bursts. The caller must ask again on time.
    pub fn paced_until(&self, rate: u64, now: Monotonic) -> Option<Monotonic> {
        self.closed_beyond(MOVE_AHEAD_MS_MAX, rate, now)
    }

    fn closed_beyond(&self, ahead_ms: u64, rate: u64, now: Monotonic) -> Option<Monotonic> {
        self.set_rate(rate, now);
        let open_at = Monotonic(self.paid_at_ns.load(Ordering::Relaxed).saturating_sub(ahead_ms * 1_000_000));
        (open_at > now).then_some(open_at)
    }

    /// A new rate clears the debt, so that it acts at once.
    fn set_rate(&self, rate: u64, now: Monotonic) {
        if self.rate.load(Ordering::Relaxed) != rate && self.rate.swap(rate, Ordering::Relaxed) != rate {
            self.paid_at_ns.store(now.0, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Copies 10,000 bytes whenever that is allowed.
    fn copied_in(throttle: &Throttle, rate: u64, from_ms: u64, to_ms: u64) -> u64 {
        let mut copied = 0;
        for ms in from_ms..to_ms {
            let now = Monotonic(0).plus_ms(ms);
            if throttle.closed_until(rate, now).is_none() {
                throttle.add(rate, 10_000, now);
                copied += 10_000;
            }
        }
        copied
    }

    #[test]
    fn the_rate_is_kept_but_for_a_second_at_the_beginning() {
        let throttle = Throttle::default();
        let copied = copied_in(&throttle, 100_000, 0, 60_000);
        assert!((6_000_000..=6_120_000).contains(&copied), "{copied}");
        let copied = copied_in(&throttle, 100_000, 60_000, 120_000);
        assert!((5_990_000..=6_010_000).contains(&copied), "{copied}");
    }

    #[test]
    fn a_paced_copy_reaches_the_rate_without_a_burst() {
        let (throttle, mut now, mut copied) = (Throttle::default(), Monotonic(0), 0);
        while now < Monotonic(0).plus_ms(10_000) {
            throttle.add(1_000_000, 2_500, now);
            copied += 2_500;
            assert!(copied <= now.0 / 1_000 + 25_000, "{copied} bytes at {now:?}");
            // The timer is late.
            now = throttle.paced_until(1_000_000, now).map_or(now, |at| at.plus_ms(10));
        }
        assert!(copied >= 10_000_000, "{copied}");
    }

    #[test]
    fn traffic_above_the_rate_is_forgotten_after_the_window() {
        let throttle = Throttle::default();
        for second in 0..=3_600 {
            throttle.add(100_000, 1_000_000, Monotonic(0).plus_ms(second * 1_000));
        }
        let end = Monotonic(0).plus_ms(3_600_000);
        assert_eq!(throttle.closed_until(100_000, end), Some(end.plus_ms(10_000)));
    }

    #[test]
    fn a_higher_rate_acts_at_once() {
        let throttle = Throttle::default();
        throttle.add(10, 1_000_000, Monotonic(0));
        let later = Monotonic(0).plus_ms(10);
        assert_eq!(throttle.closed_until(10, later), Some(Monotonic(0).plus_ms(10_000)));
        assert_eq!(throttle.closed_until(1_000_000, later), None);
    }
}
