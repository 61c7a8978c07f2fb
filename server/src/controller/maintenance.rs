//! Runs the [steps](corelane_core::controller::maintenance) of maintenance and rolling restarts.

use std::rc::Rc;

use corelane_core::controller::Context;
use corelane_core::controller::maintenance::{is_pending, step};
use corelane_core::limits::{MAINTENANCE_PARTITIONS_PER_MS, MAINTENANCE_STEP_MS};

use super::Controller;
use crate::shard::ShardSys;

impl<S: ShardSys> Controller<S> {
    pub(super) async fn maintain(self: Rc<Self>) {
        while self.is_active() && !self.shard.stopping.get() {
            if !is_pending(self.quorum.proposed().operations()) {
                self.quorum.published.next().await;
                continue;
            }
            let presence = self.failover.presence();
            // The next step repeats one that has failed.
            let _ = self.step(move |context: &Context<'_>| (step(context, &presence), ())).await;
            let extra_ms = self.quorum.proposed().partition_count() / MAINTENANCE_PARTITIONS_PER_MS;
            self.pause(MAINTENANCE_STEP_MS + extra_ms as u64).await;
        }
    }
}
