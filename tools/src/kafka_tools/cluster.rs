//! kafka-cluster.sh, kafka-broker-api-versions.sh, kafka-features.sh, kafka-metadata-quorum.sh and kafka-log-dirs.sh.

use clap::{Parser, Subcommand};

use super::{Bootstrap, BootstrapOrControllers};
use crate::commands::cluster;
use crate::support::failure::Failure;

/// Describe a cluster, or unregister a broker.
#[derive(Debug, Parser)]
#[command(max_term_width = 100)]
pub(super) struct ClusterTool {
    #[command(subcommand)]
    action: ClusterAction,
}

#[derive(Debug, Subcommand)]
enum ClusterAction {
    /// Print the cluster's id.
    ClusterId(BootstrapOrControllers),
    /// Print the brokers, or the controllers.
    ListEndpoints(BootstrapOrControllers),
    /// Unregister a broker.
    Unregister {
        #[command(flatten)]
        bootstrap: BootstrapOrControllers,
        /// The broker.
        #[arg(long, short)]
        id: i32,
    },
}

impl ClusterTool {
    pub(super) fn run(&self) -> Result<(), Failure> {
        match &self.action {
            ClusterAction::Unregister { bootstrap, id } => cluster::unregister(&mut bootstrap.admin()?, *id, false),
            ClusterAction::ClusterId(bootstrap) => cluster::cluster_id(&mut bootstrap.admin()?),
            ClusterAction::ListEndpoints(bootstrap) => cluster::list_endpoints(&mut bootstrap.admin()?),
        }
    }
}

/// Print which versions of each API the brokers serve.
#[derive(Debug, Parser)]
#[command(max_term_width = 100)]
pub(super) struct BrokerApiVersions {
    #[command(flatten)]
    bootstrap: Bootstrap,
}

impl BrokerApiVersions {
    pub(super) fn run(&self) -> Result<(), Failure> {
        cluster::api_versions(&mut self.bootstrap.admin()?, false)
    }
}

/// Print the features of a cluster.
#[derive(Debug, Parser)]
#[command(max_term_width = 100)]
pub(super) struct Features {
    #[command(flatten)]
    bootstrap: BootstrapOrControllers,
    #[command(subcommand)]
    action: FeaturesAction,
}

#[derive(Debug, Subcommand)]
enum FeaturesAction {
    /// Print features and their levels.
    Describe,
}

impl Features {
    pub(super) fn run(&self) -> Result<(), Failure> {
        match self.action {
            FeaturesAction::Describe => cluster::features(&mut self.bootstrap.admin()?, false),
        }
    }
}

/// Describe the metadata quorum.
#[derive(Debug, Parser)]
#[command(max_term_width = 100)]
pub(super) struct MetadataQuorum {
    #[command(flatten)]
    bootstrap: BootstrapOrControllers,
    #[command(subcommand)]
    action: QuorumAction,
}

#[derive(Debug, Subcommand)]
enum QuorumAction {
    /// Print the quorum's status or its replication progress.
    Describe {
        /// Print the leader, voters and observers.
        #[arg(long, required_unless_present = "replication", conflicts_with = "replication")]
        status: bool,
        /// Print the progress of each replica.
        #[arg(long)]
        replication: bool,
        /// Print elapsed times instead of timestamps.
        #[arg(long, requires = "replication")]
        human_readable: bool,
    },
}

impl MetadataQuorum {
    pub(super) fn run(&self) -> Result<(), Failure> {
        let QuorumAction::Describe { replication, human_readable, .. } = &self.action;
        let admin = &mut self.bootstrap.admin()?;
        match replication {
            true => cluster::quorum_replication(admin, *human_readable, false),
            false => cluster::quorum_status(admin, false),
        }
    }
}

/// Print the size of partitions in the log directories.
#[derive(Debug, Parser)]
#[command(max_term_width = 100)]
pub(super) struct LogDirs {
    #[command(flatten)]
    bootstrap: Bootstrap,
    /// Describe the log directories.
    #[arg(long, required = true)]
    describe: bool,
    /// Only these topics.
    #[arg(long, value_name = "TOPIC", value_delimiter = ',')]
    topic_list: Vec<String>,
    /// Only these brokers.
    #[arg(long, value_name = "ID", value_delimiter = ',')]
    broker_list: Vec<i32>,
}

impl LogDirs {
    pub(super) fn run(&self) -> Result<(), Failure> {
        cluster::log_dirs(&mut self.bootstrap.admin()?, &self.topic_list, &self.broker_list, false)
    }
}
