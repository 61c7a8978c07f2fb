//! Passes the locks of an ordered partition to its next load, so that only their keys wait for the takeover time.
//!
//! An *inherited* lock has no member. It counts as no delivery, and ends by its time or by a later handover.

use std::rc::Rc;

use corelane_core::base::{BrokerEpoch, LeaderEpoch, Monotonic, Offset};
use corelane_core::limits::HANDOVER_RECORDS_MAX;
use corelane_core::protocol::KafkaString;

use super::delivery::{Delivery, Kind, Lock, State};
use super::window::length;
use super::{AcknowledgementBatch, Holder, SharePartition, Takeover};
use crate::share::session::SessionId;
use crate::share::state::{Handover, Held};

const NS_PER_MS: u64 = 1_000_000;

/// The records that workers may still run after a partition was dropped.
#[derive(Debug)]
pub struct Outstanding {
    takeover: Option<Takeover>,
    /// Each has its member, and the beginning of its takeover time.
    locks: Vec<(Offset, KafkaString, Monotonic)>,
}

impl Outstanding {
    /// Forgets the records that a member has finished since. Returns whether there were any. The batches must be valid.
    pub fn acknowledge(&mut self, member: &str, batches: &[AcknowledgementBatch]) -> bool {
        let before = self.locks.len();
        self.locks.retain(|(offset, holder, _)| {
            let batch = batches.get(batches.partition_point(|batch| batch.last < *offset));
            *holder != member || !batch.is_some_and(|batch| batch.unlocks(*offset))
        });
        self.locks.len() < before
    }

    #[must_use]
    pub fn handover(&self, epoch: LeaderEpoch, run: BrokerEpoch, now: Monotonic) -> Handover {
        let held =
            |offset, since| Held { offset, age_ms: (now.since_ns(since) / NS_PER_MS).try_into().unwrap_or(u32::MAX) };
        Handover {
            epoch,
            run,
            takeover: self.takeover.map(|it| held(it.end, it.since)).unwrap_or_default(),
            held: self.locks.iter().map(|(offset, _, since)| held(*offset, *since)).collect(),
        }
    }
}

impl Delivery {
    /// The beginning of the takeover time, if its lock is inherited.
    pub(super) fn inherited_since(&self) -> Option<Monotonic> {
        match self.state() {
            State::Acquired(lock) if lock.holder.member.is_empty() => Some(lock.acquired_at),
            _ => None,
        }
    }
}

impl SharePartition {
    /// The locks that an acknowledgement or its write can end.
    #[must_use]
    pub fn member_locks(&self) -> u64 {
        (self.window.count(Kind::Locked) - self.inherited_locks).unsigned_abs()
    }

    /// Whether records wait for the workers of an earlier load.
    #[must_use]
    pub fn awaits_former_workers(&self) -> bool {
        self.takeover().is_some() || self.inherited_locks > 0
    }

    /// The records that are out, if this partition is dropped now. `None` without order.
    #[must_use]
    pub fn outstanding(&self, now: Monotonic) -> Option<Outstanding> {
        self.order.as_ref()?;
        let mut locks = Vec::new();
        for (offsets, delivery) in self.window.all(Kind::Locked) {
            // A settling record's worker has finished. If the write fails, the job runs again before its successor.
            let State::Acquired(lock) = delivery.state() else { continue };
            for offset in offsets.start.0..offsets.end.0 {
                if locks.len() == HANDOVER_RECORDS_MAX {
                    return Some(Outstanding { takeover: self.takeover_after_loss(now), locks: Vec::new() });
                }
                locks.push((Offset(offset), lock.holder.member.clone(), delivery.inherited_since().unwrap_or(now)));
            }
        }
        Some(Outstanding { takeover: self.takeover, locks })
    }

    /// Replaces `whole`, the takeover of this leadership, by the waits of a handover that covers all before it. The
    /// wait for the locks that this leadership has `lost` itself stays.
    pub fn inherit(&mut self, handover: &Handover, whole: Takeover, lost: Option<Takeover>, now: Monotonic) {
        if self.order.is_none() {
            return;
        }
        let since = |held: &Held| whole.since.min(Monotonic(now.0.saturating_sub(u64::from(held.age_ms) * NS_PER_MS)));
        let unknown = Takeover { since: since(&handover.takeover), end: handover.takeover.offset.min(whole.end) };
        self.takeover = if unknown.end > Offset(0) { Some(unknown.and(lost)) } else { lost };
        self.end_inherited_locks(Monotonic(u64::MAX));
        for held in handover.held.iter().filter(|held| held.offset < whole.end) {
            let since = since(held);
            let end = held.offset.plus(1);
            if end > self.window.end().plus(self.room()) {
                // The state was reset, or its last changes were not stored.
                self.takeover = Some(Takeover { since, end }.and(self.takeover));
                continue;
            }
            let holder = Holder { session: SessionId(0), member: KafkaString::default() };
            let lock =
                Rc::new(Lock { holder, acquired_at: since, expires_at: since.plus_ms(self.settings.takeover_ms) });
            self.window.extend(end, Delivery::NEW);
            self.window.change(Kind::Waiting, held.offset..end, &mut |delivery| {
                delivery.acquire(&lock, delivery.count.saturating_add(1));
                self.inherited_locks += 1;
            });
        }
        self.takeover.take_if(|takeover| takeover.since.plus_ms(self.settings.takeover_ms) <= now);
        self.end_inherited_locks(now);
    }

    /// Ends those whose time is over, by the present settings.
    pub(super) fn end_inherited_locks(&mut self, now: Monotonic) {
        if self.inherited_locks == 0 {
            return;
        }
        let takeover_ms = if self.settings.is_ordered { self.settings.takeover_ms } else { 0 };
        let mut shared = None;
        self.window.change_all(Kind::Locked, &mut |delivery| match delivery
            .inherited_since()
            .map(|since| since.plus_ms(takeover_ms))
        {
            Some(end) if end <= now => delivery.give_back(),
            Some(end) => delivery.set_expiry(end, &mut shared),
            None => {}
        });
        let inherited = self.window.all(Kind::Locked).filter(|(_, it)| it.inherited_since().is_some());
        self.inherited_locks = inherited.map(|(offsets, _)| length(&offsets)).sum();
    }
}
