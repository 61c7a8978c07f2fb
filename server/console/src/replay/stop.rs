//! The reasons for which a replay stops, and the account of what its user let it skip.

use std::fmt::Display;

use super::record::Place;
use crate::failure::{Failure, Result};
use crate::limits::replay::SKIPS_MAX;

/// The kinds of things that can be skipped.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Flaw {
    TooLarge,
    /// In practice a null key for a compacted topic.
    Invalid,
    Timestamp,
    /// The filter needs its fields, and its schema does not decode it.
    Undecoded,
    NoOriginal,
    WithheldOriginal,
    /// A part of the source, with an unknown number of records.
    Unreadable,
    /// The rest of a partition, which the broker may still send later.
    Withheld,
}

#[derive(Clone)]
pub(crate) struct Stop {
    pub(crate) failure: Failure,
    pub(crate) obstacle: Option<(Flaw, Place)>,
}

impl From<Failure> for Stop {
    fn from(failure: Failure) -> Self {
        Self { failure, obstacle: None }
    }
}

/// The user's answer to an obstacle.
#[derive(Clone, Copy)]
pub(crate) enum Skip {
    Nothing,
    One,
    AllAlike,
}

#[derive(Clone, Default)]
pub(crate) struct Skips {
    pub(crate) records: i64,
    pub(crate) unreadable_parts: i64,
    pub(crate) listed: Vec<(Place, Failure)>,
    allowed_once: Option<(Flaw, Place)>,
    allowed: Vec<Flaw>,
}

impl Skips {
    pub(super) fn allow(&mut self, obstacle: (Flaw, Place), skip: Skip) {
        match skip {
            Skip::Nothing => {}
            Skip::One => self.allowed_once = Some(obstacle),
            Skip::AllAlike => self.allowed.push(obstacle.0),
        }
    }

    /// Counts something as skipped if the user has allowed that, and else stops the replay.
    pub(super) fn skip(&mut self, flaw: Flaw, place: Place, reason: impl Display) -> Result<(), Stop> {
        let (failure, obstacle) = (Failure::invalid(reason), Some((flaw, place)));
        if self.allowed_once != obstacle && !self.allowed.contains(&flaw) {
            let failure = failure.about(format!("Partition {}, offset {}", place.0, place.1));
            return Err(Stop { failure, obstacle });
        }
        if matches!(flaw, Flaw::Unreadable | Flaw::Withheld) {
            self.unreadable_parts += 1;
        } else {
            self.records += 1;
        }
        if self.listed.len() < SKIPS_MAX {
            self.listed.push((place, failure));
        }
        Ok(())
    }
}
