//! The options for opening the metadata log. A controller syncs each record, and a broker keeps only a cache.

use std::rc::Rc;
use std::sync::Arc;

use corelane_core::base::{LeaderEpoch, Uuid};
use corelane_core::config::{BrokerConfig, TopicConfig, TopicOverrides};
use corelane_core::metadata::METADATA_TOPIC_NAME;
use corelane_core::partition::{Leadership, LogSettings};
use corelane_core::protocol::ErrorCode;

use super::METADATA_PARTITION;
use crate::catalog::log_settings;
use crate::shard::{Shard, ShardSys};
use crate::storage::{Checkpoints, OpenOptions, PartitionKey};

/// The options for the metadata log of this node.
pub(crate) fn metadata_log<'a, S: ShardSys>(
    shard: &'a Shard<S>,
    checkpoints: &'a Checkpoints,
    is_synced: bool,
) -> OpenOptions<'a, S> {
    let settings = &shard.settings;
    OpenOptions {
        root: &settings.data_directory,
        root_syncs: shard.metadata_syncs(),
        topic: METADATA_TOPIC_NAME,
        key: PartitionKey { topic: Uuid::METADATA_TOPIC, index: METADATA_PARTITION },
        settings: metadata_log_settings(&settings.config, if is_synced { 1 } else { i64::MAX }),
        leadership: Leadership::Theirs(LeaderEpoch(0)),
        node: settings.config.node_id,
        checkpoints,
        // A broker fetches missing records from the leader.
        is_cache: !is_synced,
        synced_to: None,
        is_sole: false,
        may_have_followed: false,
        // A start reads and checks every batch of this log, wherever its recovery point is.
        lower_entries: Rc::new(|_, _| Box::pin(std::future::ready(Ok(())))),
        // Metadata records do not count as topic traffic.
        traffic: Rc::default(),
        stages: Rc::clone(&shard.counters.stages),
        may_use_direct_io: false,
        journal: None,
        write_batcher: Rc::clone(&shard.write_batcher),
        credit: Rc::default(),
        open_files: Rc::clone(&shard.open_files),
        tail_cache: Rc::clone(&shard.tail_cache),
        due_logs: Rc::default(),
        retention_clock: Arc::default(),
        wide_windows: Arc::default(),
        confirm_settings: None,
        producer_total: Arc::default(),
        remote_tier: None,
        // The metadata log has no producer transactions.
        verify_with_coordinator: Rc::new(|_, _| Box::pin(std::future::ready(Err(ErrorCode::NOT_COORDINATOR)))),
        on_progress: None,
    }
}

/// The settings of the metadata log, as in Kafka. Retention is off: segments are deleted only below a snapshot.
fn metadata_log_settings(broker: &BrokerConfig, flush_messages: i64) -> LogSettings {
    let overrides = [
        ("flush.messages", flush_messages.to_string()),
        ("internal.segment.bytes", broker.metadata_segment_bytes.to_string()),
        ("segment.ms", broker.metadata_segment_ms.max(1).to_string()),
        ("retention.bytes", "-1".to_owned()),
        ("retention.ms", "-1".to_owned()),
        ("file.delete.delay.ms", "0".to_owned()),
    ];
    let overrides = TopicOverrides::from(overrides.map(|(name, value)| (name.to_owned(), value)));
    log_settings(&TopicConfig::resolve(&BrokerConfig::default(), &overrides), broker)
}
