//! The security of each listener: its protocol, and its settings with Kafka's precedence.
//!
//! `listener.name.external.plain.sasl.jaas.config` is for one mechanism of the listener EXTERNAL, and
//! `listener.name.external.ssl.keystore.location` is for the whole listener. Both override a setting without a prefix,
//! such as `ssl.keystore.location`, which applies to every listener.

use super::broker::{BrokerConfig, ConfigError, Reader};
use super::broker_table::BROKER;
use super::definition::{Definition, Effect, elements, find};
use super::foreign;
use super::listener::Listener;
use super::properties::{Setting, SettingSource};
use super::resolution::{Resolution, may_be_secret};
use super::roles::NodeKind;
use super::sasl::{OF_SASL, SaslConfig};
use crate::compact::CompactCollect;
use crate::security::mapping::MappingRules;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

pub(super) const LISTENER_PREFIX: &str = "listener.name.";

/// Kafka's SASL mechanisms, as they appear in the names of settings.
const MECHANISMS: &[&str] = &["plain", "scram-sha-256", "scram-sha-512", "oauthbearer", "gssapi"];

/// Settings that can be set per listener, besides `ssl.*` and `sasl.*`.
const OF_LISTENERS: &[&str] = &[
    "connections.max.reauth.ms",
    "max.connection.creation.rate",
    "max.connections",
    "num.network.threads",
    "principal.builder.class",
];

/// How a listener encrypts connections and authenticates clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SecurityProtocol {
    /// Neither encryption nor logins.
    Plaintext,
    /// TLS.
    Ssl,
    /// Logins without encryption.
    SaslPlaintext,
    /// Logins through TLS.
    SaslSsl,
}

impl SecurityProtocol {
    const ALL: [Self; 4] = [Self::Plaintext, Self::Ssl, Self::SaslPlaintext, Self::SaslSsl];

    /// Kafka's id of the protocol.
    #[must_use]
    pub const fn number(self) -> i16 {
        match self {
            Self::Plaintext => 0,
            Self::Ssl => 1,
            Self::SaslPlaintext => 2,
            Self::SaslSsl => 3,
        }
    }

    /// Its name in settings.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Plaintext => "PLAINTEXT",
            Self::Ssl => "SSL",
            Self::SaslPlaintext => "SASL_PLAINTEXT",
            Self::SaslSsl => "SASL_SSL",
        }
    }

    /// The protocol with this name, in any case.
    #[must_use]
    pub fn parse(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|protocol| protocol.name().eq_ignore_ascii_case(name))
    }

    /// Whether connections are encrypted.
    #[must_use]
    pub const fn has_tls(self) -> bool {
        matches!(self, Self::Ssl | Self::SaslSsl)
    }

    /// Whether clients log in by SASL.
    #[must_use]
    pub const fn has_sasl(self) -> bool {
        matches!(self, Self::SaslPlaintext | Self::SaslSsl)
    }
}

/// One setting as the user gave it.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Given {
    /// Its name with the listener's prefix, if it has one.
    pub(super) key: String,
    pub(super) value: String,
    pub(super) location: SettingSource,
    pub(super) resolution: Option<Arc<Resolution>>,
}

/// The security of one listener.
#[derive(Clone, PartialEq, Eq)]
pub struct ListenerSecurity {
    pub protocol: SecurityProtocol,
    /// Present if the protocol has SASL.
    pub sasl: Option<SaslConfig>,
    /// Its settings, by name without the listener prefix. A name may begin with a mechanism, as in
    /// `plain.sasl.jaas.config`.
    pub(super) settings: BTreeMap<String, Given>,
}

impl ListenerSecurity {
    /// Builds the security of an outgoing connection from a client's settings.
    #[must_use]
    pub fn of_client(protocol: SecurityProtocol, settings: &[Setting]) -> Self {
        let given = |setting: &Setting| {
            let Setting { name, value, location, resolution } = setting.clone();
            (name.clone(), Given { key: name, value, location, resolution })
        };
        Self { protocol, sasl: None, settings: settings.iter().map(given).collect_map() }
    }

