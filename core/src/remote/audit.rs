//! Compares the indexes of a remote segment with its batches. The indexes have no checksum.
//!
//! An entry is wrong if it would mislead a reader. Kafka's entries need not be those that we would write.

#![deny(clippy::indexing_slicing, clippy::unwrap_used)]
#![cfg_attr(test, allow(clippy::indexing_slicing, clippy::unwrap_used))]

use std::collections::BTreeMap;

use super::manifest::{InvalidObject, SegmentIndexes};
use super::segment::RemoteSegment;
use crate::base::{FilePosition, Offset, ProducerId, Timestamp};
use crate::log::ProducerStates;
use crate::log::aborted::{ABORTED_BYTES, AbortedTransaction, parse};
use crate::log::epochs::LeaderEpochs;
use crate::log::index::{OffsetIndex, TimeIndex};
use crate::record::{Batch, EndMarker};

/// The comparison of one segment. It takes each batch in order.
pub struct Audit<'a> {
    offsets: OffsetIndex<'a>,
    times: TimeIndex<'a>,
    /// The entries that no marker has matched yet, the last first.
    aborted: Vec<AbortedTransaction>,
    offsets_seen: usize,
    times_seen: usize,
    position: FilePosition,
    largest: Timestamp,
    start: Offset,
    /// The first offset of each open transaction in this segment.
    open: BTreeMap<ProducerId, Offset>,
}

impl<'a> Audit<'a> {
    /// # Errors
    /// An index is malformed.
    pub fn new(segment: &RemoteSegment, indexes: &'a SegmentIndexes) -> Result<Self, InvalidObject> {
        let offsets = OffsetIndex::new(segment.start, &indexes.offsets).ascending_prefix(FilePosition(segment.bytes));
        let times = TimeIndex::new(segment.start, &indexes.times).ascending_prefix(segment.end.plus(-1));
        let transactions = indexes.transactions.as_deref().unwrap_or_default();
        let mut aborted = Vec::from_iter(parse(transactions));
        aborted.reverse();
        // A crash of Kafka can leave zeros behind the entries.
        let has_more = |file: &[u8], entries: &[u8]| file.iter().skip(entries.len()).any(|byte| *byte != 0);
        let malformed = if has_more(&indexes.offsets, offsets.bytes()) {
            "offset index"
        } else if has_more(&indexes.times, times.bytes()) {
            "time index"
        } else if aborted.len() * ABORTED_BYTES != transactions.len() {
            "transaction index"
        } else if ProducerStates::from_snapshot(&indexes.producer_snapshot, segment.end).is_err() {
            "producer snapshot"
        } else if LeaderEpochs::parse(&String::from_utf8_lossy(&indexes.leader_epochs)).is_err() {
            "list of leader epochs"
        } else {
            return Ok(Self {
                offsets,
                times,
                aborted,
                offsets_seen: 0,
                times_seen: 0,
                position: FilePosition(0),
                largest: Timestamp::NONE,
                start: segment.start,
                open: BTreeMap::new(),
            });
        };
        Err(InvalidObject(format!("its {malformed} is malformed")))
    }

    /// # Errors
    /// An index does not fit the batch.
    pub fn add(&mut self, batch: &Batch) -> Result<(), InvalidObject> {
        let header = batch.header();
        let end = self.position.plus(batch.bytes().len() as u64);
        while let Some(entry) = self.offsets.get(self.offsets_seen).filter(|entry| entry.position < end) {
            if entry.position != self.position || (header.base_offset() > entry.offset && !header.is_legacy()) {
                return Err(wrong("offset", entry.offset));
            }
            self.offsets_seen += 1;
        }
        while let Some(entry) = self.times.get(self.times_seen).filter(|entry| entry.offset <= header.last_offset()) {
            if entry.timestamp < self.largest {
                return Err(wrong("time", entry.offset));
            }
            self.times_seen += 1;
        }
        self.position = end;
        self.largest = self.largest.max(header.max_timestamp());
        if header.is_legacy() || !header.attributes().is_transactional() {
            Ok(())
        } else if header.attributes().is_control() {
            self.end_transaction(batch)
        } else {
            self.open.entry(header.producer_id()).or_insert(header.base_offset());
            Ok(())
        }
    }

