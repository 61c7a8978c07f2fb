//! A replica uploads its records again if their copy is lost or corrupt.
//!
//! The new copies have new ids and this replica's segment bounds. The old one is deleted only once they have all its
//! records, so a crash at any step leaves at most a duplicate. A follower gives the leader some rounds to do it first.

use std::sync::Arc;

use corelane_core::base::{Monotonic, Offset, Uuid};
use corelane_core::limits::{REMOTE_REPAIR_ROUNDS, REMOTE_UPLOADS_MAX, REMOTE_VAIN_REPAIRS_MAX};
use corelane_core::remote::segment::{RemoteSegment, SegmentState};
use corelane_core::remote::store::{StoreError, StoreFault};
use corelane_core::remote::tags::Tag;

use super::{Step, StepError, TieredPartition, Tiering, record};
use crate::shard::ShardSys;
use crate::storage::{Freshness, tiered};

/// The ways in which a copy is of no use. A check that excludes one excludes those before it too.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Flaw {
    /// An object is absent or too short.
    Incomplete,
    Corrupt,
    /// It is never replaced, because those records may have no other copy.
    OtherRecords,
}

/// A finished copy that cannot stand for the local records.
#[derive(Clone)]
pub(super) struct Loss {
    copy: Arc<RemoteSegment>,
    flaw: Flaw,
    cause: String,
    /// The store of this node has had it, so it is not just in another store.
    was_here: bool,
    /// New copies have its local records up to here.
    replaced_to: Offset,
    repair_at: Monotonic,
    read_back_at: Monotonic,
}

fn key_of(copy: &RemoteSegment) -> (Offset, Uuid) {
    (copy.start, copy.id)
}

impl<S: ShardSys> TieredPartition<S> {
    pub(super) fn is_lost(&self, copy: &RemoteSegment) -> bool {
        self.losses.borrow().contains_key(&key_of(copy))
    }

    /// A corrupt copy is not downloaded in each round.
    pub(super) fn may_read_back(&self, copy: &RemoteSegment, now: Monotonic) -> bool {
        self.losses.borrow().get(&key_of(copy)).is_none_or(|it| it.flaw == Flaw::Incomplete || it.read_back_at <= now)
    }

    /// Ends the loss of a copy that has passed a check for `excluded`.
    pub(super) fn note_found(&self, copy: &RemoteSegment, excluded: Flaw) {
        let mut losses = self.losses.borrow_mut();
        if losses.get(&key_of(copy)).is_some_and(|loss| loss.flaw <= excluded) {
            losses.remove(&key_of(copy));
        }
    }

    /// Forgets the losses that no longer concern local records. Returns the cause of the first of the others.
    pub(super) fn first_loss(&self) -> Option<String> {
        let machine = self.log.machine();
        let history = self.log.remote_reader().history().unwrap_or_default();
        let mut losses = self.losses.borrow_mut();
        losses.retain(|_, Loss { copy, .. }| {
            history.get(copy.id).is_some_and(|known| known.state == SegmentState::CopyFinished)
                && machine.lineage().shared_end(copy) > copy.start.max(machine.local_start())
        });
        losses.values().next().map(|loss| format!("{}, so the local segment stays", loss.cause))
    }

    /// The first loss whose repair is due. A copy with records that an election has left aside is not replaced.
    pub(super) fn next_repair(&self, now: Monotonic) -> Option<Loss> {
        let machine = self.log.machine();
        let may_upload = machine.settings().tiering.is_some_and(|rules| rules.copies)
            && self.vain_repairs.get() < REMOTE_VAIN_REPAIRS_MAX;
        let losses = self.losses.borrow();
        let mut due = losses.values().filter(|it| may_upload && it.flaw != Flaw::OtherRecords && it.repair_at <= now);
        due.find(|it| machine.lineage().shared_end(&it.copy) == it.copy.end).cloned()
    }

    fn change_loss(&self, copy: &RemoteSegment, change: impl FnOnce(&mut Loss)) {
        if let Some(loss) = self.losses.borrow_mut().get_mut(&key_of(copy)) {
            change(loss);
        }
    }
}

impl<S: ShardSys> Tiering<S> {
    fn some_rounds_later(&self) -> Monotonic {
        self.shard.sys.now().plus_ms(self.interval_ms().saturating_mul(REMOTE_REPAIR_ROUNDS))
    }

