//! Decides whether a crash can have caused the damage that a scan found. Only such damage is truncated.
//!
//! | the last run | damage that counts as torn |
//! | --- | --- |
//! | stopped cleanly | none |
//! | was killed, same boot | an unfinished write at the end of the last segment |
//! | ended with its machine | anything from the recovery point on |
//!
//! A kill leaves one of two traces. A write through the page cache ends early, so the file ends inside a batch. A write
//! into a file that was filled with zeros ahead leaves sectors that still hold those zeros.

use super::{IndexFiles, PreviousRun};
use crate::base::{FilePosition, Offset};
use crate::limits::{DAMAGE_EXAMINED_BYTES_MAX, SECTOR_BYTES};
use crate::record::BatchHeader;
use crate::record::continued_checksum;
use crate::record::header::HEADER_BYTES;

/// Gaps in the offsets from this size on are larger than all records of a segment, so they are not lost records.
const SKIPPED_OFFSETS_MIN: i64 = crate::log::roll::WRAPPER_OFFSETS_MAX / 2;

/// The kind of damage that follows the valid part of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DamageKind {
    /// The file ends inside a batch.
    #[error("the batch is longer than the rest of the file")]
    Torn,
    /// The bytes are not the header of a batch.
    #[error("there is no header of a batch")]
    NotABatch,
    /// The checksum does not match.
    #[error("the checksum of the batch does not match")]
    Checksum,
    /// Its offsets lie below those before it, or too far from the segment's first for an index entry.
    #[error("the offsets of the batch do not continue those of the segment")]
    OffsetOrder,
    /// The segment is whole, but the next one begins at one of its offsets.
    #[error("the segment ends beyond the first offset of the next one")]
    Overlap,
    /// The last batch of a log begins behind a gap that nothing explains.
    #[error("the base offset of the batch is too high")]
    Gap,
}

/// A gap in front of the last batch of a segment. No checksum covers a base offset, so that may be corrupt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LastGap {
    /// The batch, if it is corrupt.
    pub damage: Damage,
    /// The offset after the batch.
    pub end: Offset,
    /// The same, if there were no gap.
    pub end_without_gap: Offset,
}

/// Whether the active segment of a log can have gaps. Only a follower writes them, when it copies compacted records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Gaps {
    Possible,
    /// Only if the topic was compacted earlier. Other replicas have such a batch, so it is fetched again.
    Unlikely,
    Impossible,
}

/// The first damage in a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Damage {
    pub kind: DamageKind,
    /// End of the good part.
    pub position: FilePosition,
    /// Bytes from there to the end of the last sector that the damaged batch claims, or to the end of the file.
    pub bytes: u64,
    /// The offset after the good part.
    pub next_offset: Offset,
    /// The offset index lists a later batch. An index never runs ahead of its log, so this write had finished.
    pub has_indexed_successor: bool,
}

impl Damage {
    /// Bytes from [`position`](Self::position) on that [`CrashScope::why_not_torn`] needs.
    #[must_use]
    pub fn examined_bytes(&self) -> usize {
        usize::try_from(self.bytes).unwrap_or(usize::MAX).min(DAMAGE_EXAMINED_BYTES_MAX)
    }

    /// Whether these bytes begin with a batch whose offsets are right: it leaves no gap, and its checksum matches.
    #[must_use]
    pub fn begins_intact(&self, examined: &[u8]) -> bool {
        BatchHeader::parse(examined).is_some_and(|header| {
            let payload = header.stored_bytes().and_then(|bytes| examined.get(HEADER_BYTES..bytes));
            header.base_offset() == self.next_offset
                && payload.is_some_and(|payload| continued_checksum(header.covered_crc(), payload) == header.crc())
        })
    }

    fn is_unfinished_write(&self, examined: &[u8]) -> bool {
        match self.kind {
            _ if self.has_indexed_successor => false,
            DamageKind::Gap => false,
            DamageKind::Torn => !has_wrong_length(examined),
            // The missing sector may lie in the part that was not read.
            _ if self.bytes > DAMAGE_EXAMINED_BYTES_MAX as u64 => true,
            _ => has_unwritten_sector(examined, self.position),
        }
    }
}

