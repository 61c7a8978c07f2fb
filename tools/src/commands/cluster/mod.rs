//! `corelane cluster`: describes brokers, API versions, features, the quorum and log directories.
//!
//! Most output has the layout of the corresponding kafka-*.sh tool.

mod balance;
mod elect;
pub(crate) mod features;
mod grow;
mod local;
pub(crate) mod moves;
pub(crate) mod operations;
pub(crate) mod quorum;
mod restart;
pub(crate) mod settings;
pub(crate) mod status;
mod verify;
pub(crate) mod voters;

use std::collections::BTreeSet;
use std::process::ExitCode;

use clap::{Args, Subcommand};
use corelane_client::{Destination, ErrorCode};
use corelane_core::base::NodeId;
use corelane_core::compact::{CompactCollect, CompactSort};
use corelane_core::protocol::messages::describe_log_dirs_request::DescribableLogDirTopic;
use corelane_core::protocol::messages::{
    ApiVersionsRequest, ApiVersionsResponse, DescribeClusterRequest, DescribeClusterResponse, DescribeLogDirsRequest,
    UnregisterBrokerRequest,
};
use corelane_core::protocol::{ApiKey, KafkaString};
use serde::Serialize;

use self::balance::BalanceArguments;
use self::elect::{ElectArguments, elect};
use self::features::{features, raise_levels};
use self::grow::GrowArguments;
use self::local::Local;
use self::moves::{MoveArguments, MovesArguments, move_replicas, moves};
use self::quorum::QuorumArguments;
use self::restart::{MaintenanceArguments, RestartArguments};
use self::status::{StatusArguments, status};
use self::verify::VerifyArguments;
use crate::support::admin::{Admin, CONTROLLERS};
use crate::support::arguments::ClusterArguments;
use crate::support::failure::Failure;
use crate::support::output::{OutputArguments, line, print_json, table};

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
    /// Run a cluster of three nodes on this machine, until Ctrl-C.
    Local(Local),
    /// Print the cluster's id, its controller and its brokers.
    Describe(Common),
    /// Print the cluster's health: controllers, brokers, and each fault with its cause and remedy.
    Status {
        #[command(flatten)]
        common: Common,
        #[command(flatten)]
        arguments: StatusArguments,
    },
    /// Compare the replicas of topics record by record, and print the remedy for a damaged one. Changes nothing.
    ///
    /// It allows for compaction and retention, and clients keep running. The exit status is 3 if replicas differ, and
    /// otherwise 1 if one could not be verified.
    Verify {
        #[command(flatten)]
        common: Common,
        #[command(flatten)]
        arguments: VerifyArguments,
    },
    /// Give every partition three replicas, once two nodes have joined a single one. Clients keep running.
    ///
    /// It also makes three controllers voters, turns on eligible leader replicas, and raises min.insync.replicas to 2.
    /// After an interruption, repeat it.
    Grow(GrowArguments),
    /// Wait until the cluster can spare a node, and move its leaderships away, so that you can stop it.
    Maintenance(MaintenanceArguments),
    /// Restart the nodes one at a time, each with its installed program and its present settings.
    ///
    /// A node goes only when the quorum and its partitions can spare it. For nodes of Kafka or an older Corelane, the
    /// command tells you when to restart each.
    Restart(RestartArguments),
    /// Spread topics, bytes and leaders evenly over all brokers. Prints the plan first.
    Balance {
        #[command(flatten)]
        common: Common,
        #[command(flatten)]
        arguments: BalanceArguments,
    },
    /// Take a live or dead node out for good: move its replicas, pass its vote on, stop it and unregister it.
    Remove {
        /// The id of the node.
        #[arg(value_parser = clap::value_parser!(i32).range(0..))]
        node: i32,
        #[command(flatten)]
        common: Common,
        #[command(flatten)]
        arguments: BalanceArguments,
    },
    /// Return all partitions to their preferred leaders.
    Elect {
        #[command(flatten)]
        common: Common,
        #[command(flatten)]
        arguments: ElectArguments,
    },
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
    /// Print the features of the cluster and their levels, or raise levels.
    Features {
        #[command(flatten)]
        common: Common,
        /// Raise a feature to this level, for example share.version=1. Upgrade every node first.
        #[arg(long, value_name = "FEATURE=LEVEL", value_delimiter = ',')]
        set: Vec<String>,
    },
    /// Print the leader and the followers of the metadata log, or change its voters.
    Quorum(Box<QuorumArguments>),
    /// Print the free space of the log directories, and the size of their partitions.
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

