//! A replica makes sure of the copies of its local records.
//!
//! A copy whose record says that the store has confirmed its checksums only needs to be there, in the store of this
//! node. Any other is read back and compared. A copy that fails is a [loss](super::repairs).

use std::rc::Rc;
use std::sync::Arc;

use corelane_core::base::Offset;
use corelane_core::limits::{REMOTE_EARLY_CONFIRMATIONS_MAX, REMOTE_PATROL_LOSSES_MAX, REMOTE_READ_BACKS_MAX};
use corelane_core::remote::history::Readable;
use corelane_core::remote::segment::RemoteSegment;
use corelane_core::remote::store::{StoreCall, StoreError, StoreFault};
use corelane_core::remote::tags::Tag;

use super::repairs::Flaw;
use super::{Step, StepError, TieredPartition, Tiering};
use crate::shard::ShardSys;
use crate::storage::PartitionLog;

fn is_loss(error: &StoreError) -> bool {
    matches!(error.fault, StoreFault::NotFound | StoreFault::Damaged)
}

impl<S: ShardSys> TieredPartition<S> {
    /// The copies of the local records, up to the first gap.
    pub(super) fn local_copies(&self) -> Vec<Readable> {
        let machine = self.log.machine();
        let history = self.log.remote_reader().history().unwrap_or_default();
        history.chain(machine.local_start(), machine.lineage()).collect()
    }

    /// The first local offset that `copy` has and is not confirmed for.
    fn unconfirmed_from(&self, copy: &Readable) -> Offset {
        let confirmed_to = self.confirmed.borrow().get(&copy.segment.id).copied();
        confirmed_to.unwrap_or(copy.segment.start).max(self.log.machine().local_start())
    }

    /// The next copy, in a circle, all of whose records are local.
    fn next_to_patrol(&self) -> Option<Arc<RemoteSegment>> {
        let machine = self.log.machine();
        let history = self.log.remote_reader().history().unwrap_or_default();
        let local_start = machine.local_start();
        let next = history.finished_from(local_start).find(|it| {
            Some((it.start, it.id)) > self.patrolled.get()
                && it.end > local_start
                && it.start.max(machine.log_start()) >= local_start
                && machine.lineage().shared_end(it) == it.end
        });
        self.patrolled.set(next.map(|it| (it.start, it.id)));
        next.cloned()
    }
}

impl<S: ShardSys> Tiering<S> {
    /// Confirms the copies below `wanted`, and looks for a few more. Their local segments can then make room during an
    /// outage of the store.
    pub(super) async fn confirm_copies(
        self: &Rc<Self>,
        partition: &Rc<TieredPartition<S>>,
        wanted: Offset,
    ) -> Result<(), StepError> {
        let log = &partition.log;
        let mut copies = partition.local_copies();
        let known = partition.confirmed.take();
        for copy in &copies {
            partition.confirmed.borrow_mut().extend(known.get_key_value(&copy.segment.id));
        }
        copies.retain(|copy| partition.unconfirmed_from(copy) < copy.end);
        let (sound, mut doubtful): (Vec<_>, Vec<_>) = copies.into_iter().partition(|it| it.segment.has(Tag::Confirmed));
        let now = self.shard.sys.now();
        doubtful.retain(|it| partition.unconfirmed_from(it) < wanted && partition.may_read_back(&it.segment, now));
        if !doubtful.is_empty() && !partition.is_reading_back.replace(true) {
            self.shard.sys.spawn("read back", Rc::clone(self).read_back_all(Rc::clone(partition), doubtful));
        }
        let due = sound.partition_point(|copy| copy.segment.start < wanted);
        for Readable { segment, .. } in sound.iter().take(due + REMOTE_EARLY_CONFIRMATIONS_MAX) {
            let manifest = self.tier.keys(&log.topic, log.key, segment).manifest;
            let is_found = !partition.is_lost(segment) && self.exists(&manifest).await?;
            if self.shard.stopping.get() || !(is_found || self.look_at(partition, segment).await?) {
                break;
            }
            if !partition.is_lost(segment) {
                partition.confirmed.borrow_mut().insert(segment.id, segment.end);
            }
        }
        Ok(())
    }

