//! Each replica removes its own copied segments, by `local.retention.*` or because its disk needs room.
//!
//! It first finds each copy in its own store. A node with another bucket, or with a directory that the others do not
//! share, then keeps its segments.

use std::rc::Rc;

use corelane_core::base::Offset;
use corelane_core::limits::REMOTE_EARLY_CONFIRMATIONS_MAX;
use corelane_core::remote::history::Readable;

use super::{StepError, TieredPartition, Tiering};
use crate::shard::ShardSys;
use crate::storage::remote::Freshness;

impl<S: ShardSys> TieredPartition<S> {
    /// The copies of the local records, up to the first gap.
    fn local_copies(&self) -> Vec<Readable> {
        let machine = self.log.machine.borrow();
        let history = self.log.remote_history().unwrap_or_default();
        history.chain(machine.local_start(), machine.lineage()).collect()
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
            return Ok(None);
        }
        if !log.machine.borrow().has_all_epochs() {
            return Ok(Some(
                "the leader epochs do not cover the oldest records, so nothing is copied until those are deleted"
                    .to_owned(),
            ));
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
        let confirmed = self.confirm_copies(partition, wanted).await;
        if partition.removable_to(wanted) > log.machine.borrow().segments()[0].base {
            log.remove_copied_segments(&|| partition.removable_to(wanted)).await?;
        }
        confirmed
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
            // The leader may just have deleted it.
            let history = log.load_remote_history(Freshness::Current).await?;
            let is_missing = history.get(segment.id).is_some_and(|now| now.state == segment.state);
            return Ok(is_missing.then(|| {
                format!("the store of this node lacks {key}, so the local segment stays; all nodes need the same store")
            }));
        }
        Ok(None)
    }
}
