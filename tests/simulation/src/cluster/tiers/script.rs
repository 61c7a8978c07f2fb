//! The steps of a [`Script`] for tiered topics.

use corelane_core::protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use corelane_core::protocol::messages::{DeleteTopicsRequest, IncrementalAlterConfigsRequest, delete_topics_request};

use super::copies;
use crate::bucket::Bucket;
use crate::cluster::Script;
use crate::cluster::clients::RETRY_MS;
use crate::promises::Partition;
use crate::random::Random;

const DELETE_TOPICS_VERSION: i16 = 6;
const ALTER_CONFIGS_VERSION: i16 = 1;
const TOPIC_RESOURCE: i8 = 2;

impl Script {
    #[must_use]
    pub fn bucket(&self) -> &Bucket {
        self.0.bucket()
    }

    /// The base offset of a replica's first local segment.
    #[must_use]
    pub fn local_start(&self, broker: usize, partition: Partition) -> i64 {
        copies::local_start(self.machine(broker), partition)
    }

    /// Starts a consumer that keeps reading a partition from its log start.
    pub fn keep_rereading(&self, partition: Partition) {
        self.0.start_rereader(partition);
    }

    /// Starts that consumer, and an idempotent producer.
    pub fn keep_busy(&self, partition: Partition) {
        let clients = &self.0.clients;
        let random = Random::new(self.0.common.seed, &format!("producer of {partition:?}"));
        clients.running.update(|count| count + 1);
        self.executor().spawn_client("producer", clients.clone().produce(random, partition, partition.0.to_owned()));
        self.keep_rereading(partition);
    }

    /// Changes settings of a topic, and waits until the brokers know.
    pub async fn alter_topic(&self, name: &'static str, settings: &[(&'static str, &'static str)]) {
        let set = |&(name, value): &(&'static str, &'static str)| AlterableConfig {
            name: name.into(),
            config_operation: 0,
            value: Some(value.into()),
        };
        let configs = settings.iter().map(set).collect();
        let resource = AlterConfigsResource { resource_type: TOPIC_RESOURCE, resource_name: name.into(), configs };
        let request = IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false };
        let is_set = |&(key, value): &(&'static str, &'static str)| {
            let image = self.controller().image();
            image.topic_config(name).and_then(|overrides| overrides.get(key)).is_some_and(|it| it.trim() == value)
        };
        while !settings.iter().all(is_set) {
            self.controller().call(ALTER_CONFIGS_VERSION, &request).await;
            self.executor().sleep_ms(RETRY_MS).await;
        }
        self.settle().await;
    }

    /// Deletes a topic. Its objects must be gone at the end of the run.
    pub async fn delete_topic(&self, name: &'static str) {
        let clients = &self.0.clients;
        self.0.audit.borrow_mut().deleted_topics.insert(name);
        for index in (0..).take(clients.controller.image().topic(name).map_or(0, |it| it.partition_count())) {
            clients.history.borrow_mut().forget((name, index));
        }
        let topic = delete_topics_request::DeleteTopicState { name: Some(name.into()), ..Default::default() };
        let request = DeleteTopicsRequest { topics: vec![topic], timeout_ms: 10_000, ..Default::default() };
        while clients.controller.image().topic(name).is_some() {
            clients.controller.call(DELETE_TOPICS_VERSION, &request).await;
            self.executor().sleep_ms(RETRY_MS).await;
        }
    }
}
