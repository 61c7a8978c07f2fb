//! The leader's side of replication: follower progress, the high watermark and ISR changes.

use std::collections::BTreeSet;
use std::rc::Rc;

use corelane_core::base::{LeaderEpoch, Monotonic, NodeId, Offset, Timestamp};
use corelane_core::limits::ISR_CHECK_INTERVAL_MS;
use corelane_core::metadata::Partition;
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::AlterPartitionResponse;
use corelane_core::replication::{FollowerFetch, LeaderLog, LeaderReplicas, ReplicaRules};

use super::roles::Leading;
use crate::shard::ShardSys;
use crate::shard::calls::AlterPartition;
use crate::storage::{
    ListItem, ListResult, ListTarget, OnProgress, PartitionKey, PartitionLog, ReadItem, ReadResult, State, read,
};
use crate::task_sync::first_of;

/// Version of AlterPartition between brokers and controllers from Kafka 3.5 on.
const ALTER_PARTITION_VERSION: i16 = 3;

impl<S: ShardSys> Leading<S> {
    /// Starts or continues to lead a partition, in the state that the metadata gives.
    pub(crate) fn lead(self: &Rc<Self>, log: &Rc<PartitionLog<S>>, partition: &Partition) {
        // Order: count followers under the state in which they fetched. After that they must report their progress
        // again.
        log.interrupt_readers();
        let (node, now) = (self.shard.settings.config.node_id, self.shard.sys.now());
        if partition.replicas == [node] && log.check_leads().is_ok() {
            self.resign(log.key);
            return log.end_replication();
        }
        let (mut end, high_watermark) = {
            let machine = log.machine();
            (machine.log_end(), machine.high_watermark())
        };
        if log.is_alone() {
            // No earlier leader can have shown more than this log does.
            end = high_watermark;
            log.begin_replication(self.on_progress());
        }
        let mut all = self.replicas.borrow_mut();
        if all.is_empty() {
            self.changed.raise();
        }
        let before = all.remove(&log.key);
        all.insert(log.key, LeaderReplicas::lead(node, partition, LeaderLog { end, high_watermark }, before, now));
        drop(all);
        self.advance(log);
        // A follower that DeleteRecords waits for may be gone.
        self.fetched.raise();
    }

    /// Returns the callback that a replicated log calls when its own end advances.
    pub(crate) fn on_progress(self: &Rc<Self>) -> OnProgress<S> {
        let weak = Rc::downgrade(self);
        Rc::new(move |log| {
            weak.upgrade().filter(|this| this.holds(log)).inspect(|this| this.advance(log));
        })
    }

    /// The brokers that have fetched a partition that this shard leads.
    pub(crate) async fn fetching_followers(&self) -> BTreeSet<NodeId> {
        let mut followers = BTreeSet::new();
        for (key, _) in &self.shard.partitions.all() {
            followers.extend(self.replicas.borrow().get(key).into_iter().flat_map(LeaderReplicas::fetching));
            self.shard.sys.pace_small_step().await;
        }
        followers
    }

    /// False for a deleted log. Its partition may have another one by now.
    fn holds(&self, log: &PartitionLog<S>) -> bool {
        log.state() != State::Closed || self.shard.partitions.get(log.key).is_some_and(|it| std::ptr::eq(&*it, log))
    }

    /// Raises the high watermark of a partition as far as its replicas allow.
    pub(crate) fn advance(&self, log: &PartitionLog<S>) {
        let own_end = log.machine().own_end();
        let (catalog, now) = (self.shard.catalog(), self.shard.sys.recent());
        let (high_watermark, is_enough) = {
            let mut all = self.replicas.borrow_mut();
            let Some(replicas) = all.get_mut(&log.key) else { return };
            let Some(rules) = self.replica_rules(log.key) else { return };
            // A lowered minimum must not let a former leader commit with its old ISR. `lead` calls this again.
            if !self.shard.partitions.is_role_due(log.key) {
                replicas.advance_high_watermark(own_end, &rules, &catalog.image, now);
            }
            if !replicas.is_settled(own_end) {
                self.unsettled.borrow_mut().insert(log.key);
            }
            (replicas.high_watermark(), replicas.check_acks_all(&rules).is_ok())
        };
        log.set_has_min_isr(is_enough);
        log.set_replicated(high_watermark);
    }

