//! The steps of a [`Script`] for tiered topics.

use corelane_core::protocol::messages::{DeleteTopicsRequest, delete_topics_request};

use super::copies;
use crate::bucket::Bucket;
use crate::cluster::Script;
use crate::cluster::clients::RETRY_MS;
use crate::promises::Partition;
use crate::random::Random;

const DELETE_TOPICS_VERSION: i16 = 6;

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
