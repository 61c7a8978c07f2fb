//! Compiles and matches clients' regular expressions off the shard.
//!
//! The jobs of a shard are short, and run one at a time on a helper thread. So a slow pattern does not starve other
//! patterns, and the other threads stay free to read records.

use std::cell::RefCell;
use std::collections::BTreeMap;

use corelane_core::limits::PATTERN_JOB_US;

use crate::sys::Sys;
use crate::task_sync::{Mutex, MutexGuard};

/// The most steps in one job. It is small because slow steps may follow quick ones.
const STEPS_MAX: u32 = 64;

/// The work on patterns of one shard.
#[derive(Default)]
pub(crate) struct PatternJobs {
    thread: Mutex,
    /// A lock for each group with a running search. Unused locks are removed when the next search begins.
    groups: RefCell<BTreeMap<String, Mutex>>,
}

impl PatternJobs {
    /// Runs a job once those before it have ended.
    pub(crate) async fn run<S: Sys, T: Send + 'static>(&self, sys: &S, job: impl FnOnce() -> T + Send + 'static) -> T {
        let _guard = self.thread.lock().await;
        sys.spawn_blocking(job).await
    }

    /// Repeats `step` until it returns true, in jobs that alternate with other jobs. Quick steps share a job.
    pub(crate) async fn run_steps<S: Sys, T: Send + 'static>(
        &self,
        sys: &S,
        mut state: T,
        step: fn(&mut T) -> bool,
    ) -> T {
        let mut steps: u32 = 2;
        loop {
            let _guard = self.thread.lock().await;
            let (begun, is_done) = (sys.now(), move |state: &mut T| (0..steps).any(|_| step(state)));
            match sys.spawn_blocking(move || (is_done(&mut state), state)).await {
                (true, done) => return done,
                (false, next) => state = next,
            }
            let is_quick = sys.now().since_ns(begun) < PATTERN_JOB_US * 1_000;
            steps = if is_quick { (steps * 2).min(STEPS_MAX) } else { steps.div_ceil(2) };
        }
    }

    /// Whether a search runs for a group.
    pub(crate) fn is_searching(&self, group_id: &str) -> bool {
        self.groups.borrow().get(group_id).is_some_and(Mutex::is_locked)
    }

    /// Waits until no other search runs for a group.
    pub(crate) async fn lock_group(&self, group_id: &str) -> MutexGuard {
        let lock = {
            let mut groups = self.groups.borrow_mut();
            groups.retain(|_, mutex| mutex.is_locked());
            groups.entry(group_id.to_owned()).or_default().lock()
        };
        lock.await
    }
}
