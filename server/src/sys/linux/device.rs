//! Calls on files that may wait for the device, for helper threads.
//!
//! Syncs and synchronous writes go through libc, which rustix bypasses.
//! tests/harness/slow_syncs.c intercepts them there.

use std::io::{self, IoSlice};
use std::os::fd::AsRawFd;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use corelane_core::base::FilePosition;
use corelane_core::limits::BLOCK_BYTES;
use corelane_core::log::blocks::{Block, bytes_of};
use rustix::fs::{FallocateFlags, fallocate, fstat, fstatfs};
use rustix::io::Errno;

use super::file::{File, WeakFile};
use super::{btrfs, check, preallocation};

static SYNCS_ARE_SKIPPED: AtomicBool = AtomicBool::new(false);

/// Makes the syncs of the epoll runtime do nothing. This is only for a process whose data are all removed at its end.
pub fn skip_syncs() {
    SYNCS_ARE_SKIPPED.store(true, Ordering::Relaxed);
}

/// A change of the blocks that a file has.
#[derive(Clone, Copy)]
pub(crate) enum Resize {
    Truncate { len: u64 },
    Reserve { position: FilePosition, len: u64 },
}

pub(crate) fn resize_now(file: &File, change: Resize) -> io::Result<()> {
    match change {
        Resize::Truncate { len } => file.as_std().set_len(len),
        Resize::Reserve { position, len } => reserve_now(file, position, len),
    }
}

fn reserve_now(file: &File, position: FilePosition, len: u64) -> io::Result<()> {
    if fstatfs(file.as_std()).is_ok_and(|found| btrfs::is_btrfs(&found)) {
        return match btrfs::allocate(file.as_std(), position.0, len) {
            Err(Errno::OPNOTSUPP | Errno::NOSYS) => Ok(()),
            result => Ok(result?),
        };
    }
    let allocate = || fallocate(file.as_std(), FallocateFlags::KEEP_SIZE, position.0, len);
    match allocate() {
        Err(Errno::NOSPC) => {
            let others = preallocation::candidates(fstat(file.as_std())?.st_dev);
            if others.is_empty() {
                return Err(Errno::NOSPC.into());
            }
            // For this call, XFS takes preallocation back only from files without dirty pages.
            for other in others.iter().filter_map(WeakFile::upgrade) {
                // This does not wait, so the next sync of that file still gets any error.
                let _ = writeback_now(&other, FilePosition(0), 0);
            }
            Ok(allocate()?)
        }
        Err(Errno::OPNOTSUPP | Errno::NOSYS) => Ok(()),
        result => Ok(result?),
    }
}

pub(crate) fn writeback_now(file: &File, position: FilePosition, len: u64) -> io::Result<()> {
    let position = libc::off64_t::try_from(position.0).map_err(io::Error::other)?;
    let len = libc::off64_t::try_from(len).map_err(io::Error::other)?;
    let flags = libc::SYNC_FILE_RANGE_WRITE;
    // SAFETY: a plain call on an open descriptor.
    check(unsafe { libc::sync_file_range(file.as_raw_fd(), position, len, flags) }).map(drop)
}

/// Syncs the data of a file, and the length needed to read it.
pub(crate) fn sync_data_now(file: &File) -> io::Result<()> {
    if SYNCS_ARE_SKIPPED.load(Ordering::Relaxed) { Ok(()) } else { file.as_std().sync_data() }
}

/// Syncs the data and metadata of a file or directory.
pub(crate) fn sync_now(file: &File) -> io::Result<()> {
    if SYNCS_ARE_SKIPPED.load(Ordering::Relaxed) { Ok(()) } else { file.as_std().sync_all() }
}

/// Writes blocks past the page cache and waits until the device has them.
pub(crate) fn write_blocks_now(file: &File, position: FilePosition, blocks: &[Block]) -> io::Result<()> {
    let mut rest = bytes_of(blocks);
    let mut position = libc::off64_t::try_from(position.0).map_err(io::Error::other)?;
    while !rest.is_empty() {
        let vector = libc::iovec { iov_base: rest.as_ptr().cast_mut().cast(), iov_len: rest.len() };
        let count = uninterrupted(|| {
            // SAFETY: the vector names bytes that live through the call, and the kernel only reads them.
            let count = unsafe { libc::pwritev2(file.as_raw_fd(), &raw const vector, 1, position, libc::RWF_DSYNC) };
            usize::try_from(count).map_err(|_| io::Error::last_os_error())
        })?;
        if count == 0 || !count.is_multiple_of(BLOCK_BYTES) {
            return Err(io::Error::new(io::ErrorKind::WriteZero, format!("{count} bytes of a block were written")));
        }
        position += count as libc::off64_t;
        rest = &rest[count..];
    }
    Ok(())
}

/// One write past the page cache, without a sync.
pub(crate) fn write_direct_now(file: &File, position: FilePosition, slices: &[Bytes]) -> io::Result<usize> {
    let vectors = Vec::from_iter(slices.iter().map(|slice| IoSlice::new(slice)));
    let count = uninterrupted(|| Ok(rustix::io::pwritev(file.as_std(), &vectors, position.0)?))?;
    if count == 0 { Err(io::ErrorKind::WriteZero.into()) } else { Ok(count) }
}

/// Retries a call after EINTR.
fn uninterrupted<T>(mut call: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    loop {
        match call() {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            result => return result,
        }
    }
}
