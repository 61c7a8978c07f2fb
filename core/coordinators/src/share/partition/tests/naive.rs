//! A share partition and a coordinator that keep one entry for each offset.

use corelane_core::base::{Monotonic, Offset};

use crate::share::partition::{AcknowledgeType, Holder};
use crate::share::settings::DeliverySettings;
use crate::share::state::{DeliveryState, StateBatch, StateEpoch, StoredState, Write};

pub(super) const OFFSETS: usize = 120;
pub(super) const AVAILABLE: i8 = 0;
pub(super) const ACKNOWLEDGED: i8 = 2;
pub(super) const ARCHIVING: i8 = 3;
pub(super) const ARCHIVED: i8 = 4;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Record {
    pub(super) state: i8,
    pub(super) count: i16,
    pub(super) lock: Option<(Holder, Monotonic)>,
    /// The state that an acknowledgement asks for.
    pub(super) pending: Option<i8>,
    /// It asks for a dead letter that names a rejection, and not the delivery limit.
    pub(super) is_rejecting: bool,
}

impl Record {
    pub(super) fn is_available(&self) -> bool {
        self.state == AVAILABLE && self.lock.is_none()
    }

    pub(super) fn is_final(&self) -> bool {
        matches!(self.state, ACKNOWLEDGED | ARCHIVED)
    }

    pub(super) fn is_held(&self, by: impl Fn(&Holder, Monotonic) -> bool) -> bool {
        self.pending.is_none() && self.lock.as_ref().is_some_and(|(holder, expiry)| by(holder, *expiry))
    }

    pub(super) fn state_after(&self, kind: AcknowledgeType, settings: &DeliverySettings) -> i8 {
        match kind {
            AcknowledgeType::Accept => ACKNOWLEDGED,
            AcknowledgeType::Release if self.count < settings.delivery_count_max => AVAILABLE,
            AcknowledgeType::Release | AcknowledgeType::Reject if settings.has_dead_letters => ARCHIVING,
            _ => ARCHIVED,
        }
    }

    /// Whether an acknowledgement asks for the same as the pending one.
    pub(super) fn repeats(&self, kind: AcknowledgeType, settings: &DeliverySettings) -> bool {
        self.pending == Some(self.state_after(kind, settings))
            && self.is_rejecting == (kind == AcknowledgeType::Reject && settings.has_dead_letters)
    }

    pub(super) fn release(&mut self, settings: &DeliverySettings) {
        (self.state, self.lock) = (self.state_after(AcknowledgeType::Release, settings), None);
    }
}

/// It merges as Kafka's does, and like that one lets the start go back.
pub(super) struct Coordinator {
    start: usize,
    /// The delivery count and the state.
    entries: Vec<Option<(i16, i8)>>,
}

impl Coordinator {
    pub(super) fn new(offsets: usize) -> Self {
        Self { start: 0, entries: vec![None; offsets] }
    }

    pub(super) fn write(&mut self, write: &Write) {
        for batch in &write.batches {
            for entry in &mut self.entries[batch.first.0 as usize..=batch.last.0 as usize] {
                *entry = (*entry).max(Some((batch.delivery_count, batch.state.0)));
            }
        }
        self.start = usize::try_from(write.start.0).unwrap_or(self.start);
        self.entries[..self.start].fill(None);
    }

    pub(super) fn read(&self) -> StoredState {
        let batches = self.entries.iter().zip((0..).map(Offset)).filter_map(|(entry, at)| {
            entry.map(|(delivery_count, state)| StateBatch {
                first: at,
                last: at,
                state: DeliveryState(state),
                delivery_count,
            })
        });
        StoredState {
            state_epoch: StateEpoch(1),
            start: Offset(self.start as i64),
            batches: batches.collect(),
            handover: None,
        }
    }

    /// The number of ranges in a snapshot.
    pub(super) fn range_count(&self) -> usize {
        self.entries.chunk_by(PartialEq::eq).filter(|same| same[0].is_some()).count()
    }

    /// The record as a new leader would have it.
    pub(super) fn record(&self, offset: usize) -> Record {
        let (count, state) = if offset < self.start { (0, ARCHIVED) } else { self.entries[offset].unwrap_or_default() };
        Record { state, count, ..Record::default() }
    }
}
