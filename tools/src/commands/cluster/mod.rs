//! `corelane cluster`: describes brokers, API versions, features, the quorum and log directories.
//!
//! Most output has the layout of the corresponding kafka-*.sh tool.

pub(crate) mod moves;
pub(crate) mod status;

use std::collections::BTreeSet;
use std::fmt;

use clap::{Args, Subcommand};
use corelane_client::{Destination, ErrorCode};
use corelane_core::base::NodeId;
use corelane_core::protocol::messages::describe_log_dirs_request::DescribableLogDirTopic;
use corelane_core::protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use corelane_core::protocol::messages::describe_quorum_response::{
    Listener, PartitionData as QuorumPartition, ReplicaState,
};
use corelane_core::protocol::messages::{
    ApiVersionsRequest, ApiVersionsResponse, DescribeClusterRequest, DescribeClusterResponse, DescribeLogDirsRequest,
    DescribeQuorumRequest, DescribeQuorumResponse, UnregisterBrokerRequest,
};
use corelane_core::protocol::{ApiKey, KafkaString};
use serde::Serialize;

use self::moves::{MoveArguments, MovesArguments, move_replicas, moves};
use self::status::status;
use crate::support::admin::{Admin, CONTROLLERS};
use crate::support::arguments::ClusterArguments;
use crate::support::failure::Failure;
use crate::support::output::{OutputArguments, line, print_json, table};
use corelane_perf::report::wall_clock;

/// Kafka's name of each level of `metadata.version`, from 7 on.
const METADATA_VERSIONS: &[&str] = &[
    "3.3-IV3", "3.4-IV0", "3.5-IV0", "3.5-IV1", "3.5-IV2", "3.6-IV0", "3.6-IV1", "3.6-IV2", "3.7-IV0", "3.7-IV1",
    "3.7-IV2", "3.7-IV3", "3.7-IV4", "3.8-IV0", "3.9-IV0", "4.0-IV0", "4.0-IV1", "4.0-IV2", "4.0-IV3", "4.1-IV0",
    "4.1-IV1", "4.2-IV0", "4.2-IV1", "4.3-IV0", "4.4-IV0", "4.4-IV1", "4.4-IV2",
];
const FIRST_METADATA_VERSION: i16 = 7;

/// Arguments of `corelane cluster`.
#[derive(Args, Debug)]
pub(crate) struct Cluster {
    #[command(subcommand)]
    action: Action,
}

#[derive(Args, Debug)]
struct Common {
    #[command(flatten)]
    cluster: ClusterArguments,
    #[command(flatten)]
    output: OutputArguments,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Print the cluster's id, its controller and its brokers.
    Describe(Common),
    /// Print the cluster's health: controllers, brokers, and under-replicated partitions.
    Status(Common),
    /// Move replicas off a broker or onto new brokers. Prints the plan first.
    Move {
        #[command(flatten)]
        common: Common,
        #[command(flatten)]
        arguments: MoveArguments,
    },
    /// Print the partitions that are being moved, and their progress.
    Moves {
        #[command(flatten)]
        common: Common,
        #[command(flatten)]
        arguments: MovesArguments,
    },
    /// Unregister a broker that has stopped for good. Move its replicas off it first.
    Unregister {
        #[command(flatten)]
        common: Common,
        /// The broker.
        #[arg(long, short)]
        id: i32,
    },
    /// Print which versions of each API every broker serves.
    ApiVersions(Common),
    /// Print the features of the cluster and their levels.
    Features(Common),
    /// Print the leader and the followers of the metadata log.
    Quorum {
        #[command(flatten)]
        common: Common,
        /// Print the replication progress of each replica.
        #[arg(long)]
        replication: bool,
    },
    /// Print the size of partitions in the log directories.
    LogDirs {
        #[command(flatten)]
        common: Common,
        /// Only these topics.
        #[arg(long, value_name = "TOPIC", value_delimiter = ',')]
        topic_list: Vec<String>,
        /// Only these brokers.
        #[arg(long, value_name = "ID", value_delimiter = ',')]
        broker_list: Vec<i32>,
    },
}

