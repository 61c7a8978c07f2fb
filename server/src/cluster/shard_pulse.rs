//! Notices a shard that stands still, so that other brokers can get the partitions of this one.

use std::cell::Cell;
use std::pin::pin;
use std::rc::Rc;

use crate::shard::calls::Ping;
use crate::shard::{Shard, ShardSys};
use crate::task_sync::{Either, Signal, all_of, first_of};

/// The pings that the control thread sends to all shards.
#[derive(Default)]
pub(super) struct ShardPulse {
    is_missing: Cell<bool>,
    answered: Signal,
}

impl ShardPulse {
    /// Pings the shards until the node stops.
    pub(super) async fn take<S: ShardSys>(self: Rc<Self>, shard: Rc<Shard<S>>, interval_ms: u64) {
        let session_ms = shard.settings.session_ms();
        let pause = || shard.sys.sleep_until(shard.sys.now().plus_ms(interval_ms));
        while !shard.stopping.get() {
            let mut pings = pin!(all_of(shard.all_shards().map(|to| shard.call(to, Ping)).collect()));
            // Intervals are counted instead of the time, so that a pause of the whole process is only one of them.
            let mut waited_ms = 0;
            while let Either::Second(()) = first_of(pings.as_mut(), pause()).await {
                waited_ms += interval_ms;
                if waited_ms >= session_ms && !self.is_missing.replace(true) {
                    tracing::warn!(
                        "a shard has stood still for broker.session.timeout.ms; other brokers get the partitions of \
                         this one until it runs"
                    );
                }
            }
            self.is_missing.set(false);
            self.answered.raise();
            pause().await;
        }
    }

    /// Whether a shard has not answered for a whole broker session.
    pub(super) fn is_missing(&self) -> bool {
        self.is_missing.get()
    }

    /// Waits while the pulse is missing.
    pub(super) async fn all_run(&self) {
        if self.is_missing() {
            self.answered.next().await;
        }
    }
}
