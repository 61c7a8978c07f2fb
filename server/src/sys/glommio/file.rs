//! File operations that go through the shard's ring: cold reads, syncs and direct writes.
//!
//! They need a kernel worker. If a limit on threads leaves the ring without any, a helper thread performs them.

use std::io;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Once;

use bytes::{Bytes, BytesMut};
use corelane_core::base::FilePosition;
use corelane_core::limits::BLOCK_BYTES;

use super::ring::IoRequest;
use super::shard::{Operation, Shard};
use crate::sys::linux::device::Resize;
use crate::sys::linux::file::{self, File};
use crate::sys::linux::workers::Lane;
use crate::sys::linux::{Host, device, thread_limit};
use crate::sys::{BlockBuffer, OpenMode};

/// Appends `len` bytes of a file to `buffer`; fewer at its end.
pub(super) async fn read(
    shard: Rc<Shard>,
    file: File,
    mut position: u64,
    len: usize,
    mut buffer: BytesMut,
) -> io::Result<BytesMut> {
    let end = buffer.len() + len;
    while buffer.len() < end {
        let len = end - buffer.len();
        let (result, request) =
            Operation::start(&shard, IoRequest::Read { file: file.clone(), position, buffer, len }).await;
        let IoRequest::Read { buffer: back, .. } = request else {
            unreachable!("an operation gives back its own request")
        };
        buffer = back;
        if never_ran(&result) {
            return shard.work(Lane::Quick, move || file::read_rest(&file, position, len, buffer)).await;
        }
        match result? {
            0 => break,
            count => position += u64::from(count),
        }
    }
    Ok(buffer)
}

/// Writes the first `bytes` of `buffer` past the page cache and waits until the device has them.
pub(super) async fn write_buffer(
    shard: Rc<Shard>,
    file: File,
    position: FilePosition,
    mut buffer: BlockBuffer,
    bytes: usize,
) -> (io::Result<()>, BlockBuffer) {
    let mut written = 0;
    while written < bytes {
        let request =
            IoRequest::WriteBlocks { file: file.clone(), position: position.0, buffer, range: written..bytes };
        let (result, request) = Operation::start(&shard, request).await;
        let IoRequest::WriteBlocks { buffer: back, .. } = request else {
            unreachable!("an operation gives back its own request")
        };
        buffer = back;
        if never_ran(&result) {
            let rest = buffer.first(bytes)[written / BLOCK_BYTES..].to_vec();
            let write = move || device::write_blocks_now(&file, position.plus(written as u64), &rest);
            return (shard.work(Lane::Journal, write).await, buffer);
        }
        let count = match result {
            Ok(count) => count as usize,
            Err(error) => return (Err(error), buffer),
        };
        if count == 0 || !count.is_multiple_of(BLOCK_BYTES) {
            let error = io::Error::new(io::ErrorKind::WriteZero, format!("{count} bytes of a block were written"));
            return (Err(error), buffer);
        }
        written += count;
    }
    (Ok(()), buffer)
}

/// One write past the page cache, without a sync.
pub(super) async fn write_direct(
    shard: Rc<Shard>,
    file: File,
    position: FilePosition,
    slices: Vec<Bytes>,
) -> io::Result<usize> {
    let vector = |slice: &Bytes| libc::iovec { iov_base: slice.as_ptr().cast_mut().cast(), iov_len: slice.len() };
    let vectors = slices.iter().map(vector).collect();
    let request = IoRequest::WriteSlices { file, position: position.0, slices, vectors };
    let (result, request) = Operation::start(&shard, request).await;
    let IoRequest::WriteSlices { file, slices, .. } = request else {
        unreachable!("an operation gives back its own request")
    };
    if never_ran(&result) {
        return shard.work(Lane::Device, move || device::write_direct_now(&file, position, &slices)).await;
    }
    match result? {
        0 => Err(io::ErrorKind::WriteZero.into()),
        count => Ok(count as usize),
    }
}

/// A helper thread repeats what fails here: Linux before 6.9 cannot truncate in a ring, and a full XFS needs more
/// steps.
pub(super) async fn resize(shard: Rc<Shard>, file: File, change: Resize) -> io::Result<()> {
    if Operation::start(&shard, IoRequest::Resize { file: file.clone(), change }).await.0.is_ok() {
        return Ok(());
    }
    shard.work(Lane::Device, move || device::resize_now(&file, change)).await
}

/// Syncs a file's data (fdatasync). Concurrent syncs can share one commit of the file system's journal.
pub(super) async fn sync_data(shard: Rc<Shard>, file: File) -> io::Result<()> {
    sync(shard, file, false).await
}

/// Syncs the entries of a directory.
pub(super) async fn sync_directory(shard: Rc<Shard>, path: PathBuf) -> io::Result<()> {
    let file = file::open(Rc::clone(&shard), path, OpenMode::Read).await?;
    sync(shard, file, true).await
}

async fn sync(shard: Rc<Shard>, file: File, is_whole: bool) -> io::Result<()> {
    let result = Operation::start(&shard, IoRequest::Sync { file: file.clone(), is_whole }).await.0;
    if never_ran(&result) {
        let sync_now = if is_whole { device::sync_now } else { device::sync_data_now };
        return shard.work(Lane::Device, move || sync_now(&file)).await;
    }
    result.map(drop)
}

/// Whether the kernel took the operation out of its queue for lack of a worker (`create_worker_cont` in Linux's
/// `io_uring/io-wq.c`). We never cancel one whose caller still waits.
fn never_ran(result: &io::Result<u32>) -> bool {
    static WARNING: Once = Once::new();
    let is_cancelled = result.as_ref().is_err_and(|error| error.raw_os_error() == Some(libc::ECANCELED));
    if is_cancelled {
        WARNING.call_once(|| {
            tracing::warn!("io_uring could not start a worker, so disk I/O is slower; {}", thread_limit::REMEDY);
        });
    }
    is_cancelled
}
