//! File operations that go through the shard's ring: cold reads, syncs and direct writes.

use std::io;
use std::path::PathBuf;
use std::rc::Rc;

use bytes::BytesMut;
use corelane_core::base::FilePosition;
use corelane_core::limits::BLOCK_BYTES;

use super::ring::IoRequest;
use super::shard::{Operation, Shard};
use crate::sys::linux::file::{self, File};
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

/// Syncs a file's data (fdatasync). Concurrent syncs can share one commit of the file system's journal.
pub(super) async fn sync_data(shard: Rc<Shard>, file: File) -> io::Result<()> {
    Operation::start(&shard, IoRequest::Sync { file, is_whole: false }).await.0.map(drop)
}

/// Syncs the entries of a directory.
pub(super) async fn sync_directory(shard: Rc<Shard>, path: PathBuf) -> io::Result<()> {
    let file = file::open(Rc::clone(&shard), path, OpenMode::Read).await?;
    Operation::start(&shard, IoRequest::Sync { file, is_whole: true }).await.0.map(drop)
}
