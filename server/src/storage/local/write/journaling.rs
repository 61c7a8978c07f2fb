//! A log's part in the journal: which writes become entries, and how long those are valid.
//!
//! Two rules make a replay correct:
//!
//! 1. A write becomes an entry only if everything before it is synced or an entry, and the names of its segment and of
//!    its [`Token`] are synced. Any other write is followed by a sync, and the log's next write waits for that.
//! 2. While the token's file exists, the bytes of its entries never change. So a truncation or a cleaning first syncs
//!    the log, and then removes that file. The file of a deleted log goes with its folder.

use std::cell::{Cell, RefCell};
use std::io;
use std::path::Path;
use std::rc::Rc;

use corelane_core::base::{FilePosition, Monotonic, Offset};
use corelane_core::limits::{JOURNAL_LARGE_WRITE_BYTES, JOURNAL_READER_MS_MAX};
use corelane_core::log::journal::{Destination, Token};
use corelane_core::partition::SyncTarget;
use corelane_core::record::StampedBatch;

use crate::storage::disk::{EntryEnd, Journal, JournalFile, JournaledLog, PendingEntry, is_missing, remove_all};
use crate::storage::local::LocalLog;
use crate::storage::local::locks::{SoleWriter, Writer};
use crate::storage::state::State;
use crate::sys::{OpenMode, Sys};
use crate::task_sync::LocalBoxFuture;

/// A large write to a log without readers adds this to its score, and any other write takes 1 off.
const LARGE_WRITE_SCORE: u8 = 4;
/// From this score on, and until it is 0 again, a log uses direct I/O. Switching between the two costs much more than
/// one write.
const DIRECT_IO_SCORE: u8 = 16;

pub(in crate::storage) struct Journaling {
    token: Cell<Option<Token>>,
    /// All tokens that may have a file.
    token_files: RefCell<Vec<Token>>,
    /// The segment that was synced after the token's file was created.
    segment: Cell<Option<Offset>>,
    /// The offset after the last entry. The entry may not be on the device yet.
    end: Cell<Offset>,
    /// The next checkpoint syncs this log.
    is_listed: Cell<bool>,
    score: Cell<u8>,
    prefers_direct_io: Cell<bool>,
    has_readers_until: Cell<Monotonic>,
}

impl Journaling {
    pub(in crate::storage::local) fn new() -> Self {
        Self {
            token: Cell::new(None),
            token_files: RefCell::default(),
            segment: Cell::new(None),
            end: Cell::new(Offset(0)),
            is_listed: Cell::new(false),
            score: Cell::new(0),
            prefers_direct_io: Cell::new(false),
            has_readers_until: Cell::new(Monotonic(0)),
        }
    }

    /// The records below this offset wait for no sync of their segment.
    pub(in crate::storage::local) fn end(&self) -> Offset {
        self.end.get()
    }

    /// Lets the journal free the entries, because the log is synced or deleted.
    pub(in crate::storage::local) fn release(&self) {
        self.end_token();
        self.end.set(Offset(0));
    }

    fn end_token(&self) {
        self.token.set(None);
        self.segment.set(None);
    }

    pub(super) fn note_read(&self, now: Monotonic) {
        self.has_readers_until.set(now.plus_ms(JOURNAL_READER_MS_MAX));
    }

    fn note_write(&self, bytes: usize, now: Monotonic) {
        let score = match self.score.get() {
            score if bytes < JOURNAL_LARGE_WRITE_BYTES || now < self.has_readers_until.get() => score.saturating_sub(1),
            score => (score + LARGE_WRITE_SCORE).min(DIRECT_IO_SCORE),
        };
        self.score.set(score);
        self.prefers_direct_io.update(|before| score == DIRECT_IO_SCORE || (before && score > 0));
    }
}

/// A write to the end of the active segment.
#[derive(Clone, Copy)]
pub(super) struct LogWrite<'a> {
    /// The end offset of the log before the write.
    pub(super) after: Offset,
    pub(super) position: FilePosition,
    pub(super) batches: &'a [StampedBatch],
    pub(super) bytes: usize,
}

/// The journal file that may take a write, and the values for its entry.
struct EntryPlan<S: Sys> {
    file: Rc<JournalFile<S>>,
    token: Token,
    target: SyncTarget,
}

