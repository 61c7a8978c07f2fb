//! The state machine of one partition: the contents of its log, their durability, and their visibility to readers.
//!
//! The machine decides; the server writes and syncs and comes back with what happened. These offsets say
//! how far a record got:
//!
//! | offset | records below it are | survive |
//! | --- | --- | --- |
//! | `log_end` | admitted: their offsets are given | nothing yet |
//! | `written` | in the page cache | kill -9 of the broker |
//! | `journaled` | in the journal, or durable | loss of power, by a replay |
//! | `durable` | synced in their segments | loss of power |
//! | `high_watermark` | visible to readers | what the topic promises |
//!
//! The high watermark is derived, never set: it follows `written`. In a strict topic (`flush.messages=1`) it follows
//! the higher of `journaled` and `durable`. The recovery point, retention and compaction follow `durable` alone.
//! The acknowledged offset is derived too: `written`, minus the records that `flush.messages` requires to be synced
//! first. Every guarantee in a response rests on these offsets alone. `docs/reference/durability.md` walks through a
//! crash at each step.
//!
//! If the partition has other replicas, they also limit the high watermark, through
//! [`set_replicated`](Partition::set_replicated). A follower appends the leader's batches unchanged, and may have to
//! truncate records that the leader lacks. The state is then rebuilt from the files.

mod durability;
mod order;
mod replica;
mod stored_start;
#[cfg(test)]
pub(crate) mod tests;
mod tiers;
mod verification;

pub use self::durability::SyncTarget;
pub use self::order::Disorder;
pub use self::replica::Leadership;
use self::stored_start::StoredStart;

use std::collections::{BTreeMap, VecDeque};

use crate::base::{FilePosition, LeaderEpoch, Offset, Timestamp};
use crate::compact::CompactCollect;
use crate::limits::RECENT_BATCHES_MAX;
use crate::log::aborted::AbortedTransaction;
use crate::log::compaction::{CompactedLog, CompactedSegment, CompactionRules, LastBatches};
use crate::log::epochs::LeaderEpochs;
use crate::log::index::{IndexBuilder, IndexOptions, TimeEntry};
use crate::log::producers::{EndedTransaction, ProducerRound, ProducerStates, ProducerVerdict};
use crate::log::read_plan::BatchAt;
use crate::log::retention::{Expired, LogEnds, RetainedSegment, RetentionRules};
use crate::log::roll::{ActiveSegment, IncomingBatch, RollRules};
use crate::protocol::{ApiError, ErrorCode};
use crate::record::{EndMarker, StampedBatch, ValidBatch};
use crate::remote::TieringRules;

/// The topic settings that apply to the log.
#[derive(Clone, Debug, PartialEq)]
pub struct LogSettings {
    /// When a segment ends; the jitter of a segment is drawn when it is made.
    pub roll: RollRules,
    /// Up to this much is taken off the time that a segment spans (`segment.jitter.ms`).
    pub segment_jitter_ms: i64,
    /// When an index entry is due.
    pub index: IndexOptions,
    /// Timestamps are those of the append instead of the client's.
    pub log_append_time: bool,
    /// Records that may be unsynced; 1 makes the topic strict.
    pub flush_messages: i64,
    /// Age in milliseconds that an unsynced record may reach; `i64::MAX` is no limit.
    pub flush_ms: i64,
    /// Which segments need not be kept.
    pub retention: RetentionRules,
    /// Set if older segments move to the remote store. `retention` then covers both tiers.
    pub tiering: Option<TieringRules>,
    /// Milliseconds that the files of a segment stay after it was deleted (`file.delete.delay.ms`).
    pub file_delete_delay_ms: u64,
    /// Set if `cleanup.policy` contains `compact`. The log may then have gaps in its offsets.
    pub compaction: Option<CompactionRules>,
    /// A producer that was silent for this long is forgotten.
    pub producer_expiration_ms: i64,
    /// `corelane.partition.max.producers`
    pub producers_max: usize,
    /// `corelane.broker.max.producers`
    pub broker_producers_max: Option<usize>,
    /// A transaction begins here only once its coordinator has said that it may
    /// (`transaction.partition.verification.enable`).
    pub verifies_transactions: bool,
}

impl LogSettings {
    /// Whether nothing is acknowledged or shown before it is on the device.
    #[must_use]
    pub const fn is_strict(&self) -> bool {
        self.flush_messages <= 1
    }
}

