//! Aborted transactions on disk: a `.txnindex` beside each segment that has any, for readers of committed data.
//!
//! | step | the marker is in | the entry is in | after kill -9 | seen by readers |
//! | --- | --- | --- | --- | --- |
//! | the marker is written | the page cache | – | the recovery makes the entry again from the marker | no |
//! | the entry is written | the page cache | the page cache | both are there | no |
//! | the high watermark moves | the page cache, or the device if the topic is strict | the same | both are there | yes |
//!
//! After a loss of power, entries are trusted below the producer snapshot that the recovery starts from: they are
//! synced no later than it is. The recovery makes the others again.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use bytes::Bytes;
use corelane_core::base::{FilePosition, Offset};
use corelane_core::limits::INDEX_WINDOW_BYTES;
use corelane_core::log::aborted::{ABORTED_BYTES, AbortedTransaction, good_bytes, parse, to_bytes};
use corelane_core::log::names::SegmentFileKind;
use corelane_core::partition::Partition;

use super::LocalLog;
use super::locks::{Segments, Writer};
use crate::storage::disk::path_of;
use crate::sys::{OpenMode, Sys};

/// Length of each `.txnindex` of a log, by the base offset of its segment.
pub(super) type IndexLengths = BTreeMap<Offset, u64>;

/// The `.txnindex` files of a log. Only segments that have aborted transactions have one.
pub(super) struct TransactionIndexes(RefCell<IndexLengths>);

impl TransactionIndexes {
    pub(super) fn new(lengths: IndexLengths) -> Self {
        Self(RefCell::new(lengths))
    }

    /// Applies the result of a recovery.
    pub(super) fn reset(&self, lengths: IndexLengths) {
        *self.0.borrow_mut() = lengths;
    }

    /// The length of a segment's index, if it has one.
    pub(super) fn bytes_of(&self, segment: Offset) -> Option<u64> {
        self.0.borrow().get(&segment).copied()
    }

    /// Forgets the index of a segment that was removed.
    pub(super) fn remove(&self, segment: Offset) {
        self.0.borrow_mut().remove(&segment);
    }

    /// Notes that a cleaned segment at `base` has replaced those at `replaced`.
    pub(super) fn replace(&self, replaced: &[Offset], base: Offset, bytes: u64) {
        let mut lengths = self.0.borrow_mut();
        for old in replaced {
            lengths.remove(old);
        }
        if bytes > 0 {
            lengths.insert(base, bytes);
        }
    }

    /// Adds entries to the index of a segment. Returns true if that created the file.
    async fn append<S: Sys>(
        &self,
        sys: &S,
        directory: &Path,
        segment: Offset,
        aborted: &[AbortedTransaction],
    ) -> io::Result<bool> {
        let end = self.0.borrow().get(&segment).copied();
        let file = sys.open(path_of(directory, segment, SegmentFileKind::TransactionIndex), OpenMode::Create).await?;
        let bytes = to_bytes(aborted);
        let position = end.unwrap_or(0);
        let after = position + bytes.len() as u64;
        sys.write_at(&file, FilePosition(position), vec![bytes]).await?;
        self.0.borrow_mut().insert(segment, after);
        Ok(end.is_none())
    }

    /// The aborted transactions with records from `from` to before `end`, for a read in `segment`. `None` if there
    /// are more than `count_max`.
    async fn find<S: Sys>(
        &self,
        sys: &S,
        directory: &Path,
        segment: Offset,
        from: Offset,
        end: Offset,
        count_max: usize,
    ) -> io::Result<Option<Vec<AbortedTransaction>>> {
        let mut found = Vec::new();
        // The marker of a transaction lies behind its records, perhaps in a later segment.
        let segments: Vec<(Offset, u64)> =
            self.0.borrow().range(segment..).map(|(base, bytes)| (*base, *bytes)).collect();
        for (base, bytes) in segments {
            let file = sys.open(path_of(directory, base, SegmentFileKind::TransactionIndex), OpenMode::Read).await?;
            let count = bytes / ABORTED_BYTES as u64;
            let read = async |first: u64, count: u64| {
                let bytes = usize::try_from(count).map_err(io::Error::other)? * ABORTED_BYTES;
                sys.read_at(&file, FilePosition(first * ABORTED_BYTES as u64), bytes).await
            };
            // Entries ascend by their markers: a binary search skips transactions that ended before the range.
            let mut low = 0;
            let mut high = count;
            while low < high {
                let middle = low + (high - low) / 2;
                if parse(&read(middle, 1).await?).next().is_some_and(|aborted| aborted.last_offset < from) {
                    low = middle + 1;
                } else {
                    high = middle;
                }
            }
            while low < count {
                let chunk = (count - low).min(INDEX_WINDOW_BYTES / ABORTED_BYTES as u64);
                for aborted in parse(&read(low, chunk).await?) {
                    if aborted.concerns(from, end) {
                        if found.len() == count_max {
                            return Ok(None);
                        }
                        found.push(aborted);
                    }
                    if aborted.last_stable_offset >= end {
                        return Ok(Some(found));
                    }
                }
                low += chunk;
                // This can take long: the search reads every abort that happened while one long transaction was open.
                if low < count {
                    sys.pace().await;
                }
            }
        }
        Ok(Some(found))
    }
}

