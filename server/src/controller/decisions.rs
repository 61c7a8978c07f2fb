//! Turns each kind of metadata change into records and an outcome.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use corelane_control::controller::mover::healer;
use corelane_control::controller::{
    self, AlteredQuotas, ConfigAlteration, ConfigOperation, Context, CreatedTopic, Decision, NewPartitions, NewTopic,
    RandomStream, TopicAnswer, TopicDefaults, TopicDeletion, TopicToDelete, validate_new_topic,
};
use corelane_control::quorum::Member;
use corelane_core::base::{NodeId, Timestamp};
use corelane_core::config::BrokerConfig;
use corelane_core::metadata::{ConfigResource, ConfigResourceKind, MetadataImage, MetadataRecord};
use corelane_core::protocol::messages::CreateTopicsRequest;
use corelane_core::protocol::messages::create_topics_request::CreatableTopic;
use corelane_core::protocol::records::DelegationTokenRecord;
use corelane_core::protocol::{ApiError, ErrorCode, KafkaString};
use corelane_core::security::acl::Acl;

use crate::cluster::membership::Cluster;
use crate::metadata::internal_topics;
use crate::request::witness::Witness;
use crate::settings::Settings;
use crate::shard::calls::{
    AlterClientQuotas, AlterConfigs, AlterScramCredentials, AutoCreateTopics, ChangeToken, CreateAcls,
    CreateInternalTopic, CreateOwnTopics, CreatePartitions, CreateTopics, DeleteAcls, DeleteTopics,
    IncrementalAlterConfigs, UpdateFeatures,
};
use crate::shard::errors::ChangeError;
use crate::shard::errors::Changed;
use crate::shard::{Shard, ShardSys};
use crate::shared_set::SharedSet;
use crate::storage::PartitionKey;

/// All that a change may read besides the image.
pub(crate) struct Inputs {
    settings: Arc<Settings>,
    /// This node's settings, with the dynamic ones.
    broker: Arc<BrokerConfig>,
    wall: Timestamp,
    random: RandomStream,
    members: Vec<Member>,
    full_brokers: Vec<NodeId>,
}

impl Inputs {
    pub(super) fn of<S: ShardSys>(shard: &Shard<S>, members: Vec<Member>, full_brokers: Vec<NodeId>) -> Self {
        let (settings, broker) = (Arc::clone(&shard.settings), Arc::clone(&shard.catalog().broker));
        Self {
            settings,
            broker,
            wall: shard.sys.wall(),
            random: RandomStream::new(shard.random_bits()),
            members,
            full_brokers,
        }
    }
}

/// A metadata change. In a cluster it is decided on a helper thread, while leaders and ISRs may change.
pub(crate) trait Change<S: ShardSys>: Send + Sync + 'static {
    /// The result for the caller, once the change is recorded.
    type Outcome: Send + 'static;
    /// Whether the change can free disk space, by a deletion or by a shorter retention.
    const FREES_SPACE: bool = false;
    /// Whether the cluster itself needs the change, however much metadata it has.
    const IGNORES_TOTALS: bool = false;

    /// Whether the records are dropped after all checks.
    fn validates_only(&self) -> bool {
        false
    }

    /// The longest wait in the queue of administrative requests, if that is positive.
    fn timeout_ms(&self) -> i32 {
        0
    }

    /// Learns the state that the change replaces.
    fn witness(&self) -> Option<&Witness> {
        None
    }

    /// Returns the records that make the change, and the outcome.
    ///
    /// # Errors
    /// The change is rejected as a whole.
    fn decide(&self, inputs: &Inputs, image: &MetadataImage) -> Changed<Decided<Self::Outcome>>;

    /// Decides, and refuses growth beyond the totals of the metadata, and a protection that a voter would ignore.
    fn decide_within_totals(&self, inputs: &Inputs, context: &Context<'_>) -> Changed<Decided<Self::Outcome>> {
        if let Some(witness) = self.witness() {
            witness.note(|facts| facts.image = Some(Arc::new(context.image.clone())));
        }
        let (records, outcome) = self.decide(inputs, context.image)?;
        controller::check_protecting_voters(context.image, inputs.broker.node_id, &inputs.members, &records)
            .map_err(ChangeError::Rejected)?;
        if !Self::IGNORES_TOTALS {
            controller::check_totals(context.image, &records, context.config).map_err(ChangeError::Rejected)?;
        }
        Ok((if self.validates_only() { Vec::new() } else { records }, outcome))
    }

    /// Sends the change to controllers in other processes. Only changes that the broker itself starts override this.
    /// Clients' requests are forwarded earlier, and never get here.
    async fn send_to_controllers(&self, _: &Rc<Cluster<S>>, _: &Shard<S>) -> Changed<Self::Outcome> {
        Err(ChangeError::NotController)
    }
}

