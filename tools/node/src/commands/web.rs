//! `corelane console` and `corelane registry`: the same servers as inside a broker, in front of any cluster.

use std::io::Write;
use std::path::{Path, PathBuf};

use clap::{Args, value_parser};
use corelane_admin::{PreparedWeb, WebOptions};
use corelane_client::Address;
use corelane_core::config::{AuditConfig, ListenerSecurity, STORES, SecurityProtocol, Setting, SettingSource};
use corelane_core::metadata::check_topic_name;
use corelane_tools::support::arguments::{ClusterArguments, read_settings};
use corelane_tools::support::config_providers::refuse_unresolved;
use corelane_tools::support::failure::Failure;
use corelane_tools::support::value_error::ValueError;
use signal_hook::consts::{SIGINT, SIGTERM};
use signal_hook::iterator::Signals;

use crate::web_server::{listen, reach};

/// An environment variable rather than a flag, because other users of the machine can read a command line.
const PASSWORD_VARIABLE: &str = "CORELANE_CONSOLE_PASSWORD";

/// Arguments of `corelane console`.
#[derive(Args, Debug)]
pub(crate) struct Console {
    /// Where to serve the console.
    #[arg(long, value_name = "HOST:PORT", default_value = "localhost:8080", value_parser = parse_address)]
    address: (String, u16),
    /// Serve a schema registry there too. The console needs it to show schemas and to decode records.
    #[arg(long, value_name = "HOST:PORT", value_parser = parse_address)]
    registry_address: Option<(String, u16)>,
    /// The topic that stores the schemas.
    #[arg(long, value_name = "TOPIC", default_value = "_schemas", value_parser = parse_topic)]
    #[arg(requires = "registry_address")]
    registry_topic: String,
    /// How fast all searches together may read.
    #[arg(long, value_name = "BYTES", default_value_t = 64 << 20, value_parser = value_parser!(u64).range(1 << 20..))]
    search_bytes_per_second: u64,
    /// A Kafka Connect cluster and its workers, such as main=http://one:8083,http://two:8083. Repeat it for more.
    #[arg(long, value_name = "NAME=URLS")]
    connect: Vec<String>,
    /// Settings of Kafka Connect clusters: NAME.url, NAME.username, NAME.password and NAME.ssl.*.
    #[arg(long, value_name = "FILE")]
    connect_config: Option<PathBuf>,
    #[command(flatten)]
    server: ServerArguments,
}

/// Arguments of `corelane registry`.
#[derive(Args, Debug)]
pub(crate) struct Registry {
    /// Where to serve the registry.
    #[arg(long, value_name = "HOST:PORT", default_value = "localhost:8081", value_parser = parse_address)]
    address: (String, u16),
    /// The topic that stores the schemas.
    #[arg(long, default_value = "_schemas", value_parser = parse_topic)]
    topic: String,
    #[command(flatten)]
    server: ServerArguments,
}

#[derive(Args, Debug)]
struct ServerArguments {
    /// Serve HTTPS. The file sets ssl.keystore.location and, if needed, ssl.keystore.password and ssl.key.password.
    #[arg(long, value_name = "FILE")]
    https_config: Option<PathBuf>,
    #[command(flatten)]
    cluster: ClusterArguments,
}

impl Console {
    pub(crate) fn run(self) -> Result<(), Failure> {
        let mut kafka_connect = self.connect_config.as_deref().map(read_settings).transpose()?.unwrap_or_default();
        for cluster in &self.connect {
            kafka_connect.push(connect_setting(cluster)?);
        }
        refuse_unresolved(&kafka_connect, &|_| true)?;
        self.server.serve(WebOptions {
            kafka_connect,
            console_address: Some(self.address),
            console_password: std::env::var(PASSWORD_VARIABLE).ok().filter(|password| !password.is_empty()),
            search_bytes_per_second: self.search_bytes_per_second,
            registry_address: self.registry_address,
            registry_topic: self.registry_topic,
            ..WebOptions::default()
        })
    }
}

impl Registry {
    pub(crate) fn run(self) -> Result<(), Failure> {
        let Self { address, topic, server } = self;
        server.serve(WebOptions { registry_address: Some(address), registry_topic: topic, ..WebOptions::default() })
    }
}

impl ServerArguments {
    /// Serves until SIGTERM or SIGINT. All state is in the cluster, so there is nothing to finish.
    fn serve(self, options: WebOptions) -> Result<(), Failure> {
        let mut stop = Signals::new([SIGTERM, SIGINT])?;
        let properties = self.cluster.properties(&[])?;
        let (cluster, mechanisms) = reach(properties, &self.cluster)?;
        let https = self.https_config.as_deref().map(read_https_config).transpose()?;
        let web = listen(PreparedWeb::new(WebOptions { mechanisms, https, ..options })?, None, PASSWORD_VARIABLE)?;
        corelane_admin::watch_stores()?;
        let _audit = corelane_audit::start(&AuditConfig::default())?;
        writeln!(std::io::stdout().lock(), "ready: {}", web.locations())?;
        web.serve(cluster, None);
        stop.forever().next();
        Ok(())
    }
}

/// Accepts only key store settings. Silently ignoring `ssl.client.auth` would admit more clients than intended.
fn read_https_config(file: &Path) -> Result<ListenerSecurity, Failure> {
    let settings = read_settings(file)?;
    refuse_unresolved(&settings, &|_| true)?;
    match settings.iter().find(|it| !(it.name.starts_with("ssl.key") && STORES.contains(&it.name.as_str()))) {
        None => Ok(ListenerSecurity::of_client(SecurityProtocol::Ssl, &settings)),
        Some(Setting { name, location, .. }) => Err(Failure::new(format!(
            "{location}: {name}: HTTPS takes only ssl.keystore.* and ssl.key.password; remove it"
        ))),
    }
}

/// This is no value parser, because clap's errors quote the value, and a URL may contain a password.
fn connect_setting(text: &str) -> Result<Setting, Failure> {
    let named = text.split_once('=').filter(|(name, _)| !name.contains(':'));
    let (name, urls) = named.ok_or_else(|| Failure::of_usage("--connect needs a name, as in main=http://host:8083"))?;
    Ok(Setting {
        name: format!("{name}.url"),
        value: urls.to_owned(),
        location: SettingSource::Argument("--connect"),
        resolution: None,
    })
}

fn parse_address(text: &str) -> Result<(String, u16), ValueError> {
    // Without a port, `Address` would default to a broker's port. It would also ignore `https://`.
    if !text.contains(':') || text.contains("://") || text.ends_with(']') {
        return Err(ValueError::MissingPort);
    }
    Address::parse(text).map(|address| (address.host, address.port)).map_err(|error| ValueError::Other(error.into()))
}

fn parse_topic(name: &str) -> Result<String, ValueError> {
    check_topic_name(name).map(|()| name.to_owned()).map_err(|error| ValueError::Other(error.into()))
}