/// One segment of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Segment {
    /// Its first offset, which names its files.
    pub base: Offset,
    /// Bytes of its batches; the file may have more while a write is in progress, and after a crash.
    pub bytes: u64,
    /// When it was made, by the broker's clock.
    pub created: Timestamp,
    /// Largest timestamp of its first batch; −1 if that has none, or there is no batch.
    pub first_timestamp: Timestamp,
    /// Its largest timestamp and that record's offset. For the active segment, only the index is up to date.
    pub largest: TimeEntry,
}

impl Segment {
    /// An empty segment.
    #[must_use]
    pub const fn new(base: Offset, created: Timestamp) -> Self {
        let largest = TimeEntry { timestamp: Timestamp::NONE, offset: base };
        Self { base, bytes: 0, created, first_timestamp: Timestamp::NONE, largest }
    }
}

/// The decision on a batch that is to be appended.
#[derive(Debug)]
pub enum Admission {
    /// It is in the log already. Answered like the original, once `end` is visible.
    Duplicate {
        /// Offset that the original got, or −1 if that is no longer remembered.
        base_offset: Offset,
        /// Append time that the original got, or −1.
        log_append_time: Timestamp,
        /// First offset after the original.
        end: Offset,
    },
    /// It is refused; the log is as before.
    Refused(ApiError),
    /// The active segment must be rolled first; the log is as before.
    Roll,
    /// It has its offsets and must be written now.
    Admitted(Admitted),
}

/// A batch that has been assigned its offsets and file position.
#[derive(Debug)]
pub struct Admitted {
    /// Offset of its first record.
    pub base_offset: Offset,
    /// First offset after it.
    pub end: Offset,
    /// Append time, or −1 where the topic keeps the client's.
    pub log_append_time: Timestamp,
    /// Where it goes in the active segment's file: directly behind what was admitted before it.
    pub position: FilePosition,
    pub batch: StampedBatch,
}

/// How far a reader may read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Extent {
    /// Base offset of the segment that holds the wanted offset, or would.
    pub segment: Offset,
    /// End of what is visible in that segment's file.
    pub visible_bytes: u64,
    /// Whether that segment is the active one.
    pub active: bool,
}

/// A point in the log, as both an offset and a file position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Mark {
    offset: Offset,
    segment: Offset,
    bytes: u64,
}

/// State of one partition's log.
#[derive(Debug)]
pub struct Partition {
    settings: LogSettings,
    leadership: Leadership,
    /// Records below it are on as many replicas as the cluster wants; `None` if this is the only replica.
    replicated: Option<Offset>,
    log_start: Offset,
    /// Local segments below it are gone, or about to go.
    local_start: Offset,
    stored_start: StoredStart,
    /// Ascending by base offset, the last one active; never empty.
    segments: Vec<Segment>,
    /// Indexes of the active segment.
    index: IndexBuilder,
    log_end: Offset,
    written: Mark,
    journaled: Mark,
    durable: Mark,
    /// Followers may read the records of a strict topic before they are on the device here.
    replicates_early: bool,
    producers: ProducerStates,
    epochs: LeaderEpochs,
    /// Jitter of the active segment's roll, in milliseconds.
    roll_jitter_ms: i64,
    /// The last batches of the active segment, at most [`RECENT_BATCHES_MAX`].
    recent: VecDeque<BatchAt>,
    /// Transactions whose markers may not be visible yet: first offset and marker.
    ended: BTreeMap<Offset, Offset>,
    /// Aborted ones that are not in the segment's `.txnindex` yet.
    unwritten_aborted: Vec<AbortedTransaction>,
}

/// The result of recovery, from which the state machine starts.
#[derive(Debug)]
pub struct Recovered {
    /// Segments, ascending, the last one active; at least one.
    pub segments: Vec<Segment>,
    /// Indexes of the active segment.
    pub index: IndexBuilder,
    /// First offset that readers may ask for.
    pub log_start: Offset,
    /// Offset of the next record.
    pub log_end: Offset,
    /// Everything below is known to be on the device.
    pub durable: Offset,
    /// Idempotent producers.
    pub producers: ProducerStates,
    /// Leader epochs.
    pub epochs: LeaderEpochs,
}

