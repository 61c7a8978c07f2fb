//! The background tasks for retention and compaction.
//!
//! A shard has both for each data directory, so that a failed disk does not hold up the others. Each task handles one
//! log at a time. Neither blocks requests: opens, uncached reads, syncs and renames run off the shard, and a helper
//! thread scans the records.

use std::rc::Rc;
use std::sync::Arc;

use corelane_core::config::LogCleanupConfig;
use corelane_core::limits::RESUME_INTERVAL_MS;

use super::Services;
use crate::logging::loggers;
use crate::replication::compaction::cleaned_by_others;
use crate::shard::calls::WriteCheckpoints;
use crate::shard::topology::FIRST_SHARD;
use crate::shard::{Shard, ShardSys};
use crate::storage::PartitionLog;
use crate::storage::cleanup::cleaner::{CleaningLimits, DirtyLog, key_bytes_for};
use crate::storage::files::checkpoints::CheckpointScope;

/// Periodically deletes segments that exceed the retention limits or lie below the log start offset.
pub(crate) async fn retain<S: ShardSys>(services: Rc<Services<S>>, directory: usize) {
    let shard = &services.shard;
    let LogCleanupConfig { initial_delay_ms, retention_interval_ms, .. } = shard.settings.config.log_cleanup();
    await_retention(shard, directory, initial_delay_ms).await;
    while !shard.stopping.get() {
        for log in logs_in(shard, directory) {
            retain_log(&services, &log).await;
        }
        await_retention(shard, directory, retention_interval_ms).await;
    }
}

/// Waits for `ms`, or only a moment while the disk is full. The logs that fill it may not be those that wait for room.
async fn await_retention<S: ShardSys>(shard: &Shard<S>, directory: usize, ms: u64) {
    let due = shard.sys.now().plus_ms(ms);
    loop {
        let was_full = shard.catalog().start.directories.0.get(directory).is_some_and(|it| it.needs_room());
        shard.sys.sleep_until(due.min(shard.sys.now().plus_ms(RESUME_INTERVAL_MS))).await;
        if was_full || shard.sys.now() >= due {
            return;
        }
    }
}

async fn retain_log<S: ShardSys>(services: &Services<S>, log: &Rc<PartitionLog<S>>) {
    if let Err(error) = log.apply_retention().await {
        tracing::warn!(target: loggers::LOG_CLEANUP, partition = %log.name, %error, "old segments could not be deleted");
    }
    services.following.report_log_start(log);
    log.expire_cut_files().await;
}

/// Compacts logs until the node stops, the dirtiest first.
pub(crate) async fn clean<S: ShardSys>(services: Rc<Services<S>>, directory: usize) {
    let shard = &services.shard;
    while !shard.stopping.get() {
        let config = shard.catalog().broker.log_cleanup();
        if !(config.cleans && clean_dirtiest(&services, directory, &config).await) {
            shard.sys.sleep_until(shard.sys.now().plus_ms(config.cleaner_backoff_ms.max(1))).await;
        }
    }
}

/// Returns whether a log was cleaned, or needs a larger permit. If so, the caller skips the backoff.
async fn clean_dirtiest<S: ShardSys>(services: &Services<S>, directory: usize, config: &LogCleanupConfig) -> bool {
    let shard = &services.shard;
    let Some((_, DirtyLog { cleanable, .. })) = dirtiest(shard, directory).await else { return false };
    let permits = Arc::clone(&shard.catalog().start.cleaning_permits);
    let buffer_bytes = shard.settings.cleaner_bytes(&shard.catalog().broker);
    let wanted_bytes = |cleanable| key_bytes_for(cleanable, config.key_load).min(buffer_bytes);
    let permit = permits.take(&shard.sys, wanted_bytes(cleanable), buffer_bytes).await;
    // The logs may have changed during the wait.
    let Some((log, dirty)) = dirtiest(shard, directory).await else { return false };
    if wanted_bytes(dirty.cleanable) > wanted_bytes(cleanable).max(permit.key_bytes) {
        return true;
    }
    // Recovery treats offset gaps above the checkpointed recovery point as data loss, so checkpoint it first.
    if let Err(error) = shard.call(FIRST_SHARD, WriteCheckpoints(directory, CheckpointScope::All)).await {
        tracing::warn!(target: loggers::LOG_CLEANUP, partition = %log.name, %error, "log is not cleaned: its recovery point could not be written down");
        return false;
    }
    let limits = CleaningLimits {
        key_bytes: permit.key_bytes,
        key_load: config.key_load,
        bytes_per_second: config.bytes_per_second,
        permits: Arc::clone(&permits),
        cleaned_by_others: cleaned_by_others(shard, &log).await,
    };
    let cleaned = log.clean(dirty.cleanable.end, limits).await;
    // Retention skips a log while it is being cleaned.
    retain_log(services, &log).await;
    match cleaned {
        Ok(was_cleaned) => was_cleaned,
        Err(error) => {
            tracing::warn!(target: loggers::LOG_CLEANUP, partition = %log.name, %error, "log could not be cleaned");
            false
        }
    }
}

async fn dirtiest<S: ShardSys>(shard: &Rc<Shard<S>>, directory: usize) -> Option<(Rc<PartitionLog<S>>, DirtyLog)> {
    let rank = |dirty: &DirtyLog| (dirty.is_overdue, dirty.cleanable.dirty_ratio);
    let mut dirtiest: Option<(Rc<PartitionLog<S>>, DirtyLog)> = None;
    for log in logs_in(shard, directory) {
        match log.dirty().await {
            Ok(Some(dirty)) if dirtiest.as_ref().is_none_or(|(_, most)| rank(&dirty) > rank(most)) => {
                dirtiest = Some((log, dirty));
            }
            Ok(_) => {}
            Err(error) => {
                tracing::warn!(target: loggers::LOG_CLEANUP, partition = %log.name, %error, "log could not be looked at")
            }
        }
    }
    dirtiest
}

fn logs_in<S: ShardSys>(shard: &Shard<S>, directory: usize) -> Vec<Rc<PartitionLog<S>>> {
    let catalog = shard.catalog();
    shard.partitions.all().into_iter().filter(|log| catalog.start.directories.index_of(log) == directory).collect()
}
