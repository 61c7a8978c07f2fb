//! How clients log in on a listener with SASL.

use super::broker::{BrokerConfig, Reader};
use super::definition::elements;
use super::kerberos::KerberosConfig;
use super::listener::Listener;
use super::oauth::{CALLBACK, OF_OAUTHBEARER, OauthConfig};
use super::security::ListenerSecurity;
use crate::security::kerberos::Acceptor;
use crate::security::sasl::{Mechanism, PlainUsers};
use crate::security::tokens::TokenRules;
use crate::security::{JaasEntry, KERBEROS_MODULE, OAUTHBEARER_MODULE, PLAIN_MODULE, Principal, SCRAM_MODULE};
use std::collections::BTreeMap;

const MECHANISMS: &str = "sasl.enabled.mechanisms";
const JAAS: &str = "sasl.jaas.config";
const REAUTH: &str = "connections.max.reauth.ms";
const PRINCIPAL_BUILDER: &str = "principal.builder.class";

/// Settings that act on listeners with SASL only.
pub(super) const OF_SASL: &[&str] = &[
    "connection.failed.authentication.delay.ms",
    REAUTH,
    PRINCIPAL_BUILDER,
    MECHANISMS,
    JAAS,
    CALLBACK,
    "sasl.server.max.receive.size",
];

/// How clients log in on one listener.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SaslConfig {
    /// The enabled mechanisms (`sasl.enabled.mechanisms`), each with the milliseconds after which a client must
    /// re-authenticate, if it must (`connections.max.reauth.ms`).
    pub mechanisms: BTreeMap<Mechanism, Option<u64>>,
    /// The users of PLAIN (`sasl.jaas.config`).
    pub plain_users: PlainUsers,
    /// How the tokens of OAUTHBEARER are checked, if clients may use it.
    pub oauth: Option<OauthConfig>,
    /// How tickets are checked, if clients may use GSSAPI.
    pub kerberos: Option<KerberosConfig>,
    /// Bytes of the largest request before the login (`sasl.server.max.receive.size`).
    pub request_bytes_max: usize,
    /// Delay of the response to a failed login (`connection.failed.authentication.delay.ms`).
    pub failure_delay_ms: u64,
}

impl BrokerConfig {
    /// The secret and lifetimes of delegation tokens; `None` if tokens are disabled.
    #[must_use]
    pub fn token_rules(&self) -> Option<TokenRules> {
        let time_ms = |name| self.value(name).and_then(|text| text.parse().ok()).unwrap_or_default();
        let secret = self.value("delegation.token.secret.key").filter(|secret| !secret.is_empty())?;
        let lifetime_ms = time_ms("delegation.token.max.lifetime.ms");
        Some(TokenRules::new(secret, time_ms("delegation.token.expiry.time.ms"), lifetime_ms))
    }

    /// Interval between checks for expired tokens.
    #[must_use]
    pub fn token_check_ms(&self) -> u64 {
        let text = self.value("delegation.token.expiry.check.interval.ms");
        text.and_then(|text| text.parse().ok()).unwrap_or_default()
    }
}

impl Reader {
    /// How clients log in on `listener`, which has SASL.
    pub(super) fn sasl(&mut self, listener: &Listener, security: &ListenerSecurity) -> SaslConfig {
        let number = |name| security.value(name).and_then(|text| text.parse::<i64>().ok()).unwrap_or_default();
        let mut sasl = SaslConfig {
            request_bytes_max: usize::try_from(number("sasl.server.max.receive.size")).unwrap_or_default(),
            failure_delay_ms: u64::try_from(self.number("connection.failed.authentication.delay.ms"))
                .unwrap_or_default(),
            ..SaslConfig::default()
        };
        for name in elements(security.value(MECHANISMS).unwrap_or_default()) {
            let Some(mechanism) = Mechanism::parse(name) else {
                let known = Mechanism::ALL.map(Mechanism::name).join(", ");
                let message = format!("this version does not have {name}, only {known}");
                self.errors.push(security.error(MECHANISMS, &message));
                continue;
            };
            let prefix = name.to_ascii_lowercase();
            if mechanism != Mechanism::OauthBearer && security.of_mechanism(&prefix, CALLBACK).is_some() {
                let message = "a Java class of your own cannot check passwords here; remove the line";
                self.errors.push(security.error_of_mechanism(&prefix, CALLBACK, message));
            }
            let reauth_ms = security.of_mechanism(&prefix, REAUTH).and_then(|text| text.parse().ok());
            sasl.mechanisms.insert(mechanism, reauth_ms.filter(|ms| *ms > 0));
            match self.login_module(listener, security, mechanism) {
                entry if mechanism == Mechanism::OauthBearer => {
                    let options = entry.map(|entry| entry.options).unwrap_or_default();
                    sasl.oauth = Some(self.oauth(listener, security, &options));
                }
                Some(entry) if mechanism == Mechanism::Gssapi => sasl.kerberos = self.kerberos(security, &entry),
                Some(entry) if mechanism == Mechanism::Plain => {
                    sasl.plain_users = PlainUsers::from_options(entry.options);
                    if sasl.plain_users.is_empty() {
                        let key = format!("{}plain.{JAAS}", listener.settings_prefix());
                        let message =
                            format!("{key} has no users, so nobody can log in by PLAIN; add user_NAME=\"PASSWORD\"");
                        self.notice(&key, message);
                    }
                }
                _ => {}
            }
        }
        if sasl.mechanisms.is_empty() && self.errors.is_empty() {
            self.errors.push(security.error(MECHANISMS, "names no mechanism; set it to PLAIN or SCRAM-SHA-512"));
        }
        let is_builder = |class| class == "org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder";
        if !security.value(PRINCIPAL_BUILDER).is_none_or(is_builder) {
            let message =
                format!("a Java class of your own cannot name users here; they are {}", Principal::user("NAME".into()));
            self.errors.push(security.error(PRINCIPAL_BUILDER, &(message + "; remove the line")));
        }
        sasl
    }