impl Partition {
    /// The machine of a log that was just opened or made. `random` spreads rolls.
    ///
    /// In a strict topic nothing above `recovered.durable` is visible until the first sync has succeeded. The offsets
    /// come from a disk, so the caller must [check their order](Self::check_order) before it uses the machine.
    #[must_use]
    pub fn new(settings: LogSettings, leadership: Leadership, recovered: Recovered, random: u64) -> Self {
        let Recovered { segments, index, log_start, log_end, durable, mut producers, mut epochs } = recovered;
        producers.end_history();
        let active = segments.last().expect("a log has at least one segment");
        let written = Mark { offset: log_end, segment: active.base, bytes: active.bytes };
        let local_start = segments.first().map_or(log_start, |first| first.base);
        // Only the durable offset is known, not its position, so no bytes of the active segment count as durable.
        let durable = if durable >= log_end {
            written
        } else {
            Mark { offset: durable.max(log_start).max(local_start), segment: active.base, bytes: 0 }
        };
        if let Leadership::Ours(epoch) = leadership {
            epochs.assign(epoch, log_end);
        }
        let mut this = Self {
            settings,
            leadership,
            replicated: None,
            log_start,
            local_start,
            stored_start: StoredStart::new(log_start),
            segments,
            index,
            log_end,
            written,
            journaled: durable,
            durable,
            replicates_early: false,
            producers,
            epochs,
            roll_jitter_ms: 0,
            recent: VecDeque::new(),
            ended: BTreeMap::new(),
            unwritten_aborted: Vec::new(),
        };
        this.draw_jitter(random);
        this
    }

    /// Carries state over from `before`, whose log was reopened from the same files. It takes the current settings, log
    /// start and durable offset, not those from when the reopening began: a sync may have finished meanwhile, and
    /// readers may have seen its records.
    ///
    /// A follower may have truncated its log, or restarted it at a later offset, so each offset is clamped to the
    /// files.
    pub fn go_on_from(&mut self, before: &Self) {
        self.set_settings(before.settings.clone());
        let first = self.local_start();
        self.log_start = before.log_start.clamp(self.log_start, self.log_end);
        self.stored_start = before.stored_start.at_most(self.log_start);
        self.epochs.advance_to(self.log_start);
        self.replicated = before.replicated.map(|replicated| replicated.clamp(self.local_start(), self.log_end));
        if (first..=self.written.offset).contains(&before.durable.offset) {
            self.durable = before.durable;
        }
        // A truncation syncs the log first, so no journaled record is left then.
        let has_journaled = before.journaled.offset > before.durable.offset;
        let is_kept = has_journaled && before.journaled.offset <= self.written.offset;
        self.journaled = if is_kept { before.journaled } else { self.durable };
        self.replicates_early = before.replicates_early;
    }

    pub fn set_settings(&mut self, settings: LogSettings) {
        self.producers.set_limit(settings.producers_max);
        self.settings = settings;
    }

    /// Settings in force.
    #[must_use]
    pub fn settings(&self) -> &LogSettings {
        &self.settings
    }

    /// First offset that readers may ask for.
    #[must_use]
    pub fn log_start(&self) -> Offset {
        self.log_start
    }

    /// Offset that the next record gets.
    #[must_use]
    pub fn log_end(&self) -> Offset {
        self.log_end
    }

    /// Records below it are in the page cache.
    #[must_use]
    pub fn written(&self) -> Offset {
        self.written.offset
    }

    /// Records below it are visible to readers.
    #[must_use]
    pub fn high_watermark(&self) -> Offset {
        let own_end = self.visible().offset;
        self.replicated.map_or(own_end, |replicated| replicated.min(own_end))
    }

    /// The end for `read_committed` consumers: all transactions below it are decided. A marker counts only once it is
    /// visible itself.
    #[must_use]
    pub fn last_stable_offset(&self) -> Offset {
        let high_watermark = self.high_watermark();
        let open = self.producers.first_open_transaction();
        let ended = self.ended.iter().find(|(_, marker)| **marker >= high_watermark).map(|(first, _)| *first);
        // The start of a transaction may have been deleted.
        [open, ended].into_iter().flatten().fold(high_watermark, Offset::min).max(self.log_start)
    }

    /// Epoch of this leadership.
    #[must_use]
    pub fn leader_epoch(&self) -> LeaderEpoch {
        self.leadership.epoch()
    }

