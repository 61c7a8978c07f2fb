//! Rebuilds the state of an open log from its files: after a failed write, and after a truncation.

use std::io;
use std::rc::Rc;

use super::locks::{Appender, Exclusive};
use crate::storage::disk::is_unusable_log;
use crate::storage::local::{Cut, Frozen};
use crate::sys::Sys;
use crate::task_sync::LocalBoxFuture;

impl<S: Sys> Exclusive<S> {
    /// Truncates the active segment behind the last good write, and recovers the state from the files.
    #[inline(never)]
    pub(in crate::storage) fn reopen(&self) -> LocalBoxFuture<'_, io::Result<()>> {
        Box::pin(async move {
            self.writer().truncate_to_written().await?;
            if self.jobs.truncation.has_failed.get() {
                return self.finish_truncation().await;
            }
            self.reload().await
        })
    }

    /// Removes records from the files, and rebuilds the state from them.
    ///
    /// # Errors
    /// The log may or may not be truncated. It must [pause](Appender::write_failed) unless it is fenced.
    #[inline(never)]
    pub(in crate::storage) fn truncate<'a>(
        &'a self,
        frozen: &'a Frozen<'a, S>,
        cut: Cut<'a>,
    ) -> LocalBoxFuture<'a, io::Result<()>> {
        Box::pin(async move {
            frozen.revoke_entries_at_once().await?;
            let truncated = async {
                frozen.cut_files(cut).await?;
                self.finish_truncation().await
            };
            truncated.await.inspect_err(|_| self.jobs.truncation.has_failed.set(true))?;
            self.lower_checkpoints().await?;
            self.local.write_leader_epochs().await
        })
    }

    /// Syncs the removal of files, and rebuilds the state from those that are left.
    async fn finish_truncation(&self) -> io::Result<()> {
        self.local.sync_directory_or_fence().await?;
        self.reload().await?;
        self.writer().restart_writeback();
        self.jobs.cleaning.lower_to(self.machine.borrow().active().base);
        self.jobs.truncation.has_failed.set(false);
        Ok(())
    }

    #[inline(never)]
    fn reload(&self) -> LocalBoxFuture<'_, io::Result<()>> {
        Box::pin(async move {
            match self.writer().reload(&self.maintenance).await {
                Err(error) if is_unusable_log(&error) => {
                    self.refuse(&error);
                    return Err(error);
                }
                reloaded => reloaded?,
            }
            self.counted_producers.update(&self.machine.borrow());
            self.verification.note_guards_lost();
            self.interrupt_readers();
            self.write_failure.note_reopened();
            self.jobs.moving.is_copy_outdated.set(true);
            self.end_listing();
            self.progressed();
            Ok(())
        })
    }
}

impl<S: Sys> Appender<S> {
    /// Lowers the entries of the checkpoint files that lie beyond the log's end.
    pub(super) async fn lower_checkpoints(&self) -> io::Result<()> {
        let end = self.machine.borrow().log_end();
        let lower_entries = Rc::clone(&self.local.files.disk().lower_entries);
        lower_entries((self.topic.clone(), self.key.index), end).await
    }
}
