//! Finds a node's metadata log. A second log would know no topics, and the node would rename its partitions
//! to `-stray`.
//!
//! Up to format version 4, a single node has its log in the first of `log.dirs`, whatever `metadata.log.dir` says. It
//! stays there, because the id of that directory is part of the voter's identity.

use std::fs;
use std::path::Path;

use corelane_core::config::{BrokerConfig, Notice, Setting};
use corelane_core::log::names::{DirectoryStage, PartitionDirectory};
use corelane_core::metadata::METADATA_TOPIC_NAME;

use super::failure::Failure;

pub const NAME: &str = "metadata.log.dir";

/// How much of a metadata log a directory has.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Content {
    Nothing,
    /// `format` writes one.
    Snapshot,
    Log,
}

/// Tells `config` where the log is. Refuses settings with which the node would begin another, or might take
/// the wrong one.
pub(super) fn locate(config: &mut BrokerConfig, settings: &[Setting]) -> Result<Option<Notice>, Failure> {
    let named = config.metadata_log_dir().to_owned();
    let first = &config.log_dir;
    let is_separate = !is_same(&named, first);
    let is_in_old_place = is_in_old_place(&named, first);
    config.keeps_metadata_in_log_dir = is_in_old_place || !is_separate;
    if !has_log(config.metadata_log_dir()) {
        check_new(config)?;
    } else if config.controller.is_some() && is_separate && has_log(&named) && has_log(first) {
        return Err(Failure::new(format!("{named} and {first} both have a metadata log")).remedy(format!(
            "Move the outdated {METADATA_TOPIC_NAME}-0 out of its directory. The one in {first} is from this node's \
             time as a single node, and the one in {named} from its time in a cluster."
        )));
    }
    let setting = settings.iter().rfind(|setting| setting.name == NAME).filter(|_| is_in_old_place);
    Ok(setting.map(|setting| {
        Notice::new(
            setting.location.clone(),
            format!("{NAME} has no effect: this node's metadata log is in {first}, and stays there"),
        )
    }))
}

/// Whether the log is in the `first` data directory, and not in the `named` one.
pub(crate) fn is_in_old_place(named: &str, first: &str) -> bool {
    content(first) > content(named)
}

pub(crate) fn has_log(directory: &str) -> bool {
    content(directory) == Content::Log
}

/// Checks that the node may begin a log.
fn check_new(config: &BrokerConfig) -> Result<(), Failure> {
    let place = config.metadata_log_dir();
    if let Some(other) = config.log_dirs.iter().find(|directory| has_log(directory)) {
        let what = format!(
            "{place} has no metadata log: the node keeps it in {other}, which is no longer its first data directory"
        );
        return Err(Failure::new(what).remedy("Keep it first in log.dirs, and put new directories last."));
    }
    // The broker checks the directory of the log itself. Other controllers can supply the metadata.
    if config.controller.as_ref().is_none_or(|controller| controller.names_others) || config.keeps_metadata_in_log_dir {
        return Ok(());
    }
    match config.log_dirs.iter().find(|directory| has_topics(directory)) {
        Some(other) => Err(Failure::new(format!("{other} has topics, and {place} has no metadata log"))
            .remedy(format!("Check {NAME}, and that its disk is mounted and readable."))),
        None => Ok(()),
    }
}

/// A controller refuses this when it opens its directory, which the check before a restart does not do.
pub fn check_present(config: &BrokerConfig) -> Result<(), Failure> {
    let place = config.metadata_log_dir();
    if config.controller.is_some() && content(place) == Content::Nothing && has_topics(place) {
        return Err(Failure::new(format!("{place} has topics, and no metadata log")).remedy(format!("Check {NAME}.")));
    }
    Ok(())
}

/// Whether a broker that has run before would begin a new copy of the metadata log.
pub fn is_moved(config: &BrokerConfig) -> bool {
    !has_log(config.metadata_log_dir()) && config.log_dirs.iter().any(|directory| has_topics(directory))
}

fn has_topics(directory: &str) -> bool {
    let is_partition = |name: String| {
        PartitionDirectory::parse(&name)
            .is_some_and(|it| it.stage == DirectoryStage::Live && it.topic != METADATA_TOPIC_NAME)
    };
    names(Path::new(directory)).into_iter().any(is_partition)
}

fn content(directory: &str) -> Content {
    let of_file = |name: &String| match name.rsplit_once('.') {
        Some((_, "log")) => Content::Log,
        Some((_, "checkpoint")) => Content::Snapshot,
        _ => Content::Nothing,
    };
    let folder = Path::new(directory).join(format!("{METADATA_TOPIC_NAME}-0"));
    names(&folder).iter().map(of_file).max().unwrap_or(Content::Nothing)
}

/// The broker reports a directory that cannot be read.
fn names(directory: &Path) -> Vec<String> {
    let Ok(entries) = fs::read_dir(directory) else { return Vec::new() };
    entries.flatten().map(|entry| entry.file_name().to_string_lossy().into_owned()).collect()
}

fn is_same(one: &str, other: &str) -> bool {
    let full = |path: &str| fs::canonicalize(path).or_else(|_| std::path::absolute(path)).ok();
    full(one) == full(other)
}
