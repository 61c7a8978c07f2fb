//! `corelane setup --add-disk`. It only reads the node's other directories, so the node may run.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use corelane_core::config::BrokerConfig;
use corelane_core::log::MetaProperties;
use corelane_tools::storage::member::directory::check_empty;
use corelane_tools::storage::member::member_config;
use corelane_tools::storage::{Directories, all, identity};
use corelane_tools::support::broker_settings::configure;
use corelane_tools::support::failure::Failure;
use corelane_tools::support::output::{line, note};

use super::owner::Owner;
use super::service::Service;
use super::settings_file::SettingsFile;
use super::{failed, store_directory};

pub(super) fn add(given: &Path, file: &SettingsFile, service: Service) -> Result<(), Failure> {
    let config = match member_config(&file.settings)? {
        Some(config) => config,
        None => configure(&file.settings)?.0,
    };
    let first = Path::new(config.metadata_log_dir());
    let own = identity(first)?.ok_or_else(|| {
        Failure::new(format!("{} is not formatted", first.display()))
            .remedy("Check that its disk is mounted. A new node first needs --cluster, --join or one start.")
    })?;
    let directories = Directories::scan(&config, &own.cluster_id)?;
    let name = resolve(given)?;
    let directory = Path::new(&name);
    if directories.formatted.iter().any(|listed| listed.canonicalize().is_ok_and(|listed| listed == directory)) {
        return line(format!("{name} is a directory of node {} already.", own.node_id));
    }
    check_place(directory, &config)?;
    let is_formatted = check_content(directory, &own)?;
    let last = |name: &str| file.settings.iter().rfind(|setting| setting.name == name);
    let with_placeholder = last("log.dirs").or(last("log.dir")).filter(|setting| setting.resolution.is_some());
    let listed = with_placeholder.map_or_else(|| config.log_dirs.join(","), |setting| setting.written().to_owned());
    let draft = file.draft("log.dirs", Some(&format!("{listed},{name}")))?;
    let owner = Owner::of(first, service)?;
    service.allow_writes(&[store_directory::with_data(&config), vec![directory.to_owned()]].concat())?;
    owner.take(directory)?;
    if !is_formatted {
        owner.act(|| directories.format(directory))?;
    }
    service.allow_writes_now(&name).map_err(|failure| {
        failure.during(&format!("the running service cannot be given {name}")).remedy(
            "Stop the service, repeat this command, and start it. `corelane cluster maintenance` prepares that.",
        )
    })?;
    draft.commit()?;
    let device = |path: &Path| fs::metadata(path).ok().map(|found| found.dev());
    if let Some(other) = config.log_dirs.iter().find(|other| device(Path::new(other)) == device(directory)) {
        note(format!("corelane: {name} is on the file system of {other}, and adds no space; is its disk mounted?"));
    }
    let restart =
        if config.takes_members() { "`corelane cluster restart` or its next start" } else { "its next start" };
    line(format!(
        "{name} is formatted and in log.dirs. Node {} puts new partitions there after {restart}.",
        own.node_id
    ))
}

/// The full path without links, as an element of `log.dirs`. Only its last part may be missing.
fn resolve(given: &Path) -> Result<String, Failure> {
    let path = std::path::absolute(given).map_err(|error| failed(given, &error))?;
    let resolved: std::io::Result<PathBuf> = match (path.parent(), path.file_name()) {
        (Some(parent), Some(name)) if !path.exists() => parent.canonicalize().map(|parent| parent.join(name)),
        _ => path.canonicalize(),
    };
    let path = resolved.map_err(|error| failed(given, &error).remedy("Check the path, and mount the disk first."))?;
    let fits = |name: &&str| !name.contains(|it: char| it == ',' || it.is_control()) && name.trim() == *name;
    path.to_str().filter(fits).map(str::to_owned).ok_or_else(|| {
        Failure::new(format!("{} cannot stand in log.dirs", path.display()))
            .remedy("Choose a name in UTF-8 without commas, control characters or a space at its end.")
    })
}

fn check_place(directory: &Path, config: &BrokerConfig) -> Result<(), Failure> {
    let name = directory.display();
    if !config.is_broker {
        return Err(Failure::new("this node is only a controller, and has no partitions for another disk"));
    }
    for listed in all(config).into_iter().map(|listed| listed.canonicalize().unwrap_or(listed)) {
        if listed == directory {
            return Err(Failure::new(format!("{name} is in log.dirs, and is not formatted")).remedy(
                "Check that its disk is mounted. If the directory is new, take it out of log.dirs and repeat this \
                 command. For a lost one, see \"Replace a disk\" in docs/operate/disks.md.",
            ));
        }
        if directory.starts_with(&listed) || listed.starts_with(directory) {
            return Err(Failure::new(format!("{name} overlaps the data directory {}", listed.display()))
                .remedy("Mount the disk at another place."));
        }
    }
    Ok(())
}

/// Returns whether an interrupted run has formatted the directory.
fn check_content(directory: &Path, own: &MetaProperties) -> Result<bool, Failure> {
    let Some(found) = identity(directory)? else { return check_empty(directory, &[]).map(|()| false) };
    let is_own = found.cluster_id == own.cluster_id && found.node_id == own.node_id;
    if is_own && check_empty(directory, &[&directory.join("meta.properties")]).is_ok() {
        return Ok(true);
    }
    let what = format!("{} has data of node {} of cluster {}", directory.display(), found.node_id, found.cluster_id);
    Err(Failure::new(what).remedy("Name an empty directory."))
}
