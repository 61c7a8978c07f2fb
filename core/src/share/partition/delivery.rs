//! The state of one offset of a share partition, in 16 bytes.

use std::rc::Rc;

use super::Holder;
use crate::base::Monotonic;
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

/// The offsets of one acquisition or renewal share it.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Lock {
    pub(super) holder: Holder,
    pub(super) expires_at: Monotonic,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum State<'a> {
    Unlocked(Outcome),
    Acquired(&'a Lock),
    /// An acknowledgement is being stored. The lock holds again if that fails.
    Settling(&'a Lock, Outcome),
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
    // These two are the `State`. An enum would take 16 bytes by itself.
    lock: Option<Rc<Lock>>,
    outcome: Option<Outcome>,
    pub(super) count: i16,
    /// The length of the range in which it was first delivered. Suspects of poison go out in fractions of that.
    pub(super) first_length: u16,
    pub(super) storage: Storage,
}

impl Delivery {
    pub(super) const NEW: Self = Self::stored(Outcome::Available, 0, 0);

    pub(super) const fn stored(outcome: Outcome, count: i16, first_length: u16) -> Self {
        Self { lock: None, outcome: Some(outcome), count, first_length, storage: Storage::Stored }
    }

    pub(super) fn state(&self) -> State<'_> {
        match (&self.lock, self.outcome) {
            (None, outcome) => State::Unlocked(outcome.expect("an offset without a lock has an outcome")),
            (Some(lock), None) => State::Acquired(lock),
            (Some(lock), Some(outcome)) => State::Settling(lock, outcome),
        }
    }

    pub(super) fn is_available(&self) -> bool {
        matches!(self.state(), State::Unlocked(Outcome::Available))
    }

    pub(super) fn is_final(&self) -> bool {
        matches!(self.state(), State::Unlocked(outcome) if outcome.is_final())
    }

    /// The state that a new leader should find. An acquisition is not stored, and neither is its count.
    pub(super) fn to_store(&self) -> (Outcome, i16) {
        match self.state() {
            State::Unlocked(outcome) | State::Settling(_, outcome) => (outcome, self.count),
            State::Acquired(_) => (Outcome::Available, self.count - 1),
        }
    }

    /// Why it is due for the dead-letter topic, if it is.
    pub(super) fn dead_letter(&self) -> Option<Cause> {
        match self.state() {
            State::Unlocked(Outcome::Archiving(cause)) if self.storage == Storage::Stored => Some(cause),
            _ => None,
        }
    }

    pub(super) fn acquire(&mut self, lock: &Rc<Lock>, count: i16) {
        (self.lock, self.outcome, self.count) = (Some(Rc::clone(lock)), None, count);
    }

    /// Undoes [`acquire`](Self::acquire).
    pub(super) fn give_back(&mut self) {
        (self.lock, self.outcome, self.count) = (None, Some(Outcome::Available), self.count - 1);
    }

    /// Moves the end of its lock. `previous` is the lock that the last call has made, which is shared if it fits.
    pub(super) fn set_expiry(&mut self, expires_at: Monotonic, previous: &mut Option<Rc<Lock>>) {
        let Some(lock) = &mut self.lock else { return };
        previous.take_if(|previous| previous.holder != lock.holder || previous.expires_at != expires_at);
        *lock = Rc::clone(previous.get_or_insert_with(|| Rc::new(Lock { holder: lock.holder.clone(), expires_at })));
    }

    /// Changes the state at once. The next write stores it.
    pub(super) fn unlock(&mut self, outcome: Outcome) {
        (self.lock, self.outcome, self.storage) = (None, Some(outcome), Storage::Due);
    }

    /// Keeps the lock until the next write has stored the outcome.
    pub(super) fn settle(&mut self, outcome: Outcome) {
        (self.outcome, self.storage) = (Some(outcome), Storage::Due);
    }

    pub(super) fn end_write(&mut self, is_stored: bool) {
        self.storage = if is_stored { Storage::Stored } else { Storage::Due };
        match self.state() {
            State::Settling(..) if is_stored => self.lock = None,
            State::Settling(..) => self.outcome = None,
            State::Unlocked(_) | State::Acquired(_) => {}
        }
    }

    pub(super) fn assert_invariants(&self) {
        assert!(self.count >= i16::from(self.lock.is_some()), "a lock counts as a delivery");
        let is_settling = matches!(self.state(), State::Settling(..));
        assert!(!is_settling || self.storage != Storage::Stored, "a stored acknowledgement has taken effect");
    }
}
