//! The metadata as requests see it: the image, the effective settings of each topic, and the owners of partitions.
//!
//! The control thread builds one catalog for each new image, and all shards share it. Unchanged parts are shared with
//! the previous catalog, so the cost of building or dropping one does not grow with the number of topics.

mod newest;

use std::sync::Arc;

use corelane_coordinators::share::state::SHARE_STATE_TOPIC_NAME;
use corelane_core::base::{BrokerEpoch, LeaderEpoch, NodeId, Offset, PartitionIndex, TopicId, Uuid};
use corelane_core::config::{BrokerConfig, ThrottledReplicas, TopicConfig, TopicOverrides, can_be_tiered};
use corelane_core::log::index::IndexOptions;
use corelane_core::log::roll::RollRules;
use corelane_core::metadata::{
    ConfigResource, ConfigResourceKind, MetadataDelta, MetadataImage, Partition, Topic as TopicImage,
};
use corelane_core::owners::{Owners, RecordedLoads};
use corelane_core::partition::{Leadership, LogSettings};
use corelane_core::record::{AppendRules, TimestampType};
use corelane_core::remote::METADATA_TOPIC;
use corelane_core::shared_map::SharedMap;
use corelane_core::telemetry::Subscriptions;

pub(crate) use self::newest::NewestCatalog;
use crate::settings::Settings;
use crate::storage::PartitionKey;

/// A topic with its effective settings.
#[derive(Clone, Debug)]
pub(crate) struct Topic {
    /// Its identity and partitions.
    pub(crate) image: Arc<TopicImage>,
    /// Shared by all topics that override nothing.
    pub(crate) settings: Arc<TopicSettings>,
}

/// The effective settings of a topic.
#[derive(Clone, Debug)]
pub(crate) struct TopicSettings {
    /// The topic-level settings, as they were set.
    pub(crate) overrides: Arc<TopicOverrides>,
    /// Replicas in sync that acks=all needs.
    pub(crate) min_insync_replicas: i32,
    /// The rules for validating produced batches.
    pub(crate) append: Arc<AppendRules>,
    pub(crate) log: LogSettings,
    pub(crate) throttled: ThrottledReplicas,
    /// `cleanup.policy` includes `delete`.
    pub(crate) deletes: bool,
}

/// Facts that the node determined at startup. None of them changes.
#[derive(Clone, Debug, Default)]
pub struct StartFacts {
    pub(crate) recorded_loads: RecordedLoads,
    pub(crate) cluster_id: String,
    /// A secret for hashes of keys that clients choose.
    pub(crate) hash_key: u64,
    /// This node, if it is a broker. It holds the partitions that name it as a replica; any other node holds none.
    pub(crate) cluster_node: Option<NodeId>,
    /// Distinguishes this process from others with the same `node.id`.
    pub(crate) incarnation_id: Option<Uuid>,
    /// The registration of the last run, if that has stopped cleanly.
    pub(crate) cleanly_stopped: Option<BrokerEpoch>,
    /// The bound ports of each listener: one, or one for each shard. The system chooses them where the setting is 0.
    pub(crate) ports: Vec<Vec<u16>>,
}

/// One state of the metadata.
#[derive(Clone, Debug)]
pub struct Catalog {
    /// The same value for as long as the node runs.
    pub(crate) start: Arc<StartFacts>,
    /// The image that the metadata log gives.
    pub image: Arc<MetadataImage>,
    /// This broker's settings, static and dynamic.
    pub broker: Arc<BrokerConfig>,
    /// Epoch of this process's own registration, even after another process has replaced it; −1 before there is one.
    pub(crate) broker_epoch: BrokerEpoch,
    pub(crate) client_metrics: Subscriptions,
    pub(crate) owners: Owners,
    /// The settings of a topic that overrides nothing.
    defaults: Arc<TopicSettings>,
    topics: SharedMap<TopicId, Arc<Topic>>,
}

impl Catalog {
    /// A catalog without topics.
    pub(crate) fn empty(start: Arc<StartFacts>, broker: Arc<BrokerConfig>, shards: u16) -> Self {
        let defaults = Arc::new(TopicSettings::new(Arc::default(), &broker));
        let broker_epoch = BrokerEpoch::NONE;
        let (client_metrics, topics) = (Subscriptions::default(), SharedMap::new());
        let image = Arc::default();
        let owners = Owners::new(shards);
        Self { start, image, broker, broker_epoch, client_metrics, owners, defaults, topics }
    }

