//! Verifies the checksums of fetched records in steps, so that a large batch does not hold its shard.

use bytes::Bytes;

use crate::record::{Batch, Batches, continued_checksum};

/// The bytes of one step.
const STEP_BYTES: usize = 128 * 1024;
/// Each batch counts like so many more bytes.
const BATCH_BYTES: usize = 512;

/// A pass over the records of one partition. It ends at the first fault, which
/// [`split_records`](super::split_records) then reports.
pub struct Checksums {
    batches: Batches,
    /// A batch, the bytes of its payload that were read, and the checksum up to there.
    begun: Option<(Batch, usize, u32)>,
    valid_batches: usize,
}

impl Checksums {
    /// `None` if the records are so few that they need no steps.
    #[must_use]
    pub fn of_large(records: &Bytes) -> Option<Self> {
        let new = || Self { batches: Batches::stored(records.clone()), begun: None, valid_batches: 0 };
        (records.len() > STEP_BYTES).then(new)
    }

    /// Returns `None` until the last step, and then the number of leading batches whose checksums are valid.
    pub fn step(&mut self) -> Option<usize> {
        let mut left = STEP_BYTES;
        while left > 0 {
            let Some((batch, start, crc)) = self.begun.take().or_else(|| self.next_batch()) else {
                return Some(self.valid_batches);
            };
            let rest = batch.payload_slice().get(start..).unwrap_or_default();
            let part = rest.get(..left).unwrap_or(rest);
            let crc = continued_checksum(crc, part);
            if rest.len() > left {
                self.begun = Some((batch, start + left, crc));
                return None;
            }
            if crc != batch.header().crc() {
                return Some(self.valid_batches);
            }
            self.valid_batches += 1;
            left = left.saturating_sub(part.len() + BATCH_BYTES);
        }
        None
    }

    /// Messages of the old formats have another checksum, and end the pass.
    fn next_batch(&mut self) -> Option<(Batch, usize, u32)> {
        let batch = self.batches.next()?.ok().filter(|batch| !batch.header().is_legacy())?;
        let crc = batch.header().covered_crc();
        Some((batch, 0, crc))
    }
}