impl<S: Sys> Writer<S> {
    /// Whether the next write goes into the page cache, and then to [`persist`](Self::persist).
    pub(super) fn chooses_journal(&self, bytes: usize) -> bool {
        if self.files.disk().journal.is_none() || !self.machine.borrow().settings().is_strict() {
            return false;
        }
        self.journaling.note_write(bytes, self.sys.recent());
        !self.journaling.prefers_direct_io.get()
    }

    pub(in crate::storage::local) fn lacks_token(&self) -> bool {
        self.journaling.token.get().is_none()
    }

    /// Creates a token, if the journal is open. Call it before a write, so that the sync of that write covers the name
    /// of the token's file.
    #[inline(never)]
    pub(super) fn create_token(&self) -> LocalBoxFuture<'_, ()> {
        Box::pin(async move {
            let Some(journal) = self.files.disk().journal.clone().filter(|journal| journal.is_open()) else {
                return;
            };
            journal.holders.begin_creation(&self.name, Rc::<LocalLog<S>>::downgrade(self) as _);
            let token = Token::new(self.sys.shard(), self.sys.random());
            // Without a token the log syncs itself, and that reports a fault of the disk.
            if self.sys.open(self.files.directory().join(token.file().name()), OpenMode::Create).await.is_ok() {
                self.unsynced.add_name();
                self.journaling.token_files.borrow_mut().push(token);
                self.journaling.token.set(Some(token));
            }
            journal.holders.end_creation();
        })
    }

    /// Adds the last write to the journal, or syncs the segment if the journal cannot take it.
    pub(super) async fn persist(&self, write: LogWrite<'_>) {
        while let Some(EntryPlan { file, token, target }) = self.journal_for(write) {
            let to = Destination { folder: &self.name, token, segment: target.segment(), position: write.position };
            let end = EntryEnd { token, target, appended_bytes: self.unsynced.appended_bytes() };
            let entry = PendingEntry { log: Rc::<LocalLog<S>>::clone(self), end };
            if file.add(to, write.batches, entry) {
                return self.journaling.end.set(self.machine.borrow().written());
            }
            if !file.next_frame().await {
                break;
            }
        }
        self.sync_instead(write.bytes).await;
    }

    /// Returns `None` unless the write may become an entry (rule 1).
    fn journal_for(&self, write: LogWrite<'_>) -> Option<EntryPlan<S>> {
        let journaling = &self.journaling;
        let machine = self.machine.borrow();
        let target = machine.sync_target()?;
        let is_eligible = write.bytes < JOURNAL_LARGE_WRITE_BYTES
            && self.state.get() == State::Serving
            && journaling.segment.get() == Some(target.segment())
            && write.after <= journaling.end.get().max(machine.durable());
        let file = self.files.disk().journal.as_ref().filter(|_| is_eligible)?.file.borrow().clone()?;
        Some(EntryPlan { file, token: journaling.token.get()?, target })
    }

    #[inline(never)]
    fn sync_instead(&self, bytes: usize) -> LocalBoxFuture<'_, ()> {
        Box::pin(async move {
            let journaling = &self.journaling;
            self.files.disk().journal.iter().filter(|_| bytes < JOURNAL_LARGE_WRITE_BYTES).for_each(Journal::prepare);
            let end = self.machine.borrow().written();
            let segment = self.machine.borrow().active().base;
            if self.machine.borrow().durable() < end {
                self.unsynced.note_record(self.sys.recent());
            }
            // A cleaning may end the token meanwhile. Only the writer creates another.
            if self.sync_below(end).await && !self.lacks_token() {
                journaling.segment.set(Some(segment));
            }
        })
    }
}

impl<S: Sys> LocalLog<S> {
    /// Ends a token whose file another program has removed. Otherwise no later entry could be replayed.
    async fn check_token(&self) {
        let Some(token) = self.journaling.token.get() else { return };
        let path = self.files.directory().join(token.file().name());
        if is_missing(&self.sys, path.clone()).await && self.journaling.token.get() == Some(token) {
            tracing::warn!(path = %path.display(),
                "another program has removed this file; leave such files alone, because the journal needs them");
            self.journaling.end_token();
        }
    }

