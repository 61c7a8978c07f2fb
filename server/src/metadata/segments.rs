//! Looks at the segments of the metadata log before it is opened.

use std::io;
use std::path::Path;

use corelane_core::base::{FilePosition, Offset};
use corelane_core::log::index::OffsetIndex;
use corelane_core::log::names::{SegmentFile, SegmentFileKind};
use corelane_core::record::BatchHeader;
use corelane_core::record::header::HEADER_BYTES;

use crate::logging::loggers;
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
pub(crate) async fn last_header<S: Sys>(sys: &S, directory: &Path, base: Offset) -> io::Result<Option<BatchHeader>> {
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

/// Removes the segments before a gap that the snapshot with this end covers. A follower could not read across the gap,
/// and gets the snapshot instead. Kafka leaves such a gap if it crashes while it loads a snapshot.
pub(super) async fn remove_before_gap<S: Sys>(
    sys: &S,
    directory: &Path,
    bases: &[Offset],
    snapshot_end: Offset,
) -> io::Result<()> {
    for next in (1..bases.partition_point(|base| *base <= snapshot_end)).rev() {
        let base = bases[next - 1];
        let end = last_header(sys, directory, base).await?.map_or(base, |last| last.last_offset().plus(1));
        if end == bases[next] {
            continue;
        }
        tracing::warn!(target: loggers::SNAPSHOTS, from = end.0, to = bases[next].0,
            "the metadata log has damage or a gap that a snapshot covers, so the segments before it are removed");
        // Order: the snapshot is durable before a segment is removed. The recovery removes their indexes.
        sys.sync_directory(directory.to_owned()).await?;
        for base in &bases[..next] {
            sys.remove_file(directory.join(SegmentFile::live(*base, SegmentFileKind::Log).name())).await?;
        }
        return sys.sync_directory(directory.to_owned()).await;
    }
    Ok(())
}
