//! The partitions of one shard that have recent writes with `acks=1` or `acks=0`, and have followers.
//!
//! | the first such write | the record is in | the report is in | a silent leader |
//! | --- | --- | --- | --- |
//! | is appended | the leader's page cache | nothing | loses the partition, and then refuses the write |
//! | is [reported](super::reporting) | the same | the sockets to the voters | keeps the partition |
//! | is acknowledged | the same | the same | keeps the partition |
//!
//! Later writes only renew the entry. It ends after three sweeps without one, once its records are committed.

use std::cell::RefCell;
use std::rc::Rc;

use corelane_core::base::Offset;
use corelane_core::id_map::IdMap;
use corelane_core::limits::WRITE_REPORT_INTERVAL_MS;

use super::own_pause::PauseGate;
use crate::shard::calls::ReportWrites;
use crate::shard::{Shard, ShardSys};
use crate::storage::{Acks, AppendItem, AppendResult, PartitionKey};
use crate::sys::Class;

#[derive(Clone, Copy)]
enum Stage {
    /// Since the last sweep.
    Written,
    /// Its last write may still be in progress.
    Idle,
    /// The high watermark has to reach this offset.
    Replicating(Offset),
}

struct Entry {
    is_reported: bool,
    stage: Stage,
}

/// See the module. It has one entry for each partition of the shard at most.
#[derive(Default)]
pub(crate) struct RecentWrites {
    entries: RefCell<IdMap<PartitionKey, Entry>>,
    /// The appends that have begun since the last sweep share this. `None` while no task sweeps.
    period: RefCell<Option<Rc<()>>>,
}

/// The batches of one append that wait for no follower.
pub(crate) struct Writes {
    _period: Rc<()>,
    /// Those that must be reported first, with their places in the append.
    unreported: Vec<(usize, PartitionKey)>,
}

impl RecentWrites {
    /// Notes the batches of an append before it begins. [`confirm`](Self::confirm) must follow.
    pub(crate) fn note<S: ShardSys>(self: &Rc<Self>, shard: &Rc<Shard<S>>, items: &[AppendItem]) -> Option<Writes> {
        // All batches of an append come from one request.
        if !shard.settings.config.cluster.has_fast_failover || items.first()?.acks == Acks::All {
            return None;
        }
        let mut entries = self.entries.borrow_mut();
        let mut unreported = Vec::new();
        for (place, key) in items.iter().map(|item| item.partition).enumerate() {
            if let Some(entry) = entries.get_mut(&key) {
                entry.stage = Stage::Written;
                unreported.extend((!entry.is_reported).then_some((place, key)));
            } else if shard.partitions.get(key).is_some_and(|log| !log.is_alone() && log.check_leads().is_ok()) {
                entries.insert(key, Entry { is_reported: false, stage: Stage::Written });
                unreported.push((place, key));
            }
        }
        if entries.is_empty() {
            return None;
        }
        drop(entries);
        let known = self.period.borrow().clone();
        let period = known.unwrap_or_else(|| {
            let period = Rc::clone(self.period.borrow_mut().insert(Rc::default()));
            shard.sys.spawn_as(Class::Light, "recent writes", Rc::clone(self).sweep(Rc::clone(shard)));
            period
        });
        Some(Writes { _period: period, unreported })
    }

    /// Reports the first writes before they are acknowledged.
    pub(crate) async fn confirm<S: ShardSys>(
        &self,
        shard: &Shard<S>,
        pause: &PauseGate,
        writes: Writes,
        results: &mut [AppendResult],
    ) {
        let added = writes.unreported.iter().map(|(_, key)| *key).collect();
        shard.call(shard.sys.control(), ReportWrites(added, Vec::new())).await;
        // After a pause, the report may have come too late.
        pause.opened(shard).await;
        for (place, key) in &writes.unreported {
            if let Some(entry) = self.entries.borrow_mut().get_mut(key) {
                entry.is_reported = true;
            }
            let refusal = shard.partitions.get(*key).and_then(|log| log.check_leads().err());
            if let Some((result, refusal)) = results.get_mut(*place).filter(|result| result.is_ok()).zip(refusal) {
                *result = Err(refusal);
            }
        }
    }

    /// Ends old entries until none is left.
    async fn sweep<S: ShardSys>(self: Rc<Self>, shard: Rc<Shard<S>>) {
        let sys = &shard.sys;
        let mut earlier = None;
        while !self.entries.borrow().is_empty() && !shard.stopping.get() {
            sys.sleep_until(sys.now().plus_ms(WRITE_REPORT_INTERVAL_MS)).await;
            // An append on a slow disk has no offset yet.
            if earlier.as_ref().is_some_and(|period| Rc::strong_count(period) > 1) {
                continue;
            }
            earlier = self.period.replace(Some(Rc::default()));
            let keys = Vec::from_iter(self.entries.borrow().keys().copied());
            let mut ended = Vec::new();
            for key in keys {
                sys.pace_small_step().await;
                ended.extend(self.age(&shard, key).then_some(key));
            }
            // Order: the call is posted before the report of any later write.
            ended.retain(|key| !self.entries.borrow().contains_key(key));
            if !ended.is_empty() && !shard.stopping.get() {
                shard.call(sys.control(), ReportWrites(Vec::new(), ended)).await;
            }
        }
        self.period.take();
    }

    /// Moves an entry to its next stage. Returns whether it has ended.
    fn age<S: ShardSys>(&self, shard: &Shard<S>, key: PartitionKey) -> bool {
        let mut entries = self.entries.borrow_mut();
        let Some(entry) = entries.get_mut(&key) else { return false };
        let log = shard.partitions.get(key).filter(|log| log.check_leads().is_ok());
        entry.stage = match (entry.stage, log) {
            (Stage::Written, _) => Stage::Idle,
            (Stage::Idle, Some(log)) => Stage::Replicating(log.machine().log_end()),
            (Stage::Replicating(end), Some(log)) if log.machine().high_watermark() < end => return false,
            _ => return entries.remove(&key).is_some(),
        };
        false
    }
}

impl Writes {
    pub(crate) fn need_report(&self) -> bool {
        !self.unreported.is_empty()
    }
}
