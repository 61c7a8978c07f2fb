//! Tasks that held their shard for long.

use std::cell::RefCell;
use std::collections::BTreeMap;

use crate::sys::SlowTask;

/// Nanoseconds for which a task may hold its shard without being counted.
const POLL_NS_MAX: u64 = 1_000_000;

/// Tasks that held one shard for more than [`POLL_NS_MAX`], by name: how often, and the longest time.
#[derive(Default)]
pub(crate) struct SlowTasks(RefCell<BTreeMap<&'static str, (u64, u64)>>);

impl SlowTasks {
    /// Records the duration of one poll of a task.
    pub(crate) fn record(&self, task: &'static str, held_ns: u64) {
        if held_ns > POLL_NS_MAX {
            let mut slow_tasks = self.0.borrow_mut();
            let (count, max_ns) = slow_tasks.entry(task).or_default();
            *count += 1;
            *max_ns = held_ns.max(*max_ns);
        }
    }

    pub(crate) fn list(&self) -> Vec<SlowTask> {
        self.0.borrow().iter().map(|(&task, &(count, max_ns))| SlowTask { task, count, max_ns }).collect()
    }
}
