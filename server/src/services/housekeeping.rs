//! The background tasks for retention, compaction and the expiry of producers.
//!
//! A shard runs retention and compaction separately for each data directory, so that a failed disk does not hold up the
//! others. Each task handles one log at a time. None blocks requests: opens, uncached reads, syncs and renames run off
//! the shard, and a helper thread scans the records.

use std::rc::{Rc, Weak};
use std::sync::Arc;

use corelane_core::compact::CompactSort;
use corelane_core::config::LogCleanupConfig;
use corelane_core::limits::{CLEANER_ROUND_MS_MAX, CLEANER_ROUND_MS_MIN, PRODUCER_ROUND_MS, RESUME_INTERVAL_MS};

use super::Services;
use crate::replication::compaction::cleaned_by_others;
use crate::shard::calls::WriteCheckpoints;
use crate::shard::topology::FIRST_SHARD;
use crate::shard::{Shard, ShardSys};
use crate::storage::compaction::{self, CleaningLimits, DirtyLog, key_bytes_for};
use crate::storage::{CheckpointScope, DiskId, PartitionLog, cut_records, retention};

/// Periodically deletes segments that exceed the retention limits or lie below the log start offset.
pub(crate) async fn retain<S: ShardSys>(services: Rc<Services<S>>, directory: DiskId) {
    let shard = &services.shard;
    let LogCleanupConfig { initial_delay_ms, retention_interval_ms, .. } = shard.settings.config.log_cleanup();
    await_retention(shard, directory, initial_delay_ms).await;
    while !shard.stopping.get() {
        let logs = logs_in(shard, directory).await;
        if !logs.is_empty() {
            shard.try_to_catch_up().await;
        }
        for log in logs {
            shard.sys.pace().await;
            retain_log(&services, &log).await;
        }
        await_retention(shard, directory, retention_interval_ms).await;
    }
}

/// Compacts logs until the node stops.
pub(crate) async fn clean<S: ShardSys>(services: Rc<Services<S>>, directory: DiskId) {
    let shard = &services.shard;
    while !shard.stopping.get() {
        let config = shard.catalog().broker.log_cleanup();
        let backoff_ms = config.cleaner_backoff_ms.max(1);
        let soonest = shard.sys.now().plus_ms(backoff_ms.min(CLEANER_ROUND_MS_MIN));
        let has_cleaned = config.cleans && clean_round(&services, directory, &config).await;
        shard.sys.sleep_until(if has_cleaned { soonest } else { shard.sys.now().plus_ms(backoff_ms) }).await;
    }
}

/// Periodically forgets the producers that were silent for too long.
pub(crate) async fn expire_producers<S: ShardSys>(shard: Rc<Shard<S>>) {
    loop {
        shard.sys.sleep_until(shard.sys.now().plus_ms(PRODUCER_ROUND_MS)).await;
        shard.node().storage.producer_total.allow_warning();
        for (_, log) in &shard.partitions.all() {
            shard.sys.pace_small_step().await;
            log.expire_producers().await;
        }
    }
}

/// Waits for `ms`, or only briefly while the disk is full: retention of any log may free the space that another needs.
async fn await_retention<S: ShardSys>(shard: &Shard<S>, directory: DiskId, ms: u64) {
    let due = shard.sys.now().plus_ms(ms);
    loop {
        let was_full = shard.directories().get(directory).is_some_and(|it| it.needs_room());
        shard.sys.sleep_until(due.min(shard.sys.now().plus_ms(RESUME_INTERVAL_MS))).await;
        if was_full || shard.sys.now() >= due {
            return;
        }
    }
}

async fn retain_log<S: ShardSys>(services: &Services<S>, log: &Rc<PartitionLog<S>>) {
    if !services.shard.awaits_settings_of(log.key.topic)
        && let Err(error) = retention::apply(log).await
    {
        tracing::warn!(partition = %log.name, %error, "old segments could not be deleted");
    }
    if log.local.is_near_floor() || services.shard.directories().get(log.disk()).is_some_and(|it| it.needs_room()) {
        retention::release_spare_blocks(log).await;
    }
    services.following.report_log_start(log);
    cut_records::expire(log).await;
}

