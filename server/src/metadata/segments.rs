//! Looks at the segments of the metadata log before it is opened.

use std::io;
use std::path::Path;

use corelane_core::base::{FilePosition, LeaderEpoch, Offset};
use corelane_core::limits::RECOVERY_CHUNK_BYTES;
use corelane_core::log::index::OffsetIndex;
use corelane_core::log::names::{SegmentFile, SegmentFileKind};
use corelane_core::record::BatchHeader;
use corelane_core::record::header::HEADER_BYTES;

use crate::storage::scan_whole;
use crate::sys::{OpenMode, Sys};

/// The base offset of the segment whose `.log` has this name.
pub(crate) fn base_of(name: &str) -> Option<Offset> {
    let file = SegmentFile::parse(name)?;
    (file == SegmentFile::live(file.base_offset, SegmentFileKind::Log)).then_some(file.base_offset)
}

/// The position of the last indexed batch at or below `offset`. Falls back to the start of the segment if the index is
/// missing or wrong.
pub(super) async fn tail_start<S: Sys>(
    sys: &S,
    directory: &Path,
    base: Offset,
    offset: Offset,
) -> io::Result<FilePosition> {
    let path = |kind| directory.join(SegmentFile::live(base, kind).name());
    let Some(index) = sys.read_file(path(SegmentFileKind::OffsetIndex)).await? else { return Ok(FilePosition(0)) };
    let log = sys.open(path(SegmentFileKind::Log), OpenMode::Read).await?;
    let index = OffsetIndex::new(base, &index).ascending_prefix(FilePosition(sys.len(&log)?));
    let position = index.walk_start(offset);
    let Some(entry) = index.at_or_before(position) else { return Ok(FilePosition(0)) };
    let header = sys.read_at(&log, position, HEADER_BYTES).await?;
    let is_right = BatchHeader::parse(&header)
        .is_some_and(|header| header.last_offset() == entry.offset && header.base_offset() <= offset);
    Ok(if is_right { position } else { FilePosition(0) })
}

/// The last header that a walk through a segment reaches. It may be damaged, since no checksum is verified.
async fn last_header<S: Sys>(sys: &S, directory: &Path, base: Offset) -> io::Result<Option<BatchHeader>> {
    let mut position = tail_start(sys, directory, base, Offset(i64::MAX)).await?;
    let log = sys.open(directory.join(SegmentFile::live(base, SegmentFileKind::Log).name()), OpenMode::Read).await?;
    let mut last: Option<BatchHeader> = None;
    loop {
        let bytes = sys.read_at(&log, position, HEADER_BYTES).await?;
        let is_next = |header: &BatchHeader| match &last {
            Some(last) => header.base_offset() == last.last_offset().plus(1),
            None => header.bytes() != &[0; HEADER_BYTES],
        };
        let Some(header) = BatchHeader::parse(&bytes).filter(is_next) else { return Ok(last) };
        let Some(batch_bytes) = header.batch_bytes() else { return Ok(Some(header)) };
        position = position.plus(batch_bytes as u64);
        last = Some(header);
    }
}

/// Whether a segment shows that it has no batch that `is_wanted`. A damaged one does not.
pub(crate) async fn lacks_batch<S: Sys>(
    sys: &S,
    directory: &Path,
    base: Offset,
    is_wanted: &dyn Fn(&BatchHeader) -> bool,
) -> io::Result<bool> {
    let log = sys.open(directory.join(SegmentFile::live(base, SegmentFileKind::Log).name()), OpenMode::Read).await?;
    let mut lacks = true;
    let mut position = scan_whole(sys, &log, base, &mut |header, _| lacks &= !is_wanted(header)).await?.good_end();
    // Only the zeros of reserved space may follow.
    let end = FilePosition(sys.len(&log)?);
    while lacks && position < end {
        lacks = sys.read_at(&log, position, RECOVERY_CHUNK_BYTES).await?.iter().all(|byte| *byte == 0);
        position = position.plus(RECOVERY_CHUNK_BYTES as u64);
    }
    Ok(lacks)
}

/// Removes the segments before a gap that this snapshot covers. A follower could not read across the gap, and gets the
/// snapshot instead. Kafka leaves such a gap if it crashes while it loads a snapshot.
///
/// # Errors
/// The segment before the gap has records beyond the snapshot, and they have not diverged from it.
pub(super) async fn remove_before_gap<S: Sys>(
    sys: &S,
    directory: &Path,
    bases: &[Offset],
    (snapshot_end, snapshot_epoch): (Offset, LeaderEpoch),
) -> io::Result<()> {
    for next in (1..bases.partition_point(|base| *base <= snapshot_end)).rev() {
        let base = bases[next - 1];
        let last = last_header(sys, directory, base).await?;
        let end = last.as_ref().map_or(base, |last| last.last_offset().plus(1));
        if end == bases[next] {
            continue;
        }
        if end > snapshot_end && last.is_some_and(|last| last.leader_epoch() >= snapshot_epoch) {
            let [first, second] = [base, bases[next]].map(|base| SegmentFile::live(base, SegmentFileKind::Log).name());
            let message = format!("segment {first} ends at offset {end}, so it is corrupt or overlaps {second}");
            return Err(io::Error::new(io::ErrorKind::InvalidData, message));
        }
        tracing::warn!(
            from = end.0,
            to = bases[next].0,
            "the metadata log has damage or a gap that a snapshot covers, so the segments before it are removed"
        );
        // Order: the snapshot is durable before a segment is removed. The recovery removes their indexes.
        sys.sync_directory(directory.to_owned()).await?;
        for base in &bases[..next] {
            sys.remove_file(directory.join(SegmentFile::live(*base, SegmentFileKind::Log).name())).await?;
        }
        return sys.sync_directory(directory.to_owned()).await;
    }
    Ok(())
}
