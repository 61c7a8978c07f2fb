//! kafka-features.sh, and the two lookups that it shares with kafka-storage.sh.

use std::collections::BTreeMap;

use clap::{Args, Parser, Subcommand};
use corelane_client::Destination;
use corelane_core::base::NodeId;
use corelane_core::metadata::{
    ELR_VERSION, GROUP_VERSION, KRAFT_VERSION, METADATA_VERSION, METADATA_VERSION_LEVEL, SHARE_VERSION,
    STREAMS_VERSION, TRANSACTION_VERSION,
};

use super::BootstrapOrControllers;
use crate::commands::cluster::features::{SAFE_DOWNGRADE, UNSAFE_DOWNGRADE, UPGRADE, features_of, update_features};
use crate::storage::levels::{check_known, parse, version_name, version_of_release};
use crate::support::admin::Admin;
use crate::support::failure::Failure;
use crate::support::output::line;

/// The features that Kafka's releases turn on: each level with the first `metadata.version` that has it.
const OF_RELEASES: [(&str, &[(i16, i16)]); 6] = [
    (KRAFT_VERSION, &[(1, 21)]),
    (TRANSACTION_VERSION, &[(2, 24)]),
    (GROUP_VERSION, &[(1, 22)]),
    (ELR_VERSION, &[(1, 26)]),
    (SHARE_VERSION, &[(1, 28), (2, 31)]),
    (STREAMS_VERSION, &[(1, 29)]),
];
/// The `metadata.version` that eligible leader replicas need. No other feature has a dependency.
const ELR_METADATA_VERSION: i16 = 23;

type Levels<'a> = Vec<(&'a str, i16)>;

/// Print or change the features of a cluster.
#[derive(Debug, Parser)]
#[command(max_term_width = 100, subcommand_negates_reqs = true)]
pub(super) struct Features {
    #[command(flatten)]
    bootstrap: BootstrapOrControllers,
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Print features and their levels.
    Describe {
        /// Ask this node.
        #[arg(long, value_name = "ID")]
        node_id: Option<i32>,
    },
    /// Raise the levels of features.
    Upgrade(Wanted),
    /// Lower the levels of features.
    Downgrade {
        #[command(flatten)]
        wanted: Wanted,
        /// Allow a loss of metadata.
        #[arg(long)]
        r#unsafe: bool,
    },
    /// Turn features off.
    Disable {
        /// A feature; may be given several times.
        #[arg(long, value_name = "FEATURE")]
        feature: Vec<String>,
        /// Allow a loss of metadata.
        #[arg(long)]
        r#unsafe: bool,
        /// Validate the change and change nothing.
        #[arg(long)]
        dry_run: bool,
    },
    #[command(flatten)]
    Lookup(Lookup),
}

#[derive(Args, Debug)]
struct Wanted {
    /// A feature and its new level, such as kraft.version=1.
    #[arg(long, value_name = "FEATURE=LEVEL")]
    feature: Vec<String>,
    /// The metadata.version of this Kafka release, such as 4.3.
    #[arg(long, value_name = "VERSION")]
    metadata: Option<String>,
    /// The levels of all features in this Kafka release.
    #[arg(long, value_name = "VERSION", conflicts_with_all = ["feature", "metadata"])]
    release_version: Option<String>,
    /// Validate the change and change nothing.
    #[arg(long)]
    dry_run: bool,
}

#[derive(Debug, Subcommand)]
pub(super) enum Lookup {
    /// Print the levels of the features in a Kafka release.
    VersionMapping {
        /// The release; 4.3 by default.
        #[arg(long, short = 'r', value_name = "VERSION")]
        release_version: Option<String>,
    },
    /// Print the levels that a feature needs of others.
    FeatureDependencies {
        /// A feature and its level; may be given several times.
        #[arg(long, short = 'f', value_name = "FEATURE=LEVEL", required = true)]
        feature: Vec<String>,
    },
}

