//! Looks up records by time: the first one at or after a timestamp, and the one with the largest timestamp.
//!
//! The time index leads to a batch whose header has a late enough maximum timestamp. The batch is decoded, because the
//! result is the offset of a record.
//!
//! Sarama before 1.45.1 leaves the maximum timestamp out of the headers of compressed batches ([`hides_its_times`]),
//! and old data directories have these headers as they came. A segment of such batches alone has an empty time index.
//! Their base timestamps are right, so they are found by those, on the assumption that their records are in order of
//! time.

use std::cell::Cell;
use std::io;

use corelane_core::base::{FilePosition, Offset, Timestamp};
use corelane_core::log::read_plan::BatchAt;
use corelane_core::partition::Extent;
use corelane_core::record::header::HEADER_BYTES;
use corelane_core::record::search::{FoundRecord, first_at_or_after, max_timestamp_record};
use corelane_core::record::validate::hides_its_times;
use corelane_core::record::{Batch, BatchHeader, Codec, PayloadError};

use super::ReadHandle;
use crate::storage::local::locks::Segments;
use crate::sys::Sys;

impl<S: Sys> Segments<S> {
    /// The first record below `end` whose timestamp is at or after `time`.
    pub(in crate::storage) async fn find_time(&self, time: Timestamp, end: Offset) -> io::Result<Option<FoundRecord>> {
        let segments: Vec<(Offset, Timestamp)> = {
            let machine = self.machine.borrow();
            let with_records = machine.segments().iter().filter(|segment| segment.bytes > 0);
            with_records.map(|segment| (segment.base, machine.largest(segment).timestamp)).collect()
        };
        for (index, (segment, largest)) in segments.iter().copied().enumerate() {
            if largest < time {
                let next = segments.get(index + 1).map(|(base, _)| *base);
                if largest != Timestamp::NONE || !self.may_hide_times(segment, next, time).await? {
                    continue;
                }
            }
            if let Some(record) = self.find_time_in(segment, time).await? {
                return Ok((record.offset < end).then_some(record));
            }
        }
        Ok(None)
    }

    /// Whether a segment with an empty time index may have a record at or after `time`. It may if its headers lack the
    /// maximum timestamp and the next segment does not begin before `time`.
    async fn may_hide_times(&self, segment: Offset, next: Option<Offset>, time: Timestamp) -> io::Result<bool> {
        if !self.first_header(segment).await?.is_some_and(|header| hides_its_times(&header)) {
            return Ok(false);
        }
        let Some(next) = next else { return Ok(true) };
        Ok(self.first_header(next).await?.is_none_or(|header| header.base_timestamp() >= time))
    }

    pub(in crate::storage) async fn first_header(&self, segment: Offset) -> io::Result<Option<BatchHeader>> {
        let file = self.open(segment).await?;
        Ok(BatchHeader::parse_stored(&self.read(&file, FilePosition(0), HEADER_BYTES).await?))
    }

    async fn find_time_in(&self, segment: Offset, time: Timestamp) -> io::Result<Option<FoundRecord>> {
        let Some(Extent { visible_bytes, .. }) = self.machine.borrow().extent_of(segment) else {
            return Ok(None);
        };
        let file = self.open(segment).await?;
        let first = self.time_scan_start(segment, time).await?;
        let mut from = self.scan_start(segment, first).await?;
        let visible = FilePosition(visible_bytes);
        loop {
            // The batch before the candidate. If its header lacks the maximum timestamp, it may also have a matching
            // record.
            let hidden = Cell::new(None);
            let is_candidate = |batch: &BatchAt, header: &BatchHeader| {
                let hides = hides_its_times(header);
                let known = if hides { header.base_timestamp() } else { batch.max_timestamp };
                if known < time {
                    hidden.set(hides.then_some(*batch));
                }
                known >= time
            };
            let candidate = self.scan_headers(&file, from, visible, is_candidate).await?;
            for at in [hidden.get(), candidate].into_iter().flatten() {
                let log_start = self.machine.borrow().log_start();
                let batch = self.read_batch(&file, at).await?;
                let found = self.search_batch(batch, move |batch| first_at_or_after(batch, time, log_start)).await?;
                if found.is_some() {
                    return Ok(found);
                }
            }
            // The record that the header promises may lie below the log's start, or not exist.
            let Some(at) = candidate else { return Ok(None) };
            from = at.end;
        }
    }

    /// The first record below `end` that has the largest timestamp of the log.
    pub(in crate::storage) async fn find_max_timestamp(&self, end: Offset) -> io::Result<Option<FoundRecord>> {
        let largest = {
            let machine = self.machine.borrow();
            let all = machine.segments().iter().map(|segment| machine.largest(segment).timestamp);
            all.max().unwrap_or(Timestamp::NONE)
        };
        if largest > Timestamp::NONE {
            let found = self.find_time(largest, end).await?;
            if found.is_some() {
                return Ok(found);
            }
        }
        // The header was wrong. The result is the largest timestamp that its batch really has, or that of the last
        // batch if no header has one.
        let extents: Vec<Extent> = {
            let machine = self.machine.borrow();
            machine.segments().iter().filter_map(|segment| machine.extent_of(segment.base)).collect()
        };
        let mut last = None;
        for Extent { segment, visible_bytes, .. } in extents {
            let file = self.open(segment).await?;
            let from = if largest > Timestamp::NONE {
                FilePosition(0)
            } else {
                self.scan_start(segment, Offset(i64::MAX)).await?
            };
            let mut hidden = None;
            let is_candidate = |batch: &BatchAt, header: &BatchHeader| {
                if hides_its_times(header) {
                    hidden = Some(*batch);
                }
                largest > Timestamp::NONE && batch.max_timestamp == largest
            };
            if let Some(at) = self.scan_headers(&file, from, FilePosition(visible_bytes), is_candidate).await? {
                let batch = self.read_batch(&file, at).await?;
                return self.search_batch(batch, max_timestamp_record).await;
            }
            last = hidden.map(|at| (file, at)).or(last);
        }
        let Some((file, at)) = last else { return Ok(None) };
        let batch = self.read_batch(&file, at).await?;
        self.search_batch(batch, max_timestamp_record).await
    }

    async fn read_batch(&self, file: &ReadHandle<S::File>, at: BatchAt) -> io::Result<Batch> {
        let bytes = usize::try_from(at.end.0 - at.position.0).map_err(io::Error::other)?;
        let mut run = self.read(file, at.position, bytes).await?;
        Batch::split_stored(&mut run).map_err(|_| self.damaged(at.position))
    }

    /// Searches a batch. A compressed one is decompressed on a helper thread, because it may grow to a thousand times
    /// its size.
    async fn search_batch(
        &self,
        batch: Batch,
        search: impl FnOnce(&Batch) -> Result<Option<FoundRecord>, PayloadError> + Send + 'static,
    ) -> io::Result<Option<FoundRecord>> {
        let is_plain = batch.header().attributes().codec() == Some(Codec::None);
        let search = move || search(&batch.upgraded().map_err(io::Error::other)?).map_err(io::Error::other);
        if is_plain { search() } else { self.sys.spawn_blocking(search).await }
    }
}
