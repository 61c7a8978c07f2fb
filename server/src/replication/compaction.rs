//! Asks the other replicas of a partition how far they have compacted, which decides the
//! [expiry](corelane_core::log::compaction::Expiry) of tombstones and markers.
//!
//! Leaders and followers ask alike, before each pass. Nothing is stored, so restarts and elections need no care. A log
//! is compacted only where it is synced, so a loss of power takes no answer back.
//!
//! Nobody waits for a restored copy, or for a replica that was moved away and back. So a follower
//! [checks](may_miss_tombstones) the age of its own log too.

use std::io;

use corelane_core::base::{NodeId, Offset};
use corelane_core::limits::CLEANED_QUERY_MS_MAX;
use corelane_core::log::compaction::{ALL_CLEANED, CLEANED_TIMESTAMP, cleaned_by_answer};
use corelane_core::metadata::Partition;
use corelane_core::protocol::ErrorCode;
use corelane_core::replication::{LeaderOffsets, ReplicatedRecords};

use super::peer::Peer;
use crate::inter_node::channel::within;
use crate::shard::{Shard, ShardSys};
use crate::storage::PartitionLog;

/// Every broker of a KRaft cluster has this version.
const LIST_OFFSETS_VERSION: i16 = 7;

/// The offset up to which all other assigned replicas are known to have compacted.
pub(crate) async fn cleaned_by_others<S: ShardSys>(shard: &Shard<S>, log: &PartitionLog<S>) -> Offset {
    let current = || shard.catalog().topic_by_id(log.key.topic)?.image.partition(log.key.index).cloned();
    let Some(partition) = current() else { return Offset(0) };
    let mut lowest = ALL_CLEANED;
    for &replica in partition.replicas.iter().filter(|replica| **replica != log.node) {
        match within(&shard.sys, CLEANED_QUERY_MS_MAX, ask(shard, log, &partition, replica)).await {
            Ok(cleaned) => lowest = lowest.min(cleaned),
            Err(error) => {
                tracing::warn!(partition = %log.name, %replica, %error,
                    "tombstones and markers are kept for a replica; if it is gone for good, run `corelane cluster move --from {replica}`");
                return Offset(0);
            }
        }
    }
    // A replica that was added meanwhile may have copied records which the others have removed since.
    let is_unchanged = current().is_some_and(|it| it.partition_epoch == partition.partition_epoch);
    if is_unchanged { lowest } else { Offset(0) }
}

/// Whether a follower must drop its log instead of appending these records, because the ones that compaction has
/// removed between them may have deleted or aborted some of its own.
pub(super) fn may_miss_tombstones<S: ShardSys>(
    log: &PartitionLog<S>,
    records: &ReplicatedRecords,
    offsets: LeaderOffsets,
) -> bool {
    let machine = log.machine();
    let end = machine.log_end();
    if records.restart_at.is_some() || machine.log_start().max(offsets.log_start) >= end {
        // The others wait for this replica from now on, however old the records are that it copies.
        log.is_first_copy.set(true);
    }
    // A replica that is in sync or an eligible leader is never below the high watermark.
    end < offsets.high_watermark
        && machine.settings().compaction.is_some()
        && !log.is_first_copy.get()
        && records.lack_records(end)
        && machine.is_older_than_tombstones(log.sys.wall())
}

async fn ask<S: ShardSys>(
    shard: &Shard<S>,
    log: &PartitionLog<S>,
    partition: &Partition,
    replica: NodeId,
) -> io::Result<Offset> {
    // The offsets of such a replica may be those of other records.
    if !partition.isr.contains(&replica) {
        return Err(io::Error::other("it is not in sync"));
    }
    let mut peer = Peer::connect(shard, log, replica, partition.leader_epoch, "cleaner").await?;
    let answer = peer.list_offset(LIST_OFFSETS_VERSION, log.node.0, CLEANED_TIMESTAMP.0).await?;
    cleaned_by_answer(&answer).map_err(|error| match error {
        ErrorCode::CORRUPT_MESSAGE => io::Error::other("its log is corrupt; its own error names the remedy"),
        ErrorCode::INVALID_CONFIG => io::Error::other("its cleaner is off; set log.cleaner.enable=true there"),
        _ => io::Error::other(error.to_string()),
    })
}
