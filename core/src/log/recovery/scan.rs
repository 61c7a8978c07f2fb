//! Walking a segment, batch by batch, to the end of its good part.
//!
//! Memory does not grow with what the file claims: a payload passes through in pieces.

use super::damage::{Damage, DamageKind, LastGap};
use crate::base::{FilePosition, Offset};
use crate::limits::SECTOR_BYTES;
use crate::log::index::{IndexBuilder, IndexOptions, OffsetEntry, OffsetIndex, TimeIndex};
use crate::record::header::{HEADER_BYTES, MAGIC_AT};
use crate::record::{BatchHeader, EndMarker, continued_checksum};

/// How a scan ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ScanEnd {
    /// The whole file is good.
    Whole,
    /// Invalid bytes follow the valid part. [`CrashScope`](super::CrashScope) decides whether they may be truncated.
    Damaged(DamageKind),
    /// The last index entry that was kept is wrong; the segment is to be scanned from its start, without its indexes.
    WrongIndex,
}

/// The next action of a scan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ScanStep {
    /// Read at least `bytes_min` at `position`, unless the file ends first, and pass them to
    /// [`feed`](SegmentScan::feed). Larger reads are faster.
    Read {
        position: FilePosition,
        bytes_min: usize,
    },
    Done(ScanEnd),
}

/// Walks one segment.
#[derive(Debug)]
pub struct SegmentScan {
    base_offset: Offset,
    file_bytes: FilePosition,
    checksums_from: Offset,
    index: IndexBuilder,
    /// The index entry at which the scan starts, until its batch has been verified.
    unproven_entry: Option<OffsetEntry>,
    /// Position of the last batch that the offset index lists.
    last_indexed: FilePosition,
    /// End of the last batch seen, according to its header.
    claimed_end: FilePosition,
    /// End of the last good batch.
    good_end: FilePosition,
    /// Least offset that the next batch may begin with.
    next_offset: Offset,
    /// If nothing vouches for the offsets of the last good batch: its position, and the offset that was next before it.
    doubtful: Option<(FilePosition, Offset)>,
    /// The offsets that this batch has skipped, if its format tells.
    skipped_offsets: i64,
    /// The header that ended the scan has an offset that this batch has passed.
    is_contradicted: bool,
    batch: Option<OpenBatch>,
    end: Option<ScanEnd>,
}

/// A batch whose header is good and whose payload is passing through.
#[derive(Debug)]
struct OpenBatch {
    header: BatchHeader,
    end: FilePosition,
    /// Next byte of it wanted.
    position: FilePosition,
    /// Checksum of the bytes so far, if it is checked.
    checksum: Option<Checksum>,
    /// Start of the payload of a control batch, enough to read a marker.
    control: Option<Vec<u8>>,
}

/// A running checksum.
#[derive(Debug)]
enum Checksum {
    /// CRC-32C, of format 2.
    Batch(u32),
    /// CRC-32, of formats 0 and 1.
    Message(flate2::Crc),
}

impl Checksum {
    fn add(&mut self, bytes: &[u8]) {
        match self {
            Self::Batch(crc) => *crc = continued_checksum(*crc, bytes),
            Self::Message(crc) => crc.update(bytes),
        }
    }

    fn value(&self) -> u32 {
        match self {
            Self::Batch(crc) => *crc,
            Self::Message(crc) => crc.sum(),
        }
    }
}

impl OpenBatch {
    fn needs_payload(&self) -> bool {
        let wants_marker = |control: &Vec<u8>| control.len() < EndMarker::PAYLOAD_BYTES_MAX;
        self.position < self.end && (self.checksum.is_some() || self.control.as_ref().is_some_and(wants_marker))
    }
}

/// How much of a segment is read, as [`SegmentPlan::Scan`](super::SegmentPlan::Scan) says.
#[derive(Clone, Copy, Debug)]
pub struct ScanDepth {
    /// Batches are walked from this offset on; before it the indexes are believed.
    pub from: Offset,
    /// Checksums are computed from this offset on.
    pub checksums_from: Offset,
}

