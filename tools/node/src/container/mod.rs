//! `corelane start --from-environment`: configures a broker in a container from variables and mounted files.

mod client_files;
pub(crate) mod output;
mod quorum;
mod secrets;
mod settings_file;
mod stores;
mod users;

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use corelane_core::compact::CompactCollect;
use corelane_core::config::{BrokerConfig, Environment, Listener, MOUNTED_CONFIG, Setting};
use corelane_tools::storage::{Directories, identity, usable};
use corelane_tools::support::broker_settings::{BrokerSettings, configure_with, read_small_text, refused};
use corelane_tools::support::failure::Failure;
use corelane_tools::support::java_options::JavaOptions;
use corelane_tools::support::output::note;
use corelane_tools::support::random::random_id;
use corelane_tools::support::{config_providers, data_directory, local_controller};
use rustix::fs::{Access, access};

use self::quorum::INITIAL_CONTROLLERS;
use self::secrets::Secrets;
use self::settings_file::SettingsFile;
use crate::forming::Startup;

/// The default cluster id of apache/kafka's image.
const CLUSTER_ID: &str = "5L6g3nShT-eMCtK--X86sw";
/// Variables that Bitnami's image also reads from the file that `NAME_FILE` names.
const FROM_FILES: &[&str] = &[
    "KAFKA_CLUSTER_ID",
    "KAFKA_KRAFT_CLUSTER_ID",
    "KAFKA_CFG_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS",
    "KAFKA_CFG_SASL_ENABLED_MECHANISMS",
    "KAFKA_OPTS",
    "KAFKA_TLS_CLIENT_AUTH",
    INITIAL_CONTROLLERS,
];

/// The broker's configuration in the container's environment.
pub(crate) struct Container {
    environment: Environment,
    settings_file: Option<SettingsFile>,
    secrets: Secrets,
    java: JavaOptions,
}

impl Container {
    /// Reads the variables of this process.
    pub(crate) fn from_environment() -> Result<Self, Failure> {
        let text = |value: std::ffi::OsString| value.to_string_lossy().into_owned();
        let mut variables: BTreeMap<String, String> =
            std::env::vars_os().map(|(name, value)| (text(name), text(value))).collect_map();
        for name in FROM_FILES.iter().chain(users::VARIABLES).chain(stores::BITNAMI_VARIABLES) {
            if let Some(path) = variables.remove(&format!("{name}_FILE")).filter(|path| !path.is_empty()) {
                let content = read_small_text(Path::new(&path)).map_err(|it| it.during(&format!("{name}_FILE")))?;
                variables.insert((*name).to_owned(), content.trim().to_owned());
            }
        }
        let mounted = variables.get(MOUNTED_CONFIG).filter(|folder| !folder.is_empty()).map(PathBuf::from);
        let secrets = Secrets::take(&mut variables, mounted.as_deref());
        let mut environment = Environment::read(&variables).map_err(|errors| refused(&errors))?;
        let java =
            JavaOptions::of(|name| variables.get(name).cloned()).or_jaas_file(secrets.mounted("kafka_jaas.conf"));
        environment.notices.extend(java.notice());
        let settings_file = SettingsFile::find(mounted.as_deref(), &mut environment.notices);
        let mut container = Self { environment, settings_file, secrets, java };
        if container.settings_file.is_some() {
            container.environment.notices.extend(container.secrets.drop_users());
        }
        Ok(container)
    }

    /// The settings of the broker: a file, then the variables, then the command line.
    pub(crate) fn settings(&self, arguments: &BrokerSettings) -> Result<Vec<Setting>, Failure> {
        let default_directory = data_directory::volume();
        let mut mounted = None;
        let mut file = match (arguments.file()?, &self.settings_file) {
            (Some(settings), _) => settings,
            (None, Some(file)) => mounted.insert(file).read()?,
            (None, None) => Vec::new(),
        };
        let mut environment = self.environment.clone();
        let mut overrides = arguments.overrides()?;
        // The images' defaults depend on the resolved listeners.
        config_providers::resolve_together(&mut [&mut file, &mut environment.settings, &mut overrides]);
        environment.listen_where_advertised();
        let mut settings = environment.over(file);
        if !settings.iter().any(|setting| matches!(setting.name.as_str(), "log.dirs" | "log.dir")) {
            settings.push(Setting::built_in("log.dirs", default_directory));
        }
        settings.extend(overrides);
        if let Some(file) = mounted {
            file.check_keeps_data(&settings, default_directory)?;
        }
        local_controller::remove(&mut settings, "--from-environment")?;
        Ok(settings)
    }