/// The records to write, and the outcome once they are written.
pub(crate) type Decided<T> = (Vec<MetadataRecord>, T);

fn decided<T>(Decision { records, answers }: Decision<T>) -> Changed<Decided<Vec<T>>> {
    Ok((records, answers))
}

fn topic_defaults(config: &BrokerConfig, image: &MetadataImage) -> TopicDefaults {
    let replication_factor =
        config.capped_replication_factor(config.default_replication_factor, image.staying_brokers());
    TopicDefaults { partition_count: config.num_partitions, replication_factor }
}

impl<S: ShardSys> Change<S> for CreateTopics {
    type Outcome = Vec<TopicAnswer<CreatedTopic>>;

    fn validates_only(&self) -> bool {
        self.0.validate_only
    }

    fn timeout_ms(&self) -> i32 {
        self.0.timeout_ms
    }

    fn decide(&self, inputs: &Inputs, image: &MetadataImage) -> Changed<Decided<Self::Outcome>> {
        let (Self(request), config) = (self, &inputs.settings.config);
        let wanted = request.topics.iter().map(|topic| as_requested(config, new_topic(topic)));
        let wanted: Vec<NewTopic<'_>> = wanted.collect();
        let (defaults, validate) =
            (topic_defaults(config, image), |configs: &BTreeMap<&str, &str>| validate_new_topic(config, configs));
        let mut random = || inputs.random.draw();
        decided(controller::create_topics(image, &inputs.full_brokers, &wanted, defaults, &validate, &mut random))
    }
}

impl<S: ShardSys> Change<S> for AutoCreateTopics {
    type Outcome = Vec<TopicAnswer<CreatedTopic>>;

    fn decide(&self, inputs: &Inputs, image: &MetadataImage) -> Changed<Decided<Self::Outcome>> {
        let (Self(names), config) = (self, &inputs.settings.config);
        // Another client may have created a topic since this call was sent.
        let missing = names.iter().filter(|name| image.topic(name).is_none());
        let wanted: Vec<NewTopic<'_>> = missing.map(|name| with_defaults(config, image, name, -1)).collect();
        let (defaults, validate) =
            (topic_defaults(config, image), |configs: &BTreeMap<&str, &str>| validate_new_topic(config, configs));
        decided(controller::auto_create_topics(image, &inputs.full_brokers, &wanted, defaults, &validate, &mut || {
            inputs.random.draw()
        }))
    }

    async fn send_to_controllers(&self, cluster: &Rc<Cluster<S>>, shard: &Shard<S>) -> Changed<Self::Outcome> {
        Ok(cluster.create_topics(shard, &self.0).await)
    }
}

impl<S: ShardSys> Change<S> for CreateOwnTopics {
    type Outcome = Vec<TopicAnswer<CreatedTopic>>;

    fn decide(&self, inputs: &Inputs, image: &MetadataImage) -> Changed<Decided<Self::Outcome>> {
        let topics = self.0.iter().filter(|topic| image.topic(&topic.name).is_none()).cloned().collect();
        let request = CreateTopics(Arc::new(CreateTopicsRequest { topics, ..Default::default() }));
        Change::<S>::decide(&request, inputs, image)
    }

    async fn send_to_controllers(&self, cluster: &Rc<Cluster<S>>, shard: &Shard<S>) -> Changed<Self::Outcome> {
        Ok(cluster.create_own_topics(shard, &self.0).await)
    }
}

/// Begins a new leader epoch in these partitions of this broker.
pub(crate) struct RetakeShortened(pub(crate) Arc<SharedSet<PartitionKey>>);

impl<S: ShardSys> Change<S> for RetakeShortened {
    type Outcome = ();
    const FREES_SPACE: bool = true;
    const IGNORES_TOTALS: bool = true;

    fn decide(&self, inputs: &Inputs, image: &MetadataImage) -> Changed<Decided<()>> {
        Ok((controller::retake_shortened(image, inputs.settings.config.node_id, &|key| self.0.contains(key)), ()))
    }
}

impl<S: ShardSys> Change<S> for CreateInternalTopic {
    type Outcome = ();
    const IGNORES_TOTALS: bool = true;

    fn decide(&self, inputs: &Inputs, image: &MetadataImage) -> Changed<Decided<()>> {
        let (Self(name), config) = (self, &inputs.settings.config);
        let mut random = || inputs.random.draw();
        let Decision { records, answers } = match image.topic(name) {
            Some(_) if config.takes_members() => return Ok((Vec::new(), ())),
            Some(topic) => internal_topics::mend(config, image, topic, &mut random),
            None => {
                let topic = with_defaults(config, image, name, 1);
                let anything = |_: &BTreeMap<&str, &str>| Ok(());
                controller::create_topics(
                    image,
                    &inputs.full_brokers,
                    &[topic],
                    topic_defaults(config, image),
                    &anything,
                    &mut random,
                )
            }
        };
        match answers.into_iter().find_map(|(_, outcome)| outcome.err()) {
            Some(error) => Err(ChangeError::Rejected(error)),
            None => Ok((records, ())),
        }
    }