    /// Syncs the records of all entries so far. False if the journal must keep them.
    async fn sync_entries(self: &Rc<Self>) -> bool {
        self.sync_below(self.journaling.end.get()).await || self.machine.borrow().durable() >= self.journaling.end.get()
    }

    /// Syncs the entries and removes the tokens (rule 2) while appends continue: before a cleaning, and before the
    /// journal is removed.
    ///
    /// # Errors
    /// Entries may still be replayed.
    pub(in crate::storage) async fn revoke_entries(self: &Rc<Self>) -> io::Result<()> {
        let tokens = self.journaling.token_files.borrow().clone();
        self.journaling.end_token();
        if !self.sync_entries().await {
            return Err(self.cannot_sync());
        }
        self.remove_tokens(&tokens).await
    }

    async fn remove_tokens(&self, tokens: &[Token]) -> io::Result<()> {
        self.files.retry_opening(|| remove_tokens(&self.sys, self.files.directory(), tokens)).await?;
        self.journaling.token_files.borrow_mut().retain(|token| !tokens.contains(token));
        Ok(())
    }
}

impl<S: Sys> SoleWriter<'_, S> {
    /// Syncs the entries and removes the tokens (rule 2) before a truncation, a move or a clean stop.
    pub(in crate::storage) async fn revoke_entries_at_once(&self) -> io::Result<()> {
        self.leave_tail_journal().await?;
        let tokens = self.journaling.token_files.borrow().clone();
        if !tokens.is_empty() {
            self.sync_written().await.inspect_err(|error| self.report_failed_sync(error))?;
        }
        self.journaling.release();
        self.remove_tokens(&tokens).await
    }

    /// Leaves the journal of the current disk. All entries must have been revoked.
    pub(super) fn leave_journal(&self) {
        assert!(self.lacks_token(), "{}: a replay would write to the folder that the log has left", self.name);
        if let Some(journal) = &self.files.disk().journal {
            journal.holders.forget(&self.name);
        }
        // Otherwise the next journal would free the log's entries without a sync of their segment.
        self.journaling.is_listed.set(false);
    }
}

impl<S: Sys> JournaledLog<S> for LocalLog<S> {
    fn state(&self) -> State {
        self.state.get()
    }

    fn writes_to(&self, file: &JournalFile<S>) -> bool {
        let current = self.files.disk().journal.as_ref().and_then(|journal| journal.file.borrow().clone());
        current.is_some_and(|current| std::ptr::eq(Rc::as_ptr(&current), file))
    }

    fn mark_listed(&self) -> bool {
        self.journaling.is_listed.replace(true)
    }

    fn entry_written(&self, EntryEnd { token, target, appended_bytes }: EntryEnd) {
        // After a truncation, other records may have these offsets.
        if self.journaling.token.get() != Some(token) || self.state.get() == State::Fenced {
            return;
        }
        self.unsynced.note_on_device(appended_bytes);
        self.machine.change(|machine| machine.journaled(target));
        self.report_persisted(true);
    }

    fn entry_lost(self: Rc<Self>) {
        self.journaling.end.update(|end| end.min(self.machine.borrow().persisted()));
        if self.state.get() != State::Closed {
            self.request_sync();
        }
    }

    fn sync_for_checkpoint(self: Rc<Self>) -> LocalBoxFuture<'static, bool> {
        Box::pin(async move {
            self.check_token().await;
            // Order: the sync covers the entries up to now, and a later one lists the log again.
            self.journaling.is_listed.set(false);
            self.sync_entries().await
        })
    }

    fn revoke(self: Rc<Self>) -> LocalBoxFuture<'static, io::Result<()>> {
        Box::pin(async move { self.revoke_entries().await })
    }
}

/// Removes the files of tokens from a partition's folder, and syncs that.
pub(in crate::storage::local) async fn remove_tokens<S: Sys>(
    sys: &S,
    folder: &Path,
    tokens: &[Token],
) -> io::Result<()> {
    if tokens.is_empty() {
        return Ok(());
    }
    remove_all(sys, tokens.iter().map(|token| folder.join(token.file().name()))).await?;
    sys.sync_directory(folder.to_owned()).await
}
