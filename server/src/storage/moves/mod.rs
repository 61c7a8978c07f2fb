//! Moves a log to another data directory. `docs/internals/disk-moves.md` has the steps, and the state after each.

pub(crate) mod copy;
pub(crate) mod folders;
pub(crate) mod switch;
pub(crate) mod table;

use std::cell::Cell;

use super::{PartitionLog, State};
use crate::sys::Sys;
use crate::task_sync::Signal;

/// The part that a log has in its move.
#[derive(Default)]
pub(in crate::storage) struct MoveState {
    /// No cleaning runs, so segments only grow or disappear.
    pub(in crate::storage) is_copied: Cell<bool>,
    /// The log was recovered since its copy began, as after a truncation. Any file may have changed.
    pub(in crate::storage) is_copy_outdated: Cell<bool>,
    /// The data directory whose checkpoints list the log too.
    pub(in crate::storage) next_directory: Cell<Option<usize>>,
    ended: Signal,
}

impl<S: Sys> PartitionLog<S> {
    /// Lists the log in all checkpoints that this data directory writes from now on.
    pub(crate) fn announce_directory(&self, index: usize) {
        self.moving.next_directory.set(Some(index));
    }

    /// Waits until a checkpoint of the log's current directory is enough to store its start. An announced directory may
    /// have an older start, and a crash may leave the log there. False if the log is fenced in between.
    pub(crate) async fn directory_settled(&self) -> bool {
        while self.moving.next_directory.get().is_some() {
            if self.state.get() == State::Fenced {
                return false;
            }
            self.moving.ended.next().await;
        }
        true
    }

    /// Must follow each [`begin_move`](Self::begin_move).
    pub(crate) fn end_move(&self) {
        self.moving.is_copied.set(false);
        // The next start may find a fenced log in either directory.
        if self.state.get() != State::Fenced {
            self.moving.next_directory.set(None);
        }
        self.moving.ended.raise();
    }

    pub(crate) fn is_copy_outdated(&self) -> bool {
        self.moving.is_copy_outdated.get() || self.write_failure.needs_reopen()
    }
}
