//! Growing pauses between the attempts of a request, up to a deadline.

use corelane_core::base::Monotonic;
use corelane_core::limits::{SHARE_RETRY_MS_MAX, SHARE_RETRY_MS_MIN};

use crate::sys::Sys;

#[derive(Clone)]
pub(crate) struct Retries {
    pub(crate) deadline: Monotonic,
    pause_ms: u64,
}

impl Retries {
    pub(crate) fn within(sys: &impl Sys, ms: u64) -> Self {
        Self { deadline: sys.now().plus_ms(ms), pause_ms: SHARE_RETRY_MS_MIN }
    }

    /// Waits for the next attempt. Returns false if there is no time for one.
    pub(crate) async fn pause(&mut self, sys: &impl Sys) -> bool {
        let next = sys.now().plus_ms(self.pause_ms);
        if next >= self.deadline {
            return false;
        }
        self.pause_ms = (self.pause_ms * 2).min(SHARE_RETRY_MS_MAX);
        sys.sleep_until(next).await;
        true
    }
}
