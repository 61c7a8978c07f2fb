//! Makes logs durable by group commit: one sync of a partition is in flight, off the shard, and the next one covers
//! everything that was written meanwhile.

use std::cell::Cell;
use std::io;
use std::rc::Rc;

use corelane_core::base::Offset;
use corelane_core::partition::SyncTarget;

use crate::counters::latency::Stage;
use crate::error_hints::{WithRemedy, lacks_descriptors};
use crate::storage::local::{LocalLog, SoleWriter};
use crate::storage::state::State;
use crate::sys::{Class, Sys};
use crate::task_sync::Signal;

/// The task that syncs a log.
#[derive(Default)]
pub(in crate::storage) struct SyncTask {
    is_running: Cell<bool>,
    /// The sync in flight was begun for a log that ended elsewhere, so it moves no offset.
    is_outdated: Cell<bool>,
    /// Raised after each sync, and when the task has ended.
    synced: Signal,
}

impl SyncTask {
    fn is_running(&self) -> bool {
        self.is_running.get()
    }

    /// Waits until no sync is in flight, and lets none begin before [`release`](Self::release).
    pub(in crate::storage::local) async fn hold(&self) {
        self.ended().await;
        self.is_running.set(true);
    }

    /// Lets syncs begin again.
    pub(in crate::storage::local) fn release(&self) {
        self.is_running.set(false);
        self.synced.raise();
    }

    /// Notes that a recovery has moved the log's end.
    pub(in crate::storage::local) fn note_end_moved(&self) {
        self.is_outdated.set(true);
    }

    /// Waits until no sync is in flight.
    async fn ended(&self) {
        while self.is_running.get() {
            self.synced.next().await;
        }
    }
}

impl<S: Sys> LocalLog<S> {
    /// Starts a sync of everything that was written so far. If one is in flight, only urgent work gets another.
    pub(in crate::storage) fn request_sync(self: &Rc<Self>) {
        if self.state.get() == State::Fenced || self.sync_task.is_running.replace(true) {
            return;
        }
        let this = Rc::clone(self);
        self.sys.spawn_as(Class::Light, "sync", async move {
            while let Some(target) = this.sync_target() {
                if let Err(error) = this.sync_to(target).await {
                    this.report_failed_sync(&error);
                    break;
                }
                this.sync_task.synced.raise();
                let machine = this.machine.borrow();
                let is_urgent = machine.sync_is_urgent() && this.journaling.end() < machine.written();
                // Segments that ended meanwhile are synced too: retention and the cleaner wait for them.
                if !is_urgent && machine.durable_segment() >= machine.active().base {
                    break;
                }
            }
            this.sync_task.is_running.set(false);
            this.sync_task.synced.raise();
        });
    }

    /// Requests a sync if a segment that has ended is not on the device.
    pub(in crate::storage) fn sync_ended_segments(self: &Rc<Self>) {
        let is_due = {
            let machine = self.machine.borrow();
            machine.durable_segment() < machine.active().base
        };
        if is_due {
            self.request_sync();
        }
    }

    /// Waits until the segment at `base`, which has ended, is on the device, or the log is fenced or closed.
    pub(in crate::storage) async fn wait_until_durable(self: &Rc<Self>, base: Offset) {
        while matches!(self.state.get(), State::Serving | State::Paused)
            && self.machine.borrow().durable_segment() <= base
        {
            let synced = self.sync_task.synced.next();
            self.request_sync();
            synced.await;
        }
    }

    /// Syncs the records below `end`. Returns false if the log stops serving or is truncated first.
    pub(crate) async fn sync_below(self: &Rc<Self>, end: Offset) -> bool {
        while matches!(self.state.get(), State::Serving | State::Paused) && self.machine.borrow().written() >= end {
            if self.machine.borrow().durable() >= end {
                return true;
            }
            let synced = self.sync_task.synced.next();
            self.request_sync();
            synced.await;
        }
        false
    }

