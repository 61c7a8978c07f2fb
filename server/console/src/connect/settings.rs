//! Reads the operator's settings for Kafka Connect. No error quotes a value, as even a URL may contain a password.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

use axum::http::HeaderValue;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use corelane_core::config::{CONNECT_PREFIX, ConfigError, ListenerSecurity, STORES, SecurityProtocol, Setting};
use corelane_tls::TlsConnector;
use tokio::sync::Semaphore;

use super::cluster::ConnectCluster;
use super::mask::Messages;
use super::worker::Worker;
use crate::limits::connect::{CLUSTERS_MAX, RESPONSES_MAX, WORKERS_MAX};
use crate::text::Text;

const URL: &str = "url";
const USERNAME: &str = "username";
const PASSWORD: &str = "password";
const MESSAGES: &str = "error.messages";
const KEYS: [&str; 5] = [URL, USERNAME, PASSWORD, MESSAGES, "ssl.endpoint.identification.algorithm"];

/// The Kafka Connect clusters that the console may call.
#[derive(Default)]
pub struct ConnectClusters(pub(crate) Vec<ConnectCluster>);

impl ConnectClusters {
    /// Reads settings such as `NAME.url`, with or without [`CONNECT_PREFIX`], and the stores that they name.
    ///
    /// # Errors
    /// A setting is unknown or invalid. The error names it and the remedy.
    pub fn open(settings: &[Setting]) -> Result<Self, ConfigError> {
        let mut clusters = BTreeMap::new();
        for setting in settings {
            let (name, key) = split(setting)?;
            let given = clusters.entry(name).or_insert_with(|| Given { name, first: setting, by_key: BTreeMap::new() });
            if given.by_key.insert(key, setting).is_some() {
                return Err(error(setting, "it is set twice; remove one, and separate several URLs by commas"));
            }
            if clusters.len() > CLUSTERS_MAX {
                return Err(error(setting, &format!("the console takes {CLUSTERS_MAX} Connect clusters at most")));
            }
        }
        let responses = Arc::new(Semaphore::new(RESPONSES_MAX));
        clusters.values().map(|given| given.cluster(&responses)).collect::<Result<_, _>>().map(Self)
    }
}

/// The name of the cluster, and the rest of the setting's name.
fn split(setting: &Setting) -> Result<(&str, &str), ConfigError> {
    let short = setting.name.strip_prefix(CONNECT_PREFIX).unwrap_or(&setting.name);
    let (name, key) = short.split_once('.').unwrap_or_default();
    let is_name = !name.is_empty() && name.chars().all(|it| it.is_alphanumeric() || matches!(it, '-' | '_'));
    if is_name && (KEYS.contains(&key) || STORES.contains(&key)) {
        return Ok((name, key));
    }
    let message = format!(
        "this is no setting of a Connect cluster; write a name of letters, digits, - and _, then a dot, then one of \
         {}, ssl.truststore.*, ssl.keystore.* or ssl.key.password",
        KEYS.join(", ")
    );
    Err(error(setting, &message))
}

fn error(setting: &Setting, message: &str) -> ConfigError {
    ConfigError::new(setting.location.clone(), format!("{}: {message}", Text::new(&setting.name)))
}

/// The settings of one cluster.
struct Given<'a> {
    name: &'a str,
    first: &'a Setting,
    by_key: BTreeMap<&'a str, &'a Setting>,
}

impl Given<'_> {
    fn cluster(&self, responses: &Arc<Semaphore>) -> Result<ConnectCluster, ConfigError> {
        let mut workers = self.workers()?;
        let (tls, authorization) = (self.tls(workers.iter().any(Worker::is_https))?, self.authorization()?);
        for worker in &mut workers {
            worker.tls = tls.clone().filter(|_| worker.is_https());
            worker.authorization.clone_from(&authorization);
        }
        Ok(ConnectCluster {
            name: Text::new(self.name),
            workers,
            messages: self.messages()?,
            preferred: AtomicUsize::new(0),
            responses: Arc::clone(responses),
        })
    }

    fn workers(&self) -> Result<Vec<Worker>, ConfigError> {
        let missing = || error(self.first, &format!("this Connect cluster has no URL; set {}.{URL} too", self.name));
        let setting = self.by_key.get(URL).ok_or_else(missing)?;
        if setting.value.contains('@') {
            let name = self.name;
            return Err(error(
                setting,
                &format!("move the login from the URL to {name}.{USERNAME} and {name}.{PASSWORD}"),
            ));
        }
        let urls = setting.value.split(',').map(str::trim).filter(|url| !url.is_empty());
        let workers: Option<Vec<_>> = urls.map(Worker::parse).collect();
        workers.filter(|workers| (1..=WORKERS_MAX).contains(&workers.len())).ok_or_else(|| {
            error(setting, &format!("write 1 to {WORKERS_MAX} URLs, as in http://one:8083,https://two:8443/path"))
        })
    }

    fn authorization(&self) -> Result<Option<HeaderValue>, ConfigError> {
        match (self.by_key.get(USERNAME), self.by_key.get(PASSWORD)) {
            (None, None) => Ok(None),
            (Some(user), _) if user.value.contains(':') => {
                Err(error(user, "basic authentication allows no colon here"))
            }
            (Some(user), Some(password)) => {
                let login = BASE64_STANDARD.encode(format!("{}:{}", user.value.trim(), password.value.trim()));
                let mut header = HeaderValue::try_from(format!("Basic {login}")).expect("Base64 is visible ASCII");
                header.set_sensitive(true);
                Ok(Some(header))
            }
            (Some(alone), None) | (None, Some(alone)) => {
                Err(error(alone, &format!("a login needs both {USERNAME} and {PASSWORD}")))
            }
        }
    }

    fn tls(&self, has_https: bool) -> Result<Option<TlsConnector>, ConfigError> {
        let mut of_tls = self.by_key.iter().filter(|(key, _)| key.starts_with("ssl."));
        if !has_https {
            let message = "no URL of this cluster begins with https://; change the URL, or remove this setting";
            return of_tls.next().map_or(Ok(None), |(_, setting)| Err(error(setting, message)));
        }
        let renamed = of_tls.map(|(&key, &setting)| Setting { name: key.to_owned(), ..setting.clone() });
        let security = ListenerSecurity::of_client(SecurityProtocol::Ssl, &renamed.collect::<Vec<_>>());
        TlsConnector::open(&security, &|path| std::fs::read(path)).map(Some).map_err(|error| ConfigError {
            message: format!("Connect cluster {}: {}", self.name, error.message),
            ..error
        })
    }

    fn messages(&self) -> Result<Messages, ConfigError> {
        let Some(setting) = self.by_key.get(MESSAGES) else { return Ok(Messages::Auto) };
        match setting.value.trim().to_ascii_lowercase().as_str() {
            "auto" => Ok(Messages::Auto),
            "masked" => Ok(Messages::Masked),
            "hidden" => Ok(Messages::Hidden),
            _ => Err(error(setting, "it is auto, masked or hidden")),
        }
    }
}
