//! One cleaning of a log: builds the map of keys, and copies the segments without the superseded records.

use std::io;
use std::ops::Deref;
use std::sync::Arc;

use bytes::Bytes;
use corelane_core::base::{FilePosition, Monotonic, Offset, Timestamp};
use corelane_core::limits::CLEANER_PIECE_BYTES;
use corelane_core::log::aborted::to_bytes;
use corelane_core::log::compaction::{Cleanable, CleaningError, CopiedBatch, Copying, KeyMap, KeyWalk, Step, group};
use corelane_core::log::index::{IndexBuilder, IndexOptions, UnwrittenEntries};
use corelane_core::log::names::{FileStage, SegmentFileKind};
use corelane_core::partition::Segment;
use corelane_core::record::BatchError;

use super::{CleaningLimits, key_bytes_for};
use crate::storage::disk::staged_path_of;
use crate::storage::jobs::cleaning_permits::CleaningPermits;
use crate::storage::local::{CleanedSegment, Maintenance, ReadHandle};
use crate::storage::log::PartitionLog;
use crate::storage::state::State;
use crate::sys::{Class, OpenMode, Sys};

/// Longest that a throttled pass sleeps before it checks whether it may go on.
const THROTTLE_STEP_MS: u64 = 100;

/// The reason why a pass ended early.
pub(in crate::storage) enum PassError {
    /// The log no longer serves, is no longer compacted, or must be truncated or moved. A later pass starts over.
    Interrupted,
    /// The log is damaged, and every pass would fail.
    Damaged(CleaningError),
    Failed(io::Error),
}

impl From<io::Error> for PassError {
    fn from(error: io::Error) -> Self {
        Self::Failed(error)
    }
}

/// A cleaning in progress. The segments stay as they are, except for its own swaps.
pub(super) struct Pass<'a, S: Sys> {
    pub(super) log: &'a PartitionLog<S>,
    pub(super) maintenance: Maintenance<S>,
}

impl<S: Sys> Deref for Pass<'_, S> {
    type Target = PartitionLog<S>;

    fn deref(&self) -> &Self::Target {
        self.log
    }
}

