//! The state of the cluster at one position of the metadata log.
//!
//! An image is immutable once published, and each shard holds an `Arc` of it. The next image begins as a clone that
//! shares all data. `apply` then changes it, at a cost that hardly depends on the number of topics. A
//! [`MetadataDelta`](super::MetadataDelta) lists the differences between two images. Images change only by applying
//! records, so two nodes that read the same log see the same cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use corelane_protocol::{KafkaString, records as schema};

use super::scram::ScramKey;
use super::totals::Totals;
pub use crate::base::{BrokerEpoch, PartitionEpoch};
use crate::base::{LeaderEpoch, NodeId, Offset, PartitionIndex, ProducerId, Timestamp, TopicId, Uuid};
use crate::quota::ClientQuotas;
use crate::security::acl::Acls;
use crate::security::sasl::ScramCredential;
use crate::shared_map::{SharedMap, SmallSharedMap};

/// Raw settings as the log carries them: overrides only, by name, unparsed.
pub type ConfigOverrides = BTreeMap<String, String>;

/// Everything that the metadata log says, up to a position.
#[derive(Clone, Debug, Default)]
pub struct MetadataImage {
    /// How far the log is applied.
    pub position: MetadataPosition,
    /// Finalized levels by feature name; a feature that is not listed is at 0.
    pub features: Arc<BTreeMap<String, i16>>,
    /// Level of `kraft.version`, the quorum's protocol. It comes from a control record, not from a feature record.
    pub kraft_version: i16,
    /// Registered brokers.
    pub brokers: Arc<BTreeMap<NodeId, Arc<BrokerRegistration>>>,
    /// First producer id that no block holds yet.
    pub next_producer_id: ProducerId,
    /// Images share this until an ACL changes.
    pub acls: Arc<Acls>,
    pub quotas: ClientQuotas,

    topics: SharedMap<TopicId, Arc<Topic>>,
    topic_ids: SharedMap<Arc<str>, TopicId>,
    /// Partitions of all topics.
    partition_count: usize,
    /// Names that contain `.` or `_`, grouped by their metric name.
    similar_names: SharedMap<Arc<str>, Arc<BTreeSet<Arc<str>>>>,
    topic_configs: SharedMap<Arc<str>, Arc<ConfigOverrides>>,
    other_configs: SharedMap<ConfigResource, Arc<ConfigOverrides>>,
    pub(super) scram: SharedMap<ScramKey, ScramCredential>,
    /// Delegation tokens, by id.
    pub(super) tokens: SharedMap<KafkaString, Arc<schema::DelegationTokenRecord>>,
    pub(super) controllers: SharedMap<NodeId, Arc<schema::RegisterControllerRecord>>,
    /// Records of unknown types, in their order. A snapshot writes them unchanged, so that none is lost.
    pub(super) unknown_records: Arc<Vec<Bytes>>,
    pub(super) totals: Totals,
}

/// How far a metadata log is applied.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MetadataPosition {
    /// Offset after the last record.
    pub end_offset: Offset,
    /// Leader epoch of that record's batch.
    pub epoch: LeaderEpoch,
    /// Append time of that record; 0 if there is none.
    pub appended_at: Timestamp,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Topic {
    /// A topic that is recreated under the same name gets a new id.
    pub id: TopicId,
    pub name: Arc<str>,
    /// Partitions by number. Dense from 0 for every topic that Kafka or we made.
    pub(super) partitions: SmallSharedMap<PartitionIndex, Arc<Partition>>,
}

impl Topic {
    #[must_use]
    pub fn partition(&self, index: PartitionIndex) -> Option<&Partition> {
        self.partitions.get(&index).map(Arc::as_ref)
    }

    /// All partitions, by number.
    pub fn partitions(&self) -> impl Iterator<Item = (PartitionIndex, &Arc<Partition>)> {
        self.partitions.into_iter().map(|(index, partition)| (*index, partition))
    }

    /// Number of partitions, as clients count them to choose one by a key's hash.
    #[must_use]
    pub fn partition_count(&self) -> usize {
        self.partitions.len()
    }
}

