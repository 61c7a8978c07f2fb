//! Each replica removes its own copied segments, by `local.retention.*` or because its disk needs room.
//!
//! It first finds each copy in its own store. A node with another bucket, or with a directory that the others do not
//! share, then keeps its segments.

use std::rc::Rc;

use corelane_core::base::Offset;
use corelane_core::limits::{REMOTE_EARLY_CONFIRMATIONS_MAX, REMOTE_VERIFICATION_MS_MAX, RESUME_INTERVAL_MS};
use corelane_core::remote::history::Readable;
use corelane_core::remote::segment::RemoteSegment;
use corelane_core::remote::store::{StoreCall, StoreError, StoreFault};

use super::{StepError, TieredPartition, Tiering};
use crate::shard::ShardSys;
use crate::storage::PartitionLog;
use crate::storage::remote::Freshness;
use crate::task_sync::{Either, first_of};

impl<S: ShardSys> TieredPartition<S> {
    /// The copies of the local records, up to the first gap.
    fn local_copies(&self) -> Vec<Readable> {
        let machine = self.log.machine.borrow();
        let history = self.log.remote_history().unwrap_or_default();
        history.chain(machine.local_start(), machine.lineage()).collect()
    }

    /// The first local segment below `end` that has a newer record than all its copies. Those have other records then,
    /// because a restore of the cluster's metadata has let a leader use an epoch twice.
    fn first_unlike_its_copies(&self, end: Offset) -> Option<Offset> {
        let machine = self.log.machine.borrow();
        let history = self.log.remote_history().unwrap_or_default();
        let whole = machine.segments().windows(2).filter(|pair| pair[0].base >= machine.local_start());
        let unlike = whole.take_while(|pair| pair[1].base <= end).find(|pair| {
            for copy in history.chain(pair[0].base, machine.lineage()) {
                if copy.segment.max_timestamp >= pair[0].largest.timestamp {
                    return false;
                }
                if copy.end >= pair[1].base {
                    return true;
                }
            }
            false
        });
        unlike.map(|pair| pair[0].base)
    }

    /// The start of the first local segment that must stay, if all below `wanted` may go.
    fn removable_to(&self, wanted: Offset) -> Offset {
        let confirmed = self.confirmed.borrow();
        let last = self.local_copies().into_iter().take_while(|copy| confirmed.contains(&copy.segment.id)).last();
        let machine = self.log.machine.borrow();
        machine.segment_start_at(last.map_or(machine.local_start(), |last| last.end).min(wanted))
    }
}

impl<S: ShardSys> Tiering<S> {
    /// Returns the reason if a copy is missing.
    pub(super) async fn apply_local_retention(
        self: &Rc<Self>,
        partition: &Rc<TieredPartition<S>>,
    ) -> Result<Option<String>, StepError> {
        let log = &partition.log;
        if !log.is_tiered() {
            partition.confirmed.take();
            return Ok(None);
        }
        if !log.machine.borrow().has_all_epochs() {
            // A follower has no epochs for a moment while it replaces its log.
            return Ok(partition.led_in().map(|_| {
                "the leader epochs do not cover the oldest records, so nothing is copied; restart this broker, and if \
                 that does not help, delete those records"
                    .to_owned()
            }));
        }
        let file_times = log.file_times().await?;
        let expired = log.machine.borrow().locally_expired(&file_times, self.shard.sys.wall());
        // While older segments wait for their upload, rolls would only make small ones.
        if expired.is_some_and(|it| it.includes_active) && partition.copied_to() >= log.machine.borrow().active().base {
            log.end_active_segment().await;
            self.begin_uploads(partition);
        }
        let expired_to = expired.map_or(Offset(0), |expired| expired.log_start);
        let wanted = if log.is_near_floor() {
            // Each round takes one more segment of every log, until there is room.
            let second = log.machine.borrow().segments().get(1).map(|second| second.base);
            second.map_or(expired_to, |second| second.max(expired_to))
        } else {
            self.leading.oldest_needed(log.key).map_or(expired_to, |needed| needed.min(expired_to))
        };
        let mut missing = self.confirm_copies(partition, wanted).await;
        let mut removable_to = partition.removable_to(wanted);
        if let Some(base) = partition.first_unlike_its_copies(removable_to) {
            removable_to = base;
            missing = Ok(Some(format!(
                "the copies of offset {base} and later are older than the local records, so those stay; after a restore \
                 of the cluster's metadata, consume them and delete them with `corelane records delete`"
            )));
        }
        if removable_to > log.machine.borrow().segments()[0].base {
            let (verified_to, absent) = self.verify_copies(partition, removable_to).await?;
            missing = absent.map_or(missing, |absent| Ok(Some(absent)));
            log.remove_copied_segments(&|| partition.removable_to(verified_to)).await?;
        }
        missing
    }