    /// Value of a setting for this listener, else for all listeners, else its default. None is Kafka's null.
    #[must_use]
    pub fn value(&self, name: &str) -> Option<&str> {
        self.set(name).or_else(|| find(BROKER, name).and_then(|definition| definition.default))
    }

    /// The rules that name the users of certificates. `None` unless the protocol is SSL.
    ///
    /// # Errors
    /// A rule is malformed.
    pub fn mapping_rules(&self) -> Result<Option<MappingRules>, ConfigError> {
        const NAME: &str = "ssl.principal.mapping.rules";
        let parse = || MappingRules::parse(self.value(NAME).unwrap_or_default());
        (self.protocol == SecurityProtocol::Ssl)
            .then(parse)
            .transpose()
            .map_err(|why| self.error(NAME, &why.to_string()))
    }

    /// As [`value`](Self::value), but without the default.
    #[must_use]
    pub fn set(&self, name: &str) -> Option<&str> {
        self.settings.get(name).map(|given| given.value.as_str())
    }

    /// Value of a setting that is set for this listener alone, with its prefix.
    #[must_use]
    pub fn own(&self, name: &str) -> Option<&str> {
        self.settings.get(name).filter(|given| given.key != name).map(|given| given.value.as_str())
    }

    /// The `ssl.client.auth` that acts, if one is set. With SASL, only the listener's own setting counts, as in Kafka.
    #[must_use]
    pub fn client_auth(&self) -> Option<&str> {
        match self.protocol {
            SecurityProtocol::Ssl => self.set("ssl.client.auth"),
            SecurityProtocol::SaslSsl => self.own("ssl.client.auth"),
            SecurityProtocol::Plaintext | SecurityProtocol::SaslPlaintext => None,
        }
    }

    /// Value of a setting for one mechanism, which is in lower case, else as [`value`](Self::value).
    #[must_use]
    pub fn of_mechanism(&self, mechanism: &str, name: &str) -> Option<&str> {
        self.set(&format!("{mechanism}.{name}")).or_else(|| self.value(name))
    }

    /// As [`error`](Self::error), about the setting of one mechanism if it has one of its own.
    #[must_use]
    pub fn error_of_mechanism(&self, mechanism: &str, name: &str, message: &str) -> ConfigError {
        let own = format!("{mechanism}.{name}");
        self.error(if self.settings.contains_key(&own) { &own } else { name }, message)
    }

    /// An error about a setting of this listener, with the location where it was given.
    #[must_use]
    pub fn error(&self, name: &str, message: &str) -> ConfigError {
        let given = self.settings.get(name);
        let (key, location) =
            given.map_or((name, SettingSource::BuiltIn), |given| (given.key.as_str(), given.location.clone()));
        ConfigError::of_setting(location, key, &self.conceal(name, message))
    }

    /// Whether a config provider has supplied a secret for this setting.
    #[must_use]
    pub fn has_resolved_secret(&self, name: &str) -> bool {
        self.settings.get(name).is_some_and(|given| given.resolution.is_some() && may_be_secret(&given.key))
    }

    /// The placeholders that a mechanism's setting had, with the text around them.
    pub(super) fn written_of_mechanism(&self, mechanism: &str, name: &str) -> Option<&str> {
        let given = self.settings.get(&format!("{mechanism}.{name}")).or_else(|| self.settings.get(name))?;
        given.resolution.as_ref()?.written()
    }

    /// `text`, with the placeholders of the setting `name` instead of their values.
    fn conceal(&self, name: &str, text: &str) -> String {
        let concealed = self.settings.get(name).and_then(|it| Some(it.resolution.as_ref()?.conceal(&it.key, text)));
        concealed.unwrap_or_else(|| text.to_owned())
    }
}

