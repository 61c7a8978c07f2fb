//! Records the log start after DeleteRecords, so that a leader without a log does not serve deleted remote records.
//!
//! The newest finished copy gets it. A copy that finishes later brings it along.

use corelane_core::base::Offset;
use corelane_core::limits::REMOTE_START_TRIES_MAX;
use corelane_core::protocol::ErrorCode;
use corelane_core::remote::log_start::RecordedStart;
use corelane_core::replication::newest_copy;

use super::record;
use crate::shard::{Shard, ShardSys};
use crate::storage::{Freshness, PartitionKey};
use crate::task_sync::LocalBoxFuture;

/// Returns once no finished copy of a tiered partition could revive records below `offset`.
pub(crate) fn record_log_start<S: ShardSys>(
    shard: &Shard<S>,
    key: PartitionKey,
    offset: Offset,
) -> LocalBoxFuture<'_, Result<(), ErrorCode>> {
    Box::pin(async move {
        let Some(log) = shard.partitions.get(key).filter(|log| log.remote.is_some() && log.is_tiered()) else {
            return Ok(());
        };
        log.check_leads().map_err(|error| error.code)?;
        let start = RecordedStart { epoch: log.machine().leader_epoch(), offset };
        drop(log.remote_reader().finishing.lock().await);
        for _ in 0..REMOTE_START_TRIES_MAX {
            let Ok(history) = log.remote_reader().load_history(Freshness::Current).await else { break };
            let copy = newest_copy(&history).filter(|copy| history.start_behind(copy) < offset);
            let Some(update) = copy.and_then(|copy| start.update(&copy.segment, log.node, shard.sys.wall())) else {
                return Ok(());
            };
            if record(shard, &log, vec![update]).await.is_ok() {
                return Ok(());
            }
        }
        Err(ErrorCode::KAFKA_STORAGE_ERROR)
    })
}
