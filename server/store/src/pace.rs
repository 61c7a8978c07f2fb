//! One pace for all uploads of a node.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use corelane_core::remote::store::UploadPace;

use crate::lock;

/// A waiting upload looks this often whether the pace has changed, or its caller has gone.
const PAUSE_MAX: Duration = Duration::from_millis(100);
/// Uploads may make up for this much lost time, because a thread wakes late on a busy core.
const CREDIT_MAX: Duration = Duration::from_millis(20);

/// The bytes that uploads have taken ahead of their pace, and when that was last computed.
#[derive(Default)]
pub(crate) struct Pacer(Mutex<(f64, Option<Instant>)>);

/// An upload's share of the [`Pacer`].
pub(crate) struct Pace {
    pacer: Arc<Pacer>,
    bytes_per_second: UploadPace,
}

impl Pacer {
    pub(crate) fn at(self: &Arc<Self>, bytes_per_second: UploadPace) -> Pace {
        Pace { pacer: Arc::clone(self), bytes_per_second }
    }
}

impl Pace {
    /// Takes `bytes`, or returns the time after which to ask again.
    pub(crate) fn take(&self, bytes: usize, now: Instant) -> Option<Duration> {
        let rate = self.bytes_per_second.load(Relaxed);
        let (ahead, computed_at) = &mut *lock(&self.pacer.0);
        let before = computed_at.unwrap_or(now);
        *computed_at = Some(now.max(before));
        if rate == u64::MAX {
            *ahead = 0.0;
            return None;
        }
        let rate = rate.max(1) as f64;
        let earned = rate * now.saturating_duration_since(before).as_secs_f64();
        *ahead = (*ahead - earned).max(-rate * CREDIT_MAX.as_secs_f64());
        if *ahead >= 1.0 {
            return Some(Duration::from_secs_f64(*ahead / rate).min(PAUSE_MAX));
        }
        *ahead += bytes as f64;
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn uploads_share_one_pace_that_may_change() {
        let pacer = Arc::<Pacer>::default();
        let rate = UploadPace::default();
        let uploads = [pacer.at(Arc::clone(&rate)), pacer.at(Arc::clone(&rate))];
        let mut now = Instant::now();
        for (bytes_per_second, expected_seconds) in [(1_000, 100.0), (50_000, 2.0), (u64::MAX, 0.0)] {
            rate.store(bytes_per_second, Relaxed);
            let began = now;
            for upload in uploads.iter().cycle().take(100) {
                while let Some(pause) = upload.take(1_000, now) {
                    now += pause;
                }
            }
            let seconds = (now - began).as_secs_f64();
            assert!((seconds - expected_seconds).abs() <= expected_seconds * 0.02, "{bytes_per_second}: {seconds} s");
        }
    }
}
