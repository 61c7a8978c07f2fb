//! Truncates a follower's log where it diverges from the leader's, or fully if the leader no longer has its records.
//!
//! `local::truncation` has the steps on the disk, and the state after a crash at each.

use std::io;
use std::rc::Rc;

use corelane_core::base::Offset;
use corelane_core::partition::Leadership;

use super::cut_records::{cuts_acknowledged, keep_cut_records};
use crate::storage::local::{Cut, Frozen, RemoteFiles};
use crate::storage::log::{Backlog, Exclusive, PartitionLog};
use crate::storage::remote::RemoteState;
use crate::storage::state::State;
use crate::sys::Sys;
use crate::task_sync::LocalBoxFuture;

/// Truncates a follower's log at any offset, and [keeps](super::cut_records) the records that may have been
/// acknowledged.
///
/// # Errors
/// As for [`truncate_to`].
pub(crate) async fn truncate_diverged<S: Sys>(log: &Rc<PartitionLog<S>>, offset: Offset) -> io::Result<()> {
    // The role of the log must not change between the copy and the cut.
    let _in_progress = log.jobs.truncation.begin();
    if cuts_acknowledged(log, offset) {
        while_frozen(log, Change::KeepRecords(offset)).await?;
    }
    if offset >= log.machine().local_start() {
        return truncate_to(log, offset).await;
    }
    let start = offset.min(log.machine().log_start());
    start_over_at(log, start).await
}

/// Removes the records from `offset` on, and the batch that has it even if it begins before.
///
/// # Errors
/// The files could not be changed or read. The log may or may not be truncated.
pub(crate) async fn truncate_to<S: Sys>(log: &Rc<PartitionLog<S>>, offset: Offset) -> io::Result<()> {
    while_frozen(log, Change::TruncateTo(offset)).await
}

/// Removes all records and leader epochs. The log starts and ends at `offset`.
///
/// # Errors
/// The files could not be changed. The log may be empty or not.
pub(crate) async fn start_over_at<S: Sys>(log: &Rc<PartitionLog<S>>, offset: Offset) -> io::Result<()> {
    while_frozen(log, Change::StartOverAt(offset)).await
}

/// Removes all local records, and goes on behind remote ones. Does nothing unless `is_wanted` still holds once it has
/// the log to itself.
///
/// # Errors
/// The files could not be changed. The log may be shorter, empty, or in the new state.
pub(super) async fn install_remote_state<S: Sys>(
    log: &Rc<PartitionLog<S>>,
    state: &RemoteState,
    is_wanted: &dyn Fn() -> bool,
) -> io::Result<()> {
    while_frozen(log, Change::Install { state, is_wanted }).await
}

/// A change that needs all locks of the log.
enum Change<'a> {
    KeepRecords(Offset),
    TruncateTo(Offset),
    StartOverAt(Offset),
    Install { state: &'a RemoteState, is_wanted: &'a dyn Fn() -> bool },
}

/// Makes a change while nothing appends, syncs, cleans or reads. A cleaning that is in progress gives up.
#[inline(never)]
fn while_frozen<'a, S: Sys>(log: &'a Rc<PartitionLog<S>>, change: Change<'a>) -> LocalBoxFuture<'a, io::Result<()>> {
    Box::pin(async move {
        let _in_progress = log.jobs.truncation.begin();
        let leadership = log.machine().leadership();
        let exclusive = log.exclusive(Backlog::Written).await;
        let writer = exclusive.pause_syncs().await;
        let frozen = writer.freeze().await;
        // No reader's cached result may outlive the records that it refers to.
        frozen.forget_reads();
        let checked = check_may_truncate(log, leadership);
        let changed = if checked.is_ok() { apply_change(&exclusive, &frozen, change).await } else { Ok(()) };
        drop(frozen);
        drop(writer);
        let mut appender = exclusive.into_appender();
        if let Err(error) = &changed
            && log.state() != State::Fenced
        {
            appender = appender.write_failed("cut", error).await;
        }
        log.high_watermark_moved();
        // Handles the appends that were queued meanwhile.
        appender.drain().await;
        checked.and(changed)
    })
}

/// Checks that the log's state and leadership did not change while the truncation waited for its locks.
fn check_may_truncate<S: Sys>(log: &PartitionLog<S>, leadership: Leadership) -> io::Result<()> {
    if matches!(log.state(), State::Fenced | State::Closed) {
        return Err(io::Error::other(log.unavailable().message));
    }
    if log.machine().leadership() != leadership {
        return Err(io::Error::other(log.led_elsewhere().message));
    }
    log.check_truncation()
}

async fn apply_change<S: Sys>(log: &Exclusive<S>, frozen: &Frozen<'_, S>, change: Change<'_>) -> io::Result<()> {
    let end = log.machine().log_end();
    let cut = match change {
        Change::KeepRecords(offset) => return keep_cut_records(log, offset).await,
        // A leadership without records has left an epoch at the end.
        Change::TruncateTo(offset) if offset >= end => return frozen.truncate_leader_epochs(end).await,
        // Local retention has passed the offset during the wait for the locks.
        Change::TruncateTo(offset) if log.machine().is_remote(offset) => Cut::All(log.machine().log_start()),
        Change::TruncateTo(offset) => Cut::From(offset),
        Change::StartOverAt(offset) => Cut::All(offset),
        Change::Install { state: RemoteState { epochs, end: remote_end, producer_snapshot }, is_wanted } => {
            // A background snapshot would write the producers and leader epochs of the old log.
            frozen.background_snapshots_ended().await;
            if !is_wanted() || end >= *remote_end {
                return Ok(());
            }
            Cut::BehindRemote(*remote_end, RemoteFiles { epochs, producer_snapshot })
        }
    };
    log.truncate(frozen, cut).await?;
    if let Cut::BehindRemote(end, _) = cut {
        let start = log.machine().log_start();
        tracing::info!(partition = %log.name, %start, %end, "log goes on behind its remote records");
    }
    Ok(())
}
