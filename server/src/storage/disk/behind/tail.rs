//! The end of a log's active segment that its file lacks, and the task that writes it.
//!
//! Only that task touches the file, one operation at a time and always at its end. These positions never fall, and stay
//! in this order:
//!
//! | position | the bytes below it |
//! | --- | --- |
//! | stored | are in the file |
//! | journaled | are in the file or in written frames, so they survive `kill -9`. Only those are written. |
//! | end | are in the file or in chunks |
//! | reserved | have disk space |

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::io;
use std::path::PathBuf;
use std::rc::Rc;

use bytes::Bytes;
use corelane_core::base::{FilePosition, Monotonic, Offset};
use corelane_core::limits::{
    DIRECT_WRITE_BYTES_MAX, JOURNAL_CHECKPOINT_MS_MAX, ROUND_MS_MAX, TAIL_AGE_MS_MAX, TAIL_RESERVED_BYTES_MAX,
    TAIL_RESERVED_PARTS,
};
use corelane_core::log::journal::{Checkpoint, Destination};
use corelane_core::record::StampedBatch;

use super::buffered::ChunkPlace;
use super::journal::TailJournal;
use super::member::Member;
use crate::storage::disk::failed_sync::is_device_error;
use crate::sys::{Chunk, Class, OpenMode, Sys};
use crate::task_sync::Signal;

pub(in crate::storage) struct SegmentTail<S: Sys> {
    pub(super) member: Rc<Member<S>>,
    segment: Offset,
    /// The segment's file, for writes through the page cache.
    log: S::File,
    chunks: RefCell<VecDeque<TailChunk>>,

    stored: Cell<FilePosition>,
    journaled: Cell<FilePosition>,
    end: Cell<FilePosition>,
    reserved: Cell<FilePosition>,
    /// The bytes below it are written without waiting for more.
    due: Cell<FilePosition>,
    /// The task reserves space up to here.
    wanted_space: Cell<FilePosition>,
    /// Pins before it hold up the ring.
    old_pins: Cell<Checkpoint>,
    appended_at: Cell<Monotonic>,
    /// The stored bytes from here on may be only in the page cache, and their writeback was not started.
    dirty_from: Cell<FilePosition>,

    stage: Cell<Stage>,
    work_added: Signal,
    /// Raised when bytes were stored, and when the task ends.
    progress: Signal,
}

/// A chunk with bytes that the file lacks. It ends at a multiple of the chunk size, so only a tail's first is short.
struct TailChunk {
    start: FilePosition,
    chunk: Chunk,
    /// The frame and the time of its first byte that is not stored, or earlier ones.
    pin: Checkpoint,
    pinned_at: Monotonic,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Open,
    /// It takes no append, and writes everything out.
    Ending,
    Ended,
    /// The file lacks acknowledged records, so the chunks and frames stay.
    Failed(io::ErrorKind),
}

/// The disk space that a log expects to need.
#[derive(Clone, Copy)]
pub(in crate::storage) struct Growth {
    pub(in crate::storage) round_bytes: u64,
    pub(in crate::storage) segment_bytes: u64,
}

impl<S: Sys> SegmentTail<S> {
    pub(super) fn new(member: Rc<Member<S>>, segment: Offset, log: S::File, end: FilePosition) -> Rc<Self> {
        Rc::new(Self {
            appended_at: Cell::new(member.journal.sys.recent()),
            member,
            segment,
            log,
            chunks: RefCell::default(),
            stored: Cell::new(end),
            journaled: Cell::new(end),
            end: Cell::new(end),
            reserved: Cell::new(end),
            due: Cell::new(end),
            wanted_space: Cell::new(end),
            old_pins: Cell::default(),
            dirty_from: Cell::new(FilePosition(0)),
            stage: Cell::new(Stage::Open),
            work_added: Signal::default(),
            progress: Signal::default(),
        })
    }

    fn journal(&self) -> &TailJournal<S> {
        &self.member.journal
    }

