//! The batches of idempotent producers that one connection has sent, and that are not known to be stored.
//!
//! A retriable refusal leaves a gap before the batches that are already in flight behind it. Kafka has two answers for
//! those, and both do harm:
//!
//! - OUT_OF_ORDER_SEQUENCE_NUMBER makes librdkafka renumber the unanswered batches of all its partitions. A new leader
//!   then stores some of them twice.
//! - A partition that does not know the producer stores them (KIP-360). librdkafka then reports the refused batch as
//!   delivered too.
//!
//! So a batch that *follows* an unanswered or refused one gets a retriable error if it does not continue the log. A
//! producer retries from its oldest batch, which follows nothing. A real gap therefore shows at the first retry, and no
//! timer is needed.

use crate::base::{PartitionIndex, ProducerEpoch, ProducerId, Sequence};
use crate::id_map::IdMap;
use crate::limits::{IN_FLIGHT_IDLE_ENTRIES_MAX, IN_FLIGHT_PARTITIONS_MAX};
use crate::protocol::ErrorCode;

/// A producer in one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ProducerPartition {
    /// A hash of the name or id in the request. The topic need not exist yet. It has a secret key, so that a client
    /// cannot make entries collide.
    pub topic_hash: u64,
    pub index: PartitionIndex,
    pub producer: ProducerId,
}

/// The sequences of a batch, both inclusive.
#[derive(Clone, Copy, Debug)]
pub struct Sequences {
    pub epoch: ProducerEpoch,
    pub first: Sequence,
    pub last: Sequence,
}

/// A batch whose answer is outstanding.
#[derive(Clone, Copy, Debug)]
pub struct SentBatch {
    key: ProducerPartition,
    sequences: Sequences,
    /// An earlier batch of its producer was unanswered or refused when it arrived.
    pub follows: bool,
}

/// Each entry reaches from the start of the latest batch to the highest sequence that was sent.
#[derive(Debug, Default)]
pub struct InFlightBatches {
    recent: IdMap<ProducerPartition, Sequences>,
    /// The entries from before `recent` was last full. A batch that was retried at another broker leaves one behind.
    older: IdMap<ProducerPartition, Sequences>,
}

impl InFlightBatches {
    /// Makes room for the batches of a request at once.
    pub fn reserve(&mut self, batches: usize) {
        if self.recent.is_empty() {
            self.recent.reserve(batches.min(IN_FLIGHT_PARTITIONS_MAX));
        }
    }

    /// Notes a batch. Batches must be noted in the order of their arrival.
    pub fn arrived(&mut self, key: ProducerPartition, sequences: Sequences) -> SentBatch {
        if self.recent.len() >= IN_FLIGHT_PARTITIONS_MAX {
            self.older = std::mem::take(&mut self.recent);
        }
        let open = self.recent.entry(key).or_insert_with(|| self.older.remove(&key).unwrap_or(sequences));
        if open.epoch != sequences.epoch {
            *open = sequences;
        }
        let follows = is_before(open.first, sequences.first) && !is_before(open.last.plus(1), sequences.first);
        open.first = sequences.first;
        if is_before(open.last, sequences.last) {
            open.last = sequences.last;
        }
        SentBatch { key, sequences, follows }
    }

    /// Notes the answer to a batch.
    pub fn answered(&mut self, SentBatch { key, sequences, follows }: SentBatch, code: ErrorCode) {
        // A final refusal says nothing about the batches before it.
        if code.is_retriable() || (follows && !code.is_none()) {
            return;
        }
        for entries in [&mut self.recent, &mut self.older] {
            if entries.get(&key).is_some_and(|open| open.epoch == sequences.epoch && open.last == sequences.last) {
                entries.remove(&key);
                if entries.is_empty() && entries.capacity() > IN_FLIGHT_IDLE_ENTRIES_MAX {
                    *entries = IdMap::default();
                }
            }
        }
    }
}

/// Compares sequences across their wrap from `i32::MAX` to 0.
fn is_before(one: Sequence, other: Sequence) -> bool {
    (1..=i32::MAX / 2).contains(&(other.0.wrapping_sub(one.0) & i32::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    const STORED: Option<ErrorCode> = Some(ErrorCode::NONE);
    const REFUSED: Option<ErrorCode> = Some(ErrorCode::NOT_ENOUGH_REPLICAS);
    const INVALID: Option<ErrorCode> = Some(ErrorCode::INVALID_RECORD);

    fn send(batches: &mut InFlightBatches, producer: usize, epoch: i16, sequence: i32) -> SentBatch {
        let producer = ProducerId(i64::try_from(producer).expect("it is small"));
        let first = Sequence(sequence);
        let key = ProducerPartition { index: PartitionIndex(0), topic_hash: 0, producer };
        batches.arrived(key, Sequences { epoch: ProducerEpoch(epoch), first, last: first })
    }

    #[test]
    fn a_batch_follows_only_what_may_be_missing() {
        for (case, before, next, follows) in [
            ("the first", vec![], 7, false),
            ("behind a stored one", vec![(7, STORED)], 8, false),
            ("behind an unanswered one", vec![(7, None)], 8, true),
            ("behind refused ones", vec![(7, REFUSED), (8, REFUSED)], 9, true),
            ("behind an invalid one", vec![(7, INVALID)], 8, false),
            ("behind a refused and an invalid one", vec![(7, REFUSED), (8, INVALID)], 9, true),
            ("a retry", vec![(7, REFUSED), (8, REFUSED)], 7, false),
            ("a retry that gives up the first", vec![(7, REFUSED), (8, REFUSED)], 8, false),
            ("between two retries", vec![(7, REFUSED), (8, REFUSED), (7, STORED)], 9, true),
            ("a gap of the producer", vec![(7, REFUSED)], 9, false),
            ("across the wrap", vec![(i32::MAX, REFUSED)], 0, true),
        ] {
            let mut batches = InFlightBatches::default();
            for (sequence, answer) in before {
                let sent = send(&mut batches, 0, 0, sequence);
                if let Some(code) = answer {
                    batches.answered(sent, code);
                }
            }
            assert_eq!(send(&mut batches, 0, 0, next).follows, follows, "{case}");
            assert!(!send(&mut batches, 0, 1, next + 1).follows, "{case}, then a new epoch");
        }
    }

    #[test]
    fn the_latest_partitions_are_remembered() {
        let mut batches = InFlightBatches::default();
        for producer in 0..=3 * IN_FLIGHT_PARTITIONS_MAX {
            send(&mut batches, producer, 0, 0);
            assert!(batches.recent.len() + batches.older.len() <= 2 * IN_FLIGHT_PARTITIONS_MAX);
        }
        assert!(send(&mut batches, 2 * IN_FLIGHT_PARTITIONS_MAX, 0, 1).follows);
    }
}
