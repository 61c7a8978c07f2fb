//! Tells the active controller the sizes of this broker's logs and its free space, during a balance or a removal.

use std::rc::Rc;

use corelane_control::controller::mover::sizes::to_requests;
use corelane_control::planner::Room;
use corelane_core::limits::{CONTROLLER_TIMEOUT_MS, OPERATION_PARTITIONS_PER_MS, SIZE_REPORT_PAUSE_MS};

use super::controllers::ControllerChannel;
use super::membership::Cluster;
use crate::replication::throttling::is_copy;
use crate::shard::{Shard, ShardSys};
use crate::storage::PartitionKey;
use crate::storage::files::checkpoints::CheckpointOffsets;

/// Sends reports until the node stops.
pub(super) async fn send<S: ShardSys>(shard: Rc<Shard<S>>, cluster: Rc<Cluster<S>>) {
    let (node, quorum) = (shard.settings.config.node_id, &cluster.quorum);
    let channel = ControllerChannel::new(&shard.sys, node, &quorum.leader, &shard.settings.access.controllers);
    while !shard.stopping.get() {
        if !quorum.committed().operations().is_moving() && quorum.committed().operations().rebuilding().is_none() {
            quorum.published.next().await;
            continue;
        }
        let image = quorum.committed();
        if quorum.status().leader.is_some_and(|leader| image.knows_operations(leader)) {
            let logs = shard.checkpoint_offsets(shard.all_shards()).await;
            let is_paused = logs.iter().any(|log| is_paused_copy(&shard, log));
            let room = if is_paused { Room::default() } else { measure_room(&shard).await };
            let logs = logs.into_iter();
            let logs = logs.filter_map(|log| Some(((image.topic_id(&log.topic)?, log.index), log.bytes))).collect();
            for request in to_requests(node, cluster.broker_epoch(), logs, room) {
                if let Err(error) = channel.decide(&shard, &request, CONTROLLER_TIMEOUT_MS, |it| it.error_code).await {
                    tracing::debug!(%error, "report of sizes not answered");
                    break;
                }
            }
        }
        let pause_ms = SIZE_REPORT_PAUSE_MS + image.partition_count() as u64 / OPERATION_PARTITIONS_PER_MS;
        shard.sys.sleep_until(shard.sys.now().plus_ms(pause_ms)).await;
    }
}

/// The room of other disks does not help such a copy.
fn is_paused_copy<S: ShardSys>(shard: &Shard<S>, log: &CheckpointOffsets) -> bool {
    let (catalog, node) = (shard.catalog(), shard.settings.config.node_id);
    let is_copied = |topic| is_copy(&catalog, PartitionKey { topic, index: log.index }, node);
    catalog.start.directories.0.get(log.directory).is_some_and(|directory| directory.pauses_copies())
        && catalog.image.topic_id(&log.topic).is_some_and(is_copied)
}

async fn measure_room<S: ShardSys>(shard: &Shard<S>) -> Room {
    let (catalog, mut room) = (shard.catalog(), Room::default());
    for (_, directory) in catalog.start.directories.of_partitions() {
        if !(directory.is_failing() || directory.is_cordoned() || directory.pauses_copies())
            && let Some(space) = directory.space(&shard.sys).await
        {
            room.add_disk(space.total_bytes, space.usable_bytes, directory.floor_bytes());
        }
    }
    room
}
