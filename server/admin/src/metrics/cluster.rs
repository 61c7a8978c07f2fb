//! The cluster as a whole. Only one node reports each metric, so that sums over all nodes are right.

use corelane_core::limits::METRICS_TOPICS_MAX;
use corelane_core::metadata::MetadataImage;

use super::names as n;
use super::page::Page;
use super::scrape::Reports;

pub(super) fn write(page: &mut Page, reports: &Reports) {
    let Some(catalog) = reports.shards.first().map(|shard| &shard.catalog) else { return };
    let (image, node_id) = (&catalog.image, catalog.broker.node_id);
    let first_alive = image.brokers.iter().find(|(_, broker)| !broker.fenced);
    if first_alive.is_some_and(|(id, _)| *id == node_id) {
        write_as_exporter(page, image);
    }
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
