//! The two moments at which a move has its log to itself: before the copy, and when the log switches to it.

use std::io;
use std::path::PathBuf;
use std::rc::Rc;

use corelane_core::limits::LOG_MOVE_HOLD_MS_MAX;

use super::copy::LogCopy;
use super::table::MoveError;
use crate::error_hints::lacks_space;
use crate::storage::disk::{Journal, LowerEntries, rename_folder};
use crate::storage::log::{PartitionLog, State};
use crate::sys::{Class, Sys};
use crate::task_sync::{Either, MutexGuard, first_of};

/// The surroundings of a log in the data directory that it moves to.
pub(crate) struct Target<S: Sys> {
    pub(crate) index: usize,
    /// The folder that the log would have in each data directory.
    pub(crate) folders: Vec<PathBuf>,
    pub(crate) journal: Option<Rc<Journal<S>>>,
    pub(crate) lower_entries: LowerEntries,
}

pub(crate) enum SwitchError {
    /// The log stays in its source, and the copy is useless.
    Abandoned(io::Error),
    /// The move may be committed. The log is fenced, and the next start needs both folders.
    InDoubt,
}

impl From<io::Error> for SwitchError {
    fn from(error: io::Error) -> Self {
        Self::Abandoned(error)
    }
}

impl<S: Sys> PartitionLog<S> {
    /// Ends any cleaning, and makes the files agree with the state. So a log can also leave a full disk.
    pub(crate) async fn begin_move(self: &Rc<Self>) -> io::Result<()> {
        self.moving.is_copied.set(true);
        let guard = self.hold_appends().await;
        let needs_reopen = self.state.get() == State::Paused && self.write_failure.needs_reopen();
        let reopened = if needs_reopen { self.reopen().await } else { Ok(()) };
        self.moving.is_copy_outdated.set(false);
        drop(guard);
        self.resume_appends();
        reopened.and_then(|()| self.check_may_switch())
    }

    /// Takes the append queue, also from a log that is never idle, and the maintenance mutex. The holder of either may
    /// wait for the other, so this never does.
    async fn hold_appends(self: &Rc<Self>) -> MutexGuard {
        loop {
            drop(self.maintenance.lock().await);
            self.queue.take_over().await;
            self.schedule_housekeeping();
            if !self.maintenance.is_locked() {
                return self.maintenance.lock().await;
            }
            self.resume_appends();
        }
    }

    fn resume_appends(self: &Rc<Self>) {
        self.sys.spawn_as(Class::Light, "append", Rc::clone(self).drain());
    }

    fn check_may_switch(&self) -> io::Result<()> {
        if self.is_intact() && !self.is_copy_outdated() { Ok(()) } else { Err(io::Error::other(MoveError::Offline)) }
    }

    /// Leaves nothing of the log in the source's journal or page cache alone.
    async fn settle_source(&self) -> io::Result<()> {
        let synced = async {
            self.writer.leave_direct_io(true).await?;
            let Some(target) = self.machine.borrow().sync_target() else { return Ok(()) };
            self.writer.sync_to(target).await
        };
        synced.await.inspect_err(|error| self.fence("sync", error))?;
        self.writer.revoke_entries_exclusively().await
    }
}

impl<S: Sys> LogCopy<S> {
    /// Completes the copy, and makes it the log. The target's checkpoints must have the log already. `check` has the
    /// last word before the commit, and `on_switched` runs before any other task sees the new directory.
    pub(crate) async fn switch(
        &mut self,
        target: Target<S>,
        check: &dyn Fn() -> io::Result<()>,
        on_switched: &dyn Fn(),
    ) -> Result<(), SwitchError> {
        let log = Rc::clone(&self.log);
        let guard = log.hold_appends().await;
        log.writer.background_snapshots_ended().await;
        log.writer.sync_task.hold().await;
        let switched = self.switch_exclusively(target, check).await.inspect(|()| on_switched());
        log.writer.sync_task.release();
        if log.is_intact() {
            // A request for a sync has had no effect meanwhile.
            log.writer.request_sync();
        }
        drop(guard);
        log.resume_appends();
        switched
    }

    async fn switch_exclusively(
        &mut self,
        target: Target<S>,
        check: &dyn Fn() -> io::Result<()>,
    ) -> Result<(), SwitchError> {
        let log = Rc::clone(&self.log);
        log.check_may_switch()?;
        log.settle_source().await?;
        let timeout = log.sys.sleep_until(log.sys.now().plus_ms(LOG_MOVE_HOLD_MS_MAX));
        let active_log = match first_of(self.complete(), timeout).await {
            Either::First(completed) => completed?,
            Either::Second(()) => return Err(io::Error::other("the target's disk hangs or is too slow").into()),
        };
        let _readers_wait = log.segment_lock.write().await;
        log.check_may_switch()?;
        check()?;
        self.exchange_folders().await?;
        log.files.move_to(target.folders, target.index);
        log.files.reset(log.machine.borrow().active().base, active_log);
        log.writer.change_journal(target.journal);
        log.credit.replace(Rc::clone(&self.credit));
        log.lower_entries.replace(target.lower_entries);
        log.tail.forget();
        // A reader's cached result has a file of the source, which no longer grows.
        log.interrupt_readers();
        Ok(())
    }

    async fn exchange_folders(&self) -> Result<(), SwitchError> {
        let log = &self.log;
        let source = log.files.directory();
        let retired = self.folder.retired_in(source.parent().unwrap_or(source));
        let renamed = match rename_folder(&log.sys, source, &retired.path()).await {
            Err(error) if is_refusal(&error) => {
                return Err(error.into());
            }
            renamed => renamed,
        };
        let sync = async |root: &PathBuf| log.writer.retry_sync(|| log.sys.sync_directory(root.clone())).await;
        let exchanged = async {
            renamed?;
            // Order: a loss of power must not leave two live folders.
            sync(&retired.root).await?;
            rename_folder(&log.sys, &self.folder.path(), &self.folder.root.join(&log.name)).await?;
            // Order: the replay of a journal finds only a live folder.
            sync(&self.folder.root).await
        };
        exchanged.await.map_err(|error| {
            log.fence("the move to another data directory", &error);
            SwitchError::InDoubt
        })
    }
}

/// Whether a rename with this error has certainly not happened. A mount point is busy, and overlayfs answers EXDEV for
/// a folder of a lower layer.
fn is_refusal(error: &io::Error) -> bool {
    use io::ErrorKind::{CrossesDevices, PermissionDenied, ReadOnlyFilesystem, ResourceBusy};
    lacks_space(error) || matches!(error.kind(), PermissionDenied | ReadOnlyFilesystem | ResourceBusy | CrossesDevices)
}