/// A partition's replicas and leader.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Partition {
    /// The replicas, preferred leader first.
    pub replicas: Vec<NodeId>,
    /// Log directory of each replica, in the order of `replicas`; see [`directory`].
    pub directories: Vec<Uuid>,
    /// Replicas that are in sync.
    pub isr: Vec<NodeId>,
    /// Replicas that a reassignment takes away.
    pub removing_replicas: Vec<NodeId>,
    /// Replicas that a reassignment adds.
    pub adding_replicas: Vec<NodeId>,
    /// Replicas outside the ISR that hold everything up to the high watermark (KIP-966).
    pub eligible_leader_replicas: Vec<NodeId>,
    /// The last known eligible leaders, kept when the ISR and the ELR are empty (KIP-966).
    pub last_known_elr: Vec<NodeId>,
    pub leader: Option<NodeId>,
    /// Whether the leader was elected in sync; Kafka's number, 0 recovered, 1 recovering.
    pub leader_recovery_state: i8,
    /// Raised each time that a leader is set.
    pub leader_epoch: LeaderEpoch,
    /// Raised by each change.
    pub partition_epoch: PartitionEpoch,
}

/// The record's value for a partition without a leader.
const NO_LEADER: NodeId = NodeId(-1);

impl From<&schema::PartitionRecord> for Partition {
    fn from(record: &schema::PartitionRecord) -> Self {
        let mut directories = record.directories.clone();
        if directories.is_empty() {
            directories.resize(record.replicas.len(), directory::MIGRATING);
        }
        Self {
            replicas: record.replicas.clone(),
            directories,
            isr: record.isr.clone(),
            removing_replicas: record.removing_replicas.clone(),
            adding_replicas: record.adding_replicas.clone(),
            eligible_leader_replicas: record.eligible_leader_replicas.clone().unwrap_or_default(),
            last_known_elr: record.last_known_elr.clone().unwrap_or_default(),
            leader: Some(record.leader).filter(|leader| *leader > NO_LEADER),
            leader_recovery_state: record.leader_recovery_state,
            leader_epoch: record.leader_epoch,
            partition_epoch: record.partition_epoch,
        }
    }
}

impl Partition {
    /// The data directory of the replica on `node`.
    #[must_use]
    pub fn assigned_directory(&self, node: NodeId) -> Option<Uuid> {
        self.directories.get(self.replicas.iter().position(|replica| *replica == node)?).copied()
    }

    /// The number of replicas that caps `min.insync.replicas`.
    ///
    /// The new replicas of a reassignment begin empty, so they do not count. Controllers count them all the same, and
    /// may keep a replica eligible although enough others are in sync. The high watermark must not pass that one.
    #[must_use]
    pub fn min_isr_cap(&self) -> usize {
        let has_eligible = self.eligible_leader_replicas.iter().any(|id| self.replicas.contains(id));
        self.replicas.iter().filter(|id| has_eligible || !self.adding_replicas.contains(id)).count().max(1)
    }

    /// Whether controllers may elect `node` without the permission for an unclean election.
    #[must_use]
    pub fn counts_on(&self, node: NodeId) -> bool {
        [&self.isr, &self.eligible_leader_replicas, &self.last_known_elr].iter().any(|ids| ids.contains(&node))
    }

    /// The record that makes this partition.
    #[must_use]
    pub fn into_record(self, topic_id: TopicId, partition_id: PartitionIndex) -> schema::PartitionRecord {
        schema::PartitionRecord {
            partition_id,
            topic_id,
            replicas: self.replicas,
            isr: self.isr,
            removing_replicas: self.removing_replicas,
            adding_replicas: self.adding_replicas,
            leader: self.leader.unwrap_or(NO_LEADER),
            leader_recovery_state: self.leader_recovery_state,
            leader_epoch: self.leader_epoch,
            partition_epoch: self.partition_epoch,
            directories: self.directories,
            eligible_leader_replicas: Some(self.eligible_leader_replicas).filter(|ids| !ids.is_empty()),
            last_known_elr: Some(self.last_known_elr).filter(|ids| !ids.is_empty()),
        }
    }
}

/// Directory ids with a meaning of their own (KIP-858).
pub mod directory {
    use crate::base::Uuid;

    /// The record is from before directories had ids.
    pub const MIGRATING: Uuid = Uuid::ZERO;
    /// No directory chosen yet.
    pub const UNASSIGNED: Uuid = Uuid([0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1]);
    /// The directory is gone.
    pub const LOST: Uuid = Uuid([0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 2]);
}

/// A broker as it registered itself.
pub use schema::RegisterBrokerRecord as BrokerRegistration;
/// Where a broker listens.
pub use schema::register_broker_record::BrokerEndpoint as Endpoint;
/// Levels of one feature that a broker can run.
pub use schema::register_broker_record::BrokerFeature as SupportedFeature;

/// The owner of a setting. For topics, use [`MetadataImage::topic_config`].
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ConfigResource {
    pub kind: ConfigResourceKind,
    /// Name; empty for the default of all brokers.
    pub name: String,
}

