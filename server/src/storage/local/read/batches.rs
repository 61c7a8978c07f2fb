//! Lists the batches of a range of offsets by their headers. A share partition locks offsets before they are sent, so
//! it must know where each batch begins and ends.

use std::io;
use std::ops::Range;

use bytes::Bytes;
use corelane_coordinators::share::partition::{Content, LogBatch};
use corelane_core::base::{FilePosition, Offset, ProducerId, Timestamp};
use corelane_core::compact::CompactCollect;
use corelane_core::limits::WALK_BYTES;
use corelane_core::log::aborted::AbortedTransaction;
use corelane_core::log::read_plan::{BatchAt, HeaderWalk};
use corelane_core::partition::Extent;
use corelane_core::record::BatchHeader;
use corelane_core::record::header::HEADER_BYTES;

use super::tail_cache::Cached;
use super::{ReadHandle, StoredBatches};
use crate::storage::disk::Buffered;
use crate::storage::local::locks::Segments;
use crate::sys::Sys;

/// Selects the batches of a [`BatchList`].
pub(crate) struct BatchQuery {
    pub(crate) offsets: Range<Offset>,
    pub(crate) committed_only: bool,
    pub(crate) bytes_max: u64,
    /// The first batch is listed whatever its size.
    pub(crate) is_first_batch_whole: bool,
}

/// Where listed batches can be read.
pub(crate) enum Place<File> {
    Local(StoredBatches<File>),
    /// A part of the remote cache, which must be copied or dropped soon.
    Remote(Bytes),
}

/// Consecutive batches of one segment, and the gaps that compaction has left before them.
pub(crate) struct BatchList<File> {
    file: Option<File>,
    cached: Cached,
    buffered: Buffered,
    /// Downloaded batches, which take the place of the file.
    remote: Option<Bytes>,
    /// The batches are being downloaded, and the list is empty.
    pub(crate) is_pending: bool,
    batches: Vec<LogBatch>,
    transactional: Vec<TransactionalBatch>,
    /// The file position of the first batch.
    position: FilePosition,
    end: Offset,
    bytes: u64,
    /// A batch does not begin at the end of the one before.
    has_jump: bool,
}

/// A listed batch that has records of a transaction.
struct TransactionalBatch {
    /// Its index in the list.
    index: usize,
    producer: ProducerId,
}

impl<File> BatchList<File> {
    pub(in crate::storage) fn empty_at(offset: Offset) -> Self {
        Self {
            file: None,
            cached: Cached::No,
            buffered: Buffered::default(),
            remote: None,
            is_pending: false,
            batches: Vec::new(),
            transactional: Vec::new(),
            position: FilePosition(0),
            end: offset,
            bytes: 0,
            has_jump: false,
        }
    }

    /// Fills an empty list with downloaded batches, which are verified already.
    pub(in crate::storage) fn add_remote(
        &mut self,
        query: &BatchQuery,
        batches: Bytes,
        aborted: &[AbortedTransaction],
    ) {
        let mut walk = HeaderWalk::new(&batches, FilePosition(0));
        while let Some(Ok((at, header))) = walk.next_header()
            && self.add(query, at, &header)
        {}
        self.mark_aborted(aborted);
        self.remote = Some(batches);
    }

    pub(crate) fn batches(&self) -> &[LogBatch] {
        &self.batches
    }

    /// The place and size of the whole batches that have these offsets.
    pub(crate) fn locate(self, offsets: Range<Offset>) -> Option<(Place<File>, u64)> {
        let (before, rest) = self.batches.split_at(self.batches.partition_point(|it| it.offsets.end <= offsets.start));
        let position = FilePosition(self.position.0 + before.iter().map(|batch| batch.bytes).sum::<u64>());
        let bytes: u64 =
            rest.iter().take_while(|batch| batch.offsets.start < offsets.end).map(|batch| batch.bytes).sum();
        let place = match self.remote {
            Some(remote) => Place::Remote(
                remote.slice(usize::try_from(position.0).ok()?..usize::try_from(position.0 + bytes).ok()?),
            ),
            // The walk over the headers has brought the batches into the page cache, so nothing is read ahead.
            None => {
                let Self { file, cached, buffered, .. } = self;
                Place::Local(StoredBatches { file: file?, position, final_end: position, cached, buffered })
            }
        };
        (bytes > 0).then_some((place, bytes))
    }

    pub(in crate::storage) fn skip_to(&mut self, end: Offset) {
        if self.end < end {
            let offsets = std::mem::replace(&mut self.end, end)..end;
            self.batches.push(LogBatch { offsets, content: Content::Removed, bytes: 0, timestamp: Timestamp(-1) });
        }
    }

