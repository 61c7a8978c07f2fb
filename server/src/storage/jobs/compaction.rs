//! Compacts a log, as [`corelane_core::log::compaction`] decides. A first pass over the segments builds a map of keys.
//! A second one copies groups of segments without the superseded records. Each copy then replaces its group.
//!
//! | step | on disk | after a crash | readers |
//! | --- | --- | --- | --- |
//! | the recovery point is written to its checkpoint ([`housekeeping`](crate::services::housekeeping)) | as before | no start looks for gaps below it | as before |
//! | the copy is written and synced | `.cleaned` beside the segments | useless, removed | as before |
//! | it is complete | `.swap`, the directory synced | replaces whatever is left of its group | as before |
//! | the other segments of the group are renamed | `.deleted`, the directory synced | the same | they wait |
//! | the copy gets the name of the first segment | in the log | in the log | find the copy; those in progress hold the open file |
//!
//! Index lookups wait from the fourth step to the fifth. Appends never wait: they go to the active segment, which is
//! not cleaned. Chunks that the page cache lacks are read off the shard, and a helper thread processes them. The memory
//! used is the map of keys, one chunk of the log, and the records that are left of it.

use std::cell::{Cell, RefCell};
use std::io;
use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use corelane_core::base::{FilePosition, Monotonic, Offset, Timestamp};
use corelane_core::limits::{CLEANER_DAMAGE_RETRY_MS, CLEANER_PIECE_BYTES};
use corelane_core::log::aborted::to_bytes;
use corelane_core::log::compaction::{
    Cleanable, CleaningError, CompactedLog, CopiedBatch, Copying, KeyMap, KeyWalk, PendingExpiry, Step, group,
};
use corelane_core::log::index::{IndexBuilder, IndexOptions, UnwrittenEntries};
use corelane_core::log::names::{FileStage, SegmentFileKind};
use corelane_core::partition::Segment;
use corelane_core::record::header::HEADER_BYTES;
use corelane_core::record::{BatchError, BatchHeader};

use super::cleaning_permits::CleaningPermits;
use crate::storage::disk::staged_path_of;
use crate::storage::local::CleanedSegment;
use crate::storage::log::{PartitionLog, State};
use crate::sys::{Class, OpenMode, Sys};
use crate::task_sync::LocalBoxFuture;

/// Longest that a throttled pass sleeps before it checks whether it may go on.
const THROTTLE_STEP_MS: u64 = 100;
/// The backoff after a failed pass, so that other logs get cleaned.
const RETRY_MS: u64 = 60_000;

/// Limits of one pass.
pub(crate) struct CleaningLimits {
    /// Memory for the map of keys.
    pub(crate) key_bytes: usize,
    /// Share of that memory that is used.
    pub(crate) key_load: f64,
    /// Rate of reading and writing together, for all cleanings that have a permit.
    pub(crate) bytes_per_second: f64,
    pub(crate) permits: Arc<CleaningPermits>,
    /// The offset up to which all other replicas are known to have compacted.
    pub(crate) cleaned_by_others: Offset,
}

/// The size of a key map with which one pass suffices.
pub(crate) fn key_bytes_for(cleanable: Cleanable, load: f64) -> usize {
    KeyMap::bytes_for((cleanable.end - cleanable.from).unsigned_abs(), load)
}

/// A log that can be cleaned.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DirtyLog {
    pub(crate) cleanable: Cleanable,
    /// A record has waited longer than `max.compaction.lag.ms`.
    pub(crate) is_overdue: bool,
}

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

/// How far a log was cleaned, and when it may be cleaned again.
pub(in crate::storage) struct CleaningState {
    /// Everything below was compacted.
    cleaned_to: Cell<Option<Offset>>,
    /// The next pass stays below. A truncation lowers it, because that lowers the checkpoint too.
    planned_end: Cell<Offset>,
    pending_expiry: RefCell<PendingExpiry>,
    /// No pass begins before.
    retry_at: Cell<Monotonic>,
    /// A pass found the log damaged, and none has succeeded since.
    is_damaged: Cell<bool>,
    /// A pass holds the maintenance mutex, or waits for it.
    is_running: Cell<bool>,
}

impl CleaningState {
    pub(in crate::storage) fn new(cleaned_to: Option<Offset>, now: Monotonic) -> Self {
        Self {
            cleaned_to: Cell::new(cleaned_to),
            planned_end: Cell::new(Offset(0)),
            pending_expiry: RefCell::default(),
            retry_at: Cell::new(now),
            is_damaged: Cell::new(false),
            is_running: Cell::new(false),
        }
    }

