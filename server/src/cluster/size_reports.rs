//! Tells the active controller this broker's sizes, traffic and free space, during a balance or a removal.

use std::rc::Rc;
use std::sync::PoisonError;

use corelane_control::controller::mover::progress::Answer;
use corelane_control::controller::mover::sizes::{Load, to_requests};
use corelane_control::health::PlanProgress;
use corelane_control::planner::arrivals;
use corelane_core::compact::CompactCollect;
use corelane_core::limits::{CONTROLLER_TIMEOUT_MS, OPERATION_PARTITIONS_PER_MS, SIZE_REPORT_PAUSE_MS};

use super::controllers::ControllerChannel;
use super::disk_balance::DiskBalance;
use super::load;
use super::membership::Cluster;
use crate::replication::throttling::is_copy;
use crate::shard::calls::RemoteReadsFail;
use crate::shard::{Shard, ShardSys};
use crate::storage::{Availability, CheckpointOffsets, DiskId, PartitionKey};

/// Sends reports until the node stops.
pub(super) async fn send<S: ShardSys>(shard: Rc<Shard<S>>, cluster: Rc<Cluster<S>>) {
    let (node, quorum) = (shard.settings.config.node_id, &cluster.quorum);
    let channel = ControllerChannel::new(&shard.sys, node, &quorum.leader, &shard.settings.access.controllers);
    let mut of_disks = DiskBalance::default();
    let publish =
        |progress| *shard.node().control.plan_progress.lock().unwrap_or_else(PoisonError::into_inner) = progress;
    while !shard.stopping.get() {
        let published = quorum.published.next();
        let image = quorum.committed();
        of_disks.follow(&shard, &image).await;
        if !image.operations().is_moving() && !image.operations().healing_needs_sizes() {
            publish(None);
            published.await;
            continue;
        }
        if quorum.status().leader.is_some_and(|leader| image.can_balance(leader)) {
            let logs = shard.checkpoint_offsets(shard.all_shards()).await;
            let is_paused = logs.iter().any(|log| is_paused_copy(&shard, log));
            let (disks, room) = load::disks(&shard, &logs).await;
            let key = |log: &CheckpointOffsets| Some((image.topic_id(&log.topic)?, log.index));
            let sizes = logs.iter().filter_map(|log| Some((key(log)?, log.bytes))).collect();
            let refused =
                logs.iter().filter(|log| log.availability == Availability::Refused).filter_map(key).collect_set();
            let id_of = |index: usize| shard.directories()[DiskId::at(index)].id;
            let directories = arrivals::rooms(&disks).map(|(index, bytes)| (id_of(index), bytes)).collect();
            of_disks.advance(&shard, &image, disks, logs).await;
            let load = Load {
                room: if is_paused { room.closed() } else { room },
                directories,
                refused,
                traffic: load::traffic(&shard).await,
                disk_work: of_disks.work,
                lacks_disk_room: of_disks.lacks_room,
                is_remote_failing: is_remote_failing(&shard).await,
            };
            for request in to_requests(node, cluster.broker_epoch(), sizes, load) {
                let answer = match channel.decide(&shard, &request, CONTROLLER_TIMEOUT_MS, |it| it.error_code).await {
                    Ok(response) => Answer::of(&response),
                    Err(error) => {
                        tracing::debug!(%error, "report of sizes not answered");
                        break;
                    }
                };
                of_disks.is_due = answer.are_disks_due;
                publish(PlanProgress::of(answer.progress));
            }
        }
        let pause_ms = SIZE_REPORT_PAUSE_MS + image.partition_count() as u64 / OPERATION_PARTITIONS_PER_MS;
        shard.sys.sleep_until(shard.sys.now().plus_ms(pause_ms)).await;
    }
}

async fn is_remote_failing<S: ShardSys>(shard: &Shard<S>) -> bool {
    for to in shard.all_shards().filter(|_| shard.settings.config.remote.is_some()) {
        if shard.call(to, RemoteReadsFail).await {
            return true;
        }
    }
    false
}

/// The room of other disks does not help such a copy.
fn is_paused_copy<S: ShardSys>(shard: &Shard<S>, log: &CheckpointOffsets) -> bool {
    let (catalog, node) = (shard.catalog(), shard.settings.config.node_id);
    let is_copied = |topic| is_copy(&catalog, PartitionKey { topic, index: log.index }, node);
    shard.directories().get(log.directory).is_some_and(|directory| directory.pauses_copies())
        && catalog.image.topic_id(&log.topic).is_some_and(is_copied)
}
