//! Finds out whether a read would wait for the device.

use std::os::fd::AsRawFd;

use super::File;

/// Whether cachestat(2) sees the first page of a file that was just written.
#[must_use]
pub fn has_cachestat(file: &std::fs::File) -> bool {
    by_cachestat(file, 0, 1) == Some(true)
}

/// Whether the page cache holds the whole range.
pub(super) fn is_resident(file: &File, position: u64, len: usize) -> bool {
    by_cachestat(file, position, len) == Some(true) || by_mincore(file, position, len)
}

/// The same by cachestat(2). `None` if the kernel lacks that.
pub(super) fn by_cachestat(file: &impl AsRawFd, position: u64, len: usize) -> Option<bool> {
    /// Since Linux 6.5; the same number on every architecture.
    const SYS_CACHESTAT: libc::c_long = 451;
    let page_bytes = rustix::param::page_size() as u64;
    let range = [position, len as u64];
    let mut pages = [0u64; 5];
    // SAFETY: the kernel reads the two numbers of the range and writes five counts.
    let answer = unsafe { libc::syscall(SYS_CACHESTAT, file.as_raw_fd(), range.as_ptr(), pages.as_mut_ptr(), 0) };
    let first = position / page_bytes;
    let end = (position + len as u64).div_ceil(page_bytes);
    (answer == 0).then_some(pages[0] >= end - first)
}

/// The same by mincore(2), for three system calls. It also works before Linux 6.5, and on overlayfs, where cachestat(2)
/// looks at a file that never has pages.
pub(super) fn by_mincore(file: &File, position: u64, len: usize) -> bool {
    let page_bytes = rustix::param::page_size();
    let skipped = (position % page_bytes as u64) as usize;
    let Ok(start) = libc::off_t::try_from(position - skipped as u64) else { return false };
    let bytes = skipped + len;
    // SAFETY: the kernel chooses unused addresses, and nothing accesses them.
    let map =
        unsafe { libc::mmap(std::ptr::null_mut(), bytes, libc::PROT_NONE, libc::MAP_SHARED, file.as_raw_fd(), start) };
    if map == libc::MAP_FAILED {
        return false;
    }
    let mut pages = vec![0_u8; bytes.div_ceil(page_bytes)];
    // SAFETY: the kernel writes one byte for each page of the mapping.
    let answer = unsafe { libc::mincore(map, bytes, pages.as_mut_ptr()) };
    // SAFETY: only this function knows the mapping.
    unsafe { libc::munmap(map, bytes) };
    answer == 0 && pages.iter().all(|page| page & 1 == 1)
}
