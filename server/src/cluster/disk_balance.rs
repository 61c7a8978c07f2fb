//! This broker's part of a balance: it evens out its disks, and empties the cordoned ones.
//!
//! The broker plans for itself, but begins only when the controller says that no more replicas come or go. A restart
//! forgets the plan, and the next one begins from the logs as they lie then.

use std::sync::Arc;

use corelane_control::controller::mover::progress::Work;
use corelane_control::planner::disks::{self, Disk, Log};
use corelane_core::compact::CompactSort;
use corelane_core::limits::BALANCE_PLANS_MAX;
use corelane_core::metadata::MetadataImage;
use corelane_core::metadata::operations::BALANCE;

use crate::shard::{Shard, ShardSys};
use crate::storage::{Availability, CheckpointOffsets, DiskId, PartitionKey};

#[derive(Default)]
pub(super) struct DiskBalance {
    balance: Option<String>,
    plans: usize,
    /// The moves of the last plan that was begun.
    begun: Vec<Move>,
    /// Moves ran before the logs were listed, so the list may be outdated.
    was_moving: bool,
    pub(super) is_due: bool,
    pub(super) work: Work,
    pub(super) lacks_room: bool,
}

struct Move {
    key: PartitionKey,
    target: DiskId,
    bytes: u64,
}

impl DiskBalance {
    /// Passes the throttle on to the moves, or cancels them if their balance has ended. Moves that a tool has begun, or
    /// a start has resumed, become part of the balance.
    pub(super) async fn follow<S: ShardSys>(&mut self, shard: &Shard<S>, image: &MetadataImage) {
        let operations = image.operations();
        let balance = operations.get(BALANCE);
        if balance.is_none() && self.balance.is_none() {
            return;
        }
        let is_same = balance == self.balance.as_deref();
        if !is_same {
            *self = Self { balance: balance.map(str::to_owned), ..Self::default() };
        }
        let moves = shard.node().storage.moves.list();
        self.was_moving = !moves.is_empty();
        self.work = Work { partitions: moves.len() as u64, bytes: moves.iter().map(|it| it.1.remaining_bytes()).sum() };
        for (key, _) in moves {
            // A log that has just arrived would be moved back.
            let Some((_, running)) = shard.node().storage.moves.pending(key) else { continue };
            if !is_same && running.rate.is_some() {
                ask(shard, key, running.source, None).await;
            } else if balance.is_some() && running.rate != operations.rate() {
                ask(shard, key, running.target, operations.rate()).await;
            }
        }
    }

    /// Plans, and begins the moves if they are due. The disks and the logs must be newer than the call of `follow`.
    pub(super) async fn advance<S: ShardSys>(
        &mut self,
        shard: &Shard<S>,
        image: &Arc<MetadataImage>,
        disks: Vec<Disk>,
        logs: Vec<CheckpointOffsets>,
    ) {
        if self.balance.is_none() || self.was_moving || disks.len() < 2 {
            return;
        }
        let lent = Arc::clone(image);
        let (moves, lacks_room) = shard.sys.spawn_blocking(move || plan(&lent, &disks, logs)).await;
        self.lacks_room = lacks_room;
        if self.plans == BALANCE_PLANS_MAX {
            // New moves are the work of producers, but the same one has failed.
            self.lacks_room |= moves.first().is_some_and(|next| self.begun.iter().any(|it| it.key == next.key));
            return;
        }
        self.work = Work { partitions: moves.len() as u64, bytes: moves.iter().map(|it| it.bytes).sum() };
        if self.is_due && !moves.is_empty() {
            for Move { key, target, .. } in &moves {
                ask(shard, *key, *target, image.operations().rate()).await;
            }
            self.plans += 1;
            self.begun = moves;
        }
    }
}

async fn ask<S: ShardSys>(shard: &Shard<S>, key: PartitionKey, target: DiskId, rate: Option<u64>) {
    if let Err(error) = shard.move_log(key, target, rate).await {
        let catalog = shard.catalog();
        let topic = catalog.image.topic_by_id(key.topic).map(|topic| &*topic.name);
        tracing::warn!(topic, partition = key.index.0, %error, "a balance cannot move this replica to another disk");
    }
}

/// Also returns whether the logs of a cordoned disk find no room.
fn plan(image: &MetadataImage, disks: &[Disk], mut found: Vec<CheckpointOffsets>) -> (Vec<Move>, bool) {
    // A dry run lists them in this order.
    found.compact_sort_by(|a, b| (&a.topic, a.index).cmp(&(&b.topic, b.index)));
    let excluded = image.operations().excluded_topics();
    let logs = Vec::from_iter(found.iter().map(|log| Log {
        disk: log.directory.index(),
        bytes: log.bytes,
        is_fixed: log.availability != Availability::Open || excluded.contains(log.topic.as_str()),
    }));
    let planned = disks::plan(disks, &logs);
    let moves = planned.moves.iter().filter_map(|&(place, target)| {
        let log = &found[place];
        Some(Move {
            key: PartitionKey { topic: image.topic_id(&log.topic)?, index: log.index },
            target: DiskId::at(target),
            bytes: log.bytes,
        })
    });
    (moves.collect(), planned.lacks_room)
}
