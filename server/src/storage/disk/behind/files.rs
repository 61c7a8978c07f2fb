//! The files of a tail journal. A token exists only while all of them are on the device.

use std::io;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use corelane_core::base::FilePosition;
use corelane_core::limits::{TRIAL_WRITE_BYTES, TRIAL_WRITE_INTERVAL_MS, TRIAL_WRITES_MAX};
use corelane_core::log::blocks::into_bytes;
use corelane_core::log::journal::{TailJournalId, guard_contents};
use corelane_core::log::names::PartitionDirectory;
use corelane_core::log::write_behind::is_fast;

use crate::storage::disk::segment_files::remove_all;
use crate::sys::{OpenMode, Sys};

pub(in crate::storage::disk) fn journal_path(root: &Path, id: TailJournalId) -> PathBuf {
    root.join(id.folder()).join(TailJournalId::FILE)
}

/// The folders whose logs the journal lists as its [members](super::member).
pub(in crate::storage::disk) async fn members<S: Sys>(
    sys: &S,
    root: &Path,
    id: TailJournalId,
) -> io::Result<Vec<String>> {
    let names = match sys.list(root.join(id.folder())).await {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        names => names?,
    };
    Ok(names.into_iter().map(|entry| entry.name).filter(|name| PartitionDirectory::parse(name).is_some()).collect())
}

/// Empties that list for good. No log may need the journal any more.
pub(in crate::storage::disk) async fn unlist_members<S: Sys>(
    sys: &S,
    root: &Path,
    id: TailJournalId,
) -> io::Result<()> {
    let folder = root.join(id.folder());
    let members = members(sys, root, id).await?;
    if members.is_empty() {
        return Ok(());
    }
    remove_all(sys, members.iter().map(|name| folder.join(name))).await?;
    sys.sync_directory(folder).await
}

/// Writes the guard as segments will be written. With `is_trial`, returns whether the device was fast enough.
///
/// # Errors
/// [`io::ErrorKind::Unsupported`] if the file system cannot write behind.
pub(super) async fn create_guard<S: Sys>(sys: &S, root: &Path, id: TailJournalId, is_trial: bool) -> io::Result<bool> {
    let path = root.join(id.guard());
    sys.open(path.clone(), OpenMode::Create).await?;
    let file = sys.open(path, OpenMode::Direct).await?;
    let contents = sys.spawn_blocking(move || guard_contents(if is_trial { TRIAL_WRITE_BYTES } else { 0 })).await;
    let contents = into_bytes(contents);
    for _ in 0..TRIAL_WRITES_MAX {
        let begun = sys.now();
        if sys.write_direct(&file, FilePosition(0), vec![contents.clone()]).await? < contents.len() {
            return Err(io::ErrorKind::WriteZero.into());
        }
        if !is_trial || is_fast(contents.len() as u64, sys.now().since_ns(begun)) {
            return sys.sync_data(&file).await.map(|()| true);
        }
        sys.sleep_until(sys.now().plus_ms(TRIAL_WRITE_INTERVAL_MS)).await;
    }
    Ok(false)
}

/// Creates the journal with its `headers`, and syncs it with its name and that of the guard.
pub(super) async fn create_journal<S: Sys>(
    sys: &S,
    root: &Path,
    id: TailJournalId,
    headers: Vec<Bytes>,
) -> io::Result<S::File> {
    sys.create_directory(root.join(id.folder())).await?;
    let file = sys.open(journal_path(root, id), OpenMode::CreateNew).await?;
    sys.write_at(&file, FilePosition(0), headers).await?;
    sys.sync_data(&file).await?;
    sys.sync_directory(root.join(id.folder())).await?;
    sys.sync_directory(root.to_owned()).await?;
    Ok(file)
}

/// Removes the journal, its folder and its guard, as far as they exist. No token may be left.
pub(in crate::storage::disk) async fn remove<S: Sys>(sys: &S, root: &Path, id: TailJournalId) -> io::Result<()> {
    unlist_members(sys, root, id).await?;
    remove_all(sys, [journal_path(root, id), root.join(id.guard())]).await?;
    match sys.remove_directory(root.join(id.folder())).await {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(io::Error::new(error.kind(), format!("{} cannot be removed: {error}", id.folder())))
        }
        // Order: a loss of power must not bring the folder back beside the record of a clean stop.
        _ => sys.sync_directory(root.to_owned()).await,
    }
}
