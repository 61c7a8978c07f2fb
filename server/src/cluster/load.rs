//! Measures this broker's disks and the traffic of its partitions, for the plans of the controller and of commands.

use std::collections::BTreeMap;

use corelane_control::controller::mover::sizes::LogKey;
use corelane_control::health::load_rows;
use corelane_control::planner::disks::Disk;
use corelane_control::planner::{Room, Traffic};
use corelane_core::base::{PartitionIndex, Uuid};
use corelane_core::limits::TRAFFIC_ROW_PARTITIONS_MAX;

use crate::shard::calls::PartitionTraffic;
use crate::shard::{Shard, ShardSys};
use crate::storage::{CheckpointOffsets, PartitionKey};
use crate::task_sync::collect_paced;

pub(crate) async fn traffic_of_shard<S: ShardSys>(shard: &Shard<S>) -> Vec<(PartitionKey, Traffic)> {
    let mut found = Vec::new();
    let mut last = Uuid::ZERO;
    while let Some((topic, counters)) = shard.counters.traffic.after(last) {
        last = topic;
        for index in (0..).map(PartitionIndex) {
            shard.sys.pace_small_step().await;
            let Some(traffic) = counters.partitions.get(index, shard.sys.recent()) else { break };
            found.extend((traffic.sum() > 0).then_some((PartitionKey { topic, index }, traffic)));
        }
    }
    found
}

pub(super) async fn traffic<S: ShardSys>(shard: &Shard<S>) -> Vec<(LogKey, Traffic)> {
    let mut sums = BTreeMap::<LogKey, Traffic>::new();
    for to in shard.all_shards() {
        for (key, part) in shard.call(to, PartitionTraffic).await {
            shard.sys.pace_small_step().await;
            sums.entry((key.topic, key.index)).or_default().include(part);
        }
    }
    collect_paced(&shard.sys, sums.into_iter()).await
}

/// Returns each data directory, and the room of the whole broker, in which each file system counts once.
pub(super) async fn disks<S: ShardSys>(shard: &Shard<S>, logs: &[CheckpointOffsets]) -> (Vec<Disk>, Room) {
    let mut disks = vec![Disk::default(); shard.directories().all().len()];
    for (id, directory) in shard.directories().of_partitions().filter(|(_, it)| !it.is_broken()) {
        let Some(space) = directory.space(&shard.sys).await else { continue };
        let mut room = Room::default();
        room.add_disk(space.total_bytes, space.usable_bytes, directory.floor_bytes());
        if directory.is_failing() || directory.is_cordoned() || directory.pauses_copies() {
            room = room.closed();
        }
        // Quotas can give the directories of one file system sizes of their own.
        let file_system = if space.file_system == 0 { 0 } else { space.file_system ^ space.total_bytes.reverse_bits() };
        disks[id.index()] = Disk { room: Some(room), is_cordoned: directory.is_cordoned(), file_system };
    }
    let has_open_disk = disks.iter().any(Disk::is_open);
    let mut sum = Room::default();
    let mut counted = Vec::new();
    for is_cordoned in [false, true] {
        for (index, disk) in disks.iter().enumerate() {
            let Some(room) = disk.room.filter(|_| disk.is_cordoned == is_cordoned) else { continue };
            if disk.file_system != 0 && counted.contains(&disk.file_system) {
                continue;
            }
            if is_cordoned && has_open_disk {
                sum.space.used_bytes +=
                    logs.iter().filter(|it| it.directory.index() == index).map(|it| it.bytes).sum::<u64>();
            } else {
                sum.include(room);
                counted.push(disk.file_system);
            }
        }
    }
    (disks, sum)
}

/// The values of [`load_rows::KEY`].
pub(crate) async fn rows<S: ShardSys>(shard: &Shard<S>) -> Vec<String> {
    let catalog = shard.catalog();
    let has_cordon = shard.directories().all().iter().any(|directory| directory.is_cordoned());
    let logs = if has_cordon { shard.checkpoint_offsets(shard.all_shards()).await } else { Vec::new() };
    let (measured, room) = disks(shard, &logs).await;
    let mut rows = vec![load_rows::write_room(room)];
    for (id, _) in shard.directories().of_partitions() {
        load_rows::append_file_system(&mut rows[0], measured[id.index()].file_system);
    }
    for partitions in traffic(shard).await.chunks(TRAFFIC_ROW_PARTITIONS_MAX) {
        shard.sys.pace().await;
        let lines = partitions.iter().filter_map(|&((topic, index), traffic)| {
            Some(load_rows::write_traffic(&catalog.image.topic_by_id(topic)?.name, index, traffic))
        });
        rows.push(lines.collect());
    }
    rows
}
