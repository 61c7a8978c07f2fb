//! Verifies the batches of a segment that passes by in pieces, in constant memory.

use corelane_core::base::Offset;
use corelane_core::record::continued_checksum;
use corelane_core::record::header::{CHECKSUM_START, LENGTH_PREFIX_BYTES, MAGIC_AT};
use corelane_core::remote::store::SegmentOffsets;

/// The attributes and the last offset delta, which follow the checksum of a batch.
const DELTA_END_BYTES: usize = 6;

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Flaw {
    /// The batch at this position.
    Corrupt(u64),
    /// No checksum covers a batch's base offset, or shows that whole batches are gone.
    Lacks(Offset),
}

#[derive(Default)]
pub(crate) struct Checksums {
    position: u64,
    batch_position: u64,
    /// The beginning of the current batch, which has its length, its format and its checksum.
    head: Vec<u8>,
    /// Present once the head is complete.
    rest: Option<Rest>,
    /// The first bytes after the head.
    delta: Vec<u8>,
    /// The offsets that must still come. Old message formats end that check.
    offsets: Option<SegmentOffsets>,
}

struct Rest {
    bytes: usize,
    expected: u32,
    sum: Sum,
}

enum Sum {
    Batch(u32),
    /// Formats 0 and 1 use CRC-32.
    Message(flate2::Crc),
}

impl Checksums {
    pub(crate) fn of(offsets: Option<SegmentOffsets>) -> Self {
        Self { offsets, ..Self::default() }
    }

    pub(crate) fn update(&mut self, mut piece: &[u8]) -> Result<(), Flaw> {
        while !piece.is_empty() {
            let wanted = self.rest.as_ref().map_or(CHECKSUM_START - self.head.len(), |rest| rest.bytes);
            let (taken, later) = piece.split_at(wanted.min(piece.len()));
            piece = later;
            self.position += taken.len() as u64;
            let Some(rest) = &mut self.rest else {
                self.head.extend_from_slice(taken);
                if taken.len() == wanted {
                    self.rest = Some(Rest::after(&self.head).ok_or(Flaw::Corrupt(self.batch_position))?);
                }
                continue;
            };
            rest.bytes -= taken.len();
            self.delta.extend(taken.iter().take(DELTA_END_BYTES - self.delta.len()));
            if rest.add(taken) != rest.expected && rest.bytes == 0 {
                return Err(Flaw::Corrupt(self.batch_position));
            }
            if rest.bytes == 0 {
                self.count_offsets()?;
                self.batch_position = self.position;
                self.delta.clear();
                self.head.clear();
                self.rest = None;
            }
        }
        Ok(())
    }

    fn count_offsets(&mut self) -> Result<(), Flaw> {
        self.offsets = self.offsets.take().filter(|_| self.head.get(MAGIC_AT) == Some(&2));
        let Some(SegmentOffsets { range, may_have_gaps }) = &mut self.offsets else { return Ok(()) };
        let corrupt = Flaw::Corrupt(self.batch_position);
        let (Some(base), Some(delta)) = (self.head.first_chunk(), self.delta.last_chunk()) else { return Err(corrupt) };
        let base = Offset(i64::from_be_bytes(*base));
        let end = Offset(base.0.saturating_add(i64::from(i32::from_be_bytes(*delta)) + 1));
        if !*may_have_gaps && base != range.start {
            return Err(Flaw::Lacks(range.start));
        }
        // A batch that was made of a wrapper may begin below the segment's first offset.
        let is_in_order = (base >= range.start || self.batch_position == 0) && range.start < end && end <= range.end;
        if *may_have_gaps && !is_in_order {
            return Err(corrupt);
        }
        range.start = end;
        Ok(())
    }

    /// Checks that the last batch is whole, and has the last offset.
    pub(crate) fn finish(&self) -> Result<(), Flaw> {
        match &self.offsets {
            _ if !self.head.is_empty() => Err(Flaw::Corrupt(self.batch_position)),
            Some(SegmentOffsets { range, may_have_gaps: false }) if range.start != range.end => {
                Err(Flaw::Lacks(range.start))
            }
            _ => Ok(()),
        }
    }
}

impl Rest {
    fn after(head: &[u8]) -> Option<Self> {
        let ending_at = |end: usize| Some(u32::from_be_bytes(*head.get(..end)?.last_chunk()?));
        let length = usize::try_from(ending_at(LENGTH_PREFIX_BYTES)?).ok()?;
        let bytes = length.checked_sub(CHECKSUM_START - LENGTH_PREFIX_BYTES).filter(|bytes| *bytes > 0)?;
        match head.get(MAGIC_AT)? {
            2 => Some(Self { bytes, expected: ending_at(CHECKSUM_START)?, sum: Sum::Batch(0) }),
            0 | 1 => {
                let mut sum = flate2::Crc::new();
                sum.update(head.get(MAGIC_AT..)?);
                Some(Self { bytes, expected: ending_at(MAGIC_AT)?, sum: Sum::Message(sum) })
            }
            _ => None,
        }
    }

    /// Returns the checksum so far.
    fn add(&mut self, bytes: &[u8]) -> u32 {
        match &mut self.sum {
            Sum::Batch(sum) => {
                *sum = continued_checksum(*sum, bytes);
                *sum
            }
            Sum::Message(sum) => {
                sum.update(bytes);
                sum.sum()
            }
        }
    }
}