    /// Leader epochs of the log.
    #[must_use]
    pub fn epochs(&self) -> &LeaderEpochs {
        &self.epochs
    }

    /// Idempotent producers.
    #[must_use]
    pub fn producers(&self) -> &ProducerStates {
        &self.producers
    }

    /// Segments, ascending, the last one active.
    #[must_use]
    pub fn segments(&self) -> &[Segment] {
        &self.segments
    }

    /// The segment that is appended to.
    #[must_use]
    pub fn active(&self) -> &Segment {
        self.segments.last().expect("a log has at least one segment")
    }

    /// Indexes of the active segment.
    #[must_use]
    pub fn index(&self) -> &IndexBuilder {
        &self.index
    }

    /// Indexes of the active segment, for taking their unwritten entries.
    pub fn index_mut(&mut self) -> &mut IndexBuilder {
        &mut self.index
    }

    /// Largest timestamp of a segment and where it is.
    #[must_use]
    pub fn largest(&self, segment: &Segment) -> TimeEntry {
        if segment.base == self.active().base { self.index.largest() } else { segment.largest }
    }

    /// The batch of `segment` that holds `offset`, if it is one of the log's last: readers at the end find theirs
    /// without a search.
    #[must_use]
    pub fn recent_batch(&self, segment: Offset, offset: Offset) -> Option<BatchAt> {
        if segment != self.active().base {
            return None;
        }
        // Most readers want the last one.
        let batch = self.recent.iter().rev().find(|batch| batch.base_offset <= offset);
        batch.copied().filter(|batch| offset <= batch.last_offset)
    }

    /// Decides on the marker that ends a producer's transaction; the rest is as with [`admit`](Self::admit).
    pub fn admit_marker(
        &mut self,
        batch: &ValidBatch,
        marker: EndMarker,
        raises_epoch: bool,
        wall: Timestamp,
    ) -> Admission {
        if let Err(rejection) = self.producers.check_marker(batch.header(), marker, raises_epoch) {
            return Admission::Refused(ApiError::new(ErrorCode(rejection.code()), rejection.to_string()));
        }
        self.assign_offsets(batch, Some(marker), wall)
    }

    /// Takes the new entries for the active segment's `.txnindex`. Write them after the log, and before their batches
    /// become visible.
    pub fn take_unwritten_aborted(&mut self) -> Vec<AbortedTransaction> {
        std::mem::take(&mut self.unwritten_aborted)
    }

    /// Decides on a batch. An admitted batch changes the state at once, so that later batches of the same write see it.
    /// If the write fails, the state is discarded and rebuilt from disk.
    pub fn admit(&mut self, batch: &ValidBatch, wall: Timestamp) -> Admission {
        match self.producers.check(batch.header()) {
            ProducerVerdict::Append => {}
            ProducerVerdict::Duplicate { base_offset, timestamp, last_offset } => {
                let log_append_time = if self.settings.log_append_time { timestamp } else { Timestamp::NONE };
                return Admission::Duplicate { base_offset, log_append_time, end: last_offset.plus(1) };
            }
            ProducerVerdict::OldDuplicate { end } => {
                return Admission::Duplicate { base_offset: Offset(-1), log_append_time: Timestamp::NONE, end };
            }
            ProducerVerdict::Reject(rejection) => {
                let error = ApiError::new(ErrorCode(rejection.code()), rejection.to_string());
                return Admission::Refused(error);
            }
        }
        if self.must_verify(batch.header(), false) {
            // The transaction was verified but has ended since. A late batch must not begin another one.
            let message = "the producer's transaction does not take part in this partition".to_owned();
            return Admission::Refused(ApiError { code: ErrorCode::INVALID_TXN_STATE, message });
        }
        self.assign_offsets(batch, None, wall)
    }

