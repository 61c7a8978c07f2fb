//! `corelane format`: writes the cluster id and node id to a broker's data directories before it joins its cluster.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{ErrorKind, Read, Write};
use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use corelane_core::base::{LeaderEpoch, Offset, Uuid};
use corelane_core::config::BrokerConfig;
use corelane_core::log::MetaProperties;
use corelane_core::log::names::metadata_snapshot_name;
use corelane_core::metadata::{
    METADATA_TOPIC_NAME, MetadataRecord, NodeIdentity, VoterEndpoint, bootstrap_checkpoint, scram_record,
    voters_snapshot,
};
use corelane_core::security::sasl::NewUser;
use corelane_perf::report::wall_clock;

use crate::support::broker_settings::BrokerSettings;
use crate::support::failure::Failure;
use crate::support::output::{line, note};

const META_PROPERTIES: &str = "meta.properties";
const BOOTSTRAP: &str = "bootstrap.checkpoint";

/// Arguments of `corelane format`.
#[derive(Args, Debug)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub(crate) struct Format {
    #[command(subcommand)]
    other: Option<Other>,
    #[command(flatten)]
    settings: BrokerSettings,
    /// Id of the cluster, the same for all its nodes.
    #[arg(long, short = 't', value_name = "ID", allow_hyphen_values = true, required = true)]
    cluster_id: Option<String>,
    /// Skip directories that are already formatted.
    #[arg(long, short = 'g')]
    ignore_formatted: bool,
    /// A SCRAM user that exists from the first start: SCRAM-SHA-256=[name=alice,password=secret].
    #[arg(long, short = 'S', value_name = "CREDENTIAL")]
    add_scram: Vec<String>,
    /// Has no effect, since a broker hosts no controllers. Accepted for scripts that call Kafka's tool.
    #[arg(long, short = 'N')]
    no_initial_controllers: bool,
}

#[derive(Debug, Subcommand)]
enum Other {
    /// Print a new id for a cluster.
    RandomUuid,
}

impl Format {
    pub(crate) fn run(&self) -> Result<(), Failure> {
        if let Some(Other::RandomUuid) = &self.other {
            return line(random_id()?);
        }
        let cluster_id = self.cluster_id.as_deref().unwrap_or_default();
        check_cluster_id(cluster_id, "corelane format")?;
        // `corelane start` prints the notices.
        let (config, _) = self.settings.read()?;
        let mut directories = Directories::scan(&config, cluster_id)?;
        directories.add_users(&self.add_scram)?;
        if config.cluster.is_none() && config.log_dirs.len() == 1 && self.add_scram.is_empty() {
            note(
                "corelane: a single node needs no formatted directory; its first start makes one, with a new cluster id",
            );
        }
        directories.check_formatted(self.ignore_formatted)?;
        for directory in &directories.formatted {
            line(format!("{} has its identity already", directory.display()))?;
        }
        for directory in &directories.empty {
            directories.format(directory)?;
            line(format!("{}: node {} of cluster {cluster_id}", directory.display(), config.node_id))?;
        }
        Ok(())
    }
}

/// The data directories of a node that is to be formatted.
pub(crate) struct Directories<'a> {
    config: &'a BrokerConfig,
    cluster_id: &'a str,
    /// Directories that are already formatted for this node and cluster.
    pub(crate) formatted: Vec<PathBuf>,
    /// The others, which may not exist yet.
    pub(crate) empty: Vec<PathBuf>,
    /// The records that create the initial users.
    users: Vec<MetadataRecord>,
}

impl<'a> Directories<'a> {
    /// Finds the directories that are already formatted. The error texts are those of Kafka's tool.
    pub(crate) fn scan(config: &'a BrokerConfig, cluster_id: &'a str) -> Result<Self, Failure> {
        let (formatted, empty, users) = (Vec::new(), Vec::new(), Vec::new());
        let mut directories = Self { config, cluster_id, formatted, empty, users };
        for directory in all(config) {
            match identity(&directory)? {
                None => directories.empty.push(directory),
                Some(found) => {
                    directories.check(&directory, &found)?;
                    directories.formatted.push(directory);
                }
            }
        }
        Ok(directories)
    }

    /// Adds the SCRAM users that the cluster starts with.
    pub(crate) fn add_users(&mut self, arguments: &[String]) -> Result<(), Failure> {
        let mut known = BTreeSet::new();
        for argument in arguments {
            let failed = |why: &dyn std::fmt::Display| Failure::new(format!("--add-scram: {why}"));
            let user = NewUser::parse(argument, random_bits()?).map_err(|why| failed(&why))?;
            if !known.insert((user.name.clone(), user.hash)) {
                return Err(failed(&format!("{user:?} is given twice")));
            }
            self.users.push(scram_record(&user.name, user.hash.number(), &user.credential));
        }
        if !arguments.is_empty() && self.config.cluster.is_some() {
            note("--add-scram has no effect on a broker of a cluster: give it when the controllers are formatted");
        }
        Ok(())
    }

