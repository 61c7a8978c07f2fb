//! Arguments that several commands share.

use std::path::{Path, PathBuf};

use clap::Args;
use corelane_blocking_client::driver::{Cluster, Driver, SocketBuffers};
use corelane_client::{Address, ClientConfig, plain_setting};
use corelane_core::config::{Setting, parse_properties};
use corelane_core::text_file::decode_text;
use corelane_perf::groups::Access;

use super::admin::Admin;
use super::client_properties::Properties;
use super::client_settings::{ClientSettings, SERVERS};
use super::failure::Failure;
use super::output::quoted;
use super::profiles;
use super::value_error::ValueError;

pub(crate) const DEFAULT_CLIENT_ID: &str = "corelane";
const DEFAULT_TIMEOUT_MS: u64 = 30_000;

/// How to reach a cluster.
#[derive(Args, Clone, Debug)]
pub struct ClusterArguments {
    /// Bootstrap brokers, separated by commas [default: CORELANE_BOOTSTRAP_SERVERS, the profile's, or localhost:9092].
    #[arg(long, short = 'b', value_name = "HOST:PORT", value_delimiter = ',', value_parser = Address::parse)]
    bootstrap_server: Vec<Address>,
    /// Client id to send to the brokers.
    #[arg(long, value_name = "NAME", default_value = DEFAULT_CLIENT_ID)]
    client_id: String,
    /// Milliseconds to wait for a response.
    #[arg(long, value_name = "MS", default_value_t = DEFAULT_TIMEOUT_MS)]
    request_timeout_ms: u64,
    /// A file with settings of Kafka's clients or of kcat, such as security.protocol and sasl.jaas.config.
    #[arg(long, value_name = "FILE", aliases = ["producer.config", "consumer.config"])]
    command_config: Option<PathBuf>,
    /// Connect as this profile says [default: CORELANE_PROFILE, or the current profile].
    #[arg(long, value_name = "PROFILE", conflicts_with = "command_config")]
    profile: Option<String>,
    /// The current profile and the environment count only for arguments that a user has typed.
    #[arg(skip = true)]
    uses_defaults: bool,
    /// Settings that have no flag and come from a properties file.
    #[arg(skip)]
    pub connection: Connection,
}

/// Connection settings. `None` means the client's default.
#[derive(Clone, Debug, Default)]
pub struct Connection {
    pub(crate) retry_backoff_ms: Option<u64>,
    pub(crate) metadata_age_ms_max: Option<u64>,
    pub(crate) buffers: SocketBuffers,
    pub access: Access,
    /// The settings for the schema registry.
    pub(crate) registry: Vec<Setting>,
    /// The settings come from `--command-config`.
    pub(crate) is_of_file: bool,
}

impl ClusterArguments {
    /// Uses these bootstrap brokers and the defaults of the flags.
    pub fn of(bootstrap_server: Vec<Address>) -> Self {
        Self {
            bootstrap_server,
            client_id: DEFAULT_CLIENT_ID.to_owned(),
            request_timeout_ms: DEFAULT_TIMEOUT_MS,
            command_config: None,
            profile: None,
            uses_defaults: false,
            connection: Connection::default(),
        }
    }

    /// The same flags for another cluster. The environment's login is for the first one, so it does not apply.
    pub(crate) fn another(&self, servers: Vec<Address>, profile: Option<String>, file: Option<PathBuf>) -> Self {
        let uses_defaults = profile.is_some() || file.is_some();
        Self { bootstrap_server: servers, profile, command_config: file, uses_defaults, ..self.clone() }
    }

    /// Whether a flag says which cluster to use.
    pub fn names_cluster(&self) -> bool {
        self.has_servers() || self.profile.is_some() || self.command_config.is_some()
    }

    /// The flags that say which cluster to use, for a command that the user may paste.
    pub(crate) fn naming_flags(&self) -> String {
        let servers = self.bootstrap_server.iter().map(ToString::to_string).collect::<Vec<_>>().join(",");
        let flags = [
            ("-b", self.has_servers().then_some(servers)),
            ("--profile", self.profile.clone()),
            ("--command-config", self.command_config.as_ref().map(|file| file.display().to_string())),
        ];
        let given = flags.into_iter().filter_map(|(flag, value)| Some(format!("{flag} {}", quoted(&value?))));
        given.collect::<Vec<_>>().join(" ")
    }

    pub(crate) fn profile(&self) -> Option<&str> {
        self.profile.as_deref()
    }

    /// Replaces the bootstrap brokers.
    pub(crate) fn servers_of(self, bootstrap_server: Vec<Address>) -> Self {
        Self { bootstrap_server, ..self }
    }

    pub(crate) fn client_id(self, client_id: String) -> Self {
        Self { client_id, ..self }
    }

    pub fn request_timeout_ms(self, request_timeout_ms: u64) -> Self {
        Self { request_timeout_ms, ..self }
    }

    /// The request timeout.
    pub(crate) fn timeout_ms(&self) -> u64 {
        self.request_timeout_ms
    }

    /// Forgets the file, the profile and the environment, once the caller has applied their settings.
    pub(super) fn applied(mut self) -> Self {
        self.connection.is_of_file |= self.command_config.take().is_some();
        Self { profile: None, uses_defaults: false, ..self }
    }