    /// Whether the three objects of a copy are there, with their lengths.
    pub(super) async fn look_at(
        &self,
        partition: &TieredPartition<S>,
        segment: &Arc<RemoteSegment>,
    ) -> Result<bool, StepError> {
        match self.read_ends(&partition.log, segment).await {
            Ok(()) => {
                partition.note_found(segment, Flaw::Incomplete);
                Ok(true)
            }
            Err(error) if is_loss(&error) => {
                self.note_loss(partition, segment, Flaw::Incomplete, error).await?;
                Ok(false)
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Reads the manifest, and the last bytes of the other two objects.
    async fn read_ends(&self, log: &PartitionLog<S>, segment: &RemoteSegment) -> Result<(), StoreError> {
        let keys = self.tier.keys(&log.topic, log.key, segment);
        let manifest = self.tier.manifest(&keys).await?;
        for (key, bytes) in [(keys.log, manifest.stored_log_bytes()), (keys.indexes, manifest.indexes_bytes())] {
            if let Some(last) = bytes.checked_sub(1) {
                self.tier.call(StoreCall::Get { key, range: Some(last..bytes), bytes_max: 1 }).await?;
            }
        }
        Ok(())
    }

    /// Looks at one copy whose local segments may stay for long, and goes on while it finds losses.
    pub(super) async fn patrol(&self, partition: &TieredPartition<S>) -> Result<(), StepError> {
        for _ in 0..REMOTE_PATROL_LOSSES_MAX {
            let Some(segment) = partition.next_to_patrol() else { break };
            let was_lost = partition.is_lost(&segment);
            if self.look_at(partition, &segment).await? || was_lost {
                break;
            }
        }
        Ok(())
    }

    /// Takes a new permit for each copy, so a long backlog lets other partitions pass.
    async fn read_back_all(self: Rc<Self>, partition: Rc<TieredPartition<S>>, copies: Vec<Readable>) {
        for copy in &copies {
            let _permit = self.read_backs.acquire(REMOTE_READ_BACKS_MAX).await;
            if let Err(error) = Box::pin(self.read_back(&partition, copy)).await {
                partition.report(Step::ReadBack, &error);
                break;
            }
        }
        partition.is_reading_back.set(false);
    }

    async fn read_back(&self, partition: &TieredPartition<S>, copy: &Readable) -> Result<(), StepError> {
        let log = &partition.log;
        let from = partition.unconfirmed_from(copy);
        let (term, end) = {
            let machine = log.machine();
            let decided_to = machine.segment_start_at(machine.last_stable_offset());
            let shared_end = machine.lineage().shared_end(&copy.segment);
            (machine.leadership(), shared_end.min(decided_to).min(machine.durable_segment()))
        };
        let is_unchanged = || {
            let has_records =
                log.machine().local_start() <= from && log.machine().lineage().shared_end(&copy.segment) >= end;
            has_records && self.is_in_term(partition, term)
        };
        if from >= end || !is_unchanged() {
            return Ok(());
        }
        let local = log.local.local_records(from..end).await;
        if !is_unchanged() {
            return Ok(());
        }
        match log.remote_reader().read_back(copy, from..end, local?).await {
            Ok(true) => {
                partition.note_found(&copy.segment, Flaw::OtherRecords);
                partition.confirmed.borrow_mut().insert(copy.segment.id, end);
                Ok(())
            }
            Ok(false) => {
                let key = self.tier.keys(&log.topic, log.key, &copy.segment).log;
                let message = format!("the object {key} has other records than this replica");
                let error = StoreError::new(StoreFault::Damaged, message);
                self.note_loss(partition, &copy.segment, Flaw::OtherRecords, error).await
            }
            Err(error) if is_loss(&error) => {
                let flaw = if error.fault == StoreFault::NotFound { Flaw::Incomplete } else { Flaw::Corrupt };
                self.note_loss(partition, &copy.segment, flaw, error).await
            }
            Err(error) => Err(error.into()),
        }
    }
}
