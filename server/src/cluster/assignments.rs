//! Reports the data directory of each partition to the controllers.
//!
//! The controllers elect a replica only if they believe its directory to be online. They infer the directory only if
//! the broker has a single one, and had the same one when the partition was created. That does not hold after a disk
//! was replaced.
//!
//! A log that is [refused](crate::storage::unusable) is assigned to the directory that stands for lost ones
//! (KIP-858). The controllers then take this one replica out of the in-sync replicas, and elect another. A
//! [lost log](crate::services::lost_logs) goes there too, until it is opened.
//!
//! Plans must know every replica that cannot catch up. So those go there as well that are out of sync already, and are
//! refused or on the last directory of this broker, whose failure no registration can show.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use corelane_control::controller::log_reports::takes_reports;
use corelane_core::base::{NodeId, PartitionIndex, TopicId, Uuid};
use corelane_core::compact::CompactCollect;
use corelane_core::limits::{ASSIGNMENT_RETRY_MS, ASSIGNMENTS_AT_ONCE_MAX, CONTROLLER_TIMEOUT_MS, LOSS_REPORT_MS_MAX};
use corelane_core::metadata::{MetadataImage, Partition, directory};
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::AssignReplicasToDirsRequest;
use corelane_core::protocol::messages::assign_replicas_to_dirs_request::{DirectoryData, PartitionData, TopicData};

use super::membership::Cluster;
use crate::shard::{Shard, ShardSys};
use crate::storage::{Availability, CheckpointOffsets};
use crate::task_sync::{Either, first_of};

/// Logs whose directory is missing or wrong in the metadata: by directory, then by topic.
type Misplaced = BTreeMap<Uuid, BTreeMap<TopicId, Vec<PartitionIndex>>>;

/// The result of a look at all logs.
#[derive(Default)]
struct Survey {
    misplaced: Misplaced,
    /// Those of them that have no other replica, and whose former directory is gone.
    sole_replicas: Misplaced,
    /// A lost log is not open yet.
    has_unreported_loss: bool,
    /// A log belongs to the lost directory, which a change of the metadata may end.
    has_lost_assignment: bool,
}

/// Reports the lost logs of a start, and then their new directories. The broker is still fenced, so none of them is
/// elected meanwhile.
pub(super) async fn report_losses<S: ShardSys>(shard: &Rc<Shard<S>>, cluster: &Cluster<S>) {
    let deadline = shard.sys.now().plus_ms(LOSS_REPORT_MS_MAX);
    let mut found = survey(shard, cluster).await;
    let mut is_pending = found.has_unreported_loss;
    while is_pending && shard.sys.now() < deadline {
        send(shard, cluster, found.misplaced).await;
        found = survey(shard, cluster).await;
        is_pending = found.has_unreported_loss || !found.misplaced.is_empty();
    }
    // Kafka's controllers elect when a broker is unfenced, and not when a replica gets a directory.
    if !found.sole_replicas.is_empty() {
        send(shard, cluster, found.sole_replicas).await;
    }
}

