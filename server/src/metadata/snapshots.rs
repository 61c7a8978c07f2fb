//! Reads and writes snapshots of the metadata log, and deletes old snapshots and segments.
//!
//! A snapshot holds only records that are already durable in the log, so a new one may be lost without harm. Once older
//! segments are deleted, the newest snapshot and the log after it are the only copy. This order keeps them safe:
//!
//! | step | a crash here leaves |
//! | --- | --- |
//! | `….checkpoint.part` is written, then synced | a part, which the next start removes |
//! | it is renamed to `….checkpoint`, then the directory is synced | the part or the whole snapshot; its records are still in the log |
//! | if size or age require it, the log start is raised to the end of a snapshot, the newest at most | nothing: a start derives the log start from the files |
//! | segments wholly below are removed, the oldest first, the directory synced after each | the log from one of them on, without a gap |
//! | snapshots below are removed | some of them; they are removed later |
//!
//! A helper thread encodes the snapshot. One background task at a time writes and deletes files. Metadata changes
//! continue meanwhile, and are not in the snapshot.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use corelane_control::quorum::{ReplicatedLog, SnapshotPart};
use corelane_core::base::{FilePosition, LeaderEpoch, Monotonic, Offset, Timestamp};
use corelane_core::limits::METADATA_CLEAN_INTERVAL_MS;
use corelane_core::log::names::{
    SegmentFile, SegmentFileKind, is_metadata_snapshot_remnant, metadata_snapshot_name, parse_metadata_snapshot_name,
};
use corelane_core::metadata::{
    MetadataImage, MetadataPosition, RecoveredMetadata, Replay, SinceSnapshot, SnapshotFile, SnapshotRules,
    SnapshottedSegment, Voter, encode_snapshot, last_contained_timestamp,
};
use corelane_core::protocol::ErrorCode;

use super::segments::{base_of, remove_before_gap, tail_start};
use crate::storage::{PartitionLog, retention};
use crate::sys::{OpenMode, Sys};
use crate::task_sync::Signal;

/// Bytes at the beginning of a snapshot that hold at least its first batch: header and voters.
const BEGINNING_BYTES: usize = 64 * 1024;

/// The snapshots of a metadata log, and when the next is due.
pub(crate) struct Snapshots {
    directory: PathBuf,
    rules: SnapshotRules,
    /// The complete, synced snapshots.
    files: RefCell<BTreeMap<(Offset, LeaderEpoch), SnapshotFile>>,
    /// Bytes appended to the log since the newest snapshot.
    bytes_since: Cell<u64>,
    /// When the newest snapshot was begun, or when the node started.
    begun: Cell<Monotonic>,
    /// When the last cleanup began.
    cleaned: Cell<Monotonic>,
    /// The background task is running.
    busy: Cell<bool>,
    /// Raised when that task has ended.
    idle: Signal,
    /// The node is stopping, so no task may start.
    closed: Cell<bool>,
}

/// The result of reading the metadata directory at startup.
pub(crate) struct ReadMetadata {
    pub(crate) recovered: RecoveredMetadata,
    pub(crate) snapshots: FoundSnapshots,
    /// Why this node cannot lead the log as it is.
    pub(crate) wrong_version: Option<io::Error>,
}

/// The snapshots that a start found.
pub(crate) struct FoundSnapshots {
    files: BTreeMap<(Offset, LeaderEpoch), SnapshotFile>,
    /// Bytes of the log that were read because no snapshot has them.
    bytes_since: u64,
    /// The base offsets of the log's segments, empty ones included.
    pub(crate) bases: Vec<Offset>,
}

impl FoundSnapshots {
    /// Shortens the log to the part behind its last gap, if the newest snapshot covers that gap.
    pub(crate) async fn trim_log<S: Sys>(&self, sys: &S, directory: &Path) -> io::Result<()> {
        let Some((newest, _)) = self.files.last_key_value() else { return Ok(()) };
        remove_before_gap(sys, directory, &self.bases, *newest).await
    }
}

