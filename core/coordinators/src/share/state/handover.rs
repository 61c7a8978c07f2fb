//! The statement of a former leader on the records that its workers may still run.
//!
//! A leader makes it only when it can deliver no more, so it stays true for ever. It may therefore arrive late or
//! twice, and nobody has to clear it. Its loss costs only a takeover.
//!
//! Kafka has no field for it. It travels as pairs of numbers: in the batches of a write that other coordinators refuse,
//! and as a text in snapshots and in the message of a successful read.

use std::sync::Arc;

use corelane_core::base::{BrokerEpoch, LeaderEpoch, Offset};
use corelane_core::limits::HANDOVER_RECORDS_MAX;

use super::message::{DeliveryState, StateBatch, StateEpoch, Write};

/// Both epochs of a write that carries a handover.
pub(super) const HANDOVER_EPOCH: i32 = -10_000;
const TEXT_END: &str = ") handover";

/// An offset, and the part of the takeover time that has passed for it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Held {
    pub offset: Offset,
    pub age_ms: u32,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Handover {
    /// It covers the deliveries of all earlier epochs.
    pub epoch: LeaderEpoch,
    /// The only broker keeps its leader epochs over a restart. Its handover also covers `epoch`, up to the end of the
    /// run with this registration.
    pub run: BrokerEpoch,
    /// Unknown workers may run any record below this offset.
    pub takeover: Held,
    /// Sorted by offset.
    pub held: Vec<Held>,
}

impl Handover {
    /// The handover after an update of the state. `fenced_by` is the highest epoch that had registered before it.
    pub(super) fn updated(mut self: Arc<Self>, fenced_by: LeaderEpoch, epoch: LeaderEpoch, start: Offset) -> Arc<Self> {
        if self.run == BrokerEpoch::NONE && fenced_by < self.epoch && self.epoch < epoch {
            // The leaders in between have not registered, so they have delivered nothing. Now they are fenced.
            Arc::make_mut(&mut self).epoch = epoch;
        }
        if self.takeover.offset <= start && self.held.last().is_some_and(|last| last.offset < start) {
            Arc::make_mut(&mut self).held = Vec::new();
        }
        self
    }

    fn pairs(&self) -> impl Iterator<Item = (i64, i64)> {
        let held = [&self.takeover].into_iter().chain(&self.held).map(|it| (it.offset.0, i64::from(it.age_ms)));
        [(i64::from(self.epoch.0), self.run.0)].into_iter().chain(held)
    }

    fn of_pairs(pairs: &mut dyn Iterator<Item = Option<(i64, i64)>>) -> Option<Arc<Self>> {
        let held_of =
            |(offset, age_ms): (i64, i64)| Some(Held { offset: Offset(offset), age_ms: age_ms.try_into().ok()? });
        let (epoch, run) = pairs.next()??;
        let takeover = held_of(pairs.next()??)?;
        let mut held = Vec::<Held>::new();
        for pair in pairs {
            let next = held_of(pair?)?;
            if held.len() == HANDOVER_RECORDS_MAX || held.last().is_some_and(|last| last.offset >= next.offset) {
                return None;
            }
            held.push(next);
        }
        Some(Arc::new(Self { epoch: LeaderEpoch(epoch.try_into().ok()?), run: BrokerEpoch(run), takeover, held }))
    }

    #[must_use]
    pub fn to_write(&self) -> Write {
        let state = DeliveryState::AVAILABLE;
        let batch = |(first, last)| StateBatch { first: Offset(first), last: Offset(last), state, delivery_count: 0 };
        Write {
            state_epoch: StateEpoch(HANDOVER_EPOCH),
            leader_epoch: LeaderEpoch(HANDOVER_EPOCH),
            start: Offset(-1),
            delivery_complete_count: -1,
            batches: self.pairs().map(batch).collect(),
        }
    }

    pub(super) fn of_write(write: &Write) -> Option<Arc<Self>> {
        Self::of_pairs(&mut write.batches.iter().map(|batch| Some((batch.first.0, batch.last.0))))
    }

    pub(super) fn to_text(&self) -> String {
        let pairs: Vec<_> = self.pairs().map(|(first, second)| format!("{first}:{second}")).collect();
        format!("({}{TEXT_END}", pairs.join(" "))
    }

    /// Reads the text with which these bytes end.
    pub(super) fn at_end_of(bytes: &[u8]) -> Option<Arc<Self>> {
        let text = bytes.strip_suffix(TEXT_END.as_bytes())?.rsplit(|byte| *byte == b'(').next()?;
        Self::of_pairs(&mut str::from_utf8(text).ok()?.split(' ').map(|pair| {
            let (first, second) = pair.split_once(':')?;
            Some((first.parse().ok()?, second.parse().ok()?))
        }))
    }
}
