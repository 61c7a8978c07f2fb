//! The link between a journal and the logs that write to it.

use std::io;
use std::rc::Rc;

use corelane_core::log::journal::Token;
use corelane_core::partition::SyncTarget;

use super::file::JournalFile;
use crate::storage::state::State;
use crate::sys::Sys;
use crate::task_sync::LocalBoxFuture;

/// A log, as its journal uses it.
pub(in crate::storage) trait JournaledLog<S: Sys> {
    fn state(&self) -> State;

    /// False once the log has moved to another data directory. Its entries in that file are obsolete then.
    fn writes_to(&self, file: &JournalFile<S>) -> bool;

    /// Notes that the next checkpoint syncs the log. Returns true if it was marked already.
    fn mark_listed(&self) -> bool;

    /// The frame of an entry is on the device.
    fn entry_written(&self, end: EntryEnd);

    /// The frame of an entry was not written, so the log must sync itself.
    fn entry_lost(self: Rc<Self>);

    /// Syncs the records of all entries so far, and clears the mark of `mark_listed`. Returns false if the journal must
    /// keep the entries.
    fn sync_for_checkpoint(self: Rc<Self>) -> LocalBoxFuture<'static, bool>;

    /// Syncs the records of all entries, and removes the log's tokens, so that no entry can be replayed.
    fn revoke(self: Rc<Self>) -> LocalBoxFuture<'static, io::Result<()>>;
}

/// The state of a log after the write that an entry holds.
#[derive(Clone, Copy)]
pub(in crate::storage) struct EntryEnd {
    pub(in crate::storage) token: Token,
    pub(in crate::storage) target: SyncTarget,
    pub(in crate::storage) appended_bytes: u64,
}

/// An entry that is not on the device yet.
pub(in crate::storage) struct PendingEntry<S: Sys> {
    pub(in crate::storage) log: Rc<dyn JournaledLog<S>>,
    pub(in crate::storage) end: EntryEnd,
}
