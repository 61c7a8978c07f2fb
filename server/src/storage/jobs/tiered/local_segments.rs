//! The local segments of a tiered log: their ages, and their removal once they have a copy.

use std::collections::BTreeMap;
use std::io;
use std::rc::Rc;

use corelane_core::base::{Offset, Timestamp};

use crate::storage::jobs::retention::roll_and_sync;
use crate::storage::log::PartitionLog;
use crate::storage::state::State;
use crate::sys::Sys;

/// The modification times of the segments whose timestamps are missing or lie in the future.
pub(crate) async fn file_times<S: Sys>(log: &PartitionLog<S>) -> io::Result<BTreeMap<Offset, Timestamp>> {
    let bases: Vec<Offset> = {
        let machine = log.machine();
        let usable = Timestamp(0)..=log.sys.wall();
        let undated = machine.segments().iter().filter(|it| !usable.contains(&machine.largest(it).timestamp));
        undated.filter(|it| it.bytes > 0).map(|it| it.base).collect()
    };
    let mut times = BTreeMap::new();
    if bases.is_empty() {
        return Ok(times);
    }
    let maintenance = log.local.maintenance().await;
    for base in bases {
        let exists = log.machine().segments().binary_search_by_key(&base, |it| it.base).is_ok();
        if exists && log.is_intact() {
            times.insert(base, maintenance.modified(base).await?);
        }
    }
    Ok(times)
}

/// Ends the active segment and syncs it, so that it can be copied or removed.
pub(crate) async fn end_active_segment<S: Sys>(log: &Rc<PartitionLog<S>>) {
    let maintenance = log.local.maintenance().await;
    if log.state() == State::Serving && log.is_intact() {
        roll_and_sync(log, &maintenance).await;
    }
}

/// Raises the local start to the result of `copied_to`, and removes the segments below it. `copied_to` is called once
/// nothing can truncate the log, and returns an offset below which all local records have a durable copy.
///
/// # Errors
/// The leader epochs or the producers could not be written, or a file could not be removed. The next call tries
/// again.
pub(crate) async fn remove_copied_segments<S: Sys>(
    log: &Rc<PartitionLog<S>>,
    copied_to: &dyn Fn() -> Offset,
) -> io::Result<()> {
    let maintenance = log.local.maintenance().await;
    if !log.is_intact() {
        return Ok(());
    }
    // Order: after the removal, only the leader epoch file has the epochs of remote records and the log start.
    log.local.write_leader_epochs().await?;
    let offset = copied_to();
    let base = log.machine().segment_start_at(offset);
    if base > log.machine().segments()[0].base
        && let Err(error) = Box::pin(maintenance.restore_snapshot(base)).await
        // A full disk needs the removal first.
        && !log.local.is_near_floor()
        && error.kind() != io::ErrorKind::StorageFull
    {
        return Err(error);
    }
    log.machine.change(|machine| machine.advance_local_start(offset));
    log.notify_readers();
    log.local.sync_ended_segments();
    maintenance.remove_unneeded_segments().await
}

/// Raises the log start of a tiered log, and removes the local segments below it.
///
/// # Errors
/// A file could not be written or removed. The next call tries again.
pub(crate) async fn expire_below<S: Sys>(
    log: &Rc<PartitionLog<S>>,
    log_start: Offset,
    is_due: &dyn Fn() -> bool,
) -> io::Result<()> {
    let maintenance = log.local.maintenance().await;
    if !log.is_intact() || !is_due() {
        return Ok(());
    }
    log.local.sync_ended_segments();
    maintenance.remove_segments_below(log_start).await
}
