//! Each replica removes its own copied segments, by `local.retention.*` or because its disk needs room.
//!
//! It first [makes sure](super::confirmation) of each copy in its own store. A node with another bucket, or with a
//! directory that the others do not share, then keeps its segments.

use std::rc::Rc;

use corelane_core::base::Offset;
use corelane_core::limits::{
    REMOTE_FULL_DISK_ROLL_BYTES_MIN, REMOTE_RECENT_COPIES_MAX, REMOTE_SMALL_SEGMENT_BYTES, REMOTE_VERIFICATION_MS_MAX,
    RESUME_INTERVAL_MS,
};
use corelane_core::remote::store::StoreFault;

use super::{StepError, TieredPartition, Tiering};
use crate::shard::ShardSys;
use crate::storage::{PartitionLog, tiered};
use crate::task_sync::{Either, first_of};

impl<S: ShardSys> TieredPartition<S> {
    /// The first local segment below `end` that has a newer record than all its copies. Those have other records then,
    /// because a restore of the cluster's metadata has let a leader use an epoch twice.
    pub(super) fn first_unlike_its_copies(&self, end: Offset) -> Option<Offset> {
        let machine = self.log.machine();
        let history = self.log.remote_reader().history().unwrap_or_default();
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
        let machine = self.log.machine();
        let history = self.log.remote_reader().history().unwrap_or_default();
        let mut end = machine.local_start();
        for copy in history.chain(end, machine.lineage()) {
            end = confirmed.get(&copy.segment.id).map_or(end, |to| end.max(copy.end.min(*to)));
            if end < copy.end || end >= wanted {
                break;
            }
        }
        machine.segment_start_at(end.min(wanted))
    }

    /// Whether the active segment should end, so that it can be uploaded and removed.
    fn is_roll_due(&self, is_expired: bool) -> bool {
        let log = &self.log;
        let (active, log_end, settings) = {
            let machine = log.machine();
            (*machine.active(), machine.log_end(), machine.settings().clone())
        };
        let needs_room = settings.tiering.is_some_and(|rules| rules.copies)
            && ((log.local.is_near_floor() && active.bytes >= REMOTE_SMALL_SEGMENT_BYTES)
                || (log.local.is_at_floor() && active.bytes >= REMOTE_FULL_DISK_ROLL_BYTES_MIN));
        // While older segments wait for their upload, rolls would only make small ones.
        if !(is_expired || needs_room) || self.copied_to() < active.base {
            return false;
        }
        // A segment for each quiet spell would fill the list of remote segments.
        let is_small = |bytes: u64| bytes < REMOTE_SMALL_SEGMENT_BYTES.min(settings.roll.segment_bytes / 2);
        let history = log.remote_reader().history().unwrap_or_default();
        let small = history.segments().rev().take(REMOTE_RECENT_COPIES_MAX).filter(|it| is_small(it.bytes)).count();
        needs_room || !is_small(active.bytes) || small < REMOTE_RECENT_COPIES_MAX / 2 || self.copied_to() >= log_end
    }
}

impl<S: ShardSys> Tiering<S> {
    /// Also notes why a segment stays although it has a copy.
    pub(super) async fn apply_local_retention(
        self: &Rc<Self>,
        partition: &Rc<TieredPartition<S>>,
    ) -> Result<(), StepError> {
        let log = &partition.log;
        if !log.is_tiered() {
            partition.confirmed.take();
            partition.losses.take();
            partition.kept.take();
            return Ok(());
        }
        if !log.machine().has_all_epochs() {
            // A follower has no epochs for a moment while it replaces its log.
            partition.kept.replace(partition.led_in().map(|_| {
                "the leader epochs do not cover the oldest records, so nothing is copied; restart this broker, and if \
                 that does not help, consume those records and then delete them"
                    .to_owned()
            }));
            return Ok(());
        }
        let file_times = tiered::file_times(log).await?;
        let expired = log.machine().locally_expired(&file_times, self.shard.sys.wall());
        if partition.is_roll_due(expired.is_some_and(|it| it.includes_active)) {
            tiered::end_active_segment(log).await;
            self.begin_uploads(partition);
        }
        let expired_to = expired.map_or(Offset(0), |expired| expired.log_start);
        let wanted = if log.local.is_near_floor() {
            // Each round takes one more segment of every log, until there is room.
            let second = log.machine().segments().get(1).map(|second| second.base);
            second.map_or(expired_to, |second| second.max(expired_to))
        } else {
            self.leading.oldest_needed(log.key).map_or(expired_to, |needed| needed.min(expired_to))
        };
        let first = log.machine().segments()[0].base;
        // A store that hangs must not keep the segments whose copies are confirmed.
        let patience = async {
            if partition.removable_to(wanted) <= first {
                std::future::pending::<()>().await;
            }
            self.lose_patience(log).await;
        };
        let mut result = match first_of(self.confirm_copies(partition, wanted), patience).await {
            Either::First(result) => result,
            Either::Second(()) => Ok(()),
        };
        let confirmed_to = partition.removable_to(wanted);
        let unlike = partition.first_unlike_its_copies(confirmed_to);
        let removable_to = unlike.unwrap_or(confirmed_to);
        if removable_to > first {
            let (verified_to, verified) = self.verify_copies(partition, removable_to).await;
            result = tiered::remove_copied_segments(log, &|| partition.removable_to(verified_to))
                .await
                .map_err(StepError::from)
                .and(verified)
                .and(result);
        }
        if result.is_ok() && !log.local.is_near_floor() && partition.is_patrol_due.take() {
            result = self.patrol(partition).await;
        }
        let unlike = unlike.map(|base| {
            format!(
                "the copies of offset {base} and later are older than the local records, so those stay; after a restore \
                 of the cluster's metadata, consume the partition from its start, and only then delete those records and \
                 all earlier ones with `corelane records delete`"
            )
        });
        partition.kept.replace(partition.first_loss().or(unlike));
        result
    }

    /// Returns once the store has had its time, while the disk is near its floor.
    async fn lose_patience(&self, log: &PartitionLog<S>) {
        let sys = &self.shard.sys;
        while !log.local.is_near_floor() {
            sys.sleep_until(sys.now().plus_ms(RESUME_INTERVAL_MS)).await;
        }
        sys.sleep_until(sys.now().plus_ms(REMOTE_VERIFICATION_MS_MAX)).await;
    }

    /// Looks at the copies below `end` once more, because days may have passed. Returns the offset up to which they are
    /// there. Near the floor, the earlier look counts if the store does not answer.
    async fn verify_copies(&self, partition: &TieredPartition<S>, end: Offset) -> (Offset, Result<(), StepError>) {
        let log = &partition.log;
        let mut verified_to = log.machine().local_start();
        for copy in partition.local_copies() {
            if verified_to >= end {
                break;
            }
            match first_of(self.look_at(partition, &copy.segment), self.lose_patience(log)).await {
                Either::First(Ok(true)) => verified_to = copy.end,
                Either::First(Ok(false)) => return (verified_to, Ok(())),
                Either::First(Err(StepError::Store(error)))
                    if error.fault != StoreFault::NoBucket && log.local.is_near_floor() =>
                {
                    break;
                }
                Either::First(Err(error)) => return (verified_to, Err(error)),
                Either::Second(()) => break,
            }
        }
        (end, Ok(()))
    }
}
