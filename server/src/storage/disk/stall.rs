//! Notices work that waits for a disk that hangs.
//!
//! It counts timer intervals instead of measuring time, so a pause of the whole process counts as only one interval.

use std::pin::Pin;

use corelane_core::limits::HOUSEKEEPING_INTERVAL_MS;

use crate::sys::Sys;
use crate::task_sync::{Either, first_of};

/// Awaits work on a disk. Returns `None` once `progress` has had the same value for `ms`.
pub(crate) async fn unless_stalled<S: Sys, F: Future, P: PartialEq>(
    sys: &S,
    ms: u64,
    mut work: Pin<&mut F>,
    progress: impl Fn() -> P,
) -> Option<F::Output> {
    let mut waited_ms = 0;
    while waited_ms < ms {
        let before = progress();
        let interval = sys.sleep_until(sys.now().plus_ms(HOUSEKEEPING_INTERVAL_MS));
        if let Either::First(outcome) = first_of(work.as_mut(), interval).await {
            return Some(outcome);
        }
        waited_ms = if progress() == before { waited_ms + HOUSEKEEPING_INTERVAL_MS } else { 0 };
    }
    None
}
