//! Notices that a log has lost records while the node was down, and keeps it closed while controllers may elect it.
//!
//! A log is lost if it has no segment, ends below its checkpoints, or has lost its journal. As a leader it would make
//! the other replicas cut their logs.
//!
//! | step | on this disk | in the metadata | after a crash here |
//! | --- | --- | --- | --- |
//! | the loss is noticed, and the log stays closed | no segment, or the old checkpoints | the replica may lead | it is noticed again |
//! | it is [reported](crate::cluster) | the same | its directory is the lost one, so it cannot lead | the next step follows |
//! | the log is opened | a log, and lowered checkpoints | the same | the next step follows |
//! | its directory is reported | the same | our controller no longer counts the replica as complete | nothing is left to do |

use std::io;
use std::sync::atomic::Ordering;

use corelane_core::base::{NodeId, Offset};
use corelane_core::limits::MISSING_LOG_WARNINGS_MAX;
use corelane_core::metadata::{Partition, directory};

use crate::catalog::{Catalog, Topic};
use crate::shard::node_shared::NodeShared;
use crate::storage::{DiskId, LogDirectory, PartitionKey, PartitionLog};
use crate::sys::Sys;

#[derive(Debug, thiserror::Error)]
#[error("the log has lost records, and the controllers do not know that yet")]
struct UnreportedLoss;

/// Whether an error is from [`check`].
pub(super) fn is_unreported_loss(error: &io::Error) -> bool {
    error.get_ref().is_some_and(|cause| cause.is::<UnreportedLoss>())
}

/// Checks a log that the node had at its start. `end` is `None` if it has no segment.
///
/// # Errors
/// The log must stay closed until the metadata has its loss.
pub(super) fn check(
    shared: &NodeShared,
    catalog: &Catalog,
    topic: &Topic,
    key: PartitionKey,
    disk: DiskId,
    end: Option<Offset>,
) -> io::Result<()> {
    let known_end = shared.storage.directories.checkpointed_end(disk, &topic.image.name, key.index);
    let Some((node, partition)) = catalog.start.cluster_node.zip(topic.image.partition(key.index)) else {
        return Ok(());
    };
    if end.is_some_and(|end| end >= known_end) {
        return Ok(());
    }
    if known_end > Offset(0) {
        shared.logs.shortened.add(key);
    }
    let is_sole = partition.replicas.len() == 1;
    let is_online = is_assigned_online(shared, partition, node);
    check_reported(shared, partition, node)?;
    // Warn only if the log must have existed. A replica may also have been assigned while the node was down.
    if is_sole || !is_online || known_end > Offset(0) {
        if !is_sole && known_end == Offset(0) && !may_name_missing(shared, topic, key) {
            return Ok(());
        }
        let outcome = if is_sole && end.is_none() && topic.settings.log.tiering.is_some() {
            "the broker goes on behind the records in the remote store, and no other replica has the later ones. If a \
             disk is missing from log.dirs, stop the broker, add it, and move this folder away. Keep it: it has the \
             records since this start"
        } else if is_sole {
            "no other replica has its records. If a disk is missing from log.dirs, stop the broker, add it, and move \
             this folder away. Keep it: it may have records that the disk lacks"
        } else {
            "the broker fetches the records from the next leader. Beside Kafka or an earlier Corelane it may lead \
             instead: then stop it before you start the other replicas, and run `corelane cluster elect --unclean`"
        };
        let folder = shared.storage.directories[disk].path.join(topic.partition_name(key.index));
        let end = end.map(|end| end.0);
        let checkpoint = (known_end > Offset(0)).then_some(known_end.0);
        tracing::warn!(folder = %folder.display(), end, checkpoint, "log is missing or has lost its end; {outcome}");
    }
    Ok(())
}

/// Checks a log whose journal is gone, with the same error as [`check`]. The number of lost records is unknown.
pub(super) fn check_without_journal(
    shared: &NodeShared,
    catalog: &Catalog,
    topic: &Topic,
    key: PartitionKey,
) -> io::Result<()> {
    if let Some((node, partition)) = catalog.start.cluster_node.zip(topic.image.partition(key.index)) {
        check_reported(shared, partition, node)?;
    }
    tracing::warn!(partition = %topic.partition_name(key.index),
        "log has lost its journal, and may lack acknowledged records; the broker fetches those that another replica has");
    Ok(())
}

/// Warns if the oldest segments were removed by hand. That counts as a deletion: no follower fetches below its end.
pub(super) fn warn_of_missing_start<S: Sys>(directory: &LogDirectory, log: &PartitionLog<S>) {
    let start = log.machine().log_start();
    let at_stop = directory.checkpoints.log_start_at_stop(&log.topic, log.key.index);
    if let Some(before) = at_stop.filter(|before| *before < start) {
        tracing::warn!(folder = %directory.path.join(&log.name).display(), start = start.0, checkpoint = before.0,
            "log has lost its oldest segments; the other replicas delete those records too once this one leads");
    }
}

/// A node that replaces a dead one lacks all its logs, so only the first few get a warning.
fn may_name_missing(shared: &NodeShared, topic: &Topic, key: PartitionKey) -> bool {
    let before = shared.logs.missing.fetch_add(1, Ordering::Relaxed);
    if before == MISSING_LOG_WARNINGS_MAX {
        tracing::warn!(
            "further logs are missing, as is usual on a new disk; the broker fetches them too, and names them at DEBUG"
        );
    }
    if before >= MISSING_LOG_WARNINGS_MAX {
        tracing::debug!(partition = %topic.partition_name(key.index), "log is missing");
    }
    before < MISSING_LOG_WARNINGS_MAX
}

fn check_reported(shared: &NodeShared, partition: &Partition, node: NodeId) -> io::Result<()> {
    if partition.replicas.len() > 1 && is_assigned_online(shared, partition, node) && partition.counts_on(node) {
        return Err(io::Error::other(UnreportedLoss));
    }
    Ok(())
}

/// Whether the controllers believe the replica to be in a data directory that works.
fn is_assigned_online(shared: &NodeShared, partition: &Partition, node: NodeId) -> bool {
    partition.assigned_directory(node).is_none_or(|id| {
        [directory::UNASSIGNED, directory::MIGRATING].contains(&id)
            || shared.storage.directories.of_partitions().any(|(_, own)| own.id == id)
    })
}