    /// Builds the catalog of a new image, which differs from that of `before` by `delta`. `fixed` is the broker's
    /// static configuration.
    pub(crate) fn next(before: &Self, image: Arc<MetadataImage>, delta: &MetadataDelta, fixed: &BrokerConfig) -> Self {
        let (own, of_all) = (broker_resource(fixed.node_id.to_string()), broker_resource(String::new()));
        let set = [image.config(&own), image.config(&of_all)];
        let broker = if set == [before.image.config(&own), before.image.config(&of_all)] {
            Arc::clone(&before.broker)
        } else {
            let none = Arc::default();
            let [own, of_all] = set.map(|overrides| overrides.unwrap_or(&none));
            Arc::new(fixed.with_dynamic(own, of_all))
        };
        let mut next = Self { image, ..before.clone() };
        next.broker_epoch = next.own_registration().unwrap_or(before.broker_epoch);
        next.client_metrics.follow(&next.image);
        if let Some(node) = next.start.cluster_node {
            if before.image.position.end_offset == Offset(0) {
                next.owners.place_by_load(node, &next.image, &next.start.recorded_loads);
            }
            next.owners.apply(node, delta);
        }
        if Arc::ptr_eq(&before.broker, &broker) || TopicConfig::has_same_defaults(&before.broker, &broker) {
            next.broker = broker;
            for change in &delta.topics {
                match &change.after {
                    Some(topic) => next.put(topic),
                    None => drop(next.topics.remove_cow(&change.id)),
                }
            }
        } else {
            // The topic defaults have changed, which may affect every topic.
            next.defaults = Arc::new(TopicSettings::new(Arc::default(), &broker));
            next.broker = broker;
            next.topics = SharedMap::new();
            for topic in Arc::clone(&next.image).topics() {
                next.put(topic);
            }
        }
        next
    }

    /// Inserts or updates a topic from the image.
    fn put(&mut self, topic: &Arc<TopicImage>) {
        let mut settings = match (self.image.topic_config(&topic.name), self.topics.get(&topic.id)) {
            (overrides, known) if *topic.name == *SHARE_STATE_TOPIC_NAME => {
                // Only its coordinator knows which records are needed. A broker's `log.retention.bytes` must not apply.
                let mut settings = TopicSettings::new(overrides.cloned().unwrap_or_default(), &self.broker);
                settings.log.retention.deletes = false;
                let is_new = known.is_none_or(|known| known.settings.overrides != settings.overrides);
                if settings.log.compaction.take().is_some() && is_new {
                    tracing::warn!(
                        "{SHARE_STATE_TOPIC_NAME} is not compacted despite its cleanup.policy, because that would drop \
                         acknowledgements; set cleanup.policy=delete on the topic"
                    );
                }
                Arc::new(settings)
            }
            (overrides, _) if *topic.name == *METADATA_TOPIC => {
                // A record is needed as long as its segment is, so neither compaction nor retention applies.
                let overrides = overrides.cloned().unwrap_or_default();
                let mut applied = TopicOverrides::clone(&overrides);
                applied.insert("cleanup.policy".to_owned(), "delete".to_owned());
                let mut settings = TopicSettings::new(Arc::new(applied), &self.broker);
                settings.overrides = overrides;
                settings.log.retention.deletes = false;
                // A loss of power must not undo the record of a copy whose local segment is gone.
                settings.log.flush_messages = 1;
                Arc::new(settings)
            }
            (None, _) => Arc::clone(&self.defaults),
            (Some(overrides), Some(known)) if Arc::ptr_eq(overrides, &known.settings.overrides) => {
                Arc::clone(&known.settings)
            }
            (Some(overrides), _) => Arc::new(TopicSettings::new(Arc::clone(overrides), &self.broker)),
        };
        if settings.log.tiering.is_some() && !can_be_tiered(&topic.name) {
            Arc::make_mut(&mut settings).log.tiering = None;
        }
        self.topics.insert_cow(topic.id, Arc::new(Topic { image: Arc::clone(topic), settings }));
    }

    /// Whether topics that override nothing have the settings that they had before.
    pub(crate) fn has_defaults_of(&self, before: &Self) -> bool {
        Arc::ptr_eq(&self.defaults, &before.defaults)
    }

    pub(crate) fn topic_by_name(&self, name: &str) -> Option<&Arc<Topic>> {
        self.topics.get(&self.image.topic_id(name)?)
    }

    pub(crate) fn topic_by_id(&self, id: TopicId) -> Option<&Arc<Topic>> {
        self.topics.get(&id)
    }

    /// Replicas in sync that acks=all needs in a topic.
    #[must_use]
    pub fn min_insync_replicas(&self, topic: TopicId) -> usize {
        let topic = self.topics.get(&topic);
        topic.map_or(1, |topic| usize::try_from(topic.settings.min_insync_replicas).unwrap_or(1))
    }

    /// Every topic, by name.
    pub(crate) fn topics(&self) -> impl Iterator<Item = &Arc<Topic>> {
        self.image.topic_ids().filter_map(|id| self.topics.get(&id))
    }

    fn partition(&self, key: PartitionKey) -> Option<&Partition> {
        self.topics.get(&key.topic)?.image.partition(key.index)
    }

