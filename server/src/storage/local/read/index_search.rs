//! Searches the indexes of a segment: the newest entries in memory, and all others in their files. A binary search
//! takes a few small reads, however large the file is.

use std::io;

use bytes::Bytes;
use corelane_core::base::{FilePosition, Offset, Timestamp};
use corelane_core::limits::INDEX_WINDOW_BYTES;
use corelane_core::log::index::{
    IndexBuilder, OFFSET_ENTRY_BYTES, OffsetEntry, OffsetIndex, TIME_ENTRY_BYTES, TimeEntry, TimeIndex,
};
use corelane_core::log::names::SegmentFileKind;

use crate::storage::local::locks::Segments;
use crate::sys::Sys;

impl<S: Sys> Segments<S> {
    /// Where the scan for an offset begins.
    pub(super) async fn scan_start(&self, segment: Offset, offset: Offset) -> io::Result<FilePosition> {
        let precedes = |entry: OffsetEntry| entry.offset <= offset;
        if let Some(start) = self.in_memory(segment, |index| Some(index.offsets_for(precedes)?.walk_start(offset))) {
            return Ok(start);
        }
        let lies_before = |entry: &[u8]| OffsetIndex::new(segment, entry).last().is_some_and(precedes);
        let window = self.window::<OFFSET_ENTRY_BYTES>(segment, SegmentFileKind::OffsetIndex, lies_before).await?;
        Ok(OffsetIndex::new(segment, &window).walk_start(offset))
    }

    /// The last indexed batch that begins at or before `bound`.
    pub(super) async fn indexed_before(&self, segment: Offset, bound: FilePosition) -> io::Result<Option<OffsetEntry>> {
        let precedes = |entry: OffsetEntry| entry.position <= bound;
        if let Some(entry) = self.in_memory(segment, |index| Some(index.offsets_for(precedes)?.at_or_before(bound))) {
            return Ok(entry);
        }
        let lies_before = |entry: &[u8]| OffsetIndex::new(segment, entry).last().is_some_and(precedes);
        let window = self.window::<OFFSET_ENTRY_BYTES>(segment, SegmentFileKind::OffsetIndex, lies_before).await?;
        Ok(OffsetIndex::new(segment, &window).at_or_before(bound))
    }

    /// The offset where the scan for the first record at or after a time begins.
    pub(super) async fn time_scan_start(&self, segment: Offset, time: Timestamp) -> io::Result<Offset> {
        let precedes = |entry: TimeEntry| entry.timestamp <= time;
        if let Some(start) = self.in_memory(segment, |index| Some(index.times_for(precedes)?.walk_start(time))) {
            return Ok(start);
        }
        let lies_before = |entry: &[u8]| TimeIndex::new(segment, entry).last().is_some_and(precedes);
        let window = self.window::<TIME_ENTRY_BYTES>(segment, SegmentFileKind::TimeIndex, lies_before).await?;
        Ok(TimeIndex::new(segment, &window).walk_start(time))
    }

    fn in_memory<T>(&self, segment: Offset, search: impl FnOnce(&IndexBuilder) -> Option<T>) -> Option<T> {
        let machine = self.machine.borrow();
        if machine.active().base == segment { search(machine.index()) } else { None }
    }

    /// Reads the entries around the point in an index where `lies_before` becomes false, including the last entry
    /// before it.
    async fn window<const ENTRY_BYTES: usize>(
        &self,
        segment: Offset,
        kind: SegmentFileKind,
        lies_before: impl Fn(&[u8]) -> bool,
    ) -> io::Result<Bytes> {
        let file = self.files.segment_file(segment, kind).await?;
        let read = async |first: u64, count: u64| {
            let bytes = usize::try_from(count).map_err(io::Error::other)? * ENTRY_BYTES;
            self.sys.read_at(&file, FilePosition(first * ENTRY_BYTES as u64), bytes).await
        };
        // The point where `lies_before` becomes false is in `low..=high`.
        let mut low = 0;
        let mut high = self.sys.len(&file)? / ENTRY_BYTES as u64;
        while (high - low) * ENTRY_BYTES as u64 > INDEX_WINDOW_BYTES {
            let middle = low + (high - low) / 2;
            if lies_before(&read(middle, 1).await?) {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        let first = low.saturating_sub(1);
        read(first, high - first).await
    }
}
