//! Appends of strict topics that bypass the page cache (O_DIRECT). They are on the device when their write is done
//! (`corelane.append.engine`).
//!
//! | step | the batch is in | after kill -9 | after loss of power | seen by readers |
//! | --- | --- | --- | --- | --- |
//! | zeros are written ahead | – | zeros behind the log's end, truncated at the next start | the same | no |
//! | admitted | the block that is being filled | gone, not acknowledged | gone, not acknowledged | no |
//! | being written | the device's queue | there, or truncated at a torn batch | the same | no |
//! | written | the device | there | there | no |
//! | acknowledged | the device | there | there | yes |
//!
//! The device writes whole blocks, so each append writes the last block of the log again. Its old bytes stay the same,
//! so they survive a torn write ([`BlockTail`]).
//!
//! A write is fast only into blocks that exist and that the file system no longer counts as unwritten. So zeros are
//! written ahead of the log, which makes the file longer than the log. They are truncated when the segment ends, when
//! the topic is no longer strict, and before a clean stop is recorded. After a crash, the next start truncates them
//! like a torn batch. A write of the killed process may still be in flight then. The file system completes it before
//! the truncation, and a file with such a write always has zeros to truncate.
//!
//! Order: one task appends, and waits for each write. Another task writes zeros, behind the blocks that the appends
//! use. Anything else that truncates the file or writes to it waits for that task first.
//!
//! The page cache has nothing of these writes. Readers find them in the tail cache, or on the device.

use std::cell::{Cell, RefCell};
use std::io;
use std::rc::Rc;

use bytes::Bytes;
use corelane_core::base::FilePosition;
use corelane_core::limits::{ZEROED_AHEAD_BYTES_MAX, ZEROED_AHEAD_BYTES_MIN, ZEROED_BYTES};
use corelane_core::log::SegmentFileKind;
use corelane_core::log::blocks::{BlockTail, block_end, block_start, zeros};

use crate::error_hints::lacks_space;
use crate::storage::disk::path_of;
use crate::storage::local::locks::Writer;
use crate::sys::{Class, OpenMode, Sys};
use crate::task_sync::Signal;

/// Whether a log may use direct I/O, and the active segment's file while it does.
pub(in crate::storage) struct DirectIo<S: Sys> {
    is_allowed: Cell<bool>,
    file: RefCell<Option<Rc<DirectFile<S>>>>,
}

impl<S: Sys> DirectIo<S> {
    pub(in crate::storage::local) fn new(is_allowed: bool) -> Self {
        Self { is_allowed: Cell::new(is_allowed), file: RefCell::default() }
    }

    pub(super) fn is_open(&self) -> bool {
        self.file.borrow().is_some()
    }

    /// Closes the file once nothing writes to it. Returns true if a file was open.
    pub(in crate::storage::local) async fn close(&self) -> bool {
        let Some(file) = self.file.take() else { return false };
        while file.is_zeroing.get() {
            file.zeroed.next().await;
        }
        true
    }
}

/// A direct write that failed.
pub(in crate::storage) enum DirectWriteError {
    /// The failure came before the write, so the log is unchanged.
    Before(io::Error),
    /// Any part of the log's last block may have been overwritten.
    Within(io::Error),
}

impl<S: Sys> Writer<S> {
    /// Whether appends use direct I/O now.
    pub(super) fn uses_direct_io(&self) -> bool {
        self.direct_io.is_allowed.get() && self.machine.borrow().settings().flush_messages == 1
    }

    /// Writes slices at the log's end by direct I/O. Returns false if they need a buffered write instead.
    pub(super) async fn write_direct(
        &self,
        position: FilePosition,
        slices: &[Bytes],
    ) -> Result<bool, DirectWriteError> {
        let open = self.direct_io.file.borrow().clone();
        let is_first = open.is_none();
        let file = match open {
            Some(file) => file,
            None => match self.open_direct(position).await.map_err(DirectWriteError::Before)? {
                Some(file) => file,
                None => return Ok(false),
            },
        };
        let segment_bytes = self.machine.borrow().settings().roll.segment_bytes;
        let Err(failure) = file.append(position, slices, segment_bytes).await else { return Ok(true) };
        match &failure {
            // Linux refuses a misaligned write before it changes anything.
            DirectWriteError::Before(error) | DirectWriteError::Within(error)
                if is_first && error.kind() == io::ErrorKind::InvalidInput =>
            {
                self.give_up_direct_io(error);
            }
            // XFS takes back the preallocation of busy files only for a buffered write.
            DirectWriteError::Before(error) if lacks_space(error) => {
                if self.sys.disk_is_full(self.files.directory().clone()).await {
                    return Err(failure);
                }
            }
            _ => return Err(failure),
        }
        self.leave_direct_io(false).await.map_err(DirectWriteError::Before)?;
        Ok(false)
    }

    fn give_up_direct_io(&self, error: &io::Error) {
        tracing::warn!(partition = %self.name, %error, "O_DIRECT does not work here; using buffered writes");
        self.direct_io.is_allowed.set(false);
    }