/// The contents of a snapshot: the committed metadata and the voters.
pub(crate) struct Contents {
    pub(crate) image: Arc<MetadataImage>,
    pub(crate) voters: Vec<Voter>,
}

impl Snapshots {
    pub(crate) fn new<S: Sys>(sys: &S, directory: PathBuf, rules: SnapshotRules, found: FoundSnapshots) -> Self {
        Self {
            directory,
            rules,
            files: RefCell::new(found.files),
            bytes_since: Cell::new(found.bytes_since),
            begun: Cell::new(sys.now()),
            cleaned: Cell::new(sys.now()),
            busy: Cell::new(false),
            idle: Signal::default(),
            closed: Cell::new(false),
        }
    }

    /// The complete snapshots, in ascending order.
    pub(crate) fn files(&self) -> Vec<SnapshotFile> {
        self.files.borrow().values().copied().collect()
    }

    /// Reads a part of a snapshot for another node.
    ///
    /// # Errors
    /// The snapshot was deleted meanwhile, or cannot be read.
    pub(crate) async fn read_part<S: Sys>(&self, sys: &S, part: SnapshotPart) -> Result<Bytes, ErrorCode> {
        let path = self.directory.join(metadata_snapshot_name(part.snapshot.end_offset, part.snapshot.epoch));
        let read = async { sys.read_at(&sys.open(path, OpenMode::Read).await?, part.position, part.bytes_max).await };
        read.await.map_err(|error| {
            if error.kind() == io::ErrorKind::NotFound {
                return ErrorCode::SNAPSHOT_NOT_FOUND;
            }
            tracing::error!(%error, "snapshot of the metadata log could not be read");
            ErrorCode::KAFKA_STORAGE_ERROR
        })
    }

    /// Counts bytes that were appended to the log.
    pub(crate) fn appended(&self, bytes: u64) {
        self.bytes_since.set(self.bytes_since.get().saturating_add(bytes));
    }

    /// Starts a snapshot or a cleanup in the background if one is due.
    pub(crate) fn tend<S: Sys>(self: &Rc<Self>, log: &Rc<PartitionLog<S>>, contents: Contents) {
        let sys = &log.sys;
        if self.closed.get() || self.busy.get() {
            return;
        }
        let elapsed_ms = sys.now().since_ns(self.begun.get()) / 1_000_000;
        let is_due = self.rules.is_due(SinceSnapshot { bytes: self.bytes_since.get(), elapsed_ms });
        let cleaned_ms = sys.now().since_ns(self.cleaned.get()) / 1_000_000;
        if !is_due && cleaned_ms < METADATA_CLEAN_INTERVAL_MS {
            return;
        }
        let contents = is_due.then_some(contents);
        if is_due {
            // Reset even if the write fails: the next attempt comes when the next snapshot is due.
            self.bytes_since.set(0);
            self.begun.set(sys.now());
        }
        self.busy.set(true);
        let (this, log) = (Rc::clone(self), Rc::clone(log));
        sys.spawn("metadata snapshot", async move {
            if let Some(contents) = contents
                && let Err(error) = this.write(&log.sys, contents).await
            {
                tracing::warn!(%error, "snapshot of the metadata log could not be written; the log is kept meanwhile");
            }
            this.cleaned.set(log.sys.now());
            if let Err(error) = this.clean(&log).await {
                tracing::warn!(%error, "old snapshots of the metadata log could not be removed");
            }
            this.busy.set(false);
            this.idle.raise();
        });
    }

    /// Prevents new tasks, and waits for the running one.
    pub(crate) async fn close(&self) {
        self.closed.set(true);
        while self.busy.get() {
            self.idle.next().await;
        }
    }

