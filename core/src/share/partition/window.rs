//! The in-flight offsets of a share partition, as runs of offsets with the same state.

use std::ops::Range;

use super::delivery::Delivery;
use super::summary::{Step, Summary};
use crate::base::Offset;

/// The unused capacity that a list of runs keeps in any case, so that ordinary changes allocate nothing.
const SPARE_RUNS: usize = 8;

/// It begins at the end of the run before it.
#[derive(Debug)]
struct Run {
    end: Offset,
    delivery: Delivery,
}

const _: () = assert!(size_of::<Run>() <= 24, "SHARE_SHARD_RANGES_MAX counts on this");

pub(super) fn length(offsets: &Range<Offset>) -> i64 {
    offsets.end.0.saturating_sub(offsets.start.0)
}

pub(super) fn overlap(a: &Range<Offset>, b: &Range<Offset>) -> Range<Offset> {
    a.start.max(b.start)..a.end.min(b.end)
}

/// Extends runs that begin at `start` to `end`, unless they reach that far.
fn push(runs: &mut Vec<Run>, start: Offset, end: Offset, mut delivery: Delivery) {
    if end <= runs.last().map_or(start, |last| last.end) {
        return;
    }
    delivery.assert_invariants();
    if delivery.is_final() {
        delivery.first_length = 0;
    }
    match runs.last_mut() {
        Some(last) if last.delivery == delivery => last.end = end,
        _ => runs.push(Run { end, delivery }),
    }
}

/// Runs without a hole between them. Neighbours differ, and the first is not final.
#[derive(Debug)]
pub(super) struct Window {
    start: Offset,
    runs: Vec<Run>,
    /// The new runs during a change.
    rebuilt: Vec<Run>,
    summary: Summary,
}

impl Window {
    pub(super) fn new(start: Offset) -> Self {
        Self { start, runs: Vec::new(), rebuilt: Vec::new(), summary: Summary::default() }
    }

    /// All offsets below this one are final.
    pub(super) fn start(&self) -> Offset {
        self.start
    }

    /// No offset from this one on was delivered.
    pub(super) fn end(&self) -> Offset {
        self.start_of(self.runs.len())
    }

    pub(super) fn offsets(&self) -> Range<Offset> {
        self.start..self.end()
    }

    pub(super) fn run_count(&self) -> usize {
        self.runs.len()
    }

    pub(super) fn summary(&self) -> &Summary {
        &self.summary
    }

    fn start_of(&self, index: usize) -> Offset {
        index.checked_sub(1).and_then(|before| self.runs.get(before)).map_or(self.start, |before| before.end)
    }

    /// The parts of the runs that lie within `offsets`.
    pub(super) fn within(&self, offsets: Range<Offset>) -> impl Iterator<Item = (Range<Offset>, &Delivery)> {
        let first = self.runs.partition_point(|run| run.end <= offsets.start);
        let mut start = self.start.max(offsets.start);
        self.runs.iter().skip(first).map_while(move |run| {
            let part = std::mem::replace(&mut start, run.end)..run.end.min(offsets.end);
            (!part.is_empty()).then_some((part, &run.delivery))
        })
    }

    pub(super) fn available(&self) -> impl Iterator<Item = Range<Offset>> {
        self.within(self.summary.available.offsets()).filter(|(_, it)| it.is_available()).map(|(offsets, _)| offsets)
    }

    /// Adds the offsets up to `end` that the window lacks.
    pub(super) fn extend(&mut self, end: Offset, delivery: Delivery) {
        let last = self.runs.len().saturating_sub(1);
        self.note(Step::Remove, last..self.runs.len());
        push(&mut self.runs, self.start, end, delivery);
        self.note(Step::Add, last..self.runs.len());
        self.advance();
    }

    pub(super) fn change_within(&mut self, offsets: Range<Offset>, mut change: impl FnMut(&mut Delivery)) {
        self.change((!offsets.is_empty()).then_some((offsets, ())), |delivery, ()| change(delivery));
    }

    /// Changes the offsets of `parts`, which ascend and do not overlap. Offsets outside the window are ignored. Only
    /// the runs from the first part to the last are rebuilt, with a neighbour on each side that they may join.
    pub(super) fn change<T>(
        &mut self,
        parts: impl IntoIterator<Item = (Range<Offset>, T)>,
        mut change: impl FnMut(&mut Delivery, &T),
    ) {
        let mut parts = parts.into_iter().peekable();
        let Some((part, _)) = parts.peek() else { return };
        let first = self.runs.partition_point(|run| run.end < part.start);
        let start = self.start_of(first);
        let (mut replaced, mut offsets) = (first..first, start..start);
        for run in self.runs.iter().skip(first) {
            let is_neighbour = parts.peek().is_none();
            (replaced.end, offsets) = (replaced.end + 1, offsets.end..run.end);
            while let Some((part, argument)) = parts.peek().filter(|(part, _)| part.start < run.end) {
                let common = overlap(part, &offsets);
                if !common.is_empty() {
                    push(&mut self.rebuilt, start, common.start, run.delivery.clone());
                    let mut changed = run.delivery.clone();
                    change(&mut changed, argument);
                    push(&mut self.rebuilt, start, common.end, changed);
                }
                if part.end > run.end {
                    break;
                }
                parts.next();
            }
            push(&mut self.rebuilt, start, run.end, run.delivery.clone());
            if is_neighbour {
                break;
            }
        }
        self.replace(replaced);
    }

    /// Puts the rebuilt runs in the place of these.
    fn replace(&mut self, old: Range<usize>) {
        let (new, end) = (old.start..old.start + self.rebuilt.len(), self.start_of(old.end));
        self.note(Step::Remove, old.clone());
        self.runs.splice(old, self.rebuilt.drain(..));
        assert_eq!(self.start_of(new.end), end, "a change neither adds nor drops offsets");
        self.note(Step::Add, new);
        self.advance();
        self.rebuilt.shrink_to(SPARE_RUNS);
        if self.runs.capacity() > self.runs.len() * 3 / 2 + 2 * SPARE_RUNS {
            self.runs.shrink_to(self.runs.len() * 5 / 4 + SPARE_RUNS);
        }
    }

    /// Moves the start past final offsets.
    fn advance(&mut self) {
        let done = self.runs.iter().take_while(|run| run.delivery.is_final()).count();
        self.note(Step::Remove, 0..done);
        self.start = self.start_of(done);
        self.runs.drain(..done);
    }

    fn note(&mut self, step: Step, indexes: Range<usize>) {
        let mut start = self.start_of(indexes.start);
        for run in self.runs.get(indexes).expect("the window has these runs") {
            self.summary.note(step, &(std::mem::replace(&mut start, run.end)..run.end), &run.delivery);
        }
    }
}
