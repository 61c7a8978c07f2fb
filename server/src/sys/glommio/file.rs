//! File operations that go through the shard's ring: cold reads, syncs and direct writes.

use std::io;
use std::path::PathBuf;
use std::rc::Rc;

use bytes::BytesMut;
use corelane_core::base::FilePosition;
use corelane_core::limits::BLOCK_BYTES;
use corelane_core::log::blocks::{Block, bytes_of};

use super::ring::IoRequest;
use super::shard::{Operation, Shard};
use crate::sys::OpenMode;
use crate::sys::linux::file::{self, File};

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

/// Writes blocks past the page cache and waits until the device has them.
pub(super) async fn write_blocks(
    shard: Rc<Shard>,
    file: File,
    position: FilePosition,
    mut blocks: Vec<Block>,
) -> io::Result<()> {
    let mut written = 0;
    while written < bytes_of(&blocks).len() {
        let request = IoRequest::WriteBlocks { file: file.clone(), position: position.0, blocks, written };
        let (result, request) = Operation::start(&shard, request).await;
        let IoRequest::WriteBlocks { blocks: back, .. } = request else {
            unreachable!("an operation gives back its own request")
        };
        blocks = back;
        let count = result? as usize;
        if count == 0 || !count.is_multiple_of(BLOCK_BYTES) {
            return Err(io::Error::new(io::ErrorKind::WriteZero, format!("{count} bytes of a block were written")));
        }
        written += count;
    }
    Ok(())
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
