//! Keeps the records that a follower cuts, if they may have been acknowledged. They may be the last copy.
//!
//! | step | on the device | a crash here leaves |
//! | --- | --- | --- |
//! | the batches are copied into a [`CutFile`] | the whole log, and any part of the copy | the log; the next cut copies again |
//! | the copy and its name are synced | both | the same |
//! | the log is [truncated](super::truncation) | the copy | the copy |
//!
//! The broker never reads the copy. A copy that fails does not prevent the cut.

use std::cell::Cell;
use std::io;
use std::path::Path;

use bytes::Bytes;
use corelane_core::base::{FilePosition, Offset};
use corelane_core::limits::{CUT_FILE_BYTES_MAX, CUT_PIECE_BYTES};
use corelane_core::log::cut_file::{CutFile, room_bytes};
use corelane_core::log::{PreviousRun, SegmentFileKind};
use corelane_core::partition::{Extent, Partition};
use corelane_core::record::{Batch, BatchError, Batches};

use crate::storage::disk::remove_all;
use crate::storage::log::{PartitionLog, State};
use crate::sys::{OpenMode, Sys};

pub(in crate::storage) struct CutRecords {
    /// Records below may have been acknowledged, whatever the high watermark says.
    doubtful_below: Cell<Offset>,
    may_have_files: Cell<bool>,
}

impl CutRecords {
    pub(in crate::storage) fn new(previous: PreviousRun, log: &Partition) -> Self {
        // An unclean stop leaves the high watermark of an old checkpoint.
        let is_doubtful = previous != PreviousRun::Stopped && log.log_end() > log.local_start();
        let doubtful_below = Offset(if is_doubtful { i64::MAX } else { 0 });
        Self { doubtful_below: Cell::new(doubtful_below), may_have_files: Cell::new(true) }
    }
}

/// The part of a cut that is in its file.
struct Copied {
    bytes: u64,
    end: Offset,
}

impl<S: Sys> PartitionLog<S> {
    /// Whether a cut at `offset` removes records that may have been acknowledged.
    pub(in crate::storage) fn cuts_acknowledged(&self, offset: Offset) -> bool {
        let machine = self.machine.borrow();
        let end = machine.high_watermark().max(self.cut_records.doubtful_below.get());
        offset.max(machine.local_start()) < end.min(machine.log_end())
    }

    /// Copies the records from `offset` on, and warns. The caller has the log to itself.
    ///
    /// # Errors
    /// The directory could not be synced, which fences the log.
    pub(in crate::storage) async fn keep_cut_records(&self, offset: Offset) -> io::Result<()> {
        let from = offset.max(self.machine.borrow().local_start());
        let end = self.machine.borrow().log_end();
        let path = self.files.directory().join(CutFile { cut_at: self.sys.wall(), from }.name());
        match self.write_cut_file(&path, from).await {
            Ok(kept_end) => {
                self.writer.sync_directory().await.inspect_err(|error| self.fence("sync", error))?;
                tracing::warn!(partition = %self.name, %from, %end, %kept_end, file = %path.display(),
                    "records that may have been acknowledged are truncated, because the leader lacks them; read them with `corelane log dump --print-data-log FILE`");
            }
            Err(error) => {
                let _expires_otherwise = self.sys.remove_file(path).await;
                tracing::warn!(partition = %self.name, %from, %end, %error,
                    "records that may have been acknowledged are truncated, because the leader lacks them; they could not be kept, but another replica may have them");
            }
        }
        // The leader may ask for further cuts, one for each epoch.
        self.cut_records.doubtful_below.update(|below| below.min(offset));
        self.cut_records.may_have_files.set(true);
        self.expire_cut_files().await;
        Ok(())
    }

