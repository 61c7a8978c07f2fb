//! Closes a log: at a clean stop, when its topic is deleted, or when its content is refused.

use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use corelane_core::protocol::ErrorCode;
use corelane_core::record::AppendError;

use super::PartitionLog;
use super::locks::{Backlog, Exclusive};
use crate::storage::disk::{Fate, failed_sync, is_device_error, rename_as, report_unusable_log};
use crate::storage::state::State;
use crate::sys::Sys;
use crate::task_sync::LocalBoxFuture;

impl<S: Sys> PartitionLog<S> {
    /// Refuses further appends, waits for those in progress, and makes everything durable.
    ///
    /// # Errors
    /// A write or a sync failed; the log is then as after a crash.
    #[inline(never)]
    pub(crate) fn close(self: &Rc<Self>) -> LocalBoxFuture<'_, io::Result<()>> {
        Box::pin(async move {
            let was = self.state.replace(State::Closed);
            self.notify_readers();
            self.queue.wake_roll_requesters();
            let exclusive = self.exclusive(Backlog::Written).await;
            let finished = exclusive.finish_files(was).await;
            // The queue is empty, because a closed log refuses every batch.
            exclusive.into_appender().drain().await;
            finished
        })
    }

    /// Stores the last batches of each producer. Call it after [`close`](Self::close) in a cluster, where producers
    /// retry batches after a clean stop.
    pub(crate) async fn store_recent_batches(&self) {
        // On a full disk, the checkpoints need the space.
        if !self.local.is_at_floor()
            && let Err(error) = self.local.store_recent_batches().await
        {
            tracing::warn!(partition = %self.name, %error, "the last batches of producers could not be stored; the next start will take longer");
        }
    }

    /// Makes the log of a deleted topic refuse further appends.
    pub(crate) fn close_as_deleted(&self) {
        self.state.set(State::Closed);
        self.local.release_entries();
        self.notify_readers();
        self.queue.wake_roll_requesters();
    }

    /// Closes the log of a deleted topic and renames its directory, so that a topic of the same name can be created at
    /// once. Returns the new path. After a crash, the next start removes a deleted directory.
    pub(crate) async fn retire(&self, for_appends: ErrorCode, fate: Fate) -> io::Result<PathBuf> {
        self.close_as_deleted();
        self.local.appends_drained().await;
        let _maintenance = self.local.maintenance().await;
        self.local.syncs_ended().await;
        self.local.give_up_syncs();
        // A folder that is only put aside needs its last records. A failing disk must not keep a topic from being
        // deleted.
        if let Err(error) = self.local.abandon_tail_journal().await {
            tracing::warn!(partition = %self.name, %error, "the folder of a removed replica may lack its last records");
        }
        self.pending.refuse_all(&AppendError::new(for_appends, "the topic was deleted, or its replica has moved"));
        self.acknowledge();
        let root = self.local.files.directory().parent().map(Path::to_owned).unwrap_or_default();
        let deleted = rename_as(&self.sys, &root, &self.topic, self.key.index, fate).await?;
        self.local.files.retry_opening(|| self.sys.sync_directory(root.clone())).await?;
        self.local.forget_tail_journal();
        Ok(deleted)
    }

    /// Takes an open log offline until the next start.
    pub(crate) fn refuse(&self, error: &io::Error) {
        if self.is_refused.replace(true) {
            return;
        }
        report_unusable_log(&self.name, error);
        self.state.set(State::Fenced);
        self.schedule_housekeeping();
        self.notify_readers();
        self.local.give_up_syncs();
        self.queue.wake_roll_requesters();
        let message = format!("the log of {} is refused; the broker's log names the cause", self.name);
        self.pending.refuse_all(&AppendError::new(ErrorCode::KAFKA_STORAGE_ERROR, message));
    }

    /// Whether the log was refused after it had been opened.
    pub(crate) fn is_refused(&self) -> bool {
        self.is_refused.get()
    }
}

impl<S: Sys> Exclusive<S> {
    /// Makes all files durable. `before` is the state that the log had before it was closed.
    async fn finish_files(&self, before: State) -> io::Result<()> {
        if before == State::Fenced {
            return Err(io::Error::other(format!("{} is fenced", self.name)));
        }
        if self.write_failure.needs_reopen() {
            self.reopen().await?;
        }
        // A concurrent sync could take files off the list of unsynced ones, and still be running when this returns.
        let finished = self.pause_syncs().await.finish_files().await;
        if finished.as_ref().is_err_and(is_device_error) {
            failed_sync::note(&self.sys, self.local.files.directory()).await;
        }
        finished
    }
}
