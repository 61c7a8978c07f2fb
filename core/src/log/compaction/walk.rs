//! The two walks of a compaction pass: one builds the key map, the other copies the surviving records.

use bytes::Bytes;

use super::expiry::Expiry;
use super::filter::{CleaningError, Filter, Kept, LastBatches};
use super::key_map::KeyMap;
use super::transactions::Transactions;
use crate::base::{Offset, Timestamp};
use crate::log::aborted::AbortedTransaction;
use crate::record::{Batch, BatchError, RecordStream};

/// How far a walk has come in a piece of a segment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Step {
    /// Bytes of whole batches that were processed. The next piece starts after them.
    pub consumed_bytes: usize,
    /// Size of the incomplete batch that follows them; 0 if there is none.
    pub needed_bytes: usize,
}

/// Calls `with` for each whole batch of `piece` until it returns false. It gets the batch both as stored and in format
/// 2.
fn walk(
    piece: &Bytes,
    mut with: impl FnMut(&Batch, &Batch) -> Result<bool, CleaningError>,
) -> Result<Step, CleaningError> {
    let mut rest = piece.clone();
    let mut needed_bytes = 0;
    while !rest.is_empty() {
        let before = rest.clone();
        match Batch::split_stored(&mut rest) {
            Ok(stored) => {
                stored.verify()?;
                if !with(&stored, &stored.clone().upgraded().map_err(CleaningError::Batch)?)? {
                    rest = before;
                    break;
                }
            }
            Err(BatchError::Incomplete { needed, .. }) => {
                needed_bytes = needed;
                break;
            }
            Err(error) => return Err(CleaningError::Batch(error)),
        }
    }
    Ok(Step { consumed_bytes: piece.len().saturating_sub(rest.len()), needed_bytes })
}

/// Notes where keys were last written.
#[derive(Debug)]
pub struct KeyWalk {
    map: KeyMap,
    from: Offset,
    transactions: Transactions,
    is_full: bool,
}

impl KeyWalk {
    /// A walk whose first segment may begin below `from`, the first offset that counts.
    #[must_use]
    pub fn new(map: KeyMap, from: Offset) -> Self {
        let mut map = map;
        map.set_end(from);
        Self { map, from, transactions: Transactions::default(), is_full: false }
    }

    /// Adds the aborted transactions that have records in the next segment.
    pub fn expect_aborted(&mut self, aborted: Vec<AbortedTransaction>) {
        self.transactions.expect(aborted);
    }

    /// Whether the map is full, which ends the walk.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.is_full
    }

    /// Returns the map, which covers up to `end` unless it is full. The last records before `end` may be gone already:
    /// an earlier pass removes aborted records even beyond the end of its map.
    #[must_use]
    pub fn into_map(self, end: Offset) -> KeyMap {
        let mut map = self.map;
        if !self.is_full {
            map.set_end(end);
        }
        map
    }

    /// Goes through the next piece of the log.
    ///
    /// # Errors
    /// The log is damaged.
    pub fn feed(&mut self, piece: &Bytes) -> Result<Step, CleaningError> {
        walk(piece, |_, batch| self.note(batch))
    }

    fn note(&mut self, batch: &Batch) -> Result<bool, CleaningError> {
        let header = batch.header();
        let is_spent = self.transactions.is_spent(batch);
        if header.last_offset() < self.from {
            return Ok(true);
        }
        if !header.attributes().is_control() && !is_spent {
            let base = header.base_offset();
            let mut records = RecordStream::new(batch).map_err(|error| CleaningError::Payload(base, error))?;
            let damaged = |error| CleaningError::of_payload(base, error);
            let mut group = Vec::new();
            while self.map.read_group(&mut records, &mut group).map_err(damaged)? {
                for record in &group {
                    let offset = base.plus(record.offset_delta.into());
                    let Some(key) = record.key.filter(|_| offset >= self.from) else { continue };
                    if !self.map.insert(key, offset) {
                        // The map covers this batch only up to here. Its remaining records are kept.
                        self.map.set_end(offset);
                        self.is_full = true;
                        return Ok(false);
                    }
                }
            }
        }
        self.map.set_end(header.last_offset().plus(1));
        Ok(true)
    }
}

/// Copies the surviving records.
#[derive(Debug)]
pub struct Copying {
    filter: Filter,
    has_changed: bool,
}

/// A batch of the copy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CopiedBatch {
    pub bytes: Bytes,
    pub last_offset: Offset,
    /// Its largest timestamp.
    pub max_timestamp: Timestamp,
}

impl Copying {
    /// A walk from the log's start. Everything from the end of `map` on stays.
    #[must_use]
    pub fn new(map: KeyMap, last_batches: LastBatches, expiry: Expiry, new_horizon: Timestamp) -> Self {
        let transactions = Transactions::default();
        Self { filter: Filter { map, transactions, last_batches, expiry, new_horizon }, has_changed: false }
    }

    /// Whether any batch was changed or dropped since the last call.
    pub fn take_changed(&mut self) -> bool {
        std::mem::take(&mut self.has_changed)
    }

    /// The end of the key map. The log is clean up to there after this pass.
    #[must_use]
    pub fn end(&self) -> Offset {
        self.filter.map.end()
    }

    /// Adds the aborted transactions that have records in the next segment.
    pub fn expect_aborted(&mut self, aborted: Vec<AbortedTransaction>) {
        self.filter.transactions.expect(aborted);
    }

    /// The aborted transactions whose markers were kept since the last call. They go into the new `.txnindex`.
    pub fn take_aborted(&mut self) -> Vec<AbortedTransaction> {
        self.filter.transactions.take_kept()
    }

    /// Goes through the next piece of the log.
    ///
    /// # Errors
    /// The log is damaged.
    pub fn feed(&mut self, piece: &Bytes) -> Result<(Step, Vec<CopiedBatch>), CleaningError> {
        let mut copied = Vec::new();
        let step = walk(piece, |stored, batch| {
            let copy = |batch: &Batch| CopiedBatch {
                bytes: batch.bytes().clone(),
                last_offset: batch.header().last_offset(),
                max_timestamp: batch.header().max_timestamp(),
            };
            let kept = self.filter.keep(batch)?;
            self.has_changed |= !matches!(kept, Kept::Whole);
            match kept {
                Kept::Whole => copied.push(copy(stored)),
                Kept::Less(less) => copied.push(copy(&less)),
                Kept::Nothing => {}
            }
            Ok(true)
        })?;
        Ok((step, copied))
    }
}
