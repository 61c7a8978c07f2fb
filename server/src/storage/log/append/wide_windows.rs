//! Lets a node validate one batch at a time whose zstd window is wide. A few KiB of it can fill 128 MiB, which every
//! helper thread would otherwise hold at once.

use std::sync::atomic::{AtomicU64, Ordering};

use corelane_core::limits::WIDE_WINDOW_CHECK_MS;

use crate::sys::Sys;

/// The queue of such validations, which all shards share.
#[derive(Debug, Default)]
pub(crate) struct WideWindows {
    begun: AtomicU64,
    ended: AtomicU64,
}

/// A place in the queue, which is given up on drop.
pub(in crate::storage) struct Permit<'a>(&'a WideWindows);

impl WideWindows {
    /// Waits until all earlier validations have ended.
    pub(super) async fn acquire<S: Sys>(&self, sys: &S) -> Permit<'_> {
        let place = self.begun.fetch_add(1, Ordering::Relaxed);
        let permit = Permit(self);
        while place > self.ended.load(Ordering::Relaxed) {
            sys.sleep_until(sys.now().plus_ms(WIDE_WINDOW_CHECK_MS)).await;
        }
        permit
    }
}

impl Drop for Permit<'_> {
    fn drop(&mut self) {
        self.0.ended.fetch_add(1, Ordering::Relaxed);
    }
}
