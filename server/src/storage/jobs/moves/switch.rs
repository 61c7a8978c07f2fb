//! The two steps of a move that need exclusive access to the log: before the copy, and when the log switches to it.

use std::io;
use std::path::PathBuf;
use std::rc::Rc;

use corelane_core::limits::LOG_MOVE_HOLD_MS_MAX;

use super::copy::LogCopy;
use super::table::MoveError;
use crate::error_hints::lacks_space;
use crate::storage::disk::rename_folder;
use crate::storage::local::SoleWriter;
use crate::storage::log::{Backlog, PartitionLog};
use crate::storage::state::State;
use crate::sys::Sys;
use crate::task_sync::{Either, first_of};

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

impl<S: Sys> LogCopy<S> {
    /// Prepares a log for its copy. Stops any cleaning, and reopens the log after a failed write, so that it can also
    /// move off a full disk.
    pub(crate) async fn begin_move(log: &Rc<PartitionLog<S>>) -> io::Result<()> {
        log.jobs.moving.is_copied.set(true);
        let exclusive = log.exclusive(Backlog::Held).await;
        let needs_reopen = log.state() == State::Paused && log.needs_reopen();
        let reopened = if needs_reopen { exclusive.reopen().await } else { Ok(()) };
        log.jobs.moving.is_copy_outdated.set(false);
        exclusive.into_appender().resume();
        reopened.and_then(|()| check_may_switch(log))
    }

    /// Completes the copy, and makes it the log. The target's checkpoints must have the log already. `check` runs just
    /// before the commit and can cancel it, and `on_switched` runs before any other task sees the new directory.
    pub(crate) async fn switch(
        &mut self,
        check: &dyn Fn() -> io::Result<()>,
        on_switched: &dyn Fn(),
    ) -> Result<(), SwitchError> {
        let exclusive = self.log.exclusive(Backlog::Held).await;
        exclusive.writer().background_snapshots_ended().await;
        let writer = exclusive.pause_syncs().await;
        let switched = self.switch_alone(&writer, check).await.inspect(|()| on_switched());
        drop(writer);
        if self.log.is_intact() {
            // Sync requests were ignored while syncs were paused.
            self.log.local.request_sync();
        }
        exclusive.into_appender().resume();
        switched
    }

    async fn switch_alone(
        &mut self,
        writer: &SoleWriter<'_, S>,
        check: &dyn Fn() -> io::Result<()>,
    ) -> Result<(), SwitchError> {
        let log = Rc::clone(&self.log);
        check_may_switch(&log)?;
        writer.write_out().await?;
        let timeout = log.sys.sleep_until(log.sys.now().plus_ms(LOG_MOVE_HOLD_MS_MAX));
        let active = match first_of(self.complete(writer), timeout).await {
            Either::First(completed) => completed?,
            Either::Second(()) => return Err(io::Error::other("the target's disk hangs or is too slow").into()),
        };
        let frozen = writer.freeze().await;
        check_may_switch(&log)?;
        check()?;
        self.exchange_folders().await?;
        frozen.move_to(Rc::clone(&self.target), active);
        Ok(())
    }

    async fn exchange_folders(&self) -> Result<(), SwitchError> {
        let log = &self.log;
        let source = log.local.files.directory();
        let retired = self.folder.retired_in(source.parent().unwrap_or(source));
        let renamed = match rename_folder(&log.sys, source, &retired.path()).await {
            Err(error) if is_refusal(&error) => {
                return Err(error.into());
            }
            renamed => renamed,
        };
        let sync = async |root: &PathBuf| log.local.retry_sync(|| log.sys.sync_directory(root.clone())).await;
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

fn check_may_switch<S: Sys>(log: &PartitionLog<S>) -> io::Result<()> {
    if log.is_intact() && !log.is_copy_outdated() { Ok(()) } else { Err(io::Error::other(MoveError::Offline)) }
}

/// Whether a rename with this error has certainly not happened. A mount point is busy, and overlayfs answers EXDEV for
/// a folder of a lower layer.
fn is_refusal(error: &io::Error) -> bool {
    use io::ErrorKind::{CrossesDevices, PermissionDenied, ReadOnlyFilesystem, ResourceBusy};
    lacks_space(error) || matches!(error.kind(), PermissionDenied | ReadOnlyFilesystem | ResourceBusy | CrossesDevices)
}
