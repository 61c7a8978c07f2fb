//! Translates the settings of kcat and librdkafka to those of Kafka's Java clients.

use std::path::Path;

use corelane_core::config::{SecurityProtocol, Setting};
use corelane_core::security::{JaasEntry, KERBEROS_MODULE};

use super::arguments::{parse_settings, read_text};
use super::client_settings::ClientSettings;
use super::failure::Failure;

/// librdkafka's name and Java's name of the same setting.
const SYNONYMS: &[(&str, &str)] = &[
    ("metadata.broker.list", "bootstrap.servers"),
    ("sasl.mechanisms", "sasl.mechanism"),
    ("compression.codec", "compression.type"),
    ("request.required.acks", "acks"),
    ("queue.buffering.max.ms", "linger.ms"),
    ("message.timeout.ms", "delivery.timeout.ms"),
    ("max.in.flight", "max.in.flight.requests.per.connection"),
    ("fetch.wait.max.ms", "fetch.max.wait.ms"),
    ("fetch.message.max.bytes", "max.partition.fetch.bytes"),
    ("schema.registry.basic.auth.user.info", "basic.auth.user.info"),
];
const KEYTAB: &str = "sasl.kerberos.keytab";
/// A file with one of these is not written for Java.
const OWN_NAMES: &[&str] = &["sasl.username", "sasl.password", "ssl.ca.location", "ssl.key.location"];

pub(crate) fn java_name(name: &str) -> &str {
    SYNONYMS.iter().find(|(own, _)| *own == name).map_or(name, |(_, java)| java)
}

/// Whether a file with these settings is one for kcat.
pub(super) fn is_for_kcat<'a>(mut names: impl Iterator<Item = &'a str> + Clone) -> bool {
    names.clone().any(|name| OWN_NAMES.contains(&name)) && names.all(|name| name != "sasl.jaas.config")
}

/// Whether a backslash in this setting of a file for kcat is an ordinary character. kcat knows only `\:` and `\=`.
pub(super) fn is_literal(name: &str) -> bool {
    matches!(name, "sasl.username" | "sasl.password" | "ssl.key.password" | "ssl.keystore.password")
}

/// Parses a file for Java's clients or for kcat.
pub(super) fn parse(path: &Path, text: &str) -> Result<Vec<Setting>, Failure> {
    fn name(line: &str) -> &str {
        line.split('=').next().unwrap_or_default().trim()
    }
    let lines = text.split_inclusive(['\n', '\r']);
    if !is_for_kcat(lines.clone().map(name)) {
        return parse_settings(path, text);
    }
    let for_java = |line: &str| match is_literal(name(line)) {
        true => line.replace("\\:", ":").replace("\\=", "=").replace('\\', "\\\\"),
        false => line.to_owned(),
    };
    parse_settings(path, &lines.map(for_java).collect::<String>())
}

/// Translates the login, the certificates, and values that Java spells differently. If Java's setting is there too,
/// librdkafka's stays unused.
pub(super) fn translate(settings: &mut ClientSettings) -> Result<(), Failure> {
    for setting in settings.iter_mut() {
        let java = match (setting.name.as_str(), setting.value.trim()) {
            ("ssl.endpoint.identification.algorithm", "none") => "",
            ("auto.offset.reset", "smallest" | "beginning") => "earliest",
            ("auto.offset.reset", "largest" | "end") => "latest",
            _ => continue,
        };
        java.clone_into(&mut setting.value);
    }
    let Some(protocol) = settings.get("security.protocol").and_then(SecurityProtocol::parse) else { return Ok(()) };
    if protocol.has_sasl() && !settings.has_any(&["sasl.jaas.config"]) {
        match settings.get("sasl.mechanism") {
            Some("GSSAPI") | None if settings.has_any(&[KEYTAB]) => translate_keytab(settings)?,
            _ => translate_login(settings)?,
        }
    }
    if protocol.has_tls() && !settings.has_any(&["ssl.truststore.location", "ssl.truststore.certificates"]) {
        translate_authorities(settings)?;
    }
    if protocol.has_tls() && !settings.has_any(&["ssl.keystore.location", "ssl.keystore.key"]) {
        translate_key(settings)?;
    }
    Ok(())
}

fn translate_login(settings: &mut ClientSettings) -> Result<(), Failure> {
    let (user, password) = match (settings.remove("sasl.username"), settings.remove("sasl.password")) {
        (None, None) => return Ok(()),
        (Some(user), None) => return Err(incomplete(&user, "sasl.password")),
        (None, Some(password)) => return Err(incomplete(&password, "sasl.username")),
        (Some(user), Some(password)) => (user, password),
    };
    let module = if settings.get("sasl.mechanism") == Some("PLAIN") { "plain.Plain" } else { "scram.Scram" };
    let quoted = |text: &str| text.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n").replace('\r', "\\r");
    let jaas = format!(
        "org.apache.kafka.common.security.{module}LoginModule required username=\"{}\" password=\"{}\";",
        quoted(&user.value),
        quoted(&password.value)
    );
    settings.set("sasl.jaas.config", &jaas, &user.location);
    Ok(())
}

