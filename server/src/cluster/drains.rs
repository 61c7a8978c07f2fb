//! [Drains](corelane_control::controller::drains) this broker's ordered queues before it loses their partitions.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;

use corelane_control::controller::drains::{Poll, Progress, given_up_by};
use corelane_control::controller::log_reports::takes_reports;
use corelane_core::compact::CompactCollect;
use corelane_core::config::queues::has_order;
use corelane_core::limits::{DRAIN_HOLD_MS, DRAIN_POLL_MS, DRAIN_STEP_MS, HANDOVER_STOP_MS_MAX};
use corelane_core::protocol::messages::AlterPartitionRequest;

use super::controllers::ControllerChannel;
use super::membership::Cluster;
use crate::shard::calls::DrainShares;
use crate::shard::share_calls::Drain;
use crate::shard::{Shard, ShardSys};
use crate::storage::PartitionKey;
use crate::task_sync::first_of;

/// Drains the partitions that the active controller names, until the node stops.
pub(super) async fn follow_controller<S: ShardSys>(shard: Rc<Shard<S>>, cluster: Rc<Cluster<S>>) {
    let node = shard.settings.config.node_id;
    let quorum = &cluster.quorum;
    let channel = ControllerChannel::new(&shard.sys, node, &quorum.leader, &shard.settings.access.controllers);
    let mut poll = Poll::default();
    while !shard.stopping.get() {
        if !has_order(&quorum.committed()) {
            poll = Poll::default();
            quorum.published.next().await;
        } else if quorum.status().leader.is_some_and(|leader| takes_reports(&quorum.committed(), leader)) {
            let locks = if poll.partitions.is_empty() { 0 } else { step(&shard, &of(poll.partitions.clone())).await };
            let request = poll.request(node, cluster.broker_epoch(), locks);
            poll.follow(&channel.decide(&shard, &request, DRAIN_HOLD_MS, |it| it.error_code).await.unwrap_or_default());
        }
        let pause_ms = if poll.partitions.is_empty() { DRAIN_POLL_MS } else { DRAIN_STEP_MS };
        shard.sys.sleep_until(shard.sys.now().plus_ms(pause_ms)).await;
    }
}

fn of(partitions: Vec<PartitionKey>) -> Drain {
    Drain::Partitions(Arc::new(partitions.collect_set()))
}

/// The drains before ISR changes that move partitions to other brokers. A shard has one at a time.
#[derive(Default)]
pub(super) struct Departures(RefCell<Vec<Departure>>);

struct Departure {
    partitions: Arc<BTreeSet<PartitionKey>>,
    progress: Progress,
}

impl Departures {
    /// Makes one step of a drain, and takes the changes that still wait for one out of the request. Its shard repeats
    /// the changes that get no answer. The others must not wait, because producers may wait for them.
    pub(super) async fn withhold<S: ShardSys>(&self, shard: &Shard<S>, request: &mut AlterPartitionRequest) {
        let given_up = given_up_by(&shard.catalog().image, request);
        if given_up.is_empty() || !has_order(&shard.catalog().image) {
            return;
        }
        let given_up = Arc::new(given_up.collect_set());
        let now = shard.sys.now();
        let mut own = Departure { partitions: Arc::clone(&given_up), progress: Progress::new(now) };
        for departure in self.0.take().into_iter().filter(|it| !it.progress.is_abandoned(now)) {
            if departure.partitions.iter().any(|key| given_up.contains(key)) {
                own = departure;
            } else {
                self.0.borrow_mut().push(departure);
            }
        }
        let locks = step(shard, &Drain::Partitions(Arc::clone(&own.partitions))).await;
        let is_over = own.progress.is_over(locks, shard.sys.now());
        for mut topic in std::mem::take(&mut request.topics) {
            for change in std::mem::take(&mut topic.partitions) {
                let key = PartitionKey { topic: topic.topic_id, index: change.partition_index };
                if !given_up.contains(&key) || (is_over && own.partitions.contains(&key)) {
                    topic.partitions.push(change);
                }
            }
            if !topic.partitions.is_empty() {
                request.topics.push(topic);
            }
        }
        if !is_over {
            self.0.borrow_mut().push(own);
        }
    }
}

/// Repeats a step until nothing is left, or the wait is of no more use.
pub(super) async fn run<S: ShardSys>(shard: &Shard<S>, drain: Drain) {
    if !has_order(&shard.catalog().image) {
        return;
    }
    let sys = &shard.sys;
    let mut progress = Progress::new(sys.now());
    let deadline = sys.now().plus_ms(HANDOVER_STOP_MS_MAX);
    loop {
        let left = step(shard, &drain).await;
        let is_over = match drain {
            Drain::Partitions(_) | Drain::All => progress.is_over(left, sys.now()),
            Drain::HandOver => left == 0 || sys.now() >= deadline,
        };
        if is_over {
            return;
        }
        sys.sleep_until(sys.now().plus_ms(DRAIN_STEP_MS)).await;
    }
}

/// A shard that stands still must not keep the broker from giving up its partitions.
async fn step<S: ShardSys>(shard: &Shard<S>, drain: &Drain) -> u64 {
    let mut left = u64::from(u32::MAX);
    let count = async {
        let mut sum = 0;
        for to in shard.all_shards() {
            sum += shard.call(to, DrainShares(drain.clone())).await;
        }
        left = sum;
    };
    first_of(count, shard.sys.sleep_until(shard.sys.now().plus_ms(DRAIN_HOLD_MS))).await;
    left
}