/// The reason why no crash explains a damage.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotTorn {
    /// The last run stopped cleanly.
    #[error("the last run stopped cleanly")]
    CleanStop,
    /// The log was on the device up to this offset.
    #[error("the log was on the device up to offset {0}")]
    Synced(Offset),
    /// The machine kept running, and the write of this batch had finished.
    #[error("the batch had been written whole, and the machine kept running")]
    Written,
}

/// The part of a log that the end of the last run can have damaged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CrashScope {
    /// How the last run ended.
    pub previous: PreviousRun,
    /// Everything below was synced.
    pub recovery_point: Offset,
    /// No crash has touched the batches below.
    intact_to: Offset,
    /// The log is never truncated below this offset. Unlike `intact_to`, it says nothing about the indexes.
    pub kept_to: Offset,
    /// Compaction may have left gaps between the segments up to here.
    compacted_to: Offset,
    /// The checkpoint of the log cleaner.
    pub cleaned_to: Option<Offset>,
    pub gaps: Gaps,
}

impl CrashScope {
    /// The scope of a log with these checkpoints. `high_watermark` is given if there may be other replicas.
    #[must_use]
    pub fn new(
        previous: PreviousRun,
        recovery_point: Offset,
        log_start: Offset,
        high_watermark: Option<Offset>,
    ) -> Self {
        let intact_to = match (previous, high_watermark) {
            // The recovery point follows the log's start, although deleted records may never have been synced.
            _ if recovery_point <= log_start => Offset(i64::MIN),
            // A follower may have been truncating synced records above its high watermark.
            (PreviousRun::OtherBoot, Some(high_watermark)) => recovery_point.min(high_watermark),
            _ => recovery_point,
        };
        // Only segments below the stored recovery point are cleaned. But a checkpoint can be missing or come from
        // Kafka, so the only replica is never truncated on this evidence.
        let is_known = high_watermark.is_some() && recovery_point > log_start;
        let compacted_to = if is_known { recovery_point } else { Offset(i64::MAX) };
        let kept_to = Offset(i64::MIN);
        Self { previous, recovery_point, intact_to, kept_to, compacted_to, cleaned_to: None, gaps: Gaps::Possible }
    }

    #[must_use]
    pub fn with_gaps(self, gaps: Gaps) -> Self {
        Self { gaps, ..self }
    }

    /// How far a gap in front of the last batch of the log is to be believed.
    #[must_use]
    pub fn judge_gap(&self, gap: &LastGap) -> Gaps {
        // A log is synced up to the end of a batch, and a clean stop syncs all of it.
        if self.recovery_point == gap.end_without_gap && self.intact_to > Offset(i64::MIN) {
            return Gaps::Impossible;
        }
        let is_vouched_for = self.recovery_point.max(self.kept_to) >= gap.end || self.cleaned_to >= Some(gap.end);
        if is_vouched_for || self.previous == PreviousRun::Stopped { Gaps::Possible } else { self.gaps }
    }

    /// For a log whose batches below `offset` are known to have been synced, whatever its checkpoint says.
    #[must_use]
    pub fn keeping(self, offset: Offset) -> Self {
        Self { kept_to: offset, ..self }
    }

    /// For a replica that the checkpoint file lists. Its recovery point then counts even at the log's start.
    #[must_use]
    pub fn with_checkpoint(self) -> Self {
        Self { compacted_to: self.recovery_point, ..self }
    }

    /// Adds the checkpoint of the log cleaner. Kafka's cleaner does not wait for the recovery point.
    #[must_use]
    pub fn with_cleaned_to(self, cleaned_to: Option<Offset>) -> Self {
        Self { compacted_to: self.compacted_to.max(cleaned_to.unwrap_or(Offset(0))), cleaned_to, ..self }
    }

    /// Keeps every gap of a compacted log, because no other replica has the records behind it.
    #[must_use]
    pub fn of_sole_replica(self) -> Self {
        Self { compacted_to: Offset(i64::MAX), ..self }
    }