    async fn write<S: Sys>(&self, sys: &S, contents: Contents) -> io::Result<()> {
        let position = contents.image.position;
        let id = (position.end_offset, position.epoch);
        if self.files.borrow().contains_key(&id) {
            return Ok(());
        }
        let wall = sys.wall();
        let Contents { image, voters } = contents;
        let batches =
            sys.spawn_blocking(move || encode_snapshot(&image, &voters, wall)).await.map_err(io::Error::other)?;
        self.store(sys, position, batches).await
    }

    /// Writes a snapshot that ends at a position of the log.
    pub(crate) async fn store<S: Sys>(
        &self,
        sys: &S,
        position: MetadataPosition,
        batches: Vec<Bytes>,
    ) -> io::Result<()> {
        let id = (position.end_offset, position.epoch);
        let bytes = batches.iter().map(|batch| batch.len() as u64).sum();
        let path = self.directory.join(metadata_snapshot_name(id.0, id.1));
        let part = path.with_added_extension("part");
        if let Err(error) = write_whole(sys, &part, batches).await {
            // The partial file is useless. If it cannot be removed now, the next start removes it.
            let _ = sys.remove_file(part).await;
            return Err(error);
        }
        sys.rename(part, path.clone()).await?;
        sys.sync_directory(self.directory.clone()).await?;
        let (end_offset, epoch) = id;
        let file = SnapshotFile { end_offset, epoch, bytes, last_contained: position.appended_at };
        self.files.borrow_mut().insert(id, file);
        tracing::info!(snapshot = %path.display(), bytes, "snapshot of the metadata log written");
        Ok(())
    }

    /// Deletes the segments and snapshots that exceed the retention limits.
    async fn clean<S: Sys>(&self, log: &Rc<PartitionLog<S>>) -> io::Result<()> {
        let snapshots = self.files();
        let segments: Vec<SnapshottedSegment> = log
            .machine()
            .segments()
            .iter()
            .map(|segment| SnapshottedSegment { base: segment.base, bytes: segment.bytes })
            .collect();
        if let Some(start) = self.rules.log_start(&snapshots, &segments, log.sys.wall()) {
            retention::advance_log_start(log, start).await?;
        }
        // This includes snapshots that an earlier attempt left behind.
        let start = log.machine().log_start();
        let newest = self.files.borrow().last_key_value().map(|(id, _)| *id);
        let old: Vec<_> =
            self.files.borrow().keys().copied().filter(|id| id.0 < start && Some(*id) != newest).collect();
        for id in old {
            remove(&log.sys, self.directory.join(metadata_snapshot_name(id.0, id.1))).await?;
            self.files.borrow_mut().remove(&id);
        }
        Ok(())
    }
}

/// Writes a new file and syncs it.
async fn write_whole<S: Sys>(sys: &S, path: &Path, slices: Vec<Bytes>) -> io::Result<()> {
    let file = sys.open(path.to_owned(), OpenMode::Create).await?;
    sys.truncate(&file, 0).await?;
    sys.write_at(&file, FilePosition(0), slices).await?;
    sys.sync_data(&file).await
}