    /// Reads the settings of `--command-config`, of `--profile`, or else of the current profile and the environment.
    /// `pairs` override them.
    pub fn properties(&self, pairs: &[(String, String)]) -> Result<Properties, Failure> {
        let pairs = ClientSettings::of_pairs(pairs, "--command-property");
        let servers = if self.has_servers() { self.bootstrap_server.clone() } else { pairs.servers()? };
        let settings = match (&self.command_config, &self.profile) {
            (Some(file), _) => {
                let default_servers: ClientSettings =
                    ClientSettings::of_environment().remove(SERVERS).into_iter().collect();
                default_servers.overridden_by(ClientSettings::of_file(file)?)
            }
            (None, Some(name)) => self.yielding_to_flags(profiles::named_settings(name, &servers)?),
            (None, None) if self.uses_defaults => self.yielding_to_flags(profiles::default_settings(&servers)?),
            (None, None) => ClientSettings::default(),
        };
        Properties::of(settings.overridden_by(pairs))
    }

    fn yielding_to_flags(&self, mut profile: ClientSettings) -> ClientSettings {
        if self.client_id != DEFAULT_CLIENT_ID {
            profile.remove("client.id");
        }
        if self.request_timeout_ms != DEFAULT_TIMEOUT_MS {
            profile.remove("request.timeout.ms");
            profile.remove("default.api.timeout.ms");
        }
        profile
    }

    /// Applies the client settings, unless the caller has done so, and prints a notice about unused ones.
    pub(crate) fn with_properties(&self) -> Result<Self, Failure> {
        let arguments = self.clone();
        if !self.uses_defaults {
            return Ok(arguments);
        }
        let mut properties = self.properties(&[])?;
        let reached = properties.reach(arguments)?;
        properties.finish()?;
        Ok(reached)
    }

    pub(crate) fn driver(&self, auto_create_topics: bool) -> Result<Driver, Failure> {
        Ok(self.cluster(auto_create_topics)?.driver())
    }

    /// The client configuration, socket buffers and TLS settings, with the client settings applied.
    pub fn cluster(&self, auto_create_topics: bool) -> Result<Cluster, Failure> {
        let arguments = self.with_properties()?;
        let Connection { buffers, access, .. } = &arguments.connection;
        Ok(Cluster { client: arguments.config(auto_create_topics), buffers: *buffers, tls: access.tls.clone() })
    }

    fn config(&self, auto_create_topics: bool) -> ClientConfig {
        let mut config = ClientConfig::new(self.servers());
        config.client_id.clone_from(&self.client_id);
        config.request_timeout_ms = self.request_timeout_ms;
        config.auto_create_topics = auto_create_topics;
        config.software_version = env!("CARGO_PKG_VERSION");
        config.credentials.clone_from(&self.connection.access.credentials);
        config.retry_backoff_ms = self.connection.retry_backoff_ms.unwrap_or(config.retry_backoff_ms);
        config.metadata_age_ms_max = self.connection.metadata_age_ms_max.unwrap_or(config.metadata_age_ms_max);
        config
    }

    fn servers(&self) -> Vec<Address> {
        match self.bootstrap_server.is_empty() {
            true => vec![Address { host: "localhost".to_owned(), port: 9092 }],
            false => self.bootstrap_server.clone(),
        }
    }

    pub(crate) fn has_servers(&self) -> bool {
        !self.bootstrap_server.is_empty()
    }

    pub fn admin(&self) -> Result<Admin, Failure> {
        Ok(Admin::new(self.driver(false)?))
    }
}

/// Reads a text file in the encoding that its byte order mark names.
pub(crate) fn read_text(path: &Path) -> Result<String, Failure> {
    let bytes = std::fs::read(path).map_err(|error| Failure::from(error).during(&path.display().to_string()))?;
    decode_text(&bytes).map_err(|error| Failure::from(error).during(&path.display().to_string()))
}

/// Reads a properties file as pairs of name and value.
pub(crate) fn read_properties(path: &Path) -> Result<Vec<(String, String)>, Failure> {
    Ok(read_settings(path)?.into_iter().map(|setting| (setting.name, setting.value)).collect())
}

/// Reads a properties file, keeping the line number of each setting.
pub fn read_settings(path: &Path) -> Result<Vec<Setting>, Failure> {
    parse_settings(path, &read_text(path)?)
}

pub(super) fn parse_settings(path: &Path, text: &str) -> Result<Vec<Setting>, Failure> {
    parse_properties(&path.display().to_string(), text)
        .map_err(|errors| Failure::new(errors.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n")))
}

/// Converts the value of a setting, such as `7d`, to the number that brokers take.
pub(crate) fn plain_value(name: &str, value: &str) -> Result<String, Failure> {
    plain_setting(name, value).map_err(|error| Failure::new(format!("{name}: {error}")))
}

/// Whether a text names a setting whose value must stay out of messages, which often end up in a log.
pub(crate) fn may_hold_secret(text: &str) -> bool {
    const WORDS: [&str; 8] = ["password", "secret", "jaas", "scram-sha", "token", "user.info", "store.key", "key.pem"];
    let text = text.to_ascii_lowercase();
    WORDS.iter().any(|word| text.contains(word))
}

/// Parses `name=value`.
pub(crate) fn parse_pair(text: &str) -> Result<(String, String), ValueError> {
    match text.split_once('=') {
        Some((name, value)) if !name.is_empty() => Ok((name.to_owned(), value.to_owned())),
        _ => Err(ValueError::NotAPair),
    }
}
