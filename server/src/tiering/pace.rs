//! The pace of a node's uploads. A steady one keeps them from competing with clients in bursts.

use std::sync::atomic::Ordering;

use corelane_core::limits::{REMOTE_PACE_INTERVAL_MS, REMOTE_UPLOAD_BYTES_PER_SECOND_MIN};

use super::Tiering;
use crate::shard::ShardSys;
use crate::shard::calls::RecentRates;
use crate::task_sync::all_of;

impl<S: ShardSys> Tiering<S> {
    /// Works the pace out, unless this shard has just done so.
    pub(super) async fn renew_pace(&self) {
        let now = self.shard.sys.now();
        if self.paced_at.get().is_some_and(|at| now < at.plus_ms(REMOTE_PACE_INTERVAL_MS)) {
            return;
        }
        let catalog = self.shard.catalog();
        let bytes_per_second = match catalog.broker.remote.as_ref().and_then(|remote| remote.copy_bytes_per_second) {
            Some(quota) => quota,
            None if self.is_any_disk_near_floor() => u64::MAX,
            None => {
                let rates = all_of(self.shard.all_shards().map(|to| self.shard.call(to, RecentRates)).collect()).await;
                let produced: u64 = rates.iter().map(|rates| rates.bytes_in).sum();
                produced.saturating_mul(2).max(REMOTE_UPLOAD_BYTES_PER_SECOND_MIN)
            }
        };
        self.shard.node().upload_pace.store(bytes_per_second.max(1), Ordering::Relaxed);
        self.paced_at.set(Some(now));
    }
}
