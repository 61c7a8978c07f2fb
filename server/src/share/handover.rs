//! Passes an ordered share partition to its next leader, so that this one need not wait for unknown workers.
//!
//! | step | after a kill |
//! | --- | --- |
//! | drain: deliver nothing, and collect acknowledgements | a takeover |
//! | lose the leadership, and remember the locks that are left | a takeover |
//! | store the [`Handover`] | only the keys of those locks wait |
//! | the next leader finds it, and delivers | a takeover, because the handover does not cover that leader's epoch |

use std::cell::{Cell, RefCell};
use std::ops::Bound;
use std::rc::Rc;
use std::sync::Arc;

use corelane_coordinators::share::partition::{AcknowledgementBatch, Outstanding, Takeover};
use corelane_coordinators::share::state::Handover;
use corelane_core::base::{BrokerEpoch, LeaderEpoch, Monotonic};
use corelane_core::limits::{
    DRAIN_HOLD_MS, DRAIN_MS_MAX, DRAIN_PERIOD_MS, HANDOVER_HELD_POLL_MS, HANDOVER_IDLE_MS,
    HANDOVER_IDLE_PARTITIONS_MAX, HANDOVER_POLL_MS_MIN, SHARE_PARTITION_RETRY_MS,
};
use corelane_core::protocol::ErrorCode;

use super::persistence::{for_client, state_partition};
use super::state::{Active, Entry};
use super::{Shares, error_of};
use crate::logging::Printable;
use crate::request::pacer::Pacer;
use crate::shard::ShardSys;
use crate::shard::share_calls::Drain;
use crate::storage::LedSince;

/// The remains of the last load of an ordered entry, until the next one.
pub(super) struct Dropped {
    pub(super) outstanding: Outstanding,
    /// The last epoch in which it could deliver.
    pub(super) epoch: LeaderEpoch,
    pub(super) at: Monotonic,
    pub(super) is_sent: bool,
}

/// The search of a loaded entry for a handover, which may come after the load.
#[derive(Default)]
pub(super) struct Inheritance {
    /// The wait for the locks that an earlier load of this leadership has lost.
    lost: Cell<Option<Takeover>>,
    applied: RefCell<Option<Arc<Handover>>>,
    ask_at: Cell<Monotonic>,
}

impl<S: ShardSys> Active<S> {
    /// The time of the next read of the stored state.
    pub(super) fn next_read(&self) -> Monotonic {
        let awaits = self.machine.borrow().awaits_former_workers();
        if awaits { self.check_at.get().min(self.inheritance.ask_at.get()) } else { self.check_at.get() }
    }

    /// Whether the handover to this leader may be on its way. Without it, the next leader would inherit a takeover.
    fn expects_handover(&self, now: Monotonic) -> bool {
        self.machine.borrow().awaits_former_workers()
            && self.inheritance.applied.borrow().is_none()
            && now < self.log.led_since().at.plus_ms(DRAIN_HOLD_MS)
    }

    fn inherit(&self, handover: &Handover) {
        let LedSince { at: since, end, .. } = self.log.led_since();
        let lost = self.inheritance.lost.get();
        self.machine.borrow_mut().inherit(handover, Takeover { since, end }, lost, self.log.sys.now());
    }
}

impl<S: ShardSys> Shares<S> {
    /// Returns the number of locks, or of handovers, that are left.
    pub(crate) async fn drain(self: &Rc<Self>, drain: Drain) -> u64 {
        self.has_handed_over.update(|before| before || matches!(drain, Drain::HandOver));
        let mut pacer = Pacer::new(&self.shard.sys);
        let mut after = Bound::Unbounded;
        let mut left = 0;
        while let Some(entry) = self.entry_after(after) {
            after = Bound::Excluded(entry.key());
            let is_named = !matches!(&drain, Drain::Partitions(keys) if !keys.contains(&entry.partition));
            if is_named && entry.group.settings.get().is_ordered {
                left += self.drain_entry(&entry, &drain);
                self.changed(&entry);
            }
            pacer.spawning_step().await;
        }
        left
    }

    fn drain_entry(&self, entry: &Entry<S>, drain: &Drain) -> u64 {
        let now = self.shard.sys.now();
        let longest_ms = DRAIN_MS_MAX + DRAIN_HOLD_MS;
        let (since, until) = match drain {
            // A last step may follow the change. It must not use up the drain of this broker's next leadership.
            Drain::Partitions(_) if self.led_log(entry.partition).is_err() => return entry.has_task.get().into(),
            Drain::Partitions(_) => {
                let recent = entry.drain.get().filter(|(since, _)| now < since.plus_ms(DRAIN_PERIOD_MS));
                let (since, until) = recent.unwrap_or((now, now));
                (since, now.plus_ms(DRAIN_HOLD_MS).min(since.plus_ms(longest_ms)).max(until))
            }
            Drain::All => (now, now.plus_ms(longest_ms)),
            Drain::HandOver => {
                if entry.active().is_some() {
                    entry.reload(error_of(ErrorCode::NOT_LEADER_OR_FOLLOWER));
                }
                return entry.dropped.borrow().as_ref().is_some_and(|it| !it.is_sent || entry.has_task.get()).into();
            }
        };
        entry.drain.set(Some((since, until)));
        match entry.active() {
            _ if until <= now => 0,
            Some(active) => active.machine.borrow().member_locks() + u64::from(active.expects_handover(now)),
            None => entry.has_task.get().into(),
        }
    }

    /// Whether an entry must never deliver again in this run.
    pub(super) fn is_retired(&self, entry: &Entry<S>) -> bool {
        self.has_handed_over.get() && (entry.group.settings.get().is_ordered || entry.dropped.borrow().is_some())
    }

