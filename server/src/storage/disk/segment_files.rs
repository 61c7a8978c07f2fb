//! The files of a log's segments: their names, and how they are opened and removed.

use std::io;
use std::path::{Path, PathBuf};

use corelane_core::base::Offset;
use corelane_core::log::names::{FileStage, SegmentFile, SegmentFileKind};
use corelane_core::log::recovery::SegmentFacts;

use crate::sys::{OpenMode, Sys};

/// The files of a segment that are removed with it. The `.log` comes first: without it there is no segment.
pub(in crate::storage) const SEGMENT_FILES: [SegmentFileKind; 4] =
    [SegmentFileKind::Log, SegmentFileKind::OffsetIndex, SegmentFileKind::TimeIndex, SegmentFileKind::TransactionIndex];

pub(in crate::storage) fn path_of(directory: &Path, base: Offset, kind: SegmentFileKind) -> PathBuf {
    staged_path_of(directory, base, kind, FileStage::Live)
}

/// The path of a segment's file while the file is made or removed.
pub(in crate::storage) fn staged_path_of(
    directory: &Path,
    base_offset: Offset,
    kind: SegmentFileKind,
    stage: FileStage,
) -> PathBuf {
    directory.join(SegmentFile { base_offset, kind, stage }.name())
}

/// Opens the `.log` of the active segment, and creates its `.log` and indexes if they are missing.
pub(in crate::storage) async fn open_active<S: Sys>(sys: &S, directory: &Path, base: Offset) -> io::Result<S::File> {
    let open = |kind| sys.open(path_of(directory, base, kind), OpenMode::Create);
    let log = open(SegmentFileKind::Log).await?;
    for kind in [SegmentFileKind::OffsetIndex, SegmentFileKind::TimeIndex] {
        open(kind).await?;
    }
    Ok(log)
}

/// Opens a file and syncs it. A file that is gone needs no sync.
pub(in crate::storage) async fn sync_file<S: Sys>(
    sys: &S,
    open: impl Future<Output = io::Result<S::File>>,
) -> io::Result<()> {
    match open.await {
        Ok(file) => sys.sync_data(&file).await,
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error),
    }
}

/// Removes the files of a segment.
pub(in crate::storage) async fn remove_segment<S: Sys>(sys: &S, directory: &Path, base: Offset) -> io::Result<()> {
    remove_all(sys, SEGMENT_FILES.map(|kind| path_of(directory, base, kind))).await
}

/// Removes the last segments of a log, the newest first. The removal is synced, because new records will reuse their
/// offsets.
pub(in crate::storage) async fn remove_segments_durably<S: Sys>(
    sys: &S,
    directory: &Path,
    segments: &[SegmentFacts],
) -> io::Result<()> {
    for segment in segments.iter().rev() {
        remove_segment(sys, directory, segment.base_offset).await?;
    }
    if segments.is_empty() { Ok(()) } else { sys.sync_directory(directory.to_owned()).await }
}

/// Removes files one after the other. Another task may be removing them too, so a missing file is no error.
pub(in crate::storage) async fn remove_all<S: Sys>(
    sys: &S,
    paths: impl IntoIterator<Item = PathBuf>,
) -> io::Result<()> {
    for path in paths {
        match sys.remove_file(path).await {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
    }
    Ok(())
}
