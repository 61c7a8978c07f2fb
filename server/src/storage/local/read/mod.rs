//! Finds and reads the records in the segments of a log.
//!
//! A lookup goes from an index to a scan over the headers of a few batches ([`search`]). Data in the page cache is
//! read at once, other data off the shard.

pub(super) mod batches;
pub(super) mod ended_segments;
pub(super) mod index_search;
pub(super) mod search;
pub(super) mod tail;
pub(super) mod tail_cache;
pub(super) mod times;

use std::io;
use std::ops::Range;

use bytes::{Bytes, BytesMut};
use corelane_core::base::{FilePosition, Offset, Timestamp};
use corelane_core::log::names::SegmentFileKind;

use self::tail_cache::{Cached, PlannedRead, TailCache};
use super::LocalLog;
use super::locks::Segments;
use crate::storage::disk::{Buffered, Source};
use crate::sys::{OpenMode, Sys};

/// An open file of a log. Other layers can read it only through [`LocalLog::read`].
pub(in crate::storage) struct ReadHandle<File> {
    pub(super) file: File,
    /// Set for a `.log` whose end may be only in tail buffers.
    pub(super) segment: Option<Offset>,
}

/// The place of batches that a lookup has found. Any shard can read them, also after their segment is removed.
pub struct StoredBatches<File> {
    file: File,
    position: FilePosition,
    final_end: FilePosition,
    cached: Cached,
    buffered: Buffered,
}

impl<File> StoredBatches<File> {
    /// The position of the first batch in its segment.
    pub(crate) fn position(&self) -> FilePosition {
        self.position
    }

    /// How far the file may be [read ahead](Sys::read_ahead). Only a truncation changes visible records, and the log
    /// then opens its files anew.
    pub(crate) fn final_end(&self) -> FilePosition {
        self.final_end
    }

    /// Reads the first `len` bytes, from the shard's memory if it has them.
    pub(in crate::storage) async fn read<S: Sys<File = File>>(
        &self,
        sys: &S,
        cache: &TailCache,
        len: usize,
    ) -> io::Result<Bytes> {
        match cache.read(&self.cached, self.position, len) {
            Some(bytes) => Ok(bytes),
            None => self.buffered.read(sys, &self.file, self.position, len).await,
        }
    }

    /// Where the first bytes of a range of the batches are now. From memory, it stops after about `bytes_max`.
    pub(crate) fn source(&self, range: Range<FilePosition>, bytes_max: usize) -> Source {
        self.buffered.source(range, bytes_max)
    }

    /// Whether the batches begin in a tail buffer now.
    pub(crate) fn is_buffered(&self) -> bool {
        self.buffered.has(self.position)
    }

    /// The file, for the parts whose [source](Self::source) it is.
    pub(crate) fn file(&self) -> &File {
        &self.file
    }

    /// Whether the tail cache had the batches when they were found.
    pub(crate) fn was_cached(&self) -> bool {
        !matches!(self.cached, Cached::No)
    }

    /// Makes later reads bypass the tail cache, and frees a lent copy.
    pub(crate) fn forget_cached(&mut self) {
        self.cached = Cached::No;
    }

    /// A clone that bypasses the tail cache.
    pub(crate) fn uncached(&self) -> Self
    where
        File: Clone,
    {
        Self { file: self.file.clone(), cached: Cached::No, buffered: self.buffered.clone(), ..*self }
    }
}

impl TailCache {
    /// Whether [`copy_batches`](Self::copy_batches) would succeed now.
    pub(crate) fn has_batches<File>(&self, batches: &StoredBatches<File>, len: usize) -> bool {
        self.has(&batches.cached, batches.position, len)
    }

    /// Appends the first `len` bytes. Returns false, and appends nothing, if they are not all in memory.
    pub(crate) fn copy_batches<File>(&self, batches: &StoredBatches<File>, len: usize, to: &mut BytesMut) -> bool {
        self.copy(&batches.cached, batches.position, len, to)
    }

    /// Attaches a copy of the cached bytes to each read in a message for another shard, as far as the limits allow.
    /// Each read comes with the number of bytes that it needs.
    pub(crate) fn lend_batches<'a, File: 'a>(&self, reads: impl Iterator<Item = (&'a mut StoredBatches<File>, u64)>) {
        self.lend(reads.map(|(batches, len)| PlannedRead {
            cached: &mut batches.cached,
            position: batches.position,
            len: len as usize,
        }));
    }
}

impl<S: Sys> Segments<S> {
    /// Opens the `.log` of the segment at `base`.
    pub(in crate::storage) async fn open(&self, base: Offset) -> io::Result<ReadHandle<S::File>> {
        Ok(ReadHandle { file: self.files.segment_file(base, SegmentFileKind::Log).await?, segment: Some(base) })
    }

    /// The time of the last write to a segment.
    pub(in crate::storage) async fn modified(&self, base: Offset) -> io::Result<Timestamp> {
        self.sys.modified(&self.open(base).await?.file)
    }
}

impl<S: Sys> LocalLog<S> {
    /// Opens any file in the log's folder for a copy, and does not keep it open. `None` if it is gone.
    pub(in crate::storage) async fn open_for_copy(&self, name: &str) -> io::Result<Option<ReadHandle<S::File>>> {
        self.store_tail().await?;
        match self.files.open(self.files.directory().join(name), OpenMode::Read).await {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            opened => Ok(Some(ReadHandle { file: opened?, segment: None })),
        }
    }

    pub(in crate::storage) fn file_bytes(&self, handle: &ReadHandle<S::File>) -> io::Result<u64> {
        self.sys.len(&handle.file)
    }

    pub(in crate::storage) async fn read_batches(
        &self,
        batches: &StoredBatches<S::File>,
        len: usize,
    ) -> io::Result<Bytes> {
        batches.read(&self.sys, &self.tail.cache, len).await
    }
}
