//! Checks and applies the acknowledgements of a member.

use std::ops::Range;

use corelane_core::base::{Monotonic, Offset};
use corelane_core::protocol::{ApiError, ErrorCode};

use super::SharePartition;
use super::delivery::{Kind, Outcome, State};
use super::window::{length, overlap};
use crate::share::dead_letter::Cause;
use crate::share::settings::DeliverySettings;

/// The types of acknowledgements, with their numbers on the wire.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AcknowledgeType {
    /// The offset has no record for the application.
    Gap = 0,
    Accept = 1,
    Release = 2,
    Reject = 3,
    Renew = 4,
}

impl AcknowledgeType {
    pub const ALL: [Self; 5] = [Self::Gap, Self::Accept, Self::Release, Self::Reject, Self::Renew];

    fn of(number: i8) -> Option<Self> {
        Self::ALL.get(usize::try_from(number).ok()?).copied()
    }

    fn outcome(self, settings: &DeliverySettings, delivery_count: i16) -> Option<Outcome> {
        match self {
            Self::Gap => Some(Outcome::Archived),
            Self::Accept => Some(Outcome::Acknowledged),
            Self::Release => Some(settings.released(delivery_count)),
            Self::Reject => Some(settings.given_up(Cause::Rejected)),
            Self::Renew => None,
        }
    }
}

/// Acknowledgements as a request has them.
#[derive(Clone, Debug)]
pub struct AcknowledgementBatch {
    pub first: Offset,
    pub last: Offset,
    /// One type for all offsets, or one for each.
    pub types: Vec<i8>,
}

impl AcknowledgementBatch {
    /// The number of offsets whose locks it ends.
    #[must_use]
    pub fn unlocked_count(&self) -> u64 {
        let unlocked = self.runs().filter(|(_, kind)| *kind != AcknowledgeType::Renew);
        unlocked.map(|(offsets, _)| length(&offsets).unsigned_abs()).sum()
    }

    pub(super) fn unlocks(&self, offset: Offset) -> bool {
        let place = if self.types.len() == 1 { 0 } else { usize::try_from(offset - self.first).unwrap_or(usize::MAX) };
        (self.first..=self.last).contains(&offset) && self.types.get(place) != Some(&(AcknowledgeType::Renew as i8))
    }

    /// The ranges of offsets with the same type.
    fn runs(&self) -> impl Iterator<Item = (Range<Offset>, AcknowledgeType)> {
        let mut end = self.first;
        self.types.chunk_by(i8::eq).filter_map(move |same| {
            let start = end;
            end = if self.types.len() == 1 { self.last.plus(1) } else { start.plus(i64::try_from(same.len()).ok()?) };
            Some((start..end, AcknowledgeType::of(*same.first()?)?))
        })
    }
}

/// Checks the form of the batches of one partition. `may_renew` is the request's `is_renew_ack`.
///
/// # Errors
/// INVALID_REQUEST.
pub fn validate(batches: &[AcknowledgementBatch], may_renew: bool) -> Result<(), ErrorCode> {
    let is_allowed =
        |number: &i8| AcknowledgeType::of(*number).is_some_and(|it| may_renew || it != AcknowledgeType::Renew);
    let mut previous = Offset(-1);
    for AcknowledgementBatch { first, last, types } in batches {
        let has_types =
            types.len() == 1 || usize::try_from(length(&(*first..*last)).saturating_add(1)) == Ok(types.len());
        if first > last || *first < previous || !has_types || !types.iter().all(is_allowed) {
            return Err(ErrorCode::INVALID_REQUEST);
        }
        previous = *last;
    }
    Ok(())
}

/// Acknowledgements that a share partition has taken.
#[derive(Clone, Copy, Debug, Default)]
pub struct Acknowledged {
    /// Their result is that of the next write that begins. Otherwise they have succeeded.
    pub awaits_write: bool,
    /// The number of offsets for each of [`AcknowledgeType::ALL`].
    pub counts: [u64; 5],
}

const BEING_STORED: &str = "The record state is invalid. The acknowledgement of delivery could not be completed.";

fn invalid_state(message: &str) -> ApiError {
    ApiError::new(ErrorCode::INVALID_RECORD_STATE, message)
}