    /// The JAAS entry of a mechanism. SCRAM needs none, because its users are in the metadata.
    fn login_module(
        &mut self,
        listener: &Listener,
        security: &ListenerSecurity,
        mechanism: Mechanism,
    ) -> Option<JaasEntry> {
        let module = match mechanism {
            Mechanism::Plain => PLAIN_MODULE,
            Mechanism::Scram(_) => SCRAM_MODULE,
            Mechanism::OauthBearer => OAUTHBEARER_MODULE,
            Mechanism::Gssapi => KERBEROS_MODULE,
        };
        let prefix = mechanism.name().to_ascii_lowercase();
        let Some(text) = security.set(&format!("{prefix}.{JAAS}")) else {
            let key = format!("{}{prefix}.{JAAS}", listener.settings_prefix());
            let problem = match mechanism {
                Mechanism::Plain => {
                    format!("has no users for PLAIN; add a line {key}={module} required user_NAME=\"PASSWORD\";")
                }
                Mechanism::Gssapi if security.set(MECHANISMS).is_none() => format!(
                    "has SASL, whose default mechanism is Kerberos, and no keytab; add a line like \
                     {MECHANISMS}=SCRAM-SHA-512, or {key}={}",
                    Acceptor::EXAMPLE
                ),
                Mechanism::Gssapi => format!("has no keytab for Kerberos; add a line {key}={}", Acceptor::EXAMPLE),
                Mechanism::Scram(_) | Mechanism::OauthBearer => return None,
            };
            self.fail("listeners", format!("{listener} {problem}"));
            return None;
        };
        let error = match JaasEntry::parse(text) {
            Ok(entry) if entry.module == module => return Some(entry),
            Ok(entry) => {
                format!("{} cannot run here; the login module of {} is {module}", entry.module, mechanism.name())
            }
            Err(error) => error.to_string(),
        };
        self.errors.push(security.error_of_mechanism(&prefix, JAAS, &error));
        None
    }

