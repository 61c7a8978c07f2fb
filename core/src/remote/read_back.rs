//! Compares a downloaded copy with the local records that it is to replace.
//!
//! Each replica rolls and indexes at its own offsets, so files cannot be compared. The copy's batches must have valid
//! checksums and the local headers. Its indexes must fit those batches, and the local transactions and leader epochs.

#![deny(clippy::indexing_slicing, clippy::unwrap_used)]
#![cfg_attr(test, allow(clippy::indexing_slicing, clippy::unwrap_used))]

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use super::history::{Lineage, Readable};
use super::manifest::{InvalidObject, SegmentIndexes};
use super::outcomes::later_commits;
use super::run::Assembler;
use super::segment::RemoteSegment;
use crate::base::{FilePosition, Offset, Timestamp};
use crate::log::aborted::{ABORTED_BYTES, AbortedTransaction, parse};
use crate::log::epochs::LeaderEpochs;
use crate::log::index::{OffsetIndex, TimeIndex};
use crate::record::{Batch, BatchHeader};

/// The reason why a copy cannot replace the local records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Difference {
    Log(InvalidObject),
    Indexes(InvalidObject),
    /// It is intact, and has other records. They may have no other copy.
    Records,
}

fn in_indexes(what: &str) -> Difference {
    Difference::Indexes(InvalidObject(what.to_owned()))
}

/// A checksum over the headers of the batches that end within some offsets.
#[derive(Clone, Debug)]
pub struct Digest {
    offsets: Range<Offset>,
    contents: u32,
    /// No checksum of a batch covers its offset and its leader epoch.
    places: u32,
}

impl Digest {
    #[must_use]
    pub fn of(offsets: Range<Offset>) -> Self {
        Self { offsets, contents: 0, places: 0 }
    }

    pub fn add(&mut self, header: &BatchHeader) {
        if self.offsets.contains(&header.last_offset()) {
            self.contents = crc32c::crc32c_append(self.contents, &header.crc().to_be_bytes());
            self.contents = crc32c::crc32c_append(self.contents, &header.length().to_be_bytes());
            self.places = crc32c::crc32c_append(self.places, &header.last_offset().0.to_be_bytes());
            self.places = crc32c::crc32c_append(self.places, &header.leader_epoch().0.to_be_bytes());
        }
    }
}

/// The local log's side of a comparison.
#[derive(Clone, Debug)]
pub struct LocalRecords {
    pub digest: Digest,
    /// Those whose markers lie within the compared offsets.
    pub aborted: Vec<AbortedTransaction>,
    /// Those that span the end of the compared offsets.
    pub aborted_later: Vec<AbortedTransaction>,
    pub epochs: LeaderEpochs,
}

/// The state between two ranges of the copy's `.log` object.
#[derive(Debug)]
pub struct ReadBack {
    copy: Readable,
    indexes: SegmentIndexes,
    assembler: Assembler,
    digest: Digest,
    /// The place of the next batch, and the offset and the largest timestamp before it.
    position: FilePosition,
    next_offset: Offset,
    largest: Timestamp,
    /// The numbers of the index entries that have met their batches.
    offset_entries: usize,
    time_entries: usize,
}

impl ReadBack {
    /// Compares `offsets`, which the copy and the local log both have.
    #[must_use]
    pub fn new(copy: &Readable, indexes: SegmentIndexes, offsets: Range<Offset>) -> Self {
        let start = copy.segment.start;
        let copy = Readable { segment: Arc::clone(&copy.segment), end: offsets.end };
        Self {
            assembler: Assembler::new(&copy, copy.segment.bytes, start, None),
            copy,
            indexes,
            digest: Digest::of(offsets),
            position: FilePosition(0),
            next_offset: start,
            largest: Timestamp::NONE,
            offset_entries: 0,
            time_entries: 0,
        }
    }

    /// The next bytes of the segment to download, if any are needed.
    #[must_use]
    pub fn next_range(&self, range_bytes: u64) -> Option<Range<u64>> {
        (!self.assembler.is_done()).then(|| self.assembler.next_range(range_bytes))
    }

    /// Takes the segment's bytes at `position`.
    ///
    /// # Errors
    /// A batch is corrupt, or an index does not fit it.
    pub fn push(&mut self, position: u64, bytes: Bytes) -> Result<(), Difference> {
        let (run, result) = self.assembler.push(position, bytes);
        let mut batches = run.map(|run| run.batches().clone()).unwrap_or_default();
        while let Ok(batch) = Batch::split_stored(&mut batches) {
            self.check_entries(batch.header())?;
            self.digest.add(batch.header());
            self.position.0 += batch.bytes().len() as u64;
            self.next_offset = batch.header().last_offset().plus(1);
        }
        result.map_err(Difference::Log)
    }

