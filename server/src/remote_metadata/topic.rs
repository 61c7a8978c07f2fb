//! The metadata topic itself: its creation and its identity.

use std::rc::Rc;

use corelane_core::base::{PartitionIndex, TopicId};
use corelane_core::config::BrokerConfig;
use corelane_core::limits::REMOTE_METADATA_RETRY_MS;
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use corelane_core::remote::METADATA_TOPIC;

use super::runs::Job;
use super::{Outcome, RemoteMetadata};
use crate::catalog::Catalog;
use crate::inter_node::retries::Retries;
use crate::shard::ShardSys;
use crate::shard::calls::CreateOwnTopics;
use crate::storage::MetadataUnavailable;

/// The remedy for a loss that only a running broker can notice.
pub(super) const RESTART_ADVICE: &str = "remote segments may be missing from it. Restart this broker, and list them \
                                         again with `corelane tiered rebuild`";

/// The facts that decide where the record of a segment is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Shape {
    pub(super) id: TopicId,
    pub(super) partitions: usize,
}

impl Shape {
    pub(super) fn of(catalog: &Catalog) -> Option<Self> {
        let topic = catalog.image.topic(METADATA_TOPIC)?;
        Some(Self { id: topic.id, partitions: topic.partition_count() }).filter(|shape| shape.partitions > 0)
    }

    pub(super) fn indexes(self) -> impl Iterator<Item = PartitionIndex> {
        (0..).map(PartitionIndex).take(self.partitions)
    }
}

impl<S: ShardSys> RemoteMetadata<S> {
    /// The topic, which is created if this process has never seen it.
    pub(super) async fn topic(self: &Rc<Self>) -> Outcome<Shape> {
        loop {
            match self.known_topic(&self.catalog())? {
                Some(shape) => return Ok(shape),
                None => self.await_run(Job::Create).await?,
            }
        }
    }

    /// Fails if the topic is not the one that this process first saw.
    pub(super) fn known_topic(&self, catalog: &Catalog) -> Outcome<Option<Shape>> {
        let current = Shape::of(catalog);
        let Some(first) = self.shape.get().or(current) else { return Ok(None) };
        self.shape.set(Some(first));
        let change = match current {
            Some(current) if current == first => return Ok(Some(first)),
            Some(current) if current.id == first.id => "has got more partitions, which hides its records",
            Some(_) => "was deleted and created again",
            None => "was deleted",
        };
        Err(MetadataUnavailable(format!("{METADATA_TOPIC} {change}, so {RESTART_ADVICE}")))
    }

    /// Returns once the catalog has the topic.
    pub(super) async fn create_topic(&self) -> Outcome {
        let shard = &self.shard;
        let failed = |why: &str| Err(MetadataUnavailable(format!("{METADATA_TOPIC} cannot be created: {why}")));
        if self.known_topic(&self.catalog())?.is_some() {
            return Ok(());
        }
        let Some(topic) = creatable(&shard.settings.config, &self.catalog()) else {
            return failed("tiered storage is off on this broker");
        };
        let refusal = match shard.call(shard.sys.control(), CreateOwnTopics(vec![topic])).await {
            Ok(answers) => answers.into_iter().find_map(|(_, outcome)| outcome.err()),
            Err(error) => return failed(&error.to_string()),
        };
        if let Some(error) = refusal.filter(|error| error.code != ErrorCode::TOPIC_ALREADY_EXISTS) {
            let advice = match error.code {
                ErrorCode::INVALID_REPLICATION_FACTOR => {
                    "; start more brokers, or lower rlmm.config.remote.log.metadata.topic.replication.factor"
                }
                ErrorCode::TOPIC_AUTHORIZATION_FAILED | ErrorCode::CLUSTER_AUTHORIZATION_FAILED => {
                    "; the login with which this broker reaches the controllers needs an ACL for Create on that topic"
                }
                _ => "",
            };
            return failed(&format!("{} ({}){advice}", error.message, error.code.name()));
        }
        let mut retries = Retries::within(&shard.sys, REMOTE_METADATA_RETRY_MS);
        while self.known_topic(&self.catalog())?.is_none() {
            if !retries.pause(&shard.sys).await {
                return failed("no controller has answered");
            }
        }
        Ok(())
    }
}

/// The topic as this broker creates it. `None` if tiered storage is off here.
pub(crate) fn creatable(config: &BrokerConfig, catalog: &Catalog) -> Option<CreatableTopic> {
    let wanted = config.remote.as_ref()?.metadata_topic;
    let brokers = catalog.image.staying_brokers();
    let (replication_factor, min_isr) = match config.takes_members() {
        true => (config.capped_replication_factor(wanted.replication_factor, brokers), wanted.min_isr),
        false => (1, 1),
    };
    let configs = [
        ("cleanup.policy", "delete".to_owned()),
        ("min.insync.replicas", min_isr.to_string()),
        ("remote.storage.enable", "false".to_owned()),
        ("retention.ms", wanted.retention_ms.to_string()),
        // Kafka leaves these three to the brokers' defaults, with which the topic can lose records.
        ("flush.messages", "1".to_owned()),
        ("retention.bytes", "-1".to_owned()),
        ("unclean.leader.election.enable", "false".to_owned()),
    ];
    Some(CreatableTopic {
        name: METADATA_TOPIC.into(),
        num_partitions: wanted.partitions,
        replication_factor,
        assignments: Vec::new(),
        configs: configs.map(|(name, it)| CreatableTopicConfig { name: name.into(), value: Some(it.into()) }).into(),
    })
}
