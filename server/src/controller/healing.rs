//! Runs the steps of self-healing, and logs what they have decided.

use std::rc::Rc;

use corelane_control::controller::mover::healer::Healer;
use corelane_core::limits::{HEALING_PARTITIONS_PER_MS, HEALING_STEP_MS};
use corelane_core::metadata::healing::{DIVERGED, OBSTACLE, STATUS};

use super::Controller;
use crate::logging::loggers;
use crate::shard::ShardSys;

/// An entry of the cluster's operations whose changes are logged.
struct LoggedEntry {
    name: &'static str,
    /// The start of the log line.
    subject: &'static str,
    last_text: Option<String>,
}

impl<S: ShardSys> Controller<S> {
    pub(super) async fn heal(self: Rc<Self>) {
        let mut healer = Healer::default();
        let mut logged = [
            LoggedEntry { name: STATUS, subject: "self-healing", last_text: None },
            LoggedEntry { name: OBSTACLE, subject: "self-healing is blocked", last_text: None },
        ];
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
            // If the step has failed, keep the old state, so that the next step repeats it.
            healer = stepped.await.unwrap_or(healer);
            let image = self.quorum.proposed();
            for LoggedEntry { name, subject, last_text } in &mut logged {
                let text = image.operations().get(name);
                if let Some(text) = text.filter(|_| text != last_text.as_deref()) {
                    tracing::warn!(target: loggers::OPERATIONS, "{subject}: {text}");
                }
                *last_text = text.map(str::to_owned);
            }
            // Wake the periodic check, which creates the list of diverged partitions.
            if image.operations().get(DIVERGED).is_none() {
                self.failover.check_due.raise();
            }
            self.pause(HEALING_STEP_MS + image.partition_count() as u64 / HEALING_PARTITIONS_PER_MS).await;
        }
    }
}