    fn check_entries(&mut self, header: &BatchHeader) -> Result<(), Difference> {
        let offsets = OffsetIndex::new(self.copy.segment.start, &self.indexes.offsets);
        while let Some(entry) = offsets.get(self.offset_entries).filter(|entry| entry.position <= self.position) {
            // Older releases of Kafka name the last offset of several batches.
            if entry.position != self.position || entry.offset < self.next_offset {
                return Err(in_indexes("its offset index does not fit the batches"));
            }
            self.offset_entries += 1;
        }
        let times = TimeIndex::new(self.copy.segment.start, &self.indexes.times);
        while let Some(entry) = times.get(self.time_entries).filter(|entry| entry.offset <= header.last_offset()) {
            if entry.timestamp != header.max_timestamp() || entry.timestamp <= self.largest {
                return Err(in_indexes("its time index does not fit the batches"));
            }
            self.time_entries += 1;
        }
        self.largest = self.largest.max(header.max_timestamp());
        Ok(())
    }

    /// Ends the comparison, once no range is needed.
    ///
    /// # Errors
    /// The copy differs.
    pub fn finish(&self, local: &LocalRecords) -> Result<(), Difference> {
        if self.digest.contents != local.digest.contents {
            return Err(Difference::Records);
        }
        if self.digest.places != local.digest.places {
            return Err(Difference::Log(InvalidObject("a batch has a wrong offset or leader epoch".to_owned())));
        }
        self.check_order()?;
        self.check_transactions(local)?;
        let epochs = LeaderEpochs::parse(&String::from_utf8_lossy(&self.indexes.leader_epochs));
        let epochs = epochs.map_err(|error| in_indexes(&format!("its leader epochs cannot be read: {error}")))?;
        let start = epochs.entries().first().map_or(self.copy.end, |first| first.start_offset);
        let listed =
            RemoteSegment { start, epochs: epochs.entries().to_vec(), ..RemoteSegment::clone(&self.copy.segment) };
        let lineage = Lineage { epochs: &local.epochs, end: self.copy.end };
        if start > self.digest.offsets.start || lineage.shared_end(&listed) < self.copy.end {
            return Err(in_indexes("its leader epochs are not those of the log"));
        }
        Ok(())
    }

    fn is_whole(&self) -> bool {
        self.copy.end == self.copy.segment.end
    }

    fn check_order(&self) -> Result<(), Difference> {
        let segment = &self.copy.segment;
        let offsets = OffsetIndex::new(segment.start, &self.indexes.offsets);
        let times = TimeIndex::new(segment.start, &self.indexes.times);
        let ascends = offsets.ascending_prefix(FilePosition(segment.bytes)).len() == offsets.len()
            && offsets.last().is_none_or(|last| last.offset < segment.end)
            && times.ascending_prefix(segment.end).len() == times.len();
        let is_met = self.offset_entries == offsets.len() && self.time_entries == times.len();
        if !ascends || (self.is_whole() && !is_met) {
            return Err(in_indexes("an index has entries that are out of order"));
        }
        Ok(())
    }