impl Cluster {
    pub(crate) fn run(&self) -> Result<(), Failure> {
        let (Action::Describe(common)
        | Action::Status(common)
        | Action::Move { common, .. }
        | Action::Moves { common, .. }
        | Action::Unregister { common, .. }
        | Action::ApiVersions(common)
        | Action::Features(common)
        | Action::Quorum { common, .. }
        | Action::LogDirs { common, .. }) = &self.action;
        let (admin, json) = (&mut common.cluster.admin()?, common.output.json);
        match &self.action {
            Action::Describe(_) => describe(admin, json),
            Action::Status(_) => status(admin, json),
            Action::Move { arguments, .. } => move_replicas(admin, arguments, json),
            Action::Moves { arguments, .. } => moves(admin, arguments, json),
            Action::Unregister { id, .. } => check_drained(admin, *id).and_then(|()| unregister(admin, *id, json)),
            Action::ApiVersions(_) => api_versions(admin, json),
            Action::Features(_) => features(admin, json),
            Action::Quorum { replication: false, .. } => quorum_status(admin, json),
            Action::Quorum { .. } => quorum_replication(admin, false, json),
            Action::LogDirs { topic_list, broker_list, .. } => log_dirs(admin, topic_list, broker_list, json),
        }
    }
}

fn refused(code: ErrorCode, message: Option<&KafkaString>) -> Result<(), Failure> {
    match code {
        ErrorCode::NONE => Ok(()),
        code => {
            let message = message.map_or(code.message(), |text| text.as_str());
            Err(Failure::new(format!("{code}: {message}")).refused(code, message))
        }
    }
}

fn describe_cluster(admin: &mut Admin) -> Result<DescribeClusterResponse, Failure> {
    let request = DescribeClusterRequest { endpoint_type: admin.endpoint_type(), ..DescribeClusterRequest::default() };
    let mut response = admin.call(Destination::Any, request)?;
    refused(response.error_code, response.error_message.as_ref())?;
    response.brokers.sort_by_key(|broker| broker.broker_id);
    Ok(response)
}

/// Describes the cluster including fenced brokers. Brokers before Kafka 4.0 list only unfenced ones.
pub(crate) fn describe_registered_brokers(admin: &mut Admin) -> Result<DescribeClusterResponse, Failure> {
    let request = DescribeClusterRequest { include_fenced_brokers: true, ..DescribeClusterRequest::default() };
    admin.call(Destination::Any, request).or_else(|_| describe_cluster(admin))
}

/// Removes the registration of a broker, as `kafka-cluster.sh unregister` does.
pub(crate) fn unregister(admin: &mut Admin, id: i32, json: bool) -> Result<(), Failure> {
    let response = admin.call(Destination::Controller, UnregisterBrokerRequest { broker_id: id })?;
    refused(response.error_code, response.error_message.as_ref())?;
    if json {
        return print_json([serde_json::json!({ "unregistered": id })]);
    }
    line(format!("Broker {id} is no longer registered."))
}

/// The controllers unregister even a broker that is up or has replicas, so a mistyped id would take partitions offline.
fn check_drained(admin: &mut Admin, id: i32) -> Result<(), Failure> {
    let topics = admin.topics(None)?;
    let partitions = topics.iter().flat_map(|topic| &topic.partitions);
    let replicas = partitions.filter(|partition| partition.replica_nodes.contains(&NodeId(id))).count();
    let (state, step) = if replicas > 0 {
        ("still has replicas", format!("Move them with `corelane cluster move --from {id}`"))
    } else if admin.brokers()?.contains(&NodeId(id)) {
        ("is up", "Stop it".to_owned())
    } else {
        return Ok(());
    };
    let remedy = format!("{step} first. `kafka-cluster unregister` does not check this.");
    Err(Failure::new(format!("broker {id} {state}")).remedy(remedy))
}

fn describe(admin: &mut Admin, json: bool) -> Result<(), Failure> {
    #[derive(Serialize)]
    struct Broker {
        id: i32,
        host: String,
        port: i32,
        rack: Option<String>,
    }
    #[derive(Serialize)]
    struct Row {
        cluster_id: String,
        controller: i32,
        brokers: Vec<Broker>,
    }
    let response = describe_cluster(admin)?;
    let brokers = response.brokers.iter().map(|broker| Broker {
        id: broker.broker_id.0,
        host: broker.host.to_string(),
        port: broker.port,
        rack: broker.rack.as_ref().map(ToString::to_string),
    });
    if json {
        let (cluster_id, controller) = (response.cluster_id.to_string(), response.controller_id.0);
        return print_json([Row { cluster_id, controller, brokers: brokers.collect() }]);
    }
    line(format!("Cluster ID: {}", response.cluster_id))?;
    line(format!("Controller: {}", response.controller_id))?;
    let rows: Vec<Vec<String>> = brokers
        .map(|broker| {
            vec![
                broker.id.to_string(),
                broker.host,
                broker.port.to_string(),
                broker.rack.unwrap_or_else(|| "-".to_owned()),
            ]
        })
        .collect();
    table(&["ID", "HOST", "PORT", "RACK"], &[10, 9, 10, 10], &rows).iter().try_for_each(line)
}