/// Reports assignments until the node stops.
pub(super) async fn report<S: ShardSys>(shard: Rc<Shard<S>>, cluster: Rc<Cluster<S>>) {
    let mut looked_at: Option<(Arc<MetadataImage>, (usize, bool))> = None;
    let mut has_lost_assignment = false;
    while !shard.stopping.get() {
        let published = cluster.quorum.published.next();
        // The catalog of this thread may have partitions whose logs no shard has opened yet.
        let image = cluster.quorum.published_image();
        let are_all_broken = shard.directories().are_all_broken();
        let changes = (
            shard.node().logs.refused.changes() + shard.node().logs.late_openings.load(Ordering::Acquire),
            are_all_broken,
        );
        let has_faults = has_lost_assignment
            || are_all_broken
            || shard.node().logs.refused.changes() > 0
            || shard.directories().all().iter().any(|it| it.is_stalled());
        // New partitions of a broker with one directory are assigned by the controllers themselves.
        let ignores_image = !has_faults && shard.directories().of_partitions().count() == 1;
        if looked_at.as_ref().is_some_and(|(seen, at)| *at == changes && (ignores_image || Arc::ptr_eq(seen, &image))) {
            first_of(published, shard.sys.sleep_until(shard.sys.now().plus_ms(ASSIGNMENT_RETRY_MS))).await;
            continue;
        }
        let begun = shard.sys.now();
        let found = survey(&shard, &cluster).await;
        has_lost_assignment = found.has_lost_assignment;
        if found.misplaced.is_empty() {
            looked_at = Some((image, changes));
            // The metadata may change constantly. Pause, so that scans of all logs take a small share of the time.
            let now = shard.sys.now();
            shard.sys.sleep_until(now.plus_ms((now.since_ns(begun) / 50_000).min(ASSIGNMENT_RETRY_MS))).await;
            continue;
        }
        looked_at = None;
        send(&shard, &cluster, found.misplaced).await;
    }
}

/// Sends assignments, and waits a while for them to come back as metadata records.
async fn send<S: ShardSys>(shard: &Shard<S>, cluster: &Cluster<S>, misplaced: Misplaced) {
    let published = cluster.quorum.published.next();
    if !misplaced.is_empty() {
        let request = request(shard, cluster, misplaced);
        let sent = cluster.requests.decide(shard, &request, CONTROLLER_TIMEOUT_MS, |response| response.error_code);
        // A controller that has lost power closes no connection, and may lead again. Until it has the assignments, it
        // does not know the logs of a disk that fails.
        let Either::First(response) = first_of(sent, next_epoch(shard, cluster)).await else { return };
        match response.map(|response| response.error_code) {
            Ok(ErrorCode::NONE) => {}
            Ok(error) => tracing::info!(%error, "the controllers do not take the data directories of partitions yet"),
            Err(error) => tracing::info!(%error, "the controllers do not know the data directories of partitions yet"),
        }
    }
    first_of(published, shard.sys.sleep_until(shard.sys.now().plus_ms(ASSIGNMENT_RETRY_MS))).await;
}

async fn next_epoch<S: ShardSys>(shard: &Shard<S>, cluster: &Cluster<S>) {
    let epoch = cluster.quorum.status().epoch;
    while cluster.quorum.status().epoch == epoch {
        shard.sys.sleep_until(shard.sys.now().plus_ms(ASSIGNMENT_RETRY_MS)).await;
    }
}

