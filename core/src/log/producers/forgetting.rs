//! When a partition forgets a producer: never while it may retry, and never while it has a transaction open.
//!
//! Clients choose their timestamps, so silence is measured by the broker: in *rounds*, which lie at least
//! [`PRODUCER_ROUND_MS`] apart. Rounds are not stored. After a start, each producer counts as if it had just written.
//!
//! A recovery or a follower that catches up may read the producers of a week within one round. Only the timestamps
//! tell how old such a [`History`] is.

use std::collections::{BTreeMap, VecDeque};

use super::{ProducerEntry, ProducerStates};
use crate::base::{Offset, ProducerId, Timestamp};
use crate::compact::CompactSort;
use crate::limits::{PRODUCER_EXPIRY_ROUNDS, PRODUCER_RETRY_ROUNDS, PRODUCER_ROUND_MS, PRODUCERS_PER_STEP_MAX};
use crate::record::BatchHeader;

/// A round in progress. It visits the producers in steps, and batches may be appended between two of them.
#[derive(Debug)]
pub struct ProducerRound {
    from: ProducerId,
    producers_kept: usize,
    /// Set if this round applies `producer.id.expiration.ms`.
    expiry: Option<Expiry>,
    phase: Phase,
}

#[derive(Clone, Copy, Debug)]
struct Expiry {
    /// A producer expires if its last timestamp is at most this.
    timestamp: Timestamp,
    /// It must also have been silent for so many whole rounds.
    rounds: u32,
}

#[derive(Debug)]
enum Phase {
    /// Counts the producers that may be forgotten, by the rounds of their silence.
    Counting(BTreeMap<u32, usize>),
    Forgetting(Cutoff),
}

/// The producers that have been silent for more than `rounds` go, and `ties` of those with just as many.
#[derive(Clone, Copy, Debug)]
struct Cutoff {
    rounds: u32,
    ties: usize,
}

impl Cutoff {
    const NONE: Self = Self { rounds: u32::MAX, ties: 0 };

    fn new(counts: &BTreeMap<u32, usize>, mut surplus: usize) -> Self {
        let mut cutoff = Self::NONE;
        for (rounds, count) in counts.iter().rev() {
            if surplus > 0 {
                cutoff = Self { rounds: *rounds, ties: surplus };
                surplus = surplus.saturating_sub(*count);
            }
        }
        cutoff
    }

    fn takes(&mut self, silent: u32) -> bool {
        let is_tie = silent == self.rounds && self.ties > 0;
        self.ties -= usize::from(is_tie);
        is_tie || silent > self.rounds
    }
}

/// Batches that were written long before they are replayed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct History {
    end: Offset,
    wall: Timestamp,
    /// The last places at which the largest timestamp had risen by the time of a round. A leap counts once.
    steps: VecDeque<(Timestamp, Offset)>,
    /// The producers that the last search left.
    left: usize,
}

impl ProducerEntry {
    /// The whole rounds since its last write. `None` while it has a transaction open.
    fn silent_rounds(&self, round: u32) -> Option<u32> {
        self.transaction_start.is_none().then(|| round.saturating_sub(self.round).saturating_sub(1))
    }
}

impl ProducerStates {
    /// Begins a round, which forgets the longest silent producers beyond `producers_kept`, and those that have expired.
    /// `None` if it has nothing to do.
    pub fn begin_round(&mut self, producers_kept: usize, wall: Timestamp, expiration_ms: i64) -> Option<ProducerRound> {
        self.round = self.round.saturating_add(1);
        let rounds = u32::try_from(expiration_ms.unsigned_abs().div_ceil(PRODUCER_ROUND_MS)).unwrap_or(u32::MAX);
        let expiry = (self.round.is_multiple_of(PRODUCER_EXPIRY_ROUNDS) && !self.is_empty()).then(|| Expiry {
            timestamp: Timestamp(wall.0.saturating_sub(expiration_ms)),
            rounds: rounds.min(PRODUCER_RETRY_ROUNDS),
        });
        let phase = if self.len() > producers_kept {
            Phase::Counting(BTreeMap::new())
        } else {
            expiry?;
            Phase::Forgetting(Cutoff::NONE)
        };
        Some(ProducerRound { from: ProducerId(i64::MIN), producers_kept, expiry, phase })
    }

