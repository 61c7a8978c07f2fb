//! The care of logs: what need not be kept is taken away, and what is superseded in compacted ones.
//!
//! One log of a shard after the other. Nothing here is on the way of a request: files are opened, read where the page cache
//! does not have them, synced and renamed off the shard, and records are looked at by a helper thread.

use std::rc::Rc;
use std::sync::Arc;

use corelane_core::config::LogCleanupConfig;
use corelane_core::limits::CLEANINGS_AT_ONCE_MAX;

use super::Services;
use crate::logging::loggers;
use crate::shard::calls::WriteCheckpoints;
use crate::shard::topology::CONTROLLER_SHARD;
use crate::shard::{Shard, ShardSys};
use crate::storage::PartitionLog;
use crate::storage::cleanup::cleaner::{CleaningLimits, DirtyLog};

/// Takes away, now and then, the segments that are too old, too many, or below their log's start.
pub(crate) async fn retain<S: ShardSys>(services: Rc<Services<S>>) {
    let shard = &services.shard;
    let LogCleanupConfig { initial_delay_ms, retention_interval_ms, .. } = shard.settings.config.log_cleanup();
    shard.sys.sleep_until(shard.sys.now().plus_ms(initial_delay_ms)).await;
    while !shard.stopping.get() {
        for log in shard.partitions.all() {
            retain_log(&services, &log).await;
        }
        shard.sys.sleep_until(shard.sys.now().plus_ms(retention_interval_ms)).await;
    }
}

async fn retain_log<S: ShardSys>(services: &Services<S>, log: &Rc<PartitionLog<S>>) {
    if let Err(error) = log.apply_retention().await {
        tracing::warn!(target: loggers::LOG_CLEANUP, partition = %log.name, %error, "old segments could not be deleted");
    }
    services.following.set_log_start(log.key, log.machine.borrow().log_start());
}

/// Compacts what is to be compacted, the dirtiest log first.
pub(crate) async fn clean<S: ShardSys>(services: Rc<Services<S>>) {
    let shard = &services.shard;
    while !shard.stopping.get() {
        let config = shard.catalog().broker.log_cleanup();
        if !(config.cleans && clean_dirtiest(&services, &config).await) {
            shard.sys.sleep_until(shard.sys.now().plus_ms(config.cleaner_backoff_ms.max(1))).await;
        }
    }
}

/// Whether a log was cleaned, so that another may be looked for at once.
async fn clean_dirtiest<S: ShardSys>(services: &Services<S>, config: &LogCleanupConfig) -> bool {
    let shard = &services.shard;
    if dirtiest(shard).await.is_none() {
        return false;
    }
    let permits = Arc::clone(&shard.catalog().start.cleaning_permits);
    let _permit = permits.take(&shard.sys).await;
    // The logs may have changed during the wait.
    let Some((log, dirty)) = dirtiest(shard).await else { return false };
    // A start looks for gaps above the recovery point that it reads; below it they are no loss.
    if let Err(error) = shard.call(CONTROLLER_SHARD, WriteCheckpoints).await {
        tracing::warn!(target: loggers::LOG_CLEANUP, partition = %log.name, %error, "log is not cleaned: its recovery point could not be written down");
        return false;
    }
    let limits = CleaningLimits {
        key_bytes: config.key_bytes / usize::from(shard.sys.shards()).min(CLEANINGS_AT_ONCE_MAX as usize),
        key_load: config.key_load,
        bytes_per_second: config.bytes_per_second,
    };
    let cleaned = log.clean(dirty.cleanable.end, limits).await;
    // Retention passes over a log that is being cleaned.
    retain_log(services, &log).await;
    match cleaned {
        Ok(was_cleaned) => was_cleaned,
        Err(error) => {
            tracing::warn!(target: loggers::LOG_CLEANUP, partition = %log.name, %error, "log could not be cleaned");
            false
        }
    }
}

async fn dirtiest<S: ShardSys>(shard: &Rc<Shard<S>>) -> Option<(Rc<PartitionLog<S>>, DirtyLog)> {
    let rank = |dirty: &DirtyLog| (dirty.is_overdue, dirty.cleanable.dirty_ratio);
    let mut dirtiest: Option<(Rc<PartitionLog<S>>, DirtyLog)> = None;
    for log in shard.partitions.all() {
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