impl<S: Sys> Pass<'_, S> {
    pub(super) async fn run(&self, cleanable: Cleanable, limits: CleaningLimits) -> Result<(), PassError> {
        // Order: the cleaned segments get the names of those that entries refer to.
        let revoked = self.local.revoke_entries().await;
        let revoked = revoked.and(self.local.leave_tail_journal().await);
        self.check_interrupted()?;
        revoked.map_err(PassError::Failed)?;
        self.maintenance.remove_snapshots_below(cleanable.end).await?;
        let begun = self.sys.now();
        let mut throttle =
            Throttle { begun, bytes: 0.0, bytes_per_second: limits.bytes_per_second, permits: limits.permits };
        let key_bytes = limits.key_bytes.min(key_bytes_for(cleanable, limits.key_load));
        let seed = (self.sys.random(), self.sys.random());
        let key_load = limits.key_load;
        // Filling the map takes too long for a shard, and so does freeing it.
        let map = self.sys.spawn_blocking(move || KeyMap::new(key_bytes, key_load, seed)).await;
        let map = self.build_key_map(map.pausing(self.sys.helper_pause()), cleanable, &mut throttle).await?;
        let segments = self.machine().compacted(None).0;
        let last_batches = self.machine().last_batches();
        let (segment_bytes, delete_retention_ms) = {
            let machine = self.machine();
            let settings = machine.settings();
            let segment_bytes = settings.roll.segment_bytes.min(settings.index.log_bytes_max());
            (segment_bytes, settings.compaction.map_or(i64::MAX, |rules| rules.delete_retention_ms))
        };
        let end = map.end().min(cleanable.end);
        let keys = map.len();
        let now = self.retention_clock.time(&self.sys);
        let expiry =
            self.jobs.cleaning.pending_expiry.borrow_mut().begin_pass(cleanable.from, limits.cleaned_by_others, now);
        let mut copying = Copying::new(map, last_batches, expiry, self.sys.wall() + delete_retention_ms);
        let mut bytes_before = 0;
        let mut bytes_after = 0;
        for bases in group(&segments, cleanable.end, segment_bytes) {
            if bases.first().is_none_or(|first| *first >= end) {
                break;
            }
            let cleaned = self.clean_group(&bases, copying, &mut throttle).await?;
            copying = cleaned.copying;
            bytes_before += cleaned.bytes_before;
            bytes_after += cleaned.bytes_after;
        }
        self.sys.spawn_blocking(move || drop(copying)).await;
        self.check_interrupted()?;
        self.jobs.cleaning.cleaned_to.set(Some(end));
        self.jobs.cleaning.is_damaged.set(false);
        let from = cleanable.from.0;
        let took_ms = self.sys.now().since_ns(begun) / 1_000_000;
        tracing::info!(partition = %self.name, from, to = end.0, keys, bytes_before, bytes_after, took_ms, "log cleaned");
        Ok(())
    }

    /// Fails if the pass must end because the log no longer serves, is no longer compacted, or must be truncated.
    fn check_interrupted(&self) -> Result<(), PassError> {
        let is_compacted = self.machine().settings().compaction.is_some();
        let may_go_on = is_compacted && self.state() == State::Serving && !self.is_being_truncated();
        if may_go_on && !self.jobs.moving.is_copied.get() { Ok(()) } else { Err(PassError::Interrupted) }
    }

    /// The first pass: finds the last offset of each key.
    async fn build_key_map(
        &self,
        map: KeyMap,
        cleanable: Cleanable,
        throttle: &mut Throttle,
    ) -> Result<KeyMap, PassError> {
        let mut keys = KeyWalk::new(map, cleanable.from);
        let spans: Vec<EndedSegment> = {
            let machine = self.machine();
            let segments = machine.segments();
            let spans = segments.iter().zip(segments.iter().skip(1)).map(|(it, next)| EndedSegment {
                base: it.base,
                next: next.base,
                bytes: it.bytes,
            });
            spans.filter(|it| it.next > cleanable.from && it.base < cleanable.end).collect()
        };
        for EndedSegment { base, next, bytes } in spans {
            keys.expect_aborted(self.maintenance.aborted(base, base, next).await?);
            let file = self.maintenance.open(base).await?;
            let mut cursor = SegmentCursor::new(bytes);
            while let Some(chunk) = self.read_chunk(&file, &mut cursor, throttle).await? {
                let step;
                (keys, step) = self
                    .sys
                    .spawn_blocking(move || {
                        let step = keys.feed(&chunk);
                        (keys, step)
                    })
                    .await;
                let step = step.map_err(PassError::Damaged)?;
                if keys.is_full() {
                    return Ok(keys.into_map(cleanable.end));
                }
                cursor.advance(step)?;
            }
        }
        Ok(keys.into_map(cleanable.end))
    }

    /// Reads the next chunk of a segment, at least as large as the batch that it begins with. `None` at the segment's
    /// end.
    async fn read_chunk(
        &self,
        file: &ReadHandle<S::File>,
        cursor: &mut SegmentCursor,
        throttle: &mut Throttle,
    ) -> Result<Option<Bytes>, PassError> {
        self.check_interrupted()?;
        if cursor.left() == 0 {
            return Ok(None);
        }
        let bytes = cursor.needed.max(CLEANER_PIECE_BYTES).min(cursor.left());
        let chunk = self.local.read(file, cursor.position, bytes).await?;
        throttle.count(self, chunk.len()).await?;
        cursor.read = chunk.len();
        Ok(Some(chunk))
    }

    /// The second pass over one group: copies it and replaces it with the copy.
    async fn clean_group(
        &self,
        bases: &[Offset],
        copying: Copying,
        throttle: &mut Throttle,
    ) -> Result<CleanedGroup, PassError> {
        let first = *bases.first().unwrap_or(&Offset(0));
        let copied = match self.copy_group(first, bases, copying, throttle).await {
            Ok(copied) => copied,
            Err(error) => {
                // The partial copy is useless. A start would remove it too.
                self.remove_copy(first, FileStage::Cleaned).await?;
                return Err(error);
            }
        };
        let CopiedGroup { copying, bytes_before, cleaned } = copied;
        let Some(cleaned) = cleaned else {
            return Ok(CleanedGroup { copying, bytes_before, bytes_after: bytes_before });
        };
        let bytes_after = cleaned.segment.bytes;
        // Readers wait for the swap.
        self.sys.run_as(Class::Light, self.swap_in(bases, cleaned)).await?;
        Ok(CleanedGroup { copying, bytes_before, bytes_after })
    }

    /// Writes the copy of a group as `.cleaned`, and syncs it. A lone segment gets no copy unless it changes.
    async fn copy_group(
        &self,
        first: Offset,
        bases: &[Offset],
        mut copying: Copying,
        throttle: &mut Throttle,
    ) -> Result<CopiedGroup, PassError> {
        let mut copy = SegmentCopy::new(first, self.machine().settings().index);
        let mut log = None;
        if bases.len() > 1 {
            log = Some(self.create_cleaned(first, SegmentFileKind::Log).await?);
        }
        let mut bytes_before = 0;
        for base in bases.iter().copied() {
            let EndedSegment { bytes, next, .. } = self.ended_segment(base).ok_or(PassError::Interrupted)?;
            bytes_before += bytes;
            copying.expect_aborted(self.maintenance.aborted(base, base, next).await?);
            let file = self.maintenance.open(base).await?;
            let mut cursor = SegmentCursor::new(bytes);
            while let Some(chunk) = self.read_chunk(&file, &mut cursor, throttle).await? {
                let fed;
                (copying, fed) = self
                    .sys
                    .spawn_blocking(move || {
                        let fed = copying.feed(&chunk);
                        (copying, fed)
                    })
                    .await;
                let (step, copied) = fed.map_err(PassError::Damaged)?;
                self.sys.pace().await;
                if copying.take_changed() && log.is_none() {
                    log = Some(self.copy_unchanged(first, &file, copy.bytes, throttle).await?);
                }
                let position = FilePosition(copy.bytes);
                let slices: Vec<Bytes> = copied.into_iter().map(|batch| copy.add(batch)).collect();
                if let Some(log) = log.as_ref().filter(|_| !slices.is_empty()) {
                    let written = slices.iter().map(Bytes::len).sum();
                    self.sys.write_at(log, position, slices).await?;
                    throttle.count(self, written).await?;
                }
                cursor.advance(step)?;
            }
        }
        let aborted = to_bytes(&copying.take_aborted());
        let Some(log) = log else { return Ok(CopiedGroup { copying, bytes_before, cleaned: None }) };
        Ok(CopiedGroup { copying, bytes_before, cleaned: Some(self.finish_copy(copy, &log, aborted).await?) })
    }

    /// The segment at `base`, unless it is gone or active.
    fn ended_segment(&self, base: Offset) -> Option<EndedSegment> {
        let machine = self.machine();
        let segments = machine.segments();
        let index = segments.iter().position(|segment| segment.base == base)?;
        Some(EndedSegment { base, bytes: segments.get(index)?.bytes, next: segments.get(index + 1)?.base })
    }

    /// Begins the copy of a segment with its first `bytes`.
    async fn copy_unchanged(
        &self,
        base: Offset,
        source: &ReadHandle<S::File>,
        bytes: u64,
        throttle: &mut Throttle,
    ) -> Result<S::File, PassError> {
        let log = self.create_cleaned(base, SegmentFileKind::Log).await?;
        let mut cursor = SegmentCursor::new(bytes);
        while let Some(chunk) = self.read_chunk(source, &mut cursor, throttle).await? {
            let consumed_bytes = chunk.len();
            self.sys.write_at(&log, cursor.position, vec![chunk]).await?;
            throttle.count(self, consumed_bytes).await?;
            cursor.advance(Step { consumed_bytes, needed_bytes: 0 })?;
        }
        Ok(log)
    }

    async fn create_cleaned(&self, base: Offset, kind: SegmentFileKind) -> io::Result<S::File> {
        let path = staged_path_of(self.local.files.directory(), base, kind, FileStage::Cleaned);
        let file = self.local.files.open(path, OpenMode::Create).await?;
        self.sys.truncate(&file, 0).await?;
        Ok(file)
    }

    /// Writes the indexes of a copy, and syncs all of it.
    async fn finish_copy(
        &self,
        mut copy: SegmentCopy,
        log: &S::File,
        aborted: Bytes,
    ) -> Result<CleanedSegment, PassError> {
        copy.index.finish();
        let UnwrittenEntries { offset_entries, time_entries, .. } = copy.index.take_unwritten();
        let transaction_index_bytes = aborted.len() as u64;
        for (kind, entries) in [
            (SegmentFileKind::OffsetIndex, offset_entries),
            (SegmentFileKind::TimeIndex, time_entries),
            (SegmentFileKind::TransactionIndex, aborted),
        ] {
            if kind == SegmentFileKind::TransactionIndex && entries.is_empty() {
                continue;
            }
            let file = self.create_cleaned(copy.base, kind).await?;
            if !entries.is_empty() {
                self.sys.write_at(&file, FilePosition(0), vec![entries]).await?;
            }
            self.sys.sync_data(&file).await?;
        }
        self.sys.sync_data(log).await?;
        self.check_interrupted()?;
        let segment = Segment {
            bytes: copy.bytes,
            first_timestamp: copy.first_timestamp,
            largest: copy.index.largest(),
            ..Segment::new(copy.base, self.sys.wall())
        };
        Ok(CleanedSegment { segment, transaction_index_bytes })
    }
}