    /// Whether a partition exists.
    pub(crate) fn has_partition(&self, key: PartitionKey) -> bool {
        self.partition(key).is_some()
    }

    /// Whether this node has a replica of a partition.
    pub(crate) fn holds(&self, key: PartitionKey) -> bool {
        let node = self.start.cluster_node;
        node.is_some_and(|node| self.partition(key).is_some_and(|partition| partition.replicas.contains(&node)))
    }

    /// Whether no other broker is registered.
    pub(crate) fn is_only_broker(&self) -> bool {
        self.image.brokers.keys().all(|id| Some(*id) == self.start.cluster_node)
    }

    /// Whether the cluster knows this broker by the registration of this process. Otherwise the roles of its `node.id`
    /// belong to an earlier run or to a second process, and this one must not lead, follow or coordinate.
    pub(crate) fn is_registered(&self) -> bool {
        self.own_registration().is_some()
    }

    fn own_registration(&self) -> Option<BrokerEpoch> {
        let broker = self.image.broker(self.start.cluster_node?)?;
        (Some(broker.incarnation_id) == self.start.incarnation_id).then_some(broker.broker_epoch)
    }

    /// Whether this node leads a partition, and in which epoch.
    pub(crate) fn leadership(&self, key: PartitionKey) -> Leadership {
        match self.partition(key) {
            Some(partition) if self.leads(partition) => Leadership::Ours(partition.leader_epoch),
            partition => Leadership::Theirs(partition.map_or(LeaderEpoch(0), |partition| partition.leader_epoch)),
        }
    }

    /// The leadership of a partition that this node leads, and of which it has the only replica.
    pub(crate) fn sole_leadership(&self, partition: &Partition) -> Option<Leadership> {
        (partition.replicas.len() == 1 && self.leads(partition)).then_some(Leadership::Ours(partition.leader_epoch))
    }

    fn leads(&self, partition: &Partition) -> bool {
        partition.leader == self.start.cluster_node && self.is_registered()
    }

    /// Number of partitions of which this node has a replica.
    pub(crate) fn held_partitions(&self) -> usize {
        let Some(node) = self.start.cluster_node else { return 0 };
        let partitions = self.image.topics().flat_map(|topic| topic.partitions());
        partitions.filter(|(_, partition)| partition.replicas.contains(&node)).count()
    }

    /// The advertised host and port of a listener. A core-direct listener has a port for each shard, and `nth` selects
    /// it.
    pub(crate) fn advertised(&self, settings: &Settings, listener: usize, nth: u16) -> Option<(String, u16)> {
        let advertised = settings.config.advertised.get(listener)?;
        let port = match advertised.port {
            0 => self.start.ports.get(listener)?.get(usize::from(nth)).copied()?,
            first => first.checked_add(nth)?,
        };
        Some((advertised.host.clone(), port))
    }
}

impl Topic {
    /// `<topic>-<partition>`, as directories and checkpoints name it.
    pub(crate) fn partition_name(&self, index: PartitionIndex) -> String {
        format!("{}-{index}", self.image.name)
    }
}

impl TopicSettings {
    fn new(overrides: Arc<TopicOverrides>, broker: &BrokerConfig) -> Self {
        let config = TopicConfig::resolve(broker, &overrides);
        Self {
            throttled: ThrottledReplicas::of(&overrides),
            overrides,
            min_insync_replicas: config.min_insync_replicas,
            append: Arc::new(config.append_rules()),
            log: log_settings(&config, broker),
            deletes: config.cleanup_delete,
        }
    }
}

/// The config resource of a broker. An empty name stands for the cluster-wide defaults.
pub(crate) fn broker_resource(name: String) -> ConfigResource {
    ConfigResource { kind: ConfigResourceKind::BROKER, name }
}

/// Derives the settings of a topic's logs from its configuration.
pub(crate) fn log_settings(config: &TopicConfig, broker: &BrokerConfig) -> LogSettings {
    LogSettings {
        roll: RollRules {
            segment_bytes: config.segment_bytes.into(),
            segment_ms: config.segment_span_ms(),
            jitter_ms: 0,
        },
        segment_jitter_ms: config.segment_jitter_ms,
        index: IndexOptions {
            interval_bytes: config.index_interval_bytes.into(),
            file_bytes_max: usize::try_from(config.segment_index_bytes).unwrap_or(usize::MAX),
        },
        log_append_time: config.timestamp_type == TimestampType::LogAppendTime,
        flush_messages: config.flush_messages,
        flush_ms: config.flush_ms,
        retention: config.retention_rules(),
        tiering: config.tiering_rules(),
        file_delete_delay_ms: config.file_delete_delay_ms,
        compaction: config.compaction_rules(),
        producer_expiration_ms: broker.producer_id_expiration_ms,
        producers_max: broker.partition_producers_max(),
        broker_producers_max: broker.broker_producers_max(),
        verifies_transactions: broker.verifies_transactions,
    }
}
