//! File operations. Those that the page cache can serve run inline, and all others run off the shard.

use std::io;
use std::os::fd::{AsRawFd, RawFd};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::{Duration, Instant};

use bytes::{Buf, Bytes, BytesMut};
use corelane_core::base::{FilePosition, Timestamp};
use corelane_core::limits::{APPEND_BYTES_MAX, BLOCK_BYTES, QUEUED_CLOSES_MAX};
use rustix::fs::{AtFlags, FallocateFlags, FsWord, Stat, StatxFlags, fallocate, fstat, fstatfs, statx};
use rustix::io::{Errno, pwrite, pwritev, retry_on_intr};

use super::direct_reads::Readers;
use super::page_cache::{by_cachestat, by_mincore, is_resident};
use super::preallocation::{self, Writes};
use super::vectors::Vectors;
use super::workers::{self, Lane, Workers};
use super::{Host, Resources, check, clock};
use crate::sys::OpenMode;

/// Bytes that a read copies from the page cache in one call.
const READ_BYTES_MAX: usize = 256 * 1024;
/// Slices of one write call.
const WRITE_SLICES_MAX: usize = 64;
/// Up to this size, a write of one copy costs less than a write of its slices.
const SMALL_WRITE_BYTES_MAX: usize = 8 * 1024;

/// An open file.
#[derive(Clone)]
pub struct File(Arc<Opened>);

struct Opened {
    /// `None` only while it is dropped.
    descriptor: Option<std::fs::File>,
    mode: OpenMode,
    workers: Arc<Workers>,
    writes: Writes,
    readers: Mutex<Readers>,
}

/// Refers to a file without keeping it open.
#[derive(Clone)]
pub(super) struct WeakFile(Weak<Opened>);

impl WeakFile {
    pub(super) fn upgrade(&self) -> Option<File> {
        self.0.upgrade().map(File)
    }

    pub(super) fn is_open(&self) -> bool {
        self.0.strong_count() > 0
    }
}

impl File {
    fn new(descriptor: std::fs::File, mode: OpenMode, workers: Arc<Workers>) -> Self {
        let descriptor = Some(descriptor);
        Self(Arc::new(Opened { descriptor, mode, workers, writes: Writes::default(), readers: Mutex::default() }))
    }

    /// Clones have the same number. No other file gets it while one of them, or a [`WeakFile`], exists.
    pub(super) fn identity(&self) -> usize {
        Arc::as_ptr(&self.0).addr()
    }

    pub(super) fn readers(&self) -> MutexGuard<'_, Readers> {
        workers::lock(&self.0.readers)
    }

    /// Opens the file once more, for reads past the page cache. Its name may have changed or gone. For helper threads.
    pub(super) fn open_direct_now(&self) -> io::Result<Self> {
        // btrfs, ZFS, tmpfs and FUSE state no alignment. They accept the flag, but may copy or cache all the same.
        if !(1..=BLOCK_BYTES).contains(&direct_alignment(self)) {
            return Err(io::ErrorKind::Unsupported.into());
        }
        let path = format!("/proc/self/fd/{}", self.as_raw_fd());
        let descriptor = std::fs::OpenOptions::new().read(true).custom_flags(libc::O_DIRECT).open(path)?;
        Ok(Self::new(descriptor, OpenMode::Read, Arc::clone(&self.0.workers)))
    }

    pub(super) fn downgrade(&self) -> WeakFile {
        WeakFile(Arc::downgrade(&self.0))
    }

    pub(in crate::sys) fn is_shared(&self) -> bool {
        Arc::strong_count(&self.0) > 1
    }

    pub(in crate::sys) fn is_written_behind(&self) -> bool {
        self.0.mode == OpenMode::Direct
    }

    pub(super) fn writes(&self) -> &Writes {
        &self.0.writes
    }

    pub(super) fn as_std(&self) -> &std::fs::File {
        self.0.descriptor.as_ref().expect("open until dropped")
    }
}

impl AsRef<std::fs::File> for File {
    fn as_ref(&self) -> &std::fs::File {
        self.as_std()
    }
}

impl AsRawFd for File {
    fn as_raw_fd(&self) -> RawFd {
        self.as_std().as_raw_fd()
    }
}

impl Drop for Opened {
    /// Closes on a helper thread: the last close of an unlinked file frees its blocks, which may take long.
    fn drop(&mut self) {
        let descriptor = self.descriptor.take();
        // Opens overtake the device lane, so a long queue there would use up the descriptors.
        let is_linked = |file: &std::fs::File| fstat(file).is_ok_and(|status| status.st_nlink > 0);
        let is_urgent = self.workers.queued(Lane::Device) >= QUEUED_CLOSES_MAX && descriptor.iter().any(is_linked);
        self.workers.run_detached(if is_urgent { Lane::Quick } else { Lane::Device }, move || drop(descriptor));
    }
}