/// A segment other than the active one.
struct EndedSegment {
    base: Offset,
    /// The base offset of the following segment.
    next: Offset,
    bytes: u64,
}

/// A group of segments whose copy is written, and has not replaced them yet.
struct CopiedGroup {
    copying: Copying,
    bytes_before: u64,
    /// `None` if the group is a single segment that does not change.
    cleaned: Option<CleanedSegment>,
}

/// A group of segments after its cleaning.
struct CleanedGroup {
    copying: Copying,
    bytes_before: u64,
    bytes_after: u64,
}

/// Keeps the disk rate of a pass within its limit.
struct Throttle {
    begun: Monotonic,
    bytes: f64,
    bytes_per_second: f64,
    permits: Arc<CleaningPermits>,
}

impl Throttle {
    /// Counts bytes that were read or written, and waits as long as they require. Fails when the pass must end.
    async fn count<S: Sys>(&mut self, pass: &Pass<'_, S>, bytes: usize) -> Result<(), PassError> {
        #[expect(clippy::cast_precision_loss, reason = "the rate need not be exact")]
        let bytes = bytes as f64;
        self.bytes += bytes * f64::from(self.permits.running());
        #[expect(clippy::cast_sign_loss, clippy::cast_possible_truncation, reason = "saturates, and is not negative")]
        let due_ms = (self.bytes / self.bytes_per_second.max(1.0) * 1_000.0) as u64;
        let due = self.begun.plus_ms(due_ms);
        pass.sys.pace().await;
        while due > pass.sys.now() {
            pass.check_interrupted()?;
            pass.sys.sleep_until(due.min(pass.sys.now().plus_ms(THROTTLE_STEP_MS))).await;
        }
        pass.check_interrupted()
    }
}

