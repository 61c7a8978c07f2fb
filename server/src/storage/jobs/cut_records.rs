//! Keeps the records that a follower cuts, if they may have been acknowledged. They may be the last copy.
//!
//! | step | on the device | a crash here leaves |
//! | --- | --- | --- |
//! | the batches are copied into a [`CutFile`] | the whole log, and any part of the copy | the log; the next cut copies again |
//! | the copy and its name are synced | both | the same |
//! | the log is [truncated](super::truncation) | the copy | the copy |
//!
//! The broker never reads the copy. A copy that fails does not prevent the cut.

use std::io;
use std::path::Path;

use bytes::Bytes;
use corelane_core::base::{FilePosition, Offset};
use corelane_core::limits::{CUT_FILE_BYTES_MAX, CUT_PIECE_BYTES};
use corelane_core::log::cut_file::{CutFile, room_bytes};
use corelane_core::partition::Extent;
use corelane_core::record::{Batch, BatchError, Batches};

use crate::storage::disk::remove_all;
use crate::storage::local::ReadHandle;
use crate::storage::log::{Exclusive, PartitionLog};
use crate::storage::state::State;
use crate::sys::{OpenMode, Sys};

/// Whether a cut at `offset` removes records that may have been acknowledged.
pub(super) fn cuts_acknowledged<S: Sys>(log: &PartitionLog<S>, offset: Offset) -> bool {
    let machine = log.machine();
    let end = machine.high_watermark().max(log.jobs.cut_records.doubtful_below.get());
    offset.max(machine.local_start()) < end.min(machine.log_end())
}

/// Copies the records from `offset` on, and warns.
///
/// # Errors
/// The directory could not be synced, which fences the log.
pub(super) async fn keep_cut_records<S: Sys>(log: &Exclusive<S>, offset: Offset) -> io::Result<()> {
    let from = offset.max(log.machine().local_start());
    let end = log.machine().log_end();
    let path = log.local.files.directory().join(CutFile { cut_at: log.sys.wall(), from }.name());
    match write_cut_file(log, &path, from).await {
        Ok(kept_end) => {
            log.local.sync_directory_or_fence().await?;
            tracing::warn!(partition = %log.name, %from, %end, %kept_end, file = %path.display(),
                "records that may have been acknowledged are truncated, because the leader lacks them; read them with `corelane log dump --print-data-log FILE`");
        }
        Err(error) => {
            let _expires_otherwise = log.sys.remove_file(path).await;
            tracing::warn!(partition = %log.name, %from, %end, %error,
                "records that may have been acknowledged are truncated, because the leader lacks them; they could not be kept, but another replica may have them");
        }
    }
    // The leader may ask for further cuts, one for each epoch.
    log.jobs.cut_records.doubtful_below.update(|below| below.min(offset));
    log.jobs.cut_records.may_have_files.set(true);
    expire(log).await;
    Ok(())
}

/// Removes the cut files that exceed their bounds, and all of them if the disk is short of space.
pub(crate) async fn expire<S: Sys>(log: &PartitionLog<S>) {
    if matches!(log.state(), State::Fenced | State::Closed) || !log.jobs.cut_records.may_have_files.take() {
        return;
    }
    let found_any = remove_expired_cut_files(log).await.unwrap_or_else(|error| {
        tracing::debug!(partition = %log.name, %error, "truncated records could not be removed; tried again");
        true
    });
    log.jobs.cut_records.may_have_files.update(|has_new| has_new || found_any);
}

/// The truncated records that have been written to the file so far.
struct Copied {
    bytes: u64,
    end: Offset,
}

