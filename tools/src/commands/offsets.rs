//! `corelane offsets`: prints the start or end offsets of partitions, or the offsets for a timestamp.

use std::collections::BTreeMap;

use clap::Args;
use corelane_client::Destination;
use corelane_core::base::NodeId;
use corelane_core::protocol::KafkaString;
use corelane_core::protocol::messages::ListOffsetsRequest;
use corelane_core::protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use corelane_core::protocol::messages::metadata_response::MetadataResponseTopic;
use corelane_core::replication::ANY_REPLICA;
use serde::Serialize;

use crate::support::admin::{Admin, TopicPartition};
use crate::support::arguments::ClusterArguments;
use crate::support::failure::{Failure, first_of};
use crate::support::output::{OutputArguments, line, print_json};
use crate::support::time;
use crate::support::value_error::ValueError;

/// Special times, by name.
const TIMES: &[(&str, i64)] = &[
    ("latest", -1),
    ("earliest", -2),
    ("max-timestamp", -3),
    ("earliest-local", -4),
    ("latest-tiered", -5),
    ("earliest-pending-upload", -6),
];

/// The special times that followers answer too.
const REPLICA_TIMES: [i64; 3] = [-1, -2, -4];

const EXAMPLES: &str = "Examples:
  corelane offsets orders
  corelane offsets orders --time earliest
  corelane offsets orders --time earliest-local --replicas
  corelane offsets orders --time -1h
  corelane offsets orders --time 2026-01-31T08:30+01:00 --json";

/// Arguments of `corelane offsets`.
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub struct Offsets {
    #[command(flatten)]
    cluster: ClusterArguments,
    #[command(flatten)]
    output: OutputArguments,
    /// Topics; all of them if none is named.
    #[arg(value_name = "TOPIC")]
    plain: Vec<String>,
    /// The same as the positional argument.
    #[arg(long = "topic", short = 't', value_name = "TOPIC")]
    flagged: Vec<String>,
    /// Ask each replica, and print TOPIC:PARTITION:BROKER:OFFSET. For latest, earliest and earliest-local.
    #[arg(long)]
    replicas: bool,
    #[command(flatten)]
    query: Query,
}

/// The partitions and the timestamp to look up. The options are those of kafka-get-offsets.sh.
#[derive(Args, Debug)]
pub(crate) struct Query {
    /// Only these partitions.
    #[arg(long, value_name = "NUMBER", value_delimiter = ',')]
    partitions: Vec<i32>,
    /// The offset to look up: latest, earliest, max-timestamp, or that of a time: 2026-01-31T08:30 (UTC), -1h, or
    /// milliseconds since 1970. Tiered topics also have earliest-local and latest-tiered.
    #[arg(long, value_name = "TIME", default_value = "latest", value_parser = parse_time, allow_hyphen_values = true)]
    time: i64,
    /// Exclude internal topics.
    #[arg(long)]
    exclude_internal_topics: bool,
}

/// Parses a timestamp, or the name of a special one.
fn parse_time(text: &str) -> Result<i64, ValueError> {
    if let Some((_, time)) = TIMES.iter().find(|(name, _)| *name == text) {
        return Ok(*time);
    }
    let time = match text.parse::<i64>() {
        Ok(special @ ..0) => TIMES.iter().map(|(_, time)| *time).find(|time| *time == special),
        _ => time::parse_time(text).ok().map(|time| time.0.max(0)),
    };
    time.ok_or_else(|| ValueError::NotATimestamp { names: TIMES.iter().map(|(name, _)| *name).collect() })
}

impl Offsets {
    pub fn run(&self) -> Result<(), Failure> {
        let admin = &mut self.cluster.admin()?;
        let names: Vec<String> = self.plain.iter().chain(&self.flagged).cloned().collect();
        let topics = admin.topics((!names.is_empty()).then_some(&names))?;
        if let Some(topic) = topics.iter().find(|topic| !topic.error_code.is_none()) {
            let code = topic.error_code;
            return Err(Failure::of_topic(topic.name.as_deref().unwrap_or_default(), code, ""));
        }
        if self.replicas {
            return self.query.print_replicas(admin, &topics, self.output.json);
        }
        self.query.print(admin, &topics, |_| true, self.output.json)
    }
}

#[derive(Serialize)]
struct Row<'a> {
    topic: &'a str,
    partition: i32,
    offset: Option<i64>,
    timestamp: Option<i64>,
    error: Option<&'static str>,
}

#[derive(Serialize)]
struct ReplicaRow<'a> {
    topic: &'a str,
    partition: i32,
    broker: i32,
    offset: Option<i64>,
    error: Option<String>,
}