    /// Returns the offset after the last record that the file has.
    async fn write_cut_file(&self, path: &Path, from: Offset) -> io::Result<Offset> {
        let file = self.files.open(path.to_owned(), OpenMode::Create).await?;
        let segments = self.machine.borrow().segments().to_vec();
        let first = segments.iter().rposition(|segment| segment.base <= from).unwrap_or(0);
        let mut copied = Copied { bytes: 0, end: from };
        for (index, segment) in segments.iter().enumerate().skip(first) {
            let extent =
                Extent { segment: segment.base, visible_bytes: segment.bytes, active: index + 1 == segments.len() };
            match self.copy_cut_segment(extent, &file, &mut copied).await {
                Ok(()) => {}
                Err(error) if copied.bytes == 0 => return Err(error),
                Err(error) => {
                    tracing::warn!(partition = %self.name, %error, "only the oldest records of a truncation are kept");
                    self.sys.truncate(&file, copied.bytes).await?;
                    break;
                }
            }
        }
        self.sys.sync_data(&file).await?;
        Ok(copied.end)
    }

    async fn copy_cut_segment(&self, extent: Extent, target: &S::File, copied: &mut Copied) -> io::Result<()> {
        let source = self.files.segment_file(extent.segment, SegmentFileKind::Log).await?;
        let Some(first) = self.find_batch(&source, extent, copied.end.max(extent.segment)).await? else {
            return Ok(());
        };
        let mut position = first.position;
        while position.0 < extent.visible_bytes {
            // Other partitions are cut at the same time, so each piece asks anew.
            let room = self.room_for_cuts().await?.unwrap_or(0).min(CUT_FILE_BYTES_MAX - copied.bytes);
            let (batches, end) =
                self.read_whole_batches(&source, position, room.min(extent.visible_bytes - position.0)).await?;
            let bytes = batches.len() as u64;
            self.sys.write_at(target, FilePosition(copied.bytes), vec![batches]).await?;
            *copied = Copied { bytes: copied.bytes + bytes, end };
            position = position.plus(bytes);
        }
        Ok(())
    }

    /// Reads at least one batch. Also returns the offset after the last.
    async fn read_whole_batches(
        &self,
        file: &S::File,
        position: FilePosition,
        bytes_max: u64,
    ) -> io::Result<(Bytes, Offset)> {
        let bytes_max = usize::try_from(bytes_max).unwrap_or(usize::MAX);
        let mut piece = self.sys.read_at(file, position, CUT_PIECE_BYTES.min(bytes_max)).await?;
        if let Err(BatchError::Incomplete { needed, .. }) = Batch::split_stored(&mut piece.clone()) {
            if needed > bytes_max {
                return Err(io::Error::other("there is no room for the next batch"));
            }
            piece = self.sys.read_at(file, position, needed).await?;
        }
        let batches = || Batches::stored(piece.clone()).map_while(Result::ok);
        let last = batches().last().ok_or_else(|| io::Error::other("the next batch is corrupt"))?;
        let bytes: usize = batches().map(|batch| batch.bytes().len()).sum();
        Ok((piece.slice(..bytes), last.header().last_offset().plus(1)))
    }

    async fn room_for_cuts(&self) -> io::Result<Option<u64>> {
        let space = self.sys.disk_space(self.files.directory().clone()).await?;
        Ok(room_bytes(space.total_bytes, space.usable_bytes))
    }

    /// Removes the cut files that exceed their bounds, and all of them if the disk is short of space.
    pub(crate) async fn expire_cut_files(&self) {
        if matches!(self.state.get(), State::Fenced | State::Closed) || !self.cut_records.may_have_files.take() {
            return;
        }
        let found_any = self.remove_expired_cut_files().await.unwrap_or_else(|error| {
            tracing::debug!(partition = %self.name, %error, "truncated records could not be removed; tried again");
            true
        });
        self.cut_records.may_have_files.update(|has_new| has_new || found_any);
    }

    /// Returns whether there were any files.
    async fn remove_expired_cut_files(&self) -> io::Result<bool> {
        let entries = self.sys.list(self.files.directory().clone()).await?;
        let files: Vec<CutFile> = entries.iter().filter_map(|entry| CutFile::parse(&entry.name)).collect();
        for file in &files {
            if file.is_expired(&files, self.sys.wall()) || self.room_for_cuts().await?.is_none() {
                remove_all(&self.sys, [self.files.directory().join(file.name())]).await?;
                tracing::info!(partition = %self.name, file = file.name(), "truncated records removed");
            }
        }
        Ok(!files.is_empty())
    }
}
