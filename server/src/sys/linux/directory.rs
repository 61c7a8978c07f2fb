//! Blocking calls on directories and file systems, for helper threads.

use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use super::btrfs;
use super::preallocation::reclaimable_bytes;
use crate::sys::{DirectoryEntry, DiskSpace};

/// Attempts to measure a disk while its free space grows.
const MEASUREMENTS_MAX: usize = 4;

pub(crate) fn create_directory_now(path: &Path) -> io::Result<()> {
    match std::fs::create_dir(path) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists && path.is_dir() => Ok(()),
        result => result,
    }
}

pub(crate) fn sync_file_system_now(path: &Path) -> io::Result<()> {
    Ok(rustix::fs::syncfs(std::fs::File::open(path)?)?)
}

/// ext4 and XFS have a folder in sysfs for as long as they are mounted anywhere, and sysfs reuses no inode number.
pub(crate) fn mount_id_now(path: &Path) -> Option<u64> {
    let device = std::fs::metadata(path).ok()?.dev();
    let link = format!("/sys/dev/block/{}:{}", rustix::fs::major(device), rustix::fs::minor(device));
    let target = std::fs::read_link(link).ok()?;
    let name = target.file_name()?;
    let folders = ["/sys/fs/ext4", "/sys/fs/xfs"].map(|kind| Path::new(kind).join(name));
    folders.iter().find_map(|folder| Some(std::fs::metadata(folder).ok()?.ino()))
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

pub(crate) fn disk_is_full_now(path: &Path) -> bool {
    reported_space(path).is_ok_and(DiskSpace::is_full) && disk_space_now(path).is_ok_and(DiskSpace::is_full)
}

pub(crate) fn disk_space_now(path: &Path) -> io::Result<DiskSpace> {
    let mut space = reported_space(path)?;
    let mut usable_bytes = 0;
    for _ in 0..MEASUREMENTS_MAX {
        let before_bytes = space.usable_bytes;
        let preallocated_bytes = reclaimable_bytes(path).unwrap_or(0);
        space = reported_space(path)?;
        // Blocks may change sides meanwhile. With the lower figure, none counts twice.
        usable_bytes = before_bytes.min(space.usable_bytes).saturating_add(preallocated_bytes);
        if space.usable_bytes <= before_bytes {
            break;
        }
    }
    Ok(DiskSpace { usable_bytes: usable_bytes.max(space.usable_bytes), ..space })
}

/// The figures that `df` shows once all written bytes are on the device.
fn reported_space(path: &Path) -> io::Result<DiskSpace> {
    // Order: bytes that reach the device meanwhile count twice, rather than not at all.
    let pending_bytes = btrfs::pending_bytes(path).unwrap_or(0);
    let answer = rustix::fs::statvfs(path)?;
    if answer.f_blocks == 0 {
        return Ok(DiskSpace::UNKNOWN);
    }
    Ok(DiskSpace {
        file_system: answer.f_fsid,
        total_bytes: answer.f_frsize.saturating_mul(answer.f_blocks),
        usable_bytes: answer.f_frsize.saturating_mul(answer.f_bavail).saturating_sub(pending_bytes),
    })
}
