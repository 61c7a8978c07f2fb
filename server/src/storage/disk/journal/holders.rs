//! The logs that have tokens of a journal.
//!
//! A token is on the device only while its journal is, so that a start [notices a missing journal](super::missing):
//!
//! | step | the journal on the device | its tokens on the device |
//! | --- | --- | --- |
//! | the journal is created, and its name is synced | yes | none |
//! | logs create tokens | yes | any |
//! | it closes; each holder syncs its records, removes its tokens, and syncs its folder | yes | fewer, then none |
//! | the journal is removed | perhaps | none |

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io;
use std::rc::{Rc, Weak};

use corelane_core::limits::JOURNAL_SYNCS_AT_ONCE_MAX;

use super::entry::JournaledLog;
use crate::storage::state::State;
use crate::sys::Sys;
use crate::task_sync::{Signal, for_each_at_most};

pub(in crate::storage) struct TokenHolders<S: Sys> {
    /// The logs, by the names of their folders.
    logs: RefCell<BTreeMap<String, Weak<dyn JournaledLog<S>>>>,
    creations: Cell<usize>,
    creation_ended: Signal,
}

impl<S: Sys> TokenHolders<S> {
    pub(in crate::storage) fn new() -> Self {
        Self { logs: RefCell::default(), creations: Cell::new(0), creation_ended: Signal::default() }
    }

    /// Adds a log that is about to create a token. The journal must be open.
    pub(in crate::storage) fn begin_creation(&self, name: &str, log: Weak<dyn JournaledLog<S>>) {
        self.logs.borrow_mut().insert(name.to_owned(), log);
        self.creations.update(|count| count + 1);
    }

    pub(in crate::storage) fn end_creation(&self) {
        self.creations.update(|count| count - 1);
        self.creation_ended.raise();
    }

    pub(in crate::storage) fn forget(&self, name: &str) {
        self.logs.borrow_mut().remove(name);
    }

    pub(super) fn forget_deleted(&self) {
        self.logs.borrow_mut().retain(|_, log| log.strong_count() > 0);
    }

    /// Removes all tokens of a closed journal.
    ///
    /// # Errors
    /// A token may be left, so the journal must stay.
    pub(super) async fn revoke_all(&self) -> io::Result<()> {
        while self.creations.get() > 0 {
            self.creation_ended.next().await;
        }
        let failure = Cell::new(None);
        let revoke = async |log: Weak<dyn JournaledLog<S>>| {
            let Some(log) = log.upgrade() else { return };
            let Err(error) = Rc::clone(&log).revoke().await else { return };
            let is_deleted = error.kind() == io::ErrorKind::NotFound && log.state() == State::Closed;
            if !is_deleted {
                failure.set(Some(error));
            }
        };
        let logs = self.logs.borrow().values().cloned().collect();
        for_each_at_most(JOURNAL_SYNCS_AT_ONCE_MAX, logs, &revoke).await;
        failure.take().map_or(Ok(()), Err)
    }
}