/// The bytes of a segment's index files, empty if they are missing or turned out wrong.
#[derive(Clone, Copy, Debug, Default)]
pub struct IndexFiles<'a> {
    /// `.index`
    pub offsets: &'a [u8],
    /// `.timeindex`
    pub times: &'a [u8],
}

impl IndexFiles<'_> {
    /// The offset below which files that were never synced lack no entry.
    ///
    /// Both only grow, so a time entry proves those before it. Behind the last one, a lost entry looks like timestamps
    /// that did not rise. A file with zeros proves nothing: it has a hole, or Kafka has preallocated it, and Kafka's
    /// truncation leaves stale entries behind.
    #[must_use]
    pub fn complete_to(self, base: Offset) -> Offset {
        let offsets = OffsetIndex::new(base, self.offsets);
        let times = TimeIndex::new(base, self.times);
        let is_ascending = offsets.ascending_prefix(FilePosition(u64::MAX)).len() == offsets.len()
            && times.ascending_prefix(Offset(i64::MAX)).len() == times.len();
        // The last entry may be torn.
        let proof = times.len().checked_sub(2).and_then(|at| times.get(at));
        proof.filter(|_| is_ascending).map_or(base, |entry| entry.offset)
    }

    /// Whether a scan from `from` can begin with these last entries of the files, in place of all.
    #[must_use]
    pub fn suffice_as_tails(self, base: Offset, file_bytes: FilePosition, from: Offset) -> bool {
        let offsets = OffsetIndex::new(base, self.offsets).ascending_prefix(file_bytes);
        let times = TimeIndex::new(base, self.times).ascending_prefix(Offset(i64::MAX));
        let is_resumable =
            |last: OffsetEntry| last.offset < from && times.get(0).is_none_or(|first| first.offset <= last.offset);
        offsets.bytes() == self.offsets && times.bytes() == self.times && offsets.last().is_some_and(is_resumable)
    }
}

impl SegmentScan {
    /// Begins a scan of a `.log` of `file_bytes`.
    #[must_use]
    pub fn new(
        base_offset: Offset,
        file_bytes: FilePosition,
        depth: ScanDepth,
        options: IndexOptions,
        files: IndexFiles<'_>,
    ) -> Self {
        let offsets = OffsetIndex::new(base_offset, files.offsets).ascending_prefix(file_bytes);
        let times = TimeIndex::new(base_offset, files.times).ascending_prefix(Offset(i64::MAX));
        let mut index = IndexBuilder::resume(options, offsets, times);
        let last_indexed = index.resume_position();
        index.truncate_to(depth.from);
        let unproven_entry = index.offsets().last();
        Self {
            base_offset,
            file_bytes,
            checksums_from: depth.checksums_from,
            last_indexed,
            claimed_end: FilePosition(0),
            good_end: index.resume_position(),
            index,
            unproven_entry,
            next_offset: base_offset,
            doubtful: None,
            skipped_offsets: 0,
            is_contradicted: false,
            batch: None,
            end: None,
        }
    }

    #[must_use]
    pub fn step(&self) -> ScanStep {
        match (self.end, &self.batch) {
            (Some(end), _) => ScanStep::Done(end),
            (None, Some(batch)) => ScanStep::Read { position: batch.position, bytes_min: 1 },
            (None, None) if self.good_end == self.file_bytes => ScanStep::Done(ScanEnd::Whole),
            (None, None) => {
                // A message of an old format may be shorter than the header of a batch.
                let left = usize::try_from(self.file_bytes.0 - self.good_end.0).unwrap_or(usize::MAX);
                ScanStep::Read { position: self.good_end, bytes_min: HEADER_BYTES.min(left) }
            }
        }
    }

