//! Disk space that a log reserves behind its end, so that it can still be written to when the disk is full.
//!
//! The metadata log reserves space: deleting a topic frees space, but only once the deletion is written there.
//!
//! | step | in memory | in the page cache | on the device | visible to |
//! | --- | --- | --- | --- | --- |
//! | space is reserved | the end of it | – | blocks behind the end of the file, which keeps its length | nobody |
//! | a batch is written there | as with any append | the batch | any part of it | nobody before the sync |
//! | btrfs has no block for a copy of the last one | the batch, not written yet | any part of it | earlier batches, and any part of it | nobody |
//! | the reserve file shrinks, and the same write is repeated | as with any append | the batch | the same | nobody before the sync |
//! | the segment ends, or the log is closed or reopened | nothing is reserved | – | the blocks are released | nobody |
//!
//! After a crash the blocks may stay reserved. A start looks at the length of the file, which does not count them.

use std::cell::Cell;
use std::io;

use corelane_core::base::FilePosition;
use corelane_core::record::StampedBatch;

use crate::storage::local::LocalLog;
use crate::storage::local::locks::Writer;
use crate::storage::state::State;
use crate::sys::Sys;

/// Space is reserved in multiples of this, the block size of common file systems.
const SPACE_STEP_BYTES: u64 = 4096;

/// The end of the space that is reserved in the active segment's file; 0 if there is none.
#[derive(Default)]
pub(in crate::storage) struct ReservedSpace(Cell<FilePosition>);

impl ReservedSpace {
    pub(super) fn includes(&self, position: FilePosition) -> bool {
        position < self.0.get()
    }

    /// Notes that the file is truncated, which releases the space. Returns how many bytes of it lay behind `log_end`.
    pub(in crate::storage::local) fn release(&self, log_end: u64) -> u64 {
        self.0.replace(FilePosition(0)).0.saturating_sub(log_end)
    }
}

impl<S: Sys> LocalLog<S> {
    /// Reserves space for `bytes` behind the end of the active segment. Succeeds without effect on a file system that
    /// cannot reserve.
    ///
    /// # Errors
    /// The disk has too little free space. Earlier reservations stay.
    pub(crate) async fn reserve_ahead(&self, bytes: u64) -> io::Result<()> {
        let end = FilePosition(self.machine.borrow().written_bytes());
        let wanted = FilePosition((end.0 + bytes).next_multiple_of(SPACE_STEP_BYTES));
        let reserved = self.reserved_space.0.get();
        if reserved >= wanted || self.state.get() != State::Serving {
            return Ok(());
        }
        let from = reserved.max(end);
        self.sys.reserve(&self.files.active_log(), from, wanted.0 - from.0).await?;
        if self.state.get() == State::Serving {
            self.reserved_space.0.set(wanted);
        }
        Ok(())
    }
}

impl<S: Sys> Writer<S> {
    /// Writes batches into reserved space. With copy-on-write that still needs a free block, because the last one of
    /// the log changes.
    pub(super) async fn write_reserved(&self, position: FilePosition, batches: &[StampedBatch]) -> io::Result<()> {
        let log = self.files.active_log();
        let slices = || batches.iter().flat_map(StampedBatch::to_bytes).collect();
        self.files.reserve().write(|| self.sys.write_at(&log, position, slices())).await
    }

    /// Releases the space of the active segment, because it ends. Returns how much that was.
    pub(in crate::storage::local) async fn release_reserved(&self) -> io::Result<u64> {
        let end = self.machine.borrow().written_bytes();
        let reserved = self.reserved_space.release(end);
        if reserved > 0 {
            self.sys.truncate(&self.files.active_log(), end).await?;
        }
        Ok(reserved)
    }
}