    fn chunk_bytes(&self) -> u64 {
        self.journal().options.size.chunk_bytes
    }

    /// Appends batches at `position`, so that they survive `kill -9`. Returns false, and appends nothing, if the tail
    /// is ending.
    ///
    /// # Errors
    /// The journal and the segment have both failed, and the log is fenced.
    pub(in crate::storage) async fn append(
        &self,
        position: FilePosition,
        batches: &[StampedBatch],
        bytes: usize,
        growth: Growth,
    ) -> io::Result<bool> {
        assert_eq!(position, self.end.get(), "nothing else has written to the log");
        let journal = self.journal();
        let Member { name, token, .. } = &*self.member;
        let to = Destination { folder: name, token: *token, segment: self.segment, position };
        let end = position.plus(bytes as u64);
        self.want_space(end, growth);
        let pin = loop {
            if self.stage.get() != Stage::Open {
                return Ok(false);
            }
            if self.reserved.get() < end {
                self.progress.next().await;
                continue;
            }
            match journal.make_room(to, bytes, bytes.div_ceil(self.chunk_bytes() as usize) + 1) {
                Some(pin) => break pin,
                None => journal.room_made.next().await,
            }
        };
        self.appended_at.set(journal.sys.recent());
        batches.iter().flat_map(StampedBatch::slices).for_each(|slice| self.copy(slice, pin));
        let is_journaled = journal.add(to, self.slices(position, end)).await;
        // A journal that has failed is closed, so these bytes then go through the page cache.
        self.journaled.set(end);
        if self.stage.get() != Stage::Open || self.next_write().is_some() {
            self.work_added.raise();
        }
        if !is_journaled {
            self.end().await?;
        }
        Ok(true)
    }

    /// Has the task reserve more space once half of it is used.
    fn want_space(&self, end: FilePosition, Growth { round_bytes, segment_bytes }: Growth) {
        let ahead_bytes =
            round_bytes.max(end.0 / TAIL_RESERVED_PARTS).clamp(2 * self.chunk_bytes(), TAIL_RESERVED_BYTES_MAX);
        let with = |bytes: u64| FilePosition((end.0 + bytes).min(segment_bytes)).max(end);
        if self.wanted_space.get() < with(ahead_bytes / 2) {
            self.wanted_space.set(with(ahead_bytes));
            self.work_added.raise();
        }
    }

    fn copy(&self, mut bytes: &[u8], pin: Checkpoint) {
        let chunks = &mut *self.chunks.borrow_mut();
        let pinned_at = self.appended_at.get();
        while !bytes.is_empty() {
            let start = self.end.get();
            let used = start.0 % self.chunk_bytes();
            if used == 0 || chunks.is_empty() {
                let chunk = self.journal().pool.borrow_mut().take();
                self.member.add_place(self.segment, ChunkPlace { start, chunk: chunk.downgrade() });
                chunks.push_back(TailChunk { start, chunk, pin, pinned_at });
            }
            let last = chunks.back_mut().expect("there is one now");
            if self.stored.get() == start {
                last.pin = pin;
                last.pinned_at = pinned_at;
            }
            let (part, rest) = bytes.split_at(bytes.len().min((self.chunk_bytes() - used) as usize));
            last.chunk.append(part);
            self.end.set(start.plus(part.len() as u64));
            bytes = rest;
        }
    }

    /// The bytes between two positions that are not stored.
    fn slices(&self, from: FilePosition, to: FilePosition) -> Vec<Bytes> {
        let chunks = self.chunks.borrow();
        let first = chunks.partition_point(|it| it.start <= from).saturating_sub(1);
        let slice = |TailChunk { start, chunk, .. }: &TailChunk| {
            chunk.slice(from.0.saturating_sub(start.0) as usize..chunk.len().min((to.0 - start.0) as usize))
        };
        chunks.range(first..).take_while(|it| it.start < to).map(slice).collect()
    }