    /// Consumes the bytes at the requested position. A short chunk means that the file ends there. Passes each valid
    /// batch to `on_batch`, with its marker if it is one.
    pub fn feed(&mut self, mut chunk: &[u8], mut on_batch: impl FnMut(&BatchHeader, Option<EndMarker>)) -> ScanStep {
        let ScanStep::Read { position, bytes_min } = self.step() else { return self.step() };
        if chunk.len() < bytes_min {
            self.end = Some(ScanEnd::Damaged(DamageKind::Torn));
            return self.step();
        }
        let mut at = position;
        while let ScanStep::Read { position, bytes_min } = self.step() {
            let Some(rest) = usize::try_from(position.0 - at.0).ok().and_then(|skip| chunk.get(skip..)) else { break };
            if rest.len() < bytes_min {
                break;
            }
            (chunk, at) = (rest, position);
            match self.batch.take() {
                None => self.open(chunk, &mut on_batch),
                Some(batch) => self.pass(batch, chunk, &mut on_batch),
            }
        }
        self.step()
    }

    /// End of the valid part so far. The file is truncated to this length.
    #[must_use]
    pub fn good_end(&self) -> FilePosition {
        self.good_end
    }

    /// The offset after the last good batch; the segment's first if there is none.
    #[must_use]
    pub fn next_offset(&self) -> Offset {
        self.next_offset
    }

    /// The damage that ended the scan, if any did.
    #[must_use]
    pub fn damage(&self) -> Option<Damage> {
        let Some(ScanEnd::Damaged(kind)) = self.end else { return None };
        let end = self.claimed_end.max(self.good_end.plus(HEADER_BYTES as u64));
        let end = end.0.next_multiple_of(SECTOR_BYTES as u64).min(self.file_bytes.0);
        Some(Damage {
            kind,
            position: self.good_end,
            bytes: end.saturating_sub(self.good_end.0),
            next_offset: self.next_offset,
            has_indexed_successor: self.last_indexed > self.good_end,
        })
    }

    /// The end of a whole segment, if it lies beyond the first offset of the next one.
    #[must_use]
    pub fn overlap(&self, next_base: Offset) -> Option<Damage> {
        (self.step() == ScanStep::Done(ScanEnd::Whole) && self.next_offset > next_base).then_some(Damage {
            kind: DamageKind::Overlap,
            position: self.good_end,
            bytes: 0,
            next_offset: self.next_offset,
            has_indexed_successor: false,
        })
    }

    /// The last good batch, if the `damage` behind it suggests that its offsets are too high. No checksum covers the
    /// base offset, and a gap is valid by itself. The count is unproven where checksums are not computed.
    #[must_use]
    pub fn raised_batch(&self, damage: Damage) -> Option<Damage> {
        let is_contradicted = self.is_contradicted || damage.kind == DamageKind::Overlap;
        let (position, next_offset) = self.doubtful.filter(|_| is_contradicted)?;
        Some(Damage { position, next_offset, bytes: damage.bytes + (damage.position.0 - position.0), ..damage })
    }

    /// The gap in front of the last good batch, unless the index confirms the offsets of that batch.
    #[must_use]
    pub fn last_gap(&self) -> Option<LastGap> {
        let (position, next_offset) = self.doubtful.filter(|_| self.skipped_offsets > 0)?;
        let damage = Damage { kind: DamageKind::Gap, position, bytes: 0, next_offset, has_indexed_successor: false };
        Some(LastGap { damage, end: self.next_offset, end_without_gap: self.next_offset.plus(-self.skipped_offsets) })
    }

    /// The indexes of the good part.
    #[must_use]
    pub fn into_index(self) -> IndexBuilder {
        self.index
    }

    /// A header at the start of `chunk`.
    fn open(&mut self, chunk: &[u8], on_batch: &mut impl FnMut(&BatchHeader, Option<EndMarker>)) {
        match self.check_header(chunk) {
            Ok(batch) if batch.needs_payload() => self.batch = Some(batch),
            Ok(batch) => self.close(&batch, on_batch),
            Err(_) if self.unproven_entry.is_some() => self.end = Some(ScanEnd::WrongIndex),
            Err(reason) => self.end = Some(ScanEnd::Damaged(reason)),
        }
    }

