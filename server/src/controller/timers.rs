//! The periodic work of the active controller.

use std::collections::BTreeSet;
use std::rc::Rc;

use corelane_control::controller::drains::defer_elections;
use corelane_control::controller::{ClusterControl, Context, TokenChange};
use corelane_control::quorum::Proposal;
use corelane_core::failover::{Evidence, Suspicion};
use corelane_core::limits::RESUME_INTERVAL_MS;
use corelane_core::metadata::MetadataRecord;
use corelane_core::protocol::records::NoOpRecord;

use super::Controller;
use super::proposing::{Proposed, job, typed};
use crate::shard::ShardSys;
use crate::shard::calls::ChangeToken;
use crate::storage::PartitionKey;
use crate::task_sync::first_of;

impl<S: ShardSys> Controller<S> {
    /// Starts the tasks. They end with the epoch, or when the node stops.
    pub(super) fn start_timers(self: &Rc<Self>) {
        let (sys, config) = (&self.shard.sys, &self.shard.settings.config);
        if let Some(interval_ms) = config.controller.as_ref().and_then(|it| it.idle_interval_ms) {
            sys.spawn("no-op records", Rc::clone(self).write_no_ops(interval_ms));
        }
        if config.token_rules().is_some() {
            sys.spawn("delegation tokens", Rc::clone(self).remove_expired_tokens());
        }
    }

    /// Lets sessions end from now on. Brokers must be able to reach this controller.
    pub(crate) fn start_fencing(self: &Rc<Self>) {
        // Without other brokers, nobody is fenced and nobody else can lead.
        if self.shard.settings.config.takes_members() {
            self.shard.sys.spawn("fencing and elections", Rc::clone(self).fence_and_elect());
            self.shard.sys.spawn("maintenance", Rc::clone(self).maintain());
            self.shard.sys.spawn("self-healing", Rc::clone(self).heal());
        }
        if self.shard.settings.config.has_cluster_keys() {
            self.shard.sys.spawn("key rotations", Rc::clone(self).rotate_keys());
        }
        if self.shard.can_balance() {
            self.shard.sys.spawn("balance and removals", Rc::clone(self).operate());
        }
    }

    /// Returns false if the epoch has ended, or the node stops.
    pub(super) async fn pause(&self, ms: u64) -> bool {
        self.shard.sys.sleep_until(self.shard.sys.now().plus_ms(ms)).await;
        self.is_active() && !self.shard.stopping.get()
    }

    async fn fence_and_elect(self: Rc<Self>) {
        while self.is_active() && !self.shard.stopping.get() {
            let check_due = self.failover.check_due.next();
            let guard = self.decision_lock.lock().await;
            let lost = self.failover.take_lost();
            let written =
                lost.and_then(|it| self.failover.write_reports.borrow().of(it.node, it.broker_epoch).cloned());
            let due_work = job(move |cluster, context| match lost {
                Some(lost) => (fence_lost(cluster, context, lost, written.as_ref()), Vec::new()),
                None => {
                    let mut records = tick(cluster, context);
                    let deferred = defer_elections(context.image, &mut records);
                    (records, deferred)
                }
            });
            let how = Proposal { is_atomic: false, may_use_reserve: true };
            let Ok(mut proposed) = self.propose(guard, how, 0, due_work).await else { return };
            self.elect_after_drain(typed(std::mem::replace(&mut proposed.outcome, Box::new(()))));
            let due = self.clock.run_until(self.cluster.borrow().next_tick(), self.shard.sys.now());
            if proposed.has_records {
                if !matches!(proposed.committed().await, Ok(Some(_))) {
                    self.pause(RESUME_INTERVAL_MS).await;
                }
            } else if lost.is_none() {
                first_of(check_due, self.shard.sys.sleep_until(due)).await;
            }
        }
    }

    /// Keeps the log moving while somebody follows it, so that their lag can be measured (KIP-835).
    async fn write_no_ops(self: Rc<Self>, interval_ms: u64) {
        while self.pause(interval_ms).await {
            let is_followed = self.quorum.status().voters > 1 || self.quorum.observer_count() > 0;
            // A voter with a full disk would spend its reserved space on these records.
            if is_followed && self.quorum.full_voters() == 0 {
                // The few records before a full disk is noticed must not cost the leadership.
                let how = Proposal { is_atomic: true, may_use_reserve: true };
                let no_op = job(|_, _| (vec![NoOpRecord::default().into()], ()));
                if let Ok(Proposed { commit: Ok(commit), .. }) =
                    self.propose(self.decision_lock.lock().await, how, 1, no_op).await
                {
                    let _ = commit.await;
                }
            }
        }
    }

    async fn remove_expired_tokens(self: Rc<Self>) {
        while self.pause(self.shard.settings.config.token_check_ms()).await {
            if let Err(why) = self.change(ChangeToken(TokenChange::RemoveExpired)).await {
                tracing::warn!(%why, "delegation tokens that have ended could not be removed");
            }
        }
    }
}

/// The records that fence one broker on evidence, or move some of its partitions.
fn fence_lost(
    cluster: &mut ClusterControl,
    context: &Context<'_>,
    lost: Suspicion,
    written: Option<&BTreeSet<PartitionKey>>,
) -> Vec<MetadataRecord> {
    let records = cluster.fence_early(context, lost, written);
    if matches!(records.last(), Some(MetadataRecord::BrokerRegistrationChange(_))) {
        let what = if lost.evidence == Some(Evidence::Silent) { "fallen silent" } else { "closed its connection" };
        tracing::warn!(broker = %lost.node, "a broker has {what}, and is fenced");
    } else if !records.is_empty() {
        tracing::warn!(
            broker = %lost.node,
            "a broker has fallen silent; until its session ends, it keeps only the partitions that could lose records"
        );
    }
    records
}

fn tick(cluster: &mut ClusterControl, context: &Context<'_>) -> Vec<MetadataRecord> {
    let records = cluster.tick(context);
    for record in &records {
        if let MetadataRecord::BrokerRegistrationChange(change) = record
            && change.fenced > 0
        {
            let broker = change.broker_id;
            tracing::warn!(%broker, "a broker has sent no heartbeat for a session, and is fenced");
        }
    }
    records
}