    /// The oldest frame that a replay would need for this tail.
    pub(super) fn pin(&self) -> Option<Checkpoint> {
        self.chunks.borrow().front().filter(|_| self.stored.get() < self.end.get()).map(|first| first.pin)
    }

    /// Writes the bytes that are old, or whose frames lie before `old_pins`. A tail without appends ends.
    pub(super) fn tend(&self, old_pins: Checkpoint) {
        self.old_pins.set(old_pins);
        if self.journal().sys.recent() >= self.appended_at.get().plus_ms(ROUND_MS_MAX) {
            self.begin_end();
        } else if self.next_write().is_some() {
            self.work_added.raise();
        }
    }

    /// Waits until the file has all bytes that count as written now.
    ///
    /// # Errors
    /// The tail has failed, and the log is fenced.
    pub(in crate::storage) async fn store(&self) -> io::Result<()> {
        let due = self.journaled.get();
        self.due.set(due);
        self.work_added.raise();
        self.wait_until(|| self.stored.get() >= due).await
    }

    pub(super) fn begin_end(&self) {
        if self.stage.get() == Stage::Open {
            self.stage.set(Stage::Ending);
            [&self.work_added, &self.progress, &self.journal().room_made].into_iter().for_each(Signal::raise);
        }
    }

    /// Writes everything out, and leaves the file to the log.
    ///
    /// # Errors
    /// The tail has failed, and the log is fenced.
    pub(in crate::storage) async fn end(&self) -> io::Result<()> {
        self.begin_end();
        self.wait_until(|| self.stage.get() == Stage::Ended).await
    }

    async fn wait_until(&self, is_reached: impl Fn() -> bool) -> io::Result<()> {
        while !is_reached() {
            if let Stage::Failed(kind) = self.stage.get() {
                return Err(io::Error::new(kind, "the segment lacks records that only the tail journal has"));
            }
            self.progress.next().await;
        }
        Ok(())
    }

    pub(super) fn start(self: &Rc<Self>, path: PathBuf) {
        let this = Rc::clone(self);
        self.journal().sys.spawn_as(Class::Heavy, "write-behind", async move {
            match this.run(path).await {
                Ok(()) => {
                    this.stage.set(Stage::Ended);
                    this.member.tail.take();
                    this.journal().remove_tail(this.member.token);
                    this.chunks.take().into_iter().for_each(|it| this.journal().pool.borrow_mut().give_back(it.chunk));
                    this.journal().note_stored();
                }
                Err(error) => {
                    this.stage.set(Stage::Failed(error.kind()));
                    (this.member.on_failure)(&error);
                    this.journal().fail(error);
                    this.journal().room_made.raise();
                }
            }
            this.progress.raise();
        });
    }

    async fn run(&self, path: PathBuf) -> io::Result<()> {
        let sys = &self.journal().sys;
        let opened = sys.open(path, OpenMode::Direct).await;
        // Nothing is appended before the first reservation.
        let Ok(direct) = opened.map_err(|error| self.journal().fail(error)) else { return Ok(()) };
        let mut token_due = sys.recent();
        while self.stage.get() == Stage::Open || self.stored.get() < self.end.get() {
            let is_open = self.stage.get() == Stage::Open;
            if is_open && sys.recent() >= token_due {
                // Another program may take the token for a leftover, so it is created again and again.
                token_due = sys.recent().plus_ms(JOURNAL_CHECKPOINT_MS_MAX);
                self.member.create_files().await.unwrap_or_else(|error| self.journal().fail(error));
            } else if is_open && self.reserved.get() < self.wanted_space.get() {
                self.reserve(&direct).await;
            } else if let Some(to) = self.next_write() {
                self.write(&direct, to).await?;
            } else {
                self.work_added.next().await;
            }
        }
        if let Err(error) = sys.truncate(&direct, self.end.get().0).await {
            tracing::warn!(partition = %self.member.name, %error, "reserved disk space could not be released");
            // XFS reports a failed writeback here.
            if is_device_error(&error) {
                sys.sync_data(&direct).await?;
            }
        }
        Ok(())
    }