    fn end_transaction(&mut self, batch: &Batch) -> Result<(), InvalidObject> {
        let Some(marker) = EndMarker::parse(batch.payload_slice()) else { return Ok(()) };
        let offset = batch.header().last_offset();
        let producer = batch.header().producer_id();
        let first = self.open.remove(&producer);
        let fits = match self.aborted.pop_if(|entry| entry.last_offset == offset) {
            None => marker.committed || first.is_none(),
            Some(entry) => {
                let begins_right = entry.first_offset < self.start || first.is_none_or(|it| it == entry.first_offset);
                !marker.committed && entry.producer == producer && begins_right
            }
        };
        if fits { Ok(()) } else { Err(wrong("transaction", offset)) }
    }

    /// # Errors
    /// The transaction index lists an abort without a marker.
    pub fn finish(self) -> Result<(), InvalidObject> {
        self.aborted.last().map_or(Ok(()), |entry| Err(wrong("transaction", entry.last_offset)))
    }
}

fn wrong(index: &str, offset: Offset) -> InvalidObject {
    InvalidObject(format!("its {index} index does not fit the records at offset {offset}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::{ProducerEpoch, Sequence};
    use crate::log::aborted::to_bytes;
    use crate::record::{BatchBuilder, BatchOptions};
    use crate::remote::replay::tests::segment;

    const ABORT: AbortedTransaction = AbortedTransaction {
        producer: ProducerId(7),
        first_offset: Offset(0),
        last_offset: Offset(1),
        last_stable_offset: Offset(2),
    };

    /// A record at time 5, and its marker.
    fn transaction(committed: bool) -> [Batch; 2] {
        let mut record = BatchBuilder::new(BatchOptions { transactional: true, ..BatchOptions::default() });
        record.append(Timestamp(5), None, None, &[]);
        let options = BatchOptions { base_offset: Offset(1), ..BatchOptions::default() };
        let marker = EndMarker { committed, coordinator_epoch: 0 }.batch(options, Timestamp(9)).unwrap();
        [record.build().unwrap(), marker].map(|it| it.renumbered(ProducerId(7), ProducerEpoch(0), Sequence(0)))
    }

    fn audit(committed: bool, indexes: SegmentIndexes) -> Result<(), String> {
        let indexes = SegmentIndexes {
            producer_snapshot: ProducerStates::new().to_snapshot(),
            leader_epochs: LeaderEpochs::default().to_text().into(),
            ..indexes
        };
        let mut audit = Audit::new(&segment(0), &indexes).map_err(|error| error.0)?;
        let added = transaction(committed).iter().try_for_each(|batch| audit.add(batch));
        added.and_then(|()| audit.finish()).map_err(|error| error.0)
    }

    #[test]
    fn the_transaction_index_lists_exactly_the_aborts() {
        for (committed, entries, fits) in [
            (true, vec![], true),
            (false, vec![ABORT], true),
            (false, vec![], false),
            (true, vec![ABORT], false),
            (false, vec![AbortedTransaction { producer: ProducerId(8), ..ABORT }], false),
            (false, vec![AbortedTransaction { first_offset: Offset(1), ..ABORT }], false),
            (true, vec![AbortedTransaction { last_offset: Offset(2), ..ABORT }], false),
        ] {
            let found =
                audit(committed, SegmentIndexes { transactions: Some(to_bytes(&entries)), ..Default::default() });
            assert_eq!(found.is_ok(), fits, "{committed} {entries:?} {found:?}");
        }
    }

    #[test]
    fn an_entry_that_would_make_a_reader_skip_is_wrong() {
        let second = transaction(true)[0].bytes().len() as i32;
        for (position, time, fault) in
            [(second, 9_i64, None), (second + 1, 9, Some("offset")), (second, 4, Some("time"))]
        {
            let offsets = [1_i32.to_be_bytes(), position.to_be_bytes()].concat().into();
            let times = [&time.to_be_bytes()[..], &1_i32.to_be_bytes()].concat().into();
            let found = audit(true, SegmentIndexes { offsets, times, ..Default::default() });
            assert_eq!(found.err(), fault.map(|index| wrong(index, Offset(1)).0));
        }
    }
}
