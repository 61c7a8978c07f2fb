//! The snapshots from which a recovery restores the idempotent producers of a log.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::io;

use bytes::Bytes;
use corelane_core::base::{FilePosition, Offset};
use corelane_core::limits::PRODUCERS_PER_STEP_MAX;
use corelane_core::log::names::SegmentFileKind;
use corelane_core::log::producers::{RECENT_BATCHES_FILE, SnapshotBuilder};
use corelane_core::partition::Segment;

use super::LocalLog;
use super::locks::{Maintenance, Writer};
use crate::storage::disk::{path_of, remove_all};
use crate::sys::{OpenMode, Sys};

/// The newest producer snapshots are kept: one may be damaged, and one may lie beyond what was synced.
///
/// An older one stays if a segment begins at it. The checkpointed recovery point may lie far behind, and a truncation
/// may go back far. Kafka's tiered storage also needs one for each segment.
const SNAPSHOTS_KEPT: usize = 3;

/// A producer snapshot.
pub(crate) struct Snapshot {
    /// It covers the batches below this offset.
    pub(crate) end: Offset,
    pub(crate) contents: Bytes,
}

/// The producer snapshots in a partition's directory, by the offsets that name them.
pub(super) struct ProducerSnapshots(RefCell<BTreeSet<Offset>>);

impl ProducerSnapshots {
    pub(super) fn new(offsets: BTreeSet<Offset>) -> Self {
        Self(RefCell::new(offsets))
    }

    /// Applies the result of a recovery.
    pub(super) fn reset(&self, offsets: BTreeSet<Offset>) {
        *self.0.borrow_mut() = offsets;
    }

    pub(super) fn add(&self, offset: Offset) {
        self.0.borrow_mut().insert(offset);
    }

    /// Forgets the last snapshot before the newest ones, unless a segment begins at it.
    fn take_surplus(&self, segments: &[Segment]) -> Option<Offset> {
        let mut offsets = self.0.borrow_mut();
        let older = *offsets.iter().nth_back(SNAPSHOTS_KEPT)?;
        segments.binary_search_by_key(&older, |segment| segment.base).err().and_then(|_| offsets.take(&older))
    }

    /// Forgets the oldest snapshot if it lies below `end`, provided that one at or above `end` remains.
    fn take_below(&self, end: Offset) -> Option<Offset> {
        let mut offsets = self.0.borrow_mut();
        if *offsets.first()? < end && *offsets.last()? >= end { offsets.pop_first() } else { None }
    }
}

impl<S: Sys> LocalLog<S> {
    /// Writes a snapshot as of `end`, and removes those that it makes obsolete.
    pub(super) async fn store_producer_snapshot(&self, end: Offset, contents: Bytes) -> io::Result<()> {
        // Order: after a kill, a start reads only the batches from the last snapshot on.
        if self.has_unwritten_epoch_below(end) {
            self.write_leader_epochs().await?;
        }
        let path = path_of(self.files.directory(), end, SegmentFileKind::ProducerSnapshot);
        if self.machine.borrow().settings().tiering.is_some() && self.producer_snapshots.0.borrow().contains(&end) {
            // A kill must not tear it: it may be the only file that knows the producers of remote records.
            let replace = || self.files.retry_opening(|| self.sys.replace_file(&path, contents.clone()));
            return self.files.reserve().write(replace).await;
        }
        let file = self.files.reserve().write(|| self.files.open(path.clone(), OpenMode::Create)).await?;
        self.sys.truncate(&file, 0).await?;
        self.files.reserve().write(|| self.sys.write_at(&file, FilePosition(0), vec![contents.clone()])).await?;
        self.note_changed([(end, SegmentFileKind::ProducerSnapshot)]);
        self.unsynced.add_name();
        self.producer_snapshots.add(end);
        self.remove_snapshots(&|| self.producer_snapshots.take_surplus(self.machine.borrow().segments())).await
    }

    /// Stores the batches that the snapshot of a clean stop omits. The file needs no fsync: without it, a start finds
    /// them in the log.
    pub(in crate::storage) async fn store_recent_batches(&self) -> io::Result<()> {
        let contents = {
            let machine = self.machine.borrow();
            if machine.producers().is_empty() {
                return Ok(());
            }
            machine.producers().to_recent_batches(machine.log_end(), machine.epochs())
        };
        let file = self.files.open(self.files.directory().join(RECENT_BATCHES_FILE), OpenMode::Create).await?;
        self.sys.truncate(&file, contents.len() as u64).await?;
        self.sys.write_at(&file, FilePosition(0), vec![contents]).await
    }

    async fn remove_snapshots(&self, next: &dyn Fn() -> Option<Offset>) -> io::Result<()> {
        while let Some(offset) = next() {
            let path = path_of(self.files.directory(), offset, SegmentFileKind::ProducerSnapshot);
            remove_all(&self.sys, [path]).await.inspect_err(|_| self.producer_snapshots.add(offset))?;
        }
        Ok(())
    }
}

impl<S: Sys> Maintenance<S> {
    /// Removes the snapshots of segments that are deleted or compacted. Such a snapshot may know an open transaction
    /// whose marker is gone.
    pub(in crate::storage) async fn remove_snapshots_below(&self, end: Offset) -> io::Result<()> {
        self.remove_snapshots(&|| self.producer_snapshots.take_below(end)).await
    }
}

impl<S: Sys> Writer<S> {
    /// Writes a snapshot of the producers as of the log's end.
    pub(super) async fn write_producer_snapshot(&self) -> io::Result<()> {
        let Snapshot { end, contents } = self.take_producer_snapshot().await;
        self.store_producer_snapshot(end, contents).await
    }

    /// Builds a snapshot as of the log's end. With many producers, it yields between steps.
    pub(super) async fn take_producer_snapshot(&self) -> Snapshot {
        let end = self.machine.borrow().log_end();
        let count = self.machine.borrow().producers().len();
        let mut builder = SnapshotBuilder::new(count);
        for step in 0..count.div_ceil(PRODUCERS_PER_STEP_MAX) {
            if step > 0 {
                self.sys.pace().await;
            }
            let machine = self.machine.borrow();
            if machine.producers().len() != count || machine.log_end() != end {
                // Producers can expire without the append lock, so build the snapshot again in one step.
                return Snapshot { end: machine.log_end(), contents: machine.producers().to_snapshot() };
            }
            builder.add(machine.producers(), PRODUCERS_PER_STEP_MAX);
        }
        Snapshot { end, contents: builder.finish() }
    }
}