    async fn reserve(&self, direct: &S::File) {
        let from = self.reserved.get();
        let to = self.wanted_space.get();
        match self.journal().sys.reserve(direct, from, to.0 - from.0).await {
            Ok(()) => self.reserved.set(to),
            Err(error) => self.journal().fail(error),
        }
        self.progress.raise();
    }

    /// The end of the next write, if one is due. It has either whole chunks, or a part of one.
    fn next_write(&self) -> Option<FilePosition> {
        let stored = self.stored.get().0;
        let available = self.journaled.get().0;
        let chunk_bytes = self.chunk_bytes();
        let chunks = self.chunks.borrow();
        let first = chunks.front().filter(|_| stored < available)?;
        let is_due = self.stage.get() != Stage::Open
            || stored < self.due.get().0
            || available - stored >= self.journal().write_bytes()
            || first.pin < self.old_pins.get()
            || self.journal().sys.recent() >= first.pinned_at.plus_ms(TAIL_AGE_MS_MAX);
        let whole_bytes = (available - stored).min(DIRECT_WRITE_BYTES_MAX) / chunk_bytes * chunk_bytes;
        let has_whole_chunks = stored.is_multiple_of(chunk_bytes) && whole_bytes > 0;
        let end = if has_whole_chunks { stored + whole_bytes } else { (stored + 1).next_multiple_of(chunk_bytes) };
        is_due.then_some(FilePosition(end.min(available)))
    }

    /// Writes the bytes up to `to`, or a part of them.
    async fn write(&self, direct: &S::File, to: FilePosition) -> io::Result<()> {
        let journal = self.journal();
        let from = self.stored.get();
        let is_whole = from.0.is_multiple_of(self.chunk_bytes()) && to.0.is_multiple_of(self.chunk_bytes());
        let stored = if is_whole && journal.is_open() {
            self.start_writeback();
            let stored = from.plus(self.write_direct(direct, to).await);
            self.dirty_from.set(stored);
            stored
        } else {
            journal.sys.write_at(&self.log, from, self.slices(from, to)).await.map(|()| to)?
        };
        self.stored.set(stored);
        let is_stored = |it: &mut TailChunk| (it.start.0 + 1).next_multiple_of(self.chunk_bytes()) <= stored.0;
        while let Some(TailChunk { chunk, .. }) = self.chunks.borrow_mut().pop_front_if(is_stored) {
            journal.pool.borrow_mut().give_back(chunk);
        }
        self.progress.raise();
        journal.note_stored();
        Ok(())
    }

    /// Dirty pages before a direct write are a hole on the device, and a loss of power takes all records behind it.
    fn start_writeback(&self) {
        let sys = &self.journal().sys;
        let from = self.dirty_from.get();
        if from < self.stored.get() {
            let started = sys.writeback(&self.log, from, self.stored.get().0 - from.0);
            // A device error shows at the next sync, which decides.
            sys.spawn("writeback", async move { drop(started.await) });
        }
    }

    /// Returns the number of bytes that were written. After a failure the journal is closed, so that the page cache
    /// gets them next.
    async fn write_direct(&self, direct: &S::File, to: FilePosition) -> u64 {
        let journal = self.journal();
        let _permit = journal.permit_direct_write().await;
        if !journal.is_open() {
            return 0;
        }
        let from = self.stored.get();
        // More chunks may have filled during the wait.
        let to = self.next_write().unwrap_or(to);
        journal.load.borrow_mut().begin_write(journal.sys.now());
        let written = journal.sys.write_direct(direct, from, self.slices(from, to)).await;
        let bytes = written.map_err(|error| journal.fail(error)).unwrap_or(0) as u64;
        journal.load.borrow_mut().end_write(bytes, journal.sys.now());
        journal.options.counters.direct_bytes.update(|sum| sum + bytes);
        bytes
    }
}