/// Values may be passwords, so only names are shown.
impl fmt::Debug for ListenerSecurity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names: Vec<&String> = self.settings.values().map(|given| &given.key).collect();
        f.debug_struct("ListenerSecurity")
            .field("protocol", &self.protocol)
            .field("sasl", &self.sasl)
            .field("settings", &names)
            .finish()
    }
}

impl BrokerConfig {
    /// The listeners that other machines can reach without authentication.
    pub fn open_to_everybody(&self) -> impl Iterator<Item = &Listener> {
        let is_open = |security: &ListenerSecurity| match security.protocol {
            SecurityProtocol::Plaintext => true,
            SecurityProtocol::Ssl => security.value("ssl.client.auth") != Some("required"),
            SecurityProtocol::SaslPlaintext | SecurityProtocol::SaslSsl => false,
        };
        let listeners = self.listeners.iter().zip(&self.security);
        listeners.filter(move |(listener, security)| !listener.is_local() && is_open(security)).map(|(open, _)| open)
    }
}

/// The definition of a setting whose name may begin with a listener, and then with a mechanism.
pub(super) fn definition_of(name: &str) -> Option<&'static Definition> {
    let Some(rest) = name.strip_prefix(LISTENER_PREFIX) else { return find(BROKER, name) };
    // A listener's name may have dots too.
    rest.match_indices('.').find_map(|(dot, _)| find(BROKER, &rest[dot + 1..]))
}

/// Whether one listener may have a value of its own.
fn is_of_listeners(name: &str) -> bool {
    name.starts_with("ssl.") || name.starts_with("sasl.") || OF_LISTENERS.contains(&name)
}

impl Reader {
    /// The protocol of each listener, by its name in upper case.
    pub(super) fn security_protocols(&self) -> BTreeMap<String, String> {
        elements(self.text("listener.security.protocol.map"))
            .filter_map(|entry| entry.rsplit_once(':'))
            .map(|(name, protocol)| (name.trim().to_ascii_uppercase(), protocol.trim().to_ascii_uppercase()))
            .collect_map()
    }

    /// The security of each of `listeners`. Unsupported settings are reported as errors.
    pub(super) fn security(&mut self, listeners: &[Listener]) -> Vec<ListenerSecurity> {
        let map = self.security_protocols();
        let controllers = self.controller_listener_names();
        // Without a protocol map and without a secure listener, Kafka assumes that controller listeners are PLAINTEXT.
        let is_plain = !self.set.contains_key("listener.security.protocol.map")
            && listeners.iter().all(|listener| map.get(&listener.name).is_none_or(|name| name == "PLAINTEXT"));
        let mut all = Vec::with_capacity(listeners.len());
        for listener in listeners {
            let implied = (is_plain && controllers.contains(&listener.name)).then_some("PLAINTEXT");
            let protocol = self.protocol(listener, map.get(&listener.name).map(String::as_str).or(implied));
            let mut security = self.security_of(listener, protocol);
            if protocol.has_sasl() {
                security.sasl = Some(self.sasl(listener, &security));
            }
            all.push(security);
        }
        // Settings of the controllers' listener act too, since this broker connects to it.
        let controllers = self.controllers().filter(|_| self.kind == NodeKind::Broker);
        let controllers = controllers.and_then(|(listener, protocol)| Some((listener, protocol?)));
        let own = listeners.iter().cloned().zip(all.iter().map(|security| security.protocol));
        let protocols: Vec<(Listener, SecurityProtocol)> = own.chain(controllers).collect();
        let has_oauth = all.iter().any(|security| security.sasl.as_ref().is_some_and(|sasl| sasl.oauth.is_some()));
        self.note_idle_logins(protocols.iter().any(|(_, protocol)| protocol.has_sasl()), has_oauth);
        self.note_idle_kerberos();
        self.note_idle_tls(protocols.iter().any(|(_, protocol)| protocol.has_tls()));
        self.note_idle_of_listeners(&protocols);
        all
    }

