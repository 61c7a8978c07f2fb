//! Counts the speculative preallocation of XFS, which `statvfs` reports as used.
//!
//! XFS allocates space past the end of a growing file, up to about its length. It takes that space back before a
//! buffered write fails, so it is free for our purposes. Nothing here truncates a file, so no record is at risk.
//!
//! Only open files of this process are counted. XFS frees the space of others at their first close, or by a timer.

use std::collections::BTreeMap;
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use super::check;
use super::file::{File, WeakFile};
use super::workers::lock;

/// XFS preallocates at least this much. A smaller surplus is the rest of a block, or the file's extent tree.
const PREALLOCATION_BYTES_MIN: u64 = 64 * 1024;
pub(super) const XFS_SUPER_MAGIC: rustix::fs::FsWord = 0x5846_5342;
/// The unit of `st_blocks`.
const STAT_BLOCK_BYTES: u64 = 512;
/// Marks a file that has ever had an `fallocate`. XFS does not take its blocks back.
const FS_XFLAG_PREALLOC: u32 = 2;

/// The files on XFS that are open for writing, by device. Only helper threads take the lock, and never across I/O.
static FILES: Mutex<BTreeMap<u64, Vec<WeakFile>>> = Mutex::new(BTreeMap::new());

/// The writes to one file. They let a measurement skip idle files.
#[derive(Default)]
pub(super) struct Writes {
    count: AtomicU64,
    /// The count at which the file was last seen to have none.
    without_preallocation: AtomicU64,
}

impl Writes {
    /// Follows each write. A file has one writer at a time, so this needs no locked instruction.
    pub(super) fn add(&self) {
        self.count.store(self.count.load(Ordering::Relaxed) + 1, Ordering::Release);
    }

    fn may_have_preallocated(&self) -> bool {
        self.count.load(Ordering::Relaxed) != self.without_preallocation.load(Ordering::Relaxed)
    }
}

/// Linux's `struct fsxattr`.
#[repr(C)]
#[derive(Default)]
struct Attributes {
    flags: u32,
    /// With this hint, XFS does not speculate.
    extent_bytes: u32,
    _extents: u32,
    /// Under a project quota, `statvfs` reports only the space of that project.
    project: u32,
    _rest: [u32; 3],
}

/// Notes a file that was opened for buffered writes.
pub(super) fn track(file: &File) {
    if rustix::fs::fstatfs(file.as_std()).is_ok_and(|found| found.f_type == XFS_SUPER_MAGIC)
        && let Ok(status) = file.as_std().metadata()
    {
        lock(&FILES).entry(status.dev()).or_default().push(file.downgrade());
    }
}

/// The bytes that the file system of a directory can take back.
pub(super) fn reclaimable_bytes(directory: &Path) -> io::Result<u64> {
    let files = candidates(directory.metadata()?.dev());
    if files.is_empty() {
        return Ok(0);
    }
    let project = attributes(&std::fs::File::open(directory)?)?.project;
    // A file may be open twice.
    let mut by_inode = BTreeMap::new();
    for file in files.iter().filter_map(WeakFile::upgrade) {
        // Order: a write that this measurement misses is counted later.
        let writes = file.writes().count.load(Ordering::Acquire);
        let status = file.as_std().metadata()?;
        let bytes = (status.blocks() * STAT_BLOCK_BYTES).saturating_sub(status.len());
        if bytes < PREALLOCATION_BYTES_MIN {
            file.writes().without_preallocation.store(writes, Ordering::Relaxed);
            continue;
        }
        let found = attributes(file.as_std())?;
        if found.flags & FS_XFLAG_PREALLOC == 0 && found.extent_bytes == 0 && found.project == project {
            by_inode.insert(status.ino(), bytes);
        }
    }
    Ok(by_inode.values().sum())
}

/// The files of a device that may have preallocation. Forgets the closed ones.
pub(super) fn candidates(device: u64) -> Vec<WeakFile> {
    let mut found = Vec::new();
    if let Some(files) = lock(&FILES).get_mut(&device) {
        files.retain(|weak| {
            let Some(file) = weak.upgrade() else { return false };
            if file.writes().may_have_preallocated() {
                found.push(weak.clone());
            }
            true
        });
    }
    found
}

fn attributes(file: &std::fs::File) -> io::Result<Attributes> {
    const FS_IOC_FSGETXATTR: libc::Ioctl = libc::_IOR::<Attributes>(b'X' as u32, 31);
    let mut found = Attributes::default();
    // SAFETY: the kernel writes one structure of the size that the request states.
    check(unsafe { libc::ioctl(file.as_raw_fd(), FS_IOC_FSGETXATTR, &raw mut found) })?;
    Ok(found)
}