    /// Adds a notice for each broker-wide SASL setting that has no effect.
    pub(super) fn note_idle_logins(&mut self, has_sasl: bool, has_oauth: bool) {
        let of_tokens = OF_OAUTHBEARER.iter().filter(|name| !has_oauth && self.set.contains_key(**name));
        for key in of_tokens.copied().collect::<Vec<_>>() {
            self.note_no_effect(key, "no listener in `listeners` has OAUTHBEARER");
        }
        for key in OF_SASL.iter().filter(|name| self.set.contains_key(**name)).copied().collect::<Vec<_>>() {
            let reason = if !has_sasl {
                "no listener in `listeners` has SASL"
            } else if key == JAAS {
                "a broker reads it with a listener and a mechanism in front, as in \
                 listener.name.sasl_plaintext.plain.sasl.jaas.config"
            } else {
                continue;
            };
            self.note_no_effect(key, reason);
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::config::{BrokerConfig, parse_properties};

    const LISTENERS: &str =
        "listeners=EXTERNAL://localhost:1\nlistener.security.protocol.map=EXTERNAL:SASL_PLAINTEXT\n";
    const PLAIN: &str = "listener.name.external.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required";

    fn read(text: &str) -> Result<(BrokerConfig, Vec<String>), Vec<String>> {
        match BrokerConfig::from_settings(&parse_properties("f", &format!("{LISTENERS}{text}")).unwrap()) {
            Ok((config, notices)) => Ok((config, notices.iter().map(ToString::to_string).collect())),
            Err(errors) => Err(errors.iter().map(ToString::to_string).collect()),
        }
    }

    #[test]
    fn mechanisms_have_their_users_and_lifetimes() {
        let text = format!(
            "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256\n{PLAIN} \\\n username=\"a\" user_alice=\"s\";\n\
             connections.max.reauth.ms=5000\nlistener.name.external.plain.connections.max.reauth.ms=0\n\
             sasl.server.max.receive.size=1000"
        );
        let (config, notices) = read(&text).unwrap();
        assert_eq!(notices, [""; 0]);
        let sasl = config.security[0].sasl.as_ref().unwrap();
        let lifetimes: Vec<_> = sasl.mechanisms.iter().map(|(mechanism, ms)| (mechanism.name(), *ms)).collect();
        assert_eq!(lifetimes, [("PLAIN", None), ("SCRAM-SHA-256", Some(5_000))]);
        assert_eq!((sasl.request_bytes_max, sasl.failure_delay_ms), (1_000, 100));
        assert!(!sasl.plain_users.is_empty());
    }

    #[test]
    fn what_nobody_could_log_in_by_is_refused_with_the_remedy() {
        for (text, expected) in [
            ("", "f:1: listeners: EXTERNAL://localhost:1 has SASL, whose default mechanism is Kerberos"),
            (
                "sasl.enabled.mechanisms=GSSAPI",
                "f:1: listeners: EXTERNAL://localhost:1 has no keytab for Kerberos; add a line listener.name.external.gssapi.",
            ),
            ("sasl.enabled.mechanisms=NTLM", "f:3: sasl.enabled.mechanisms: this version does not have NTLM"),
            (
                "sasl.enabled.mechanisms=OAUTHBEARER",
                "f:3: sasl.enabled.mechanisms: EXTERNAL://localhost:1 has OAUTHBEARER, and nothing says by which keys",
            ),
            (
                "sasl.enabled.mechanisms=PLAIN",
                "f:1: listeners: EXTERNAL://localhost:1 has no users for PLAIN; add a line listener.name.external.plain.sasl.jaas.config=org.",
            ),
            (
                &format!("sasl.enabled.mechanisms=PLAIN\n{PLAIN} user_a=\"Secret\""),
                "f:4: listener.name.external.plain.sasl.jaas.config: it does not end with a semicolon",
            ),
            (
                "sasl.enabled.mechanisms=SCRAM-SHA-256\nlistener.name.external.scram-sha-256.sasl.jaas.config=com.sun.security.auth.module.Krb5LoginModule required;",
                "f:4: listener.name.external.scram-sha-256.sasl.jaas.config: com.sun.security.auth.module.Krb5LoginModule cannot run here",
            ),
            (
                "sasl.enabled.mechanisms=SCRAM-SHA-256\nprincipal.builder.class=my.Class",
                "f:4: principal.builder.class: a Java class",
            ),
            (
                "sasl.enabled.mechanisms=SCRAM-SHA-256\nsasl.server.callback.handler.class=my.Class",
                "f:4: sasl.server.callback.handler.class: a Java class",
            ),
        ] {
            let errors = read(text).unwrap_err();
            let [error] = &errors[..] else { panic!("{text}: {errors:?}") };
            assert!(error.starts_with(expected), "{text}: {error}");
            assert!(!error.contains("Secret"), "{error}");
        }
    }

    #[test]
    fn lines_of_logins_that_do_nothing_are_named() {
        let (_, notices) = read("sasl.enabled.mechanisms=SCRAM-SHA-256\nsasl.jaas.config=x").unwrap();
        let [notice] = &notices[..] else { panic!("{notices:?}") };
        assert!(notice.contains("sasl.jaas.config has no effect: a broker reads it with a listener"), "{notice}");
        let plain = "listeners=PLAINTEXT://localhost:1\nlistener.security.protocol.map=PLAINTEXT:PLAINTEXT\nconnections.max.reauth.ms=5\n\
                     listener.name.plaintext.sasl.enabled.mechanisms=PLAIN\nlistener.name.external.sasl.enabled.mechanisms=PLAIN";
        let (_, notices) = read(plain).unwrap();
        assert_eq!(notices.iter().filter(|notice| notice.contains("has no effect: ")).count(), 3, "{notices:?}");
        let (_, notices) = read(&format!("sasl.enabled.mechanisms=PLAIN\n{PLAIN};")).unwrap();
        let [notice] = &notices[..] else { panic!("{notices:?}") };
        assert!(notice.contains("nobody can log in by PLAIN"), "{notice}");
    }
}