fn translate_keytab(settings: &mut ClientSettings) -> Result<(), Failure> {
    const PRINCIPAL: &str = "sasl.kerberos.principal";
    let Some(keytab) = settings.remove(KEYTAB) else { return Ok(()) };
    let principal = settings.remove(PRINCIPAL).ok_or_else(|| incomplete(&keytab, PRINCIPAL))?;
    let mut entry = JaasEntry { module: KERBEROS_MODULE.to_owned(), options: [].into() };
    for (name, value) in [("useKeyTab", "true"), ("keyTab", &keytab.value), ("principal", &principal.value)] {
        entry.options.insert(name.to_owned(), value.trim().to_owned());
    }
    settings.set("sasl.jaas.config", &entry.to_text(), &keytab.location);
    Ok(())
}

fn translate_authorities(settings: &mut ClientSettings) -> Result<(), Failure> {
    let Some(given) = take_pem(settings, "ssl.ca") else { return Ok(()) };
    // `probe` means the machine's authorities, which are the default here.
    if given.value != "probe" {
        settings.set("ssl.truststore.certificates", &read_pem(&given)?, &given.location);
        settings.set("ssl.truststore.type", "PEM", &given.location);
    }
    Ok(())
}

fn translate_key(settings: &mut ClientSettings) -> Result<(), Failure> {
    match (take_pem(settings, "ssl.key"), take_pem(settings, "ssl.certificate")) {
        (None, None) => {}
        (Some(key), None) => return Err(incomplete(&key, "ssl.certificate.location")),
        (None, Some(chain)) => return Err(incomplete(&chain, "ssl.key.location")),
        (Some(key), Some(chain)) => {
            // Either file may hold both parts.
            settings.set("ssl.keystore.key", &sections(&key, "PRIVATE KEY")?, &key.location);
            settings.set("ssl.keystore.certificate.chain", &sections(&chain, "CERTIFICATE")?, &chain.location);
            settings.set("ssl.keystore.type", "PEM", &key.location);
        }
    }
    Ok(())
}

/// Takes `STEM.location`, which names a file, or else `STEM.pem`, which holds the text.
fn take_pem(settings: &mut ClientSettings, stem: &str) -> Option<Setting> {
    let mut take = |form| settings.remove(&format!("{stem}.{form}")).filter(|setting| !setting.value.is_empty());
    take("location").or_else(|| take("pem"))
}

fn read_pem(setting: &Setting) -> Result<String, Failure> {
    if setting.name.ends_with(".pem") {
        return Ok(setting.value.clone());
    }
    let path = Path::new(&setting.value);
    let text = if path.is_dir() { read_hashed_directory(path) } else { read_text(path) };
    text.map_err(|failure| failure.during(&format!("{}: {}", setting.location, setting.name)))
}

/// Like OpenSSL, trusts only the files that are named by a hash, such as `5ed36f99.0`.
fn read_hashed_directory(directory: &Path) -> Result<String, Failure> {
    let mut texts = Vec::new();
    for entry in std::fs::read_dir(directory)? {
        let path = entry?.path();
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let is_hash = name.split_once('.').is_some_and(|(hash, number)| {
            hash.len() == 8 && u32::from_str_radix(hash, 16).is_ok() && number.parse::<u32>().is_ok()
        });
        if is_hash && path.is_file() {
            texts.push(read_text(&path)?);
        }
    }
    if texts.is_empty() {
        return Err(Failure::new(format!("{} has no certificate that is named by its hash", directory.display()))
            .remedy("Name the certificate's file, or run `openssl rehash` on the directory."));
    }
    Ok(texts.join("\n"))
}

/// The PEM sections whose label ends with `label`.
fn sections(setting: &Setting, label: &str) -> Result<String, Failure> {
    const BEGIN: &str = "-----BEGIN ";
    let text = read_pem(setting)?;
    let has_label = |section: &&str| section.split_once("-----").is_some_and(|(found, _)| found.ends_with(label));
    let found: String = text.split(BEGIN).skip(1).filter(has_label).flat_map(|section| [BEGIN, section]).collect();
    if found.is_empty() {
        return Err(Failure::new(format!("{}: {}: it has no {label} in PEM format", setting.location, setting.name)));
    }
    Ok(found)
}

fn incomplete(given: &Setting, missing: &str) -> Failure {
    Failure::new(format!("{}: {}: set {missing} too", given.location, given.name))
}