/// Prints the id, as `kafka-cluster.sh cluster-id` does.
pub(crate) fn cluster_id(admin: &mut Admin) -> Result<(), Failure> {
    line(format!("Cluster ID: {}", describe_cluster(admin)?.cluster_id))
}

/// Prints brokers or controllers, as `kafka-cluster.sh list-endpoints` does.
pub(crate) fn list_endpoints(admin: &mut Admin) -> Result<(), Failure> {
    if admin.endpoint_type() == CONTROLLERS {
        let rows = describe_cluster(admin)?.brokers.into_iter().map(|node| {
            let rack = node.rack.map_or_else(|| "null".to_owned(), |rack| rack.to_string());
            vec![
                node.broker_id.to_string(),
                node.host.to_string(),
                node.port.to_string(),
                rack,
                "controller".to_owned(),
            ]
        });
        let header = ["ID", "HOST", "PORT", "RACK", "ENDPOINT_TYPE"];
        return table(&header, &[10, 9, 10, 10, 15], &rows.collect::<Vec<_>>()).iter().try_for_each(line);
    }
    let rows = describe_cluster(admin)?.brokers.into_iter().map(|broker| {
        let state = if broker.is_fenced { "fenced" } else { "unfenced" };
        vec![
            broker.broker_id.to_string(),
            broker.host.to_string(),
            broker.port.to_string(),
            broker.rack.map_or_else(|| "null".to_owned(), |rack| rack.to_string()),
            state.to_owned(),
            "broker".to_owned(),
        ]
    });
    let header = ["ID", "HOST", "PORT", "RACK", "STATE", "ENDPOINT_TYPE"];
    table(&header, &[10, 9, 10, 10, 10, 15], &rows.collect::<Vec<_>>()).iter().try_for_each(line)
}

fn fetch_api_versions(admin: &mut Admin, destination: Destination) -> Result<ApiVersionsResponse, Failure> {
    let request = ApiVersionsRequest {
        client_software_name: KafkaString::from_static("corelane"),
        client_software_version: KafkaString::from_static(env!("CARGO_PKG_VERSION")),
    };
    let response = admin.call(destination, request)?;
    refused(response.error_code, None)?;
    Ok(response)
}

/// Prints the API versions of each broker, as kafka-broker-api-versions.sh does.
pub(crate) fn api_versions(admin: &mut Admin, json: bool) -> Result<(), Failure> {
    #[derive(Serialize)]
    struct Row {
        broker: i32,
        key: i16,
        api: Option<&'static str>,
        min_version: i16,
        max_version: i16,
        usable: Option<i16>,
    }
    let metadata = admin.metadata(Some(&[]))?;
    for broker in metadata.brokers {
        let mut served = fetch_api_versions(admin, Destination::Node(broker.node_id))?.api_keys;
        served.sort_by_key(|api| api.api_key);
        let rows: Vec<Row> = served
            .iter()
            .map(|api| {
                let known = ApiKey::from_i16(api.api_key);
                let usable = known.map(ApiKey::versions).and_then(|ours| {
                    let version = api.max_version.min(*ours.end());
                    (version >= api.min_version.max(*ours.start())).then_some(version)
                });
                Row {
                    broker: broker.node_id.0,
                    key: api.api_key,
                    api: known.map(ApiKey::name),
                    min_version: api.min_version,
                    max_version: api.max_version,
                    usable,
                }
            })
            .collect();
        if json {
            print_json(rows)?;
            continue;
        }
        let rack = broker.rack.as_ref().map_or("null", |rack| rack.as_str());
        line(format!("{}:{} (id: {} rack: {rack} isFenced: false) -> (", broker.host, broker.port, broker.node_id))?;
        let last = rows.len().saturating_sub(1);
        for (number, row) in rows.iter().enumerate() {
            let name = row.api.map_or_else(|| format!("UNKNOWN({})", row.key), |name| format!("{name}({})", row.key));
            let range = match row.min_version == row.max_version {
                true => row.min_version.to_string(),
                false => format!("{} to {}", row.min_version, row.max_version),
            };
            let usable = row
                .usable
                .map_or_else(|| "unusable: we know no such version".to_owned(), |version| format!("usable: {version}"));
            line(format!("\t{name}: {range} [{usable}]{}", if number < last { "," } else { "" }))?;
        }
        line(")")?;
    }
    Ok(())
}