    fn replica_rules(&self, key: PartitionKey) -> Option<ReplicaRules> {
        let min_isr = self.shard.catalog().topic_by_id(key.topic)?.settings.min_insync_replicas;
        let lag_ms_max = self.shard.settings.config.cluster.replica_lag_ms_max;
        Some(ReplicaRules { min_isr: usize::try_from(min_isr).unwrap_or(1), lag_ms_max })
    }

    /// Records a follower's progress after the log was read for its fetch. Returns true if the follower is in sync, so
    /// that the same fetch would change only its fetch time.
    ///
    /// Only a fetch that `is_fresh` adds a follower to the ISR. The follower may have been removed while an older fetch
    /// waited.
    pub(crate) fn followed(
        &self,
        log: &PartitionLog<S>,
        fetch: FollowerFetch,
        is_fresh: bool,
        result: &mut ReadResult<S::File>,
    ) -> bool {
        if result.error != ErrorCode::NONE || result.diverging.is_some() || !self.holds(log) {
            return false;
        }
        let key = log.key;
        if log.is_alone() {
            // A node without members has no followers to tell apart, and serves whoever has the right to follow.
            if self.shard.settings.config.takes_members() {
                *result = ReadResult::failed(ErrorCode::UNKNOWN_LEADER_EPOCH);
            }
            return false;
        }
        let (log_end, catalog) = (log.machine().own_end(), self.shard.catalog());
        let log_start = log.machine().log_start();
        let (noted, is_setback) = {
            let mut all = self.replicas.borrow_mut();
            let Some(replicas) = all.get_mut(&key) else { return false };
            let is_setback = replicas.is_setback(fetch);
            let noted = replicas.fetched(fetch, log_end, &catalog.image, self.shard.sys.recent());
            let change = if is_fresh { replicas.expand(fetch.replica, log_start, &catalog.image) } else { None };
            self.count(|changes| changes.expands += u64::from(change.is_some()));
            self.request_isr_change(key, change);
            (noted.map(|()| replicas.isr().contains(&fetch.replica)), is_setback && noted.is_ok())
        };
        if is_setback {
            // The fetch may be a late one from a connection that the follower has given up. Its next one must be
            // counted.
            log.interrupt_readers();
        }
        self.fetched.raise();
        match noted {
            Ok(_) => {
                self.advance(log);
                // Send the new high watermark now instead of with the next fetch.
                let machine = log.machine();
                result.high_watermark = machine.high_watermark();
                result.last_stable_offset = machine.last_stable_offset();
            }
            Err(error) => {
                self.unsettled.borrow_mut().insert(key);
                *result = ReadResult::failed(error);
            }
        }
        noted == Ok(true)
    }

    /// Whether the previous leader of a partition, or this one before a crash, may have had a higher high watermark.
    pub(super) fn may_be_behind(&self, key: PartitionKey) -> bool {
        self.replicas.borrow().get(&key).is_some_and(LeaderReplicas::may_be_behind)
    }

    /// Whether the high watermark of a partition is below the start of this leadership, so that the last leader may
    /// have shown records which this one does not show yet.
    pub(crate) fn awaits_followers(&self, key: PartitionKey) -> bool {
        let all = self.replicas.borrow();
        all.get(&key).is_some_and(|replicas| replicas.high_watermark() < replicas.epoch_start())
    }

    /// The offset from which local retention should keep the records of a tiered log, for a follower that catches up.
    pub(crate) fn oldest_needed(&self, key: PartitionKey) -> Option<Offset> {
        self.replicas.borrow().get(&key)?.oldest_needed(&self.shard.catalog().image, self.shard.sys.now())
    }

    /// Looks up an offset. Returns OFFSET_NOT_AVAILABLE where the previous leader may have reported a higher one,
    /// because the client would conclude that records were lost.
    pub(crate) async fn list_offset(&self, item: ListItem) -> ListResult {
        let log = self.shard.partitions.in_role(item.partition);
        let is_behind = !item.is_follower && self.may_be_behind(item.partition);
        let found = read::list_offset(log, item).await;
        let depends_on_end = item.target == ListTarget::Latest || found.offset < Offset(0);
        if is_behind && depends_on_end && found.error.is_none() {
            let error = ErrorCode::OFFSET_NOT_AVAILABLE;
            return ListResult { error, timestamp: Timestamp::NONE, offset: Offset(-1), epoch: LeaderEpoch::NONE };
        }
        found
    }