/// Copies the records from `from` on into a new file. Returns the offset after the last one that was copied.
async fn write_cut_file<S: Sys>(log: &Exclusive<S>, path: &Path, from: Offset) -> io::Result<Offset> {
    let file = log.local.files.open(path.to_owned(), OpenMode::Create).await?;
    let segments = log.machine().segments().to_vec();
    let first = segments.iter().rposition(|segment| segment.base <= from).unwrap_or(0);
    let mut copied = Copied { bytes: 0, end: from };
    for (index, segment) in segments.iter().enumerate().skip(first) {
        let extent =
            Extent { segment: segment.base, visible_bytes: segment.bytes, active: index + 1 == segments.len() };
        match copy_cut_segment(log, extent, &file, &mut copied).await {
            Ok(()) => {}
            Err(error) if copied.bytes == 0 => return Err(error),
            Err(error) => {
                tracing::warn!(partition = %log.name, %error, "only the oldest records of a truncation are kept");
                log.sys.truncate(&file, copied.bytes).await?;
                break;
            }
        }
    }
    log.sys.sync_data(&file).await?;
    Ok(copied.end)
}

async fn copy_cut_segment<S: Sys>(
    log: &Exclusive<S>,
    extent: Extent,
    target: &S::File,
    copied: &mut Copied,
) -> io::Result<()> {
    let source = log.maintenance.open(extent.segment).await?;
    let Some(first) = log.maintenance.find_batch(&source, extent, copied.end.max(extent.segment)).await? else {
        return Ok(());
    };
    let mut position = first.position;
    while position.0 < extent.visible_bytes {
        // Other partitions are truncated at the same time, so check the free space for each piece.
        let room = room_for_cuts(log).await?.unwrap_or(0).min(CUT_FILE_BYTES_MAX - copied.bytes);
        let (batches, end) =
            read_whole_batches(log, &source, position, room.min(extent.visible_bytes - position.0)).await?;
        let bytes = batches.len() as u64;
        log.sys.write_at(target, FilePosition(copied.bytes), vec![batches]).await?;
        *copied = Copied { bytes: copied.bytes + bytes, end };
        position = position.plus(bytes);
    }
    Ok(())
}

/// Reads at least one whole batch. Returns the batches and the offset after the last one.
async fn read_whole_batches<S: Sys>(
    log: &PartitionLog<S>,
    file: &ReadHandle<S::File>,
    position: FilePosition,
    bytes_max: u64,
) -> io::Result<(Bytes, Offset)> {
    let bytes_max = usize::try_from(bytes_max).unwrap_or(usize::MAX);
    let mut piece = log.local.read(file, position, CUT_PIECE_BYTES.min(bytes_max)).await?;
    if let Err(BatchError::Incomplete { needed, .. }) = Batch::split_stored(&mut piece.clone()) {
        if needed > bytes_max {
            return Err(io::Error::other("there is no room for the next batch"));
        }
        piece = log.local.read(file, position, needed).await?;
    }
    let batches = || Batches::stored(piece.clone()).map_while(Result::ok);
    let last = batches().last().ok_or_else(|| io::Error::other("the next batch is corrupt"))?;
    let bytes: usize = batches().map(|batch| batch.bytes().len()).sum();
    Ok((piece.slice(..bytes), last.header().last_offset().plus(1)))
}

async fn room_for_cuts<S: Sys>(log: &PartitionLog<S>) -> io::Result<Option<u64>> {
    let space = log.sys.disk_space(log.local.files.directory().clone()).await?;
    Ok(room_bytes(space.total_bytes, space.usable_bytes))
}

/// Returns whether there were any files.
async fn remove_expired_cut_files<S: Sys>(log: &PartitionLog<S>) -> io::Result<bool> {
    let entries = log.sys.list(log.local.files.directory().clone()).await?;
    let files: Vec<CutFile> = entries.iter().filter_map(|entry| CutFile::parse(&entry.name)).collect();
    for file in &files {
        if file.is_expired(&files, log.sys.wall()) || room_for_cuts(log).await?.is_none() {
            remove_all(&log.sys, [log.local.files.directory().join(file.name())]).await?;
            tracing::info!(partition = %log.name, file = file.name(), "truncated records removed");
        }
    }
    Ok(!files.is_empty())
}
