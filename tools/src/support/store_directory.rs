//! Keeps the directory of tiered storage out of the data directories.

use std::path::{Path, PathBuf};

use corelane_core::config::{BrokerConfig, RemoteConfig};

use super::failure::Failure;

/// Refuses a store that would be lost with a data directory, and whose folders would pass for partitions.
pub(super) fn check(config: &BrokerConfig) -> Result<(), Failure> {
    let Some(store) = config.remote.as_ref().and_then(RemoteConfig::directory) else { return Ok(()) };
    let place = resolved(store);
    let mut directories = config.log_dirs.iter().map(String::as_str).chain([config.metadata_log_dir()]);
    let Some(around) = directories.find(|directory| place.starts_with(resolved(Path::new(directory)))) else {
        return Ok(());
    };
    Err(Failure::new(format!("rsm.config.storage.root: {} lies in the data directory {around}", store.display()))
        .remedy("Name a directory outside of log.dirs and metadata.log.dir, best on another disk."))
}

/// The full path, without links in the part that exists.
fn resolved(path: &Path) -> PathBuf {
    let full = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    let through = |ancestor: &Path| Some(ancestor.canonicalize().ok()?.join(full.strip_prefix(ancestor).ok()?));
    full.ancestors().find_map(through).unwrap_or_else(|| full.clone())
}
