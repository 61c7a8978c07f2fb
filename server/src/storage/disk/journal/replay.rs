//! Copies the entries of journals into their segments, at a start and before any log is recovered.
//!
//! An entry names bytes at a position, so a replay needs neither the metadata nor the shards of the last run. A start
//! that is interrupted simply repeats it. After `kill -9`, a journal may be the only copy on the device, and a tail
//! journal the only copy at all.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::io;
use std::path::Path;

use bytes::Bytes;
use corelane_core::base::FilePosition;
use corelane_core::compact::CompactCollect;
use corelane_core::limits::FILES_AT_ONCE_MAX;
use corelane_core::log::journal::{self, Destination, JournalContents, JournalError, TailJournalId};
use corelane_core::log::{PreviousRun, SegmentFileKind};

use super::is_missing;
use super::missing::{ACCEPTANCE, Replayed, settle_tokens};
use crate::logging::loggers::OPERATIONS;
use crate::storage::disk::behind::files as tail_files;
use crate::storage::disk::folders::PARTITION_METADATA;
use crate::storage::disk::reserve_file::{Priority, Reserve};
use crate::storage::disk::segment_files::{path_of, remove_all};
use crate::sys::{DirectoryEntry, OpenMode, Sys};
use crate::task_sync::for_each_at_most;

/// An entry as [`journal::read`] returns it: its destination, and the bytes to write there.
type Entry<'a> = (Destination<'a>, &'a [u8]);

/// The kind of a journal, and how whole it must be.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Strict,
    /// A tail journal whose page cache has survived.
    Tail,
    /// A tail journal after another boot. A loss of power may have left any of its pages in an earlier state.
    TornTail,
}

/// Replays and removes the journals among the `names` of a data directory. Returns how the logs must be recovered,
/// which differs from `previous` if the loss of a tail journal was accepted.
///
/// # Errors
/// The disk fails, or a journal is damaged or missing. The journals stay, and no log of the directory may be opened.
pub(crate) async fn replay_all<S: Sys>(
    sys: &S,
    root: &Path,
    names: &[DirectoryEntry],
    previous: PreviousRun,
) -> io::Result<PreviousRun> {
    let all = || names.iter().map(|entry| &entry.name);
    let mut used: Vec<&String> = all().filter(|name| journal::is_file_name(name)).collect();
    let tails: BTreeSet<_> = all().filter_map(|name| TailJournalId::of_name(name)).collect_set();
    let named =
        |name: &str, error: io::Error| io::Error::new(error.kind(), format!("{name} cannot be replayed: {error}"));
    let mut replayed = Replayed::default();
    for name in used.iter().copied() {
        let file = replay(sys, root, &root.join(name), Kind::Strict).await.map_err(|error| named(name, error))?;
        // A shorter file has had no tokens: its creation was interrupted, or it has lost its content.
        replayed.names.extend((file.len() >= journal::RING_START).then_some(name.as_str()));
    }
    let kind = if previous == PreviousRun::SameBoot { Kind::Tail } else { Kind::TornTail };
    for id in tails.iter().copied() {
        let path = tail_files::journal_path(root, id);
        let file = replay(sys, root, &path, kind).await.map_err(|error| named(&id.folder(), error))?;
        replayed.tails.extend(journal::salt(&file).map(|salt| (id, salt)));
        let members = tail_files::members(sys, root, id).await.map_err(|error| named(&id.folder(), error))?;
        replayed.members.extend(members.into_iter().map(|folder| (id, folder)));
    }
    // Order: every segment is synced, and no token may outlive its journal. A clean stop leaves none, but a folder may
    // have come from another data directory since.
    let previous = settle_tokens(sys, root, names, &replayed, previous).await?;
    for id in tails {
        tail_files::remove(sys, root, id).await?;
    }
    used.extend(all().filter(|name| *name == ACCEPTANCE));
    if used.is_empty() {
        return Ok(previous);
    }
    remove_all(sys, used.into_iter().map(|name| root.join(name))).await?;
    sys.sync_directory(root.to_owned()).await.map(|()| previous)
}

