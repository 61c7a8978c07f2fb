//! Combines consecutive appends to a partition into one write.
//!
//! While a connection has more requests buffered, appends to the partitions of its own shard are only queued. The
//! connection starts the writes once no request is left, enough bytes have accumulated, or it must wait for anything
//! else. Messages from other shards are handled in the same way. So no append waits here for a client, a device or
//! another shard, and a single append is written at once. Writes beyond the shard's budget wait for a turn. A later
//! append to the same partition stays behind them in its queue.
//!
//! These batches are in the row *queued* of the table in [`append`](super): not acknowledged, visible
//! to nobody, gone after a crash.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use corelane_core::limits::GATHERED_BYTES_MAX;

use super::passes::{Pass, Passes};
use super::results::AppendResults;
use super::runner::TaskRunners;
use crate::storage::log::PartitionLog;
use crate::storage::log::locks::Appender;
use crate::sys::Sys;

/// The partitions of a shard that have deferred appends, and the memory that all appends reuse.
pub(crate) struct WriteBatcher<S: Sys> {
    is_enabled: Cell<bool>,
    /// Bytes of the deferred appends.
    bytes: Cell<usize>,
    logs: RefCell<Vec<Rc<PartitionLog<S>>>>,
    pub(crate) passes: Rc<Passes>,
    runners: TaskRunners<S>,
    /// A result list that the next append of a follower reuses.
    pub(super) idle_results: Cell<Option<AppendResults>>,
}

impl<S: Sys> Default for WriteBatcher<S> {
    fn default() -> Self {
        Self {
            is_enabled: Cell::new(false),
            bytes: Cell::new(0),
            logs: RefCell::default(),
            passes: Rc::default(),
            runners: TaskRunners::new(),
            idle_results: Cell::new(None),
        }
    }
}

impl<S: Sys> WriteBatcher<S> {
    /// Sets whether appends from now on are deferred until [`write_all`](Self::write_all).
    pub(crate) fn set_enabled(&self, is_enabled: bool) {
        self.is_enabled.set(is_enabled);
    }

    pub(crate) fn is_enabled(&self) -> bool {
        self.is_enabled.get()
    }

    /// Defers an append of `bytes` that was put into the queue of `log`. False if it is to be written at once.
    pub(super) fn defer(&self, log: &Rc<PartitionLog<S>>, bytes: usize) -> bool {
        if !self.is_enabled.get() {
            return false;
        }
        self.bytes.set(self.bytes.get() + bytes);
        // A pass in progress may already list the log, but take long to reach it. So list it again.
        if log.local.defer_writer() || self.passes.is_any_open() {
            self.logs.borrow_mut().push(Rc::clone(log));
        }
        true
    }

    /// Bytes of the appends that wait for [`write_all`](Self::write_all).
    pub(crate) fn deferred_bytes(&self) -> usize {
        self.bytes.get()
    }

    /// Whether enough bytes have come together to write them.
    pub(crate) fn is_full(&self) -> bool {
        self.bytes.get() >= GATHERED_BYTES_MAX
    }

    /// Writes all deferred appends. Those beyond the budget get a task.
    pub(crate) fn write_all(&self, sys: &S) {
        if let Some(unwritten) = self.write_within_budget() {
            sys.spawn("writes", unwritten.write());
        }
    }

    /// Writes the deferred appends of one log, and more while the budget lasts. The caller must write the rest.
    #[must_use]
    pub(crate) fn write_within_budget(&self) -> Option<Unwritten<S>> {
        if self.logs.borrow().is_empty() {
            return None;
        }
        self.bytes.set(0);
        let mut logs = self.logs.take();
        let mut rest = logs.drain(..);
        while let Some(log) = rest.next() {
            prefetch_first(rest.as_slice());
            log.write_deferred();
            if log.sys.is_budget_spent() {
                break;
            }
        }
        let rest: Vec<_> = rest.collect();
        if self.logs.borrow().is_empty() {
            self.logs.replace(logs);
        }
        (!rest.is_empty()).then(|| Unwritten { logs: rest, _pass: self.passes.begin() })
    }

    /// Runs the task of a log's queue.
    pub(in crate::storage) fn drain(&self, sys: &S, appender: Appender<S>) {
        self.runners.run(sys, appender);
    }
}

/// Logs whose deferred appends wait for a turn.
pub(crate) struct Unwritten<S: Sys> {
    logs: Vec<Rc<PartitionLog<S>>>,
    _pass: Pass,
}

impl<S: Sys> Unwritten<S> {
    /// The future must run to its end.
    pub(crate) async fn write(self) {
        let mut rest = self.logs.iter();
        while let Some(log) = rest.next() {
            log.sys.pace_small_step().await;
            prefetch_first(rest.as_slice());
            log.write_deferred();
        }
    }
}

/// The next log's state arrives while this one is written.
fn prefetch_first<S: Sys>(logs: &[Rc<PartitionLog<S>>]) {
    if let Some(log) = logs.first() {
        log.prefetch();
    }
}
