//! Completes the state of idempotent producers after a crash.
//!
//! A producer snapshot lists only the last batch of each producer, but a producer may repeat its last five. Their
//! headers are read back from the last part of the log.

use std::io;
use std::path::Path;

use bytes::Bytes;
use corelane_core::base::{FilePosition, Offset};
use corelane_core::limits::{PRODUCER_SCAN_STEP_BYTES, WALK_BYTES};
use corelane_core::log::ProducerStates;
use corelane_core::log::index::OffsetIndex;
use corelane_core::log::names::SegmentFileKind;
use corelane_core::log::producers::RECENT_BATCHES_FILE;
use corelane_core::log::read_plan::HeaderWalk;
use corelane_core::log::recovery::{ProducerScan, producer_scans};
use corelane_core::partition::{Recovered, Segment};

use crate::storage::disk::path_of;
use crate::sys::{OpenMode, Sys};

/// Restores the recent batches of each producer from the file that a clean stop writes. Falls back on
/// [`restore_batches`] if that file is unusable.
pub(in crate::storage::local) async fn restore_batches_of_stop<S: Sys>(
    sys: &S,
    directory: &Path,
    Recovered { segments, producers, log_end, epochs, .. }: &mut Recovered,
) -> io::Result<()> {
    if producers.is_empty() {
        return Ok(());
    }
    match sys.read_file(directory.join(RECENT_BATCHES_FILE)).await {
        Ok(Some(file)) if producers.restore_recent_batches(&file, *log_end, epochs) => Ok(()),
        _ => restore_batches(sys, directory, segments, producers).await,
    }
}

/// Adds the batches that the snapshot does not list, as far as they are in the last part of the log. Skips a damaged
/// part of a segment: a repeated batch of it is then refused as out of order, as Kafka always does.
///
/// # Errors
/// The disk cannot be read.
pub(super) async fn restore_batches<S: Sys>(
    sys: &S,
    directory: &Path,
    segments: &[Segment],
    producers: &mut ProducerStates,
) -> io::Result<()> {
    let sizes: Vec<(Offset, u64)> = segments.iter().map(|segment| (segment.base, segment.bytes)).collect();
    for scan in producer_scans(&sizes, producers.known_to()) {
        if producers.lacks_batches_from(scan.segment) {
            run(sys, directory, scan, producers).await?;
        }
    }
    Ok(())
}

/// Scans a segment backwards in steps, because most producers have their last batches close together.
async fn run<S: Sys>(sys: &S, directory: &Path, scan: ProducerScan, producers: &mut ProducerStates) -> io::Result<()> {
    let open = |kind| sys.open(path_of(directory, scan.segment, kind), OpenMode::Read);
    let log = open(SegmentFileKind::Log).await?;
    let mut entries = Bytes::new();
    if scan.end.0 > PRODUCER_SCAN_STEP_BYTES {
        let index = open(SegmentFileKind::OffsetIndex).await?;
        let len = usize::try_from(sys.len(&index)?).map_err(io::Error::other)?;
        entries = sys.read_at(&index, FilePosition(0), len).await?;
    }
    let index = OffsetIndex::new(scan.segment, &entries).ascending_prefix(scan.end);
    let mut end = scan.end;
    while end > scan.from {
        let entry = index.at_or_before(FilePosition(end.0.saturating_sub(PRODUCER_SCAN_STEP_BYTES)));
        let from = entry.map_or(FilePosition(0), |entry| entry.position);
        if producers.lacks_batches_from(entry.map_or(scan.segment, |entry| entry.offset)) {
            walk(sys, directory, &log, ProducerScan { from, end, ..scan }, producers).await?;
        }
        end = from;
        if end > scan.from {
            sys.pace().await;
        }
    }
    Ok(())
}

/// Restores the batches in the range of `scan`, which must begin at a batch.
async fn walk<S: Sys>(
    sys: &S,
    directory: &Path,
    log: &S::File,
    scan: ProducerScan,
    producers: &mut ProducerStates,
) -> io::Result<()> {
    let mut position = scan.from;
    while position < scan.end {
        let chunk = sys.read_at(log, position, WALK_BYTES).await?;
        let mut walk = HeaderWalk::new(&chunk, position);
        while let Some(found) = walk.next_header() {
            let Ok((batch, header)) = found else {
                let file = path_of(directory, scan.segment, SegmentFileKind::Log);
                tracing::warn!(file = %file.display(), position = walk.position().0, "no batch where one should begin");
                return Ok(());
            };
            if batch.end > scan.end || batch.base_offset >= producers.known_to() {
                return Ok(());
            }
            producers.restore(&header);
        }
        if walk.position() <= position {
            return Ok(());
        }
        position = walk.position();
        sys.pace().await;
    }
    Ok(())
}
