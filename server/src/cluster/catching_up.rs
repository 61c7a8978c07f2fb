//! Brings this node's metadata up to the high watermark of the active controller, for [`crate::shard::freshness`].
//!
//! The question is a Fetch without a replica id. DescribeQuorum would need the right Describe, which a node may lack.

use std::convert::Infallible;

use corelane_core::base::{Monotonic, Offset};
use corelane_core::limits::{CATCH_UP_MS_MAX, CONTROLLER_BACKOFF_MS_MIN};

use super::membership::Cluster;
use crate::shard::{Shard, ShardSys};
use crate::task_sync::{Either, first_of};

/// No controller has answered in time, or the records have not arrived.
struct Unconfirmed;

impl<S: ShardSys> Cluster<S> {
    /// Whether the newest catalog now has every change that was committed before the call.
    ///
    /// Callers share a round, also one that fails, so each waits for two at most. If each repeated it in the rest of
    /// its own time, a steady queue of callers would leave no round enough time to connect again.
    pub(crate) async fn catch_up(&self, shard: &Shard<S>) -> bool {
        let round = async || {
            self.has_caught_up.set(self.run_catch_up(shard).await.is_ok());
            Ok::<(), Infallible>(())
        };
        let Ok(()) = self.catch_up_rounds.share(round).await;
        self.has_caught_up.get()
    }

    async fn run_catch_up(&self, shard: &Shard<S>) -> Result<(), Unconfirmed> {
        // An election is worth a wait. A longer absence of all controllers must not delay each caller again.
        let waited_ms = if self.quorum.leader.is_known() { 0 } else { self.quorum.leaderless_ms() };
        let deadline = shard.sys.now().plus_ms(CATCH_UP_MS_MAX.saturating_sub(waited_ms));
        let end = self.committed_end(shard, deadline).await?;
        match first_of(self.quorum.installed_up_to(end), shard.sys.sleep_until(deadline)).await {
            Either::First(()) => Ok(()),
            Either::Second(()) => Err(Unconfirmed),
        }
    }

    async fn committed_end(&self, shard: &Shard<S>, deadline: Monotonic) -> Result<Offset, Unconfirmed> {
        let sys = &shard.sys;
        loop {
            if self.quorum.active_epoch().is_some() {
                return Ok(self.quorum.committed().position.end_offset);
            }
            let left_ms = deadline.since_ns(sys.now()) / 1_000_000;
            if left_ms == 0 || shard.stopping.get() {
                return Err(Unconfirmed);
            }
            let is_elsewhere = self.quorum.leader.get().is_ok_and(|it| it.id != shard.settings.config.node_id);
            if is_elsewhere && let Some(end) = self.ask_for_high_watermark(left_ms).await {
                return Ok(end);
            }
            sys.sleep_until(deadline.min(sys.now().plus_ms(CONTROLLER_BACKOFF_MS_MIN))).await;
        }
    }

    /// A request names the leader's epoch, so the next leader needs a new one.
    async fn ask_for_high_watermark(&self, timeout_ms: u64) -> Option<Offset> {
        let request = self.quorum.high_watermark_request();
        let response = self.high_watermarks.call_once(&request, timeout_ms).await?;
        let partition = response.responses.first()?.partitions.first()?;
        // A new leader reports -1 until it has committed a record of its own.
        Some(partition.high_watermark).filter(|end| partition.error_code.is_none() && *end > Offset(0))
    }
}
