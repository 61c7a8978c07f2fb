//! The file of a journal. One frame is being written, and the next takes all entries that come meanwhile.

use std::cell::{Cell, RefCell};
use std::io;
use std::path::Path;
use std::rc::{Rc, Weak};

use corelane_core::limits::JOURNAL_SYNCS_AT_ONCE_MAX;
use corelane_core::log::blocks::zeros;
use corelane_core::log::journal::{Checkpoint, Destination, HEADER_POSITIONS, Ring};
use corelane_core::record::StampedBatch;

use super::entry::{JournaledLog, PendingEntry};
use crate::counters::latency::{Stage, Stages};
use crate::storage::state::State;
use crate::sys::{BlockBuffer, Class, OpenMode, Sys};
use crate::task_sync::{Signal, for_each_at_most};

/// Entries of a written frame that are acknowledged in one step, so that their readers share a wake-up.
const COMPLETIONS_AT_ONCE: usize = 256;

pub(in crate::storage) struct JournalFile<S: Sys> {
    sys: S,
    file: S::File,
    stages: Rc<Stages>,
    ring: RefCell<Ring>,
    /// The open frame, and its entries.
    buffer: RefCell<BlockBuffer>,
    pending: RefCell<Vec<PendingEntry<S>>>,
    /// The logs that the next checkpoint syncs. A deleted log must not keep its files open.
    logs: RefCell<Vec<Weak<dyn JournaledLog<S>>>>,
    is_open: Cell<bool>,
    has_writer: Cell<bool>,
    error: Cell<Option<io::Error>>,
    /// Each of these is also raised when the file closes.
    entry_added: Signal,
    frame_opened: Signal,
    half_filled: Signal,
}

impl<S: Sys> JournalFile<S> {
    /// Creates a file whose ring may grow to `bytes`, and starts its writer.
    pub(in crate::storage) async fn create(
        sys: &S,
        root: &Path,
        name: &str,
        bytes: u64,
        stages: &Rc<Stages>,
    ) -> io::Result<Rc<Self>> {
        sys.open(root.join(name), OpenMode::CreateNew).await?;
        let file = sys.open(root.join(name), OpenMode::Blocks).await.map_err(|error| match error.kind() {
            io::ErrorKind::InvalidInput => io::Error::other("the file system has no direct I/O"),
            _ => error,
        })?;
        let ring = Ring::new(sys.random(), bytes);
        let this = Rc::new(Self {
            sys: sys.clone(),
            file,
            stages: Rc::clone(stages),
            buffer: RefCell::new(sys.block_buffer(ring.buffer_bytes())),
            ring: RefCell::new(ring),
            pending: RefCell::default(),
            logs: RefCell::default(),
            is_open: Cell::new(true),
            has_writer: Cell::new(true),
            error: Cell::new(None),
            entry_added: Signal::default(),
            frame_opened: Signal::default(),
            half_filled: Signal::default(),
        });
        this.write_headers(Checkpoint::default()).await?;
        sys.sync_directory(root.to_owned()).await?;
        sys.spawn_as(Class::Light, "journal", Rc::clone(&this).run_writer());
        Ok(this)
    }

    pub(in crate::storage) fn is_open(&self) -> bool {
        self.is_open.get()
    }

    pub(in crate::storage) fn is_empty(&self) -> bool {
        self.ring.borrow().is_empty()
    }

    /// Adds an entry to the open frame. False if there is no room.
    pub(in crate::storage) fn add(
        &self,
        to: Destination<'_>,
        batches: &[StampedBatch],
        entry: PendingEntry<S>,
    ) -> bool {
        let slices = batches.iter().flat_map(StampedBatch::slices);
        if !self.is_open() || !self.ring.borrow_mut().add(self.buffer.borrow_mut().bytes_mut(), to, slices) {
            return false;
        }
        self.list(&entry.log);
        self.pending.borrow_mut().push(entry);
        self.entry_added.raise();
        true
    }

    fn list(&self, log: &Rc<dyn JournaledLog<S>>) {
        if !log.mark_listed() {
            self.logs.borrow_mut().push(Rc::downgrade(log));
        }
    }

    /// Waits until the next frame opens. Returns false at once if the file is closed or the open frame is empty,
    /// because waiting would free no space.
    pub(in crate::storage) async fn next_frame(&self) -> bool {
        let may_help = self.is_open() && !self.pending.borrow().is_empty();
        if may_help {
            self.frame_opened.next().await;
        }
        may_help
    }