    fn protocol(&mut self, listener: &Listener, named: Option<&str>) -> SecurityProtocol {
        let Some(named) = named else {
            let name = &listener.name;
            let message = format!("{listener} has no protocol; add {name}:PLAINTEXT to listener.security.protocol.map");
            self.fail("listeners", message);
            return SecurityProtocol::Plaintext;
        };
        SecurityProtocol::parse(named).unwrap_or_else(|| {
            let message =
                format!("{listener} asks for {named}; the protocols are PLAINTEXT, SSL, SASL_PLAINTEXT and SASL_SSL");
            self.fail("listeners", message);
            SecurityProtocol::Plaintext
        })
    }

    /// The security of a listener, apart from its users.
    pub(super) fn security_of(&self, listener: &Listener, protocol: SecurityProtocol) -> ListenerSecurity {
        ListenerSecurity { protocol, sasl: None, settings: self.settings_of(listener) }
    }

    /// The settings that apply to a listener: its own, and those without a prefix.
    fn settings_of(&self, listener: &Listener) -> BTreeMap<String, Given> {
        let given = |key: &String, value: &(String, SettingSource)| Given {
            key: key.clone(),
            value: value.0.clone(),
            location: value.1.clone(),
            resolution: self.resolutions.get(key).cloned(),
        };
        let prefix = listener.settings_prefix();
        let of_all = self.set.iter().filter(|(name, _)| is_of_listeners(name));
        let mut settings = of_all.map(|(name, value)| (name.clone(), given(name, value))).collect_map();
        let own = self.set.iter().filter_map(|(key, value)| Some((key.strip_prefix(&prefix)?, key, value)));
        settings.extend(own.map(|(name, key, value)| (name.to_owned(), given(key, value))));
        settings
    }

    /// Adds a notice for each setting with a listener prefix that has no effect.
    fn note_idle_of_listeners(&mut self, protocols: &[(Listener, SecurityProtocol)]) {
        let prefixes = protocols.iter().map(|(listener, protocol)| (listener.settings_prefix(), *protocol));
        let prefixes: Vec<_> = prefixes.collect();
        let prefixed = self.set.iter().filter(|(key, _)| key.starts_with(LISTENER_PREFIX));
        let idle = prefixed.filter_map(|(key, _)| Some((key.clone(), self.why_idle(key, &prefixes)?)));
        for (key, reason) in idle.collect::<Vec<_>>() {
            self.note_no_effect(&key, &reason);
        }
    }

    /// Why a setting of one listener does nothing. None if it acts.
    fn why_idle(&self, key: &str, prefixes: &[(String, SecurityProtocol)]) -> Option<String> {
        let of_listener = prefixes.iter().find_map(|(prefix, protocol)| Some((key.strip_prefix(prefix)?, protocol)));
        let Some((name, protocol)) = of_listener else {
            let mut controllers = elements(self.text("controller.listener.names")).map(str::to_ascii_lowercase);
            if self.kind == NodeKind::Single
                && controllers.any(|name| key.starts_with(&format!("{LISTENER_PREFIX}{name}.")))
            {
                return Some("a single node keeps its controller listener closed".to_owned());
            }
            return Some("no listener in `listeners` has this name".to_owned());
        };
        let of_mechanism = MECHANISMS.iter().find_map(|mechanism| name.strip_prefix(mechanism)?.strip_prefix('.'));
        let name = of_mechanism.unwrap_or(name);
        let Some(definition) = find(BROKER, name) else { return Some(foreign::reason(name)) };
        if !is_of_listeners(name) {
            return Some(format!("it is for the whole broker; write it as {name}"));
        }
        match definition.effect_on(self.kind) {
            Effect::Idle(reason) => Some(reason.to_owned()),
            Effect::Acts if OF_SASL.contains(&name) && !protocol.has_sasl() => {
                Some("the listener has no SASL".to_owned())
            }
            Effect::Acts if name.starts_with("ssl.") && !protocol.has_tls() => {
                Some("the listener has no TLS".to_owned())
            }
            Effect::Acts | Effect::DefaultOnly => None,
        }
    }
}

