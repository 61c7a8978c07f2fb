//! Arguments that several commands share.

use std::path::{Path, PathBuf};

use clap::Args;
use corelane_client::{Address, ClientConfig};
use corelane_core::config::{Setting, decode_properties, parse_properties};

use super::admin::Admin;
use super::client_properties::Properties;
use super::failure::Failure;
use super::value_error::ValueError;
use corelane_perf::driver::{Cluster, Driver, SocketBuffers};
use corelane_perf::groups::Access;

const DEFAULT_CLIENT_ID: &str = "corelane";
const DEFAULT_TIMEOUT_MS: u64 = 30_000;

/// How to reach a cluster.
#[derive(Args, Clone, Debug)]
pub(crate) struct ClusterArguments {
    /// Brokers to ask first, separated by commas [default: localhost:9092].
    #[arg(long, short = 'b', value_name = "HOST:PORT", value_delimiter = ',', value_parser = Address::parse)]
    bootstrap_server: Vec<Address>,
    /// Name that the broker sees.
    #[arg(long, value_name = "NAME", default_value = DEFAULT_CLIENT_ID)]
    client_id: String,
    /// Milliseconds to wait for an answer.
    #[arg(long, value_name = "MS", default_value_t = DEFAULT_TIMEOUT_MS)]
    request_timeout_ms: u64,
    /// A file with settings of Kafka's clients, such as security.protocol and sasl.jaas.config.
    #[arg(long, value_name = "FILE", aliases = ["producer.config", "consumer.config"])]
    command_config: Option<PathBuf>,
    /// What only files of properties say.
    #[arg(skip)]
    pub(crate) connection: Connection,
}

/// Finer points of connections; none is the client's default.
#[derive(Clone, Debug, Default)]
pub(crate) struct Connection {
    pub(crate) retry_backoff_ms: Option<u64>,
    pub(crate) metadata_age_ms_max: Option<u64>,
    pub(crate) buffers: SocketBuffers,
    pub(crate) access: Access,
}

impl ClusterArguments {
    /// The cluster of these brokers, with the defaults of the flags.
    pub(crate) fn of(bootstrap_server: Vec<Address>) -> Self {
        Self {
            bootstrap_server,
            client_id: DEFAULT_CLIENT_ID.to_owned(),
            request_timeout_ms: DEFAULT_TIMEOUT_MS,
            command_config: None,
            connection: Connection::default(),
        }
    }

    /// The same with other brokers to ask first.
    pub(crate) fn servers_of(self, bootstrap_server: Vec<Address>) -> Self {
        Self { bootstrap_server, ..self }
    }

    /// The same under another name.
    pub(crate) fn client_id(self, client_id: String) -> Self {
        Self { client_id, ..self }
    }

    /// The same with another time to wait for an answer, in milliseconds.
    pub(crate) fn request_timeout_ms(self, request_timeout_ms: u64) -> Self {
        Self { request_timeout_ms, ..self }
    }

    /// Milliseconds to wait for an answer.
    pub(crate) fn timeout_ms(&self) -> u64 {
        self.request_timeout_ms
    }

    /// The file with further settings, which the caller reads.
    pub(crate) fn take_file(&mut self) -> Option<PathBuf> {
        self.command_config.take()
    }

    /// The same with what the file says, if there is one. Its settings without effect are named in a notice.
    fn with_file(&self) -> Result<Self, Failure> {
        let mut arguments = self.clone();
        let Some(file) = arguments.take_file() else { return Ok(arguments) };
        let mut properties = Properties::read(Some(&file), &[])?;
        let reached = properties.reach(arguments)?;
        properties.finish()?;
        Ok(reached)
    }

    /// A driver for a client of that cluster.
    pub(crate) fn driver(&self, auto_create_topics: bool) -> Result<Driver, Failure> {
        Ok(self.cluster(auto_create_topics)?.driver())
    }

    /// How that cluster is reached.
    pub(crate) fn cluster(&self, auto_create_topics: bool) -> Result<Cluster, Failure> {
        let arguments = self.with_file()?;
        let Connection { buffers, access, .. } = &arguments.connection;
        Ok(Cluster { client: arguments.config(auto_create_topics), buffers: *buffers, tls: access.tls.clone() })
    }

    /// How a client reaches that cluster.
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

    /// Brokers were named.
    pub(crate) fn has_servers(&self) -> bool {
        !self.bootstrap_server.is_empty()
    }

    /// Questions to that cluster.
    pub(crate) fn admin(&self) -> Result<Admin, Failure> {
        Ok(Admin::new(self.driver(false)?))
    }
}

/// The text of a file that somebody wrote or exported, whichever encoding the program chose that saved it.
pub(crate) fn read_text(path: &Path) -> Result<String, Failure> {
    let bytes = std::fs::read(path).map_err(|error| Failure::from(error).during(&path.display().to_string()))?;
    Ok(decode_properties(&bytes))
}

/// The settings in a file of properties, with their values.
pub(crate) fn read_properties(path: &Path) -> Result<Vec<(String, String)>, Failure> {
    Ok(read_settings(path)?.into_iter().map(|setting| (setting.name, setting.value)).collect())
}

/// The same with their lines.
pub(crate) fn read_settings(path: &Path) -> Result<Vec<Setting>, Failure> {
    parse_properties(&path.display().to_string(), &read_text(path)?)
        .map_err(|errors| Failure::new(errors.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n")))
}

/// Parses `name=value`.
pub(crate) fn parse_pair(text: &str) -> Result<(String, String), ValueError> {
    match text.split_once('=') {
        Some((name, value)) if !name.is_empty() => Ok((name.to_owned(), value.to_owned())),
        _ => Err(ValueError::NotAPair),
    }
}