impl Features {
    pub(super) fn run(&self) -> Result<(), Failure> {
        let downgrade = |is_lossy: bool| if is_lossy { UNSAFE_DOWNGRADE } else { SAFE_DOWNGRADE };
        match &self.action {
            Action::Lookup(lookup) => lookup.run(),
            Action::Describe { node_id: None } => features_of(&mut self.admin()?, Destination::Any, false),
            Action::Describe { node_id: Some(id) } => {
                let admin = &mut self.admin()?;
                if !admin.brokers()?.contains(&NodeId(*id)) {
                    return Err(Failure::new(format!("--node-id: there is no running node {id}")));
                }
                features_of(admin, Destination::Node(NodeId(*id)), false)
            }
            Action::Upgrade(wanted) => {
                let (mut levels, admin) = (wanted.levels()?, &mut self.admin()?);
                if wanted.release_version.is_some() {
                    levels.retain(|&(_, level)| level > 0);
                }
                update(admin, "upgrade", levels, UPGRADE, wanted.dry_run)
            }
            Action::Downgrade { wanted, r#unsafe } => {
                update(&mut self.admin()?, "downgrade", wanted.levels()?, downgrade(*r#unsafe), wanted.dry_run)
            }
            Action::Disable { feature, r#unsafe, dry_run } => {
                let levels = feature.iter().map(|name| (name.as_str(), 0)).collect();
                update(&mut self.admin()?, "disable", levels, downgrade(*r#unsafe), *dry_run)
            }
        }
    }

    fn admin(&self) -> Result<Admin, Failure> {
        if self.bootstrap.bootstrap_server.is_empty() && !self.bootstrap.names_controllers() {
            return Err(Failure::of_usage("give --bootstrap-server or --bootstrap-controller before the command"));
        }
        self.bootstrap.admin()
    }
}

impl Wanted {
    fn levels(&self) -> Result<Levels<'_>, Failure> {
        if let Some(release) = &self.release_version {
            let version = version_of_release(release)?;
            return Ok(levels_with(version).chain([(METADATA_VERSION, version)]).collect());
        }
        let metadata = self.metadata.iter().map(|release| Ok((METADATA_VERSION, version_of_release(release)?)));
        self.feature.iter().map(|text| parse(text)).chain(metadata).collect()
    }
}

fn levels_with<'a>(metadata_version: i16) -> impl Iterator<Item = (&'a str, i16)> {
    OF_RELEASES.into_iter().map(move |(name, levels)| {
        (name, levels.iter().rfind(|(_, since)| metadata_version >= *since).map_or(0, |(level, _)| *level))
    })
}

fn update(admin: &mut Admin, verb: &str, wanted: Levels<'_>, upgrade_type: i8, dry_run: bool) -> Result<(), Failure> {
    let mut sorted = BTreeMap::new();
    for (name, level) in wanted {
        if sorted.insert(name, level).is_some() {
            return Err(Failure::new(format!("Feature {name} was specified more than once.")));
        }
    }
    if sorted.is_empty() {
        return Err(Failure::new(format!("You must specify at least one feature to {verb}")));
    }
    let levels: Levels<'_> = sorted.into_iter().collect();
    let to = |level: &i16| if verb == "disable" { String::new() } else { format!(" to {level}") };
    let (was, could_not) = if dry_run { ("can be", "Can not") } else { ("was", "Could not") };
    match update_features(admin, &levels, upgrade_type, dry_run) {
        Ok(()) => levels.iter().try_for_each(|(name, level)| line(format!("{name} {was} {verb}d{}.", to(level)))),
        Err(Failure::Because { broker: Some((_, why)), .. }) => {
            for (name, level) in &levels {
                // A closed output must not hide the failure.
                let _ = line(format!("{could_not} {verb} {name}{}. {why}", to(level)));
            }
            Err(Failure::new(format!("{0} out of {0} operation(s) failed.", levels.len())))
        }
        Err(failure) => Err(failure),
    }
}

impl Lookup {
    pub(super) fn run(&self) -> Result<(), Failure> {
        match self {
            Self::VersionMapping { release_version } => {
                let release = release_version.as_deref().or(version_name(METADATA_VERSION_LEVEL)).unwrap_or_default();
                let version = version_of_release(release)?;
                line(format!("{METADATA_VERSION}={version} ({release})"))?;
                levels_with(version).try_for_each(|(name, level)| line(format!("{name}={level}")))
            }
            Self::FeatureDependencies { feature } => feature.iter().try_for_each(|text| print_dependencies(text)),
        }
    }
}

fn print_dependencies(text: &str) -> Result<(), Failure> {
    let version = |level| match version_name(level) {
        Some(name) => Ok(format!("{METADATA_VERSION}={level} ({name})")),
        None => Err(Failure::new(format!("Unknown {METADATA_VERSION} {level}"))),
    };
    match parse(text)? {
        (METADATA_VERSION, level) => line(format!("{} has no dependencies.", version(level)?)),
        (ELR_VERSION, 1) => line(format!("{ELR_VERSION}=1 requires:\n    {}", version(ELR_METADATA_VERSION)?)),
        (name, level) => check_known(name, level).and_then(|()| line(format!("{name}={level} has no dependencies."))),
    }
}
