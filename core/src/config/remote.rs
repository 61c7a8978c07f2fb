//! The broker's settings for tiered storage.

use std::sync::Arc;

use super::remote_store::StoreConfig;

/// The settings of a broker with `remote.log.storage.system.enable=true`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemoteConfig {
    pub store: Arc<StoreConfig>,
    pub metadata_topic: MetadataTopicConfig,
    /// Milliseconds between two rounds of uploads and deletions (`remote.log.manager.task.interval.ms`).
    pub task_interval_ms: u64,
    /// `remote.log.manager.copy.max.bytes.per.second`, if it limits anything.
    pub copy_bytes_per_second: Option<u64>,
    /// `remote.log.manager.fetch.max.bytes.per.second`, if it limits anything.
    pub fetch_bytes_per_second: Option<u64>,
    /// Milliseconds that a search by time may wait for the store (`remote.list.offsets.request.timeout.ms`).
    pub list_offsets_timeout_ms: u64,
    /// An empty follower begins after the last copied offset (`follower.fetch.last.tiered.offset.enable`).
    pub follower_skips_copied: bool,
    /// Memory of the node for downloaded records and indexes, if it is set (`corelane.remote.cache.bytes`).
    pub cache_bytes: Option<u64>,
}

/// The settings with which `__remote_log_metadata` is created (`rlmm.config.remote.log.metadata.topic.*`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MetadataTopicConfig {
    pub partitions: i32,
    pub replication_factor: i16,
    pub min_isr: i32,
    pub retention_ms: i64,
}