    /// Assigns a batch its offsets and position, unless the segment must be rolled first.
    fn assign_offsets(&mut self, batch: &ValidBatch, marker: Option<EndMarker>, wall: Timestamp) -> Admission {
        let log_append_time = if self.settings.log_append_time { wall } else { Timestamp::NONE };
        let max_timestamp = if self.settings.log_append_time { wall } else { batch.max_timestamp() };
        let base_offset = self.log_end;
        let last_offset = base_offset.plus(i64::from(batch.record_count()) - 1);
        let incoming = IncomingBatch { bytes: batch.size_bytes() as u64, last_offset, max_timestamp };
        if self.must_roll(&incoming, wall) {
            return Admission::Roll;
        }
        let stamp_time = self.settings.log_append_time.then_some(wall);
        let stamped = batch.stamp(base_offset, self.leader_epoch(), stamp_time);
        let position = self.reserve_position(base_offset, &incoming);
        match marker {
            None => self.producers.append(batch.header(), base_offset, max_timestamp),
            Some(marker) => {
                let ended = self.producers.end_transaction(batch.header(), marker, base_offset, max_timestamp);
                self.note_ended(ended);
            }
        }
        let end = last_offset.plus(1);
        Admission::Admitted(Admitted { base_offset, end, log_append_time, position, batch: stamped })
    }

    fn must_roll(&self, incoming: &IncomingBatch, wall: Timestamp) -> bool {
        let active = self.active();
        let segment = ActiveSegment {
            base_offset: active.base,
            bytes: active.bytes,
            first_timestamp: active.first_timestamp,
            created_at: active.created,
            is_index_full: self.index.is_full(),
        };
        let rules = RollRules { jitter_ms: self.roll_jitter_ms, ..self.settings.roll };
        rules.decide(&segment, incoming, wall).is_some()
    }

    /// Puts a batch behind the others, and gives its position in the active segment's file.
    fn reserve_position(&mut self, base_offset: Offset, incoming: &IncomingBatch) -> FilePosition {
        let IncomingBatch { bytes, last_offset, max_timestamp } = *incoming;
        let active = self.segments.last_mut().expect("a log has at least one segment");
        let position = FilePosition(active.bytes);
        if active.bytes == 0 {
            active.first_timestamp = max_timestamp;
        }
        active.bytes += bytes;
        self.index.add_batch(position, bytes, last_offset, max_timestamp);
        self.log_end = last_offset.plus(1);
        if self.recent.len() >= RECENT_BATCHES_MAX {
            self.recent.pop_front();
        }
        self.recent.push_back(BatchAt { position, end: position.plus(bytes), base_offset, last_offset, max_timestamp });
        position
    }

    fn note_ended(&mut self, ended: Option<EndedTransaction>) {
        if let Some(ended) = ended {
            self.ended.insert(ended.first_offset, ended.last_offset);
            self.unwritten_aborted.extend(ended.aborted());
        }
    }

    /// Everything admitted is in the page cache. True if the high watermark moved.
    pub fn wrote(&mut self) -> bool {
        let active = self.active();
        let written = Mark { offset: self.log_end, segment: active.base, bytes: active.bytes };
        assert!(written.offset >= self.written.offset, "a log does not shrink while it is led");
        self.written = written;
        let is_visible = !self.settings.is_strict();
        if is_visible {
            self.forget_ended();
        }
        is_visible
    }

    /// The write of everything admitted since the last [`wrote`](Self::wrote) has failed. The log end moves back, so
    /// that a follower resumes there and a new leader epoch begins there.
    ///
    /// The producer state still has those batches, so it must be rebuilt from the files before further appends.
    pub fn write_failed(&mut self) {
        self.log_end = self.written.offset;
        self.epochs.truncate_to(self.log_end);
        if let Leadership::Ours(epoch) = self.leadership {
            self.epochs.assign(epoch, self.log_end);
        }
    }

    /// Forgets the transactions whose markers are visible.
    fn forget_ended(&mut self) {
        if !self.ended.is_empty() {
            let high_watermark = self.high_watermark();
            self.ended.retain(|_, marker| *marker >= high_watermark);
        }
    }

    /// Begins a new segment at the log's end. The server has written the old one's last index entries and made the new
    /// one's files.
    ///
    /// The producer snapshot for the new base is taken before this.
    pub fn roll(&mut self, wall: Timestamp, random: u64) {
        assert_eq!(self.written.offset, self.log_end, "a segment is rolled between writes");
        let largest = self.index.largest();
        if let Some(active) = self.segments.last_mut() {
            active.largest = largest;
        }
        self.segments.push(Segment::new(self.log_end, wall));
        self.recent.clear();
        self.index = IndexBuilder::new(self.log_end, self.settings.index);
        // The ended segment needs a sync even if its records are durable: its indexes and the snapshot are not.
        self.written = Mark { offset: self.log_end, segment: self.log_end, bytes: 0 };
        self.draw_jitter(random);
    }

