//! kafka-storage.sh: prints the ids of data directories, and formats new ones before the first start.
//!
//! `corelane start` needs no formatted directory. Scripts and images format theirs anyway, to choose the cluster id.

use std::fs;
use std::path::{Path, PathBuf};

use clap::{Args, Parser, Subcommand};
use corelane_core::config::{BrokerConfig, Setting};
use corelane_core::log::MetaProperties;

use super::features::Lookup;
use crate::storage::{self, Directories, NewCluster, check_cluster_id, identity};
use crate::support::arguments::read_settings;
use crate::support::broker_settings::configure;
use crate::support::failure::Failure;
use crate::support::output::{line, note};
use crate::support::random::random_id;
use crate::support::{config_providers, data_directory, local_controller};

/// Inspect data directories, and format new ones.
#[derive(Debug, Parser)]
#[command(max_term_width = 100)]
pub(super) struct Storage {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Print a new id for a cluster.
    RandomUuid,
    /// Print the cluster id and node id of the data directories.
    Info {
        /// The broker's settings.
        #[arg(long, short = 'c', value_name = "FILE")]
        config: PathBuf,
    },
    /// Format new data directories.
    Format(Format),
    #[command(flatten)]
    Lookup(Lookup),
}

#[derive(Args, Debug)]
struct Format {
    /// The broker's settings.
    #[arg(long, short = 'c', value_name = "FILE")]
    config: PathBuf,
    /// Id of the cluster, as random-uuid prints one.
    #[arg(long, short = 't', value_name = "ID", allow_hyphen_values = true)]
    cluster_id: String,
    /// Succeed if a directory is already formatted.
    #[arg(long, short = 'g')]
    ignore_formatted: bool,
    #[command(flatten)]
    cluster: NewCluster,
}

impl Storage {
    pub(super) fn run(&self) -> Result<(), Failure> {
        match &self.action {
            Action::RandomUuid => line(random_id()?),
            Action::Info { config } => info(&read_config(config)?),
            Action::Format(format) => format.run(),
            Action::Lookup(lookup) => lookup.run(),
        }
    }
}

fn read_expanded(path: &Path) -> Result<Vec<Setting>, Failure> {
    let mut settings = read_settings(path)?;
    data_directory::add_to_file(&mut settings);
    config_providers::resolve(&mut settings);
    local_controller::expand(&mut settings)?;
    Ok(settings)
}

fn read_config(path: &Path) -> Result<BrokerConfig, Failure> {
    let settings = read_expanded(path)?;
    // `corelane start` prints the notices.
    let (config, _) = configure(&settings)?;
    Ok(config)
}

fn info(config: &BrokerConfig) -> Result<(), Failure> {
    let (mut found, mut problems, mut first): (Vec<String>, Vec<String>, Option<MetaProperties>) = Default::default();
    for directory in storage::all(config) {
        let name = directory.display().to_string();
        match fs::metadata(&directory) {
            Err(_) => problems.push(format!("{name} does not exist")),
            Ok(metadata) if !metadata.is_dir() => problems.push(format!("{name} is not a directory")),
            Ok(_) => {
                found.push(name.clone());
                match (identity(&directory)?, &first) {
                    (None, _) => problems.push(format!("{name} is not formatted.")),
                    (Some(meta), None) => first = Some(meta),
                    (Some(meta), Some(first)) if meta.cluster_id != first.cluster_id => {
                        problems.push("Mismatched cluster IDs between storage directories.".to_owned());
                    }
                    (Some(meta), Some(first)) if meta.node_id != first.node_id => {
                        problems.push("Mismatched node IDs between storage directories.".to_owned());
                    }
                    (Some(_), Some(_)) => {}
                }
            }
        }
    }
    let list = |one: &str, many: &str, lines: &[String]| match lines {
        [] => Ok(()),
        [only] => line(format!("{one}:\n  {only}\n")),
        all => line(format!("{many}:\n  {}\n", all.join("\n  "))),
    };
    list("Found log directory", "Found log directories", &found)?;
    if let Some(meta) = first {
        // The text has one field per line, sorted by name.
        let fields = meta.to_text().lines().collect::<Vec<_>>().join(", ");
        line(format!("Found metadata: {{{fields}}}\n"))?;
    }
    list("Found problem", "Found problems", &problems)?;
    if problems.is_empty() { Ok(()) } else { Err(Failure::new(problems.join("\n"))) }
}

impl Format {
    fn run(&self) -> Result<(), Failure> {
        check_cluster_id(&self.cluster_id, "kafka-storage.sh")?;
        let config = self.cluster.read(read_expanded(&self.config)?)?;
        let mut directories = Directories::scan(&config, &self.cluster_id)?;
        directories.choose_voters(&self.cluster)?;
        match directories.choose_levels(&self.cluster) {
            // Scripts that were written for a single Kafka node name the levels of its release.
            Err(why) if !config.takes_members() => {
                let why = why.to_string();
                note(format!(
                    "kafka-storage: --release-version and --feature have no effect: {}",
                    why.lines().next().unwrap_or_default()
                ));
            }
            chosen => chosen?,
        }
        directories.add_users(&self.cluster)?;
        directories.check_formatted(self.ignore_formatted)?;
        if directories.empty.is_empty() {
            return line("All of the log directories are already formatted.");
        }
        for directory in &directories.empty {
            let (kind, version) = (directories.kind_of(directory), directories.version_name());
            line(format!("Formatting {kind} {} with metadata.version {version}.", directory.display()))?;
            directories.format(directory)?;
        }
        Ok(())
    }
}
