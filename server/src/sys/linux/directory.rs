//! Blocking calls on directories and file systems, for helper threads.

use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use super::check;
use crate::sys::{DirectoryEntry, DiskSpace};

pub(crate) fn create_directory_now(path: &Path) -> io::Result<()> {
    match std::fs::create_dir(path) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists && path.is_dir() => Ok(()),
        result => result,
    }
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
    let path = std::ffi::CString::new(path.as_os_str().as_bytes()).map_err(io::Error::other)?;
    let mut answer = std::mem::MaybeUninit::<libc::statvfs64>::uninit();
    // SAFETY: the path ends with a zero byte, and the kernel writes the whole structure if it succeeds.
    let answer = unsafe {
        check(libc::statvfs64(path.as_ptr(), answer.as_mut_ptr()))?;
        answer.assume_init()
    };
    Ok(DiskSpace {
        total_bytes: answer.f_frsize.saturating_mul(answer.f_blocks),
        usable_bytes: answer.f_frsize.saturating_mul(answer.f_bavail),
    })
}
