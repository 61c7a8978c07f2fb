//! `.corelane_reserve`: disk space for the small writes that starts, elections and deletions need.
//!
//! The file has allocated blocks and no content. Such a write shortens it if the disk is full, and tries again. Appends
//! to topics never use it, except those to `__remote_log_metadata`. The length is the only state, so threads need no
//! lock, and a crash may leave any length.

use std::io;
use std::path::Path;

use bytes::Bytes;
use corelane_core::base::{FilePosition, Uuid};
use corelane_core::limits::{
    RESERVE_FILE_BYTES_MAX, RESERVE_FILE_BYTES_MIN, RESERVE_FILE_DISK_PARTS, RESERVE_PARTITION_BYTES,
    RESERVE_QUORUM_BYTES, RESERVE_RELEASES_MAX, RESERVE_START_BYTES,
};
use corelane_core::replication::PartitionKey;

use crate::error_hints::lacks_space;
use crate::sys::{DiskSpace, OpenMode, Sys};

const NAME: &str = ".corelane_reserve";

/// How much of the reserve a write may take.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Priority {
    /// The files beside the records of a partition, and the checkpoints.
    Partition,
    MetadataLog,
    /// The files without which a node neither starts nor votes.
    Start,
}

impl Priority {
    pub(crate) fn of(log: PartitionKey) -> Self {
        if log.topic == Uuid::METADATA_TOPIC { Self::MetadataLog } else { Self::Partition }
    }

    fn bytes_to_leave(self) -> u64 {
        match self {
            Self::Partition => RESERVE_QUORUM_BYTES,
            Self::MetadataLog => RESERVE_START_BYTES,
            Self::Start => 0,
        }
    }
}

/// The reserve of one data directory, for writes of one priority.
pub(crate) struct Reserve<'a, S> {
    sys: &'a S,
    root: &'a Path,
    priority: Priority,
}

impl<'a, S: Sys> Reserve<'a, S> {
    /// The reserve of the data directory in which this file or folder is an entry.
    pub(crate) fn beside(sys: &'a S, entry: &'a Path, priority: Priority) -> Self {
        Self { sys, root: entry.parent().unwrap_or(entry), priority }
    }

    /// Runs an operation, and repeats it with more free space while the disk is full. It must not be a bare sync,
    /// which may succeed the second time without its pages.
    pub(crate) async fn write<T, F: Future<Output = io::Result<T>>>(&self, operation: impl Fn() -> F) -> io::Result<T> {
        let mut releases = 0;
        let mut is_spent = false;
        loop {
            match operation().await {
                Err(error) if lacks_space(&error) && !is_spent && releases < RESERVE_RELEASES_MAX => {}
                outcome => return outcome,
            }
            // Another write may just have released the rest, so one more attempt follows in any case.
            is_spent = !Box::pin(self.release(RESERVE_PARTITION_BYTES << releases)).await.unwrap_or(false);
            releases += 1;
        }
    }

    /// [`Sys::replace_file`], also on a full disk.
    pub(crate) async fn replace_file(&self, path: &Path, contents: Bytes) -> io::Result<()> {
        self.write(|| self.sys.replace_file(path, contents.clone())).await
    }

    /// Shortens the file by up to `bytes`. Returns false if nothing is left for this priority.
    async fn release(&self, bytes: u64) -> io::Result<bool> {
        let file = self.sys.open(self.root.join(NAME), OpenMode::Write).await?;
        let len = self.sys.len(&file)?;
        let rest = len.saturating_sub(bytes).max(self.priority.bytes_to_leave());
        if rest < len {
            self.sys.truncate(&file, rest).await?;
        }
        Ok(rest < len)
    }
}

/// Resizes the file for this number of partitions, as far as the free space allows. With `fills_holes` it also
/// allocates the existing part, which a sparse copy lacks.
pub(crate) async fn refill<S: Sys>(
    sys: &S,
    root: &Path,
    partitions: usize,
    space: DiskSpace,
    fills_holes: bool,
) -> io::Result<()> {
    let bytes_max = (space.total_bytes / RESERVE_FILE_DISK_PARTS).clamp(RESERVE_FILE_BYTES_MIN, RESERVE_FILE_BYTES_MAX);
    let wanted = bytes_max.min(RESERVE_FILE_BYTES_MIN + partitions as u64 * RESERVE_PARTITION_BYTES);
    let file = sys.open(root.join(NAME), OpenMode::Create).await?;
    let len = sys.len(&file)?;
    let end = wanted.min(len.saturating_add(space.usable_bytes));
    let from = if fills_holes { 0 } else { len };
    if from < end {
        sys.reserve(&file, FilePosition(from), end - from).await?;
    }
    if end == len { Ok(()) } else { sys.truncate(&file, end).await }
}
