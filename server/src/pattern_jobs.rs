//! Runs the work on clients' patterns off the shard.
//!
//! The jobs of a shard are short, and take turns on one helper thread. So a slow pattern neither holds up the other patterns nor
//! takes the threads that read records.

use std::cell::RefCell;
use std::collections::BTreeMap;

use crate::sys::Sys;
use crate::task_sync::{Mutex, MutexGuard};

/// The work on patterns of one shard.
#[derive(Default)]
pub(crate) struct PatternJobs {
    thread: Mutex,
    /// The groups for which a search runs. Others stay until the next search begins.
    groups: RefCell<BTreeMap<String, Mutex>>,
}

impl PatternJobs {
    /// Runs a job once those before it have ended.
    pub(crate) async fn run<S: Sys, T: Send + 'static>(&self, sys: &S, job: impl FnOnce() -> T + Send + 'static) -> T {
        let _turn = self.thread.lock().await;
        sys.work(job).await
    }

    /// Waits until no other search runs for a group.
    pub(crate) async fn turn_of_group(&self, group_id: &str) -> MutexGuard {
        let turn = {
            let mut groups = self.groups.borrow_mut();
            groups.retain(|_, mutex| mutex.is_locked());
            groups.entry(group_id.to_owned()).or_default().lock()
        };
        turn.await
    }
}