/// Replays one journal, and returns its contents.
async fn replay<S: Sys>(sys: &S, root: &Path, path: &Path, kind: Kind) -> io::Result<Bytes> {
    let file = sys.read_file(path.to_owned()).await?.unwrap_or_default();
    let JournalContents { entries, error } = journal::read(&file);
    let segments = entries
        .chunk_by(|(a, _), (b, _)| a.folder == b.folder && a.token == b.token && a.segment == b.segment)
        .collect();
    let replayed = Cell::new(0);
    let failure = RefCell::new(None);
    let replay_one = async |entries: &[Entry<'_>]| match replay_segment(sys, root, &file, entries, kind).await {
        Ok(count) => replayed.update(|all| all + count),
        Err(error) => {
            drop(failure.replace(Some(io::Error::new(error.kind(), format!("{}: {error}", entries[0].0.folder)))))
        }
    };
    for_each_at_most(FILES_AT_ONCE_MAX, segments, &replay_one).await;
    // A gap in a tail journal makes its later entries fail too.
    if let Some(error) = failure.take().filter(|_| kind != Kind::Tail || error.is_none()) {
        let message = format!("{error}. Keep this journal, which has acknowledged records, and repair the cause");
        let message = if kind == Kind::Strict { message } else { format!("{message}. {}", without_tail_journal(root)) };
        return Err(io::Error::new(error.kind(), message));
    }
    match error {
        None => {}
        Some(error @ (JournalError::Frame(_) | JournalError::Shortened(_))) if kind == Kind::TornTail => {
            tracing::warn!(path = %path.display(), %error,
                "a tail journal is torn, as is usual after a loss of power; its logs end where it has a gap");
        }
        Some(error) if kind == Kind::Strict => {
            return Err(io::Error::other(format!(
                "{error}. After a loss of power, strict topics may lack acknowledged records that only this file had. \
                 Restore the file. To go on without them, move it away and create the empty file {ACCEPTANCE} in its place; \
                 a broker fetches them from the other replicas"
            )));
        }
        Some(error) => {
            let remedy = without_tail_journal(root);
            return Err(io::Error::other(format!(
                "{error}. Busy logs may lack acknowledged records that only this journal had. Restore it. {remedy}"
            )));
        }
    }
    let replayed = replayed.get();
    let obsolete = entries.len() - replayed;
    if !file.is_empty() {
        tracing::info!(target: OPERATIONS, path = %path.display(), replayed, obsolete, "journal replayed");
    }
    Ok(file)
}

fn without_tail_journal(root: &Path) -> String {
    format!(
        "To go on without its records, move the journal's folder out of the data directory and create the empty file \
         {}; other replicas may have them",
        root.join(ACCEPTANCE).display()
    )
}

/// Writes and syncs the entries of one segment. Returns how many of them were still valid.
async fn replay_segment<S: Sys>(
    sys: &S,
    root: &Path,
    journal: &Bytes,
    entries: &[Entry<'_>],
    kind: Kind,
) -> io::Result<usize> {
    let Destination { folder, token, segment, .. } = entries[0].0;
    let folder = root.join(folder);
    if kind == Kind::Strict && is_missing(sys, folder.join(PARTITION_METADATA)).await {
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
    if kind != Kind::Strict {
        // Order: this waits for a direct write of the killed process. A truncation would give up the reserved space.
        let drain = || sys.reserve(&log, FilePosition(0), 1);
        Reserve::beside(sys, &folder, Priority::MetadataLog).write(drain).await?;
    }
    let mut replayed = 0;
    for run in entries.chunk_by(|(a, bytes), (b, _)| a.position.plus(bytes.len() as u64) == b.position) {
        let position = run[0].0.position;
        if position.0 > sys.len(&log)? {
            if kind == Kind::Tail {
                return Err(io::Error::other(format!(
                    "segment {segment} ends before byte {position}, where its records in the journal begin"
                )));
            }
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