    async fn run_writer(self: Rc<Self>) {
        let mut in_flight = Vec::new();
        if let Err(error) = self.write_frames(&mut in_flight).await {
            self.fail(error);
        }
        let unwritten = in_flight.into_iter().chain(self.pending.take());
        unwritten.filter(|entry| entry.log.writes_to(&self)).for_each(|entry| entry.log.entry_lost());
        self.has_writer.set(false);
        self.frame_opened.raise();
    }

    /// No frame follows one that has failed, because a replay would take the gap for damage.
    async fn write_frames(&self, in_flight: &mut Vec<PendingEntry<S>>) -> io::Result<()> {
        let mut spare = self.sys.block_buffer(self.ring.borrow().buffer_bytes());
        while self.is_open() {
            if self.pending.borrow().is_empty() {
                self.entry_added.next().await;
                continue;
            }
            let begun = self.sys.recent();
            let mut buffer = self.buffer.replace(spare);
            let frame = self.ring.borrow_mut().seal(buffer.bytes_mut());
            std::mem::swap(in_flight, &mut self.pending.borrow_mut());
            self.frame_opened.raise();
            if self.ring.borrow().is_half_full() {
                self.half_filled.raise();
            }
            if !frame.zeros.is_empty() {
                let blocks = zeros(frame.zeros.end.0 - frame.zeros.start.0);
                self.sys.write_blocks(&self.file, frame.zeros.start, blocks).await?;
            }
            let (written, buffer) = self.sys.write_buffer(&self.file, frame.position, buffer, frame.bytes).await;
            written?;
            spare = buffer;
            self.stages.add(Stage::Sync, begun, self.sys.recent());
            for (number, entry) in in_flight.drain(..).enumerate() {
                if number > 0 && number.is_multiple_of(COMPLETIONS_AT_ONCE) {
                    self.sys.pace().await;
                }
                entry.log.entry_written(entry.end);
            }
        }
        Ok(())
    }

    /// Resolves when the ring is half full, or the file is closed.
    pub(super) async fn checkpoint_due(&self) {
        while self.is_open() && (self.is_empty() || !self.ring.borrow().is_half_full()) {
            self.half_filled.next().await;
        }
    }

    /// Resolves when the file is closed.
    pub(super) async fn closed(&self) {
        while self.is_open() {
            self.half_filled.next().await;
        }
    }

    /// Frees all frames so far. False if a log could not be synced: the journal has the only copy of its records.
    pub(super) async fn checkpoint(&self) -> bool {
        let checkpoint = self.ring.borrow().checkpoint();
        if !self.sync_logs().await {
            return false;
        }
        match self.write_headers(checkpoint).await {
            Ok(()) => self.ring.borrow_mut().free(checkpoint),
            Err(error) => self.fail(error),
        }
        true
    }

    /// Syncs the segments of all entries so far. Logs that fail stay on the list.
    pub(super) async fn sync_logs(&self) -> bool {
        let are_synced = Cell::new(true);
        let sync = async |log: Weak<dyn JournaledLog<S>>| {
            self.sys.pace_small_step().await;
            let Some(log) = log.upgrade().filter(|log| log.writes_to(self)) else { return };
            if !Rc::clone(&log).sync_for_checkpoint().await && log.writes_to(self) {
                are_synced.set(false);
                self.list(&log);
            }
        };
        for_each_at_most(JOURNAL_SYNCS_AT_ONCE_MAX, self.logs.take(), &sync).await;
        are_synced.get()
    }

    pub(super) fn has_fenced_log(&self) -> bool {
        self.logs.borrow().iter().filter_map(Weak::upgrade).any(|log| log.state() == State::Fenced)
    }

    /// Writes the copies of the header one after the other, so that a loss of power tears at most one.
    async fn write_headers(&self, checkpoint: Checkpoint) -> io::Result<()> {
        for position in HEADER_POSITIONS {
            let header = self.ring.borrow().header(checkpoint);
            self.sys.write_blocks(&self.file, position, header).await?;
        }
        Ok(())
    }

    pub(super) fn fail(&self, error: io::Error) {
        self.error.set(Some(error));
        self.refuse_entries();
    }

    pub(super) fn refuse_entries(&self) {
        self.is_open.set(false);
        [&self.entry_added, &self.frame_opened, &self.half_filled].into_iter().for_each(Signal::raise);
    }

    /// Waits for the last write, and returns the error if the file has failed.
    pub(in crate::storage) async fn close(&self) -> io::Result<()> {
        self.refuse_entries();
        while self.has_writer.get() {
            self.frame_opened.next().await;
        }
        self.error.take().map_or(Ok(()), Err)
    }
}
