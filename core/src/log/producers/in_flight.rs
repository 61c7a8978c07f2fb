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
//!
//! Once a connection has lacked the room to note a batch, any batch without an entry may follow a refused one.

use std::collections::hash_map::Entry;

use crate::base::{Monotonic, PartitionIndex, ProducerEpoch, ProducerId, Sequence};
use crate::id_map::IdMap;
use crate::limits::{IN_FLIGHT_FULL_MS, IN_FLIGHT_IDLE_ENTRIES_MAX, IN_FLIGHT_PARTITIONS_MAX};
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
    entries: IdMap<ProducerPartition, Sequences>,
    /// A batch that was not noted, or whose entry was cleared, may have been refused.
    has_overflowed: bool,
    /// The first overflow since the entries were last cleared. A batch that was retried at another broker leaves an
    /// entry behind, so they need not go by themselves.
    full_since: Option<Monotonic>,
}

impl InFlightBatches {
    /// Makes room for the batches of a request at once.
    pub fn reserve(&mut self, batches: usize) {
        if self.entries.is_empty() {
            self.entries.reserve(batches.min(IN_FLIGHT_PARTITIONS_MAX));
        }
    }

    /// Notes a batch. Batches must be noted in the order of their arrival.
    pub fn arrived(&mut self, key: ProducerPartition, sequences: Sequences, now: Monotonic) -> SentBatch {
        let is_unnoted = self.entries.len() >= IN_FLIGHT_PARTITIONS_MAX && !self.entries.contains_key(&key);
        if is_unnoted {
            self.has_overflowed = true;
            if now >= self.full_since.get_or_insert(now).plus_ms(IN_FLIGHT_FULL_MS) {
                self.entries.clear();
                self.full_since = None;
            }
        }
        let may_follow = self.has_overflowed && sequences.first != Sequence(0);
        if is_unnoted {
            return SentBatch { key, sequences, follows: may_follow };
        }
        let open = match self.entries.entry(key) {
            Entry::Occupied(open) if open.get().epoch == sequences.epoch => open.into_mut(),
            other => {
                other.insert_entry(sequences);
                return SentBatch { key, sequences, follows: may_follow };
            }
        };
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
        if self.entries.get(&key).is_some_and(|open| open.epoch == sequences.epoch && open.last == sequences.last) {
            self.entries.remove(&key);
            if self.entries.is_empty() && self.entries.capacity() > IN_FLIGHT_IDLE_ENTRIES_MAX {
                self.entries = IdMap::default();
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
        send_at(batches, producer, epoch, sequence, Monotonic(0))
    }

    fn send_at(batches: &mut InFlightBatches, producer: usize, epoch: i16, sequence: i32, now: Monotonic) -> SentBatch {
        let producer = ProducerId(i64::try_from(producer).expect("it is small"));
        let first = Sequence(sequence);
        let key = ProducerPartition { index: PartitionIndex(0), topic_hash: 0, producer };
        batches.arrived(key, Sequences { epoch: ProducerEpoch(epoch), first, last: first }, now)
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
    fn no_refusal_is_overlooked_beyond_the_limit() {
        let mut batches = InFlightBatches::default();
        let producers = 0..3 * IN_FLIGHT_PARTITIONS_MAX;
        for sequence in [0, 1] {
            for producer in producers.clone() {
                assert_eq!(send(&mut batches, producer, 0, sequence).follows, sequence == 1);
            }
        }
        assert_eq!(batches.entries.len(), IN_FLIGHT_PARTITIONS_MAX);
        assert!(producers.into_iter().all(|producer| !send(&mut batches, producer, 0, 0).follows));
    }

    #[test]
    fn a_retry_gets_through_although_the_entries_of_others_never_go() {
        let mut batches = InFlightBatches::default();
        for producer in 1..=IN_FLIGHT_PARTITIONS_MAX {
            send(&mut batches, producer, 0, 0);
        }
        let times = [0, IN_FLIGHT_FULL_MS - 1, IN_FLIGHT_FULL_MS, IN_FLIGHT_FULL_MS, IN_FLIGHT_FULL_MS];
        let marks = times.map(|ms| send_at(&mut batches, 0, 0, 7, Monotonic(0).plus_ms(ms)).follows);
        assert_eq!(marks, [true, true, true, true, false]);
    }
}
