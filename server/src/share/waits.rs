//! Reports why share partitions wait. It loads none and changes none.

use std::ops::Bound;
use std::rc::Rc;

use corelane_control::health::{Affected, QueueWait};
use corelane_core::base::{Offset, Timestamp};
use corelane_core::limits::{
    FULL_WINDOW_WARNING_MS, METRICS_GROUP_NAME_BYTES_MAX, SHARE_OVERDUE_READ_OFFSETS, SHARE_OVERDUE_READS_MAX,
    SHARE_WAITS_METRICS_MAX,
};

use super::Shares;
use super::state::{Active, Entry, EntryKey};
use crate::counters::share::{PartitionWait, WaitsReport};
use crate::shard::ShardSys;
use crate::storage::{BatchQuery, PartitionKey};

impl<S: ShardSys> Shares<S> {
    /// The waits of a group in those of the partitions that this shard leads, each with its place in the list.
    pub(crate) async fn waits(&self, group: &str, partitions: &[PartitionKey]) -> Vec<(usize, Option<QueueWait>)> {
        let number = self.groups.borrow().get(group).and_then(|group| Some(group.upgrade()?.number));
        let mut found = Vec::new();
        for (place, &partition) in partitions.iter().enumerate() {
            if self.led_log(partition).is_ok() {
                let active = number.and_then(|number| self.entry((number, partition))?.active());
                let waits = active.map(|active| active.machine.borrow().waits(visible_end(&active)));
                found.push((place, waits.and_then(|waits| QueueWait::of(&waits, self.shard.sys.now()))));
                self.shard.sys.pace().await;
            }
        }
        found
    }

    /// The waits of all groups. If there are too many, full windows come first.
    pub(super) async fn report_waits(&self) -> WaitsReport {
        let mut report = WaitsReport::default();
        let mut full = Vec::new();
        let mut others = Vec::new();
        let mut after = Bound::Unbounded;
        while let Some(entry) = self.entry_after(after) {
            after = Bound::Excluded(entry.key());
            if let Some(active) = entry.active().filter(|it| it.machine.borrow().may_wait(visible_end(it))) {
                let is_full = active.machine.borrow().is_full(visible_end(&active));
                report.full_windows += u64::from(is_full);
                report.left_out += 1;
                let list = if is_full { &mut full } else { &mut others };
                if list.len() < SHARE_WAITS_METRICS_MAX && entry.group.id.len() <= METRICS_GROUP_NAME_BYTES_MAX {
                    list.push(entry);
                }
            }
            self.shard.sys.pace().await;
        }
        for entry in full.iter().chain(&others).take(SHARE_WAITS_METRICS_MAX) {
            report.left_out -= 1;
            let Some(active) = entry.active() else { continue };
            let waits = active.machine.borrow().waits(visible_end(&active));
            report.partitions.push(PartitionWait {
                group: entry.group.id.clone(),
                partition: (entry.partition.topic, entry.partition.index),
                wait: QueueWait::of(&waits, self.shard.sys.now()),
                overdue_ms: overdue_ms(&active, waits.first_undelivered).await,
            });
            self.shard.sys.pace().await;
        }
        report
    }

    /// The full windows that stand still. That of a busy queue with a backlog is full too, but moves.
    pub(crate) async fn stuck_windows(&self) -> Affected {
        let mut stuck = Affected::default();
        let mut after = Bound::Unbounded;
        while let Some(entry) = self.entry_after(after) {
            after = Bound::Excluded(entry.key());
            // A healthy worker may need the whole time of its lock.
            let patience_ms = entry.group.settings.get().lock_ms.max(FULL_WINDOW_WARNING_MS);
            if let Some(active) = entry.active()
                && active.machine.borrow().is_full(visible_end(&active))
                && active.admitted.get().1.plus_ms(patience_ms) <= self.shard.sys.now()
            {
                stuck.add(&entry.group.id);
            }
            self.shard.sys.pace_small_step().await;
        }
        stuck
    }

    pub(super) fn entry_after(&self, after: Bound<EntryKey>) -> Option<Rc<Entry<S>>> {
        self.entries.borrow().range((after, Bound::Unbounded)).next().map(|(_, entry)| Rc::clone(entry))
    }
}

fn visible_end<S: ShardSys>(active: &Active<S>) -> Offset {
    active.log.visible_end(active.machine.borrow().settings().committed_only)
}

/// The time since the first record from this offset on was due by its timestamp. `None` without a delay, or if unknown.
async fn overdue_ms<S: ShardSys>(active: &Active<S>, mut from: Offset) -> Option<u64> {
    let settings = Some(*active.machine.borrow().settings()).filter(|settings| settings.delay_ms > 0)?;
    for _ in 0..SHARE_OVERDUE_READS_MAX {
        if from >= visible_end(active) {
            return Some(0);
        }
        if active.log.machine().is_remote(from) {
            // A metric starts no download. The record is at least as old as the newest of its segment.
            return overdue_since(active, active.log.remote_reader().max_timestamp(from)?, settings.delay_ms);
        }
        let query = BatchQuery {
            offsets: from..from.plus(SHARE_OVERDUE_READ_OFFSETS),
            committed_only: settings.committed_only,
            bytes_max: u64::MAX,
            is_first_batch_whole: true,
        };
        let list = active.log.list_batches(&query).await.ok()?;
        if let Some(batch) = list.batches().iter().find(|batch| batch.is_deliverable()) {
            return overdue_since(active, batch.timestamp, settings.delay_ms);
        }
        from = list.batches().last()?.offsets.end;
    }
    None
}

fn overdue_since<S: ShardSys>(active: &Active<S>, timestamp: Timestamp, delay_ms: u64) -> Option<u64> {
    let due_ms = u64::try_from(timestamp.0).ok()?.saturating_add(delay_ms);
    Some(active.log.sys.wall().0.unsigned_abs().saturating_sub(due_ms))
}
