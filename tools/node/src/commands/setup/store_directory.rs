//! Lets the service write to the directory of tiered storage.

use std::path::{Path, PathBuf};

use corelane_core::config::{BrokerConfig, RemoteConfig, last_value};
use corelane_tools::storage::all;
use corelane_tools::support::broker_settings::configure;
use corelane_tools::support::failure::Failure;
use corelane_tools::support::output::line;

use super::service::Service;
use super::settings_file::SettingsFile;

fn of(config: &BrokerConfig) -> Option<&Path> {
    config.remote.as_ref().and_then(RemoteConfig::directory)
}

/// All directories that the node writes to.
pub(super) fn with_data(config: &BrokerConfig) -> Vec<PathBuf> {
    let mut directories = all(config);
    directories.extend(of(config).map(Path::to_owned));
    directories
}

pub(super) fn is_asked_for(file: &SettingsFile) -> bool {
    last_value(&file.settings, "remote.log.storage.system.enable")
        .is_some_and(|it| it.trim().eq_ignore_ascii_case("true"))
}

/// For a node whose settings have gained a store. Returns whether they name a directory. That is never created, since
/// its disk may not be mounted.
pub(super) fn allow(member: Option<BrokerConfig>, file: &SettingsFile, service: Service) -> Result<bool, Failure> {
    let config = match member {
        Some(config) => config,
        None => configure(&file.settings)?.0,
    };
    let Some(directory) = of(&config) else { return Ok(false) };
    let name = directory.to_string_lossy();
    if !directory.is_dir() {
        return Err(Failure::new(format!("rsm.config.storage.root: there is no directory {name}"))
            .remedy("Mount or create it, and give it to the user of the service."));
    }
    if service == Service::Absent {
        line(format!("No systemd service runs this node, so only its user needs the right to write to {name}."))?;
        return Ok(true);
    }
    service.allow_writes(&with_data(&config))?;
    service.allow_writes_now(&name)?;
    line(format!("The service may write to {name}. Tiered storage begins when the node restarts."))?;
    Ok(true)
}