/// Kafka's number of a kind of resource that has settings.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ConfigResourceKind(pub i8);

impl ConfigResourceKind {
    /// A topic, by name.
    pub const TOPIC: Self = Self(2);
    /// A broker, by node id in decimal.
    pub const BROKER: Self = Self(4);
    /// The levels of a broker's logger; never in the log.
    pub const BROKER_LOGGER: Self = Self(8);
    /// A subscription to client metrics, by name.
    pub const CLIENT_METRICS: Self = Self(16);
    /// A group, by id.
    pub const GROUP: Self = Self(32);
    /// Ours alone, and never stored: the connections of a user at one broker.
    pub const CONNECTIONS: Self = Self(127);
}

impl fmt::Debug for ConfigResourceKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::TOPIC => f.write_str("topic"),
            Self::BROKER => f.write_str("broker"),
            Self::BROKER_LOGGER => f.write_str("broker logger"),
            Self::CLIENT_METRICS => f.write_str("client metrics"),
            Self::GROUP => f.write_str("group"),
            Self(other) => write!(f, "resource kind {other}"),
        }
    }
}

impl MetadataImage {
    #[must_use]
    pub fn topic(&self, name: &str) -> Option<&Arc<Topic>> {
        self.topics.get(self.topic_ids.get(name)?)
    }

    #[must_use]
    pub fn topic_by_id(&self, id: TopicId) -> Option<&Arc<Topic>> {
        self.topics.get(&id)
    }

    #[must_use]
    pub fn topic_id(&self, name: &str) -> Option<TopicId> {
        self.topic_ids.get(name).copied()
    }

    /// A topic whose name differs from `name` only in `.` against `_`, which would share its metric names.
    #[must_use]
    pub fn similar_topic(&self, name: &str) -> Option<&str> {
        let similar = self.similar_names.get(name.replace('.', "_").as_str())?;
        similar.iter().map(Arc::as_ref).find(|other| *other != name)
    }

    #[must_use]
    pub fn topic_count(&self) -> usize {
        self.topics.len()
    }

    /// Number of partitions of all topics.
    #[must_use]
    pub fn partition_count(&self) -> usize {
        self.partition_count
    }

    /// All topics, by name.
    pub fn topics(&self) -> impl Iterator<Item = &Arc<Topic>> {
        self.topic_ids().filter_map(|id| self.topics.get(&id))
    }

    /// The ids of all topics, ordered by name.
    pub fn topic_ids(&self) -> impl Iterator<Item = TopicId> {
        self.topic_ids.into_iter().map(|(_, id)| *id)
    }

    /// The topics whose name is `first` or sorts after it, ordered by name. Listings use it for pagination.
    pub fn topics_from<'a>(&'a self, first: &'a str) -> impl Iterator<Item = &'a Arc<Topic>> {
        let from = (Bound::Included(first), Bound::Unbounded);
        self.topic_ids.range::<str, _>(from).filter_map(|(_, id)| self.topics.get(id))
    }

    /// The settings that override the defaults of that topic.
    #[must_use]
    pub fn topic_config(&self, name: &str) -> Option<&Arc<ConfigOverrides>> {
        self.topic_configs.get(name)
    }

    /// The settings of that resource, a topic included.
    #[must_use]
    pub fn config(&self, resource: &ConfigResource) -> Option<&Arc<ConfigOverrides>> {
        match resource.kind {
            ConfigResourceKind::TOPIC => self.topic_config(&resource.name),
            _ => self.other_configs.get(resource),
        }
    }

    /// The overrides of all topics that have some, ordered by name.
    pub fn topic_configs(&self) -> impl Iterator<Item = (&Arc<str>, &Arc<ConfigOverrides>)> {
        self.topic_configs.into_iter()
    }

    /// The settings of all resources other than topics.
    pub fn other_configs(&self) -> impl Iterator<Item = (&ConfigResource, &Arc<ConfigOverrides>)> {
        self.other_configs.into_iter()
    }

    /// The settings of every subscription to client metrics.
    pub fn client_metrics_configs(&self) -> impl Iterator<Item = &Arc<ConfigOverrides>> {
        let from = |kind| ConfigResource { kind, name: String::new() };
        let after = ConfigResourceKind(ConfigResourceKind::CLIENT_METRICS.0 + 1);
        let all = self.other_configs.range(from(ConfigResourceKind::CLIENT_METRICS)..from(after));
        all.map(|(_, settings)| settings)
    }

    /// The records of unknown types, each with its frame.
    pub fn kept_records(&self) -> impl Iterator<Item = &Bytes> {
        self.unknown_records.iter()
    }