    /// Whether compaction can explain a gap in front of the segment at `next_base`. A compacted log syncs a segment
    /// before it rolls, but the topic may have had another `cleanup.policy` then.
    #[must_use]
    pub fn may_be_compacted(&self, next_base: Offset) -> bool {
        next_base <= self.compacted_to
    }

    /// The scope of a log that only caches another one: everything is checked, and any damage is truncated.
    #[must_use]
    pub fn whole_log() -> Self {
        Self::new(PreviousRun::OtherBoot, Offset(0), Offset(0), None)
    }

    /// Whether a later start may trust the files of a segment that ends at `end`, without another sync.
    #[must_use]
    pub fn is_trusted_up_to(&self, end: Offset) -> bool {
        self.previous == PreviousRun::Stopped || end < self.recovery_point
    }

    /// The offset below which a scan may rely on the indexes of a segment that the crash can have touched.
    #[must_use]
    pub fn indexed_to(&self, base: Offset, files: IndexFiles<'_>) -> Offset {
        match self.previous {
            PreviousRun::Stopped | PreviousRun::SameBoot => Offset(i64::MAX),
            PreviousRun::OtherBoot => self.intact_to.min(files.complete_to(base)),
        }
    }

    /// Why the log must not be truncated at `damage`; `None` if the crash explains it. `examined` are the
    /// [bytes](Damage::examined_bytes) at the damage.
    #[must_use]
    pub fn why_not_torn(&self, damage: &Damage, is_last_segment: bool, examined: &[u8]) -> Option<NotTorn> {
        match self.previous {
            PreviousRun::Stopped => Some(NotTorn::CleanStop),
            _ if damage.next_offset < self.intact_to => Some(NotTorn::Synced(self.intact_to)),
            _ if damage.next_offset < self.kept_to => Some(NotTorn::Synced(self.kept_to)),
            PreviousRun::OtherBoot => None,
            PreviousRun::SameBoot if is_last_segment && damage.is_unfinished_write(examined) => None,
            PreviousRun::SameBoot => Some(NotTorn::Written),
        }
    }

    /// Whether an undamaged segment spanning `base..end` has lost batches, given that the next one begins at
    /// `next_base`. Only a power loss removes whole batches. The caller rules out compaction.
    #[must_use]
    pub fn has_lost_batches(&self, base: Offset, end: Offset, next_base: Offset) -> bool {
        // A replica leaves an empty segment in front of a gap that no index can span.
        let is_skipped = base == end && next_base - end >= SKIPPED_OFFSETS_MIN;
        self.previous == PreviousRun::OtherBoot && next_base > self.recovery_point && next_base != end && !is_skipped
    }
}

/// Whether the bytes, which were read at `position`, are all zeros within some sector.
fn has_unwritten_sector(bytes: &[u8], position: FilePosition) -> bool {
    let into_sector = usize::try_from(position.0 % SECTOR_BYTES as u64).unwrap_or(0);
    let (first, rest) = bytes.split_at((SECTOR_BYTES - into_sector).min(bytes.len()));
    std::iter::once(first).chain(rest.chunks(SECTOR_BYTES)).any(|sector| sector.iter().all(|byte| *byte == 0))
}

/// Whether `bytes` begin with a whole batch whose length field is too large. No checksum covers that field. The batch
/// is whole if its checksum matches up to the next offset's header, or up to the end of the bytes.
fn has_wrong_length(bytes: &[u8]) -> bool {
    let Some(header) = BatchHeader::parse(bytes) else { return false };
    let payload = bytes.get(HEADER_BYTES..).unwrap_or_default();
    let next_offset = header.last_offset().plus(1).0.to_be_bytes();
    let successors = payload.windows(next_offset.len()).enumerate().filter(|(_, found)| *found == next_offset);
    let (mut crc, mut covered) = (header.covered_crc(), 0);
    successors.map(|(at, _)| at).chain([payload.len()]).any(|end| {
        crc = continued_checksum(crc, payload.get(covered..end).unwrap_or_default());
        covered = end;
        crc == header.crc()
    })
}
