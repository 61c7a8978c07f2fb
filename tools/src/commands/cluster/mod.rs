//! `corelane cluster`: its subcommands, each of which is a module.
//!
//! Most output has the layout of the corresponding kafka-*.sh tool.

pub(crate) mod api_versions;
mod balance;
pub(crate) mod describe;
mod disk_moves;
mod elect;
pub(crate) mod features;
mod grow;
mod local;
pub(crate) mod log_dirs;
mod moves;
mod operations;
pub(crate) mod quorum;
mod restart;
mod rotate_keys;
mod status;
pub(crate) mod unregister;
mod verify;
pub(crate) mod voters;

use std::process::ExitCode;

use clap::{Args, Subcommand};
use corelane_core::base::NodeId;

use self::api_versions::api_versions;
use self::balance::BalanceArguments;
use self::describe::describe;
use self::elect::{ElectArguments, elect};
use self::features::{features, raise_levels};
use self::grow::GrowArguments;
use self::local::Local;
use self::log_dirs::log_dirs;
use self::moves::{MoveArguments, MovesArguments, move_replicas, moves};
use self::quorum::QuorumArguments;
use self::restart::{MaintenanceArguments, RestartArguments};
use self::rotate_keys::RotateArguments;
use self::status::{StatusArguments, status};
use self::unregister::{check_drained, unregister};
use self::verify::VerifyArguments;
use crate::support::admin::Admin;
use crate::support::arguments::ClusterArguments;
use crate::support::failure::Failure;
use crate::support::output::OutputArguments;

/// Arguments of `corelane cluster`.
#[derive(Args, Debug)]
pub struct Cluster {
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
    /// Compare the replicas of topics record by record, and print the remedy for a corrupt one. Changes nothing.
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
    /// Wait until a node is safe to stop, and move its leaderships away.
    Maintenance(MaintenanceArguments),
    /// Do a rolling restart or upgrade: one node at a time, each with its installed program and its present settings.
    ///
    /// A node goes only when the quorum and its partitions can spare it. For nodes of Kafka, the
    /// command tells you when to restart each.
    Restart(RestartArguments),
    /// Spread traffic, topics, bytes and leaders evenly over all brokers and their disks. Prints the plan first.
    Balance {
        /// Leave the replicas and the leaders of these topics alone. Their bytes and traffic still count.
        #[arg(long, value_name = "TOPIC", value_delimiter = ',', conflicts_with = "cancel")]
        exclude_topic: Vec<String>,
        #[command(flatten)]
        common: Common,
        #[command(flatten)]
        arguments: BalanceArguments,
    },
    /// Decommission a live or dead node: move its replicas, pass its vote on, stop it and unregister it.
    ///
    /// In a cluster from --cluster, the other nodes then rotate their keys and join.key.
    Remove {
        /// The id of the node.
        #[arg(value_parser = clap::value_parser!(i32).range(0..))]
        node: i32,
        #[command(flatten)]
        common: Common,
        #[command(flatten)]
        arguments: BalanceArguments,
    },
    /// Replace the keys that --cluster and --join made, and join.key. Clients keep running.
    ///
    /// Afterwards no copy of an old key opens the cluster. The rotation waits while a member is away.
    RotateKeys {
        #[command(flatten)]
        cluster: ClusterArguments,
        #[command(flatten)]
        arguments: RotateArguments,
    },
    /// Return all partitions to their preferred leaders.
    Elect {
        #[command(flatten)]
        common: Common,
        #[command(flatten)]
        arguments: ElectArguments,
    },
    /// Reassign partitions: off a broker or a failed disk, onto new brokers or to another disk. Prints the plan first.
    Move {
        #[command(flatten)]
        common: Common,
        #[command(flatten)]
        arguments: MoveArguments,
    },
    /// Print the partition reassignments that are running, and their progress.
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
    pub fn run(&self) -> Result<ExitCode, Failure> {
        match &self.action {
            Action::Local(local) => local.run(),
            Action::Describe(common) => common.run(describe),
            Action::Status { common, arguments } => {
                return status(&common.cluster, arguments, common.output.json);
            }
            Action::Verify { common, arguments } => {
                return arguments.run(&mut common.cluster.admin()?, common.output.json);
            }
            Action::Grow(arguments) => arguments.run(),
            Action::Maintenance(arguments) => arguments.run(),
            Action::Restart(arguments) => arguments.run(),
            Action::Balance { exclude_topic, common, arguments } => {
                common.run(|admin, json| arguments.run(admin, None, exclude_topic, json))
            }
            Action::Remove { node, common, arguments } => {
                common.run(|admin, json| arguments.run(admin, Some(NodeId(*node)), &[], json))
            }
            Action::RotateKeys { cluster, arguments } => arguments.run(&mut cluster.admin()?),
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
