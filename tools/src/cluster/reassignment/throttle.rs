//! Replication throttles, set as kafka-reassign-partitions does: topic settings list the throttled replicas, and broker
//! settings hold the rate.

use std::collections::{BTreeMap, BTreeSet};

use corelane_client::admin::ConfigChange;
use corelane_client::{Destination, admin};
use corelane_core::base::NodeId;
use corelane_core::compact::CompactCollect;
use corelane_core::metadata::ConfigResourceKind as Kind;
use corelane_core::protocol::messages::describe_configs_response::DescribeConfigsResourceResult;
use corelane_core::protocol::messages::list_partition_reassignments_response::OngoingPartitionReassignment;

use crate::cluster::settings;
use crate::cluster::topics::check_settings;
use crate::support::admin::{Admin, TopicPartition};
use crate::support::failure::Failure;

const RATES: [&str; 2] = ["leader.replication.throttled.rate", "follower.replication.throttled.rate"];
pub(crate) const LOG_DIR_RATE: &str = "replica.alter.log.dirs.io.max.bytes.per.second";
const REPLICAS: [&str; 2] = ["leader.replication.throttled.replicas", "follower.replication.throttled.replicas"];

/// The move of one partition.
#[derive(Clone, Debug)]
pub(crate) struct Move {
    pub(crate) partition: TopicPartition,
    /// The current replicas.
    pub(crate) from: Vec<i32>,
    /// The target replicas.
    pub(crate) to: Vec<i32>,
}

impl Move {
    pub(crate) fn running(partition: TopicPartition, each: &OngoingPartitionReassignment) -> Self {
        let without = |ids: &[i32]| each.replicas.iter().copied().filter(|id| !ids.contains(id)).collect();
        Self { partition, from: without(&each.adding_replicas), to: without(&each.removing_replicas) }
    }
}

/// Throttles these moves on each broker and in each direction.
pub(crate) fn limit(admin: &mut Admin, moves: &[Move], bytes_per_second: u64) -> Result<(), Failure> {
    let mut topics: BTreeMap<&str, [BTreeSet<String>; 2]> = BTreeMap::new();
    let mut brokers = BTreeSet::new();
    for Move { partition, from, to } in moves {
        let [leaders, followers] = topics.entry(&partition.topic).or_default();
        let replica = |broker: &i32| format!("{}:{broker}", partition.partition);
        leaders.extend(from.iter().map(replica));
        followers.extend(to.iter().filter(|broker| !from.contains(broker)).map(replica));
        brokers.extend(from.iter().chain(to).copied());
    }
    for (topic, replicas) in &topics {
        let lists = replicas.iter().map(|replicas| Some(replicas.iter().cloned().collect::<Vec<_>>().join(",")));
        alter(admin, Destination::Any, Kind::TOPIC, topic, &REPLICAS.into_iter().zip(lists).collect::<Vec<_>>())?;
    }
    set_rates(admin, &brokers, &RATES.map(|name| (name, Some(bytes_per_second.to_string()))))
}

/// The rates of moves between disks that a command has replaced, by broker.
#[derive(Default)]
pub(crate) struct ReplacedRates(pub(crate) Vec<(i32, Option<String>)>);

impl ReplacedRates {
    /// Throttles the moves between the disks of a broker. `None` changes nothing.
    pub(crate) fn replace(&mut self, admin: &mut Admin, broker: i32, rate: Option<u64>) -> Result<(), Failure> {
        let Some(rate) = rate else { return Ok(()) };
        let before = settings::of_broker(admin, NodeId(broker), &[LOG_DIR_RATE])?;
        self.0.push((broker, before.dynamic_broker_text(LOG_DIR_RATE).map(str::to_owned)));
        set_disk_rate(admin, broker, Some(rate.to_string()))
    }

    pub(crate) fn restore(&self, admin: &mut Admin) -> Result<(), Failure> {
        self.0.iter().try_for_each(|(broker, rate)| set_disk_rate(admin, *broker, rate.clone()))
    }
}

fn set_disk_rate(admin: &mut Admin, broker: i32, rate: Option<String>) -> Result<(), Failure> {
    alter(admin, Destination::Node(NodeId(broker)), Kind::BROKER, &broker.to_string(), &[(LOG_DIR_RATE, rate)])
}

/// The topics that list throttled replicas.
pub(crate) fn throttled_topics(admin: &mut Admin) -> Result<BTreeSet<String>, Failure> {
    let topics = admin.topics(None)?;
    let names = Vec::from_iter(topics.iter().filter_map(|topic| topic.name.as_deref()));
    let results = admin.run(admin::describe_configs(Kind::TOPIC, &names, Some(&REPLICAS)))?.results;
    check_settings(&results)?;
    let is_throttled = |configs: &[DescribeConfigsResourceResult]| {
        configs.iter().any(|config| config.value.as_ref().is_some_and(|value| !value.is_empty()))
    };
    Ok(results
        .into_iter()
        .filter(|result| is_throttled(&result.configs))
        .map(|result| result.resource_name.to_string())
        .collect_set())
}

/// Removes the throttle rates from these brokers, and the lists of throttled replicas from these topics.
pub(crate) fn lift(admin: &mut Admin, brokers: &BTreeSet<i32>, topics: &BTreeSet<String>) -> Result<(), Failure> {
    set_rates(admin, brokers, &[RATES[0], RATES[1], LOG_DIR_RATE].map(|name| (name, None)))?;
    topics
        .iter()
        .try_for_each(|topic| alter(admin, Destination::Any, Kind::TOPIC, topic, &REPLICAS.map(|name| (name, None))))
}

fn set_rates(admin: &mut Admin, brokers: &BTreeSet<i32>, changes: &[ConfigChange<'_>]) -> Result<(), Failure> {
    // A Kafka broker alters only its own settings, so each request goes to that broker.
    let there = admin.brokers()?;
    brokers
        .iter()
        .filter(|id| there.contains(&NodeId(**id)))
        .try_for_each(|id| alter(admin, Destination::Node(NodeId(*id)), Kind::BROKER, &id.to_string(), changes))
}

fn alter(
    admin: &mut Admin,
    destination: Destination,
    kind: Kind,
    name: &str,
    changes: &[ConfigChange<'_>],
) -> Result<(), Failure> {
    for result in admin.run(admin::alter_configs(kind, &[(name, changes.to_vec())], false).to(destination))?.responses {
        let code = result.error_code;
        if !code.is_none() {
            let message = result.error_message.as_deref().unwrap_or(code.message());
            return Err(Failure::new(format!("the throttle of {name} could not be changed: {message}")));
        }
    }
    Ok(())
}
