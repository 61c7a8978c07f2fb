//! Makes logs durable by group commit: one sync of a partition is in flight, off the shard, and the next one covers
//! everything that was written meanwhile.

pub(crate) mod unsynced;
pub(crate) mod writeback;

use std::cell::Cell;
use std::io;
use std::rc::Rc;

use corelane_core::base::Offset;
use corelane_core::partition::SyncTarget;
use corelane_core::protocol::ErrorCode;

use super::append::AppendError;
use super::cleanup::truncation::TruncationState;
use super::{PartitionLog, State};
use crate::counters::latency::Stage;
use crate::sys::Sys;
use crate::task_sync::Signal;

/// The task that syncs a log.
#[derive(Default)]
pub(in crate::storage) struct SyncTask {
    is_running: Cell<bool>,
    /// Raised after each sync, and when the task has ended.
    synced: Signal,
}

impl SyncTask {
    pub(in crate::storage) fn is_running(&self) -> bool {
        self.is_running.get()
    }

    /// Waits until no sync is in flight, and lets none begin before [`release`](Self::release).
    pub(in crate::storage) async fn hold(&self) {
        self.ended().await;
        self.is_running.set(true);
    }

    /// Lets syncs begin again.
    pub(in crate::storage) fn release(&self) {
        self.is_running.set(false);
        self.synced.raise();
    }

    /// Waits until no sync is in flight.
    pub(in crate::storage) async fn ended(&self) {
        while self.is_running.get() {
            self.synced.next().await;
        }
    }
}

impl<S: Sys> PartitionLog<S> {
    /// Starts a sync of everything that was written so far. If a sync is in flight, another one follows it.
    pub(crate) fn request_sync(self: &Rc<Self>) {
        if self.state.get() == State::Fenced || self.sync_task.is_running.replace(true) {
            return;
        }
        let this = Rc::clone(self);
        self.sys.spawn("sync", async move {
            while let Some(target) = this.sync_target() {
                if let Err(error) = this.sync_to(target).await {
                    this.fence("sync", &error);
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

    /// Waits until no append is queued. A busy log may never get there.
    pub(crate) async fn appends_drained(&self) {
        self.queue.drained().await;
    }

    /// Syncs the acknowledged records, unless other replicas have them too. Returns false if that fails.
    pub(crate) async fn sync_if_alone(self: &Rc<Self>) -> bool {
        let end = self.machine.borrow().high_watermark();
        !self.is_alone() || self.sync_below(end).await
    }

    /// Waits until this follower may fetch from its log's end, which acknowledges all of the log. The records must be
    /// in the page cache, or on the device if the topic is strict. False if the log is fenced or closed, or a
    /// truncation has failed.
    pub(crate) async fn can_be_continued(self: &Rc<Self>) -> bool {
        self.queue.drained().await;
        if self.truncation.get() == TruncationState::Failed {
            return false;
        }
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

    /// Refuses all reads and appends until the broker is started again, because the contents of the device are unknown.
    ///
    /// A sync is never retried: the kernel may have dropped the pages that failed, and a later sync would succeed
    /// without them.
    pub(in crate::storage) fn fence(&self, what: &str, error: &io::Error) {
        tracing::error!(partition = %self.name, %error, "{what} failed; the log is fenced");
        self.state.set(State::Fenced);
        self.schedule_housekeeping();
        self.notify_readers();
        self.unsynced.close_logs();
        let message = format!("{what} of {} failed: {error}", self.name);
        self.pending.refuse_all(&AppendError::new(ErrorCode::KAFKA_STORAGE_ERROR, message));
    }

    /// Whether everything that was written is on the device, and no sync is in flight.
    pub(in crate::storage) fn is_all_durable(&self) -> bool {
        self.sync_target().is_none() && !self.sync_task.is_running() && self.unsynced.is_empty()
    }

    fn sync_target(&self) -> Option<SyncTarget> {
        if self.state.get() == State::Fenced { None } else { self.machine.borrow().sync_target() }
    }

    /// Makes everything up to `target` durable.
    pub(in crate::storage) async fn sync_to(self: &Rc<Self>, target: SyncTarget) -> io::Result<()> {
        let begun = self.sys.now();
        let first = self.machine.borrow().durable_segment();
        for log in self.unsynced.begin_sync(first, target.segment(), &self.files) {
            self.sys.sync_data(&log).await?;
        }
        // Order: recovery trusts indexes and snapshots below the recovery point, so they are synced before it moves.
        self.sync_files().await?;
        self.retry_sync(|| self.unsynced.sync_names(&self.sys, &self.directory)).await?;
        // The recovery point waits for the leader epochs that are not written down.
        if let Err(error) = self.write_leader_epochs().await {
            tracing::warn!(partition = %self.name, %error, "leader epochs could not be written down; tried again at the next sync");
        }
        self.stages.add(Stage::Sync, begun, self.sys.now());
        self.unsynced.end_sync();
        let has_moved = self.machine.borrow_mut().synced(target);
        self.close_durable_logs();
        if has_moved {
            self.notify_readers();
            self.progressed();
        }
        self.acknowledge();
        Ok(())
    }

    /// Closes the logs of ended segments that are on the device.
    pub(in crate::storage) fn close_durable_logs(&self) {
        self.unsynced.close_logs_below(self.machine.borrow().durable_segment());
    }
}