    /// Opens the active segment, which ends at `end`. Returns `None`, and the log does not try again, if the file
    /// system has no direct I/O.
    async fn open_direct(&self, end: FilePosition) -> io::Result<Option<Rc<DirectFile<S>>>> {
        let base = self.machine.borrow().active().base;
        let path = path_of(self.files.directory(), base, SegmentFileKind::Log);
        let file = match self.files.open(path, OpenMode::Blocks).await {
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => {
                self.give_up_direct_io(&error);
                return Ok(None);
            }
            file => file?,
        };
        let start = block_start(end);
        let tail_bytes = usize::try_from(end.0 - start.0).map_err(io::Error::other)?;
        let tail = self.sys.read_at(&self.files.active_log(), start, tail_bytes).await?;
        let tail = BlockTail::new(end, &tail).ok_or(io::ErrorKind::UnexpectedEof)?;
        let file = Rc::new(DirectFile {
            sys: self.sys.clone(),
            file,
            tail: RefCell::new(tail),
            ready: Cell::new(start),
            is_zeroing: Cell::new(false),
            error: RefCell::default(),
            zeroed: Signal::default(),
        });
        *self.direct_io.file.borrow_mut() = Some(Rc::clone(&file));
        Ok(Some(file))
    }

    /// Returns to buffered writes and truncates the zeros. With `is_durable`, the truncation is also synced.
    pub(in crate::storage::local) async fn leave_direct_io(&self, is_durable: bool) -> io::Result<()> {
        if !self.direct_io.close().await {
            return Ok(());
        }
        let log = self.files.active_log();
        let bytes = self.machine.borrow().written_bytes();
        self.sys.truncate(&log, bytes).await?;
        if is_durable { self.sys.sync_data(&log).await } else { Ok(()) }
    }
}

/// The active segment's file, open for direct I/O.
struct DirectFile<S: Sys> {
    sys: S,
    file: S::File,
    tail: RefCell<BlockTail>,
    /// Below this position the file's blocks are on the device, with the log's bytes or with zeros.
    ready: Cell<FilePosition>,
    /// A task writes zeros.
    is_zeroing: Cell<bool>,
    /// The error that ended the last task that wrote zeros.
    error: RefCell<Option<io::Error>>,
    /// Raised when a task that writes zeros has ended.
    zeroed: Signal,
}

impl<S: Sys> DirectFile<S> {
    /// Writes slices at `position`, the end of the log.
    async fn append(
        self: &Rc<Self>,
        position: FilePosition,
        slices: &[Bytes],
        segment_bytes: u64,
    ) -> Result<(), DirectWriteError> {
        let bytes: usize = slices.iter().map(Bytes::len).sum();
        let needed = block_end(position.plus(bytes as u64));
        self.make_ready(needed, segment_bytes).await.map_err(DirectWriteError::Before)?;
        let (at, blocks) = {
            let mut tail = self.tail.borrow_mut();
            assert_eq!(tail.end(), position, "nothing else has written to the log");
            tail.append(slices)
        };
        self.sys.write_blocks(&self.file, at, blocks).await.map_err(DirectWriteError::Within)?;
        let end = self.tail.borrow().end();
        if self.ready.get().0 - end.0 < ahead_bytes(end) / 2 {
            self.zero_ahead(self.ready.get(), segment_bytes);
        }
        Ok(())
    }

    /// Waits until the blocks up to `end` are on the device.
    async fn make_ready(self: &Rc<Self>, end: FilePosition, segment_bytes: u64) -> io::Result<()> {
        while self.ready.get() < end {
            // Order: a task that need not wait ends before `zero_ahead` returns, so its signal is subscribed to first.
            let zeroed = self.zeroed.next();
            self.zero_ahead(end, segment_bytes);
            zeroed.await;
            let error = self.error.take();
            if self.ready.get() < end
                && let Some(error) = error
            {
                return Err(error);
            }
        }
        Ok(())
    }

    /// Starts a task that writes zeros after the ready blocks, at least up to `needed`.
    fn zero_ahead(self: &Rc<Self>, needed: FilePosition, segment_bytes: u64) {
        let log_end = self.tail.borrow().end();
        let wanted = block_end(log_end.plus(ahead_bytes(log_end)).min(FilePosition(segment_bytes)));
        let end = wanted.max(needed);
        if end <= self.ready.get() || self.is_zeroing.replace(true) {
            return;
        }
        self.error.take();
        let this = Rc::clone(self);
        self.sys.spawn_as(Class::Light, "zeros ahead", async move {
            // The first block keeps the log's bytes.
            let mut at = block_end(this.tail.borrow().end()).max(this.ready.get());
            this.ready.set(at);
            while at < end {
                // Write the needed part first: an append waits for it, and a nearly full disk may have no space for
                // more.
                let next = if at < needed { needed } else { end };
                let bytes = (next.0 - at.0).min(ZEROED_BYTES);
                if let Err(error) = this.sys.write_blocks(&this.file, at, zeros(bytes)).await {
                    *this.error.borrow_mut() = Some(error);
                    break;
                }
                at = at.plus(bytes);
                this.ready.set(at);
            }
            this.is_zeroing.set(false);
            this.zeroed.raise();
        });
    }
}

/// How many zeros a segment of that length should have ahead.
fn ahead_bytes(end: FilePosition) -> u64 {
    end.0.clamp(ZEROED_AHEAD_BYTES_MIN, ZEROED_AHEAD_BYTES_MAX)
}
