//! Deletes the oldest records: by `retention.ms` and `retention.bytes`, by DeleteRecords, or as the leader has.
//!
//! `local::removal` has the steps on the disk, and the state after a crash at each.

use std::io;
use std::rc::Rc;

use corelane_core::base::{Monotonic, Offset};
use corelane_core::protocol::ErrorCode;
use corelane_core::replication::PartitionKey;

use crate::storage::local::Maintenance;
use crate::storage::log::{LogOrError, PartitionLog, readable};
use crate::storage::state::State;
use crate::sys::{Class, Sys};
use crate::task_sync::{Either, first_of};

/// Records of a partition to delete.
#[derive(Clone, Copy, Debug)]
pub struct DeleteRecordsItem {
    pub partition: PartitionKey,
    /// All records below this offset are deleted; `None` is the high watermark.
    pub before: Option<Offset>,
    /// Until when to wait for the replicas on other brokers.
    pub deadline: Monotonic,
}

/// Raises the start of a log in memory. The caller writes it to the checkpoint before it answers the client. After a
/// crash in between, the records are back unless their segments were removed, but no client has seen the deletion
/// succeed.
///
/// Segments below the start are removed at once: on a full disk the checkpoint could not be written before. So this
/// also works on a log that refuses appends, if this node leads it.
pub(crate) fn delete_records<S: Sys>(log: LogOrError<S>, before: Option<Offset>) -> Result<Offset, ErrorCode> {
    let log = readable(log)?;
    let start = log.machine.change(|machine| machine.delete_records(before))?;
    log.notify_readers();
    remove_deleted_records(&log);
    Ok(start)
}

/// Waits for a move that is about to switch the log to another data directory. Call it between [`delete_records`] and
/// the write of the checkpoint, so that the right directory stores the new log start.
pub(crate) async fn await_directory<S: Sys>(
    log: Option<Rc<PartitionLog<S>>>,
    deadline: Monotonic,
) -> Result<(), ErrorCode> {
    let Some(log) = log.filter(|log| log.jobs.moving.next_directory.get().is_some()) else { return Ok(()) };
    match first_of(log.directory_settled(), log.sys.sleep_until(deadline)).await {
        Either::First(true) => Ok(()),
        Either::First(false) => Err(ErrorCode::KAFKA_STORAGE_ERROR),
        Either::Second(()) => Err(ErrorCode::REQUEST_TIMED_OUT),
    }
}

/// Removes the segments that have expired. Does nothing while the log is cleaned or truncated, so that other logs
/// do not wait.
///
/// # Errors
/// A file could not be examined, renamed or removed; the next call tries again.
pub(crate) async fn apply<S: Sys>(log: &Rc<PartitionLog<S>>) -> io::Result<()> {
    if log.jobs.cleaning.is_running() || log.is_being_truncated() {
        return Ok(());
    }
    let maintenance = log.local.maintenance().await;
    if log.state() != State::Serving {
        // A paused log applies retention itself, each time that it tries to reopen.
        return Ok(());
    }
    let Some(expired) = maintenance.expired(&log.retention_clock).await? else { return Ok(()) };
    // A segment can be removed only once it is synced. Ended segments can wait for the next call. The active one is
    // synced now, because no later write may come to trigger that.
    if expired.includes_active {
        roll_and_sync(log, &maintenance).await;
        if log.state() != State::Serving {
            return Ok(());
        }
    }
    log.local.sync_ended_segments();
    maintenance.remove_segments_below(expired.log_start).await
}

/// Frees the space behind a log's end. A log that is writing waits for the next call.
pub(crate) async fn release_spare_blocks<S: Sys>(log: &Rc<PartitionLog<S>>) {
    if log.local.may_have_spare_blocks()
        && let Some(appender) = log.idle_appender()
    {
        if let Err(error) = appender.writer().release_spare_blocks().await {
            tracing::warn!(partition = %log.name, %error, "reserved disk space could not be released");
        }
        appender.resume();
    }
}

/// Ends the active segment, and waits until it is on the device.
pub(super) async fn roll_and_sync<S: Sys>(log: &Rc<PartitionLog<S>>, maintenance: &Maintenance<S>) {
    let base = log.machine().active().base;
    log.roll_active_segment().await;
    if log.state() == State::Serving && log.machine().active().base > base {
        maintenance.wait_until_durable(base).await;
    }
}

/// Raises the log's start, and removes the segments that lie wholly below it.
///
/// # Errors
/// A file could not be renamed or removed; the next call tries again.
pub(crate) async fn advance_log_start<S: Sys>(log: &Rc<PartitionLog<S>>, offset: Offset) -> io::Result<()> {
    let maintenance = log.local.maintenance().await;
    maintenance.remove_segments_below(offset).await
}

/// Raises the log's start in memory. Segments below it are removed in the background.
pub(crate) fn raise_log_start<S: Sys>(log: &Rc<PartitionLog<S>>, offset: Offset) {
    log.machine.change(|machine| machine.advance_log_start(offset));
    log.notify_readers();
    remove_deleted_records(log);
}

/// Removes the segments and leader epochs below the log's start in the background.
fn remove_deleted_records<S: Sys>(log: &Rc<PartitionLog<S>>) {
    if log.jobs.is_removal_queued.replace(true) {
        return;
    }
    let this = Rc::clone(log);
    log.sys.spawn_as(Class::Background, "remove deleted records", async move {
        let maintenance = this.local.maintenance().await;
        this.jobs.is_removal_queued.set(false);
        // The directory of a closed log may belong to another topic by now.
        if matches!(this.state(), State::Fenced | State::Closed) {
            return;
        }
        let start = this.machine().log_start();
        if let Err(error) = maintenance.remove_segments_below(start).await {
            tracing::warn!(partition = %this.name, %error, "segments or leader epochs below the log's start could not be removed; tried again");
        }
    });
}