    pub(in crate::storage) fn cleaned_to(&self) -> Option<Offset> {
        self.cleaned_to.get()
    }

    /// Counts the whole log as not cleaned.
    pub(in crate::storage) fn restart(&self) {
        self.cleaned_to.set(None);
        self.pending_expiry.take();
    }

    /// Counts the records from `offset` on as not cleaned, because other records get these offsets after a truncation.
    pub(in crate::storage) fn lower_to(&self, offset: Offset) {
        self.cleaned_to.set(self.cleaned_to.get().map(|cleaned_to| cleaned_to.min(offset)));
        self.planned_end.update(|end| end.min(offset));
        self.pending_expiry.take();
    }

    pub(in crate::storage) fn is_running(&self) -> bool {
        self.is_running.get()
    }

    pub(in crate::storage) fn is_damaged(&self) -> bool {
        self.is_damaged.get()
    }

    fn may_begin(&self, now: Monotonic) -> bool {
        now >= self.retry_at.get()
    }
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
    async fn count<S: Sys>(&mut self, log: &PartitionLog<S>, bytes: usize) -> Result<(), PassError> {
        #[expect(clippy::cast_precision_loss, reason = "the rate need not be exact")]
        let bytes = bytes as f64;
        self.bytes += bytes * f64::from(self.permits.running());
        #[expect(clippy::cast_sign_loss, clippy::cast_possible_truncation, reason = "saturates, and is not negative")]
        let due_ms = (self.bytes / self.bytes_per_second.max(1.0) * 1_000.0) as u64;
        let due = self.begun.plus_ms(due_ms);
        log.sys.pace().await;
        while due > log.sys.now() {
            log.check_interrupted()?;
            log.sys.sleep_until(due.min(log.sys.now().plus_ms(THROTTLE_STEP_MS))).await;
        }
        log.check_interrupted()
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

impl<S: Sys> PartitionLog<S> {
    /// The part of the log that can be cleaned, if it is due.
    ///
    /// # Errors
    /// The oldest record that was not cleaned could not be read.
    pub(crate) async fn dirty(self: &Rc<Self>) -> io::Result<Option<DirtyLog>> {
        let Some(rules) = self.machine.borrow().settings().compaction else { return Ok(None) };
        if self.state.get() != State::Serving
            || self.maintenance.is_locked()
            || self.moving.is_copied.get()
            || !self.cleaning.may_begin(self.sys.now())
        {
            return Ok(None);
        }
        // Only segments that are on the device can be cleaned; these may be by the next call.
        self.writer.sync_ended_segments();
        let now = self.retention_clock.time(&self.sys);
        let (segments, log) = self.machine.borrow().compacted(self.cleaning.cleaned_to());
        let log = CompactedLog { limit: log.limit.min(self.writer.recovery_point()), ..log };
        let Some(cleanable) = rules.cleanable(&segments, &log, now) else { return Ok(None) };
        self.cleaning.planned_end.set(cleanable.end);
        let oldest = match rules.lag_max_ms {
            i64::MAX => Timestamp::NONE,
            _ => self.first_timestamp_from(cleanable.from).await?,
        };
        let is_overdue = rules.is_overdue(oldest, now);
        Ok(rules.is_due(&cleanable, oldest, now).then_some(DirtyLog { cleanable, is_overdue }))
    }

    /// Timestamp of the first batch in the segment that holds `offset`.
    async fn first_timestamp_from(&self, offset: Offset) -> io::Result<Timestamp> {
        let _read_guard = self.segment_lock.read().await;
        let base = {
            let machine = self.machine.borrow();
            let index = machine.segments().partition_point(|segment| segment.base <= offset);
            machine.segments().get(index.saturating_sub(1)).map(|segment| segment.base)
        };
        let Some(base) = base else { return Ok(Timestamp::NONE) };
        let file = self.files.segment_file(base, SegmentFileKind::Log).await?;
        let header = self.sys.read_at(&file, FilePosition(0), HEADER_BYTES).await?;
        Ok(BatchHeader::parse_stored(&header).map_or(Timestamp::NONE, |header| header.max_timestamp()))
    }

    /// Cleans the part that [`dirty`](Self::dirty) has found. The caller has written the checkpoints since. False if
    /// there was nothing to clean.
    ///
    /// # Errors
    /// The disk fails. The log is as before, or partly cleaned.
    #[inline(never)]
    pub(crate) fn clean(self: &Rc<Self>, limits: CleaningLimits) -> LocalBoxFuture<'_, io::Result<bool>> {
        Box::pin(async move {
            self.cleaning.is_running.set(true);
            let cleaned = self.lock_and_clean(limits).await;
            self.cleaning.is_running.set(false);
            cleaned
        })
    }

    async fn lock_and_clean(self: &Rc<Self>, limits: CleaningLimits) -> io::Result<bool> {
        let _guard = self.maintenance.lock().await;
        let Some(cleanable) = self.planned_part() else { return Ok(false) };
        match self.run_pass(cleanable, limits).await {
            Ok(()) => Ok(true),
            Err(PassError::Interrupted) => Ok(false),
            Err(PassError::Damaged(error)) => {
                self.cleaning.is_damaged.set(true);
                self.cleaning.retry_at.set(self.sys.now().plus_ms(CLEANER_DAMAGE_RETRY_MS));
                tracing::error!(partition = %self.name, %error, "log cannot be cleaned any more; it is served as it is");
                Ok(true)
            }
            Err(PassError::Failed(error)) => {
                self.cleaning.retry_at.set(self.sys.now().plus_ms(RETRY_MS));
                Err(error)
            }
        }
    }

    fn planned_part(&self) -> Option<Cleanable> {
        let machine = self.machine.borrow();
        let rules = machine.settings().compaction.filter(|_| self.state.get() == State::Serving)?;
        let (segments, log) = machine.compacted(self.cleaning.cleaned_to());
        let log = CompactedLog { limit: log.limit.min(self.cleaning.planned_end.get()), ..log };
        rules.cleanable(&segments, &log, self.retention_clock.time(&self.sys))
    }

    async fn run_pass(self: &Rc<Self>, cleanable: Cleanable, limits: CleaningLimits) -> Result<(), PassError> {
        // Order: the cleaned segments get the names of those that entries refer to.
        let revoked = self.writer.revoke_entries().await;
        self.check_interrupted()?;
        revoked.map_err(PassError::Failed)?;
        self.writer.remove_snapshots_below(cleanable.end).await?;
        let begun = self.sys.now();
        let mut throttle =
            Throttle { begun, bytes: 0.0, bytes_per_second: limits.bytes_per_second, permits: limits.permits };
        let key_bytes = limits.key_bytes.min(key_bytes_for(cleanable, limits.key_load));
        let seed = (self.sys.random(), self.sys.random());
        let key_load = limits.key_load;
        // Filling the map takes too long for a shard, and so does freeing it.
        let map = self.sys.spawn_blocking(move || KeyMap::new(key_bytes, key_load, seed)).await;
        let map = self.build_key_map(map.pausing(self.sys.helper_pause()), cleanable, &mut throttle).await?;
        let (segments, delete_retention_ms, segment_bytes, last_batches) = {
            let machine = self.machine.borrow();
            let settings = machine.settings();
            let segment_bytes = settings.roll.segment_bytes.min(settings.index.log_bytes_max());
            let delete_retention_ms = settings.compaction.map_or(i64::MAX, |rules| rules.delete_retention_ms);
            (machine.compacted(None).0, delete_retention_ms, segment_bytes, machine.last_batches())
        };
        let end = map.end().min(cleanable.end);
        let keys = map.len();
        let now = self.retention_clock.time(&self.sys);
        let expiry =
            self.cleaning.pending_expiry.borrow_mut().begin_pass(cleanable.from, limits.cleaned_by_others, now);
        let mut copying = Copying::new(map, last_batches, expiry, self.sys.wall() + delete_retention_ms);
        let (mut bytes_before, mut bytes_after) = (0, 0);
        for bases in group(&segments, cleanable.end, segment_bytes) {
            if bases.first().is_none_or(|first| *first >= end) {
                break;
            }
            let (before, after);
            (copying, before, after) = self.clean_group(&bases, copying, &mut throttle).await?;
            bytes_before += before;
            bytes_after += after;
        }
        self.sys.spawn_blocking(move || drop(copying)).await;
        self.check_interrupted()?;
        self.cleaning.cleaned_to.set(Some(end));
        self.cleaning.is_damaged.set(false);
        let (from, took_ms) = (cleanable.from.0, self.sys.now().since_ns(begun) / 1_000_000);
        tracing::info!(partition = %self.name, from, to = end.0, keys, bytes_before, bytes_after, took_ms, "log cleaned");
        Ok(())
    }

    /// Fails if the pass must end because the log no longer serves, is no longer compacted, or must be truncated.
    fn check_interrupted(&self) -> Result<(), PassError> {
        let is_compacted = self.machine.borrow().settings().compaction.is_some();
        let may_go_on = is_compacted && self.state.get() == State::Serving && !self.is_being_truncated();
        if may_go_on && !self.moving.is_copied.get() { Ok(()) } else { Err(PassError::Interrupted) }
    }

    /// The first pass: finds the last offset of each key.
    async fn build_key_map(
        &self,
        map: KeyMap,
        cleanable: Cleanable,
        throttle: &mut Throttle,
    ) -> Result<KeyMap, PassError> {
        let mut keys = KeyWalk::new(map, cleanable.from);
        let spans: Vec<(Offset, Offset, u64)> = {
            let machine = self.machine.borrow();
            let segments = machine.segments();
            let spans = segments.iter().zip(segments.iter().skip(1)).map(|(s, next)| (s.base, next.base, s.bytes));
            spans.filter(|(base, next, _)| *next > cleanable.from && *base < cleanable.end).collect()
        };
        for (base, next, bytes) in spans {
            // The maintenance mutex is held, so the segment's files stay as they are.
            keys.expect_aborted(self.aborted(base, base, next).await?);
            let file = self.files.segment_file(base, SegmentFileKind::Log).await?;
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
        file: &S::File,
        cursor: &mut SegmentCursor,
        throttle: &mut Throttle,
    ) -> Result<Option<Bytes>, PassError> {
        self.check_interrupted()?;
        if cursor.left() == 0 {
            return Ok(None);
        }
        let bytes = cursor.needed.max(CLEANER_PIECE_BYTES).min(cursor.left());
        let chunk = self.sys.read_at(file, cursor.position, bytes).await?;
        throttle.count(self, chunk.len()).await?;
        cursor.read = chunk.len();
        Ok(Some(chunk))
    }

    /// The second pass over one group: copies it and replaces it with the copy. Returns the bytes before and after.
    async fn clean_group(
        self: &Rc<Self>,
        bases: &[Offset],
        copying: Copying,
        throttle: &mut Throttle,
    ) -> Result<(Copying, u64, u64), PassError> {
        let first = *bases.first().unwrap_or(&Offset(0));
        let copied = match self.copy_group(first, bases, copying, throttle).await {
            Ok(copied) => copied,
            Err(error) => {
                // The partial copy is useless. A start would remove it too.
                self.remove_copy(first, FileStage::Cleaned).await?;
                return Err(error);
            }
        };
        let (copying, before, cleaned) = copied;
        let Some(cleaned) = cleaned else { return Ok((copying, before, before)) };
        let after = cleaned.segment.bytes;
        // Readers wait for the swap.
        self.sys.run_as(Class::Light, self.swap_in(bases, cleaned)).await?;
        Ok((copying, before, after))
    }

    /// Writes the copy of a group as `.cleaned`, and syncs it. Returns it with the size of the group. A lone
    /// segment gets no copy unless it changes.
    async fn copy_group(
        &self,
        first: Offset,
        bases: &[Offset],
        mut copying: Copying,
        throttle: &mut Throttle,
    ) -> Result<(Copying, u64, Option<CleanedSegment>), PassError> {
        let mut copy = SegmentCopy::new(first, self.machine.borrow().settings().index);
        let mut log = None;
        if bases.len() > 1 {
            log = Some(self.create_cleaned(first, SegmentFileKind::Log).await?);
        }
        let mut before = 0;
        for base in bases.iter().copied() {
            let (bytes, next) = self.ended_segment(base).ok_or(PassError::Interrupted)?;
            before += bytes;
            copying.expect_aborted(self.aborted(base, base, next).await?);
            let file = self.files.segment_file(base, SegmentFileKind::Log).await?;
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
        let Some(log) = log else { return Ok((copying, before, None)) };
        Ok((copying, before, Some(self.finish_copy(copy, &log, aborted).await?)))
    }

    /// Size of a segment that has ended, and the base offset of the next.
    fn ended_segment(&self, base: Offset) -> Option<(u64, Offset)> {
        let machine = self.machine.borrow();
        let segments = machine.segments();
        let index = segments.iter().position(|segment| segment.base == base)?;
        Some((segments.get(index)?.bytes, segments.get(index + 1)?.base))
    }

    /// Begins the copy of a segment with its first `bytes`.
    async fn copy_unchanged(
        &self,
        base: Offset,
        source: &S::File,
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
        let path = staged_path_of(self.files.directory(), base, kind, FileStage::Cleaned);
        let file = self.files.open(path, OpenMode::Create).await?;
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
