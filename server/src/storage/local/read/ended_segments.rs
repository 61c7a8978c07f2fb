//! Reads ended segments for their upload, and for the comparison with their remote copies.

use std::io;
use std::ops::Range;
use std::rc::Rc;

use bytes::Bytes;
use corelane_core::base::{FilePosition, NodeId, Offset, Timestamp, Uuid};
use corelane_core::log::ProducerStates;
use corelane_core::log::aborted::parse;
use corelane_core::log::index::{OffsetIndex, TimeIndex};
use corelane_core::log::names::SegmentFileKind;
use corelane_core::log::recovery::{IndexFiles, ScanDepth, SegmentScan};
use corelane_core::partition::Segment;
use corelane_core::record::{BatchHeader, EndMarker};
use corelane_core::remote::manifest::SegmentIndexes;
use corelane_core::remote::outcomes::later_commits;
use corelane_core::remote::read_back::{Digest, LocalRecords};
use corelane_core::remote::segment::{RemoteSegment, SegmentState};

use crate::storage::disk::path_of;
use crate::storage::local::locks::Maintenance;
use crate::storage::local::recovery::segment_scan::scan_batches;
use crate::storage::local::{LocalLog, Snapshot};
use crate::sys::{OpenMode, Sys};

/// A segment that is ready for its upload. The file stays readable if the log removes it meanwhile.
pub(crate) struct SegmentCopy<S: Sys> {
    pub(crate) segment: RemoteSegment,
    pub(crate) file: S::File,
    pub(crate) indexes: SegmentIndexes,
}

impl<S: Sys> LocalLog<S> {
    /// Prepares the upload of the segment `local`, which ends at `end`. `earlier` is the snapshot of the last upload,
    /// which avoids a long replay if snapshots are missing.
    ///
    /// # Errors
    /// A file cannot be read, as when the log has moved to another disk meanwhile.
    pub(crate) async fn read_for_copy(
        self: &Rc<Self>,
        local: Segment,
        end: Offset,
        id: Uuid,
        broker: NodeId,
        earlier: Option<Snapshot>,
    ) -> io::Result<SegmentCopy<S>> {
        let epochs = self.machine.borrow().epochs().within(local.base, end);
        let mut all_epochs = self.machine.borrow().epochs().clone();
        all_epochs.truncate_to(end);
        let producer_snapshot = self.snapshot_at(end, earlier).await?;
        // No segment is removed or moved meanwhile, so a missing transaction index means that there is none.
        let maintenance = self.maintenance().await;
        if !self.has_segment(&local) {
            return Err(io::Error::new(io::ErrorKind::NotFound, "the segment has changed or is deleted"));
        }
        let file = self.open_own(local.base, SegmentFileKind::Log).await?;
        let offsets = self.read_whole(local.base, SegmentFileKind::OffsetIndex).await?;
        let times = self.read_whole(local.base, SegmentFileKind::TimeIndex).await?;
        let transactions = self.read_transaction_index(local.base).await?;
        let aborted_later = maintenance.aborted(end, end, end).await?;
        let snapshot = producer_snapshot.clone();
        let prepare = move || {
            let (offsets, times) = without_padding(local, &offsets, &times);
            (offsets, times, later_commits(&snapshot, end, &aborted_later))
        };
        let (offsets, times, later_commits) = self.sys.spawn_blocking(prepare).await;
        let later_commits = later_commits.map_err(io::Error::other)?;
        let has_timestamps = local.largest.timestamp >= Timestamp(0);
        let segment = RemoteSegment {
            id,
            start: local.base,
            end,
            max_timestamp: if has_timestamps { local.largest.timestamp } else { self.sys.modified(&file)? },
            broker,
            event_time: self.sys.wall(),
            epochs,
            bytes: local.bytes,
            custom_metadata: None,
            state: SegmentState::CopyStarted,
            has_no_aborts: transactions.is_none(),
        };
        let leader_epochs = Bytes::from(all_epochs.to_text());
        let indexes = SegmentIndexes { offsets, times, producer_snapshot, leader_epochs, transactions, later_commits };
        Ok(SegmentCopy { segment, file, indexes })
    }

    fn has_segment(&self, segment: &Segment) -> bool {
        let machine = self.machine.borrow();
        let segments = machine.segments();
        segments.binary_search_by_key(&segment.base, |it| it.base).is_ok_and(|index| segments[index] == *segment)
    }

    async fn read_transaction_index(&self, base: Offset) -> io::Result<Option<Bytes>> {
        let Some(bytes) = self.transaction_indexes.bytes_of(base) else { return Ok(None) };
        let index = self.open_own(base, SegmentFileKind::TransactionIndex).await?;
        self.sys.read_at(&index, FilePosition(0), usize::try_from(bytes).map_err(io::Error::other)?).await.map(Some)
    }

    /// Walks over the batches of an ended segment, without verifying their checksums.
    async fn walk_batches(
        &self,
        segment: &Segment,
        mut on_batch: &mut dyn FnMut(&BatchHeader, Option<EndMarker>),
    ) -> io::Result<()> {
        let file = self.open_own(segment.base, SegmentFileKind::Log).await?;
        let depth = ScanDepth { from: Offset(i64::MIN), checksums_from: Offset(i64::MAX) };
        let no_indexes = IndexFiles { offsets: &[], times: &[] };
        let options = self.machine.borrow().settings().index;
        let mut scan = SegmentScan::new(segment.base, FilePosition(segment.bytes), depth, options, no_indexes);
        scan_batches(&self.sys, &file, &mut scan, &mut on_batch).await?;
        match scan.damage() {
            Some(damage) => {
                Err(io::Error::other(format!("the segment at {} is corrupt: {}", segment.base, damage.kind)))
            }
            None => Ok(()),
        }
    }