    /// Checks the [settings](Self::settings).
    pub(crate) fn read(&self, arguments: &BrokerSettings) -> Result<Startup, Failure> {
        let given = self.settings(arguments)?;
        let mut settings = given.clone();
        self.secrets.check_plaintext(&settings)?;
        let mut hints = stores::add(&self.secrets, &mut settings)?;
        let has_bitnami_defaults = self.environment.is_bitnami && self.settings_file.is_none();
        hints.extend(users::add(&self.secrets, has_bitnami_defaults, &self.java, &mut settings)?);
        let check = |settings: &[Setting]| configure_with(settings, &self.java, hints.clone());
        let (mut config, mut notices) = check(&settings)?;
        let initial = self.environment.initial_controllers.as_deref();
        if !config.takes_members() && quorum::names_others(&config, initial) {
            settings.insert(0, Setting::built_in("corelane.controller.listen", "true"));
            (config, notices) = check(&settings)?;
        }
        notices.extend(quorum::notice(&config, initial));
        Ok(Startup::new(config, [self.environment.notices.clone(), notices].concat(), given))
    }

    /// Formats new data directories if a cluster id or SCRAM users are given, or the node belongs to a cluster.
    pub(crate) fn prepare(&self, config: &BrokerConfig) -> Result<(), Failure> {
        let directories = usable(config);
        directories.iter().try_for_each(|directory| check_writable(directory))?;
        let is_new = identity(Path::new(config.metadata_log_dir()))?.is_none();
        let initial = self.environment.initial_controllers.as_deref();
        let first_voters = if is_new { quorum::first_voters(config, initial)? } else { None };
        let configured = self.environment.cluster_id.as_deref();
        client_files::write(&self.secrets, config)?;
        let users = users::of_scram(&self.secrets, config)?;
        if !is_new && !users.is_empty() {
            note("corelane: the variables create SCRAM users only in a new volume; `corelane users` changes them");
        }
        let mut cluster_id = match configured.or(config.takes_members().then_some(CLUSTER_ID)) {
            Some(id) => id.to_owned(),
            None if is_new && !users.is_empty() => random_id()?.to_string(),
            None => return Ok(()),
        };
        // In Bitnami's image, the id of a formatted directory overrides the variable. A controller that began as a
        // single node has chosen its id itself.
        if self.environment.is_bitnami || (configured.is_none() && config.controller.is_some()) {
            let found = directories.iter().find_map(|directory| identity(directory).transpose()).transpose()?;
            cluster_id = found.map_or(cluster_id, |found| found.cluster_id);
        }
        let mut directories = Directories::scan(config, &cluster_id).map_err(|failure| {
            failure.remedy("Mount an empty volume, or give the variables of the node that this one belongs to.")
        })?;
        if let Some(cluster) = first_voters {
            directories.choose_voters(&cluster).map_err(|failure| failure.during(INITIAL_CONTROLLERS))?;
        }
        users.iter().for_each(|user| directories.add_user(user));
        directories.empty.iter().try_for_each(|directory| directories.format(directory))
    }
}

/// A start without `--from-environment` has the defaults of any machine, which surprise in the image.
pub(crate) fn notice_of_loopback(config: &BrokerConfig) -> Option<String> {
    (data_directory::is_in_image() && config.listeners.iter().all(Listener::is_local)).then(|| {
        "published ports do not reach a broker that listens on the container's localhost; use `corelane start \
         --from-environment`, or set listeners (see docs/reference/container.md)"
            .to_owned()
    })
}

/// A volume often belongs to the user of another image.
fn check_writable(directory: &Path) -> Result<(), Failure> {
    let Some(existing) = directory.ancestors().find(|path| path.exists()) else { return Ok(()) };
    let allowed = access(existing, Access::WRITE_OK | Access::EXEC_OK);
    // The kernel makes a file system read-only after errors. The broker starts without it, or names the cause.
    if allowed.is_ok() || (allowed == Err(rustix::io::Errno::ROFS) && identity(directory)?.is_some()) {
        return Ok(());
    }
    let (owner, user) = (fs::metadata(existing)?.uid(), rustix::process::geteuid().as_raw());
    let path = existing.display();
    Err(Failure::new(format!(
        "{path} belongs to user {owner}, and the broker runs as user {user}, which cannot write there"
    ))
    .remedy(format!("Run the container as that user (docker run --user {owner}), or `chown -R {user} {path}`.")))
}