impl Common {
    fn run(&self, action: impl FnOnce(&mut Admin, bool) -> Result<(), Failure>) -> Result<(), Failure> {
        action(&mut self.cluster.admin()?, self.output.json)
    }
}

impl Cluster {
    pub(crate) fn run(&self) -> Result<ExitCode, Failure> {
        match &self.action {
            Action::Local(local) => local.run(),
            Action::Describe(common) => common.run(describe),
            Action::Status { common, arguments } => {
                return status(&mut common.cluster.admin()?, arguments, common.output.json);
            }
            Action::Verify { common, arguments } => {
                return arguments.run(&mut common.cluster.admin()?, common.output.json);
            }
            Action::Grow(arguments) => arguments.run(),
            Action::Maintenance(arguments) => arguments.run(),
            Action::Restart(arguments) => arguments.run(),
            Action::Balance { common, arguments } => common.run(|admin, json| arguments.run(admin, None, json)),
            Action::Remove { node, common, arguments } => {
                common.run(|admin, json| arguments.run(admin, Some(NodeId(*node)), json))
            }
            Action::Elect { common, arguments } => common.run(|admin, json| elect(admin, arguments, json)),
            Action::Move { common, arguments } => common.run(|admin, json| move_replicas(admin, arguments, json)),
            Action::Moves { common, arguments } => common.run(|admin, json| moves(admin, arguments, json)),
            Action::Unregister { common, id } => {
                common.run(|admin, json| check_drained(admin, *id).and_then(|()| unregister(admin, *id, json)))
            }
            Action::ApiVersions(common) => common.run(api_versions),
            Action::Features { common, set } if set.is_empty() => common.run(features),
            Action::Features { common, set } => common.run(|admin, json| raise_levels(admin, set, json)),
            Action::Quorum(arguments) => arguments.run(),
            Action::LogDirs { common, topic_list, broker_list } => {
                common.run(|admin, json| log_dirs(admin, topic_list, broker_list, json, true))
            }
        }?;
        Ok(ExitCode::SUCCESS)
    }
}

fn refused(code: ErrorCode, message: Option<&KafkaString>) -> Result<(), Failure> {
    match code {
        ErrorCode::NONE => Ok(()),
        code => {
            let message = message.map(KafkaString::as_str).filter(|text| !text.is_empty()).unwrap_or(code.message());
            Err(Failure::new(format!("{code}: {message}")).refused(code, message))
        }
    }
}

pub(crate) fn describe_cluster(admin: &mut Admin) -> Result<DescribeClusterResponse, Failure> {
    let request = DescribeClusterRequest { endpoint_type: admin.endpoint_type(), ..DescribeClusterRequest::default() };
    let mut response = admin.call(Destination::Any, request)?;
    refused(response.error_code, response.error_message.as_ref())?;
    response.brokers.compact_sort_by_key(|broker| broker.broker_id);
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
        return voters::check_leaves_no_vote(admin, NodeId(id));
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
pub(crate) fn list_endpoints(admin: &mut Admin, includes_fenced: bool) -> Result<(), Failure> {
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
    let mut cluster = if includes_fenced { describe_registered_brokers(admin) } else { describe_cluster(admin) }?;
    refused(cluster.error_code, cluster.error_message.as_ref())?;
    cluster.brokers.compact_sort_by_key(|broker| broker.broker_id);
    let rows = cluster.brokers.into_iter().map(|broker| {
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
        served.compact_sort_by_key(|api| api.api_key);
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
    #[serde(flatten)]
    space: Option<DirSpace>,
}

/// The fields that kafka-log-dirs.sh does not print.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct DirSpace {
    total_bytes: Option<u64>,
    usable_bytes: Option<u64>,
    is_cordoned: bool,
}

#[derive(Serialize)]
struct BrokerDirs {
    broker: i32,
    #[serde(rename = "logDirs")]
    log_dirs: Vec<Dir>,
}

/// Prints log directories as kafka-log-dirs.sh does. With `json`, the text around the JSON is left out.
pub(crate) fn log_dirs(
    admin: &mut Admin,
    topics: &[String],
    brokers: &[i32],
    json: bool,
    with_space: bool,
) -> Result<(), Failure> {
    let there = admin.brokers()?.into_iter().map(|node| node.0).collect_set();
    let wanted: BTreeSet<i32> = if brokers.is_empty() { there.clone() } else { brokers.iter().copied().collect_set() };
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
            space: with_space.then(|| DirSpace {
                total_bytes: result.total_bytes.try_into().ok(),
                usable_bytes: result.usable_bytes.try_into().ok(),
                is_cordoned: result.is_cordoned,
            }),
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