/// Removes a file that may be gone already.
async fn remove<S: Sys>(sys: &S, path: PathBuf) -> io::Result<()> {
    match sys.remove_file(path).await {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// Reads the newest snapshot and the log after it.
///
/// # Errors
/// The log is damaged; the error names the file and position. Unlike other logs, this one is not truncated there,
/// because it defines the cluster.
pub(crate) async fn read<S: Sys>(sys: &S, directory: &Path) -> io::Result<ReadMetadata> {
    let mut replay = Replay::new();
    let snapshots = read_into(sys, directory, &mut replay).await?;
    let wrong_version = replay.check_version().err().map(io::Error::other);
    Ok(ReadMetadata { recovered: replay.into_recovered(), snapshots, wrong_version })
}

/// Receives a metadata log as it is read from its files.
pub(crate) trait LogReader {
    /// Reads a snapshot, and returns its end offset.
    fn snapshot(&mut self, file: &str, bytes: Bytes) -> io::Result<Offset>;
    /// Reads a part of the log that begins at or before the end of the previous input. `is_last` means that nothing
    /// follows.
    fn records(&mut self, file: &str, from: FilePosition, bytes: Bytes, is_last: bool) -> io::Result<()>;
}

impl LogReader for Replay {
    fn snapshot(&mut self, file: &str, bytes: Bytes) -> io::Result<Offset> {
        Self::snapshot(self, file, bytes).map_err(io::Error::other)?;
        self.set_formatted_aside();
        Ok(self.snapshot_end())
    }

    fn records(&mut self, file: &str, from: FilePosition, bytes: Bytes, is_last: bool) -> io::Result<()> {
        self.segment_from(file, from, bytes, is_last).map(drop).map_err(io::Error::other)
    }
}

impl LogReader for ReplicatedLog {
    fn snapshot(&mut self, file: &str, bytes: Bytes) -> io::Result<Offset> {
        self.load_snapshot(file, bytes).map_err(io::Error::other)
    }

    fn records(&mut self, _: &str, _: FilePosition, bytes: Bytes, _: bool) -> io::Result<()> {
        self.restore_records(bytes);
        Ok(())
    }
}

/// Passes the newest snapshot and the log after it to a reader, and removes partial snapshots that a crash left.
pub(crate) async fn read_into<S: Sys>(
    sys: &S,
    directory: &Path,
    reader: &mut impl LogReader,
) -> io::Result<FoundSnapshots> {
    let mut segments: Vec<(Offset, u64)> = Vec::new();
    let mut snapshots = BTreeMap::new();
    for entry in sys.list(directory.to_owned()).await? {
        if let Some(base) = base_of(&entry.name) {
            segments.push((base, entry.len));
        } else if let Some((end_offset, epoch)) = parse_metadata_snapshot_name(&entry.name) {
            let file = SnapshotFile { end_offset, epoch, bytes: entry.len, last_contained: Timestamp(0) };
            snapshots.insert((end_offset, epoch), file);
        } else if is_metadata_snapshot_remnant(&entry.name) {
            remove(sys, directory.join(entry.name)).await?;
        }
    }
    for file in snapshots.values_mut() {
        let name = metadata_snapshot_name(file.end_offset, file.epoch);
        let opened = sys.open(directory.join(name), OpenMode::Read).await?;
        let beginning = sys.read_at(&opened, FilePosition(0), BEGINNING_BYTES).await?;
        // An unreadable snapshot counts as very old. If it is the newest, the start fails below.
        file.last_contained = last_contained_timestamp(beginning).unwrap_or(Timestamp(0));
    }

    let mut snapshot_end = Offset(0);
    if let Some((end_offset, epoch)) = snapshots.keys().last().copied() {
        let name = metadata_snapshot_name(end_offset, epoch);
        let bytes = sys.read_file(directory.join(&name)).await?.unwrap_or_default();
        snapshot_end = reader.snapshot(&name, bytes)?;
    }
    let mut bytes_since = 0;
    for (at, (base, len)) in segments.iter().copied().enumerate() {
        let next_base = segments.get(at + 1).map(|(next, _)| *next);
        if next_base.is_some_and(|next| next <= snapshot_end) {
            continue;
        }
        let from =
            if base < snapshot_end { tail_start(sys, directory, base, snapshot_end).await? } else { FilePosition(0) };
        let name = SegmentFile::live(base, SegmentFileKind::Log).name();
        let file = sys.open(directory.join(&name), OpenMode::Read).await?;
        let left = usize::try_from(len.saturating_sub(from.0)).map_err(io::Error::other)?;
        let bytes = sys.read_at(&file, from, left).await?;
        bytes_since += bytes.len() as u64;
        reader.records(&name, from, bytes, next_base.is_none())?;
    }
    Ok(FoundSnapshots { files: snapshots, bytes_since, bases: segments.iter().map(|(base, _)| *base).collect() })
}