    pub(super) async fn note_loss(
        &self,
        partition: &TieredPartition<S>,
        copy: &Arc<RemoteSegment>,
        flaw: Flaw,
        error: StoreError,
    ) -> Result<(), StepError> {
        // Order: no local segment may go for this copy, even if the rest fails or is dropped.
        let was_confirmed = partition.confirmed.borrow_mut().remove(&copy.id).is_some();
        // The leader may just have deleted it.
        let history = partition.log.remote_reader().load_history(Freshness::Current).await?;
        if history.get(copy.id).is_none_or(|known| known.state != SegmentState::CopyFinished) {
            return Ok(());
        }
        let later = self.some_rounds_later();
        let new = Loss {
            copy: Arc::clone(copy),
            flaw,
            cause: String::new(),
            was_here: false,
            replaced_to: copy.start,
            repair_at: if partition.led_in().is_some() { self.shard.sys.now() } else { later },
            read_back_at: later,
        };
        let mut losses = partition.losses.borrow_mut();
        let loss = losses.entry(key_of(copy)).or_insert(new);
        loss.flaw = loss.flaw.max(flaw);
        loss.was_here |= was_confirmed || error.fault == StoreFault::Damaged;
        loss.cause = error.message;
        loss.read_back_at = later;
        Ok(())
    }

    /// A repair that fails waits some rounds, so the next round begins with another.
    pub(super) async fn repair_all(&self, partition: &TieredPartition<S>) {
        while let Some(loss) = partition.next_repair(self.shard.sys.now()) {
            let copy = Arc::clone(&loss.copy);
            let result = Box::pin(self.repair(partition, loss)).await;
            partition.change_loss(&copy, |loss| loss.repair_at = self.some_rounds_later());
            match result {
                Ok(true) => drop(partition.losses.borrow_mut().remove(&key_of(&copy))),
                Ok(false) => return,
                Err(error) => return partition.report(Step::Repair, &error),
            }
        }
    }

    /// Returns whether the loss has ended.
    async fn repair(&self, partition: &TieredPartition<S>, loss: Loss) -> Result<bool, StepError> {
        let log = &partition.log;
        let copy = &loss.copy;
        let term = log.machine().leadership();
        self.check_marker().await?;
        // The store may have been away, or another replica may have been quicker.
        if loss.flaw == Flaw::Incomplete && self.look_at(partition, copy).await? {
            return Ok(true);
        }
        let history = log.remote_reader().load_history(Freshness::Current).await?;
        let Some(listed) = history.get(copy.id).filter(|known| known.state == SegmentState::CopyFinished) else {
            return Ok(true);
        };
        let is_unlike = partition.first_unlike_its_copies(Offset(i64::MAX)).is_some_and(|base| base < copy.end);
        if is_unlike || !(partition.led_in().is_some() || loss.was_here || self.has_later_copy(partition, copy).await?)
        {
            return Ok(false);
        }
        let (local_start, log_start) = {
            let machine = log.machine();
            (machine.local_start(), machine.log_start())
        };
        if log.machine().active().base < copy.end {
            tiered::end_active_segment(log).await;
        }
        let mut from = loss.replaced_to.max(local_start);
        while from < copy.end {
            let _permit = self.uploads.acquire(REMOTE_UPLOADS_MAX).await;
            let next = log.machine().next_copy(from);
            let Some((local, end)) = next.filter(|(local, _)| local.base <= from) else { return Ok(false) };
            let Some(new) = self.upload(partition, term, local, end).await? else { return Ok(false) };
            self.check_marker().await?;
            if !self.look_at(partition, &new).await? {
                partition.vain_repairs.update(|count| count + 1);
                return Ok(false);
            }
            from = end;
            partition.change_loss(copy, |loss| loss.replaced_to = end);
        }
        if !self.is_in_term(partition, term) || log.machine().lineage().shared_end(copy) < copy.end {
            return Ok(false);
        }
        // Otherwise it has earlier records, and a backup may bring them back. Readers prefer the later start.
        if copy.start.max(log_start) >= local_start {
            let deletion =
                listed.marked(Tag::Replaced).update(SegmentState::DeletionStarted, log.node, self.shard.sys.wall());
            record(&self.shard, log, vec![deletion]).await?;
        }
        partition.vain_repairs.set(0);
        tracing::warn!(partition = %log.name, base_offset = copy.start.0, cause = %loss.cause, "a lost remote segment is uploaded again");
        Ok(true)
    }

    /// Whether the store of this node has the newest copy of another broker, and that is newer than `lost`. A directory
    /// of this node alone, or an old clone of the bucket, may have the marker but not that.
    async fn has_later_copy(&self, partition: &TieredPartition<S>, lost: &RemoteSegment) -> Result<bool, StoreError> {
        let log = &partition.log;
        let history = log.remote_reader().history().unwrap_or_default();
        let mut later = history.segments().rev().take_while(|it| it.start > lost.start);
        let newest = later.find(|it| it.state == SegmentState::CopyFinished && it.broker != log.node);
        let Some(newest) = newest else { return Ok(false) };
        self.exists(&self.tier.keys(&log.topic, log.key, newest).manifest).await
    }
}