fn level_name(feature: &str, level: i16) -> String {
    let index = usize::try_from(level - FIRST_METADATA_VERSION).ok();
    let name = index.filter(|_| feature == "metadata.version").and_then(|index| METADATA_VERSIONS.get(index));
    name.map_or_else(|| level.to_string(), ToString::to_string)
}

/// Prints features, as `kafka-features.sh describe` does.
pub(crate) fn features(admin: &mut Admin, json: bool) -> Result<(), Failure> {
    #[derive(Serialize)]
    struct Row {
        feature: String,
        min_level: i16,
        max_level: i16,
        finalized_level: i16,
        epoch: i64,
    }
    let versions = fetch_api_versions(admin, Destination::Any)?;
    let level = |name: &KafkaString| {
        let finalized = versions.finalized_features.iter().find(|feature| feature.name == *name);
        finalized.map_or(0, |feature| feature.max_version_level)
    };
    let mut rows: Vec<Row> = versions
        .supported_features
        .iter()
        .map(|feature| Row {
            feature: feature.name.to_string(),
            min_level: feature.min_version,
            max_level: feature.max_version,
            finalized_level: level(&feature.name),
            epoch: versions.finalized_features_epoch,
        })
        .collect();
    rows.sort_by(|a, b| a.feature.cmp(&b.feature));
    if json {
        return print_json(rows);
    }
    rows.iter().try_for_each(|row| {
        let [min, max, finalized] = [row.min_level, row.max_level, row.finalized_level].map(|level| level_name(&row.feature, level));
        line(format!(
            "Feature: {}\tSupportedMinVersion: {min}\tSupportedMaxVersion: {max}\tFinalizedVersionLevel: {finalized}\tEpoch: {}",
            row.feature, row.epoch
        ))
    })
}

/// The replicas of the metadata log.
pub(crate) fn describe_quorum(admin: &mut Admin) -> Result<(QuorumPartition, DescribeQuorumResponse), Failure> {
    let request = DescribeQuorumRequest {
        topics: vec![TopicData {
            topic_name: KafkaString::from_static("__cluster_metadata"),
            partitions: vec![PartitionData { partition_index: 0 }],
        }],
    };
    let mut response = admin.call(Destination::Controller, request)?;
    refused(response.error_code, response.error_message.as_ref())?;
    let partition = response.topics.first_mut().and_then(|topic| topic.partitions.pop());
    let Some(partition) = partition else { return Err(Failure::new("the controller says nothing about its quorum")) };
    refused(partition.error_code, partition.error_message.as_ref())?;
    Ok((partition, response))
}

fn leader_state(quorum: &QuorumPartition) -> Option<&ReplicaState> {
    quorum.current_voters.iter().chain(&quorum.observers).find(|replica| replica.replica_id == quorum.leader_id)
}

#[derive(Serialize)]
struct QuorumNode {
    id: i32,
    #[serde(rename = "directoryId")]
    directory_id: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    endpoints: Vec<String>,
}

impl QuorumNode {
    fn new(replica: &ReplicaState, listeners: &[&Listener]) -> Self {
        let endpoint = |name: &str, host: &str, port: u16| match host.contains(':') {
            true => format!("{name}://[{host}]:{port}"),
            false => format!("{name}://{host}:{port}"),
        };
        Self {
            id: replica.replica_id.0,
            directory_id: replica.replica_directory_id.to_string(),
            endpoints: listeners
                .iter()
                .map(|listener| endpoint(&listener.name, &listener.host, listener.port))
                .collect(),
        }
    }
}