/// Cleans the logs that are due, the dirtiest first. They share the search and the checkpoint, which both visit all
/// partitions. Returns whether a log was cleaned.
async fn clean_round<S: ShardSys>(services: &Services<S>, directory: DiskId, config: &LogCleanupConfig) -> bool {
    let shard = &services.shard;
    let dirty_logs = dirty_logs(shard, directory).await;
    if dirty_logs.is_empty() {
        return false;
    }
    shard.try_to_catch_up().await;
    // Recovery treats offset gaps above the checkpointed recovery point as data loss, so checkpoint it first.
    if let Err(error) = shard.call(FIRST_SHARD, WriteCheckpoints(directory, CheckpointScope::All)).await {
        tracing::warn!(logs = dirty_logs.len(), %error, "log is not cleaned: its recovery point could not be written down");
        return false;
    }
    let deadline = shard.sys.now().plus_ms(CLEANER_ROUND_MS_MAX);
    let mut has_cleaned = false;
    for (log, dirty) in dirty_logs {
        has_cleaned |= clean_log(services, directory, &log, dirty, config).await;
        if shard.stopping.get() || shard.sys.now() >= deadline {
            break;
        }
    }
    has_cleaned
}

async fn clean_log<S: ShardSys>(
    services: &Services<S>,
    directory: DiskId,
    log: &Weak<PartitionLog<S>>,
    dirty: DirtyLog,
    config: &LogCleanupConfig,
) -> bool {
    let shard = &services.shard;
    let permits = Arc::clone(&shard.node().storage.cleaning_permits);
    let buffer_bytes = shard.settings.cleaner_bytes(&shard.catalog().broker);
    let wanted_bytes = key_bytes_for(dirty.cleanable, config.key_load).min(buffer_bytes);
    let permit = permits.take(&shard.sys, wanted_bytes, buffer_bytes).await;
    let Some(log) = log.upgrade() else { return false };
    let limits = CleaningLimits {
        key_bytes: permit.key_bytes,
        key_load: config.key_load,
        bytes_per_second: config.bytes_per_second,
        permits: Arc::clone(&permits),
        cleaned_by_others: cleaned_by_others(shard, &log).await,
    };
    // A log may move during a round. The round's checkpoint then lacks its recovery point.
    if log.disk() != directory || shard.awaits_settings_of(log.key.topic) {
        return false;
    }
    let cleaned = compaction::clean(&log, limits).await;
    // Retention skips a log while it is being cleaned.
    retain_log(services, &log).await;
    match cleaned {
        Ok(was_cleaned) => was_cleaned,
        Err(error) => {
            tracing::warn!(partition = %log.name, %error, "log could not be cleaned");
            false
        }
    }
}

async fn dirty_logs<S: ShardSys>(shard: &Shard<S>, directory: DiskId) -> Vec<(Weak<PartitionLog<S>>, DirtyLog)> {
    let mut found = Vec::new();
    for log in logs_in(shard, directory).await {
        shard.sys.pace().await;
        if log.disk() != directory {
            continue;
        }
        match compaction::dirty(&log).await {
            Ok(dirty) => found.extend(dirty.map(|dirty| (Rc::downgrade(&log), dirty))),
            Err(error) => {
                tracing::warn!(partition = %log.name, %error, "log could not be looked at")
            }
        }
    }
    found.compact_sort_by(|(_, a), (_, b)| {
        b.is_overdue.cmp(&a.is_overdue).then(b.cleanable.dirty_ratio.total_cmp(&a.cleanable.dirty_ratio))
    });
    found
}

async fn logs_in<S: ShardSys>(shard: &Shard<S>, directory: DiskId) -> Vec<Rc<PartitionLog<S>>> {
    let mut logs = Vec::new();
    for (_, log) in &shard.partitions.all() {
        shard.sys.pace_small_step().await;
        logs.extend((log.disk() == directory).then(|| Rc::clone(log)));
    }
    logs
}