    fn check_header(&mut self, chunk: &[u8]) -> Result<OpenBatch, DamageKind> {
        let header = BatchHeader::parse_stored(chunk).ok_or(DamageKind::Torn)?;
        let size = header.stored_bytes().filter(|_| header.last_offset_delta() >= 0);
        let size = size.and_then(|size| u64::try_from(size).ok()).ok_or(DamageKind::NotABatch)?;
        let end = self.good_end.plus(size);
        self.claimed_end = end;
        if end > self.file_bytes {
            return Err(DamageKind::Torn);
        }
        if !self.continues_offsets(&header) {
            let base = header.base_offset();
            self.is_contradicted = self.doubtful.is_some_and(|(_, from)| from < base && base < self.next_offset);
            return Err(DamageKind::OffsetOrder);
        }
        let (read, checksum) = if header.is_legacy() {
            // Always checked: the magic of a batch is outside its checksum, and a damaged one may look like an old
            // format.
            (MAGIC_AT, Some(Checksum::Message(flate2::Crc::new())))
        } else {
            // The batch of a kept index entry is checked in any case: it proves the entry.
            let is_checked = header.last_offset() >= self.checksums_from || self.unproven_entry.is_some();
            (HEADER_BYTES, is_checked.then(|| Checksum::Batch(header.covered_crc())))
        };
        let control = header.attributes().is_control().then(Vec::new);
        Ok(OpenBatch { header, end, position: self.good_end.plus(read as u64), checksum, control })
    }

    fn continues_offsets(&self, header: &BatchHeader) -> bool {
        let last = header.last_offset();
        if self.unproven_entry.is_some_and(|entry| entry.offset != last) {
            return false;
        }
        if self.good_end == FilePosition(0) {
            // In an old log, a replicated batch may lie any distance ahead of its segment's start. A batch that was
            // made of a wrapper may begin below the segment's first offset.
            return header.base_offset() >= Offset(0) && last >= self.base_offset;
        }
        header.base_offset() >= self.next_offset && i32::try_from(last - self.base_offset).is_ok()
    }

    /// Payload of the open batch at the start of `chunk`.
    fn pass(&mut self, mut batch: OpenBatch, chunk: &[u8], on_batch: &mut impl FnMut(&BatchHeader, Option<EndMarker>)) {
        let left = usize::try_from(batch.end.0 - batch.position.0).unwrap_or(usize::MAX);
        let piece = chunk.get(..left.min(chunk.len())).unwrap_or_default();
        if let Some(checksum) = &mut batch.checksum {
            checksum.add(piece);
        }
        if let Some(control) = &mut batch.control {
            let free_bytes = EndMarker::PAYLOAD_BYTES_MAX.saturating_sub(control.len());
            control.extend_from_slice(piece.get(..free_bytes.min(piece.len())).unwrap_or_default());
        }
        batch.position = batch.position.plus(piece.len() as u64);
        if batch.needs_payload() {
            self.batch = Some(batch);
        } else {
            self.close(&batch, on_batch);
        }
    }

    fn close(&mut self, batch: &OpenBatch, on_batch: &mut impl FnMut(&BatchHeader, Option<EndMarker>)) {
        let header = &batch.header;
        if batch.checksum.as_ref().is_some_and(|checksum| checksum.value() != header.crc()) {
            let is_unproven = self.unproven_entry.is_some();
            self.end = Some(if is_unproven { ScanEnd::WrongIndex } else { ScanEnd::Damaged(DamageKind::Checksum) });
            return;
        }
        let is_proven_by_index = self.unproven_entry.take().is_some();
        let is_doubtful = !is_proven_by_index && (header.base_offset() > self.next_offset || batch.checksum.is_none());
        self.doubtful = is_doubtful.then_some((self.good_end, self.next_offset));
        // A wrapper of an old format names only its last offset.
        self.skipped_offsets = if header.is_legacy() { 0 } else { header.base_offset() - self.next_offset };
        let bytes = batch.end.0 - self.good_end.0;
        self.index.add_batch(self.good_end, bytes, header.last_offset(), header.max_timestamp());
        self.good_end = batch.end;
        self.next_offset = header.last_offset().plus(1);
        on_batch(header, batch.control.as_deref().and_then(EndMarker::parse));
    }
}
