//! The two ways in which btrfs differs when a disk fills up.
//!
//! `statvfs` counts written bytes as free until their extents are recorded, which can take 30 s. And a truncation frees
//! only the extents that it removes as a whole.

use std::io;
use std::os::fd::AsRawFd;
use std::path::Path;

use corelane_core::limits::RESERVE_PARTITION_BYTES;
use rustix::fs::{FallocateFlags, StatFs, fallocate};

use super::check;

/// Linux's `struct btrfs_ioctl_fs_info_args`.
#[repr(C)]
struct Info {
    _devices: [u64; 2],
    id: [u8; 16],
    _rest: [u8; 992],
}

pub(super) fn is_btrfs(found: &StatFs) -> bool {
    const BTRFS_SUPER_MAGIC: rustix::fs::FsWord = 0x9123_683e;
    found.f_type == BTRFS_SUPER_MAGIC
}

/// The bytes that all processes have written, and that `statvfs` still reports as free; 0 on other file systems.
pub(super) fn pending_bytes(directory: &Path) -> io::Result<u64> {
    if !is_btrfs(&rustix::fs::statfs(directory)?) {
        return Ok(0);
    }
    let id = file_system_id(directory)?;
    let counter = |name: &str| -> io::Result<u64> {
        let text = std::fs::read_to_string(format!("/sys/fs/btrfs/{id}/allocation/data/{name}"))?;
        text.trim().parse().map_err(|_| io::ErrorKind::InvalidData.into())
    };
    // Order: writeback moves bytes from the first counter to the second, so none is missed.
    Ok(counter("bytes_may_use")?.saturating_add(counter("bytes_reserved")?))
}

fn file_system_id(directory: &Path) -> io::Result<String> {
    const BTRFS_IOC_FS_INFO: libc::Ioctl = libc::_IOR::<Info>(0x94, 31);
    let file = std::fs::File::open(directory)?;
    let mut info = Info { _devices: [0; 2], id: [0; 16], _rest: [0; 992] };
    // SAFETY: the kernel reads and writes one structure of the size that the request states.
    check(unsafe { libc::ioctl(file.as_raw_fd(), BTRFS_IOC_FS_INFO, &raw mut info) })?;
    let mut id = format!("{:032x}", u128::from_be_bytes(info.id));
    for position in [8, 13, 18, 23] {
        id.insert(position, '-');
    }
    Ok(id)
}

/// Allocates a range in small extents, so that each step by which a reserve shrinks frees space.
pub(super) fn allocate(file: &std::fs::File, mut position: u64, len: u64) -> rustix::io::Result<()> {
    let end = position + len;
    while position < end {
        let next = (position + 1).next_multiple_of(RESERVE_PARTITION_BYTES).min(end);
        fallocate(file, FallocateFlags::KEEP_SIZE, position, next - position)?;
        position = next;
        super::give_way();
    }
    Ok(())
}
