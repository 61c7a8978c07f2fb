//! Sums over the runs of a window. They follow each change, so that no request passes over all runs.

use std::ops::Range;

use super::delivery::{Delivery, State, Storage};
use super::window::length;
use crate::base::{Monotonic, Offset};

/// A run enters or leaves the window.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Step {
    Add,
    Remove,
}

impl Step {
    fn apply(self, sum: &mut u64, amount: u64) {
        *sum = if self == Self::Add { *sum + amount } else { *sum - amount };
    }
}

/// The place of the runs of one kind.
#[derive(Debug, Default)]
pub(super) struct Span {
    runs: u64,
    offsets: Range<Offset>,
}

impl Span {
    /// Offsets that cover all these runs, and maybe more. Empty if there are none.
    pub(super) fn offsets(&self) -> Range<Offset> {
        self.offsets.clone()
    }

    fn note(&mut self, step: Step, run: &Range<Offset>) {
        step.apply(&mut self.runs, 1);
        self.offsets = match (step, self.runs) {
            (_, 0) => Range::default(),
            (Step::Add, 1) => run.clone(),
            _ => self.offsets.start.min(run.start)..self.offsets.end.max(run.end),
        };
    }
}

#[derive(Debug, Default)]
pub(super) struct Summary {
    pub(super) available: Span,
    pub(super) dead_letters: Span,
    pub(super) due: Span,
    pub(super) writing: Span,
    /// Offsets that members hold and have not acknowledged.
    pub(super) acquired: u64,
    /// No lock of those ends before this time.
    pub(super) expiry: Option<Monotonic>,
    /// Offsets that a write would store as final.
    pub(super) complete: u64,
    /// The most runs that acknowledgements can leave.
    pub(super) weight: u64,
}

impl Summary {
    pub(super) fn note(&mut self, step: Step, run: &Range<Offset>, delivery: &Delivery) {
        let kinds = [
            (&mut self.available, delivery.is_available()),
            (&mut self.dead_letters, delivery.dead_letter().is_some()),
            (&mut self.due, delivery.storage == Storage::Due),
            (&mut self.writing, delivery.storage == Storage::Writing),
        ];
        kinds.into_iter().filter(|(_, is_of_kind)| *is_of_kind).for_each(|(span, _)| span.note(step, run));
        let offsets = length(run).unsigned_abs();
        if let State::Acquired(lock) = delivery.state() {
            step.apply(&mut self.acquired, offsets);
            self.expiry = (self.acquired > 0).then(|| self.expiry.unwrap_or(lock.expires_at).min(lock.expires_at));
        }
        if delivery.to_store().0.is_final() {
            step.apply(&mut self.complete, offsets);
        }
        step.apply(&mut self.weight, if matches!(delivery.state(), State::Unlocked(_)) { 1 } else { offsets });
    }
}
