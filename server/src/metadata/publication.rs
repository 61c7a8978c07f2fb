//! Hands a new image of the metadata to every shard.

use std::sync::Arc;

use corelane_core::base::Offset;
use corelane_core::config::{BrokerConfig, InvalidBrokerConfig, validate_broker_config};
use corelane_core::metadata::{MetadataDelta, MetadataImage};

use super::{first_publication, interrupted_moves, log_search, warn_of_ignored_settings};
use crate::catalog::{Catalog, broker_resource};
use crate::shard::calls::{DeleteLogs, Publish};
use crate::shard::{Shard, ShardSys};
use crate::task_sync::all_of;

/// The catalog for a new image. Before the first one, this also prepares the data directories.
pub(crate) async fn next_catalog<S: ShardSys>(
    shard: &Shard<S>,
    image: Arc<MetadataImage>,
    delta: &MetadataDelta,
) -> Arc<Catalog> {
    let before = shard.catalog();
    warn_of_ignored_settings(&before.image, &image, delta);
    let catalog = Catalog::next(&before, image, delta, &shard.settings.config);
    warn_of_ignored_broker_settings(&catalog.broker, &catalog.image, delta);
    let is_start = is_first(shard);
    // A node that is no broker may have the partitions of an earlier role, which a later one needs again.
    if is_start && shard.settings.config.is_broker {
        first_publication::prepare_directories(shard, &catalog, &delta.removed).await;
        Box::pin(interrupted_moves::settle(&shard.sys, &shard.node().storage, &catalog, &delta.removed)).await;
        log_search::locate_logs(shard, &catalog).await;
    }
    if delta.configs.contains(&broker_resource(shard.settings.config.node_id.to_string())) {
        // As in Kafka, each change of this broker's settings reloads its certificates.
        shard.settings.tls.renew(&shard.sys, &catalog.broker, is_start).await;
        shard.settings.access.renew(&shard.sys, &catalog.broker, is_start).await;
    }
    Arc::new(catalog)
}

/// Warns of stored settings for this node that act only in its file. Kafka and old metadata logs have such settings.
fn warn_of_ignored_broker_settings(broker: &BrokerConfig, image: &MetadataImage, delta: &MetadataDelta) {
    for resource in [broker.node_id.to_string(), String::new()].map(broker_resource) {
        let Some(settings) = image.config(&resource).filter(|_| delta.configs.contains(&resource)) else { continue };
        for (name, value) in settings.iter() {
            match validate_broker_config(broker, name, value, resource.name.is_empty()) {
                Err(
                    why @ (InvalidBrokerConfig::NeedsRestart(_)
                    | InvalidBrokerConfig::DefaultOnly { .. }
                    | InvalidBrokerConfig::Placeholder(_)),
                ) => {
                    tracing::warn!("a setting in the cluster's metadata has no effect: {why}");
                }
                Err(InvalidBrokerConfig::Cordon(why)) => {
                    tracing::warn!("a cordon in the cluster's metadata has an entry without effect: {why}");
                }
                _ => {}
            }
        }
    }
}

/// Whether no image was published yet.
pub(crate) fn is_first<S: ShardSys>(shard: &Shard<S>) -> bool {
    shard.catalog().image.position.end_offset == Offset(0)
}

/// Returns when every shard has applied the catalog.
pub(crate) async fn publish<S: ShardSys>(shard: &Shard<S>, catalog: Arc<Catalog>, delta: Arc<MetadataDelta>) {
    let mut deleted = delta.topics.iter().filter(|change| change.after.is_none());
    if deleted.any(|gone| catalog.topic_by_name(&gone.name).is_some()) {
        // Order: a partition of the new topic may lie on another shard than the old one whose directory it gets.
        let delete = |to| shard.call(to, DeleteLogs(Arc::clone(&catalog), Arc::clone(&delta)));
        all_of(shard.all_shards().map(delete).collect()).await;
    }
    let apply = |to| shard.call(to, Publish(Arc::clone(&catalog), Arc::clone(&delta)));
    all_of(shard.all_shards().map(apply).collect()).await;
}
