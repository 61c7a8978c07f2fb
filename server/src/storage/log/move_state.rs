//! The state of a log during a move to another data directory, and the checkpoints that must list it.

use std::cell::Cell;

use corelane_core::base::Offset;

use super::PartitionLog;
use crate::storage::disk::DiskId;
use crate::storage::state::State;
use crate::sys::Sys;
use crate::task_sync::Signal;

/// The state of a log during its move.
#[derive(Default)]
pub(in crate::storage) struct MoveState {
    /// The log is being copied. No cleaning runs meanwhile, so segments only grow or disappear.
    pub(in crate::storage) is_copied: Cell<bool>,
    /// The log was recovered since its copy began, as after a truncation. Any file may have changed.
    pub(in crate::storage) is_copy_outdated: Cell<bool>,
    /// The data directory that the log may switch to at any moment. Its checkpoints list the log too.
    pub(in crate::storage) next_directory: Cell<Option<DiskId>>,
    listing: Cell<Option<Listing>>,
    ended: Signal,
}

/// The entries of a waiting log in the checkpoints of its target. They let many moves share one write.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Listing {
    directory: DiskId,
    /// The listed log start, which must be current. The other offsets may lag, as in any checkpoint.
    log_start: Offset,
    is_written: bool,
}

impl MoveState {
    /// The data directory whose checkpoints list the log besides its own.
    pub(super) fn listed_in(&self) -> Option<DiskId> {
        self.next_directory.get().or(self.listing.get().map(|it| it.directory))
    }
}

impl<S: Sys> PartitionLog<S> {
    /// Adds the log to the checkpoints of `directory`. Call it before they are written.
    pub(crate) fn begin_listing(&self, directory: DiskId) {
        let log_start = self.machine.borrow().log_start();
        self.jobs.moving.listing.set(Some(Listing { directory, log_start, is_written: false }));
    }

    /// Notes that the checkpoints of `directory` were written. Only one move to a directory runs at a time, so no
    /// listing there is newer than the write.
    pub(crate) fn confirm_listing(&self, directory: DiskId) {
        if let Some(listing) = self.jobs.moving.listing.get().filter(|it| it.directory == directory) {
            self.jobs.moving.listing.set(Some(Listing { is_written: true, ..listing }));
        }
    }

    /// Forgets the log's entries in the target's checkpoints. A truncation or a cleaning must do that too, because the
    /// listed recovery point may lie beyond the end, or below a gap.
    pub(crate) fn end_listing(&self) {
        self.jobs.moving.listing.set(None);
    }

    /// Whether a start could recover the log with the checkpoints that this directory has on its device.
    pub(crate) fn is_listed_in(&self, directory: DiskId) -> bool {
        let log_start = self.machine.borrow().log_start();
        self.jobs.moving.listing.get() == Some(Listing { directory, log_start, is_written: true })
    }

    /// Lists the log in all checkpoints that this data directory writes from now on.
    pub(crate) fn announce_directory(&self, directory: DiskId) {
        self.jobs.moving.next_directory.set(Some(directory));
    }

    /// Waits until a checkpoint of the log's current directory is enough to store its start. An announced directory may
    /// have an older start, and a crash may leave the log there. False if the log is fenced in between.
    pub(crate) async fn directory_settled(&self) -> bool {
        while self.jobs.moving.next_directory.get().is_some() {
            if self.state.get() == State::Fenced {
                return false;
            }
            self.jobs.moving.ended.next().await;
        }
        true
    }

    /// Ends the copying. Call it after each `LogCopy::begin_move`, even one that failed.
    pub(crate) fn end_move(&self) {
        self.jobs.moving.is_copied.set(false);
        self.end_listing();
        // The next start may find a fenced log in either directory.
        if self.state.get() != State::Fenced {
            self.jobs.moving.next_directory.set(None);
        }
        self.jobs.moving.ended.raise();
    }

    pub(crate) fn is_copy_outdated(&self) -> bool {
        self.jobs.moving.is_copy_outdated.get() || self.write_failure.needs_reopen()
    }
}
