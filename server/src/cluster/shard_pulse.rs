//! Holds heartbeats back while a shard stands still, so that other brokers get the partitions of this one.

use std::cell::Cell;
use std::rc::Rc;

use corelane_core::base::Monotonic;

use crate::shard::calls::Ping;
use crate::shard::{Shard, ShardSys};
use crate::task_sync::{Signal, all_of};

/// The pings that the control thread sends to all shards.
#[derive(Default)]
pub(super) struct ShardPulse {
    /// When the pings were sent that some shard has not answered.
    unanswered_since: Cell<Option<Monotonic>>,
    answered: Signal,
}

impl ShardPulse {
    /// Pings the shards until the node stops.
    pub(super) async fn take<S: ShardSys>(self: Rc<Self>, shard: Rc<Shard<S>>, interval_ms: u64) {
        while !shard.stopping.get() {
            self.unanswered_since.set(Some(shard.sys.now()));
            all_of(shard.all_shards().map(|to| shard.call(to, Ping)).collect()).await;
            self.unanswered_since.set(None);
            self.answered.raise();
            shard.sys.sleep_until(shard.sys.now().plus_ms(interval_ms)).await;
        }
    }

    /// Waits while a shard has not answered for a whole broker session.
    pub(super) async fn all_run<S: ShardSys>(&self, shard: &Shard<S>) {
        let Some(since) = self.unanswered_since.get() else { return };
        let session_ms = shard.settings.config.value("broker.session.timeout.ms").and_then(|text| text.parse().ok());
        if session_ms.is_some_and(|ms| since.plus_ms(ms) <= shard.sys.now()) {
            tracing::warn!(
                "a shard has stood still for broker.session.timeout.ms; no heartbeats are sent until it runs"
            );
            self.answered.next().await;
        }
    }
}