    /// Raises the log start, at most to the high watermark. Segments wholly below it can then be removed.
    pub fn advance_log_start(&mut self, offset: Offset) {
        self.log_start = offset.min(self.high_watermark()).max(self.log_start);
        self.epochs.advance_to(self.log_start);
    }

    /// The oldest segment, if it lies wholly below the local start and no sync is concerned with it any more. Its files
    /// are removed before [`forget`](Self::forget) is called, so that a failure in between leaves no gap in the log.
    #[must_use]
    pub fn removable(&self) -> Option<Offset> {
        let [oldest, next, ..] = self.segments.as_slice() else { return None };
        (next.base <= self.local_start() && oldest.base < self.durable_segment()).then_some(oldest.base)
    }

    /// The files of the segment at `base`, which was [`removable`](Self::removable), are gone.
    pub fn forget(&mut self, base: Offset) {
        if self.removable() == Some(base) {
            self.segments.remove(0);
        }
    }

    /// The segments that retention allows to delete. `modified` has the modification times of the segment files, which
    /// count for segments without timestamps.
    #[must_use]
    pub fn expired(&self, modified: &BTreeMap<Offset, Timestamp>, now: Timestamp) -> Option<Expired> {
        let log_end = self.written.offset;
        let segments: Vec<RetainedSegment> =
            self.segments.iter().map(|segment| self.retained(segment, modified, now)).collect();
        let ends = LogEnds { log_start: self.log_start, high_watermark: self.high_watermark(), log_end };
        // The leader of a tiered log decides for both tiers, and raises the log start.
        let deletes = self.settings.retention.deletes && self.settings.tiering.is_none();
        RetentionRules { deletes, ..self.settings.retention }.decide(&segments, &ends, now)
    }

    fn retained(&self, segment: &Segment, modified: &BTreeMap<Offset, Timestamp>, now: Timestamp) -> RetainedSegment {
        let largest = self.largest(segment).timestamp;
        let written = || modified.get(&segment.base).copied().unwrap_or(now);
        // A segment that compaction has emptied expires at once, so that it does not hold back later ones.
        let is_emptied = segment.bytes == 0 && segment.base != self.active().base;
        let largest_timestamp = match largest {
            _ if is_emptied => Timestamp(0),
            Timestamp::NONE => written(),
            largest => largest,
        };
        let bytes = if segment.base == self.written.segment { self.written.bytes } else { segment.bytes };
        RetainedSegment { base_offset: segment.base, bytes, largest_timestamp }
    }

    /// The compaction view of a log that is clean up to `cleaned_to`. Unsynced segments are not cleaned, because
    /// recovery trusts whatever it finds below the recovery point.
    #[must_use]
    pub fn compacted(&self, cleaned_to: Option<Offset>) -> (Vec<CompactedSegment>, CompactedLog) {
        let segment = |segment: &Segment| CompactedSegment {
            base: segment.base,
            bytes: segment.bytes,
            largest_timestamp: self.largest(segment).timestamp,
        };
        let settled = self.last_stable_offset().min(self.durable_segment());
        // A tombstone must outlive the older records that are still to come.
        let limit = if self.lacks_records() { self.log_start } else { settled };
        let log = CompactedLog { log_start: self.log_start, limit, cleaned_to };
        (self.segments.iter().map(segment).collect(), log)
    }

    /// The last batches of its producers, which compaction does not remove.
    #[must_use]
    pub fn last_batches(&self) -> LastBatches {
        self.producers.iter().map(|(id, entry)| (id, (entry.epoch, entry.last_data_offset()))).collect_map()
    }

    /// Swaps in a cleaned segment for those at `replaced`, which are adjacent, rolled and synced.
    pub fn replace(&mut self, replaced: &[Offset], by: Segment) {
        let first = self.segments.iter().position(|segment| Some(&segment.base) == replaced.first());
        let first = first.expect("what is cleaned is a part of the log");
        let end = first.saturating_add(replaced.len());
        assert!(end < self.segments.len(), "the active segment is not cleaned");
        self.segments.splice(first..end, [by]);
    }

    fn draw_jitter(&mut self, random: u64) {
        let span = u64::try_from(self.settings.segment_jitter_ms.min(self.settings.roll.segment_ms)).unwrap_or(0);
        self.roll_jitter_ms = if span == 0 { 0 } else { i64::try_from(random % span).unwrap_or(0) };
    }

