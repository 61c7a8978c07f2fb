//! Runs work on many logs while new metadata waits for it. The wait is bounded, because one log may have a slow disk.

use std::cell::Cell;
use std::rc::Rc;

use corelane_core::limits::{LOGS_AT_ONCE_MAX, SLOW_LOG_WAIT_MS_MAX};

use crate::sys::Sys;
use crate::task_sync::{Either, first_of, for_each_at_most};

/// As [`for_each_at_most`], but also returns when no item has ended for [`SLOW_LOG_WAIT_MS_MAX`]. The rest then
/// continues in a background task.
pub(crate) async fn while_progressing<S: Sys, T: 'static, F: Future<Output = ()> + 'static>(
    sys: &S,
    name: &'static str,
    items: Vec<T>,
    work: impl Fn(T) -> F + 'static,
) {
    let progressed_at = Rc::new(Cell::new(sys.now()));
    let (clock, noted) = (sys.clone(), Rc::clone(&progressed_at));
    let mut all = Box::pin(async move {
        let timed = |item| async {
            work(item).await;
            noted.set(clock.now());
        };
        for_each_at_most(LOGS_AT_ONCE_MAX, items, timed).await;
    });
    let deadline = || progressed_at.get().plus_ms(SLOW_LOG_WAIT_MS_MAX);
    while sys.now() < deadline() {
        if let Either::First(()) = first_of(all.as_mut(), sys.sleep_until(deadline())).await {
            return;
        }
    }
    sys.spawn(name, all);
}
