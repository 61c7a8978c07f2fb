//! The cluster as a whole. Only one node reports each metric, so that sums over all nodes are right.

use corelane_core::base::NodeId;
use corelane_core::limits::METRICS_TOPICS_MAX;
use corelane_core::metadata::{MetadataImage, Partition};

use super::names as n;
use super::page::Page;
use super::scrape::Reports;

pub(super) fn write(page: &mut Page, reports: &Reports) {
    let Some(catalog) = reports.shards.first().map(|shard| &shard.catalog) else { return };
    let (image, node_id) = (&catalog.image, catalog.broker.node_id);
    // The controllers of a cluster are Apache Kafka's, and report this themselves.
    if catalog.broker.cluster.is_none() {
        write_as_controller(page, image, node_id);
    }
    let first_alive = image.brokers.iter().find(|(_, broker)| !broker.fenced);
    if first_alive.is_some_and(|(id, _)| *id == node_id) {
        write_as_exporter(page, image);
    }
}

/// Writes the metrics of Kafka's active controller.
fn write_as_controller(page: &mut Page, image: &MetadataImage, node_id: NodeId) {
    let partitions = |counts: fn(&Partition) -> bool| {
        let all = image.topics().flat_map(|topic| topic.partitions());
        all.filter(|(_, partition)| counts(partition)).count()
    };
    page.single(&n::ACTIVE_CONTROLLERS, 1);
    page.single(&n::OFFLINE_PARTITIONS, partitions(|partition| partition.leader.is_none()));
    page.single(&n::TOPICS, image.topic_count());
    page.single(&n::PARTITIONS, image.partition_count());
    let fenced = image.brokers.values().filter(|broker| broker.fenced).count();
    page.single(&n::ACTIVE_BROKERS, image.brokers.len() - fenced);
    page.single(&n::FENCED_BROKERS, fenced);
    let is_elsewhere = |partition: &Partition| partition.leader.as_ref() != partition.replicas.first();
    page.single(&n::PREFERRED_REPLICA_IMBALANCE, partitions(is_elsewhere));

    // A single node has the only replica of each partition, and elects no other.
    page.single(&n::UNCLEAN_ELECTIONS, 0);

    let position = &image.position;
    page.single(&n::RAFT_LEADER, node_id);
    page.single(&n::RAFT_VOTE, node_id);
    page.metric(&n::RAFT_STATE).add(&[("current_state", &"leader")], 1);
    page.single(&n::RAFT_EPOCH, position.epoch);
    page.single(&n::RAFT_HIGH_WATERMARK, position.end_offset);
    page.single(&n::RAFT_LOG_END, position.end_offset);
}

/// Writes the metrics of kafka_exporter, which runs once for each cluster.
fn write_as_exporter(page: &mut Page, image: &MetadataImage) {
    page.single(&n::BROKERS, image.brokers.len());
    let mut samples = page.metric(&n::BROKER_INFO);
    for (id, broker) in &*image.brokers {
        let address = broker.end_points.first().map(|end| format!("{}:{}", end.host, end.port)).unwrap_or_default();
        samples.add(&[("id", id), ("address", &address)], 1);
    }
    let mut samples = page.metric(&n::TOPIC_PARTITIONS);
    for topic in image.topics().take(METRICS_TOPICS_MAX) {
        samples.add(&[("topic", &topic.name)], topic.partition_count());
    }
}