    /// Looks at the copies below `end` once more, because days may have passed. Returns the offset up to which they are
    /// there, and the reason if that is lower. Near the floor, the earlier look counts if the store does not answer.
    async fn verify_copies(
        &self,
        partition: &TieredPartition<S>,
        end: Offset,
    ) -> Result<(Offset, Option<String>), StepError> {
        let log = &partition.log;
        let sys = &self.shard.sys;
        let mut verified_to = log.machine.borrow().local_start();
        for copy in partition.local_copies() {
            if verified_to >= end {
                break;
            }
            let patience = async {
                while !log.is_near_floor() {
                    sys.sleep_until(sys.now().plus_ms(RESUME_INTERVAL_MS)).await;
                }
                sys.sleep_until(sys.now().plus_ms(REMOTE_VERIFICATION_MS_MAX)).await;
            };
            match first_of(self.verify(log, &copy.segment), patience).await {
                Either::First(Ok(())) => verified_to = copy.end,
                Either::First(Err(error)) if matches!(error.fault, StoreFault::NotFound | StoreFault::Damaged) => {
                    let is_listed = self.is_still_finished(log, &copy.segment).await?;
                    return Ok((verified_to, is_listed.then(|| format!("{error}, so the local segment stays"))));
                }
                Either::First(Err(error)) if error.fault == StoreFault::NoBucket || !log.is_near_floor() => {
                    return Err(error.into());
                }
                _ => break,
            }
        }
        Ok((end, None))
    }

    /// Reads the manifest, and the last bytes of the other two objects.
    async fn verify(&self, log: &PartitionLog<S>, segment: &RemoteSegment) -> Result<(), StoreError> {
        let keys = self.tier.keys(&log.topic, log.key, segment);
        let manifest = self.tier.manifest(&keys).await?;
        for (key, bytes) in [(keys.log, manifest.stored_log_bytes()), (keys.indexes, manifest.indexes_bytes())] {
            if let Some(last) = bytes.checked_sub(1) {
                self.tier.call(StoreCall::Get { key, range: Some(last..bytes), bytes_max: 1 }).await?;
            }
        }
        Ok(())
    }

    /// False if the leader has just deleted it.
    async fn is_still_finished(&self, log: &PartitionLog<S>, segment: &RemoteSegment) -> Result<bool, StepError> {
        let history = log.load_remote_history(Freshness::Current).await?;
        Ok(history.get(segment.id).is_some_and(|now| now.state == segment.state))
    }

    /// Looks for the manifests of the copies below `wanted`, and of a few more. Their local segments can then make room
    /// during an outage of the store.
    async fn confirm_copies(
        &self,
        partition: &TieredPartition<S>,
        wanted: Offset,
    ) -> Result<Option<String>, StepError> {
        let log = &partition.log;
        let copies = partition.local_copies();
        let known = partition.confirmed.take();
        partition
            .confirmed
            .replace(copies.iter().map(|copy| copy.segment.id).filter(|id| known.contains(id)).collect());
        let mut early = 0;
        for Readable { segment, .. } in copies.iter().filter(|copy| !known.contains(&copy.segment.id)) {
            early += usize::from(segment.start >= wanted);
            if early > REMOTE_EARLY_CONFIRMATIONS_MAX || self.shard.stopping.get() {
                break;
            }
            let key = self.tier.keys(&log.topic, log.key, segment).manifest;
            if self.exists(&key).await? {
                partition.confirmed.borrow_mut().insert(segment.id);
                continue;
            }
            let is_missing = self.is_still_finished(log, segment).await?;
            return Ok(is_missing.then(|| {
                format!("the store of this node lacks {key}, so the local segment stays; all nodes need the same store")
            }));
        }
        Ok(None)
    }
}
