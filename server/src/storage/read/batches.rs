//! Lists the batches of a range of offsets by their headers. A share partition locks offsets before they are sent, so
//! it must know where each batch begins and ends.

use std::io;
use std::ops::Range;

use corelane_core::base::{FilePosition, Offset, ProducerId};
use corelane_core::compact::CompactCollect;
use corelane_core::limits::{TASK_BUDGET_US, WALK_BYTES};
use corelane_core::log::names::SegmentFileKind;
use corelane_core::log::read_plan::{BatchAt, HeaderWalk};
use corelane_core::record::BatchHeader;
use corelane_core::record::header::HEADER_BYTES;
use corelane_core::share::partition::LogBatch;

use super::tail_cache::Cached;
use crate::storage::PartitionLog;
use crate::sys::Sys;

/// Selects the batches of a [`BatchList`].
pub(crate) struct BatchQuery {
    pub(crate) offsets: Range<Offset>,
    pub(crate) committed_only: bool,
    pub(crate) bytes_max: u64,
    /// The first batch is listed whatever its size.
    pub(crate) is_first_batch_whole: bool,
}

struct Listed {
    batch: LogBatch,
    bytes: Range<FilePosition>,
    /// The producer, if the batch has records of a transaction.
    transaction: Option<ProducerId>,
}

/// Consecutive batches of one segment, and the gaps that compaction has left before them.
pub(crate) struct BatchList<File> {
    file: Option<File>,
    cached: Cached,
    listed: Vec<Listed>,
    end: Offset,
    bytes: u64,
}

impl<File> BatchList<File> {
    pub(crate) fn batches(&self) -> impl Iterator<Item = LogBatch> {
        self.listed.iter().map(|listed| listed.batch.clone())
    }

    /// The place and size of the whole batches that have these offsets.
    pub(crate) fn locate(self, offsets: Range<Offset>) -> Option<(File, Cached, FilePosition, u64)> {
        let first = self.listed.iter().find(|listed| listed.batch.offsets.end > offsets.start)?;
        let last = self.listed.iter().rfind(|listed| listed.batch.offsets.start < offsets.end)?;
        Some((self.file?, self.cached, first.bytes.start, last.bytes.end.0.saturating_sub(first.bytes.start.0)))
    }

    fn skip_to(&mut self, end: Offset) {
        if self.end < end {
            let batch = LogBatch { offsets: self.end..end, is_deliverable: false };
            self.listed.push(Listed { batch, bytes: Range::default(), transaction: None });
            self.end = end;
        }
    }

    /// Adds a batch if the query selects it. Returns whether the query may select more.
    fn add(&mut self, query: &BatchQuery, at: BatchAt, header: &BatchHeader) -> bool {
        // A wrapper of format 0 or 1 does not tell its first offset.
        if !header.is_legacy() {
            self.skip_to(at.base_offset);
        }
        let bytes = self.bytes + (at.end.0 - at.position.0);
        if bytes > query.bytes_max && !(self.bytes == 0 && query.is_first_batch_whole) {
            return false;
        }
        // Kafka also hands out markers and emptied batches. librdkafka never acknowledges a response of only those.
        let is_deliverable = header.is_legacy() || (!header.attributes().is_control() && header.record_count() > 0);
        let is_transactional = is_deliverable && header.attributes().is_transactional();
        let end = self.end.max(at.last_offset.plus(1));
        self.listed.push(Listed {
            batch: LogBatch { offsets: self.end..end, is_deliverable },
            bytes: at.position..at.end,
            transaction: is_transactional.then(|| header.producer_id()),
        });
        (self.end, self.bytes) = (end, bytes);
        end < query.offsets.end
    }
}

impl<S: Sys> PartitionLog<S> {
    /// The first offset that a consumer may not see.
    pub(crate) fn visible_end(&self, committed_only: bool) -> Offset {
        let machine = self.machine.borrow();
        if committed_only { machine.last_stable_offset() } else { machine.high_watermark() }
    }

    /// Lists visible batches. The list is empty if the first offset is outside the log.
    pub(crate) async fn list_batches(&self, query: &BatchQuery) -> io::Result<BatchList<S::File>> {
        let _read_guard = self.segment_lock.read().await;
        let (from, visible_end) = (query.offsets.start, self.visible_end(query.committed_only));
        let mut list = BatchList { file: None, cached: Cached::No, listed: Vec::new(), end: from, bytes: 0 };
        let Ok(mut next) = self.machine.borrow().locate(from) else { return Ok(list) };
        while let Some(extent) = next {
            let file = self.segment_file(extent.segment, SegmentFileKind::Log).await?;
            let Some(first) = self.find_batch(&file, extent, from).await? else {
                next = self.machine.borrow().next_extent(extent.segment);
                continue;
            };
            if first.base_offset >= visible_end {
                break;
            }
            let behind_bytes = extent.visible_bytes.saturating_sub(first.position.0);
            self.note_reader(behind_bytes);
            let cached = self.cached(extent.segment, &file, first.position, behind_bytes);
            let add = |at: BatchAt, header: &BatchHeader| at.base_offset < visible_end && list.add(query, at, header);
            self.visit_headers(&file, &cached, first, FilePosition(extent.visible_bytes), add).await?;
            if query.committed_only && list.listed.iter().any(|listed| listed.transaction.is_some()) {
                self.mark_aborted(extent.segment, from, &mut list).await?;
            }
            return Ok(BatchList { file: Some(file), cached, ..list });
        }
        list.skip_to(visible_end);
        Ok(list)
    }

    /// Visits headers until `visit` returns false. After a large batch it reads only the next header, so that records
    /// that will be sent from the file are not copied here.
    async fn visit_headers(
        &self,
        file: &S::File,
        cached: &Cached,
        first: BatchAt,
        end: FilePosition,
        mut visit: impl FnMut(BatchAt, &BatchHeader) -> bool,
    ) -> io::Result<()> {
        let (mut position, mut previous, mut yielded_at) = (first.position, first, self.sys.now());
        while position < end {
            let is_large = previous.end.0 - previous.position.0 > WALK_BYTES as u64 / 2;
            let left = usize::try_from(end.0 - position.0).unwrap_or(usize::MAX);
            let chunk_bytes = left.min(if is_large { HEADER_BYTES } else { WALK_BYTES });
            let chunk = match self.tail.cache.read(cached, position, chunk_bytes) {
                Some(chunk) => chunk,
                None => self.sys.read_at(file, position, chunk_bytes).await?,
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
            if self.sys.now().since_ns(yielded_at) > TASK_BUDGET_US * 1_000 {
                self.sys.yield_now().await;
                yielded_at = self.sys.now();
            }
        }
        Ok(())
    }

    async fn mark_aborted(&self, segment: Offset, from: Offset, list: &mut BatchList<S::File>) -> io::Result<()> {
        let aborted = self.aborted(segment, from, list.end).await?;
        let by_marker = aborted.iter().map(|it| ((it.producer, it.last_offset), it.first_offset)).collect_map();
        for Listed { batch, transaction, .. } in &mut list.listed {
            let (Some(producer), offset) = (*transaction, batch.offsets.start) else { continue };
            let next_abort = by_marker.range((producer, offset)..=(producer, Offset(i64::MAX))).next();
            batch.is_deliverable = next_abort.is_none_or(|(_, first)| *first >= batch.offsets.end);
        }
        Ok(())
    }
}