    /// Shortens the list to at most `bytes`, and drops any gap at its end.
    fn truncate(&mut self, bytes: u64) {
        while let Some(last) = self.batches.pop_if(|last| self.bytes > bytes || last.bytes == 0) {
            self.bytes -= last.bytes;
            self.end = last.offsets.start;
        }
        self.transactional.retain(|batch| batch.index < self.batches.len());
    }

    fn mark_aborted(&mut self, aborted: &[AbortedTransaction]) {
        let by_marker = aborted.iter().map(|it| ((it.producer, it.last_offset), it.first_offset)).collect_map();
        for &TransactionalBatch { index, producer } in &self.transactional {
            let batch = &mut self.batches[index];
            let offset = batch.offsets.start;
            let next_abort = by_marker.range((producer, offset)..=(producer, Offset(i64::MAX))).next();
            if next_abort.is_some_and(|(_, first)| *first < batch.offsets.end) {
                batch.content = Content::Hidden;
            }
        }
    }

    /// Adds a batch if the query selects it. Returns whether the query may select more.
    fn add(&mut self, query: &BatchQuery, at: BatchAt, header: &BatchHeader) -> bool {
        // A wrapper of format 0 or 1 does not tell its first offset.
        if !header.is_legacy() {
            self.has_jump |= at.base_offset > self.end || (at.base_offset < self.end && self.bytes > 0);
            self.skip_to(at.base_offset);
        }
        let bytes = self.bytes + (at.end.0 - at.position.0);
        if bytes > query.bytes_max && !(self.bytes == 0 && query.is_first_batch_whole) {
            return false;
        }
        // Kafka also hands out markers and emptied batches. librdkafka never acknowledges a response of only those.
        let content = match header.record_count() {
            _ if header.is_legacy() => Content::Records,
            _ if header.attributes().is_control() => Content::Hidden,
            ..=0 => Content::Removed,
            count if count <= header.last_offset_delta() => Content::Sparse,
            _ => Content::Records,
        };
        let end = self.end.max(at.last_offset.plus(1));
        let batch =
            LogBatch { offsets: self.end..end, content, bytes: bytes - self.bytes, timestamp: header.max_timestamp() };
        if query.committed_only && batch.is_deliverable() && header.attributes().is_transactional() {
            self.transactional.push(TransactionalBatch { index: self.batches.len(), producer: header.producer_id() });
        }
        self.batches.push(batch);
        self.end = end;
        self.bytes = bytes;
        end < query.offsets.end
    }
}

impl<S: Sys> Segments<S> {
    /// Completes an empty list with the local batches from `from` on that lie below `visible_end`.
    pub(in crate::storage) async fn list_batches(
        &self,
        query: &BatchQuery,
        from: Offset,
        visible_end: Offset,
        mut list: BatchList<S::File>,
    ) -> io::Result<BatchList<S::File>> {
        let Ok(mut next) = self.machine.borrow().locate(from) else { return Ok(list) };
        while let Some(extent) = next {
            // No checksum covers the offsets of a batch. Wrong ones would make healthy records look removed.
            let high_watermark = self.machine.borrow().high_watermark();
            let segment_end = {
                let machine = self.machine.borrow();
                machine.next_extent(extent.segment).map_or(machine.end_for_followers(), |next| next.segment)
            };
            let file = self.open(extent.segment).await?;
            let found = self.find_batch(&file, extent, from).await?;
            let Some(first) = found.filter(|first| first.base_offset < visible_end) else {
                let last = found.map_or(FilePosition(extent.visible_bytes), |first| first.position);
                if from < visible_end
                    && let Some(suspect) = Box::pin(self.find_disorder(&file, extent, from..segment_end, last)).await?
                {
                    return Err(self.disordered(extent, suspect));
                }
                next = self.machine.borrow().next_extent(extent.segment).filter(|_| found.is_none());
                continue;
            };
            let behind_bytes = extent.visible_bytes.saturating_sub(first.position.0);
            self.note_reader(behind_bytes);
            self.note_read(from);
            let cached = self.cached(extent.segment, &file, first.position, behind_bytes);
            // Only a log's first segment may begin within a batch.
            let lowest = if extent.segment > self.machine.borrow().local_start() { extent.segment } else { Offset(0) };
            let mut is_damaged = false;
            let mut wants_more = true;
            // The walk reads one header more: only its neighbour shows that the last batch has moved.
            let mut follows_at = None;
            let add = |at: BatchAt, header: &BatchHeader| {
                is_damaged = at.base_offset < lowest || at.last_offset >= segment_end || !is_plausible(header);
                let bytes_before = list.bytes;
                wants_more = wants_more && !is_damaged && at.base_offset < visible_end && list.add(query, at, header);
                let is_listed = list.bytes > bytes_before;
                follows_at = (!is_listed && !is_damaged && !header.is_legacy()).then_some(at.base_offset);
                is_listed
            };
            match self.visit_headers(&file, &cached, first, FilePosition(extent.visible_bytes), add).await {
                // The healthy batches go out, and the next list begins at the damage.
                _ if list.bytes > 0 => {}
                Ok(()) if is_damaged => return Err(self.damaged(first.position)),
                other => other?,
            }
            let last = first.position.plus(list.bytes);
            if list.bytes > 0 {
                let ends_early = last.0 >= extent.visible_bytes && ![segment_end, high_watermark].contains(&list.end);
                list.has_jump |= ends_early || follows_at.is_some_and(|next| next != list.end);
            }
            if list.has_jump
                && let Some(suspect) = Box::pin(self.find_disorder(&file, extent, from..segment_end, last)).await?
            {
                list.truncate(suspect.0.saturating_sub(first.position.0));
                if list.bytes == 0 {
                    return Err(self.disordered(extent, suspect));
                }
            }
            if !list.transactional.is_empty() {
                let aborted = self.aborted(extent.segment, from, list.end).await?;
                list.mark_aborted(&aborted);
            }
            let buffered = self.buffered(extent.segment, first.position..last);
            return Ok(BatchList { file: Some(file.file), cached, buffered, position: first.position, ..list });
        }
        list.skip_to(visible_end);
        Ok(list)
    }

