//! Verifies the batches of a segment that passes by in pieces, in constant memory.

use corelane_core::record::header::{CHECKSUM_START, LENGTH_PREFIX_BYTES, MAGIC_AT};

/// Each error is the position of the batch that is corrupt.
#[derive(Default)]
pub(crate) struct Checksums {
    position: u64,
    batch_position: u64,
    /// The beginning of the current batch, which has its length, its format and its checksum.
    head: Vec<u8>,
    /// Present once the head is complete.
    rest: Option<Rest>,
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
    pub(crate) fn update(&mut self, mut piece: &[u8]) -> Result<(), u64> {
        while !piece.is_empty() {
            let wanted = self.rest.as_ref().map_or(CHECKSUM_START - self.head.len(), |rest| rest.bytes);
            let (taken, later) = piece.split_at(wanted.min(piece.len()));
            piece = later;
            self.position += taken.len() as u64;
            let Some(rest) = &mut self.rest else {
                self.head.extend_from_slice(taken);
                if taken.len() == wanted {
                    self.rest = Some(Rest::after(&self.head).ok_or(self.batch_position)?);
                }
                continue;
            };
            rest.bytes -= taken.len();
            if rest.add(taken) != rest.expected && rest.bytes == 0 {
                return Err(self.batch_position);
            }
            if rest.bytes == 0 {
                self.batch_position = self.position;
                self.head.clear();
                self.rest = None;
            }
        }
        Ok(())
    }

    /// Checks that the last batch is whole.
    pub(crate) fn finish(&self) -> Result<(), u64> {
        if self.head.is_empty() { Ok(()) } else { Err(self.batch_position) }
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
                *sum = crc32c::crc32c_append(*sum, bytes);
                *sum
            }
            Sum::Message(sum) => {
                sum.update(bytes);
                sum.sum()
            }
        }
    }
}
