//! Copies the entries of journals into their segments, at a start and before any log is recovered.
//!
//! An entry names bytes at a position, so a replay needs neither the metadata nor the shards of the last run. A start
//! that is interrupted simply repeats it. The replay also runs after `kill -9`: the segments are complete in the page
//! cache then, but the journal may be their only copy on the device.

use std::cell::{Cell, RefCell};
use std::io;
use std::path::Path;

use bytes::Bytes;
use corelane_core::limits::FILES_AT_ONCE_MAX;
use corelane_core::log::journal::{self, Destination, JournalContents};
use corelane_core::log::{PreviousRun, SegmentFileKind};

use super::is_missing;
use super::missing::{ACCEPTANCE, settle_tokens};
use crate::storage::disk::folders::PARTITION_METADATA;
use crate::storage::disk::reserve_file::{Priority, Reserve};
use crate::storage::disk::segment_files::{path_of, remove_all};
use crate::sys::{DirectoryEntry, OpenMode, Sys};
use crate::task_sync::for_each_at_most;

/// An entry as [`journal::read`] returns it: its destination, and the bytes to write there.
type Entry<'a> = (Destination<'a>, &'a [u8]);

/// Replays and removes the journals among the `names` of a data directory.
///
/// # Errors
/// The disk fails, or a journal is damaged or missing. The journals stay, and no log of the directory may be opened.
pub(crate) async fn replay_all<S: Sys>(
    sys: &S,
    root: &Path,
    names: &[DirectoryEntry],
    previous: PreviousRun,
) -> io::Result<()> {
    let all = || names.iter().map(|entry| &entry.name);
    let mut used: Vec<&String> = all().filter(|name| journal::is_file_name(name)).collect();
    let mut replayed = Vec::new();
    for name in used.iter().copied() {
        let named = |error: io::Error| io::Error::new(error.kind(), format!("{name} cannot be replayed: {error}"));
        if replay(sys, root, name).await.map_err(named)? {
            replayed.push(name.as_str());
        }
    }
    // Order: every segment is synced, and no token may outlive its journal. A clean stop leaves none.
    if previous != PreviousRun::Stopped || !used.is_empty() {
        settle_tokens(sys, root, names, &replayed, previous).await?;
    }
    used.extend(all().filter(|name| *name == ACCEPTANCE));
    if used.is_empty() {
        return Ok(());
    }
    remove_all(sys, used.into_iter().map(|name| root.join(name))).await?;
    sys.sync_directory(root.to_owned()).await
}

/// Replays one journal. Returns false if the file is too short to have had tokens: its creation was interrupted, or it
/// has lost its content.
async fn replay<S: Sys>(sys: &S, root: &Path, name: &str) -> io::Result<bool> {
    let path = root.join(name);
    let file = sys.read_file(path.clone()).await?.unwrap_or_default();
    let JournalContents { entries, error } = journal::read(&file);
    let segments = entries
        .chunk_by(|(a, _), (b, _)| a.folder == b.folder && a.token == b.token && a.segment == b.segment)
        .collect();
    let replayed = Cell::new(0);
    let failure = RefCell::new(None);
    let replay_one = async |entries: &[Entry<'_>]| match replay_segment(sys, root, &file, entries).await {
        Ok(count) => replayed.update(|all| all + count),
        Err(error) => {
            drop(failure.replace(Some(io::Error::new(error.kind(), format!("{}: {error}", entries[0].0.folder)))))
        }
    };
    for_each_at_most(FILES_AT_ONCE_MAX, segments, &replay_one).await;
    if let Some(error) = failure.take() {
        let message = format!("{error}. Keep this journal, which has acknowledged records, and repair the cause");
        return Err(io::Error::new(error.kind(), message));
    }
    if let Some(error) = error {
        return Err(io::Error::other(format!(
            "{error}. After a loss of power, strict topics may lack acknowledged records that only this file had. \
             Restore the file. To go on without them, move it away and create the empty file {ACCEPTANCE} in its place; \
             a broker fetches them from the other replicas"
        )));
    }
    let replayed = replayed.get();
    let obsolete = entries.len() - replayed;
    tracing::info!(path = %path.display(), replayed, obsolete, "journal replayed");
    Ok(file.len() >= journal::RING_START)
}

/// Writes and syncs the entries of one segment. Returns how many of them were still valid.
async fn replay_segment<S: Sys>(sys: &S, root: &Path, journal: &Bytes, entries: &[Entry<'_>]) -> io::Result<usize> {
    let Destination { folder, token, segment, .. } = entries[0].0;
    let folder = root.join(folder);
    if is_missing(sys, folder.join(PARTITION_METADATA)).await {
        tracing::warn!(folder = %folder.display(),
            "the journal has records of a log that is gone, as is usual after a deletion or a move by the broker; \
             a log that was moved by hand may lack them");
    }
    let opened = async {
        sys.open(folder.join(token.file().name()), OpenMode::Read).await?;
        sys.open(path_of(&folder, segment, SegmentFileKind::Log), OpenMode::Write).await
    };
    let log = match opened.await {
        Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => return Ok(0),
        log => log?,
    };
    let mut replayed = 0;
    for run in entries.chunk_by(|(a, bytes), (b, _)| a.position.plus(bytes.len() as u64) == b.position) {
        let position = run[0].0.position;
        if position.0 > sys.len(&log)? {
            tracing::warn!(folder = %folder.display(), segment = segment.0, position = position.0,
                "a segment ends before its entries in the journal begin, so they cannot be replayed");
            break;
        }
        // Bytes that look right are written too: after a failed sync, only the page cache may have them.
        let slices = || run.iter().map(|(_, bytes)| journal.slice_ref(bytes)).collect();
        Reserve::beside(sys, &folder, Priority::MetadataLog).write(|| sys.write_at(&log, position, slices())).await?;
        replayed += run.len();
    }
    sys.sync_data(&log).await?;
    Ok(replayed)
}