    /// Whether an unused entry stays for a handover.
    pub(super) fn may_hand_over(&self, entry: &Entry<S>) -> bool {
        let is_recent = |dropped: &Dropped| self.shard.sys.now() < dropped.at.plus_ms(HANDOVER_IDLE_MS);
        entry.dropped.borrow().as_ref().is_some_and(|dropped| !dropped.is_sent && is_recent(dropped))
            && self.entries.borrow().len() <= HANDOVER_IDLE_PARTITIONS_MAX
            && self.shard.catalog().has_partition(entry.partition)
    }

    /// The handover to store, once this broker can no longer deliver in the epochs that it covers.
    pub(super) fn due_handover(&self, entry: &Entry<S>) -> Option<Handover> {
        let dropped = entry.dropped.borrow();
        let dropped = dropped.as_ref().filter(|it| !it.is_sent && !self.shard.stopping.get())?;
        let catalog = self.shard.catalog();
        let led = self.led_log(entry.partition).ok().filter(|(log, _)| log.led_since().epoch <= dropped.epoch);
        let (epoch, run) = match led {
            Some((_, epoch)) if self.is_retired(entry) && catalog.is_only_broker() => (epoch, catalog.broker_epoch),
            None if catalog.leadership(entry.partition).epoch() > dropped.epoch => {
                (LeaderEpoch(dropped.epoch.0 + 1), BrokerEpoch::NONE)
            }
            _ => return None,
        };
        Some(dropped.outstanding.handover(epoch, run, self.shard.sys.now()))
    }

    pub(super) async fn hand_over(&self, entry: &Entry<S>, handover: Handover) {
        if let Some(dropped) = &mut *entry.dropped.borrow_mut() {
            dropped.is_sent = true;
        }
        let partition = state_partition(entry.partition);
        let stored = self.coordinator.write(&entry.group.id, entry.group.keys, partition, handover.to_write()).await;
        let result = stored.err().map_or(ErrorCode::NONE, |error| for_client(error).code);
        tracing::debug!(
            group = %Printable::name(&entry.group.id), topic = %partition.topic, index = %partition.index,
            held = handover.held.len(), %result, "handover of a share partition"
        );
        if result == ErrorCode::COORDINATOR_NOT_AVAILABLE {
            let sys = &self.shard.sys;
            sys.sleep_until(sys.now().plus_ms(SHARE_PARTITION_RETRY_MS)).await;
            if let Some(dropped) = &mut *entry.dropped.borrow_mut() {
                // Another attempt is of use until the next leader's takeover has ended.
                dropped.is_sent &= dropped.at.plus_ms(entry.group.settings.get().takeover_ms) <= sys.now();
            }
        }
    }

    /// An acknowledgement has come too late to be stored. It still shows that its worker has finished.
    pub(super) fn note_finished(self: &Rc<Self>, entry: &Rc<Entry<S>>, member: &str, batches: &[AcknowledgementBatch]) {
        if let Some(dropped) = &mut *entry.dropped.borrow_mut() {
            dropped.is_sent &= !dropped.outstanding.acknowledge(member, batches);
        }
        self.changed(entry);
    }

    /// Gives a new load all that is known of the workers of earlier ones.
    pub(super) fn begin_inheritance(&self, entry: &Entry<S>, active: &Active<S>, stored: Option<Arc<Handover>>) {
        let own = entry.dropped.take().filter(|dropped| dropped.epoch >= active.log.led_since().epoch);
        if let Some(own) = own {
            active.inheritance.lost.set(entry.takeover.get());
            if active.machine.borrow().awaits_former_workers() {
                active.inherit(&own.outstanding.handover(own.epoch, BrokerEpoch::NONE, self.shard.sys.now()));
            }
        }
        self.take_handover(active, stored);
    }

    /// Applies the handover that a read has found, and sets the time of the next look.
    pub(super) fn take_handover(&self, active: &Active<S>, stored: Option<Arc<Handover>>) {
        let Inheritance { applied, ask_at, .. } = &active.inheritance;
        if stored != *applied.borrow()
            && active.machine.borrow().awaits_former_workers()
            && let Some(handover) = stored.filter(|handover| self.covers_predecessors(active, handover))
        {
            active.inherit(&handover);
            applied.replace(Some(handover));
        }
        let now = self.shard.sys.now();
        // After a crash none ever comes, so the looks get rarer.
        let quarter_ms = (now.since_ns(active.log.led_since().at) / 4_000_000).max(HANDOVER_POLL_MS_MIN);
        let pause_ms = if applied.borrow().is_some() { quarter_ms.min(HANDOVER_HELD_POLL_MS) } else { quarter_ms };
        ask_at.set(if self.shard.catalog().is_only_broker() { Monotonic(u64::MAX) } else { now.plus_ms(pause_ms) });
    }

    /// Whether a handover covers all deliveries before this run began to lead.
    fn covers_predecessors(&self, active: &Active<S>, handover: &Handover) -> bool {
        let catalog = self.shard.catalog();
        let follows = if handover.run == BrokerEpoch::NONE {
            // An earlier run of the only broker may have led in the same epoch.
            !catalog.is_only_broker() && self.alone_at.get() < Some(active.log.led_since().at)
        } else {
            catalog.start.cleanly_stopped == Some(handover.run)
        };
        // The restart of the only broker raises the epoch of a tiered partition.
        let first = LeaderEpoch(active.log.led_since().epoch.0 - i32::from(handover.run != BrokerEpoch::NONE));
        follows && (first..=active.leader_epoch.get()).contains(&handover.epoch)
    }
}