/// As Kafka's tool prints it: JSON with spaces.
impl fmt::Display for QuorumNode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{{\"id\": {}, \"directoryId\": \"{}\"", self.id, self.directory_id)?;
        if !self.endpoints.is_empty() {
            let endpoints: Vec<String> = self.endpoints.iter().map(|endpoint| format!("\"{endpoint}\"")).collect();
            write!(f, ", \"endpoints\": [{}]", endpoints.join(", "))?;
        }
        f.write_str("}")
    }
}

/// Prints the quorum's leader and members, as `kafka-metadata-quorum.sh describe --status` does.
pub(crate) fn quorum_status(admin: &mut Admin, json: bool) -> Result<(), Failure> {
    #[derive(Serialize)]
    struct Row {
        cluster_id: String,
        leader_id: i32,
        leader_epoch: i32,
        high_watermark: i64,
        max_follower_lag: i64,
        max_follower_lag_time_ms: i64,
        current_voters: Vec<QuorumNode>,
        current_observers: Vec<QuorumNode>,
    }
    let cluster_id = describe_cluster(admin)?.cluster_id.to_string();
    let (quorum, response) = describe_quorum(admin)?;
    let leader = leader_state(&quorum).cloned().unwrap_or_default();
    let followers = || quorum.current_voters.iter().filter(|replica| replica.replica_id != quorum.leader_id);
    let voter = |replica: &ReplicaState| {
        let nodes = response.nodes.iter().filter(|node| node.node_id == replica.replica_id);
        QuorumNode::new(replica, &nodes.flat_map(|node| &node.listeners).collect::<Vec<_>>())
    };
    let row = Row {
        cluster_id,
        leader_id: quorum.leader_id.0,
        leader_epoch: quorum.leader_epoch.0,
        high_watermark: quorum.high_watermark.0,
        max_follower_lag: followers().map(|each| leader.log_end_offset - each.log_end_offset).max().unwrap_or(0),
        max_follower_lag_time_ms: followers()
            .map(|each| leader.last_caught_up_timestamp.0 - each.last_caught_up_timestamp.0)
            .max()
            .unwrap_or(0),
        current_voters: quorum.current_voters.iter().map(voter).collect(),
        current_observers: quorum.observers.iter().map(|replica| QuorumNode::new(replica, &[])).collect(),
    };
    if json {
        return print_json([row]);
    }
    let nodes =
        |nodes: &[QuorumNode]| format!("[{}]", nodes.iter().map(QuorumNode::to_string).collect::<Vec<_>>().join(", "));
    for (name, value) in [
        ("ClusterId:", row.cluster_id.clone()),
        ("LeaderId:", row.leader_id.to_string()),
        ("LeaderEpoch:", row.leader_epoch.to_string()),
        ("HighWatermark:", row.high_watermark.to_string()),
        ("MaxFollowerLag:", row.max_follower_lag.to_string()),
        ("MaxFollowerLagTimeMs:", row.max_follower_lag_time_ms.to_string()),
        ("CurrentVoters:", nodes(&row.current_voters)),
        ("CurrentObservers:", nodes(&row.current_observers)),
    ] {
        line(format!("{name:23} {value}"))?;
    }
    Ok(())
}

/// Prints each replica's progress, as `kafka-metadata-quorum.sh describe --replication` does.
pub(crate) fn quorum_replication(admin: &mut Admin, human_readable: bool, json: bool) -> Result<(), Failure> {
    #[derive(Serialize)]
    struct Row {
        node_id: i32,
        directory_id: String,
        log_end_offset: i64,
        lag: i64,
        last_fetch_timestamp: i64,
        last_caught_up_timestamp: i64,
        status: &'static str,
    }
    let (quorum, _) = describe_quorum(admin)?;
    let leader_end = leader_state(&quorum).map_or(0, |leader| leader.log_end_offset.0);
    let row = |replica: &ReplicaState, status: &'static str| Row {
        node_id: replica.replica_id.0,
        directory_id: replica.replica_directory_id.to_string(),
        log_end_offset: replica.log_end_offset.0,
        lag: leader_end - replica.log_end_offset.0,
        last_fetch_timestamp: replica.last_fetch_timestamp.0,
        last_caught_up_timestamp: replica.last_caught_up_timestamp.0,
        status,
    };
    let is_leader = |replica: &&ReplicaState| replica.replica_id == quorum.leader_id;
    let leaders = quorum.current_voters.iter().filter(is_leader).map(|replica| row(replica, "Leader"));
    let followers =
        quorum.current_voters.iter().filter(|each| !is_leader(each)).map(|replica| row(replica, "Follower"));
    let observers = quorum.observers.iter().map(|replica| row(replica, "Observer"));
    let rows: Vec<Row> = leaders.chain(followers).chain(observers).collect();
    if json {
        return print_json(rows);
    }
    let now = wall_clock().0;
    let time = |ms: i64| match (human_readable, ms) {
        (true, -1) => "unknown".to_owned(),
        (true, ms) => format!("{} ms ago", now - ms),
        (false, ms) => ms.to_string(),
    };
    let header =
        ["NodeId", "DirectoryId", "LogEndOffset", "Lag", "LastFetchTimestamp", "LastCaughtUpTimestamp", "Status"];
    line(header.join("\t"))?;
    for row in rows {
        line(
            [
                row.node_id.to_string(),
                row.directory_id,
                row.log_end_offset.to_string(),
                row.lag.to_string(),
                time(row.last_fetch_timestamp),
                time(row.last_caught_up_timestamp),
                row.status.to_owned(),
            ]
            .join("\t"),
        )?;
    }
    Ok(())
}

