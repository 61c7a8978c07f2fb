//! The end of a node's run. Each data directory records a clean stop by itself, so a failed disk costs the others no
//! recovery.

use std::io;

use bytes::Bytes;
use corelane_core::base::BrokerEpoch;
use corelane_core::limits::STOP_WAIT_MS_MAX;
use corelane_core::log::names::PartitionDirectory;
use corelane_core::log::{CleanShutdown, PreviousRun};

use super::load_file;
use crate::error_hints::{StartError, failed};
use crate::services::node::NodeServices;
use crate::shard::calls::{CloseLogs, CloseMetadataLog, StopServing};
use crate::shard::errors::CloseError;
use crate::shard::{Shard, ShardSys};
use crate::storage::{
    Availability, CLEAN_SHUTDOWN, CheckpointOffsets, CheckpointScope, CheckpointTexts, LogDirectory, Priority, Reserve,
};
use crate::task_sync::{Either, all_of, first_of};

const UNCLEAN: &str = "could not be closed cleanly";

/// Stops: no new connections, no new requests, then everything made durable.
pub(super) async fn close<S: ShardSys>(shard: &Shard<S>, node: &NodeServices<S>) -> Result<(), StartError> {
    let deadline = shard.sys.now().plus_ms(STOP_WAIT_MS_MAX);
    let stopped = all_of(shard.all_shards().map(|to| shard.call(to, StopServing)).collect());
    if let Either::Second(()) = first_of(stopped, shard.sys.sleep_until(deadline)).await {
        tracing::warn!("requests were still in progress after {STOP_WAIT_MS_MAX} ms; they go unanswered");
    }
    // Order: the requests of clients may need the controller, and no publication may follow the close of the logs.
    let control = shard.sys.control();
    first_of(shard.call(control, StopServing), shard.sys.sleep_until(deadline)).await;
    let metadata_log = shard.call(control, CloseMetadataLog).await;
    let closed = all_of(shard.all_shards().map(|to| shard.call(to, CloseLogs)).collect()).await;
    // Order: a shard first finishes the logs that it is opening, and those need these mutexes.
    let _guards = node.checkpoint_writer.lock_all().await;
    let mut logs = Vec::new();
    let mut errors = Vec::new();
    for (offsets, failures) in closed {
        logs.extend(offsets);
        errors.extend(failures);
    }
    let of_node = |error| failed(&shard.settings.data_directory, UNCLEAN, &error);
    check_recovered(shard.catalog().held_partitions().saturating_sub(logs.len()), 0).map_err(of_node)?;
    let (metadata_offsets, broker_epoch) = metadata_log.map_err(of_node)?;
    // The operator may remove a refused log. The controllers must not go on trusting that replica to be complete.
    let are_all_open = logs.iter().all(|log| log.availability == Availability::Open);
    let is_complete = errors.is_empty() && (are_all_open || shard.catalog().is_only_broker());
    let BrokerEpoch(broker_epoch) = if is_complete { broker_epoch } else { BrokerEpoch::NONE };
    logs.push(metadata_offsets);
    load_file::write(shard).await;
    close_directories(shard, &logs, &errors, CleanShutdown { broker_epoch }).await
}

/// Records a clean stop in each online directory. The error names those for which that failed.
async fn close_directories<S: ShardSys>(
    shard: &Shard<S>,
    logs: &[CheckpointOffsets],
    errors: &[CloseError],
    clean: CleanShutdown,
) -> Result<(), StartError> {
    let mut failures = Vec::new();
    for (disk, directory) in shard.directories().online() {
        let closed = match errors.iter().find(|error| error.disk == disk) {
            Some(error) => Err(io::Error::other(error.to_string())),
            None => close_directory(shard, directory, &shard.directories().logs_in(disk, logs), clean).await,
        };
        failures.extend(closed.err().map(|error| failed(&directory.path, UNCLEAN, &error).0));
    }
    if failures.is_empty() { Ok(()) } else { Err(StartError(failures.join("; "))) }
}

async fn close_directory<S: ShardSys>(
    shard: &Shard<S>,
    directory: &LogDirectory,
    logs: &[CheckpointOffsets],
    clean: CleanShutdown,
) -> io::Result<()> {
    let sys = &shard.sys;
    let mut unrecovered = 0;
    for log in logs {
        unrecovered += usize::from(needs_recovery(sys, directory, log).await);
    }
    let without_space = logs.iter().filter(|log| log.availability == Availability::NoSpace).count();
    check_recovered(unrecovered, without_space)?;
    let texts = CheckpointTexts::new(logs, CheckpointScope::All);
    shard.storage.open_files.retry(sys, || texts.write(sys, &directory.path)).await?;
    let path = directory.path.join(CLEAN_SHUTDOWN);
    let reserve = Reserve::beside(sys, &path, Priority::Start);
    shard.storage.open_files.retry(sys, || reserve.replace_file(&path, Bytes::from(clean.to_text()))).await
}

/// Fails if any log was not recovered since the last crash. A clean-shutdown file would make the next start skip it.
///
/// The error names a full disk only if that is the cause for all these logs.
fn check_recovered(unrecovered: usize, without_space: usize) -> io::Result<()> {
    if unrecovered == 0 {
        return Ok(());
    }
    let full = io::ErrorKind::StorageFull;
    let (kind, cause) =
        if without_space == unrecovered { (full, format!(" ({full})")) } else { (io::ErrorKind::Other, String::new()) };
    let message = format!("logs that could not be opened: {unrecovered}{cause}; the next start checks all logs again");
    Err(io::Error::new(kind, message))
}

/// Whether a log must be recovered by the next start, although all open logs are closed.
async fn needs_recovery<S: ShardSys>(sys: &S, directory: &LogDirectory, log: &CheckpointOffsets) -> bool {
    match log.availability {
        Availability::Open => false,
        Availability::Failed | Availability::NoSpace | Availability::Lost => true,
        // A refused log is as the last run left it.
        Availability::Refused if directory.checkpoints.previous == PreviousRun::Stopped => false,
        // A topic that was always tiered has no files here.
        Availability::Refused => {
            let path = directory.path.join(PartitionDirectory::live(&log.topic, log.index).name());
            !sys.list(path).await.is_err_and(|error| error.kind() == io::ErrorKind::NotFound)
        }
    }
}