    /// Visits a few producers, and returns the rest of the round.
    pub fn continue_round(&mut self, mut round: ProducerRound) -> Option<ProducerRound> {
        let mut rest = self.entries.range(round.from..);
        let mut forgotten = Vec::new();
        for (id, entry) in rest.by_ref().take(PRODUCERS_PER_STEP_MAX) {
            let Some(silent) = entry.silent_rounds(self.round) else { continue };
            let has_expired = |expiry: Expiry| silent >= expiry.rounds && entry.last_timestamp <= expiry.timestamp;
            match &mut round.phase {
                Phase::Counting(counts) if silent >= PRODUCER_RETRY_ROUNDS => *counts.entry(silent).or_default() += 1,
                Phase::Counting(_) => {}
                Phase::Forgetting(cutoff) => {
                    forgotten.extend((cutoff.takes(silent) || round.expiry.is_some_and(has_expired)).then_some(*id));
                }
            }
        }
        let next = rest.next().map(|(id, _)| *id);
        for id in &forgotten {
            self.entries.remove(id);
        }
        if let Some(from) = next {
            return Some(ProducerRound { from, ..round });
        }
        let Phase::Counting(counts) = &round.phase else { return None };
        let cutoff = Cutoff::new(counts, self.len().saturating_sub(round.producers_kept));
        let has_work = cutoff.ties > 0 || round.expiry.is_some();
        has_work.then_some(ProducerRound { from: ProducerId(i64::MIN), phase: Phase::Forgetting(cutoff), ..round })
    }

    /// The batches below `end` that are [replayed](Self::replay) from now on may be of any age.
    pub fn expect_history(&mut self, end: Offset, wall: Timestamp) {
        let history = self.history.get_or_insert_default();
        history.end = end;
        history.wall = wall;
    }

    /// Further batches are replayed as soon as they are written.
    pub fn end_history(&mut self) {
        self.history = None;
    }

    /// Forgets the producers beyond the limit after whose last batch the log's time has passed through all the rounds
    /// of a retry.
    pub(super) fn forget_in_history(&mut self, stored: &BatchHeader) {
        let limit = self.limit();
        let Some(history) = self.history.as_mut().filter(|history| stored.last_offset() < history.end) else { return };
        let time = stored.max_timestamp().min(history.wall);
        let round_ms = PRODUCER_ROUND_MS.cast_signed();
        if history.steps.back().is_some_and(|(last, _)| time.0.saturating_sub(last.0) < round_ms) {
            return;
        }
        history.steps.push_back((time, stored.base_offset()));
        if history.steps.len() <= PRODUCER_RETRY_ROUNDS as usize {
            return;
        }
        let Some((time, offset)) = history.steps.pop_front() else { return };
        // A search visits all producers, so many new ones lie between two searches.
        let count = self.entries.len();
        if count <= limit.max(history.left + history.left / 8) {
            return;
        }
        // The offset of a marker is not remembered, but its timestamp is a broker's.
        let is_old = |entry: &ProducerEntry| {
            entry.transaction_start.is_none() && entry.last_data_offset() < Some(offset) && entry.last_timestamp <= time
        };
        let old = self.entries.iter().filter(|(_, entry)| is_old(entry));
        let mut old: Vec<_> = old.map(|(id, entry)| (entry.last_timestamp, *id)).collect();
        old.compact_sort();
        for (_, id) in old.iter().take(count - limit) {
            self.entries.remove(id);
        }
        history.left = self.entries.len();
    }
}

#[cfg(test)]
mod tests {
    use super::super::ProducerVerdict;
    use super::super::tests::{AT, batch, batch_with, offer};
    use super::*;
    use crate::base::LeaderEpoch;
    use crate::limits::PARTITION_PRODUCERS_MAX;
    use crate::record::{BatchBuilder, BatchOptions};
    use crate::test_support::{Random, with_producer};

    const MINUTE_MS: i64 = 60_000;
    const DAY_MS: i64 = 24 * 60 * MINUTE_MS;

    fn run_round(states: &mut ProducerStates, kept: usize, wall: Timestamp, expiration_ms: i64) {
        let mut round = states.begin_round(kept, wall, expiration_ms);
        while let Some(rest) = round {
            round = states.continue_round(rest);
        }
    }