    /// Distinguishes corruption from compaction: a batch with a wrong base offset leaves a gap on one side, and
    /// overlaps on the other. Checks the batches from the one before `offsets` to the one behind position `last`, and
    /// returns the position of the first that may be wrong. `offsets` ends with the extent.
    async fn find_disorder(
        &self,
        file: &ReadHandle<S::File>,
        extent: Extent,
        offsets: Range<Offset>,
        last: FilePosition,
    ) -> io::Result<Option<FilePosition>> {
        let start = self.scan_start(extent.segment, offsets.start.plus(-1).max(extent.segment)).await?;
        let mut previous: Option<BatchAt> = None;
        let mut suspect = None;
        let is_done = |batch: &BatchAt, _: &BatchHeader| {
            let overlapped = previous.replace(*batch).filter(|previous| batch.base_offset <= previous.last_offset);
            let is_outside = !(extent.segment..offsets.end).contains(&batch.last_offset);
            suspect = overlapped.map(|previous| previous.position).or(is_outside.then_some(batch.position));
            suspect.is_some() || batch.position > last
        };
        self.scan_headers(file, start, FilePosition(extent.visible_bytes), is_done).await?;
        Ok(suspect)
    }

    fn disordered(&self, Extent { segment, .. }: Extent, position: FilePosition) -> io::Error {
        let message =
            format!("offsets are out of order from position {position} of segment {segment} of {}", self.name);
        io::Error::new(io::ErrorKind::InvalidData, message)
    }

    /// Visits headers until `visit` returns false. After a large batch it reads only the next header, so that records
    /// that will be sent from the file are not copied here.
    async fn visit_headers(
        &self,
        file: &ReadHandle<S::File>,
        cached: &Cached,
        first: BatchAt,
        end: FilePosition,
        mut visit: impl FnMut(BatchAt, &BatchHeader) -> bool,
    ) -> io::Result<()> {
        let mut position = first.position;
        let mut previous = first;
        while position < end {
            let is_large = previous.end.0 - previous.position.0 > WALK_BYTES as u64 / 2;
            let left = usize::try_from(end.0 - position.0).unwrap_or(usize::MAX);
            let chunk_bytes = left.min(if is_large { HEADER_BYTES } else { WALK_BYTES });
            let chunk = match self.tail.cache.read(cached, position, chunk_bytes) {
                Some(chunk) => chunk,
                None => self.read(file, position, chunk_bytes).await?,
            };
            let mut walk = HeaderWalk::new(&chunk, position);
            while let Some(next) = walk.next_header() {
                let (batch, header) =
                    next.ok().filter(|(batch, _)| batch.end <= end).ok_or_else(|| self.damaged(position))?;
                if !visit(batch, &header) {
                    return Ok(());
                }
                previous = batch;
            }
            if walk.position() <= position {
                return Err(self.damaged(position));
            }
            position = walk.position();
            if position < end {
                self.sys.pace().await;
            }
        }
        Ok(())
    }
}

/// Whether the fields of a header are consistent. A share partition archives offsets on the strength of the header
/// alone, without verifying the checksum.
fn is_plausible(header: &BatchHeader) -> bool {
    let is_marker = header.attributes().is_transactional() && header.last_offset_delta() == 0;
    let has_count = match header.record_count() {
        0 => header.batch_bytes() == Some(HEADER_BYTES),
        count => count > 0 && count - 1 <= header.last_offset_delta(),
    };
    header.is_legacy() || (has_count && (is_marker || !header.attributes().is_control()))
}