pub(crate) async fn open(shard: Rc<impl Host>, path: PathBuf, mode: OpenMode) -> io::Result<File> {
    let workers = Arc::clone(&shard.resources().jobs.workers);
    shard.work(Lane::Quick, move || open_now(&path, mode, workers)).await
}

fn open_now(path: &Path, mode: OpenMode, workers: Arc<Workers>) -> io::Result<File> {
    let mut options = std::fs::OpenOptions::new();
    options.read(true);
    match mode {
        OpenMode::Read => &mut options,
        OpenMode::Write => options.write(true),
        OpenMode::Create => options.write(true).create(true),
        OpenMode::CreateNew => options.write(true).create_new(true),
        OpenMode::Blocks | OpenMode::Direct => options.write(true).custom_flags(libc::O_DIRECT),
    };
    let file = match options.open(path) {
        Err(error) if mode == OpenMode::Direct && error.kind() == io::ErrorKind::InvalidInput => {
            Err(no_direct_writes())
        }
        opened => Ok(File::new(opened?, mode, workers)),
    }?;
    match mode {
        OpenMode::Read => {}
        OpenMode::Write | OpenMode::Create | OpenMode::CreateNew => preallocation::track(&file),
        OpenMode::Blocks => check_alignment(&file)?,
        OpenMode::Direct => check_direct_writes(&file)?,
    }
    Ok(file)
}

/// Admits only file systems that write in place, and whose `fallocate` both reserves and waits for direct writes.
fn check_direct_writes(file: &File) -> io::Result<()> {
    const EXT4_SUPER_MAGIC: FsWord = 0xEF53;
    /// It passes these calls on to its upper file system.
    const OVERLAYFS_SUPER_MAGIC: FsWord = 0x794C_7630;
    let known = [EXT4_SUPER_MAGIC, preallocation::XFS_SUPER_MAGIC, OVERLAYFS_SUPER_MAGIC];
    if !known.contains(&fstatfs(file.as_std())?.f_type) || !(1..=BLOCK_BYTES).contains(&direct_alignment(file)) {
        return Err(no_direct_writes());
    }
    match fallocate(file.as_std(), FallocateFlags::KEEP_SIZE, 0, 1) {
        Err(Errno::OPNOTSUPP | Errno::NOSYS) => Err(no_direct_writes()),
        reserved => Ok(reserved?),
    }
}

fn no_direct_writes() -> io::Error {
    io::Error::new(io::ErrorKind::Unsupported, "write-behind needs ext4 or XFS, with direct I/O and extents")
}

/// The alignment that direct I/O needs; 0 if the file system states none.
fn direct_alignment(file: &File) -> usize {
    let status = statx(file.as_std(), "", AtFlags::EMPTY_PATH, StatxFlags::DIOALIGN);
    status.map_or(0, |status| status.stx_dio_offset_align.max(status.stx_dio_mem_align) as usize)
}

/// Linux itself checks the alignment of direct I/O only at a write.
fn check_alignment(file: &File) -> io::Result<()> {
    let bytes = direct_alignment(file);
    if bytes > BLOCK_BYTES {
        return Err(io::Error::new(io::ErrorKind::InvalidInput, format!("O_DIRECT needs blocks of {bytes} bytes")));
    }
    Ok(())
}

/// Locks by an open-file-description lock: it excludes the record locks of Java's `FileChannel.tryLock`, and unlike
/// those it is not lost when this process closes another descriptor of the file.
pub(crate) async fn lock(shard: Rc<impl Host>, path: PathBuf) -> io::Result<File> {
    let workers = Arc::clone(&shard.resources().jobs.workers);
    shard
        .work(Lane::Quick, move || {
            let file = open_now(&path, OpenMode::Create, workers)?;
            let whole = libc::flock {
                l_type: libc::F_WRLCK as _,
                l_whence: libc::SEEK_SET as _,
                l_start: 0,
                l_len: 0,
                l_pid: 0,
            };
            // SAFETY: the lock description lives through the call.
            match check(unsafe { libc::fcntl(file.as_raw_fd(), libc::F_OFD_SETLK, &raw const whole) }) {
                Ok(_) => Ok(file),
                Err(error) if matches!(error.raw_os_error(), Some(libc::EACCES | libc::EAGAIN)) => {
                    Err(io::ErrorKind::WouldBlock.into())
                }
                Err(error) => Err(error),
            }
        })
        .await
}

