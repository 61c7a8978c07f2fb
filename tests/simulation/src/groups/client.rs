//! A client that finds coordinators and leaders, and loses some responses.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use corelane_core::base::{Monotonic, TopicId};
use corelane_core::protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use corelane_core::protocol::messages::metadata_request::MetadataRequestTopic;
use corelane_core::protocol::messages::{CreateTopicsRequest, FindCoordinatorRequest, MetadataRequest};
use corelane_core::protocol::{ErrorCode, KafkaString, Request};

use crate::client::Link;
use crate::executor::Executor;
use crate::network::Network;
use crate::random::Random;

/// The key types of FindCoordinator.
pub(super) const GROUP_KEY: i8 = 0;
pub(super) const TRANSACTION_KEY: i8 = 1;
/// Request timeout.
const ANSWER_MS: u64 = 8_000;
/// Responses out of a thousand that are lost with their connection, in the restless phase.
const LOST_PER_MILLE: u64 = 50;

#[derive(Clone)]
pub(super) struct Environment {
    pub(super) network: Network,
    pub(super) brokers: Vec<SocketAddr>,
    pub(super) seed: u64,
    /// The end of the restless phase.
    pub(super) calm_at: Monotonic,
    pub(super) give_up_at: Monotonic,
}

pub(super) struct Client {
    environment: Environment,
    pub(super) random: Random,
    links: BTreeMap<SocketAddr, Link>,
}

impl Client {
    pub(super) fn new(environment: Environment, name: &str) -> Self {
        Self { random: Random::new(environment.seed, name), environment, links: BTreeMap::new() }
    }

    /// Another client of the same brokers.
    pub(super) fn another(&self, name: &str) -> Self {
        Self::new(self.environment.clone(), name)
    }

    pub(super) fn executor(&self) -> &Executor {
        self.environment.network.executor()
    }

    /// Every topic has a replica on each broker.
    pub(super) fn replication_factor(&self) -> i16 {
        i16::try_from(self.environment.brokers.len()).expect("brokers are few")
    }

    pub(super) fn is_restless(&self) -> bool {
        self.executor().now() < self.environment.calm_at
    }

    /// True so often in the restless phase, and never afterwards.
    pub(super) fn misbehaves(&mut self, per_mille: u64) -> bool {
        self.is_restless() && self.random.chance(per_mille)
    }

    pub(super) async fn pause(&mut self, ms_max: u64) {
        let ms = self.random.between(1, ms_max);
        self.executor().sleep_ms(ms).await;
    }

    /// Pauses before another attempt, unless the workload has used up its time.
    pub(super) async fn wait_for(&mut self, what: &str) {
        assert!(self.executor().now() < self.environment.give_up_at, "still waiting for {what}");
        self.pause(300).await;
    }

    /// Sends a request once. Without a response, it may or may not have taken effect.
    pub(super) async fn call<R: Request>(&mut self, to: SocketAddr, version: i16, request: &R) -> Option<R::Response> {
        let network = self.environment.network.clone();
        let mut link = self.links.remove(&to).or_else(|| Some(Link::over(&network, network.connect(to).ok()?)))?;
        let is_lost = self.misbehaves(LOST_PER_MILLE);
        // The connection may also break while the broker works on the request.
        let wait_ms = if is_lost { self.random.between(1, 5) } else { ANSWER_MS };
        let response = network.executor().within(wait_ms, link.call(version, request)).await;
        let response = response.and_then(Result::ok).filter(|_| !is_lost);
        match response {
            Some(_) => drop(self.links.insert(to, link)),
            None => link.reset(),
        }
        response
    }

    pub(super) async fn call_any<R: Request>(&mut self, version: i16, request: &R) -> Option<R::Response> {
        let broker = self.environment.brokers[self.random.index(self.environment.brokers.len())];
        self.call(broker, version, request).await
    }

    pub(super) async fn call_coordinator<R: Request>(
        &mut self,
        group: &'static str,
        version: i16,
        request: &R,
    ) -> Option<R::Response> {
        let coordinator = self.coordinator(GROUP_KEY, group).await?;
        self.call(coordinator, version, request).await
    }

    pub(super) async fn coordinator(&mut self, key_type: i8, key: &str) -> Option<SocketAddr> {
        let coordinator_keys = vec![KafkaString::copied(key)];
        let find = FindCoordinatorRequest { key_type, coordinator_keys, ..Default::default() };
        let found = self.call_any(6, &find).await?.coordinators.pop()?;
        address(&found.host, found.port)
    }

    /// The id of a topic, and the leader of each partition that has one.
    pub(super) async fn leaders(&mut self, topic: &'static str) -> Option<(TopicId, BTreeMap<i32, SocketAddr>)> {
        let topics = Some(vec![MetadataRequestTopic { name: Some(topic.into()), ..Default::default() }]);
        let request = MetadataRequest { topics, allow_auto_topic_creation: false, ..Default::default() };
        let metadata = self.call_any(12, &request).await?;
        let topic = metadata.topics.first()?;
        let leaders = topic.partitions.iter().filter_map(|partition| {
            let leader = metadata.brokers.iter().find(|broker| broker.node_id == partition.leader_id)?;
            Some((partition.partition_index.0, address(&leader.host, leader.port)?))
        });
        Some((topic.topic_id, leaders.collect()))
    }

    pub(super) async fn create_topic(&mut self, name: &'static str, num_partitions: i32) {
        self.create_topic_with(name, num_partitions, &[]).await;
    }

    pub(super) async fn create_topic_with(
        &mut self,
        name: &'static str,
        num_partitions: i32,
        settings: &[(&'static str, String)],
    ) {
        let configs = settings
            .iter()
            .cloned()
            .map(|(name, value)| CreatableTopicConfig { name: name.into(), value: Some(value.into()) })
            .collect();
        let replication_factor = self.replication_factor();
        let topic =
            CreatableTopic { name: name.into(), num_partitions, replication_factor, configs, ..Default::default() };
        let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 5_000, validate_only: false };
        loop {
            match self.call_any(7, &request).await.map(|response| response.topics[0].error_code) {
                Some(ErrorCode::NONE | ErrorCode::TOPIC_ALREADY_EXISTS) => return,
                other => self.wait_for(&format!("the topic {name}: {other:?}")).await,
            }
        }
    }
}

fn address(host: &str, port: i32) -> Option<SocketAddr> {
    Some(SocketAddr::new(host.parse().ok()?, u16::try_from(port).ok()?))
}
