//! Runs the steps of self-healing, and logs what they have decided.

use std::rc::Rc;

use corelane_control::controller::mover::healer::Healer;
use corelane_core::limits::{HEALING_PARTITIONS_PER_MS, HEALING_STEP_MS};
use corelane_core::metadata::healing::{DIVERGED, OBSTACLE, STATUS};

use super::Controller;
use crate::logging::loggers;
use crate::shard::ShardSys;

impl<S: ShardSys> Controller<S> {
    pub(super) async fn heal(self: Rc<Self>) {
        let mut healer = Healer::default();
        let mut logged = [(STATUS, "self-healing", None::<String>), (OBSTACLE, "self-healing is blocked", None)];
        while self.is_active() && !self.shard.stopping.get() {
            if !Healer::is_needed(&self.quorum.proposed()) {
                healer = Healer::default();
                self.quorum.published.next().await;
                continue;
            }
            let members = self.quorum.members();
            let sizes = self.sizes.borrow().whole.clone();
            let before = healer.clone();
            let stepped = self.step(move |context| {
                let mut next = before.clone();
                (next.step(context, &members, &sizes), next)
            });
            // The next step repeats one that has failed.
            healer = stepped.await.unwrap_or(healer);
            let image = self.quorum.proposed();
            for (name, subject, last) in &mut logged {
                let text = image.operations().get(name);
                if let Some(text) = text.filter(|_| text != last.as_deref()) {
                    tracing::warn!(target: loggers::OPERATIONS, "{subject}: {text}");
                }
                *last = text.map(str::to_owned);
            }
            // Wake the periodic check, which creates the list of diverged partitions.
            if image.operations().get(DIVERGED).is_none() {
                self.failover.check_due.raise();
            }
            self.pause(HEALING_STEP_MS + image.partition_count() as u64 / HEALING_PARTITIONS_PER_MS).await;
        }
    }
}