impl SharePartition {
    /// Applies all [valid](validate) batches, or none. Offsets below the start are ignored. So are those below the
    /// log's start that the member does not hold: Kafka's start has passed them, while ours waits for locks.
    ///
    /// # Errors
    /// The member does not hold one of the offsets, or may not renew.
    pub fn acknowledge(
        &mut self,
        member: &str,
        batches: &[AcknowledgementBatch],
        now: Monotonic,
    ) -> Result<Acknowledged, ApiError> {
        let window = self.window.offsets();
        let (mut acknowledged, mut parts) = (Acknowledged::default(), Vec::<(Range<Offset>, _)>::new());
        for batch in batches.iter().filter(|batch| batch.last >= window.start) {
            self.check_known(batch)?;
            if parts.last().is_some_and(|(previous, _)| previous.end > batch.first) {
                return Err(invalid_state(BEING_STORED));
            }
            let runs = batch.runs().map(|(offsets, kind)| (overlap(&offsets, &window), kind));
            parts.extend(runs.filter(|(offsets, _)| !offsets.is_empty()));
        }
        if window.start < self.log_start {
            // The end of an ignored offset may not be stored yet.
            acknowledged.awaits_write = self.ignore_removed(member, &mut parts);
        }
        parts.iter().try_for_each(|(offsets, kind)| self.check_held(member, offsets.clone(), *kind))?;
        for (offsets, kind) in &parts {
            if *kind == AcknowledgeType::Renew && !self.settings.may_renew {
                return Err(invalid_state("Renewing acquisition locks is not enabled for the group."));
            }
            acknowledged.awaits_write |= *kind != AcknowledgeType::Renew;
            if let Some(count) = acknowledged.counts.get_mut(*kind as usize) {
                *count += length(offsets).unsigned_abs();
            }
        }
        // Success promises that the record does not come again, so a start that has passed it must be stored too.
        if self.stored.start < window.start && batches.first().is_some_and(|batch| batch.first < window.start) {
            acknowledged.awaits_write = true;
        }
        self.stored.is_write_awaited |= acknowledged.awaits_write;
        self.settle(parts, now);
        Ok(acknowledged)
    }

    /// Takes out the offsets below the log's start that the member does not hold. Returns whether there were any.
    fn ignore_removed(&self, member: &str, parts: &mut Vec<(Range<Offset>, AcknowledgeType)>) -> bool {
        let mut has_ignored = false;
        for (offsets, kind) in std::mem::take(parts) {
            for (mut run, _) in self.window.within(Kind::Any, offsets) {
                if run.start < self.log_start && self.check_held(member, run.clone(), kind).is_err() {
                    run.start = self.log_start;
                    has_ignored = true;
                }
                if !run.is_empty() {
                    parts.push((run, kind));
                }
            }
        }
        has_ignored
    }

    fn check_known(&self, batch: &AcknowledgementBatch) -> Result<(), ApiError> {
        if self.window.offsets().is_empty() {
            return Err(invalid_state("Batch record not found. The request batch offsets are not found in the cache."));
        }
        if batch.last >= self.window.end() {
            let which = if batch.first >= self.window.end() { "first" } else { "last" };
            let message = format!("Batch record not found. The {which} offset in request is past acquired records.");
            return Err(ApiError::new(ErrorCode::INVALID_REQUEST, message));
        }
        Ok(())
    }

    fn check_held(&self, member: &str, offsets: Range<Offset>, kind: AcknowledgeType) -> Result<(), ApiError> {
        self.window.within(Kind::Any, offsets).try_for_each(|(_, delivery)| match delivery.state() {
            State::Acquired(lock) if lock.holder.member == member => Ok(()),
            State::Acquired(_) => Err(invalid_state("Member is not the owner of batch record")),
            // Clients repeat an acknowledgement whose write has failed.
            State::Settling(lock, outcome)
                if self.stored.has_failed
                    && lock.holder.member == member
                    && kind.outcome(&self.settings, delivery.count) == Some(outcome) =>
            {
                Ok(())
            }
            State::Settling(..) => Err(invalid_state(BEING_STORED)),
            State::Unlocked(_) | State::Pausing(_) => {
                Err(invalid_state("The batch cannot be acknowledged. The batch is not in the acquired state."))
            }
        })
    }

    fn settle(&mut self, parts: Vec<(Range<Offset>, AcknowledgeType)>, now: Monotonic) {
        let (mut backoff, mut renewed) = (self.backoff(now), None);
        for (offsets, kind) in parts {
            let incomplete = self.window.count(Kind::Incomplete);
            self.window.change(
                Kind::Timed,
                offsets,
                &mut |delivery| match kind.outcome(&self.settings, delivery.count) {
                    Some(Outcome::Available) => backoff.fail(delivery),
                    Some(outcome) => delivery.settle(outcome),
                    None => delivery.set_expiry(now.plus_ms(self.settings.lock_ms), &mut renewed),
                },
            );
            if kind == AcknowledgeType::Release {
                self.losses.delivery_limit += (incomplete - self.window.count(Kind::Incomplete)).unsigned_abs();
            }
        }
    }
}
