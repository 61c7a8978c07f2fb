//! The metadata log: its batches, the newest snapshot, and the validation of a follower's position.

use bytes::{Bytes, BytesMut};
use corelane_core::record::Batch;

/// A batch with its offsets and epoch.
struct Stored {
    base_offset: i64,
    end_offset: i64,
    epoch: i32,
    bytes: Bytes,
}

/// A snapshot of everything below its end offset.
#[derive(Clone, Default)]
pub(super) struct Snapshot {
    pub(super) end_offset: i64,
    pub(super) epoch: i32,
    pub(super) bytes: Bytes,
}

#[derive(Default)]
pub(super) struct Log {
    batches: Vec<Stored>,
    /// The log starts at the end offset of this snapshot.
    pub(super) snapshot: Option<Snapshot>,
}

/// The result of validating a follower's fetch offset and last fetched epoch.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Standing {
    /// Its log agrees with this one.
    Agrees,
    /// Its log has diverged. The fields give this log's nearest epoch and the end of that epoch.
    Diverges { epoch: i32, end_offset: i64 },
    /// It needs the snapshot first.
    NeedsSnapshot,
}

impl Log {
    pub(super) fn start_offset(&self) -> i64 {
        self.snapshot.as_ref().map_or(0, |snapshot| snapshot.end_offset)
    }

    pub(super) fn end_offset(&self) -> i64 {
        self.batches.last().map_or(self.start_offset(), |batch| batch.end_offset)
    }

    pub(super) fn append(&mut self, batch: &Batch) {
        let header = batch.header();
        assert_eq!(header.base_offset().0, self.end_offset(), "offsets have no gap");
        self.batches.push(Stored {
            base_offset: header.base_offset().0,
            end_offset: header.last_offset().plus(1).0,
            epoch: header.leader_epoch().0,
            bytes: batch.bytes().clone(),
        });
    }

    /// Removes everything from an offset on, which is the end of a batch.
    pub(super) fn truncate(&mut self, end_offset: i64) {
        self.batches.retain(|batch| batch.end_offset <= end_offset);
    }

    /// Moves the log start to the end of a snapshot.
    pub(super) fn begin_at(&mut self, snapshot: Snapshot) {
        self.batches.retain(|batch| batch.base_offset >= snapshot.end_offset);
        self.snapshot = Some(snapshot);
    }

    /// Epoch of the last batch below an offset.
    pub(super) fn epoch_before(&self, offset: i64) -> i32 {
        let below = self.batches.iter().rev().find(|batch| batch.end_offset <= offset);
        below.map_or(self.snapshot.as_ref().map_or(0, |snapshot| snapshot.epoch), |batch| batch.epoch)
    }

    pub(super) fn standing(&self, fetch_offset: i64, last_epoch: i32) -> Standing {
        let start = self.start_offset();
        let start_epoch = self.epoch_before(start);
        if self.snapshot.is_some() && (fetch_offset == 0 || fetch_offset < start || last_epoch < start_epoch) {
            return Standing::NeedsSnapshot;
        }
        if self.snapshot.is_some() && fetch_offset == start && last_epoch != start_epoch {
            return Standing::NeedsSnapshot;
        }
        let nearest = self.batches.iter().rev().find(|batch| batch.epoch <= last_epoch);
        let (epoch, end_offset) = nearest.map_or((start_epoch, start), |batch| (batch.epoch, batch.end_offset));
        if epoch == last_epoch && fetch_offset <= end_offset {
            Standing::Agrees
        } else {
            Standing::Diverges { epoch, end_offset }
        }
    }

    /// Whole batches from the one with that offset on: as many as fit, and at least one.
    pub(super) fn read(&self, offset: i64, bytes_max: usize) -> Bytes {
        let mut read = BytesMut::new();
        for batch in self.batches.iter().filter(|batch| batch.end_offset > offset) {
            if !read.is_empty() && read.len() + batch.bytes.len() > bytes_max {
                break;
            }
            read.extend_from_slice(&batch.bytes);
        }
        read.freeze()
    }
}

#[cfg(test)]
mod tests {
    use corelane_core::base::{LeaderEpoch, Offset, Timestamp};
    use corelane_core::record::{BatchBuilder, BatchOptions};

    use super::*;

    /// Batches of two records each, in these epochs.
    fn log(epochs: &[i32]) -> Log {
        let mut log = Log::default();
        for epoch in epochs {
            let base_offset = Offset(log.end_offset());
            let options = BatchOptions { base_offset, leader_epoch: LeaderEpoch(*epoch), ..BatchOptions::default() };
            let mut builder = BatchBuilder::new(options);
            (0..2).for_each(|_| builder.append(Timestamp(0), None, Some(b"x"), &[]));
            log.append(&builder.build().expect("is small"));
        }
        log
    }

    #[test]
    fn a_follower_agrees_diverges_or_needs_the_snapshot() {
        let mut log = log(&[1, 1, 3, 4]);
        for (offset, epoch, expected) in [
            (0, 0, Standing::Agrees),
            (2, 1, Standing::Agrees),
            (4, 1, Standing::Agrees),
            (6, 1, Standing::Diverges { epoch: 1, end_offset: 4 }),
            (6, 2, Standing::Diverges { epoch: 1, end_offset: 4 }),
            (8, 4, Standing::Agrees),
            (10, 4, Standing::Diverges { epoch: 4, end_offset: 8 }),
        ] {
            assert_eq!(log.standing(offset, epoch), expected, "{offset} in epoch {epoch}");
        }
        log.begin_at(Snapshot { end_offset: 6, epoch: 3, bytes: Bytes::new() });
        for (offset, epoch, expected) in [
            (0, 0, Standing::NeedsSnapshot),
            (4, 1, Standing::NeedsSnapshot),
            (6, 1, Standing::NeedsSnapshot),
            (6, 3, Standing::Agrees),
            (8, 4, Standing::Agrees),
            (8, 3, Standing::Diverges { epoch: 3, end_offset: 6 }),
        ] {
            assert_eq!(log.standing(offset, epoch), expected, "{offset} in epoch {epoch} with a snapshot");
        }
        assert_eq!((log.start_offset(), log.end_offset(), log.epoch_before(8)), (6, 8, 4));
    }

    #[test]
    fn a_read_has_whole_batches() {
        let mut log = log(&[1, 1, 1]);
        let one = log.read(0, 1).len();
        assert_eq!(log.read(3, usize::MAX).len(), 2 * one);
        assert_eq!(log.read(6, usize::MAX).len(), 0);
        log.truncate(4);
        assert_eq!((log.end_offset(), log.read(0, usize::MAX).len()), (4, 2 * one));
    }
}
