//! The in-flight offsets of a share partition, as runs of offsets with the same state.

use std::ops::Range;

use super::Holder;
use crate::base::{Monotonic, Offset};
use crate::share::dead_letter::Cause;

/// The state of an offset that no member holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    Available,
    Acknowledged,
    /// It waits for the dead-letter topic.
    Archiving(Cause),
    Archived,
}

impl Outcome {
    pub(super) fn is_final(self) -> bool {
        matches!(self, Self::Acknowledged | Self::Archived)
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Lock {
    pub(super) holder: Holder,
    pub(super) expires_at: Monotonic,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum State {
    Unlocked(Outcome),
    Acquired(Lock),
    /// An acknowledgement is being stored. The lock holds again if that fails.
    Settling(Lock, Outcome),
}

/// How far the last change of an offset is on its way to the coordinator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Storage {
    Due,
    Writing,
    Stored,
}

/// Everything that is known of one offset.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Delivery {
    pub(super) state: State,
    pub(super) count: i16,
    /// The length of the range in which it was first delivered. Suspects of poison go out in fractions of that.
    pub(super) first_length: i64,
    pub(super) storage: Storage,
}

impl Delivery {
    pub(super) const NEW: Self =
        Self { state: State::Unlocked(Outcome::Available), count: 0, first_length: 0, storage: Storage::Stored };

    pub(super) fn is_available(&self) -> bool {
        matches!(self.state, State::Unlocked(Outcome::Available))
    }

    pub(super) fn is_final(&self) -> bool {
        matches!(self.state, State::Unlocked(outcome) if outcome.is_final())
    }

    /// Changes the state at once. The next write stores it.
    pub(super) fn unlock(&mut self, outcome: Outcome) {
        (self.state, self.storage) = (State::Unlocked(outcome), Storage::Due);
    }
}

#[derive(Clone, Debug)]
pub(super) struct Run {
    pub(super) offsets: Range<Offset>,
    pub(super) delivery: Delivery,
}

pub(super) fn length(offsets: &Range<Offset>) -> i64 {
    offsets.end.0.saturating_sub(offsets.start.0)
}

pub(super) fn overlap(a: &Range<Offset>, b: &Range<Offset>) -> Range<Offset> {
    a.start.max(b.start)..a.end.min(b.end)
}

/// Runs without a hole between them. There are about two for each member, so a change passes over all of them.
#[derive(Debug)]
pub(super) struct Window {
    start: Offset,
    runs: Vec<Run>,
}

impl Window {
    pub(super) fn new(start: Offset) -> Self {
        Self { start, runs: Vec::new() }
    }

    /// All offsets below this one are final.
    pub(super) fn start(&self) -> Offset {
        self.start
    }

    /// No offset from this one on was delivered.
    pub(super) fn end(&self) -> Offset {
        self.runs.last().map_or(self.start, |run| run.offsets.end)
    }

    pub(super) fn runs(&self) -> &[Run] {
        &self.runs
    }

    /// The parts of the runs that lie within `offsets`.
    pub(super) fn within(&self, offsets: Range<Offset>) -> impl Iterator<Item = (Range<Offset>, &Delivery)> {
        let before = self.runs.partition_point(|run| run.offsets.end <= offsets.start);
        let parts = self.runs.iter().skip(before).map(move |run| (overlap(&run.offsets, &offsets), &run.delivery));
        parts.take_while(|(part, _)| !part.is_empty())
    }

    /// Adds the offsets up to `end` that the window lacks.
    pub(super) fn extend(&mut self, end: Offset, delivery: Delivery) {
        let offsets = self.end()..end;
        match self.runs.last_mut() {
            _ if offsets.is_empty() => {}
            Some(last) if last.delivery == delivery => last.offsets.end = end,
            _ => self.runs.push(Run { offsets, delivery }),
        }
    }

    pub(super) fn change_all(&mut self, mut change: impl FnMut(&Range<Offset>, &mut Delivery)) {
        self.runs.iter_mut().for_each(|run| change(&run.offsets, &mut run.delivery));
        self.join_and_advance();
    }

    /// Changes the offsets of `parts`, which ascend and do not overlap. Offsets outside the window are ignored.
    pub(super) fn change<T>(
        &mut self,
        parts: impl IntoIterator<Item = (Range<Offset>, T)>,
        mut change: impl FnMut(&mut Delivery, &T),
    ) {
        let mut parts = parts.into_iter().peekable();
        let end = self.end();
        let rebuilt = Vec::with_capacity(self.runs.len() + 2);
        for run in std::mem::replace(&mut self.runs, rebuilt) {
            while let Some((part, argument)) = parts.peek().filter(|(part, _)| part.start < run.offsets.end) {
                let common = overlap(part, &run.offsets);
                if !common.is_empty() {
                    self.extend(common.start, run.delivery.clone());
                    let mut changed = run.delivery.clone();
                    change(&mut changed, argument);
                    self.extend(common.end, changed);
                }
                if part.end > run.offsets.end {
                    break;
                }
                parts.next();
            }
            self.extend(run.offsets.end, run.delivery);
        }
        assert_eq!(self.end(), end, "a change neither adds nor drops offsets");
        self.join_and_advance();
    }

    /// Joins equal neighbours, and moves the start past final offsets.
    pub(super) fn join_and_advance(&mut self) {
        self.runs.iter_mut().filter(|run| run.delivery.is_final()).for_each(|run| run.delivery.first_length = 0);
        self.runs.dedup_by(|next, run| {
            let is_same = next.delivery == run.delivery;
            if is_same {
                run.offsets.end = next.offsets.end;
            }
            is_same
        });
        let done = self.runs.iter().take_while(|run| run.delivery.is_final()).count();
        if let Some(last) = self.runs.drain(..done).next_back() {
            assert!(last.offsets.end > self.start, "the start never moves back");
            self.start = last.offsets.end;
        }
        self.assert_invariants();
    }

    /// These hold for any input, because [`extend`](Self::extend) alone adds offsets.
    fn assert_invariants(&self) {
        let mut next = self.start;
        for Run { offsets, delivery } in &self.runs {
            assert!(offsets.start == next && !offsets.is_empty(), "runs have neither holes nor overlaps");
            next = offsets.end;
            let is_locked = !matches!(delivery.state, State::Unlocked(_));
            assert!(delivery.count >= i16::from(is_locked), "a lock counts as a delivery");
            let is_settling = matches!(delivery.state, State::Settling(..));
            assert!(!is_settling || delivery.storage != Storage::Stored, "a stored acknowledgement has taken effect");
        }
    }
}
