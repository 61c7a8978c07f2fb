//! The parts of the metadata that do not depend on the node's role: the metadata log's options and snapshots, the
//! publication of images to the shards, and the settings of internal topics.
//!
//! A publication ends when every shard has applied the image.

pub(crate) mod first_publication;
pub(crate) mod internal_topics;
mod interrupted_moves;
pub(crate) mod log_options;
mod log_search;
pub(crate) mod publication;
pub(crate) mod segments;
pub(crate) mod snapshots;

use corelane_core::base::PartitionIndex;
use corelane_core::config::validate_topic_config;
use corelane_core::metadata::{MetadataDelta, MetadataImage};

/// The metadata log's partition.
pub(crate) const METADATA_PARTITION: PartitionIndex = PartitionIndex(0);

/// Warns of topic settings that Kafka's controllers have stored and this broker would have refused.
pub(crate) fn warn_of_ignored_settings(before: &MetadataImage, after: &MetadataImage, delta: &MetadataDelta) {
    for topic in delta.topics.iter().map(|change| &*change.name) {
        let Some(overrides) = after.topic_config(topic) else { continue };
        let known = before.topic_config(topic);
        for (name, value) in overrides.iter() {
            if known.and_then(|known| known.get(name)) != Some(value) && validate_topic_config(name, value).is_err() {
                tracing::warn!(topic, "the topic's setting {name} has no effect on this broker");
            }
        }
    }
}
