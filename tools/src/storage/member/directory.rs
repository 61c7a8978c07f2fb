//! The files of a member in its first data directory.
//!
//! The first start writes them in this order. The settings come last, so the same command completes an interrupted one.
//!
//! | file | contents |
//! | --- | --- |
//! | `.corelane_join` | the stage of the first join; it is removed when that has ended |
//! | `meta.properties` and the other files of `corelane format` | the ids |
//! | `join.key` | the join file |
//! | `node.p12`, `ca.p12` | the key store and the trust store |
//! | `cluster.properties` | the settings |
//!
//! `.corelane_address` follows if the node has chosen its own address. A key rotation adds `join.key.next`.

use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{MetadataExt, fchown};
use std::path::{Path, PathBuf};

use corelane_core::config::{BrokerConfig, Setting};
use corelane_core::log::MetaProperties;
use corelane_core::metadata::METADATA_TOPIC_NAME;
use rustix::fs::{FlockOperation, fcntl_lock};

use super::settings;
use crate::storage::{FIRST_DISK_LOST, all, identity, usable};
use crate::support::broker_settings::read_file;
use crate::support::durable_file::write_secret;
use crate::support::failure::Failure;
use crate::support::metadata_directory;

pub const SETTINGS: &str = "cluster.properties";
pub const JOIN_FILE: &str = "join.key";
const STAGE: &str = ".corelane_join";
/// The broker's own files: its lock, and the record of its last run.
const LOCK: &str = ".lock";
const RUN: &str = ".corelane_run";

/// The next step of a node's first join.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// Another newcomer may still win this node's id.
    Register,
    /// The id is final. The node becomes a voter if the quorum needs one.
    Vote,
}

impl Stage {
    fn name(self) -> &'static str {
        match self {
            Self::Register => "register",
            Self::Vote => "vote",
        }
    }
}

#[derive(Clone)]
pub struct Directory {
    pub path: PathBuf,
}

impl Directory {
    /// The first data directory that the settings name. `None` if that setting is invalid.
    pub fn of(user: &[Setting]) -> Option<Self> {
        let named = user.iter().filter(|setting| matches!(setting.name.as_str(), "log.dirs" | "log.dir"));
        let (config, _) = BrokerConfig::from_settings(&named.cloned().collect::<Vec<_>>()).ok()?;
        Some(Self { path: config.log_dir.into() })
    }

    fn failed(&self, error: io::Error) -> Failure {
        Failure::from(error).during(&self.path.display().to_string())
    }

    /// Creates the directory, and keeps brokers out of it until the result is dropped.
    pub fn lock(&self) -> Result<File, Failure> {
        fs::create_dir_all(&self.path).map_err(|error| self.failed(error))?;
        if let (Ok(folder), Ok(new)) = (fs::metadata(&self.path), File::create_new(self.path.join(LOCK))) {
            // A lock file of root would keep the service's user out. Other users cannot give a file away.
            let _ = fchown(&new, Some(folder.uid()), Some(folder.gid()));
        }
        let file = OpenOptions::new().write(true).create(true).truncate(false).open(self.path.join(LOCK));
        let file = file.map_err(|error| self.failed(error))?;
        fcntl_lock(&file, FlockOperation::NonBlockingLockExclusive).map_err(|_| {
            Failure::new(format!("the data directory {} is in use by another broker", self.path.display()))
                .remedy("Stop that one, or name another directory in log.dirs.")
        })?;
        Ok(file)
    }

    pub fn settings(&self) -> Result<Option<Vec<Setting>>, Failure> {
        let path = self.path.join(SETTINGS);
        path.exists().then(|| read_file(&path)).transpose()
    }

    pub fn store_settings(&self, stored: &[Setting]) -> Result<(), Failure> {
        self.write(SETTINGS, settings::to_text(stored))
    }

    pub fn write(&self, name: &str, content: impl AsRef<[u8]>) -> Result<(), Failure> {
        write_secret(&self.path.join(name), content)
    }

