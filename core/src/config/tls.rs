//! TLS settings: the stores that can change at run time, and notices for settings that no listener uses.

use std::path::Path;

use super::broker::{BrokerConfig, Reader};
use super::broker_table::BROKER;
use super::definition::{Effect, find};
use super::describe::ConfigSource;
use super::listener::Listener;
use super::properties::SettingSource;
use super::security::{Given, LISTENER_PREFIX, ListenerSecurity};

/// The trust store that `--cluster` and `--join` write to the first data directory.
pub const CLUSTER_TRUST_STORE: &str = "ca.p12";

/// The settings of the key store and the trust store. Kafka changes them at run time only with the prefix of a TLS
/// listener, never for the whole broker.
pub const STORES: &[&str] = &[
    "ssl.key.password",
    "ssl.keystore.certificate.chain",
    "ssl.keystore.key",
    "ssl.keystore.location",
    "ssl.keystore.password",
    "ssl.keystore.type",
    "ssl.truststore.certificates",
    "ssl.truststore.location",
    "ssl.truststore.password",
    "ssl.truststore.type",
];

/// Whether a setting is about a store of some listener.
pub(super) fn is_of_store(key: &str) -> bool {
    let name = key.strip_prefix(LISTENER_PREFIX).and_then(|rest| rest.find(".ssl.").map(|dot| &rest[dot + 1..]));
    name.is_some_and(|name| STORES.contains(&name))
}

impl BrokerConfig {
    /// Whether a listener trusts the keys that `--cluster` and `--join` make.
    #[must_use]
    pub fn has_cluster_keys(&self) -> bool {
        let store = Path::new(&self.log_dir).join(CLUSTER_TRUST_STORE);
        let trusts = |it: &ListenerSecurity| it.set("ssl.truststore.location").map(Path::new) == Some(&store);
        self.security.iter().any(|security| security.protocol.has_tls() && trusts(security))
    }

    /// The listener with TLS whose key store or trust store a setting is about.
    #[must_use]
    pub fn listener_of_store(&self, key: &str) -> Option<usize> {
        let is_its = |listener: usize| {
            let name = self.listeners.get(listener).and_then(|it| key.strip_prefix(&it.settings_prefix()));
            name.is_some_and(|name| STORES.contains(&name))
        };
        (0..self.listeners.len()).find(|listener| self.has_tls(*listener) && is_its(*listener))
    }

    /// Whether connections to a listener are encrypted.
    #[must_use]
    pub fn has_tls(&self, listener: usize) -> bool {
        self.security.get(listener).is_some_and(|security| security.protocol.has_tls())
    }

    /// The security of a listener, with the stores that were set at run time.
    #[must_use]
    pub fn renewed_security(&self, listener: usize) -> Option<ListenerSecurity> {
        Some(self.with_renewed_stores(self.security.get(listener)?, &self.listeners.get(listener)?.name))
    }

    /// `security`, with the stores that were set for the listener of that name while the broker runs.
    #[must_use]
    pub fn with_renewed_stores(&self, security: &ListenerSecurity, listener: &str) -> ListenerSecurity {
        let mut security = security.clone();
        let prefix = Listener { name: listener.to_owned(), host: String::new(), port: 0 }.settings_prefix();
        for name in STORES {
            let key = format!("{prefix}{name}");
            if let Some(value) = self.set_by(ConfigSource::DynamicBroker, &key) {
                let value = value.to_owned();
                security.settings.insert(
                    (*name).to_owned(),
                    Given { key, value, location: SettingSource::BuiltIn, resolution: None },
                );
            }
        }
        security
    }
}

impl Reader {
    /// Adds a notice for each changed TLS setting if no listener has TLS.
    pub(super) fn note_idle_tls(&mut self, has_tls: bool) {
        let acts = |key: &str, value: &str| {
            let definition = find(BROKER, key).filter(|_| key.starts_with("ssl."));
            definition.is_some_and(|row| row.effect == Effect::Acts && row.default != Some(value))
        };
        let changed = self.set.iter().filter(|(key, (value, _))| !has_tls && acts(key, value));
        for key in changed.map(|(key, _)| key.clone()).collect::<Vec<_>>() {
            self.note_no_effect(&key, "no listener in `listeners` has TLS");
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::config::{BrokerConfig, parse_properties};

    #[test]
    fn settings_are_named_that_no_listener_with_tls_reads() {
        for (protocol, line, expected) in [
            ("PLAINTEXT", "ssl.client.auth=required", "no listener in `listeners` has TLS"),
            ("PLAINTEXT", "listener.name.a.ssl.keystore.location=x", "the listener has no TLS"),
            ("PLAINTEXT", "ssl.client.auth=none", ""),
            ("SSL", "listener.name.a.ssl.keystore.location=x", ""),
            ("SSL", "ssl.keystore.location=x", ""),
            ("SSL", "ssl.provider=x", "it chooses a part of Java"),
        ] {
            let text = format!("listeners=A://localhost:1\nlistener.security.protocol.map=A:{protocol}\n{line}");
            let (_, notices) = BrokerConfig::from_settings(&parse_properties("f", &text).unwrap()).unwrap();
            let notices: Vec<String> = notices.iter().map(ToString::to_string).collect();
            assert_eq!(notices.len(), usize::from(!expected.is_empty()), "{line}: {notices:?}");
            assert!(notices.concat().ends_with(expected), "{line}: {notices:?}");
        }
    }
}
