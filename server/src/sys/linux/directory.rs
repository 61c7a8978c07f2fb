//! Blocking calls on directories and file systems, for helper threads.

use std::io;
use std::path::Path;

use crate::sys::{DirectoryEntry, DiskSpace};

pub(crate) fn create_directory_now(path: &Path) -> io::Result<()> {
    match std::fs::create_dir(path) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists && path.is_dir() => Ok(()),
        result => result,
    }
}

pub(crate) fn sync_file_system_now(path: &Path) -> io::Result<()> {
    Ok(rustix::fs::syncfs(std::fs::File::open(path)?)?)
}

pub(crate) fn list_now(path: &Path) -> io::Result<Vec<DirectoryEntry>> {
    let mut entries = Vec::new();
    for entry in std::fs::read_dir(path)? {
        let entry = entry?;
        let Ok(name) = entry.file_name().into_string() else { continue };
        let metadata = match entry.metadata() {
            // The entry was removed during the listing.
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            metadata => metadata?,
        };
        let is_directory = metadata.is_dir();
        entries.push(DirectoryEntry { name, is_directory, len: if is_directory { 0 } else { metadata.len() } });
    }
    entries.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(entries)
}

pub(crate) fn disk_space_now(path: &Path) -> io::Result<DiskSpace> {
    let answer = rustix::fs::statvfs(path)?;
    Ok(DiskSpace {
        total_bytes: answer.f_frsize.saturating_mul(answer.f_blocks),
        usable_bytes: answer.f_frsize.saturating_mul(answer.f_bavail),
    })
}