    /// Sends a consumer to a follower in its rack in place of the records (KIP-392), unless its read has failed. True
    /// if the rack has such a follower, even one that lacks the consumer's offset for now.
    pub(crate) fn redirect_to_rack(&self, item: &ReadItem, rack: &str, result: &mut ReadResult<S::File>) -> bool {
        let (catalog, led) = (self.shard.catalog(), self.replicas.borrow());
        let topic = catalog.topic_by_id(item.partition.topic);
        let partition = topic.and_then(|topic| topic.image.partition(item.partition.index));
        let (Some(replicas), Some(partition)) = (led.get(&item.partition), partition) else { return false };
        let in_rack = catalog.image.replica_in_rack(partition, rack, |id| replicas.has_offset(id, item.wanted.offset));
        if in_rack.is_some() && result.error.is_none() && result.diverging.is_none() {
            (result.preferred, result.range, result.aborted) = (in_rack, None, Some(Vec::new()));
            result.remote = None;
        }
        catalog.image.replica_in_rack(partition, rack, |_| true).is_some()
    }

    /// Sends ISR changes to the controllers until the node stops. It sets no timer while no partition has followers.
    pub(crate) async fn keep_isr(self: Rc<Self>) {
        let mut check_at = self.shard.sys.now().plus_ms(ISR_CHECK_INTERVAL_MS);
        while !self.shard.stopping.get() {
            let changed = self.changed.next();
            let now = self.shard.sys.now();
            if now >= check_at {
                self.shrink_isrs(now).await;
                check_at = now.plus_ms(ISR_CHECK_INTERVAL_MS);
            }
            let (node, broker_epoch) = (self.shard.settings.config.node_id, self.shard.catalog().broker_epoch);
            let request = self.requests.borrow_mut().next_request(node, broker_epoch, ALTER_PARTITION_VERSION, now);
            let Some(request) = request else {
                let retry_at = self.requests.borrow().retry_at();
                let has_followers = !self.replicas.borrow().is_empty();
                match retry_at.into_iter().chain(has_followers.then_some(check_at)).min() {
                    Some(until) => {
                        first_of(changed, self.shard.sys.sleep_until(until)).await;
                    }
                    None => changed.await,
                }
                continue;
            };
            match self.shard.call(self.shard.sys.control(), AlterPartition(request)).await {
                Ok(response) => self.apply_response(response).await,
                Err(_) if self.shard.stopping.get() => return,
                Err(error) => {
                    tracing::warn!(%error, "in-sync replicas could not be changed; asking again");
                    self.requests.borrow_mut().failed(self.shard.sys.now());
                }
            }
        }
    }

    /// Requests the removal of lagging followers from the ISRs.
    async fn shrink_isrs(&self, now: Monotonic) {
        corelane_core::test_assert!(self.are_unsettled_known(), "a partition has changed without a call of `advance`");
        for key in self.unsettled.take() {
            self.shard.sys.pace_small_step().await;
            let (Some(log), Some(rules)) = (self.shard.partitions.get(key), self.replica_rules(key)) else { continue };
            let own_end = log.machine().own_end();
            let change = self.replicas.borrow_mut().get_mut(&key).and_then(|it| it.shrink(own_end, &rules, now));
            if let Some(change) = &change {
                let members: Vec<_> = change.members.iter().map(|member| member.id).collect();
                self.count(|changes| changes.shrinks += 1);
                tracing::info!(partition = %log.name, isr = ?members, "a follower lags behind and leaves the in-sync replicas");
            }
            self.request_isr_change(key, change);
            self.advance(&log);
        }
    }

    fn are_unsettled_known(&self) -> bool {
        self.replicas.borrow().iter().all(|(key, replicas)| {
            let led = self.shard.partitions.get(*key).filter(|log| log.check_leads().is_ok());
            self.unsettled.borrow().contains(key) || led.is_none_or(|log| replicas.is_settled(log.machine().own_end()))
        })
    }

    async fn apply_response(&self, response: AlterPartitionResponse) {
        let decided = self.requests.borrow_mut().answered(response, self.shard.sys.now());
        for (key, change, answer) in decided {
            self.shard.sys.pace_small_step().await;
            if let Some(replicas) = self.replicas.borrow_mut().get_mut(&key) {
                replicas.answered(&change, answer);
            }
            if let Some(log) = self.shard.partitions.get(key) {
                self.advance(&log);
            }
        }
    }
}
