//! `corelane setup`: makes an installed node a member of a cluster, or gives it another disk or a store's directory.
//!
//! It deletes no data, and the same command completes an interrupted run. The settings file changes last, so that a
//! failure never opens a single node to other machines.

mod disk;
mod owner;
mod service;
mod settings_file;
mod store_directory;
mod unused;

use std::path::{Path, PathBuf};

use clap::Args;
use corelane_core::config::BrokerConfig;
use corelane_tools::storage::all;
use corelane_tools::storage::member::member_config;
use corelane_tools::storage::member::settings::LISTENERS;
use corelane_tools::support::failure::Failure;
use corelane_tools::support::notices::note_open_listeners;
use corelane_tools::support::output::{line, note, quoted};

use self::owner::Owner;
use self::service::Service;
use self::settings_file::SettingsFile;
use crate::draft::Draft;
use crate::forming::enrolment::{Enrolment, Newcomer};
use crate::forming::identity_file::IdentityFile;

/// Arguments of `corelane setup`.
#[derive(Args, Debug)]
pub(crate) struct Setup {
    /// The settings file with which the node starts. It must name log.dirs.
    #[arg(long, short = 'c', value_name = "FILE", default_value = service::SETTINGS)]
    config: PathBuf,
    #[command(flatten)]
    enrolment: Enrolment,
    /// Format an empty directory, and add it to log.dirs. A running node uses it after its next restart.
    #[arg(long, value_name = "DIRECTORY")]
    #[arg(conflicts_with_all = ["cluster", "join", "join_file", "replace", "host", "port", "first_user"])]
    add_disk: Option<PathBuf>,
}

impl Setup {
    pub(crate) fn run(&self) -> Result<(), Failure> {
        let file = SettingsFile::read(&self.config)?;
        let identity = IdentityFile::of(&file.settings).ok_or_else(|| {
            Failure::new(format!("{} names no data directory", self.config.display()))
                .remedy("Add a line such as log.dirs=/var/lib/corelane.")
        })?;
        // Missing rights must show before anything changes.
        Draft::new(&identity.path, "")?;
        match self.enrolment.replace {
            Some(id) => identity.check_replaced(id)?,
            None => identity.check()?,
        }
        let service = Service::of(&self.config);
        if let Some(directory) = &self.add_disk {
            return disk::add(directory, &file, service);
        }
        if !self.enrolment.names_cluster() && store_directory::is_asked_for(&file) {
            let member = member_config(&file.settings)?;
            let is_single = member.is_none();
            if store_directory::allow(member, &file, service)? && is_single {
                return Ok(());
            }
        }
        self.make_member(&file, &identity, service)?;
        if !self.enrolment.names_cluster() {
            return line(format!("{} has the ids of this node.", identity.path.display()));
        }
        if service == Service::Systemd {
            service.start()?;
            // Of two newcomers with the same id, one has taken another by now.
            identity.record()?;
        }
        self.report(service)
    }

    fn make_member(&self, file: &SettingsFile, identity: &IdentityFile, service: Service) -> Result<(), Failure> {
        let member = member_config(&file.settings)?;
        let is_complete = member.is_some() && (identity.path.exists() || !self.enrolment.names_cluster());
        let port = file.local_port().filter(|_| !is_complete);
        let mut user = file.settings.clone();
        user.retain(|setting| port.is_none() || setting.name != LISTENERS);
        let draft = port.map(|_| file.draft(LISTENERS, None)).transpose()?;
        match &member {
            Some(config) if !self.enrolment.is_overtaken(config)? => self.enrolment.check_repeated(config, &user)?,
            _ => self.enrol(&self.enrolment.newcomer(user, port)?, service)?,
        }
        if let Some(draft) = draft {
            draft.commit()?;
            note(format!("corelane: {} no longer limits `listeners` to this machine", self.config.display()));
        }
        identity.record()
    }

    fn enrol(&self, newcomer: &Newcomer, service: Service) -> Result<(), Failure> {
        let config = newcomer.config()?;
        let (directories, file) = (all(&config), self.config.canonicalize()?);
        if directories.iter().any(|it| it.canonicalize().is_ok_and(|directory| file.starts_with(directory))) {
            return Err(Failure::new(format!(
                "{} lies in a data directory, and would be lost with it",
                file.display()
            ))
            .remedy("Move it to another disk."));
        }
        if !unused::find(&directories, newcomer.cluster_id())?.is_empty() {
            newcomer.probe(&config)?;
        }
        let owner = Owner::of(Path::new(&config.log_dir), service)?;
        service.allow_writes(&store_directory::with_data(&config))?;
        let was_running = service.stop()?;
        let outcome = store(newcomer, &config, owner);
        if outcome.is_err() && was_running {
            // A first node has clients. A newcomer has none, and must not run alone on a part of its files.
            if newcomer.cluster_id().is_some() {
                note("corelane: the service is stopped until this command succeeds");
            } else if let Err(failure) = service.start() {
                note(format!("corelane: {failure}"));
            }
        }
        outcome
    }

    fn report(&self, service: Service) -> Result<(), Failure> {
        let Some(config) = member_config(&SettingsFile::read(&self.config)?.settings)? else { return Ok(()) };
        note_open_listeners(&config);
        if service == Service::Systemd {
            line(format!("Node {} runs, with its data in {}.", config.node_id, config.log_dir))?;
        } else {
            let as_owner = Owner::of(Path::new(&config.log_dir), service)?.command_prefix();
            line(format!(
                "Node {} is set up. No systemd service runs it, so start it yourself:\n    \
                 {as_owner}corelane start --config {}",
                config.node_id,
                quoted(&self.config.to_string_lossy())
            ))?;
        }
        let file = Some(self.config.as_path()).filter(|path| *path != Path::new(service::SETTINGS));
        self.enrolment.advice(&config, file).map_or(Ok(()), line)
    }
}

fn store(newcomer: &Newcomer, config: &BrokerConfig, owner: Owner) -> Result<(), Failure> {
    let directories = all(config);
    directories.iter().try_for_each(|directory| owner.take(directory))?;
    let _lock = owner.act(|| newcomer.lock())?;
    // A topic may have come before the service stopped.
    for directory in unused::find(&directories, newcomer.cluster_id())? {
        unused::set_aside(&directory)?;
    }
    owner.act(|| newcomer.enrol())
}

/// Runs a program of the system. A failure has its message.
fn run_program(command: &mut std::process::Command) -> Result<(), Failure> {
    let name = command.get_program().to_string_lossy().into_owned();
    let output = command.output().map_err(|error| Failure::new(format!("{name} cannot be run: {error}")))?;
    if output.status.success() {
        return Ok(());
    }
    Err(Failure::new(format!("{name} has failed: {}", String::from_utf8_lossy(&output.stderr).trim())))
}

fn failed(path: &Path, error: &std::io::Error) -> Failure {
    Failure::new(format!("{}: {error}", path.display()))
}
