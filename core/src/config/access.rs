//! Settings for outgoing connections. The tools use the settings of Kafka's clients. A broker connects to controllers
//! and other brokers with the settings that it has for their listeners.

use std::sync::Arc;

use super::broker::{ConfigError, Reader};
use super::definition::elements;
use super::kerberos::{PREFIX, SERVICE};
use super::listener::Listener;
use super::properties::{Setting, SettingSource};
use super::roles::NodeKind;
use super::security::{ListenerSecurity, SecurityProtocol};
use crate::security::KERBEROS_MODULE;
use crate::security::client::Credentials;
use crate::security::kerberos::Initiator;

const PROTOCOL: &str = "security.protocol";
const MECHANISM: &str = "sasl.mechanism";
const JAAS: &str = "sasl.jaas.config";
/// Kafka's default mechanism.
const KERBEROS: &str = "GSSAPI";

/// The settings needed to connect to a listener.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Access {
    /// The protocol, and with TLS the trust store and the key store.
    pub security: ListenerSecurity,
    /// The login, if the listener has SASL.
    pub credentials: Option<Arc<Credentials>>,
}

impl Access {
    /// Access without TLS and without a login.
    pub(super) fn plain() -> Self {
        Self { security: ListenerSecurity::of_client(SecurityProtocol::Plaintext, &[]), credentials: None }
    }

    /// Present if the login is by GSSAPI.
    #[must_use]
    pub fn kerberos(&self) -> Option<&Initiator> {
        match self.credentials.as_deref()? {
            Credentials::Kerberos(initiator) => Some(initiator),
            Credentials::Password(_) => None,
        }
    }

    /// Reads the settings of a client: `security.protocol`, `sasl.*` and `ssl.*`.
    ///
    /// # Errors
    /// A setting is invalid. The error names it and the remedy.
    pub fn of_client(settings: &[Setting]) -> Result<Self, ConfigError> {
        let find = |name: &str| settings.iter().rfind(|setting| setting.name == name);
        let value = |name: &str| find(name).map(|setting| setting.value.trim());
        let wrong = |name: &str, message: String| {
            let location =
                find(name).or(find(PROTOCOL)).map_or(SettingSource::BuiltIn, |setting| setting.location.clone());
            ConfigError::of_setting(location, name, &message)
        };
        let protocol = SecurityProtocol::parse(value(PROTOCOL).unwrap_or("PLAINTEXT"))
            .ok_or_else(|| wrong(PROTOCOL, "it is PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL".to_owned()))?;
        let security = ListenerSecurity::of_client(protocol, settings);
        if !protocol.has_sasl() {
            return Ok(Self { security, credentials: None });
        }
        let has_kerberos = value(JAAS).is_some_and(|text| text.contains(KERBEROS_MODULE));
        let mechanism = value(MECHANISM).or(has_kerberos.then_some(KERBEROS)).ok_or_else(|| {
            let known = Credentials::MECHANISMS.join(", ");
            let remedy = format!("set it to one of {known}, or to {KERBEROS} for the ticket from kinit");
            wrong(MECHANISM, format!("it is not set, and Kafka's default is Kerberos; {remedy}"))
        })?;
        Credentials::check_mechanism(mechanism).map_err(|why| wrong(MECHANISM, why.to_string()))?;
        let credentials = match value(JAAS) {
            Some(text) => {
                Credentials::read(mechanism, JAAS, text, value(SERVICE)).map_err(|why| wrong(JAAS, why.to_string()))?
            }
            None if mechanism == KERBEROS => {
                Credentials::Kerberos(Arc::new(Initiator::of_ticket_cache(value(SERVICE))))
            }
            None => {
                let example = Credentials::example(mechanism);
                return Err(wrong(JAAS, format!("it is not set, and says as whom to log in: {example}")));
            }
        };
        Ok(Self { security, credentials: Some(Arc::new(credentials)) })
    }
}

impl Reader {
    /// The listener of the controllers and its protocol. Every node of a cluster connects to it.
    pub(super) fn controllers(&self) -> Option<(Listener, Option<SecurityProtocol>)> {
        if self.kind == NodeKind::Single {
            return None;
        }
        let name = elements(self.text("controller.listener.names")).next()?.to_ascii_uppercase();
        // Without a protocol map, Kafka assumes that the controller listener is PLAINTEXT.
        let is_mapped = self.set.contains_key("listener.security.protocol.map");
        let protocol = match self.security_protocols().get(&name) {
            Some(protocol) => SecurityProtocol::parse(protocol),
            None => (!is_mapped).then_some(SecurityProtocol::Plaintext),
        };
        Some((Listener { name, host: String::new(), port: 0 }, protocol))
    }