impl Listener {
    /// The prefix of this listener's own settings.
    pub(super) fn settings_prefix(&self) -> String {
        format!("{LISTENER_PREFIX}{}.", self.name.to_ascii_lowercase())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::parse_properties;

    #[test]
    fn the_listeners_own_setting_is_stronger_than_that_of_all() {
        let text = "listeners=PLAINTEXT://:1,Ext.1://:2\nlistener.security.protocol.map=PLAINTEXT:PLAINTEXT,ext.1:plaintext\n\
                    ssl.keystore.location=all\nlistener.name.ext.1.ssl.keystore.location=own\nssl.client.auth=required\n\
                    connections.max.reauth.ms=5\nlistener.name.ext.1.plain.connections.max.reauth.ms=6\n";
        let (config, _) = BrokerConfig::from_settings(&parse_properties("f", text).unwrap()).unwrap();
        let [plain, external] = &config.security[..] else { panic!("two listeners") };
        assert_eq!(plain.value("ssl.keystore.location"), Some("all"));
        assert_eq!(external.value("ssl.keystore.location"), Some("own"));
        assert_eq!((external.own("ssl.keystore.location"), external.own("ssl.client.auth")), (Some("own"), None));
        assert_eq!((external.value("ssl.client.auth"), external.set("ssl.keystore.type")), (Some("required"), None));
        assert_eq!(external.value("ssl.keystore.type"), Some("JKS"));
        assert_eq!(external.of_mechanism("plain", "connections.max.reauth.ms"), Some("6"));
        assert_eq!(external.of_mechanism("scram-sha-256", "connections.max.reauth.ms"), Some("5"));
        let error = external.error("ssl.keystore.location", "no such file").to_string();
        assert_eq!(error, "f:4: listener.name.ext.1.ssl.keystore.location: no such file");
        assert!(!format!("{external:?}").contains("required"), "values may be secrets");
    }

    #[test]
    fn listeners_are_open_that_others_reach_without_a_login() {
        let text = "listeners=PLAINTEXT://localhost:1,A://127.0.0.1:2,B://[::1]:3,C://:4,D://10.0.0.1:5,E://:6\n\
                    listener.security.protocol.map=PLAINTEXT:PLAINTEXT,A:PLAINTEXT,B:PLAINTEXT,C:PLAINTEXT,D:PLAINTEXT,E:SASL_PLAINTEXT\n\
                    sasl.enabled.mechanisms=SCRAM-SHA-256";
        let (config, _) = BrokerConfig::from_settings(&parse_properties("f", text).unwrap()).unwrap();
        let open: Vec<String> = config.open_to_everybody().map(ToString::to_string).collect();
        assert_eq!(open, ["C://:4", "D://10.0.0.1:5"]);
    }

    #[test]
    fn settings_of_a_listener_that_do_nothing_are_named() {
        let read = |line: &str| BrokerConfig::from_settings(&parse_properties("f", line).unwrap());
        for (line, expected) in [
            ("listener.name.other.ssl.client.auth=none", "no listener in `listeners` has this name"),
            ("listener.name.plaintext.num.io.threads=3", "it is for the whole broker; write it as num.io.threads"),
            ("listener.name.plaintext.quite.unknown=3", "Kafka has no broker setting of this name"),
        ] {
            let (_, notices) = read(line).unwrap();
            let [notice] = &notices[..] else { panic!("{notices:?}") };
            assert!(notice.message.ends_with(&format!("has no effect: {expected}")), "{notice}");
        }
        assert!(read("listener.name.plaintext.ssl.client.auth=perhaps").is_err());
    }
}