/// A position in a segment of `segment_bytes`.
struct SegmentCursor {
    segment_bytes: u64,
    position: FilePosition,
    /// Size of the batch there, as far as it is known.
    needed: usize,
    /// Size of the last chunk.
    read: usize,
}

impl SegmentCursor {
    fn new(segment_bytes: u64) -> Self {
        Self { segment_bytes, position: FilePosition(0), needed: 0, read: 0 }
    }

    fn left(&self) -> usize {
        usize::try_from(self.segment_bytes.saturating_sub(self.position.0)).unwrap_or(usize::MAX)
    }

    /// Moves behind the batches of the last chunk that were processed.
    fn advance(&mut self, step: Step) -> Result<(), PassError> {
        self.position = self.position.plus(step.consumed_bytes as u64);
        self.needed = step.needed_bytes;
        let has_progressed = step.consumed_bytes > 0 || step.needed_bytes > self.read;
        if has_progressed && step.needed_bytes <= self.left() {
            return Ok(());
        }
        let missing = BatchError::Incomplete { needed: step.needed_bytes, available: self.left() };
        Err(PassError::Damaged(CleaningError::Batch(missing)))
    }
}

/// The copy of a group while it is written.
struct SegmentCopy {
    base: Offset,
    index: IndexBuilder,
    bytes: u64,
    first_timestamp: Timestamp,
}

impl SegmentCopy {
    fn new(base: Offset, options: IndexOptions) -> Self {
        Self { base, index: IndexBuilder::new(base, options), bytes: 0, first_timestamp: Timestamp::NONE }
    }

    /// Counts the next batch, and returns its bytes.
    fn add(&mut self, batch: CopiedBatch) -> Bytes {
        if self.bytes == 0 {
            self.first_timestamp = batch.max_timestamp;
        }
        let bytes = batch.bytes.len() as u64;
        self.index.add_batch(FilePosition(self.bytes), bytes, batch.last_offset, batch.max_timestamp);
        self.bytes += bytes;
        batch.bytes
    }
}