fn nothing_selected() -> Failure {
    Failure::new("no partition is what was asked for")
        .remedy("`corelane topics describe` prints topics and their partitions.")
}

impl Query {
    /// Prints the offset of each replica of the selected partitions.
    fn print_replicas(&self, admin: &mut Admin, topics: &[MetadataResponseTopic], json: bool) -> Result<(), Failure> {
        if !REPLICA_TIMES.contains(&self.time) {
            return Err(Failure::new("--replicas works only with --time latest, earliest or earliest-local"));
        }
        let mut rows = Vec::new();
        // A broker that does not answer would otherwise cost a timeout for every partition.
        let mut unreachable = BTreeMap::new();
        for topic in topics.iter().filter(|topic| !(self.exclude_internal_topics && topic.is_internal)) {
            let name = topic.name.as_deref().unwrap_or_default();
            for described in &topic.partitions {
                let partition = described.partition_index.0;
                let is_wanted = self.partitions.is_empty() || self.partitions.contains(&partition);
                for broker in described.replica_nodes.iter().filter(|_| is_wanted) {
                    let found = self.ask_replica(admin, name, partition, *broker, &mut unreachable);
                    let offset = found.as_ref().ok().copied();
                    rows.push(ReplicaRow { topic: name, partition, broker: broker.0, offset, error: found.err() });
                }
            }
        }
        if rows.is_empty() {
            return Err(nothing_selected());
        }
        if json {
            return print_json(rows);
        }
        let mut failures = Vec::new();
        for ReplicaRow { topic, partition, broker, offset, error } in rows {
            if let Some(offset) = offset {
                line(format!("{topic}:{partition}:{broker}:{offset}"))?;
            }
            failures
                .extend(error.map(|error| Failure::new(format!("{topic}-{partition} on broker {broker}: {error}"))));
        }
        first_of(failures)
    }

    fn ask_replica(
        &self,
        admin: &mut Admin,
        topic: &str,
        partition_index: i32,
        broker: NodeId,
        unreachable: &mut BTreeMap<NodeId, String>,
    ) -> Result<i64, String> {
        if let Some(error) = unreachable.get(&broker) {
            return Err(error.clone());
        }
        let partitions = vec![ListOffsetsPartition { partition_index, timestamp: self.time, ..Default::default() }];
        let topics = vec![ListOffsetsTopic { name: KafkaString::copied(topic), partitions }];
        let request = ListOffsetsRequest { replica_id: ANY_REPLICA, topics, ..Default::default() };
        let answered = admin.call(Destination::Node(broker), request);
        let mut response = answered.map_err(|error| unreachable.entry(broker).or_insert(error.to_string()).clone())?;
        match response.topics.pop().and_then(|mut topic| topic.partitions.pop()) {
            Some(found) if found.error_code.is_none() => Ok(found.offset.0),
            Some(found) => Err(found.error_code.to_string()),
            None => Err("its response lacks the partition".to_owned()),
        }
    }

    /// Prints the offset of each selected partition of these topics. Fails if none is selected.
    pub(crate) fn print(
        &self,
        admin: &mut Admin,
        topics: &[MetadataResponseTopic],
        is_wanted: impl Fn(&TopicPartition) -> bool,
        json: bool,
    ) -> Result<(), Failure> {
        let mut wanted = BTreeMap::new();
        for topic in topics.iter().filter(|topic| !(self.exclude_internal_topics && topic.is_internal)) {
            for partition in &topic.partitions {
                let at = TopicPartition::new(topic.name.as_deref().unwrap_or_default(), partition.partition_index.0);
                if is_wanted(&at) && (self.partitions.is_empty() || self.partitions.contains(&at.partition)) {
                    wanted.insert(at, self.time);
                }
            }
        }
        if wanted.is_empty() {
            return Err(nothing_selected());
        }
        let found = admin.list_offsets(&wanted)?;
        if json {
            return print_json(found.iter().map(|(at, found)| Row {
                topic: &at.topic,
                partition: at.partition,
                offset: found.ok().and_then(|found| found.offset).map(|offset| offset.0),
                timestamp: found.ok().map(|found| found.timestamp.0).filter(|timestamp| *timestamp >= 0),
                error: found.err().map(|code| code.name()),
            }));
        }
        let mut failures = Vec::new();
        for (TopicPartition { topic, partition }, found) in found {
            match found {
                // Like Kafka's tool, print nothing if no record is at or after the timestamp.
                Ok(found) => {
                    if let Some(offset) = found.offset {
                        line(format!("{topic}:{partition}:{offset}"))?;
                    }
                }
                Err(code) => failures.push(Failure::of_topic(&topic, code, "").during(&format!("{topic}-{partition}"))),
            }
        }
        first_of(failures)
    }
}