pub(crate) fn len(file: &File) -> io::Result<u64> {
    u64::try_from(fstat(file.as_std())?.st_size).map_err(io::Error::other)
}

pub(crate) fn modified(file: &File) -> io::Result<Timestamp> {
    Ok(modified_at(&fstat(file.as_std())?))
}

pub(super) fn modified_at(status: &Stat) -> Timestamp {
    Timestamp(status.st_mtime.saturating_mul(1_000).saturating_add(status.st_mtime_nsec.cast_signed() / 1_000_000))
}

pub(crate) async fn read_at(shard: Rc<impl Host>, file: File, position: FilePosition, len: usize) -> io::Result<Bytes> {
    let mut position = position.0;
    let mut len = len;
    if len > READ_BYTES_MAX {
        // The caller may request more than the file has, so allocate only for the bytes that exist.
        let left = self::len(&file)?.saturating_sub(position);
        len = usize::try_from(left).unwrap_or(usize::MAX).min(len);
    }
    let mut buffer = BytesMut::with_capacity(len);
    let direct_reads = &shard.resources().direct_reads;
    while buffer.len() < len {
        let want = (len - buffer.len()).min(READ_BYTES_MAX);
        direct_reads.wait(&file, position).await;
        let copied = direct_reads.read(&file, position, want, |bytes| {
            buffer.extend_from_slice(bytes);
            Ok(bytes.len())
        });
        match copied.map_or_else(|| read_cached(&file, position, want, &mut buffer), |count| count.map(Some)) {
            Ok(Some(0)) => break,
            Ok(Some(count)) => {
                position += count as u64;
                if buffer.len() < len && count == READ_BYTES_MAX {
                    shard.pace().await;
                }
            }
            Ok(None) => {
                let rest = len - buffer.len();
                return shard.read_cold(file, position, rest, buffer).await.map(BytesMut::freeze);
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(buffer.freeze())
}

/// Appends up to `want` bytes of the file to `buffer`, which has the capacity. Returns `None` if they are not in the
/// page cache.
fn read_cached(file: &File, position: u64, want: usize, buffer: &mut BytesMut) -> io::Result<Option<usize>> {
    // On newer kernels even such a read starts the read-ahead, and sleeps while the device's queue is full.
    let if_resident =
        |buffer: &mut BytesMut| by_mincore(file, position, want).then(|| read_some(file, position, want, buffer, 0));
    if by_cachestat(file, position, want) == Some(false) {
        return if_resident(buffer).transpose();
    }
    match read_some(file, position, want, buffer, libc::RWF_NOWAIT) {
        Err(error) if error.raw_os_error() == Some(libc::EAGAIN) => Ok(None),
        Err(error) if error.raw_os_error() == Some(libc::EOPNOTSUPP) => if_resident(buffer).transpose(),
        result => result.map(Some),
    }
}

/// Appends `rest` bytes of the file to `buffer`, and waits for the device.
pub(crate) fn read_rest(file: &File, mut position: u64, rest: usize, mut buffer: BytesMut) -> io::Result<BytesMut> {
    let end = buffer.len() + rest;
    while buffer.len() < end {
        let want = end - buffer.len();
        match read_some(file, position, want, &mut buffer, 0) {
            Ok(0) => break,
            Ok(count) => position += count as u64,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(buffer)
}

/// Appends up to `want` bytes of the file to `buffer`, which has the capacity.
fn read_some(file: &File, position: u64, want: usize, buffer: &mut BytesMut, flags: i32) -> io::Result<usize> {
    let position = libc::off64_t::try_from(position).map_err(io::Error::other)?;
    // The `preadv2` of rustix takes only initialised memory, and zeroing would cost a pass over each read.
    let spare = buffer.spare_capacity_mut();
    let vector = libc::iovec { iov_base: spare.as_mut_ptr().cast(), iov_len: spare.len().min(want) };
    // SAFETY: the vector names spare capacity of a buffer that nobody else has.
    let count = unsafe { libc::preadv2(file.as_raw_fd(), &raw const vector, 1, position, flags) };
    let count = usize::try_from(count).map_err(|_| io::Error::last_os_error())?;
    // SAFETY: the kernel has written `count` bytes there.
    unsafe { buffer.set_len(buffer.len() + count) };
    Ok(count)
}

/// Loads a range into the page cache, so that sending it does not wait for the device.
pub(crate) async fn make_resident(shard: &Rc<impl Host>, file: &File, position: u64, len: usize) -> io::Result<()> {
    if is_resident(file, position, len) {
        return Ok(());
    }
    shard.read_cold(file.clone(), position, len, BytesMut::with_capacity(len)).await.map(drop)
}

pub(in crate::sys) fn try_write_at<'a>(
    resources: &Resources,
    file: &File,
    position: FilePosition,
    slices: impl Iterator<Item = &'a [u8]> + Clone,
) -> io::Result<bool> {
    if resources.stall_guard.is_stalled(false) || slices.clone().map(<[u8]>::len).sum::<usize>() > SMALL_WRITE_BYTES_MAX
    {
        return Ok(false);
    }
    let mut buffer = resources.write_buffer.borrow_mut();
    buffer.clear();
    slices.for_each(|slice| buffer.extend_from_slice(slice));
    let started = clock::recent();
    let written = retry_on_intr(|| pwrite(file.as_std(), &buffer, position.0))?;
    file.writes().add();
    resources.stall_guard.record(false, Duration::from_nanos(clock::now().since_ns(started)));
    Ok(written == buffer.len())
}

pub(crate) async fn write_at(
    shard: Rc<impl Host>,
    file: File,
    position: FilePosition,
    mut slices: Vec<Bytes>,
) -> io::Result<()> {
    slices.retain(|slice| !slice.is_empty());
    slices.reverse();
    let is_large = slices.iter().map(Bytes::len).sum::<usize>() > 2 * APPEND_BYTES_MAX;
    let mut rest = Rest { file, position: position.0, slices };
    let stall_guard = &shard.resources().stall_guard;
    while !rest.slices.is_empty() {
        if rest.position - position.0 >= APPEND_BYTES_MAX as u64 {
            shard.pace().await;
        }
        if stall_guard.is_stalled(is_large) {
            #[cfg(test)]
            stall_guard.handed_over.set(stall_guard.handed_over.get() + 1);
            let started = Instant::now();
            let took = shard.work(Lane::Quick, move || rest.write_all()).await?;
            tracing::trace!(waited = ?started.elapsed(), ?took, "a write went to a helper while the device stalls");
            stall_guard.record(is_large, took);
            return Ok(());
        }
        let started = clock::now();
        rest.write_some()?;
        stall_guard.record(is_large, Duration::from_nanos(clock::now().since_ns(started)));
    }
    Ok(())
}

/// The remainder of a write. If it is dropped early, a helper thread writes it.
struct Rest {
    file: File,
    position: u64,
    /// In reverse order, so that the next slice is cheap to remove.
    slices: Vec<Bytes>,
}

impl Rest {
    /// For a helper thread. Returns the time of the longest call.
    fn write_all(&mut self) -> io::Result<Duration> {
        let mut longest = Duration::ZERO;
        loop {
            let started = Instant::now();
            self.write_some()?;
            longest = longest.max(started.elapsed());
            if self.slices.is_empty() {
                return Ok(longest);
            }
            super::give_way();
        }
    }

    /// One write call, to the next multiple of [`APPEND_BYTES_MAX`] at most. After an error nothing is left.
    fn write_some(&mut self) -> io::Result<()> {
        match write_some(&self.file, self.position, &mut self.slices) {
            Ok(written) => {
                self.position += written as u64;
                Ok(())
            }
            Err(error) => {
                self.slices.clear();
                Err(error)
            }
        }
    }
}

impl Drop for Rest {
    fn drop(&mut self) {
        if !self.slices.is_empty() {
            let (file, slices) = (self.file.clone(), std::mem::take(&mut self.slices));
            let mut rest = Self { file, position: self.position, slices };
            // The caller is gone, so an error is ignored, as if the write had failed before the drop.
            self.file.0.workers.run_detached(Lane::Quick, move || drop(rest.write_all()));
        }
    }
}

/// One write call, to the next multiple of [`APPEND_BYTES_MAX`] at most. Removes the written bytes from `slices`, which
/// is in reverse order.
fn write_some(file: &File, position: u64, slices: &mut Vec<Bytes>) -> io::Result<usize> {
    let bytes_max = APPEND_BYTES_MAX - (position % APPEND_BYTES_MAX as u64) as usize;
    let vectors = Vectors::<WRITE_SLICES_MAX>::of(slices.iter().rev().map(|slice| &slice[..]), bytes_max);
    let written = retry_on_intr(|| pwritev(file.as_std(), vectors.as_slice(), position))?;
    file.writes().add();
    if written == 0 {
        return Err(io::ErrorKind::WriteZero.into());
    }
    let mut left = written;
    while left > 0 {
        let first = slices.last_mut().expect("no more is written than there was");
        let part = left.min(first.len());
        first.advance(part);
        left -= part;
        if first.is_empty() {
            slices.pop();
        }
    }
    Ok(written)
}
