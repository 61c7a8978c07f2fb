//! The outcomes of the transactions that have records in a remote segment.
//!
//! A segment is uploaded only below the last stable offset, so its leader knows all of them. The transaction index has
//! those that end within the segment. The markers of the others may never be uploaded, so the copy also lists which of
//! them were committed. A leader that has lost a marker finds its content here.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::manifest::{InvalidObject, SegmentIndexes};
use crate::base::{Offset, ProducerId};
use crate::compact::CompactCollect;
use crate::log::ProducerStates;
use crate::log::aborted::{ABORTED_BYTES, AbortedTransaction, parse};

/// A transaction without a marker in a leader's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OpenTransaction {
    pub producer: ProducerId,
    /// Its first offset, or the log start if that is higher.
    pub start: Offset,
}

/// The value of [`SegmentIndexes::later_commits`] for a segment that ends at `end`. `aborted` are the transactions that
/// begin before that and are aborted behind it.
///
/// # Errors
/// The snapshot is corrupt.
pub fn later_commits(snapshot: &[u8], end: Offset, aborted: &[AbortedTransaction]) -> Result<Bytes, InvalidObject> {
    let aborted: BTreeSet<ProducerId> = aborted.iter().map(|it| it.producer).collect_set();
    let producers = producers_at(snapshot, end)?;
    let committed = producers.iter().filter(|(id, entry)| entry.transaction_start.is_some() && !aborted.contains(id));
    Ok(Vec::from_iter(committed.flat_map(|(id, _)| id.0.to_be_bytes())).into())
}

/// The producers of those transactions that were committed. Each must start in the segment, which ends at `end`. One
/// that spans the end of a copy without [`SegmentIndexes::later_commits`] counts as aborted.
///
/// # Errors
/// The snapshot or the transaction index is corrupt.
pub fn committed_among(
    transactions: &[OpenTransaction],
    indexes: &SegmentIndexes,
    end: Offset,
) -> Result<Vec<ProducerId>, InvalidObject> {
    let index = indexes.transactions.as_deref().unwrap_or_default();
    if parse(index).count() * ABORTED_BYTES != index.len() {
        return Err(InvalidObject("its transaction index has a malformed entry".to_owned()));
    }
    let producers = producers_at(&indexes.producer_snapshot, end)?;
    let is_committed = |OpenTransaction { producer, start }: OpenTransaction| {
        let spans_end = |it: Offset| it <= start;
        if producers.iter().any(|(id, entry)| id == producer && entry.transaction_start.is_some_and(spans_end)) {
            indexes.later_commits.as_chunks().0.contains(&producer.0.to_be_bytes())
        } else {
            !parse(index).any(|it| it.producer == producer && it.concerns(start, start.plus(1)))
        }
    };
    Ok(transactions.iter().filter(|it| is_committed(**it)).map(|it| it.producer).collect())
}

fn producers_at(snapshot: &[u8], end: Offset) -> Result<ProducerStates, InvalidObject> {
    ProducerStates::from_snapshot(snapshot, end)
        .map_err(|error| InvalidObject(format!("its producer snapshot cannot be read: {error}")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::{ProducerEpoch, Sequence, Timestamp};
    use crate::log::aborted::to_bytes;
    use crate::record::{BatchBuilder, BatchOptions};

    const END: Offset = Offset(100);

    fn aborted(producer: i64, first: i64, last: i64) -> AbortedTransaction {
        AbortedTransaction {
            producer: ProducerId(producer),
            first_offset: Offset(first),
            last_offset: Offset(last),
            last_stable_offset: Offset(first),
        }
    }

    fn snapshot_with_open(transactions: &[(i64, i64)]) -> Bytes {
        let mut producers = ProducerStates::new();
        for (producer, start) in transactions {
            let mut builder = BatchBuilder::new(BatchOptions {
                producer_id: ProducerId(*producer),
                producer_epoch: ProducerEpoch(0),
                base_sequence: Sequence(0),
                transactional: true,
                ..BatchOptions::default()
            });
            builder.append(Timestamp(1), None, None, &[]);
            producers.append(builder.build().unwrap().header(), Offset(*start), Timestamp(1));
        }
        producers.to_snapshot()
    }

    #[test]
    fn a_copy_knows_the_outcome_of_each_transaction_that_starts_in_it() {
        let producer_snapshot = snapshot_with_open(&[(1, 50), (2, 60)]);
        let indexes = SegmentIndexes {
            later_commits: later_commits(&producer_snapshot, END, &[aborted(2, 60, 150)]).unwrap(),
            producer_snapshot,
            transactions: Some(to_bytes(&[aborted(1, 10, 20), aborted(3, 30, 40)]).to_vec().into()),
            ..SegmentIndexes::default()
        };
        let of_kafka = SegmentIndexes { later_commits: Bytes::new(), ..indexes.clone() };
        // The producer, the start, and whether it counts as committed by our copy and by Kafka's.
        for (producer, start, expected) in [
            (1, 5, [true, true]),
            (1, 10, [false, false]),
            (1, 15, [false, false]),
            (1, 50, [true, false]),
            (2, 12, [true, true]),
            (2, 60, [false, false]),
            (3, 41, [true, true]),
        ] {
            let open = [OpenTransaction { producer: ProducerId(producer), start: Offset(start) }];
            let found = [&indexes, &of_kafka].map(|it| !committed_among(&open, it, END).unwrap().is_empty());
            assert_eq!(found, expected, "producer {producer} at {start}");
        }
    }
}
