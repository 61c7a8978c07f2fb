//! Reports the data directory of each partition to the controllers.
//!
//! The controllers elect a replica only if they believe its directory to be online. They infer the directory only if
//! the broker has a single one, and had the same one when the partition was created. That does not hold after a disk
//! was replaced.
//!
//! A log that is [refused](crate::storage::recovery::refusal) is assigned to the directory that stands for lost ones
//! (KIP-858). The controllers then take this one replica out of the in-sync replicas, and elect another.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use corelane_core::base::{NodeId, PartitionIndex, TopicId, Uuid};
use corelane_core::limits::{ASSIGNMENT_RETRY_MS, ASSIGNMENTS_AT_ONCE_MAX, CONTROLLER_TIMEOUT_MS};
use corelane_core::metadata::{MetadataImage, Partition, directory};
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::AssignReplicasToDirsRequest;
use corelane_core::protocol::messages::assign_replicas_to_dirs_request::{DirectoryData, PartitionData, TopicData};

use super::membership::Cluster;
use crate::shard::{Shard, ShardSys};
use crate::storage::files::checkpoints::Availability;
use crate::task_sync::first_of;

/// Logs whose directory is missing or wrong in the metadata: by directory, then by topic.
type Misplaced = BTreeMap<Uuid, BTreeMap<TopicId, Vec<PartitionIndex>>>;

/// Reports assignments until the node stops.
pub(super) async fn report<S: ShardSys>(shard: Rc<Shard<S>>, cluster: Rc<Cluster<S>>) {
    let mut looked_at: Option<(Arc<MetadataImage>, usize)> = None;
    let start = Arc::clone(&shard.catalog().start);
    while !shard.stopping.get() {
        let published = cluster.quorum.published.next();
        // The catalog of this thread may have partitions whose logs no shard has opened yet.
        let image = cluster.quorum.published_image();
        let refused_changes = start.refused_logs.changes();
        let changes = refused_changes + start.late_openings.load(Ordering::Acquire);
        // New partitions of a broker with one directory are assigned by the controllers themselves.
        let ignores_image = refused_changes == 0 && start.directories.of_partitions().count() == 1;
        if looked_at.as_ref().is_some_and(|(seen, at)| *at == changes && (ignores_image || Arc::ptr_eq(seen, &image))) {
            first_of(published, shard.sys.sleep_until(shard.sys.now().plus_ms(ASSIGNMENT_RETRY_MS))).await;
            continue;
        }
        let begun = shard.sys.now();
        let misplaced = misplaced(&shard).await;
        if misplaced.is_empty() {
            looked_at = Some((image, changes));
            // The metadata may change constantly. Pause, so that scans of all logs take a small share of the time.
            let now = shard.sys.now();
            shard.sys.sleep_until(now.plus_ms((now.since_ns(begun) / 50_000).min(ASSIGNMENT_RETRY_MS))).await;
            continue;
        }
        let request = request(&shard, &cluster, misplaced);
        let response =
            cluster.requests.decide(&shard, &request, CONTROLLER_TIMEOUT_MS, |response| response.error_code).await;
        match response.map(|response| response.error_code) {
            Ok(ErrorCode::NONE) => {}
            Ok(error) => tracing::info!(%error, "the controllers do not take the data directories of partitions yet"),
            Err(error) => tracing::info!(%error, "the controllers do not know the data directories of partitions yet"),
        }
        // Accepted assignments come back as metadata records. The others are sent again.
        first_of(published, shard.sys.sleep_until(shard.sys.now().plus_ms(ASSIGNMENT_RETRY_MS))).await;
    }
}

async fn misplaced<S: ShardSys>(shard: &Rc<Shard<S>>) -> Misplaced {
    let checkpoint_offsets = shard.checkpoint_offsets(shard.all_shards()).await;
    let catalog = shard.catalog();
    let node = shard.settings.config.node_id;
    let mut misplaced = Misplaced::new();
    let found = checkpoint_offsets.iter().filter_map(|checkpoint_offsets| {
        let topic = &catalog.topic_by_name(&checkpoint_offsets.topic)?.image;
        let partition = topic.partition(checkpoint_offsets.index)?;
        let replica = partition.replicas.iter().position(|replica| *replica == node)?;
        let directory = match checkpoint_offsets.availability {
            Availability::Refused if partition.isr.contains(&node) && has_successor(partition, node) => directory::LOST,
            // The last replica that may lead must stay electable: its repaired log is the only one that has all
            // records.
            Availability::Refused => return None,
            Availability::Open | Availability::Failed => {
                catalog.start.directories.0.get(checkpoint_offsets.directory)?.id
            }
        };
        (partition.directories.get(replica) != Some(&directory)).then_some((
            directory,
            topic.id,
            checkpoint_offsets.index,
        ))
    });
    for (directory, topic, index) in found.take(ASSIGNMENTS_AT_ONCE_MAX) {
        misplaced.entry(directory).or_default().entry(topic).or_default().push(index);
    }
    misplaced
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