    async fn send_to_controllers(&self, cluster: &Rc<Cluster<S>>, shard: &Shard<S>) -> Changed<()> {
        if shard.catalog().topic_by_name(self.0).is_some() {
            return Ok(());
        }
        let answers = cluster.create_topics(shard, &[self.0.to_owned()]).await;
        match answers.into_iter().find_map(|(_, outcome)| outcome.err()) {
            Some(error) => Err(ChangeError::Rejected(error)),
            None => Ok(()),
        }
    }
}

impl<S: ShardSys> Change<S> for DeleteTopics {
    type Outcome = Vec<TopicDeletion>;
    const FREES_SPACE: bool = true;

    fn timeout_ms(&self) -> i32 {
        self.1
    }

    fn witness(&self) -> Option<&Witness> {
        Some(&self.2)
    }

    fn decide(&self, _: &Inputs, image: &MetadataImage) -> Changed<Decided<Self::Outcome>> {
        let unwanted = self.0.iter().map(|(name, id)| TopicToDelete { name: name.as_deref(), id: *id });
        decided(controller::delete_topics(image, &unwanted.collect::<Vec<_>>()))
    }
}

impl<S: ShardSys> Change<S> for CreatePartitions {
    type Outcome = Vec<TopicAnswer<()>>;

    fn validates_only(&self) -> bool {
        self.0.validate_only
    }

    fn timeout_ms(&self) -> i32 {
        self.0.timeout_ms
    }

    fn witness(&self) -> Option<&Witness> {
        Some(&self.1)
    }

    fn decide(&self, inputs: &Inputs, image: &MetadataImage) -> Changed<Decided<Self::Outcome>> {
        let Self(request, _) = self;
        let wanted = request.topics.iter().map(|topic| NewPartitions {
            name: &topic.name,
            partition_count: topic.count,
            assignments: topic
                .assignments
                .as_ref()
                .map(|assignments| assignments.iter().map(|assignment| assignment.broker_ids.clone()).collect()),
        });
        let wanted: Vec<NewPartitions<'_>> = wanted.collect();
        decided(controller::create_partitions(image, &inputs.full_brokers, &wanted, &mut || inputs.random.draw()))
    }
}

impl<S: ShardSys> Change<S> for AlterConfigs {
    type Outcome = Vec<Result<(), ApiError>>;
    const FREES_SPACE: bool = true;

    fn validates_only(&self) -> bool {
        self.0.validate_only
    }

    fn witness(&self) -> Option<&Witness> {
        Some(&self.1)
    }

    fn decide(&self, inputs: &Inputs, image: &MetadataImage) -> Changed<Decided<Self::Outcome>> {
        let Self(request, _) = self;
        let wanted = request.resources.iter().map(|resource| ConfigAlteration {
            resource: config_resource(resource.resource_type, &resource.resource_name),
            operations: resource
                .configs
                .iter()
                .map(|config| (&*config.name, ConfigOperation::Set(config.value.as_deref())))
                .collect(),
            incremental: false,
        });
        let wanted: Vec<_> = wanted.collect();
        decided(alter_configs(inputs, image, &wanted)?)
    }
}

impl<S: ShardSys> Change<S> for IncrementalAlterConfigs {
    type Outcome = Vec<Result<(), ApiError>>;
    const FREES_SPACE: bool = true;

    fn validates_only(&self) -> bool {
        self.0.validate_only
    }

    fn witness(&self) -> Option<&Witness> {
        Some(&self.1)
    }

    fn decide(&self, inputs: &Inputs, image: &MetadataImage) -> Changed<Decided<Self::Outcome>> {
        let Self(request, _) = self;
        let wanted = request.resources.iter().map(|resource| ConfigAlteration {
            resource: config_resource(resource.resource_type, &resource.resource_name),
            operations: resource
                .configs
                .iter()
                .map(|config| {
                    let value = config.value.as_deref();
                    (&*config.name, ConfigOperation::from_number(config.config_operation, value))
                })
                .collect(),
            incremental: true,
        });
        let wanted: Vec<_> = wanted.collect();
        let mut decision = alter_configs(inputs, image, &wanted)?;
        controller::check_voters(image, &inputs.members, &decision.records).map_err(ChangeError::Rejected)?;
        let voters = healer::admit(image, &inputs.members, &decision.records).map_err(ChangeError::Rejected)?;
        decision.records.extend(voters);
        decided(decision)
    }
}