    /// `None` unless the node's first join is in progress.
    pub fn stage(&self) -> Result<Option<Stage>, Failure> {
        match fs::read_to_string(self.path.join(STAGE)) {
            Ok(text) if text.trim() == Stage::Register.name() => Ok(Some(Stage::Register)),
            Ok(_) => Ok(Some(Stage::Vote)),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(self.failed(error)),
        }
    }

    pub fn set_stage(&self, stage: Option<Stage>) -> Result<(), Failure> {
        if let Some(stage) = stage {
            return self.write(STAGE, stage.name());
        }
        let removed = fs::remove_file(self.path.join(STAGE));
        removed.and_then(|()| File::open(&self.path)?.sync_all()).map_err(|error| self.failed(error))
    }

    /// Only a single node can move the records of the first data format, and stored settings would end that state.
    pub fn check_format(&self) -> Result<(), Failure> {
        let run = fs::read_to_string(self.path.join(RUN)).unwrap_or_default();
        if run.is_empty() || run.lines().any(|line| line == "coordinators=kafka") {
            return Ok(());
        }
        Err(Failure::new(format!("{} has the first data format", self.path.display()))
            .remedy("Start this version once without --cluster, stop it when it is ready, and repeat this command."))
    }
}

/// Whether a broker has run in any data directory. If so, one without `meta.properties` may be an unmounted disk.
pub fn has_run(config: &BrokerConfig) -> bool {
    all(config).iter().any(|path| path.join(RUN).exists() || path.join("recovery-point-offset-checkpoint").exists())
}

pub fn metadata_folder(config: &BrokerConfig) -> PathBuf {
    Path::new(config.metadata_log_dir()).join(format!("{METADATA_TOPIC_NAME}-0"))
}

pub fn has_metadata_log(config: &BrokerConfig) -> bool {
    metadata_directory::has_log(config.metadata_log_dir())
}

/// Refuses a node whose settings or metadata log are not where they were. It would begin its cluster again.
pub fn check_order(config: &BrokerConfig) -> Result<(), Failure> {
    let what = if let Some(first) = all(config).iter().find(|path| path.join(SETTINGS).exists()) {
        format!("{} has the settings of this node, and is no longer its first data directory", first.display())
    } else if has_run(config) && !has_metadata_log(config) {
        format!("this node has run before, and {} has no metadata log", config.metadata_log_dir())
    } else {
        return Ok(());
    };
    let check = "Check that all disks are mounted, and put new directories last in log.dirs.";
    Err(Failure::new(what).remedy(format!("{check} {FIRST_DISK_LOST}")))
}

/// The identity of the node, if one of its data directories has it.
pub fn find_identity(config: &BrokerConfig) -> Result<Option<MetaProperties>, Failure> {
    usable(config).iter().find_map(|directory| identity(directory).transpose()).transpose()
}

/// Refuses to format a directory with other files than `expected` and those that an interrupted start leaves.
pub fn check_empty(directory: &Path, expected: &[&Path]) -> Result<(), Failure> {
    let Ok(entries) = fs::read_dir(directory) else { return Ok(()) };
    let expected: Vec<PathBuf> = expected.iter().filter_map(|path| path.canonicalize().ok()).collect();
    for entry in entries {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        let is_left = [LOCK, STAGE, "lost+found", "bootstrap.checkpoint"].contains(&&*name) || name.ends_with(".tmp");
        if !is_left && !entry.path().canonicalize().is_ok_and(|path| expected.contains(&path)) {
            let what = format!("{} has no meta.properties and is not empty (it holds {name})", directory.display());
            return Err(Failure::new(what).remedy("Name an empty directory for log.dirs."));
        }
    }
    Ok(())
}

/// Writes the id of the settings to the data directories of a node that has never served.
pub fn renumber(config: &BrokerConfig) -> Result<(), Failure> {
    for directory in all(config) {
        if let Some(meta) = identity(&directory)?.filter(|meta| meta.node_id != config.node_id) {
            let meta = MetaProperties { node_id: config.node_id, ..meta };
            write_secret(&directory.join("meta.properties"), meta.to_text())?;
        }
    }
    Ok(())
}
