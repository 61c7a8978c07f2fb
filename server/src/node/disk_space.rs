//! Watches the free space of each data directory, and keeps its [reserve file](reserve_file) filled.

use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use corelane_core::limits::{HOUSEKEEPING_INTERVAL_MS, RESUME_INTERVAL_MS};

use crate::shard::{Shard, ShardSys};
use crate::storage::files::reserve_file;

/// Fills the reserve files. Each directory then gets its own task, so that a disk that hangs delays no other.
pub(super) async fn reserve_and_watch<S: ShardSys>(shard: &Rc<Shard<S>>) {
    let start = Arc::clone(&shard.catalog().start);
    for (index, _) in start.directories.online() {
        check(shard, index, true).await;
        shard.sys.spawn("disk space", watch(Rc::clone(shard), index));
    }
}

async fn watch<S: ShardSys>(shard: Rc<Shard<S>>, index: usize) {
    loop {
        let was_full = shard.catalog().start.directories.0[index].is_full();
        // Other programs may take the blocks that a write has released and no longer needs.
        let interval_ms = if was_full { HOUSEKEEPING_INTERVAL_MS } else { RESUME_INTERVAL_MS };
        shard.sys.sleep_until(shard.sys.now().plus_ms(interval_ms)).await;
        if shard.stopping.get() {
            return;
        }
        // Two threads that change the length at once can leave a hole.
        check(&shard, index, was_full).await;
    }
}

async fn check<S: ShardSys>(shard: &Shard<S>, index: usize, may_have_holes: bool) {
    let start = Arc::clone(&shard.catalog().start);
    let directory = &start.directories.0[index];
    let Ok(space) = shard.sys.disk_space(directory.path.clone()).await else { return };
    directory.shared.is_full.store(space.is_full(), Ordering::Relaxed);
    // This shard stands for all, because a count in the metadata would walk over the whole cluster.
    let partitions = (shard.directories[index].logs() + 1) * usize::from(shard.sys.shards());
    let fills_holes = may_have_holes && !space.is_full();
    if let Err(error) = reserve_file::refill(&shard.sys, &directory.path, partitions, space, fills_holes).await {
        tracing::debug!(path = %directory.path.display(), %error, "the reserve file could not be filled");
    }
}
