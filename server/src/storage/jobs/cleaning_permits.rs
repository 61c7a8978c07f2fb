//! Divides the cleaner's buffer among the cleanings of a node, in order of arrival.
//!
//! Each cleaning gets as much as its keys may need, up to the whole buffer. A smaller key map would cost more passes,
//! and each pass reads the whole log.

use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};

use corelane_core::limits::{CLEANINGS_AT_ONCE_MAX, HOUSEKEEPING_INTERVAL_MS};

use crate::sys::Sys;

/// The permits that all shards of a node share. The buffer has [`CLEANINGS_AT_ONCE_MAX`] shares.
#[derive(Debug, Default)]
pub(crate) struct CleaningPermits {
    requested_shares: AtomicU64,
    returned_shares: AtomicU64,
    running: AtomicU32,
}

/// A part of the buffer, which is returned on drop.
pub(crate) struct CleaningPermit<'a> {
    permits: &'a CleaningPermits,
    shares: u64,
    is_running: bool,
    pub(crate) key_bytes: usize,
}

impl CleaningPermits {
    /// Waits for `wanted_bytes` of a buffer of `buffer_bytes`, or for all of it.
    pub(crate) async fn take<S: Sys>(&self, sys: &S, wanted_bytes: usize, buffer_bytes: usize) -> CleaningPermit<'_> {
        let share_bytes = (buffer_bytes / CLEANINGS_AT_ONCE_MAX as usize).max(1);
        let shares = (wanted_bytes.div_ceil(share_bytes) as u64).clamp(1, CLEANINGS_AT_ONCE_MAX);
        let end = self.requested_shares.fetch_add(shares, Ordering::Relaxed) + shares;
        let key_bytes = share_bytes * shares as usize;
        let mut permit = CleaningPermit { permits: self, shares, is_running: false, key_bytes };
        while end > self.returned_shares.load(Ordering::Relaxed) + CLEANINGS_AT_ONCE_MAX {
            sys.sleep_until(sys.now().plus_ms(HOUSEKEEPING_INTERVAL_MS)).await;
        }
        self.running.fetch_add(1, Ordering::Relaxed);
        permit.is_running = true;
        permit
    }

    /// The number of cleanings that share the cleaner's rate.
    pub(super) fn running(&self) -> u32 {
        self.running.load(Ordering::Relaxed)
    }
}

impl Drop for CleaningPermit<'_> {
    fn drop(&mut self) {
        self.permits.running.fetch_sub(self.is_running.into(), Ordering::Relaxed);
        self.permits.returned_shares.fetch_add(self.shares, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use std::task::{Context, Waker};

    use super::*;
    use crate::sys::linux::ShardOptions;
    use crate::sys::runtime::RuntimeSys;
    use crate::sys::tokio::run_shards;

    #[test]
    fn a_shard_waits_while_all_permits_are_taken() {
        let ran = run_shards(&[0], ShardOptions::default(), |sys: RuntimeSys<()>| async move {
            let (permits, mut taken) = (CleaningPermits::default(), Vec::new());
            for _ in 0..CLEANINGS_AT_ONCE_MAX {
                taken.push(permits.take(&sys, 1, 800).await);
            }
            let mut next = Box::pin(permits.take(&sys, 1, 800));
            assert!(next.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
            taken.pop();
            next.await;
            let mut large = Box::pin(permits.take(&sys, 5_000, 800));
            assert!(large.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
            taken.clear();
            assert_eq!(large.await.key_bytes, 800);
        });
        ran.unwrap();
    }
}