    #[test]
    fn only_the_longest_silent_go_and_none_of_the_last_fifteen_minutes() {
        for seed in 0..5 {
            let mut random = Random::new(seed);
            let kept = random.below(4 * PRODUCERS_PER_STEP_MAX);
            let mut states = ProducerStates::new();
            let mut written = BTreeMap::new();
            offer(&mut states, &batch_with(0, 0, 0, 1, true), 0);
            for minute in 0..60 {
                for _ in 0..random.below(80) {
                    let id = ProducerId(i64::try_from(1 + random.below(2_000)).unwrap());
                    states.append(batch(id.0, 0, 0, 1).header(), Offset(0), AT);
                    written.insert(id, minute);
                }
                let before = states.len();
                run_round(&mut states, kept, AT, DAY_MS);
                let gone = written.extract_if(.., |id, _| !states.entries.contains_key(id));
                let newest_gone = gone.map(|(_, minute)| minute).max();
                let oldest_left = written.values().copied().min();
                assert!(newest_gone.is_none_or(|at| minute - at >= 15), "seed {seed}");
                assert!(newest_gone <= oldest_left.or(newest_gone), "seed {seed}");
                assert!(states.len() >= kept.min(before), "seed {seed}");
                assert!(states.len() <= kept || oldest_left.is_none_or(|at| minute - at < 15), "seed {seed}");
                assert!(states.entries.contains_key(&ProducerId(0)), "it has a transaction open");
            }
            assert!(written.len() < 1_200, "seed {seed} forgets nothing");
        }
    }

    #[test]
    fn an_old_timestamp_expires_a_producer_only_once_it_is_silent() {
        for (age_ms, expiration_ms, last_round) in
            [(DAY_MS, DAY_MS, Some(20)), (DAY_MS - 1, DAY_MS, None), (DAY_MS, MINUTE_MS, Some(10))]
        {
            let mut states = ProducerStates::new();
            offer(&mut states, &batch(1, 0, 0, 1), 0);
            offer(&mut states, &batch_with(2, 0, 0, 1, true), 1);
            let forgets = |_: &u32| {
                run_round(&mut states, PARTITION_PRODUCERS_MAX, AT + age_ms, expiration_ms);
                !states.entries.contains_key(&ProducerId(1))
            };
            assert_eq!((1..40).find(forgets), last_round);
            assert!(states.entries.contains_key(&ProducerId(2)));
        }
    }

    #[test]
    fn a_producer_that_writes_during_a_round_stays() {
        let mut states = ProducerStates::new();
        offer(&mut states, &batch(1, 0, 0, 1), 0);
        (0..PRODUCER_RETRY_ROUNDS).for_each(|_| run_round(&mut states, 0, AT, DAY_MS));
        let counting = states.begin_round(0, AT, DAY_MS).unwrap();
        let forgetting = states.continue_round(counting).unwrap();
        offer(&mut states, &batch(1, 0, 1, 1), 1);
        assert!(states.continue_round(forgetting).is_none());
        assert_eq!(states.len(), 1);
    }

    #[test]
    fn a_replay_forgets_only_what_the_time_of_a_history_has_left_behind() {
        const PRODUCERS: i64 = 3 * PARTITION_PRODUCERS_MAX as i64;
        const NOW: i64 = 100 * DAY_MS;
        /// The timestamp of a producer's batch.
        type Time = fn(i64) -> i64;
        let each_second: Time = |id| NOW - 1_000 * (PRODUCERS - id);
        let cases: [(&str, i64, Time, bool); 5] = [
            ("eight hours", PRODUCERS, each_second, true),
            ("the same timestamps on a follower in sync", 0, each_second, false),
            ("one old timestamp for all", PRODUCERS, |_| 0, false),
            ("old timestamps among current ones", PRODUCERS, |id| if id % 2 == 0 { id * 1_000 } else { NOW }, false),
            ("timestamps of the future", PRODUCERS, |id| NOW + id * 1_000, false),
        ];
        for (case, history_end, time, forgets) in cases {
            let stored = |id| {
                let mut builder = BatchBuilder::new(with_producer(BatchOptions::default(), id, 0, 0));
                builder.append(Timestamp(time(id)), None, None, &[]);
                *builder.build().unwrap().stamped(Offset(id), LeaderEpoch(0)).header()
            };
            let mut states = ProducerStates::new();
            states.expect_history(Offset(history_end), Timestamp(NOW));
            (0..PRODUCERS).for_each(|id| assert_eq!(states.replay(&stored(id), None), None));
            let kept = if forgets { PARTITION_PRODUCERS_MAX } else { 3 * PARTITION_PRODUCERS_MAX };
            assert!((kept..kept + kept / 7).contains(&states.len()), "{case}: {}", states.len());
            let oldest_kept = stored(PRODUCERS - i64::try_from(kept).unwrap());
            assert!(matches!(states.check(&oldest_kept), ProducerVerdict::Duplicate { .. }), "{case}");
        }
    }
}