    fn check(&self, directory: &Path, found: &MetaProperties) -> Result<(), Failure> {
        let path = directory.join(META_PROPERTIES);
        let (node_id, path) = (self.config.node_id, path.display());
        if found.cluster_id != self.cluster_id {
            return Err(Failure::new(format!(
                "Invalid cluster.id in: {path}. Expected {}, but read {}",
                self.cluster_id, found.cluster_id
            )));
        }
        if found.node_id != node_id {
            return Err(Failure::new(format!(
                "Stored node id {} doesn't match previous node id {node_id} in {path}. If you moved your data, make sure \
                 your configured node id matches. If you intend to create a new node, you should remove all data in your \
                 data directories.",
                found.node_id
            )));
        }
        Ok(())
    }

    /// Fails if a directory is already formatted, unless `ignores` is set.
    pub(crate) fn check_formatted(&self, ignores: bool) -> Result<(), Failure> {
        match self.formatted.first() {
            Some(directory) if !ignores => Err(Failure::new(format!(
                "Log directory {} is already formatted. Use --ignore-formatted to ignore this directory and format the \
                 others.",
                directory.display()
            ))),
            _ => Ok(()),
        }
    }

    /// Writes the files that Kafka's tool writes. `meta.properties` marks the directory as formatted, so it comes last.
    pub(crate) fn format(&self, directory: &Path) -> Result<(), Failure> {
        let node_id = self.config.node_id;
        let directory_id = random_id()?;
        let now = wall_clock();
        let encoded = |error| Failure::new(format!("{error}"));
        let write = |directory: &Path, name: &str, content: &[u8]| {
            let written = write_durably(directory, name, content);
            written.map_err(|error| Failure::from(error).during(&directory.display().to_string()))
        };
        if self.config.cluster.is_none() && directory == Path::new(self.config.metadata_log_dir()) {
            // Without a voters record, Kafka never elects a controller. It replaces this address with its own when it
            // starts, and a single Corelane node does not use it.
            let controller =
                VoterEndpoint { listener: "CONTROLLER".to_owned(), host: "localhost".to_owned(), port: 9093 };
            let voter = NodeIdentity { id: node_id, directory_id, controller }.voter();
            let metadata = directory.join(format!("{METADATA_TOPIC_NAME}-0"));
            let snapshot = metadata_snapshot_name(Offset(0), LeaderEpoch(0));
            write(&metadata, &snapshot, &voters_snapshot(&[voter], now).map_err(encoded)?)?;
        }
        write(directory, BOOTSTRAP, &bootstrap_checkpoint(&self.users, now).map_err(encoded)?)?;
        let cluster_id = self.cluster_id.to_owned();
        let meta = MetaProperties { cluster_id, node_id, directory_id: Some(directory_id) };
        write(directory, META_PROPERTIES, meta.to_text().as_bytes())
    }
}

/// Rejects an invalid cluster id. The remedy names `tool` as the command that generates one.
pub(crate) fn check_cluster_id(id: &str, tool: &str) -> Result<(), Failure> {
    if !id.is_empty() && !id.contains(char::is_whitespace) {
        return Ok(());
    }
    Err(Failure::new(format!("--cluster-id: `{id}` is no id")).remedy(format!("{tool} random-uuid prints one.")))
}

/// The data directories of a node, sorted by name as in Kafka's tool.
pub(crate) fn all(config: &BrokerConfig) -> Vec<PathBuf> {
    let metadata = PathBuf::from(config.metadata_log_dir());
    let mut directories: Vec<PathBuf> = config.log_dirs.iter().map(PathBuf::from).chain([metadata]).collect();
    directories.sort();
    directories.dedup();
    directories
}

/// Reads a directory's `meta.properties`. Returns `None` if the directory is not formatted.
pub(crate) fn identity(directory: &Path) -> Result<Option<MetaProperties>, Failure> {
    let path = directory.join(META_PROPERTIES);
    let text = match fs::read_to_string(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        other => other.map_err(|error| Failure::from(error).during(&path.display().to_string()))?,
    };
    let meta = MetaProperties::parse(&text).map_err(|error| Failure::new(format!("{}: {error}", path.display())))?;
    Ok(Some(meta))
}

/// A new id for a cluster or a directory.
pub(crate) fn random_id() -> Result<Uuid, Failure> {
    Ok(Uuid::from_random(random_bits()?))
}

pub(crate) fn random_bits() -> Result<u128, Failure> {
    let mut bytes = [0; 16];
    File::open("/dev/urandom")?.read_exact(&mut bytes)?;
    Ok(u128::from_be_bytes(bytes))
}

/// Writes a file atomically, so that it also survives a loss of power.
fn write_durably(directory: &Path, name: &str, content: &[u8]) -> std::io::Result<()> {
    fs::create_dir_all(directory)?;
    let draft = directory.join(format!("{name}.tmp"));
    let mut file = File::create(&draft)?;
    file.write_all(content)?;
    file.sync_all()?;
    fs::rename(&draft, directory.join(name))?;
    directory.ancestors().filter_map(|parent| File::open(parent).ok()).try_for_each(|parent| parent.sync_all())
}
