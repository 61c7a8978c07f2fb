//! Writes the `producer.properties` and `consumer.properties` that the secured examples of Bitnami's image use.

use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use corelane_core::config::{BrokerConfig, ListenerSecurity, STORES, list_elements};
use corelane_core::security::KERBEROS_MODULE;
use corelane_tools::support::failure::Failure;
use corelane_tools::support::jaas_file::{MECHANISMS, module_of};
use corelane_tools::support::output::note;

use super::secrets::{BITNAMI_CONFIG, Secrets};
use super::users::{self, Login};

pub(super) const LISTENER: &str = "KAFKA_CLIENT_LISTENER_NAME";
const MECHANISM: &str = "KAFKA_CLIENT_SASL_MECHANISM";
pub(super) const VARIABLES: &[&str] = &[LISTENER, MECHANISM];
/// Marks the files that a start may replace.
const HEADER: &str = "# Each start of the container writes this file anew.\n";

/// Gives both files the stores of the client listener, and the login of the first user.
pub(super) fn write(secrets: &Secrets, config: &BrokerConfig) -> Result<(), Failure> {
    let name = secrets.get(LISTENER).unwrap_or("CLIENT");
    let mut listeners = config.listeners.iter().zip(&config.security);
    let security = listeners.find(|(listener, _)| listener.name.eq_ignore_ascii_case(name)).map(|(_, it)| it);
    let login = match security {
        Some(security) if security.protocol.has_sasl() => users::clients(secrets)?.first().copied(),
        _ => None,
    };
    let Some((security, login)) = security.zip(login) else {
        for notice in secrets.without_effect(VARIABLES, "it needs a listener with SASL, and KAFKA_CLIENT_PASSWORDS") {
            note(format!("corelane: {notice}"));
        }
        return Ok(());
    };
    let text = properties(security, secrets.get(MECHANISM), login);
    for name in ["producer.properties", "consumer.properties"] {
        let path = Path::new(BITNAMI_CONFIG).join(name);
        if let Err(error) = replace(&path, &text) {
            note(format!("corelane: {} does not get the login of {}: {error}", path.display(), login.0));
        }
    }
    Ok(())
}

fn properties(security: &ListenerSecurity, mechanism: Option<&str>, login: Login<'_>) -> String {
    // The names sort by strength: PLAIN, SCRAM-SHA-256, SCRAM-SHA-512.
    let mechanism = mechanism.or(list_elements(security.value(MECHANISMS).unwrap_or_default()).max());
    let module = mechanism.and_then(module_of).filter(|module| *module != KERBEROS_MODULE);
    let jaas = module.map(|module| users::jaas_entry(module, Some(login)).to_text());
    let mut settings = vec![
        ("security.protocol", Some(security.protocol.name())),
        ("sasl.mechanism", mechanism),
        ("sasl.jaas.config", jaas.as_deref()),
    ];
    if security.protocol.has_tls() {
        let names = STORES.iter().copied().chain(["ssl.endpoint.identification.algorithm"]);
        for name in names {
            if security.has_resolved_secret(name) {
                note(format!("corelane: the files for clients lack {name}, because it comes from a config provider"));
            } else {
                settings.push((name, security.set(name)));
            }
        }
    }
    let escape = |value: &str| value.replace('\\', r"\\").replace('\n', r"\n").replace('\r', r"\r");
    let lines = settings.into_iter().filter_map(|(name, value)| Some(format!("{name}={}\n", escape(value?))));
    HEADER.to_owned() + &lines.collect::<String>()
}

/// A file that the user has mounted stays as it is.
fn replace(path: &Path, text: &str) -> io::Result<()> {
    if fs::read(path).is_ok_and(|old| old.starts_with(HEADER.as_bytes())) {
        fs::remove_file(path)?;
    }
    OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?.write_all(text.as_bytes())
}