    /// Bytes of the active segment that are in the page cache.
    #[must_use]
    pub fn written_bytes(&self) -> u64 {
        self.written.bytes
    }

    /// Where a reader that wants `offset` finds it; `None` if nothing there is visible yet.
    ///
    /// # Errors
    /// OFFSET_OUT_OF_RANGE below the log's start and beyond its end; between the high watermark and the end there is
    /// simply nothing yet. OFFSET_MOVED_TO_TIERED_STORAGE for a record that [is remote](Self::is_remote).
    pub fn locate(&self, offset: Offset) -> Result<Option<Extent>, ErrorCode> {
        self.check_range(offset)?;
        if offset >= self.high_watermark() {
            return Ok(None);
        }
        // Compaction can leave nothing of a segment.
        Ok(self.extent(offset).or_else(|| self.next_extent(offset)))
    }

    fn check_range(&self, offset: Offset) -> Result<(), ErrorCode> {
        if offset < self.log_start || offset > self.log_end {
            return Err(ErrorCode::OFFSET_OUT_OF_RANGE);
        }
        if offset < self.local_start { Err(ErrorCode::OFFSET_MOVED_TO_TIERED_STORAGE) } else { Ok(()) }
    }

    /// The next segment after `offset` that has visible records. A reader whose offset lies in a gap continues there.
    #[must_use]
    pub fn next_extent(&self, offset: Offset) -> Option<Extent> {
        let behind = self.segments.get(self.segments.partition_point(|segment| segment.base <= offset)..)?;
        behind.iter().find_map(|segment| self.extent(segment.base))
    }

    /// The visible part of one segment; `None` if it is empty.
    #[must_use]
    pub fn extent_of(&self, segment: Offset) -> Option<Extent> {
        self.extent(segment)
    }

    /// The last common epoch and its end offset, if a reader whose log ends at `offset` in `last_epoch` has diverged
    /// from this log (KIP-595).
    #[must_use]
    pub fn diverging(&self, last_epoch: LeaderEpoch, offset: Offset) -> Option<(LeaderEpoch, Offset)> {
        if last_epoch == LeaderEpoch::NONE {
            return None;
        }
        let end = self.epochs.end_of(last_epoch, self.log_end)?;
        (end.epoch < last_epoch || end.end_offset < offset).then_some((end.epoch, end.end_offset))
    }

    fn extent(&self, offset: Offset) -> Option<Extent> {
        let index = self.segments.partition_point(|segment| segment.base <= offset).checked_sub(1)?;
        let segment = self.segments.get(index)?;
        let visible = self.fetchable();
        let visible_bytes = match segment.base.cmp(&visible.segment) {
            std::cmp::Ordering::Less => segment.bytes,
            std::cmp::Ordering::Equal => visible.bytes,
            std::cmp::Ordering::Greater => 0,
        };
        let active = index + 1 == self.segments.len();
        (visible_bytes > 0).then_some(Extent { segment: segment.base, visible_bytes, active })
    }

    /// Advances the log start to `before`, or to the high watermark if that is `None`. Returns the log start, which
    /// never moves back.
    ///
    /// # Errors
    /// OFFSET_OUT_OF_RANGE if `before` is negative or above the high watermark.
    pub fn delete_records(&mut self, before: Option<Offset>) -> Result<Offset, ErrorCode> {
        let high_watermark = self.high_watermark();
        let start = before.unwrap_or(high_watermark);
        if start < Offset(0) || start > high_watermark {
            return Err(ErrorCode::OFFSET_OUT_OF_RANGE);
        }
        if start > self.log_start {
            self.log_start = start;
            self.epochs.advance_to(start);
        }
        Ok(self.log_start)
    }

    /// See [`ProducerStates::begin_round`]. The partition's own limit may keep fewer than `producers_kept`.
    pub fn begin_producer_round(&mut self, producers_kept: usize, wall: Timestamp) -> Option<ProducerRound> {
        let kept = producers_kept.min(self.producers.limit());
        self.producers.begin_round(kept, wall, self.settings.producer_expiration_ms)
    }

    pub fn continue_producer_round(&mut self, round: ProducerRound) -> Option<ProducerRound> {
        self.producers.continue_round(round)
    }
}
