//! Decides which copies have records of a leader's log, and which of them a rebuild lists.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use corelane_core::base::{LeaderEpoch, Offset};
use corelane_core::compact::{CompactCollect, CompactSort};
use corelane_core::remote::segment::RemoteSegment;

type Segment = Arc<RemoteSegment>;

/// A log as its leader describes it.
pub struct LeaderView {
    pub log_start: Offset,
    pub local_start: Offset,
    /// The end of each epoch that a copy has. It is 0 if the log has no such epoch.
    pub(super) epoch_ends: BTreeMap<LeaderEpoch, Offset>,
}

/// The verdicts on copies that the store has, and the list lacks.
#[derive(Debug, Default)]
pub struct Choice {
    /// The copies to list, ascending.
    pub chosen: Vec<Segment>,
    /// They end below the log start.
    pub deleted: usize,
    /// The log has other records at their offsets, or none.
    pub diverged: usize,
    /// Other copies have their records.
    pub redundant: usize,
    /// Two copies, at least one of them chosen, and the last offset that both claim for the log.
    pub overlaps: Vec<(Segment, Segment, Offset)>,
}

impl LeaderView {
    /// The offsets at which `segment` has the log's records. After an unclean election, its later ones may be others.
    #[must_use]
    pub fn shared(&self, segment: &RemoteSegment) -> Range<Offset> {
        let ends = segment.epochs.iter().skip(1).map(|next| next.start_offset).chain([segment.end]);
        let shared_ends = segment.epochs.iter().zip(ends).filter_map(|(entry, end)| {
            let end = end.min(*self.epoch_ends.get(&entry.epoch)?);
            (end > entry.start_offset).then_some(end)
        });
        segment.start.max(self.log_start)..shared_ends.max().unwrap_or(segment.start)
    }

    /// The offsets before the local start that none of these copies has.
    #[must_use]
    pub fn gaps(&self, copies: &[Segment]) -> Vec<Range<Offset>> {
        gaps(self.log_start..self.local_start, copies.iter().map(|it| self.shared(it)).collect())
    }

    /// Chooses those of `found` that have records which the `listed` copies lack.
    #[must_use]
    pub fn choose(&self, listed: &[Segment], found: &[Segment]) -> Choice {
        let holes = gaps(self.log_start..Offset(i64::MAX), listed.iter().map(|it| self.shared(it)).collect());
        let mut choice = Choice::default();
        let mut chosen_to = self.log_start;
        for (shared, segment) in self.ordered(found) {
            let from = shared.start.max(chosen_to);
            let hole = holes.get(holes.partition_point(|hole| hole.end <= from));
            if segment.end <= self.log_start {
                choice.deleted += 1;
            } else if shared.is_empty() {
                choice.diverged += 1;
            } else if hole.is_some_and(|hole| hole.start.max(from) < shared.end) {
                chosen_to = shared.end;
                choice.chosen.push(segment);
            } else {
                choice.redundant += 1;
            }
        }
        let chosen: BTreeSet<_> = choice.chosen.iter().map(|it| it.id).collect_set();
        let mut all = self.ordered(&[listed, found].concat());
        all.retain(|(shared, _)| !shared.is_empty());
        for (index, (shared, first)) in all.iter().enumerate() {
            for (other, second) in all[index + 1..].iter().take_while(|(other, _)| other.start < shared.end) {
                if chosen.contains(&first.id) || chosen.contains(&second.id) {
                    choice.overlaps.push((Arc::clone(first), Arc::clone(second), shared.end.min(other.end).plus(-1)));
                }
            }
        }
        choice
    }

    /// Of copies that begin together, the one with the most records of the log and the fewest others comes first.
    fn ordered(&self, copies: &[Segment]) -> Vec<(Range<Offset>, Segment)> {
        let mut ordered = Vec::from_iter(copies.iter().map(|it| (self.shared(it), Arc::clone(it))));
        ordered.compact_sort_by_key(|(shared, segment)| (shared.start, Reverse(shared.end), segment.end));
        ordered
    }
}

/// The parts of `needed` outside all of `copied`.
fn gaps(needed: Range<Offset>, mut copied: Vec<Range<Offset>>) -> Vec<Range<Offset>> {
    copied.retain(|range| !range.is_empty() && range.start < needed.end);
    copied.compact_sort_by_key(|range| range.start);
    let mut gaps = Vec::new();
    let mut next = needed.start;
    for range in copied.into_iter().chain(std::iter::once(needed.end..needed.end)) {
        if next < range.start {
            gaps.push(next..range.start);
        }
        next = next.max(range.end);
    }
    gaps
}

#[cfg(test)]
mod tests {
    use corelane_core::base::{NodeId, Timestamp, Uuid};
    use corelane_core::log::epochs::EpochEntry;
    use corelane_core::remote::segment::SegmentState;
    use corelane_core::test_support::Random;

    use super::*;

    fn copy(id: u8, epochs: &[(i32, i64)], end: i64) -> Segment {
        let entry =
            |(epoch, start): &(i32, i64)| EpochEntry { epoch: LeaderEpoch(*epoch), start_offset: Offset(*start) };
        Arc::new(RemoteSegment {
            id: Uuid([id; 16]),
            start: Offset(epochs[0].1),
            end: Offset(end),
            max_timestamp: Timestamp(1),
            broker: NodeId(1),
            event_time: Timestamp(1),
            epochs: epochs.iter().map(entry).collect(),
            bytes: 100,
            custom_metadata: None,
            state: SegmentState::CopyFinished,
            has_no_aborts: true,
        })
    }

    #[test]
    fn only_copies_with_missing_records_of_the_log_are_chosen() {
        // An unclean election has ended epoch 0 at offset 35, and has left epoch 1 aside.
        let epoch_ends = [(0, 35), (1, 0), (2, 70)].map(|(epoch, end)| (LeaderEpoch(epoch), Offset(end))).into();
        let view = LeaderView { log_start: Offset(15), local_start: Offset(60), epoch_ends };
        let listed = [copy(0, &[(0, 20)], 30)];
        let found = [
            copy(1, &[(0, 0)], 10),
            copy(2, &[(0, 10)], 20),
            copy(3, &[(0, 20)], 30),
            copy(4, &[(0, 30), (1, 38)], 40),
            copy(5, &[(1, 40)], 50),
            copy(6, &[(0, 33), (2, 35)], 55),
        ];
        let choice = view.choose(&listed, &found);
        assert_eq!(Vec::from_iter(choice.chosen.iter().map(|it| it.id.0[0])), [2, 4, 6]);
        assert_eq!([choice.deleted, choice.diverged, choice.redundant], [1, 1, 1]);
        assert_eq!(choice.overlaps, [(Arc::clone(&found[3]), Arc::clone(&found[5]), Offset(34))]);
        assert_eq!(view.gaps(&[&listed[..], &choice.chosen[..]].concat()).pop(), Some(Offset(55)..Offset(60)));
    }

    #[test]
    fn the_gaps_are_the_needed_offsets_without_a_copy() {
        for seed in 0..500 {
            let mut random = Random::new(seed);
            let mut range = || Offset(random.below(30) as i64)..Offset(random.below(30) as i64);
            let needed = range();
            let copied = Vec::from_iter((0..seed % 6).map(|_| range()));
            let found = gaps(needed.clone(), copied.clone());
            for offset in (0..30).map(Offset) {
                let is_gap = needed.contains(&offset) && !copied.iter().any(|range| range.contains(&offset));
                assert_eq!(found.iter().any(|gap| gap.contains(&offset)), is_gap, "{seed}");
            }
        }
    }
}
