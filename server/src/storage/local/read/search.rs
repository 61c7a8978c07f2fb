//! Finds batches by offset or file position: an index gives a start near them, and a scan over the headers does the
//! rest.

use std::io;

use corelane_core::base::{FilePosition, Offset};
use corelane_core::fetch_session::Wanted;
use corelane_core::limits::WALK_BYTES;
use corelane_core::log::aborted::AbortedTransaction;
use corelane_core::log::read_plan::{BatchAt, HeaderWalk};
use corelane_core::partition::Extent;
use corelane_core::record::BatchHeader;

use super::{ReadHandle, StoredBatches};
use crate::storage::local::locks::Segments;
use crate::sys::Sys;

/// Where to read records: whole batches of one segment.
pub struct Range<File> {
    /// The first of these batches has the requested offset.
    pub batches: StoredBatches<File>,
    /// Visible bytes of the segment from there on.
    pub bytes: u64,
    /// Bytes of the whole batches that fit the reader's limit for this partition, at least one batch.
    pub whole_bytes: u64,
    /// Bytes of the first batch.
    pub first_bytes: u64,
}

/// The end of the log for a reader of committed data.
#[derive(Clone, Copy)]
pub(in crate::storage) struct StableEnd {
    /// The last stable offset.
    pub(in crate::storage) offset: Offset,
    /// The last stable offset is the high watermark, so every visible record is stable.
    pub(in crate::storage) is_high_watermark: bool,
    /// The longest list of aborted transactions that the reader takes, if it wants one.
    pub(in crate::storage) aborted_max: Option<usize>,
}

/// Records that were found in one segment.
pub(in crate::storage) struct FoundRange<S: Sys> {
    pub(in crate::storage) range: Range<S::File>,
    /// A later segment has more records for the reader.
    pub(in crate::storage) goes_on: bool,
    pub(in crate::storage) aborted: Option<Vec<AbortedTransaction>>,
}

impl<S: Sys> Segments<S> {
    /// Finds the whole batches from the requested offset on. Compaction may have removed that offset; then they begin
    /// with the next one that is there. With `stable`, only batches below that end are found, with the aborted
    /// transactions among them.
    pub(in crate::storage) async fn find_range(
        &self,
        extent: Extent,
        wanted: &Wanted,
        stable: Option<StableEnd>,
    ) -> io::Result<Option<FoundRange<S>>> {
        let offset = wanted.offset;
        if stable.is_some_and(|stable| stable.offset <= offset) {
            return Ok(None);
        }
        self.note_read(offset);
        let mut next = Some(extent);
        let mut is_first = true;
        while let Some(extent) = next {
            let segment = extent.segment;
            let file = self.open(segment).await?;
            if let Some(batch) = self.find_batch(&file, extent, offset).await? {
                let position = batch.position;
                let visible = FilePosition(extent.visible_bytes);
                let end = match stable {
                    None => visible,
                    // Only the first extent is as old as `stable`. The others may show records that came later.
                    Some(stable) if stable.is_high_watermark && is_first => visible,
                    Some(stable) if stable.offset <= batch.base_offset => return Ok(None),
                    // The stable batches end where the first unstable one begins, if that is in this segment.
                    Some(stable) => {
                        let unstable = self.find_batch(&file, extent, stable.offset).await?;
                        unstable.map_or(visible, |unstable| unstable.position)
                    }
                };
                let bytes = end.0 - position.0;
                let limit = u64::try_from(wanted.bytes_max).unwrap_or(0);
                let (whole_bytes, behind) = if bytes <= limit {
                    (bytes, None)
                } else {
                    self.whole_batches(&file, extent, batch, end, position.plus(limit)).await?
                };
                let later = self.machine.borrow().next_extent(segment).map(|later| later.segment);
                let aborted = match stable {
                    Some(StableEnd { offset: stable, aborted_max: Some(count_max), .. }) => {
                        let end = behind.or(later).map_or(stable, |end| end.min(stable));
                        self.aborted_up_to(segment, offset, end, count_max).await?
                    }
                    _ => Some(Vec::new()),
                };
                let goes_on = later.is_some_and(|later| stable.is_none_or(|stable| later < stable.offset));
                let cached = self.cached(segment, &file, position, whole_bytes);
                let buffered = self.buffered(segment, position..position.plus(whole_bytes));
                let batches = StoredBatches { file: file.file, position, final_end: end, cached, buffered };
                let range = Range { batches, bytes, whole_bytes, first_bytes: batch.end.0 - position.0 };
                return Ok(Some(FoundRange { range, goes_on, aborted }));
            }
            next = self.machine.borrow().next_extent(segment);
            is_first = false;
        }
        Ok(None)
    }

    /// Finds the first batch of a segment that has `offset` or a later one. The positions of the log's last batches are
    /// cached in memory.
    pub(in crate::storage) async fn find_batch(
        &self,
        file: &ReadHandle<S::File>,
        extent: Extent,
        offset: Offset,
    ) -> io::Result<Option<BatchAt>> {
        let recent = self.machine.borrow().recent_batch(extent.segment, offset);
        if recent.is_some() {
            return Ok(recent);
        }
        let from = self.scan_start(extent.segment, offset).await?;
        let end = FilePosition(extent.visible_bytes);
        self.scan_headers(file, from, end, |batch, _| batch.last_offset >= offset).await
    }

    /// Finds the whole batches from `first` on that end at or before `bound`, but at least `first`. Returns their size,
    /// and the offset behind them, unless all batches fit.
    async fn whole_batches(
        &self,
        file: &ReadHandle<S::File>,
        extent: Extent,
        first: BatchAt,
        end: FilePosition,
        bound: FilePosition,
    ) -> io::Result<(u64, Option<Offset>)> {
        let start = first.position;
        let indexed = self.indexed_before(extent.segment, bound).await?;
        let from = indexed.map(|entry| entry.position).filter(|position| *position > start).unwrap_or(start);
        let beyond = self.scan_headers(file, from, end, |batch, _| batch.end > bound).await?;
        let whole_end = beyond.map_or(end, |batch| batch.position).max(first.end);
        let behind = beyond.map(|batch| batch.base_offset.max(first.last_offset.plus(1)));
        Ok((whole_end.0 - start.0, behind))
    }

    /// Scans the headers of the batches from `from` to `end`, and returns the first batch that is `wanted`.
    pub(super) async fn scan_headers(
        &self,
        file: &ReadHandle<S::File>,
        from: FilePosition,
        end: FilePosition,
        mut wanted: impl FnMut(&BatchAt, &BatchHeader) -> bool,
    ) -> io::Result<Option<BatchAt>> {
        let mut position = from;
        while position < end {
            let left = usize::try_from(end.0 - position.0).unwrap_or(usize::MAX);
            let chunk = self.read(file, position, left.min(WALK_BYTES)).await?;
            let mut walk = HeaderWalk::new(&chunk, position);
            while let Some(next) = walk.next_header() {
                let (batch, header) = next.map_err(|damaged| self.damaged(damaged.position))?;
                if wanted(&batch, &header) {
                    return Ok(Some(batch));
                }
            }
            if walk.position() <= position {
                return Err(self.damaged(position));
            }
            position = walk.position();
            if position < end {
                self.sys.pace().await;
            }
        }
        Ok(None)
    }

    pub(in crate::storage) fn damaged(&self, position: FilePosition) -> io::Error {
        let message = format!("no whole batch at position {position} of a segment of {}", self.name);
        io::Error::new(io::ErrorKind::InvalidData, message)
    }
}