#[derive(Serialize)]
struct DirPartition {
    partition: String,
    size: i64,
    #[serde(rename = "offsetLag")]
    offset_lag: i64,
    #[serde(rename = "isFuture")]
    is_future: bool,
}

#[derive(Serialize)]
struct Dir {
    partitions: Vec<DirPartition>,
    error: Option<&'static str>,
    #[serde(rename = "logDir")]
    log_dir: String,
}

#[derive(Serialize)]
struct BrokerDirs {
    broker: i32,
    #[serde(rename = "logDirs")]
    log_dirs: Vec<Dir>,
}

/// Prints log directories as kafka-log-dirs.sh does. With `json`, the text around the JSON is left out.
pub(crate) fn log_dirs(admin: &mut Admin, topics: &[String], brokers: &[i32], json: bool) -> Result<(), Failure> {
    let there: BTreeSet<i32> = admin.brokers()?.into_iter().map(|node| node.0).collect();
    let wanted: BTreeSet<i32> = if brokers.is_empty() { there.clone() } else { brokers.iter().copied().collect() };
    let join = |ids: &mut dyn Iterator<Item = &i32>| ids.map(ToString::to_string).collect::<Vec<_>>().join(",");
    if !wanted.is_subset(&there) {
        let missing = join(&mut wanted.difference(&there));
        let there = join(&mut there.iter());
        return Err(Failure::new(format!("there is no broker {missing}; there are {there}")));
    }
    let ids = join(&mut wanted.iter());
    if !json {
        line("Querying brokers for log directories information")?;
    }
    let request = match topics {
        [] => None,
        topics => {
            let partitions = admin.partitions_of(topics)?;
            let topic = |name: &String| DescribableLogDirTopic {
                topic: KafkaString::copied(name),
                partitions: partitions.iter().filter(|at| at.topic == *name).map(|at| at.partition).collect(),
            };
            Some(topics.iter().map(topic).collect())
        }
    };
    let mut found = Vec::new();
    for broker in wanted {
        let request = DescribeLogDirsRequest { topics: request.clone() };
        let response = admin.call(Destination::Node(NodeId(broker)), request)?;
        refused(response.error_code, None)?;
        let dir = |result: &corelane_core::protocol::messages::describe_log_dirs_response::DescribeLogDirsResult| Dir {
            partitions: result
                .topics
                .iter()
                .flat_map(|topic| topic.partitions.iter().map(move |partition| (topic, partition)))
                .map(|(topic, partition)| DirPartition {
                    partition: format!("{}-{}", topic.name, partition.partition_index),
                    size: partition.partition_size,
                    offset_lag: partition.offset_lag,
                    is_future: partition.is_future_key,
                })
                .collect(),
            error: (!result.error_code.is_none()).then(|| result.error_code.name()),
            log_dir: result.log_dir.to_string(),
        };
        found.push(BrokerDirs { broker, log_dirs: response.results.iter().map(dir).collect() });
    }
    if json {
        return print_json(found);
    }
    #[derive(Serialize)]
    struct All {
        brokers: Vec<BrokerDirs>,
        version: i32,
    }
    line(format!("Received log directory information from brokers {ids}"))?;
    print_json([All { brokers: found, version: 1 }])
}
