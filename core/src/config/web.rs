//! Settings of the web console and the schema registry. Both are clients of their own broker.

use super::broker::Reader;
use super::listener::Listener;
use super::properties::{Setting, SettingSource};
use super::security::{ListenerSecurity, SecurityProtocol};
use crate::metadata::check_topic_name;
use crate::security::client::Credentials;

const CONSOLE: &str = "corelane.console.address";
const PASSWORD: &str = "corelane.console.password";
const REGISTRY: &str = "corelane.registry.address";
const TOPIC: &str = "corelane.registry.topic";
const LISTENER: &str = "corelane.web.listener.name";
const CLIENT_CONFIG: &str = "corelane.web.client.config";
/// The settings of Kafka Connect clusters begin with this, followed by a name that the operator chooses. They have no
/// definitions, so DescribeConfigs hides their values.
pub const CONNECT_PREFIX: &str = "corelane.console.connect.";

/// Where the console and the registry are served, and how they reach the broker.
#[derive(Clone)]
pub struct WebConfig {
    /// Host and port of the console (`corelane.console.address`).
    pub console_address: Option<(String, u16)>,
    /// The password of `admin`, where users do not log in at the broker (`corelane.console.password`).
    pub console_password: Option<String>,
    /// How fast all searches together may read (`corelane.console.search.bytes.per.second`).
    pub search_bytes_per_second: u64,
    /// The settings that begin with [`CONNECT_PREFIX`]. The console checks them.
    pub kafka_connect: Vec<Setting>,
    /// Host and port of the registry (`corelane.registry.address`).
    pub registry_address: Option<(String, u16)>,
    /// The topic that stores the schemas (`corelane.registry.topic`).
    pub registry_topic: String,
    /// How both reach the broker.
    pub access: WebAccess,
    /// The key store for HTTPS (`corelane.web.ssl.*`).
    pub https: Option<ListenerSecurity>,
}

/// How the console and the registry reach the broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WebAccess {
    /// Through a listener, given as an index into `listeners`.
    Listener(usize),
    /// As this file of client settings says.
    ClientConfig(String),
}

impl ListenerSecurity {
    /// The listener's SASL mechanisms that take a name and a password.
    #[must_use]
    pub fn password_mechanisms(&self) -> Vec<String> {
        let names = self.sasl.iter().flat_map(|sasl| sasl.mechanisms.keys()).map(|mechanism| mechanism.name());
        names.filter(|name| Credentials::MECHANISMS.contains(name)).map(str::to_owned).collect()
    }
}

impl Reader {
    pub(super) fn web(&mut self, listeners: &[Listener], security: &[ListenerSecurity]) -> Option<WebConfig> {
        let (console_address, registry_address) = (self.http_address(CONSOLE), self.http_address(REGISTRY));
        if console_address.is_none() {
            self.note_idle("corelane.console.", &format!("{CONSOLE} is not set"));
        }
        if registry_address.is_none() {
            self.note_idle("corelane.registry.", &format!("{REGISTRY} is not set"));
        }
        if console_address.is_none() && registry_address.is_none() {
            self.note_idle("corelane.web.", &format!("neither {CONSOLE} nor {REGISTRY} is set"));
            return None;
        }
        let registry_topic = self.text(TOPIC).to_owned();
        if let Err(why) = check_topic_name(&registry_topic) {
            self.fail(TOPIC, why.to_string());
        }
        Some(WebConfig {
            console_address,
            console_password: self.non_empty(PASSWORD),
            search_bytes_per_second: self.number("corelane.console.search.bytes.per.second").unsigned_abs(),
            kafka_connect: self.kafka_connect(),
            registry_address,
            registry_topic,
            access: self.web_access(listeners, security)?,
            https: self.https(),
        })
    }

    fn kafka_connect(&self) -> Vec<Setting> {
        let given = self.set.iter().filter(|(name, _)| name.starts_with(CONNECT_PREFIX));
        given
            .map(|(name, (value, at))| Setting {
                name: name.clone(),
                value: value.clone(),
                location: at.clone(),
                resolution: self.resolutions.get(name).cloned(),
            })
            .collect()
    }

    fn non_empty(&self, name: &str) -> Option<String> {
        Some(self.text(name).to_owned()).filter(|text| !text.is_empty())
    }

    fn note_idle(&mut self, prefix: &str, reason: &str) {
        let idle = self.set.keys().filter(|name| name.starts_with(prefix) && !name.ends_with(".address"));
        for name in idle.cloned().collect::<Vec<_>>() {
            self.note_no_effect(&name, reason);
        }
    }

    /// Prefers a listener with passwords, so that ACLs apply to each user. A listener with the protocol SSL is never
    /// taken: its settings have the broker's own certificate, and every visitor would act as the broker.
    fn web_access(&mut self, listeners: &[Listener], security: &[ListenerSecurity]) -> Option<WebAccess> {
        let name = self.non_empty(LISTENER);
        if let Some(file) = self.non_empty(CLIENT_CONFIG) {
            if name.is_some() {
                self.fail(LISTENER, format!("{CLIENT_CONFIG} is set too; remove one of them"));
            }
            return Some(WebAccess::ClientConfig(file));
        }
        let is_allowed =
            |listener: &Listener| name.as_ref().is_none_or(|name| listener.name.eq_ignore_ascii_case(name));
        let find = |fits: fn(&ListenerSecurity) -> bool| {
            listeners.iter().zip(security).position(|(listener, security)| is_allowed(listener) && fits(security))
        };
        let found = find(|security| !security.password_mechanisms().is_empty())
            .or_else(|| find(|security| security.protocol == SecurityProtocol::Plaintext));
        if found.is_none() {
            let message = format!(
                "the console and the registry need one of `listeners` that is PLAINTEXT or has logins by PLAIN or SCRAM; \
                 name one, or name a file with a client's settings in {CLIENT_CONFIG}"
            );
            self.fail(LISTENER, message);
        }
        found.map(WebAccess::Listener)
    }

    fn https(&self) -> Option<ListenerSecurity> {
        let setting = |(name, (value, location)): (&String, &(String, SettingSource))| {
            let resolution = self.resolutions.get(name).cloned();
            let name = name.strip_prefix("corelane.web.").filter(|name| name.starts_with("ssl.key"))?;
            Some(Setting { name: name.to_owned(), value: value.clone(), location: location.clone(), resolution })
        };
        let settings: Vec<Setting> = self.set.iter().filter_map(setting).collect();
        let mut security = ListenerSecurity::of_client(SecurityProtocol::Ssl, &settings);
        // Errors name a setting as the user wrote it.
        security.settings.values_mut().for_each(|given| given.key.insert_str(0, "corelane.web."));
        (!settings.is_empty()).then_some(security)
    }
}