async fn survey<S: ShardSys>(shard: &Rc<Shard<S>>, cluster: &Cluster<S>) -> Survey {
    // Order: the shards have had their time for the logs of this image.
    let published = cluster.quorum.published_image();
    let logs = shard.checkpoint_offsets(shard.all_shards()).await;
    let catalog = shard.catalog();
    let node = shard.settings.config.node_id;
    let online = shard.directories().ids();
    let knows_losses = cluster.quorum.status().leader.is_some_and(|leader| takes_reports(&catalog.image, leader));
    let are_all_broken = shard.directories().are_all_broken();
    let has_unreported_loss = logs.iter().any(|log| log.availability == Availability::Lost);
    let mut survey = Survey { has_unreported_loss, ..Survey::default() };
    let found = logs.iter().filter_map(|log| {
        let topic = &catalog.topic_by_name(&log.topic)?.image;
        let partition = topic.partition(log.index).filter(|partition| partition.replicas.contains(&node))?;
        let assigned = partition.assigned_directory(node);
        let is_known = |id| [directory::UNASSIGNED, directory::MIGRATING].contains(&id) || online.contains(&id);
        let is_gone = !assigned.is_none_or(is_known);
        let is_dispensable = partition.leader.is_some() && !partition.counts_on(node);
        let directory = match log.availability {
            Availability::Lost => directory::LOST,
            Availability::Refused if partition.isr.contains(&node) && has_successor(partition, node) => directory::LOST,
            Availability::Refused if is_dispensable && !is_gone => directory::LOST,
            // The last replica that may lead must stay electable: its repaired log is the only one that has all
            // records.
            Availability::Refused => return None,
            _ if is_dispensable && are_all_broken => directory::LOST,
            _ if is_gone && !knows_losses && awaits_successor(partition, node) => directory::LOST,
            Availability::Open | Availability::Failed | Availability::NoSpace => {
                shard.directories().get(log.directory)?.id
            }
        };
        survey.has_lost_assignment |= directory == directory::LOST;
        (assigned != Some(directory)).then_some((
            directory,
            topic.id,
            log.index,
            is_gone && partition.replicas.len() == 1,
        ))
    });
    for (directory, topic, index, is_sole) in found.take(ASSIGNMENTS_AT_ONCE_MAX) {
        if is_sole {
            survey.sole_replicas.entry(directory).or_default().entry(topic).or_default().push(index);
        }
        survey.misplaced.entry(directory).or_default().entry(topic).or_default().push(index);
    }
    // Any new log may wait for a hanging disk: for its folder, its name or a thread. Others must lead meanwhile.
    if let Some(hanging) = shard.directories().all().iter().find(|it| it.is_stalled()) {
        let reported: usize = survey.misplaced.values().flat_map(BTreeMap::values).map(Vec::len).sum();
        for (topic, index) in uncreated(&published, node, &logs).into_iter().take(ASSIGNMENTS_AT_ONCE_MAX - reported) {
            survey.misplaced.entry(hanging.id).or_default().entry(topic).or_default().push(index);
        }
    }
    survey
}

/// The replicas of this node that have neither a log nor a directory in the metadata.
fn uncreated(image: &MetadataImage, node: NodeId, logs: &[CheckpointOffsets]) -> Vec<(TopicId, PartitionIndex)> {
    let created: BTreeSet<(&str, PartitionIndex)> = logs.iter().map(|log| (&*log.topic, log.index)).collect_set();
    let mut found = Vec::new();
    for topic in image.topics() {
        for (index, partition) in topic.partitions() {
            let is_unassigned = partition.assigned_directory(node) == Some(directory::UNASSIGNED);
            if is_unassigned && !created.contains(&(&*topic.name, index)) {
                found.push((topic.id, index));
            }
        }
    }
    found
}

/// Kafka's controllers keep a lost replica eligible. It gets no directory until a complete one leads.
fn awaits_successor(partition: &Partition, node: NodeId) -> bool {
    partition.leader.is_none() && partition.eligible_leader_replicas.contains(&node) && has_successor(partition, node)
}

/// Whether the controllers can elect another replica than `node` without a loss of committed records.
fn has_successor(partition: &Partition, node: NodeId) -> bool {
    let may_lead = |id| partition.isr.contains(id) || partition.eligible_leader_replicas.contains(id);
    let mut replicas = partition.replicas.iter().zip(&partition.directories);
    replicas.any(|(id, assigned)| *id != node && *assigned != directory::LOST && may_lead(id))
}

fn request<S: ShardSys>(shard: &Shard<S>, cluster: &Cluster<S>, misplaced: Misplaced) -> AssignReplicasToDirsRequest {
    let partition = |index: PartitionIndex| PartitionData { partition_index: index };
    let topic = |(topic_id, partitions): (TopicId, Vec<PartitionIndex>)| TopicData {
        topic_id,
        partitions: partitions.into_iter().map(partition).collect(),
    };
    let directory = |(id, topics): (Uuid, BTreeMap<TopicId, Vec<PartitionIndex>>)| DirectoryData {
        id,
        topics: topics.into_iter().map(topic).collect(),
    };
    AssignReplicasToDirsRequest {
        broker_id: shard.settings.config.node_id,
        broker_epoch: cluster.broker_epoch(),
        directories: misplaced.into_iter().map(directory).collect(),
    }
}
