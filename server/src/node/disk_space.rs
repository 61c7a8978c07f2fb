//! Compares the free space of each data directory with its minimum, and keeps its [reserve file](refill_reserve)
//! filled.

use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use corelane_core::config::FLOOR_SETTING;
use corelane_core::limits::{HOUSEKEEPING_INTERVAL_MS, RESUME_INTERVAL_MS};

use crate::shard::{Shard, ShardSys};
use crate::storage::{DiskId, LogDirectory, refill_reserve};

/// Fills the reserve files. Each directory then gets its own task, so that a disk that hangs delays no other.
pub(super) async fn reserve_and_watch<S: ShardSys>(shard: &Rc<Shard<S>>) {
    for (disk, _) in shard.directories().online() {
        check(shard, disk, true).await;
        shard.sys.spawn("disk space", watch(Rc::clone(shard), disk));
    }
}

async fn watch<S: ShardSys>(shard: Rc<Shard<S>>, disk: DiskId) {
    let directory = &shard.directories()[disk];
    let mut is_logged_below = false;
    loop {
        if directory.is_below_floor() != is_logged_below {
            is_logged_below = !is_logged_below;
            log_floor(directory, is_logged_below);
        }
        let was_full = directory.is_full();
        // Other programs may take the blocks that a write has released and no longer needs.
        let interval_ms = if directory.needs_room() { HOUSEKEEPING_INTERVAL_MS } else { RESUME_INTERVAL_MS };
        shard.sys.sleep_until(shard.sys.now().plus_ms(interval_ms)).await;
        if shard.stopping.get() {
            return;
        }
        // Two threads that change the length at once can leave a hole.
        check(&shard, disk, was_full).await;
    }
}

fn log_floor(directory: &LogDirectory, is_below: bool) {
    let path = directory.path.display();
    if is_below {
        let resume_bytes = directory.shared.floor.resume_bytes();
        tracing::warn!(%path, floor_bytes = directory.floor_bytes(), resume_bytes,
            "this disk is nearly full, so producers are refused; delete topics or records, lower their retention, \
             enlarge it, or lower {FLOOR_SETTING}; for a tiered topic, check the store instead");
    } else {
        tracing::warn!(%path, "this disk has room for producers again");
    }
}

async fn check<S: ShardSys>(shard: &Shard<S>, disk: DiskId, may_have_holes: bool) {
    let start = Arc::clone(&shard.catalog().start);
    let directory = &shard.directories()[disk];
    // Order: the measurement may miss the appends that are counted from now on.
    let counted_bytes = directory.shared.floor.counted_bytes();
    let Ok(space) = shard.sys.disk_space(directory.path.clone()).await else { return };
    directory.shared.is_full.store(space.is_full(), Ordering::Relaxed);
    if directory.has_partitions && shard.settings.config.is_broker {
        let floor_bytes = shard.catalog().broker.floor_bytes(space.total_bytes);
        directory.shared.floor.measured(floor_bytes, space.usable_bytes, counted_bytes);
    }
    // Estimate the number of partitions from this shard. An exact count would scan the whole cluster's metadata.
    let partitions = (shard.storage.disk(disk).logs() + 1) * usize::from(shard.sys.shards());
    // Partitions that were placed by load may all be on other shards.
    let partitions = partitions + start.recorded_loads.len();
    let fills_holes = may_have_holes && !space.is_full();
    if let Err(error) = refill_reserve(&shard.sys, &directory.path, partitions, space, fills_holes).await {
        tracing::debug!(path = %directory.path.display(), %error, "the reserve file could not be filled");
    }
}