    fn check_transactions(&self, local: &LocalRecords) -> Result<(), Difference> {
        let segment = &self.copy.segment;
        // Readers skip the index of such a segment.
        let index = self.indexes.transactions.as_deref().filter(|_| !segment.has_no_aborts).unwrap_or_default();
        let compared = parse(index).filter(|it| self.digest.offsets.contains(&it.last_offset));
        if parse(index).count() * ABORTED_BYTES != index.len() || !compared.eq(local.aborted.iter().copied()) {
            return Err(in_indexes("its transaction index is not that of the log"));
        }
        // This also verifies the snapshot's checksum. Kafka's copies list no commits.
        let commits = later_commits(&self.indexes.producer_snapshot, segment.end, &local.aborted_later);
        let commits = commits.map_err(Difference::Indexes)?;
        if self.is_whole() && !self.indexes.later_commits.is_empty() && self.indexes.later_commits != commits {
            return Err(in_indexes("its list of committed transactions is not that of the log"));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::{LeaderEpoch, ProducerId};
    use crate::log::ProducerStates;
    use crate::log::aborted::to_bytes;
    use crate::record::{BatchBuilder, BatchOptions};
    use crate::remote::replay::tests::segment;

    const ABORTED: AbortedTransaction = AbortedTransaction {
        producer: ProducerId(7),
        first_offset: Offset(11),
        last_offset: Offset(15),
        last_stable_offset: Offset(16),
    };

    /// One for each of the offsets 10 to 19, which is also its timestamp.
    fn batches(value: &[u8]) -> Vec<Batch> {
        let batch = |offset| {
            let options =
                BatchOptions { base_offset: Offset(offset), leader_epoch: LeaderEpoch(0), ..BatchOptions::default() };
            let mut builder = BatchBuilder::new(options);
            builder.append(Timestamp(offset), None, Some(value), &[]);
            builder.build().unwrap()
        };
        (10..20).map(batch).collect()
    }

    fn epochs() -> LeaderEpochs {
        let mut epochs = LeaderEpochs::default();
        epochs.assign(LeaderEpoch(0), Offset(0));
        epochs
    }

    fn objects(value: &[u8]) -> (Vec<u8>, SegmentIndexes) {
        let log: Vec<u8> = batches(value).iter().flat_map(|batch| batch.bytes().to_vec()).collect();
        let middle = u32::try_from(log.len() / 2).unwrap();
        let indexes = SegmentIndexes {
            offsets: [5, middle].map(u32::to_be_bytes).concat().into(),
            times: [&15_i64.to_be_bytes()[..], &5_u32.to_be_bytes()].concat().into(),
            producer_snapshot: ProducerStates::new().to_snapshot(),
            leader_epochs: epochs().to_text().into(),
            transactions: Some(to_bytes(&[ABORTED])),
            later_commits: Bytes::new(),
        };
        (log, indexes)
    }

    fn compare(log: &[u8], indexes: SegmentIndexes, offsets: Range<i64>) -> Result<(), Difference> {
        let offsets = Offset(offsets.start)..Offset(offsets.end);
        let segment = RemoteSegment { bytes: log.len() as u64, has_no_aborts: false, ..segment(1) };
        let copy = Readable { end: segment.end, segment: Arc::new(segment) };
        let mut read_back = ReadBack::new(&copy, indexes, offsets.clone());
        while let Some(range) = read_back.next_range(100) {
            let bytes = &log[usize::try_from(range.start).unwrap()..usize::try_from(range.end).unwrap().min(log.len())];
            read_back.push(range.start, Bytes::copy_from_slice(bytes))?;
        }
        let aborted = Vec::from_iter(offsets.contains(&ABORTED.last_offset).then_some(ABORTED));
        let mut digest = Digest::of(offsets);
        batches(b"ours").iter().for_each(|batch| digest.add(batch.header()));
        read_back.finish(&LocalRecords { digest, aborted, aborted_later: Vec::new(), epochs: epochs() })
    }

    #[test]
    fn an_intact_copy_fits_a_replica_that_has_rolled_elsewhere() {
        let (log, indexes) = objects(b"ours");
        for offsets in [10..20, 13..20, 10..14, 16..18] {
            assert_eq!(compare(&log, indexes.clone(), offsets), Ok(()));
        }
    }

    #[test]
    fn a_changed_bit_anywhere_in_the_records_is_noticed() {
        let (log, indexes) = objects(b"ours");
        for at in 0..log.len() {
            let mut damaged = log.clone();
            damaged[at] ^= 1;
            assert!(compare(&damaged, indexes.clone(), 10..20).is_err(), "at {at}");
        }
    }

    #[test]
    fn a_changed_bit_anywhere_in_the_indexes_is_noticed() {
        let parts: [fn(&mut SegmentIndexes) -> &mut Bytes; 5] = [
            |it| &mut it.offsets,
            |it| &mut it.times,
            |it| &mut it.producer_snapshot,
            |it| &mut it.leader_epochs,
            |it| it.transactions.as_mut().unwrap(),
        ];
        let (log, intact) = objects(b"ours");
        for (number, part) in parts.into_iter().enumerate() {
            for at in 0..part(&mut intact.clone()).len() {
                let mut indexes = intact.clone();
                let mut bytes = part(&mut indexes).to_vec();
                bytes[at] ^= 0x40;
                *part(&mut indexes) = bytes.into();
                assert!(matches!(compare(&log, indexes, 10..20), Err(Difference::Indexes(_))), "{number} at {at}");
            }
        }
    }

    #[test]
    fn other_records_are_no_damage() {
        let (log, indexes) = objects(b"else");
        assert_eq!(compare(&log, indexes, 10..20), Err(Difference::Records));
    }
}
