//! Lets only a few shards clean a log at a time, in order of arrival.
//!
//! The cleanings share one budget for their key maps. Split between all shards of a large machine, a map would be so
//! small that a log needs many passes.

use std::sync::atomic::{AtomicU64, Ordering};

use corelane_core::limits::{CLEANINGS_AT_ONCE_MAX, HOUSEKEEPING_INTERVAL_MS};

use crate::sys::Sys;

/// The permits that all shards of a node share.
#[derive(Debug, Default)]
pub(crate) struct CleaningPermits {
    requested: AtomicU64,
    ended: AtomicU64,
}

/// A permit, which is returned on drop.
pub(crate) struct CleaningPermit<'a>(&'a CleaningPermits);

impl CleaningPermits {
    /// Waits for a permit.
    pub(crate) async fn take<S: Sys>(&self, sys: &S) -> CleaningPermit<'_> {
        let number = self.requested.fetch_add(1, Ordering::Relaxed);
        let permit = CleaningPermit(self);
        while number >= self.ended.load(Ordering::Relaxed) + CLEANINGS_AT_ONCE_MAX {
            sys.sleep_until(sys.now().plus_ms(HOUSEKEEPING_INTERVAL_MS)).await;
        }
        permit
    }
}

impl Drop for CleaningPermit<'_> {
    fn drop(&mut self) {
        self.0.ended.fetch_add(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use std::task::{Context, Waker};

    use super::*;
    use crate::sys::linux::ShardOptions;
    use crate::sys::tokio::{TokioSys, run_shards};

    #[test]
    fn a_shard_waits_while_all_permits_are_taken() {
        let ran = run_shards(&[0], ShardOptions::default(), |sys: TokioSys<()>| async move {
            let (permits, mut taken) = (CleaningPermits::default(), Vec::new());
            for _ in 0..CLEANINGS_AT_ONCE_MAX {
                taken.push(permits.take(&sys).await);
            }
            let mut next = Box::pin(permits.take(&sys));
            assert!(next.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
            taken.pop();
            next.await;
        });
        ran.unwrap();
    }
}