impl<S: Sys> Writer<S> {
    /// Writes the transactions that the last write has aborted. Called before any of that write is visible.
    pub(super) async fn write_aborted(&self) -> io::Result<()> {
        let aborted = self.machine.change(Partition::take_unwritten_aborted);
        if aborted.is_empty() {
            return Ok(());
        }
        let segment = self.machine.borrow().active().base;
        let append = || self.transaction_indexes.append(&self.sys, self.files.directory(), segment, &aborted);
        if self.files.retry_opening(append).await? {
            self.unsynced.add_name();
        }
        self.note_changed([(segment, SegmentFileKind::TransactionIndex)]);
        Ok(())
    }
}

impl<S: Sys> LocalLog<S> {
    /// Searches the aborted transactions without the segment lock, so an index may be removed or replaced meanwhile.
    pub(super) async fn find_aborted(
        &self,
        segment: Offset,
        from: Offset,
        end: Offset,
        count_max: usize,
    ) -> io::Result<Option<Vec<AbortedTransaction>>> {
        let find = || self.transaction_indexes.find(&self.sys, self.files.directory(), segment, from, end, count_max);
        self.files.retry_opening(find).await
    }
}

impl<S: Sys> Segments<S> {
    /// The aborted transactions with records from `from` to before `end`, for a read in `segment`.
    pub(in crate::storage) async fn aborted(
        &self,
        segment: Offset,
        from: Offset,
        end: Offset,
    ) -> io::Result<Vec<AbortedTransaction>> {
        Ok(self.aborted_up_to(segment, from, end, usize::MAX).await?.expect("no list is that long"))
    }

    /// As [`aborted`](Self::aborted), but `None` if there are more than `count_max`.
    pub(in crate::storage) async fn aborted_up_to(
        &self,
        segment: Offset,
        from: Offset,
        end: Offset,
        count_max: usize,
    ) -> io::Result<Option<Vec<AbortedTransaction>>> {
        self.find_aborted(segment, from, end, count_max).await
    }
}

/// Repairs the `.txnindex` of a segment that was scanned. Keeps the entries of markers below `trusted_to`, and appends
/// those of `scanned`. Returns its length, unless it is empty.
pub(super) async fn repair<S: Sys>(
    sys: &S,
    directory: &Path,
    segment: Offset,
    trusted_to: Offset,
    scanned: &[AbortedTransaction],
) -> io::Result<Option<u64>> {
    let path = path_of(directory, segment, SegmentFileKind::TransactionIndex);
    let found = sys.read_file(path.clone()).await?;
    let before = found.clone().unwrap_or_default();
    let kept = usize::try_from(good_bytes(&before, trusted_to)).map_err(io::Error::other)?;
    let added = to_bytes(scanned);
    let bytes = (kept + added.len()) as u64;
    let is_right = before.get(kept..).is_some_and(|rest| *rest == *added);
    if !is_right && kept < before.len() && !added.is_empty() {
        // A failure between a truncation and a write would lose aborts of a segment that the next start trusts.
        sys.replace_file(&path, [&before[..kept], &added[..]].concat().into()).await?;
    } else if !is_right {
        let file = sys.open(path, OpenMode::Create).await?;
        sys.truncate(&file, kept as u64).await?;
        if !added.is_empty() {
            sys.write_at(&file, FilePosition(kept as u64), vec![added]).await?;
        }
        if found.is_some() || bytes > 0 {
            // The next start may trust the segment, so the repaired index must be on the device.
            sys.sync_data(&file).await?;
            sys.sync_directory(directory.to_owned()).await?;
        }
    }
    Ok((bytes > 0).then_some(bytes))
}

/// Joins the aborts that a scan has found with those of the `.txnindex` whose markers are below `end`. Where both have
/// a marker, the stored entry is used.
pub(super) async fn with_stored<S: Sys>(
    sys: &S,
    directory: &Path,
    segment: Offset,
    end: Offset,
    scanned: Vec<AbortedTransaction>,
) -> io::Result<Vec<AbortedTransaction>> {
    let file = sys.read_file(path_of(directory, segment, SegmentFileKind::TransactionIndex)).await?.unwrap_or_default();
    let stored = parse(&file).filter(|it| it.concerns(segment, end) && it.last_offset < end);
    let by_marker: BTreeMap<_, _> = scanned.into_iter().chain(stored).map(|it| (it.last_offset, it)).collect();
    Ok(by_marker.into_values().collect())
}

/// Length of the valid part of the `.txnindex` of a segment that is trusted, unless it is empty.
pub(super) async fn trusted_length<S: Sys>(sys: &S, directory: &Path, segment: Offset) -> io::Result<Option<u64>> {
    let path = path_of(directory, segment, SegmentFileKind::TransactionIndex);
    let bytes: Bytes = sys.read_file(path).await?.unwrap_or_default();
    Ok(Some(good_bytes(&bytes, Offset(i64::MAX))).filter(|bytes| *bytes > 0))
}
