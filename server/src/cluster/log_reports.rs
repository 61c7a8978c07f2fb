//! Tells the active controller where this broker's logs of leaderless partitions end, so that it elects the best copy.
//!
//! The controller keeps reports only in memory, and elects when one arrives. So they are repeated until there is a
//! leader.

use std::rc::Rc;

use corelane_control::controller::log_reports::{LogEnd, LogReport, takes_reports, to_request};
use corelane_core::base::{LeaderEpoch, NodeId};
use corelane_core::limits::{
    CONTROLLER_TIMEOUT_MS, LOG_REPORT_PAUSE_MS_MAX, LOG_REPORT_PAUSE_MS_MIN, LOG_REPORTS_AT_ONCE_MAX,
};
use corelane_core::metadata::MetadataDelta;
use corelane_core::partition::Leadership;

use super::controllers::ControllerChannel;
use super::membership::Cluster;
use crate::shard::calls::ReportLogs;
use crate::shard::partitions::OpenFailure;
use crate::shard::{Shard, ShardSys};
use crate::storage::PartitionKey;
use crate::task_sync::{all_of, first_of};

/// Sends reports until the node stops.
pub(super) async fn send<S: ShardSys>(shard: Rc<Shard<S>>, cluster: Rc<Cluster<S>>) {
    let node = shard.settings.config.node_id;
    let quorum = &cluster.quorum;
    // A forwarded election may wait for these reports, so they cannot share its connection.
    let channel = ControllerChannel::new(&shard.sys, node, &quorum.leader, &shard.settings.access.controllers);
    while !shard.stopping.get() {
        let published = quorum.published.next();
        let leaderless = Vec::from_iter(cluster.leaderless.borrow().iter().copied());
        if leaderless.is_empty() {
            published.await;
            continue;
        }
        if quorum.status().leader.is_some_and(|leader| takes_reports(&quorum.committed(), leader)) {
            for keys in leaderless.chunks(LOG_REPORTS_AT_ONCE_MAX) {
                let calls = shard.all_shards().map(|to| shard.call(to, ReportLogs(keys.to_vec())));
                let request = to_request(node, cluster.broker_epoch(), &all_of(calls.collect()).await.concat());
                if let Err(error) = channel.decide(&shard, &request, CONTROLLER_TIMEOUT_MS, |it| it.error_code).await {
                    tracing::debug!(%error, "report of logs not answered");
                    break;
                }
            }
        }
        let now = shard.sys.now();
        first_of(published, shard.sys.sleep_until(now.plus_ms(LOG_REPORT_PAUSE_MS_MAX))).await;
        shard.sys.sleep_until(now.plus_ms(LOG_REPORT_PAUSE_MS_MIN)).await;
    }
}

/// Updates the partitions that broker `node` reports on.
pub(crate) fn metadata_changed<S: ShardSys>(cluster: &Cluster<S>, delta: &MetadataDelta, node: NodeId) {
    let mut leaderless = cluster.leaderless.borrow_mut();
    for change in &delta.topics {
        for index in &change.partitions {
            let key = PartitionKey { topic: change.id, index: *index };
            let partition = change.after.as_ref().and_then(|topic| topic.partition(*index));
            if partition.is_some_and(|it| it.leader.is_none() && it.replicas.len() > 1 && it.replicas.contains(&node)) {
                leaderless.insert(key);
            } else {
                leaderless.remove(&key);
            }
        }
    }
}

/// The report on a log of this shard. `None` if the log is elsewhere, is not recovered yet, or may still change.
pub(crate) fn report<S: ShardSys>(shard: &Shard<S>, key: PartitionKey) -> Option<LogReport> {
    let Leadership::Theirs(leader_epoch) = shard.catalog().leadership(key) else { return None };
    let unreadable = LogReport { topic: key.topic, index: key.index, leader_epoch, end: None };
    let Some(log) = shard.partitions.get(key) else {
        let failure = shard.partitions.open_failure(key);
        return matches!(failure, Some(OpenFailure::Content | OpenFailure::Device)).then_some(unreadable);
    };
    if log.is_refused() {
        return Some(unreadable);
    }
    let machine = log.machine();
    let offset = machine.log_end();
    if machine.leadership() != Leadership::Theirs(leader_epoch)
        || machine.written() < offset
        || log.is_being_truncated()
    {
        return log.is_failing().then_some(unreadable);
    }
    // The latest epoch may be one in which this replica has led without storing a batch.
    let last_epoch = machine.epochs().epoch_of(offset.plus(-1)).unwrap_or(LeaderEpoch::NONE);
    Some(LogReport { end: Some(LogEnd { last_epoch, offset }), ..unreadable })
}