fn alter_configs(
    inputs: &Inputs,
    image: &MetadataImage,
    wanted: &[ConfigAlteration<'_>],
) -> Changed<Decision<Result<(), ApiError>>> {
    let decision = controller::alter_configs(image, wanted, &inputs.broker);
    controller::check_queue_voters(image, inputs.broker.node_id, &inputs.members, &decision.records)
        .map_err(ChangeError::Rejected)?;
    Ok(decision)
}

impl<S: ShardSys> Change<S> for CreateAcls {
    type Outcome = Vec<Result<(), ApiError>>;

    fn decide(&self, inputs: &Inputs, image: &MetadataImage) -> Changed<Decided<Self::Outcome>> {
        decided(controller::create_acls(image, &self.0, &mut || inputs.random.draw()))
    }
}

impl<S: ShardSys> Change<S> for DeleteAcls {
    type Outcome = Vec<Result<Vec<Acl>, ApiError>>;

    fn decide(&self, _: &Inputs, image: &MetadataImage) -> Changed<Decided<Self::Outcome>> {
        decided(controller::delete_acls(image, &self.0, self.1))
    }
}

impl<S: ShardSys> Change<S> for UpdateFeatures {
    type Outcome = Vec<Result<(), ApiError>>;

    fn validates_only(&self) -> bool {
        self.1
    }

    fn decide(&self, inputs: &Inputs, image: &MetadataImage) -> Changed<Decided<Self::Outcome>> {
        let Self(updates, _) = self;
        decided(controller::update_features(image, updates, &inputs.settings.config))
    }
}

impl<S: ShardSys> Change<S> for AlterScramCredentials {
    type Outcome = Vec<(KafkaString, Result<(), ApiError>)>;

    fn witness(&self) -> Option<&Witness> {
        Some(&self.1)
    }

    fn decide(&self, _: &Inputs, image: &MetadataImage) -> Changed<Decided<Self::Outcome>> {
        decided(controller::alter_scram_credentials(image, &self.0))
    }
}

impl<S: ShardSys> Change<S> for AlterClientQuotas {
    type Outcome = Vec<AlteredQuotas>;

    fn validates_only(&self) -> bool {
        self.0.validate_only
    }

    fn witness(&self) -> Option<&Witness> {
        Some(&self.1)
    }

    fn decide(&self, _: &Inputs, image: &MetadataImage) -> Changed<Decided<Self::Outcome>> {
        let Self(request, _) = self;
        decided(controller::alter_client_quotas(image, &request.entries))
    }
}

impl<S: ShardSys> Change<S> for ChangeToken {
    type Outcome = Result<DelegationTokenRecord, ErrorCode>;

    fn decide(&self, inputs: &Inputs, image: &MetadataImage) -> Changed<Decided<Self::Outcome>> {
        let rules = inputs.settings.config.token_rules().ok_or(ChangeError::TokensDisabled)?;
        let mut random = || inputs.random.draw();
        Ok(controller::change_token(image, &self.0, &rules, inputs.wall, &mut random))
    }
}

/// A topic that a client asks for. A single node gives an internal topic the settings that the client omits.
fn as_requested<'a>(config: &'a BrokerConfig, topic: NewTopic<'a>) -> NewTopic<'a> {
    if config.takes_members() { topic } else { internal_topics::complete(config, topic) }
}

/// A topic that the broker of this process asks for. In a cluster, an internal topic has a replication factor of its
/// own.
fn with_defaults<'a>(
    config: &'a BrokerConfig,
    image: &MetadataImage,
    name: &'a str,
    replication_factor: i16,
) -> NewTopic<'a> {
    let topic = NewTopic { name, partition_count: -1, replication_factor, ..NewTopic::default() };
    match internal_topics::of_cluster(config, image, name).filter(|_| config.takes_members()) {
        Some((partition_count, replication_factor, configs)) => {
            let configs = configs.into_iter().map(|(name, value)| (name, Some(value))).collect();
            let replication_factor = config.capped_replication_factor(replication_factor, image.staying_brokers());
            NewTopic { partition_count, replication_factor, configs, ..topic }
        }
        None => as_requested(config, topic),
    }
}

fn config_resource(kind: i8, name: &str) -> ConfigResource {
    ConfigResource { kind: ConfigResourceKind(kind), name: name.to_owned() }
}

fn new_topic(topic: &CreatableTopic) -> NewTopic<'_> {
    let assignments = topic.assignments.iter();
    NewTopic {
        name: &topic.name,
        partition_count: topic.num_partitions,
        replication_factor: topic.replication_factor,
        assignments: assignments.map(|assigned| (assigned.partition_index, assigned.broker_ids.clone())).collect(),
        configs: topic.configs.iter().map(|config| (&*config.name, config.value.as_deref())).collect(),
    }
}
