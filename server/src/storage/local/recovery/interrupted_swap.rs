//! Finishes the swap of a cleaned segment that a crash has interrupted.
//!
//! [`InterruptedSwap`] explains what the names of the files mean. `jobs::compaction` has all steps of a cleaning.

use std::io;
use std::ops::Range;
use std::path::Path;

use corelane_core::base::{FilePosition, Offset};
use corelane_core::log::SegmentFile;
use corelane_core::log::journal::Token;
use corelane_core::log::names::{FileStage, SegmentFileKind};
use corelane_core::log::recovery::{Damage, InterruptedSwap, LastGap, SegmentScan, is_copy_of};
use corelane_core::record::{Batch, BatchHeader};

use super::segment_scan::scan_whole;
use crate::storage::disk::{remove_all, staged_path_of, unusable_log};
use crate::sys::{OpenMode, Sys};

const SWAP_REMEDY: &str = "move the .swap files out of the directory if the segments that they replace are still there";

/// Finishes a swap that was interrupted in a partition's directory, by our log cleaner or by Kafka's. Afterwards the
/// directory has only segment files that are in use.
///
/// # Errors
/// The disk fails, or a new segment is damaged. The segments that it would replace are kept then.
pub(super) async fn finish_interrupted<S: Sys>(sys: &S, directory: &Path) -> io::Result<()> {
    let entries = sys.list(directory.to_owned()).await?;
    let files = entries.iter().filter_map(|entry| SegmentFile::parse(&entry.name));
    // A log that is opened again after a failed write still needs its entries in the journal.
    let files: Vec<SegmentFile> = files.filter(|file| Token::of(*file).is_none()).collect();
    let swap = InterruptedSwap::of(&files);
    if swap.is_empty() {
        return Ok(());
    }
    let mut span: Option<Range<Offset>> = None;
    let mut gaps = Vec::new();
    for base in swap.new_segments() {
        let scan = scan_swap(sys, directory, base).await?;
        gaps.extend(scan.last_gap().map(|gap| (base, gap)));
        let end = scan.next_offset();
        let known = span.unwrap_or(base..end);
        span = Some(known.start.min(base)..known.end.max(end));
    }
    let live = files.iter().filter(|file| file.stage == FileStage::Live && file.kind == SegmentFileKind::Log);
    // No cleaner copies the active segment. Kafka may split it, but those copies begin where it does.
    if let Some(Range { start, end }) = span
        && let Some(active) = live.map(|file| file.base_offset).max()
        && start < active
        && active < end
    {
        return Err(unusable_log(format!(
            "a .swap file in {} is corrupt: it ends at offset {end}, but the active segment begins at {active}; {SWAP_REMEDY}",
            directory.display()
        )));
    }
    for (base, gap) in gaps {
        check_last_batch(sys, directory, &files, base, gap).await?;
    }
    tracing::info!(directory = %directory.display(), swaps = swap.swaps.len(), "finishing an interrupted cleaning");
    // Order: each step is on the device before the next begins.
    remove_durably(sys, directory, &swap.incomplete).await?;
    if let Some(span) = span {
        let replaced: Vec<SegmentFile> = InterruptedSwap::replaced(&files, span).collect();
        // The last segment goes last, because a repeated check needs it.
        let last = replaced.iter().filter(|file| file.kind == SegmentFileKind::Log).map(|file| file.base_offset).max();
        let (earlier, last): (Vec<_>, Vec<_>) = replaced.into_iter().partition(|file| Some(file.base_offset) < last);
        remove_durably(sys, directory, &earlier).await?;
        remove_durably(sys, directory, &last).await?;
    }
    remove_durably(sys, directory, &swap.worthless).await?;
    for file in &swap.swaps {
        let final_name = SegmentFile { stage: FileStage::Live, ..*file }.name();
        sys.rename(directory.join(file.name()), directory.join(final_name)).await?;
    }
    sys.sync_directory(directory.to_owned()).await
}

async fn remove_durably<S: Sys>(sys: &S, directory: &Path, files: &[SegmentFile]) -> io::Result<()> {
    remove_all(sys, files.iter().map(|file| directory.join(file.name()))).await?;
    if files.is_empty() { Ok(()) } else { sys.sync_directory(directory.to_owned()).await }
}

/// Scans a `.swap` segment, and checks every batch of it.
async fn scan_swap<S: Sys>(sys: &S, directory: &Path, base: Offset) -> io::Result<SegmentScan> {
    let path = staged_path_of(directory, base, SegmentFileKind::Log, FileStage::Swap);
    let log = sys.open(path.clone(), OpenMode::Read).await?;
    let scan = scan_whole(sys, &log, base, &mut |_, _| {}).await?;
    let Some(Damage { kind, position, .. }) = scan.damage() else { return Ok(scan) };
    Err(unusable_log(format!("{}: corrupt at byte {position} ({kind}); {SWAP_REMEDY}", path.display())))
}

/// Refuses the log if a segment is covered only by the last batch of the copy at `base`, and the original of that batch
/// is not found. A raised base offset would otherwise remove segments that the copy does not replace.
async fn check_last_batch<S: Sys>(
    sys: &S,
    directory: &Path,
    files: &[SegmentFile],
    base: Offset,
    gap: LastGap,
) -> io::Result<()> {
    let Damage { position, next_offset, .. } = gap.damage;
    let covered = files.iter().filter(|file| {
        file.kind == SegmentFileKind::Log && (next_offset.max(base.plus(1))..gap.end).contains(&file.base_offset)
    });
    let covered: Vec<&SegmentFile> = covered.collect();
    if !covered.iter().any(|file| file.stage == FileStage::Live) {
        return Ok(());
    }
    let path = staged_path_of(directory, base, SegmentFileKind::Log, FileStage::Swap);
    let log = sys.open(path.clone(), OpenMode::Read).await?;
    let copy = read_batch(sys, &log, position..FilePosition(sys.len(&log)?)).await?;
    for file in covered.iter().rev().filter(|file| matches!(file.stage, FileStage::Live | FileStage::Deleted)) {
        let log = sys.open(directory.join(file.name()), OpenMode::Read).await?;
        let Some(original) = batch_ending_at(sys, &log, file.base_offset, gap.end).await? else { continue };
        let copy = copy.clone();
        // Kafka's cleaner converts messages of the old formats.
        if original.header().is_legacy() || sys.spawn_blocking(move || is_copy_of(&copy, &original)).await {
            return Ok(());
        }
    }
    Err(unusable_log(format!(
        "{}: corrupt at byte {position} (the segments have no such batch at its offset); {SWAP_REMEDY}",
        path.display()
    )))
}

async fn batch_ending_at<S: Sys>(sys: &S, log: &S::File, base: Offset, end: Offset) -> io::Result<Option<Batch>> {
    let mut position = FilePosition(0);
    let mut found = None;
    let mut on_batch = |header: &BatchHeader, _| {
        let next = position.plus(header.stored_bytes().unwrap_or(0) as u64);
        if header.last_offset().plus(1) == end {
            found = Some(position..next);
        }
        position = next;
    };
    scan_whole(sys, log, base, &mut on_batch).await?;
    let Some(range) = found else { return Ok(None) };
    read_batch(sys, log, range).await.map(Some)
}

async fn read_batch<S: Sys>(sys: &S, log: &S::File, range: Range<FilePosition>) -> io::Result<Batch> {
    let len = usize::try_from(range.end.0 - range.start.0).map_err(io::Error::other)?;
    Batch::split_stored(&mut sys.read_at(log, range.start, len).await?).map_err(io::Error::other)
}