    /// Opens a file of a segment without caching it.
    async fn open_own(&self, base: Offset, kind: SegmentFileKind) -> io::Result<S::File> {
        self.files.open(path_of(self.files.directory(), base, kind), OpenMode::Read).await
    }

    async fn read_whole(&self, base: Offset, kind: SegmentFileKind) -> io::Result<Bytes> {
        let file = self.open_own(base, kind).await?;
        let bytes = usize::try_from(self.sys.len(&file)?).map_err(io::Error::other)?;
        self.sys.read_at(&file, FilePosition(0), bytes).await
    }

    /// The stored snapshot at `offset`, unless it is missing or corrupt.
    async fn stored_snapshot(&self, offset: Offset) -> io::Result<Option<(Bytes, ProducerStates)>> {
        let bytes = match self.read_whole(offset, SegmentFileKind::ProducerSnapshot).await {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            bytes => bytes?,
        };
        let parse = move || ProducerStates::from_snapshot(&bytes, offset).ok().map(|producers| (bytes, producers));
        Ok(self.sys.spawn_blocking(parse).await)
    }

    /// The producer snapshot as of `end`, where a segment begins. An old data directory has only three snapshots, and a
    /// full disk can prevent one. A missing snapshot is rebuilt from an earlier one and the batch headers after it.
    async fn snapshot_at(&self, end: Offset, earlier: Option<Snapshot>) -> io::Result<Bytes> {
        if let Some((bytes, _)) = self.stored_snapshot(end).await? {
            return Ok(bytes);
        }
        let segments: Vec<Segment> =
            self.machine.borrow().segments().iter().filter(|it| it.base < end).copied().collect();
        let mut producers = ProducerStates::new();
        let mut first = 0;
        for (index, segment) in segments.iter().enumerate().rev() {
            let known = match earlier.as_ref().filter(|earlier| earlier.end == segment.base) {
                Some(earlier) => ProducerStates::from_snapshot(&earlier.contents, earlier.end).ok(),
                None => self.stored_snapshot(segment.base).await?.map(|(_, producers)| producers),
            };
            if let Some(known) = known {
                producers = known;
                first = index;
                break;
            }
        }
        producers.set_limit(self.machine.borrow().settings().producers_max);
        producers.expect_history(end, self.sys.wall());
        for segment in &segments[first..] {
            self.walk_batches(segment, &mut |header, marker| {
                producers.replay(header, marker);
            })
            .await?;
        }
        Ok(self.sys.spawn_blocking(move || producers.to_snapshot()).await)
    }

    /// Describes the records at `offsets`, which lie in ended segments. The caller must check afterwards that none of
    /// them was removed meanwhile.
    pub(crate) async fn local_records(&self, offsets: Range<Offset>) -> io::Result<LocalRecords> {
        let segments: Vec<Segment> = {
            let machine = self.machine.borrow();
            let all = machine.segments();
            let first = all.partition_point(|it| it.base <= offsets.start).saturating_sub(1);
            all[first..].iter().take_while(|it| it.base < offsets.end).copied().collect()
        };
        let epochs = self.machine.borrow().epochs().clone();
        let mut digest = Digest::of(offsets.clone());
        let mut aborted = Vec::new();
        for segment in &segments {
            self.walk_batches(segment, &mut |header, _| digest.add(header)).await?;
            let index = self.read_transaction_index(segment.base).await?.unwrap_or_default();
            aborted.extend(parse(&index).filter(|it| offsets.contains(&it.last_offset)));
        }
        let last = segments.last().map_or(offsets.end, |last| last.base);
        let aborted_later = self.find_aborted(last, offsets.end, offsets.end, usize::MAX).await?.unwrap_or_default();
        Ok(LocalRecords { digest, aborted, aborted_later, epochs })
    }
}

impl<S: Sys> Maintenance<S> {
    /// Writes the snapshot at the start of a segment, if it is missing. Once the earlier segments are gone, no other
    /// file knows the transactions that began in them.
    pub(in crate::storage) async fn restore_snapshot(&self, base: Offset) -> io::Result<()> {
        if self.stored_snapshot(base).await?.is_none() {
            let contents = self.snapshot_at(base, None).await?;
            let path = path_of(self.files.directory(), base, SegmentFileKind::ProducerSnapshot);
            self.files.retry_opening(|| self.sys.replace_file(&path, contents.clone())).await?;
            self.producer_snapshots.add(base);
        }
        Ok(())
    }
}

/// Returns the offset index and the time index without the zeros that a crash of Kafka can leave after the entries.
fn without_padding(local: Segment, offsets: &Bytes, times: &Bytes) -> (Bytes, Bytes) {
    let offset_entries = OffsetIndex::new(local.base, offsets).ascending_prefix(FilePosition(local.bytes));
    let time_entries = TimeIndex::new(local.base, times).ascending_prefix(Offset(i64::MAX));
    (offsets.slice(..offset_entries.bytes().len()), times.slice(..time_entries.bytes().len()))
}