    /// How a node connects to the controllers.
    pub(super) fn access_to_controllers(&mut self) -> Access {
        let Some((listener, protocol)) = self.controllers() else { return Access::plain() };
        let known_errors = self.errors.len();
        let access = self.access(&listener, protocol, "sasl.mechanism.controller.protocol");
        // The only controller connects to none until it gets company.
        if self.kind != NodeKind::Broker && !self.names_other_controllers() {
            self.errors.truncate(known_errors);
        }
        access
    }

    /// How a broker connects to other brokers. They use the same listener settings as it does.
    pub(super) fn access_to_brokers(&mut self, listener: Option<&Listener>) -> Access {
        const SETTING: &str = "sasl.mechanism.inter.broker.protocol";
        let Some(listener) = listener else { return Access::plain() };
        let protocol = self.security_protocols().remove(&listener.name);
        let access = self.access(listener, protocol.and_then(|name| SecurityProtocol::parse(&name)), SETTING);
        if let Some(credentials) = &access.credentials {
            let enabled = access.security.value("sasl.enabled.mechanisms").unwrap_or_default();
            if !elements(enabled).any(|name| name == credentials.mechanism()) {
                let mechanism = credentials.mechanism();
                let message = format!(
                    "{} does not allow authentication by {mechanism}; add it to sasl.enabled.mechanisms",
                    listener.name
                );
                self.fail(SETTING, message);
            }
        }
        access
    }

    /// How a broker connects to a listener. `setting` names the mechanism.
    fn access(&mut self, listener: &Listener, protocol: Option<SecurityProtocol>, setting: &str) -> Access {
        let security = self.security_of(listener, protocol.unwrap_or(SecurityProtocol::Plaintext));
        let credentials =
            if security.protocol.has_sasl() { self.credentials(listener, &security, setting) } else { None };
        Access { security, credentials: credentials.map(Arc::new) }
    }

