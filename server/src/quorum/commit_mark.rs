//! The file `committed-offset` beside the metadata log of a node that is not the only voter.
//!
//! Without it, a broker that starts would take its whole copy for uncommitted. A controller that was formatted again
//! with the cluster's id could then replace it, and the broker would put all its partitions aside.
//!
//! The file holds an end offset and the epoch of the record before it. It may be missing or behind, which only protects
//! less. It may be ahead of a broker's copy that has lost its end, and is then ignored. A controller writes it only
//! for synced records, so there it shows damage.

use std::path::PathBuf;
use std::rc::Rc;

use corelane_core::base::{LeaderEpoch, Offset};
use corelane_core::limits::METADATA_COMMIT_MARK_INTERVAL_MS;
use corelane_core::metadata::MetadataPosition;

use super::{Quorum, store};
use crate::shard::{Shard, ShardSys};

fn path<S: ShardSys>(shard: &Shard<S>) -> PathBuf {
    store::directory(shard).join("committed-offset")
}

pub(super) async fn read<S: ShardSys>(shard: &Shard<S>) -> Option<(Offset, LeaderEpoch)> {
    let bytes = shard.sys.read_file(path(shard)).await.ok()??;
    let (end, epoch) = str::from_utf8(&bytes).ok()?.trim_end().split_once(' ')?;
    Some((Offset(end.parse().ok()?), LeaderEpoch(epoch.parse().ok()?)))
}

/// Rewrites the file after the shards have applied changes, until the node stops.
pub(super) async fn keep<S: ShardSys>(quorum: Rc<Quorum<S>>) {
    let (shard, mut written) = (&quorum.shard, Offset(0));
    while !shard.stopping.get() {
        let published = quorum.published.next();
        let MetadataPosition { end_offset, epoch, .. } = quorum.published_image.borrow().position;
        if end_offset == written || shard.decides_alone() {
            published.await;
            continue;
        }
        if !quorum.replica().is_log_written() {
            quorum.driven.next().await;
            continue;
        }
        written = end_offset;
        if let Err(error) = shard.sys.replace_file(&path(shard), format!("{end_offset} {epoch}\n").into()).await {
            tracing::debug!(%error, "the committed offset of the metadata log could not be written");
        }
        shard.sys.sleep_until(shard.sys.now().plus_ms(METADATA_COMMIT_MARK_INTERVAL_MS)).await;
    }
}
