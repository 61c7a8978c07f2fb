//! The work on a log that is due by time. Only logs that may have such work are visited, so idle ones cost nothing.

use std::cell::RefCell;
use std::rc::Rc;

use corelane_core::id_map::IdSet;
use corelane_core::replication::PartitionKey;

use super::PartitionLog;
use crate::storage::state::State;
use crate::sys::Sys;

/// The logs of a shard that the next round visits.
#[derive(Default)]
pub(crate) struct DueLogs(RefCell<IdSet<PartitionKey>>);

impl DueLogs {
    pub(crate) fn add(&self, key: PartitionKey) {
        self.0.borrow_mut().insert(key);
    }

    pub(crate) fn take(&self) -> IdSet<PartitionKey> {
        self.0.take()
    }
}

impl<S: Sys> PartitionLog<S> {
    /// Adds the log to the next round. Call it with every change after which the log [needs
    /// housekeeping](Self::needs_housekeeping). Debug builds check that.
    pub(super) fn schedule_housekeeping(&self) {
        if !self.is_housekeeping_due.replace(true) {
            self.due_logs.add(self.key);
        }
    }

    /// Asks for the first visit, once the shard serves the log.
    pub(crate) fn begin_housekeeping(&self) {
        self.due_logs.add(self.key);
    }

    /// Whether the log has failed, waits for its disk, or has records that `flush.ms` will sync.
    fn needs_housekeeping(&self) -> bool {
        match self.state.get() {
            State::Closed => false,
            State::Paused | State::Fenced => true,
            State::Serving => {
                let machine = self.machine.borrow();
                self.local.has_writer()
                    || machine.acknowledged() < machine.log_end()
                    || (machine.settings().flush_ms < i64::MAX && self.local.unsynced_age_ms().is_some())
            }
        }
    }

    /// Called several times a second while the log is among the [`DueLogs`].
    pub(crate) fn run_housekeeping(self: &Rc<Self>) {
        self.is_housekeeping_due.set(false);
        if !self.needs_housekeeping() {
            return;
        }
        self.schedule_housekeeping();
        let flush_ms = self.machine.borrow().settings().flush_ms;
        let is_sync_due = |age_ms| i64::try_from(age_ms).unwrap_or(i64::MAX) >= flush_ms;
        match self.state.get() {
            State::Serving if self.local.unsynced_age_ms().is_some_and(is_sync_due) => self.local.request_sync(),
            State::Paused => self.reopen_if_due(),
            State::Serving | State::Fenced | State::Closed => {}
        }
    }

    /// Panics if the log has changed, and its readers or the housekeeping were not told.
    pub(crate) fn assert_changes_are_known(&self) {
        assert!(self.are_readers_notified(), "{} has changed, and its readers were not told", self.name);
        assert!(self.is_housekeeping_due.get() || !self.needs_housekeeping(), "{} misses its housekeeping", self.name);
    }
}