    fn credentials(&mut self, listener: &Listener, security: &ListenerSecurity, setting: &str) -> Option<Credentials> {
        let known = Credentials::MECHANISMS.join(", ");
        let mechanism = self.text(setting).trim().to_owned();
        let name = format!("{}.{JAAS}", mechanism.to_ascii_lowercase());
        if !self.set.contains_key(setting) && security.set(&name).is_none() {
            self.lacks(&format!(
                "{setting}, by which it logs in on {}: Kafka's default is Kerberos, for which it has no keytab; set it to \
                 one of {known}, {KERBEROS}",
                listener.name
            ));
            return None;
        }
        if let Err(why) = Credentials::check_mechanism(&mechanism) {
            self.fail(setting, why.to_string());
            return None;
        }
        let key = format!("{}{name}", listener.settings_prefix());
        let Some(text) = security.set(&name) else {
            let example = Credentials::example(&mechanism);
            self.fail(setting, format!("it has no credentials; add a line {key}={example}"));
            return None;
        };
        match Credentials::read(&mechanism, &key, text, security.of_mechanism(PREFIX, SERVICE)) {
            Ok(credentials) => Some(credentials),
            Err(why) => {
                self.errors.push(security.error(&name, &why.to_string()));
                None
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{BrokerConfig, parse_properties};

    const SCRAM: &str = "org.apache.kafka.common.security.scram.ScramLoginModule required";
    const CLUSTER: &str = "process.roles=broker\nnode.id=2\ncontroller.quorum.bootstrap.servers=c1:9093\n\
                           controller.listener.names=CONTROLLER\nlisteners=INTERNAL://h:1\n\
                           inter.broker.listener.name=INTERNAL\nsasl.enabled.mechanisms=SCRAM-SHA-256,SCRAM-SHA-512\n";

    fn client(text: &str) -> Result<Access, String> {
        Access::of_client(&parse_properties("f", text).unwrap()).map_err(|error| error.to_string())
    }

    fn broker(text: &str) -> Result<(BrokerConfig, Vec<String>), Vec<String>> {
        match BrokerConfig::from_settings(&parse_properties("f", &format!("{CLUSTER}{text}")).unwrap()) {
            Ok((config, notices)) => Ok((config, notices.iter().map(ToString::to_string).collect())),
            Err(errors) => Err(errors.iter().map(ToString::to_string).collect()),
        }
    }

    #[test]
    fn clients_are_configured_like_those_of_kafka() {
        assert_eq!(client("").unwrap().security.protocol, SecurityProtocol::Plaintext);
        let text = format!(
            "security.protocol=SASL_SSL\nsasl.mechanism=SCRAM-SHA-512\nssl.truststore.location=ca.pem\n\
             sasl.jaas.config={SCRAM} username=\"alice\" password=\"Secret\";"
        );
        let access = client(&text).unwrap();
        assert_eq!(access.security.value("ssl.truststore.location"), Some("ca.pem"));
        assert_eq!(access.security.value("ssl.endpoint.identification.algorithm"), Some("https"));
        assert!(access.credentials.is_some() && !format!("{access:?}").contains("Secret"), "{access:?}");
        for (text, expected) in [
            ("security.protocol=TLS", "f:1: security.protocol: it is PLAINTEXT, SSL,"),
            ("security.protocol=SASL_SSL", "f:1: sasl.mechanism: it is not set, and Kafka's default is Kerberos"),
            (
                "security.protocol=SASL_SSL\nsasl.mechanism=NTLM",
                "f:2: sasl.mechanism: this version cannot authenticate by NTLM",
            ),
            ("security.protocol=SASL_SSL\nsasl.mechanism=PLAIN", "f:1: sasl.jaas.config: it is not set"),
            (
                "security.protocol=SASL_SSL\nsasl.mechanism=PLAIN\nsasl.jaas.config=Secret",
                "f:3: sasl.jaas.config: the word `required` must follow",
            ),
        ] {
            let error = client(text).unwrap_err();
            assert!(error.starts_with(expected) && !error.contains("Secret"), "{text}: {error}");
        }
    }

    #[test]
    fn brokers_reach_each_listener_with_its_own_settings() {
        let text = format!(
            "listener.security.protocol.map=INTERNAL:SASL_SSL,CONTROLLER:SASL_PLAINTEXT\n\
             sasl.mechanism.inter.broker.protocol=SCRAM-SHA-512\nsasl.mechanism.controller.protocol=SCRAM-SHA-256\n\
             listener.name.internal.scram-sha-512.sasl.jaas.config={SCRAM} username=\"b\" password=\"x\";\n\
             listener.name.controller.scram-sha-256.sasl.jaas.config={SCRAM} username=\"c\" password=\"x\";\n\
             ssl.truststore.location=all\nlistener.name.internal.ssl.truststore.location=own"
        );
        let (config, notices) = broker(&text).unwrap();
        assert_eq!(notices, [""; 0]);
        let cluster = config.cluster;
        let login = |access: &Access| format!("{:?}", access.credentials.as_ref().unwrap());
        assert_eq!(
            (login(&cluster.brokers), login(&cluster.controllers)),
            ("b by SCRAM-SHA-512".to_owned(), "c by SCRAM-SHA-256".to_owned())
        );
        assert_eq!(cluster.brokers.security.value("ssl.truststore.location"), Some("own"));
        assert_eq!(cluster.controllers.security.value("ssl.truststore.location"), Some("all"));
    }

    #[test]
    fn a_broker_that_could_not_log_in_does_not_start() {
        const MAP: &str = "listener.security.protocol.map=INTERNAL:PLAINTEXT,CONTROLLER:SASL_SSL\n";
        for (text, expected) in [
            (
                MAP.to_owned(),
                "f:1: process.roles: a broker of a cluster needs sasl.mechanism.controller.protocol, by which it logs in on CONTROLLER",
            ),
            (
                format!("{MAP}sasl.mechanism.controller.protocol=GSSAPI"),
                "f:9: sasl.mechanism.controller.protocol: it has no credentials; add a line listener.name.controller.gssapi.sasl.jaas.config=com.sun.",
            ),
            (
                format!("{MAP}sasl.mechanism.controller.protocol=PLAIN"),
                "f:9: sasl.mechanism.controller.protocol: it has no credentials; add a line listener.name.controller.plain.sasl.jaas.config=org.",
            ),
            (
                format!(
                    "{MAP}sasl.mechanism.controller.protocol=SCRAM-SHA-256\n\
                     listener.name.controller.scram-sha-256.sasl.jaas.config={SCRAM};"
                ),
                "f:10: listener.name.controller.scram-sha-256.sasl.jaas.config: it has no credentials; add username=",
            ),
            (
                "listener.security.protocol.map=INTERNAL:SASL_SSL,CONTROLLER:PLAINTEXT\n\
                     sasl.mechanism.inter.broker.protocol=PLAIN\nlistener.name.internal.plain.sasl.jaas.config=\
                     org.apache.kafka.common.security.plain.PlainLoginModule required username=\"a\" password=\"b\";"
                    .to_owned(),
                "f:9: sasl.mechanism.inter.broker.protocol: INTERNAL does not allow authentication by PLAIN",
            ),
        ] {
            let errors = broker(&text).unwrap_err();
            let [error] = &errors[..] else { panic!("{text}: {errors:?}") };
            assert!(error.starts_with(expected), "{text}: {error}");
        }
    }
}