    /// Waits until this replica guarantees all of its log. False if the log is fenced or closed.
    pub(in crate::storage) async fn wait_for_own_end(self: &Rc<Self>) -> bool {
        let end = self.machine.borrow().log_end();
        while matches!(self.state.get(), State::Serving | State::Paused) {
            if self.machine.borrow().own_end() >= end {
                return true;
            }
            let synced = self.sync_task.synced.next();
            self.request_sync();
            synced.await;
        }
        false
    }

    /// Whether everything that was written is on the device, and no sync is in flight.
    pub(super) fn is_all_durable(&self) -> bool {
        self.sync_target().is_none() && !self.sync_task.is_running() && self.unsynced.is_empty()
    }

    fn sync_target(&self) -> Option<SyncTarget> {
        if self.state.get() == State::Fenced { None } else { self.machine.borrow().sync_target() }
    }

    /// Makes everything up to `target` durable. Only one sync may be in flight.
    async fn sync_to(self: &Rc<Self>, target: SyncTarget) -> io::Result<()> {
        let begun = self.sys.now();
        self.sync_task.is_outdated.set(false);
        let first = self.machine.borrow().durable_segment();
        let logs = self.unsynced.begin_sync(first, target.segment(), &self.files);
        self.store_tail().await?;
        for log in logs {
            self.sys.sync_data(&log).await?;
        }
        // Order: recovery trusts indexes and snapshots below the recovery point, so they are synced before it moves.
        self.sync_files().await?;
        self.retry_sync(|| self.unsynced.sync_names(&self.sys, self.files.directory())).await?;
        // The recovery point waits for the leader epochs that are not in their file yet.
        if let Err(error) = self.write_leader_epochs().await {
            tracing::warn!(partition = %self.name, %error, "leader epochs could not be written down; tried again at the next fsync");
        }
        self.stages.add(Stage::Sync, begun, self.sys.now());
        self.unsynced.end_sync();
        let has_moved = !self.sync_task.is_outdated.get() && self.machine.change(|machine| machine.synced(target));
        self.close_durable_logs();
        self.report_persisted(has_moved);
        Ok(())
    }

    /// Closes the logs of ended segments that are on the device.
    pub(super) fn close_durable_logs(&self) {
        self.unsynced.close_logs_below(self.machine.borrow().durable_segment());
    }

    /// Runs a sync that opens files, and waits for descriptors until the log is closed. A failed sync fences the log,
    /// and clients that hold many connections must not be able to cause that.
    pub(in crate::storage) async fn retry_sync<F>(&self, sync: impl Fn() -> F) -> io::Result<()>
    where
        F: Future<Output = io::Result<()>>,
    {
        let mut was_logged = false;
        loop {
            match self.files.retry_opening(&sync).await {
                Err(error) if lacks_descriptors(&error) && self.state.get() != State::Closed => {
                    if !std::mem::replace(&mut was_logged, true) {
                        let error = WithRemedy(&error);
                        tracing::warn!(partition = %self.name, %error, "an fsync waits until files can be opened");
                    }
                }
                result => return result,
            }
        }
    }

    /// Makes the names in the log's directory durable.
    pub(in crate::storage) async fn sync_directory(&self) -> io::Result<()> {
        self.retry_sync(|| self.sys.sync_directory(self.files.directory().clone())).await
    }

    /// Makes the indexes and snapshots durable that were written since their last sync.
    pub(super) async fn sync_files(&self) -> io::Result<()> {
        self.retry_sync(|| self.unsynced.sync_files(&self.sys, &self.files.open_files, self.files.directory())).await
    }

    /// Syncs the log's directory, and fences the log if that fails.
    pub(in crate::storage) async fn sync_directory_or_fence(&self) -> io::Result<()> {
        self.sync_directory().await.inspect_err(|error| self.report_failed_sync(error))
    }

    /// Waits until no sync is in flight.
    pub(in crate::storage) async fn syncs_ended(&self) {
        self.sync_task.ended().await;
    }
}

impl<S: Sys> SoleWriter<'_, S> {
    /// Makes everything durable that was written, in place of the sync task.
    pub(super) async fn sync_written(&self) -> io::Result<()> {
        let Some(target) = self.machine.borrow().sync_target() else { return Ok(()) };
        self.sync_to(target).await
    }
}
