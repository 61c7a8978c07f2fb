//! Compacts a log, as [`corelane_core::log::compaction`] decides. A first pass over the segments builds a map of keys.
//! A second one copies groups of segments without the superseded records. Each copy then replaces its group.
//!
//! | step | on disk | after a crash | readers |
//! | --- | --- | --- | --- |
//! | the recovery point is written to its checkpoint (`services::housekeeping`) | as before | no start looks for gaps below it | as before |
//! | the copy is written and synced | `.cleaned` beside the segments | useless, removed | as before |
//! | it is complete | `.swap`, the directory synced | replaces whatever is left of its group | as before |
//! | the other segments of the group are renamed | `.deleted`, the directory synced | the same | they wait |
//! | the copy gets the name of the first segment | in the log | in the log | find the copy; those in progress hold the open file |
//!
//! Index lookups wait from the fourth step to the fifth. Appends never wait: they go to the active segment, which is
//! not cleaned. Chunks that the page cache lacks are read off the shard, and a helper thread processes them. The memory
//! used is the map of keys, one chunk of the log, and the records that are left of it.

pub(super) mod pass;
pub(super) mod swap;

use std::io;
use std::rc::Rc;
use std::sync::Arc;

use corelane_core::base::{Offset, Timestamp};
use corelane_core::limits::CLEANER_DAMAGE_RETRY_MS;
use corelane_core::log::compaction::{Cleanable, CompactedLog, KeyMap};

use self::pass::{Pass, PassError};
use super::cleaning_permits::CleaningPermits;
use crate::storage::log::PartitionLog;
use crate::storage::state::State;
use crate::sys::Sys;
use crate::task_sync::LocalBoxFuture;

/// The backoff after a failed pass, so that other logs get cleaned.
const RETRY_MS: u64 = 60_000;

/// Limits of one pass.
pub(crate) struct CleaningLimits {
    /// Memory for the map of keys.
    pub(crate) key_bytes: usize,
    /// Share of that memory that is used.
    pub(crate) key_load: f64,
    /// Rate of reading and writing together, for all cleanings that have a permit.
    pub(crate) bytes_per_second: f64,
    pub(crate) permits: Arc<CleaningPermits>,
    /// The offset up to which all other replicas are known to have compacted.
    pub(crate) cleaned_by_others: Offset,
}

/// The size of a key map with which one pass suffices.
pub(crate) fn key_bytes_for(cleanable: Cleanable, load: f64) -> usize {
    KeyMap::bytes_for((cleanable.end - cleanable.from).unsigned_abs(), load)
}

/// A log that can be cleaned.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DirtyLog {
    pub(crate) cleanable: Cleanable,
    /// A record has waited longer than `max.compaction.lag.ms`.
    pub(crate) is_overdue: bool,
}

/// The part of the log that can be cleaned, if it is due.
///
/// # Errors
/// The oldest record that was not cleaned could not be read.
pub(crate) async fn dirty<S: Sys>(log: &Rc<PartitionLog<S>>) -> io::Result<Option<DirtyLog>> {
    let Some(rules) = log.machine().settings().compaction else { return Ok(None) };
    if log.state() != State::Serving
        || log.local.is_maintained()
        || log.jobs.moving.is_copied.get()
        || !log.jobs.cleaning.may_begin(log.sys.now())
    {
        return Ok(None);
    }
    // Only synced segments can be cleaned. Start their sync now, so that a later call finds them.
    log.local.sync_ended_segments();
    let now = log.retention_clock.time(&log.sys);
    let (segments, view) = log.machine().compacted(log.jobs.cleaning.cleaned_to());
    let view = CompactedLog { limit: view.limit.min(log.local.recovery_point()), ..view };
    let Some(cleanable) = rules.cleanable(&segments, &view, now) else { return Ok(None) };
    log.jobs.cleaning.planned_end.set(cleanable.end);
    let oldest = match rules.lag_max_ms {
        i64::MAX => Timestamp::NONE,
        _ => first_timestamp_from(log, cleanable.from).await?,
    };
    let is_overdue = rules.is_overdue(oldest, now);
    Ok(rules.is_due(&cleanable, oldest, now).then_some(DirtyLog { cleanable, is_overdue }))
}

/// Timestamp of the first batch in the segment that holds `offset`.
async fn first_timestamp_from<S: Sys>(log: &PartitionLog<S>, offset: Offset) -> io::Result<Timestamp> {
    let reader = log.local.reader().await;
    let base = {
        let machine = log.machine();
        let index = machine.segments().partition_point(|segment| segment.base <= offset);
        machine.segments().get(index.saturating_sub(1)).map(|segment| segment.base)
    };
    let Some(base) = base else { return Ok(Timestamp::NONE) };
    Ok(reader.first_header(base).await?.map_or(Timestamp::NONE, |header| header.max_timestamp()))
}

/// Cleans the part that [`dirty`] has found. The caller must write the checkpoints between the two calls. Returns false
/// if there was nothing to clean.
///
/// # Errors
/// The disk fails. The log is as before, or partly cleaned.
#[inline(never)]
pub(crate) fn clean<S: Sys>(log: &Rc<PartitionLog<S>>, limits: CleaningLimits) -> LocalBoxFuture<'_, io::Result<bool>> {
    Box::pin(async move {
        log.jobs.cleaning.is_running.set(true);
        let cleaned = lock_and_clean(log, limits).await;
        log.jobs.cleaning.is_running.set(false);
        cleaned
    })
}

async fn lock_and_clean<S: Sys>(log: &Rc<PartitionLog<S>>, limits: CleaningLimits) -> io::Result<bool> {
    let pass = Pass { log, maintenance: log.local.maintenance().await };
    let Some(cleanable) = planned_part(log) else { return Ok(false) };
    match pass.run(cleanable, limits).await {
        Ok(()) => Ok(true),
        Err(PassError::Interrupted) => Ok(false),
        Err(PassError::Damaged(error)) => {
            log.jobs.cleaning.is_damaged.set(true);
            log.jobs.cleaning.retry_at.set(log.sys.now().plus_ms(CLEANER_DAMAGE_RETRY_MS));
            tracing::error!(partition = %log.name, %error, "log cannot be cleaned any more; it is served as it is");
            Ok(true)
        }
        Err(PassError::Failed(error)) => {
            log.jobs.cleaning.retry_at.set(log.sys.now().plus_ms(RETRY_MS));
            Err(error)
        }
    }
}

fn planned_part<S: Sys>(log: &PartitionLog<S>) -> Option<Cleanable> {
    let machine = log.machine();
    let rules = machine.settings().compaction.filter(|_| log.state() == State::Serving)?;
    let (segments, view) = machine.compacted(log.jobs.cleaning.cleaned_to());
    let view = CompactedLog { limit: view.limit.min(log.jobs.cleaning.planned_end.get()), ..view };
    rules.cleanable(&segments, &view, log.retention_clock.time(&log.sys))
}