    /// The finalized level of a feature, 0 if nobody raised it.
    #[must_use]
    pub fn feature_level(&self, name: &str) -> i16 {
        self.features.get(name).copied().unwrap_or(0)
    }

    #[must_use]
    pub fn broker(&self, id: NodeId) -> Option<&Arc<BrokerRegistration>> {
        self.brokers.get(&id)
    }

    /// The registered controllers, by id. One that has left the quorum stays until it is unregistered.
    pub fn controllers(&self) -> impl Iterator<Item = &schema::RegisterControllerRecord> {
        self.controllers.into_iter().map(|(_, controller)| &**controller)
    }

    // The methods below change an unpublished image, while records are applied.

    /// Stores a record of an unknown type. `value` includes the frame.
    pub fn keep_unknown_record(&mut self, value: &[u8]) {
        Arc::make_mut(&mut self.unknown_records).push(Bytes::copy_from_slice(value));
    }

    pub(super) fn insert_topic(&mut self, id: TopicId, name: &str) {
        let name: Arc<str> = name.into();
        self.topic_ids.insert_cow(Arc::clone(&name), id);
        if name.contains(['.', '_']) {
            let form: Arc<str> = name.replace('.', "_").into();
            let names = self.similar_names.get_or_default_cow(form);
            Arc::make_mut(names).insert(Arc::clone(&name));
        }
        self.topics.insert_cow(id, Arc::new(Topic { id, name, partitions: SmallSharedMap::new() }));
    }

    /// Adds a partition, and returns whether its index is new; `None` if the topic does not exist.
    pub(super) fn insert_partition(
        &mut self,
        id: TopicId,
        index: PartitionIndex,
        partition: Partition,
    ) -> Option<bool> {
        let is_new = self.topic_mut(id)?.partitions.insert_cow(index, Arc::new(partition)).is_none();
        self.partition_count += usize::from(is_new);
        Some(is_new)
    }

    pub(super) fn partition_mut(&mut self, id: TopicId, index: PartitionIndex) -> Option<&mut Partition> {
        self.topic_mut(id)?.partitions.get_mut_cow(&index).map(Arc::make_mut)
    }

    fn topic_mut(&mut self, id: TopicId) -> Option<&mut Topic> {
        self.topics.get_mut_cow(&id).map(Arc::make_mut)
    }

    pub(super) fn remove_topic(&mut self, id: TopicId) -> Option<Arc<Topic>> {
        let topic = self.topics.remove_cow(&id)?;
        self.partition_count -= topic.partition_count();
        self.topic_ids.remove_cow(&topic.name);
        self.topic_configs.remove_cow(&topic.name);
        let form: Arc<str> = topic.name.replace('.', "_").into();
        if let Some(names) = self.similar_names.get_mut_cow(&form) {
            Arc::make_mut(names).remove(&*topic.name);
            if names.is_empty() {
                self.similar_names.remove_cow(&form);
            }
        }
        Some(topic)
    }

    /// Sets a setting, or takes the override away with `None`.
    pub(super) fn set_config(&mut self, resource: &ConfigResource, name: &str, value: Option<&str>) {
        if resource.kind == ConfigResourceKind::TOPIC {
            change_override(&mut self.topic_configs, resource.name.as_str().into(), name, value);
        } else {
            change_override(&mut self.other_configs, resource.clone(), name, value);
        }
    }
}

/// Compares the contents, and ignores the position.
impl PartialEq for MetadataImage {
    fn eq(&self, other: &Self) -> bool {
        self.features == other.features
            && self.brokers == other.brokers
            && self.next_producer_id == other.next_producer_id
            && self.acls == other.acls
            && self.quotas == other.quotas
            && self.topics == other.topics
            && self.topic_ids == other.topic_ids
            && self.topic_configs == other.topic_configs
            && self.other_configs == other.other_configs
            && self.scram == other.scram
            && self.tokens == other.tokens
            && self.controllers == other.controllers
            && self.unknown_records == other.unknown_records
            && self.totals == other.totals
    }
}

fn change_override<K: Ord + Clone>(
    all: &mut SharedMap<K, Arc<ConfigOverrides>>,
    resource: K,
    name: &str,
    value: Option<&str>,
) {
    if let Some(value) = value {
        Arc::make_mut(all.get_or_default_cow(resource)).insert(name.to_owned(), value.to_owned());
    } else if let Some(overrides) = all.get_mut_cow(&resource) {
        Arc::make_mut(overrides).remove(name);
        if overrides.is_empty() {
            all.remove_cow(&resource);
        }
    }
}
