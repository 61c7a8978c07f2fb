//! Turns the sections of a JAAS file into `sasl.jaas.config` settings, with the precedence of Kafka's `JaasContext`.
//!
//! A setting wins over the section `<listener>.KafkaServer`, which wins over `KafkaServer`. Clients use `KafkaClient`.

use std::path::Path;

use corelane_core::config::{
    Notice, SecurityProtocol, Setting, SettingSource, last_value, list_elements, listener_names, listener_protocols,
};
use corelane_core::security::{JaasEntry, JaasFile, KERBEROS_MODULE, OAUTHBEARER_MODULE, PLAIN_MODULE, SCRAM_MODULE};

use super::broker_settings::read_small_text;
use super::failure::Failure;
use super::java_options::JavaOptions;

const JAAS: &str = "sasl.jaas.config";
pub const MECHANISMS: &str = "sasl.enabled.mechanisms";
/// Kafka's default mechanism.
const KERBEROS: &str = "GSSAPI";
pub const CONTROLLER_MECHANISM: &str = "sasl.mechanism.controller.protocol";

/// A mechanism of a listener that has no `sasl.jaas.config` yet.
pub struct MissingLogin {
    /// In lower case.
    pub listener: String,
    pub module: &'static str,
    /// The name of the setting that it lacks.
    pub setting: String,
}

pub fn missing_logins(settings: &[Setting]) -> Vec<MissingLogin> {
    let mut missing = Vec::<MissingLogin>::new();
    for (listener, _) in listener_protocols(settings).into_iter().filter(|(_, protocol)| protocol.has_sasl()) {
        let own = last_value(settings, &format!("listener.name.{listener}.{MECHANISMS}"));
        // A broker only connects to the listener of the controllers.
        let listens = listener_names(settings).any(|name| name.eq_ignore_ascii_case(&listener));
        let enabled = own.or(last_value(settings, MECHANISMS)).or(listens.then_some(KERBEROS)).unwrap_or_default();
        let enabled = list_elements(enabled).filter(|mechanism| listens || *mechanism != KERBEROS);
        let outgoing = last_value(settings, CONTROLLER_MECHANISM).or((!listens).then_some(KERBEROS));
        let outgoing = outgoing.filter(|_| is_of_controllers(settings, &listener));
        for mechanism in enabled.chain(outgoing) {
            let setting = format!("listener.name.{listener}.{}.{JAAS}", mechanism.to_ascii_lowercase());
            let is_new = last_value(settings, &setting).is_none() && missing.iter().all(|it| it.setting != setting);
            if let Some(module) = module_of(mechanism).filter(|_| is_new) {
                missing.push(MissingLogin { listener: listener.clone(), module, setting });
            }
        }
    }
    missing
}

pub fn is_of_controllers(settings: &[Setting], listener: &str) -> bool {
    let names = last_value(settings, "controller.listener.names").unwrap_or_default();
    list_elements(names).any(|name| name.eq_ignore_ascii_case(listener))
}

pub fn module_of(mechanism: &str) -> Option<&'static str> {
    match mechanism {
        "PLAIN" => Some(PLAIN_MODULE),
        "SCRAM-SHA-256" | "SCRAM-SHA-512" => Some(SCRAM_MODULE),
        "OAUTHBEARER" => Some(OAUTHBEARER_MODULE),
        KERBEROS => Some(KERBEROS_MODULE),
        _ => None,
    }
}

pub fn has_password(module: &str) -> bool {
    module == PLAIN_MODULE || module == SCRAM_MODULE
}

/// The logins that the JAAS file adds to a broker's settings.
pub(super) fn broker_settings(java: &JavaOptions, settings: &[Setting]) -> Result<Vec<Setting>, Notice> {
    let Some(source) = Source::of(java) else { return Ok(Vec::new()) };
    let missing = missing_logins(settings);
    if missing.is_empty() {
        return Err(source.notice(&format!("has no effect: no listener has a SASL mechanism without {JAAS}")));
    }
    let (file, mut found) = (source.read()?, Vec::new());
    for MissingLogin { listener, module, setting } in missing {
        let sections = [&format!("{listener}.KafkaServer"), "KafkaServer"];
        match source.setting(&file, &sections, module, setting)? {
            None if module == PLAIN_MODULE || module == KERBEROS_MODULE => return Err(source.lacks(&sections)),
            setting => found.extend(setting),
        }
    }
    if found.is_empty() { Err(source.lacks(&["KafkaServer"])) } else { Ok(found) }
}

/// Whether a broker must not start with a faulty JAAS file. SCRAM has its users elsewhere.
pub(super) fn is_needed(settings: &[Setting]) -> bool {
    missing_logins(settings).iter().any(|missing| missing.module != SCRAM_MODULE)
}

/// The login of a client that uses SASL and has none in its settings.
pub(super) fn client_setting(settings: &[Setting]) -> Result<Option<Setting>, Failure> {
    const SECTIONS: &[&str] = &["KafkaClient"];
    let value = |name| last_value(settings, name).map(str::trim);
    let has_sasl = value("security.protocol").and_then(SecurityProtocol::parse).is_some_and(SecurityProtocol::has_sasl);
    let mechanism = value("sasl.mechanism");
    let module = module_of(mechanism.unwrap_or(KERBEROS)).filter(|_| has_sasl && value(JAAS).is_none());
    let java = JavaOptions::of_process();
    let Some((module, source)) = module.zip(Source::of(&java)) else { return Ok(None) };
    let setting = source.read().and_then(|file| source.setting(&file, SECTIONS, module, JAAS.to_owned()));
    let setting = setting.and_then(|setting| setting.ok_or_else(|| source.lacks(SECTIONS)));
    setting.map(Some).map_err(|problem| Failure::new(problem.to_string()))
}

/// The JAAS file as the options name it.
struct Source<'a> {
    path: &'a str,
    variable: &'a SettingSource,
    java: &'a JavaOptions,
}

impl<'a> Source<'a> {
    fn of(java: &'a JavaOptions) -> Option<Self> {
        java.jaas_file().map(|(path, variable)| Self { path, variable, java })
    }

    fn read(&self) -> Result<JaasFile, Notice> {
        let text = read_small_text(Path::new(self.path)).map_err(|failure| {
            Notice::new(
                self.variable.clone(),
                format!("{failure}; correct the path of the JAAS file, or its permissions"),
            )
        })?;
        JaasFile::parse(&text).map_err(|error| Notice::new(self.line(error.line), error.to_string()))
    }

    /// The setting `name` for `module`, from the first of `sections` that the file has.
    fn setting(
        &self,
        file: &JaasFile,
        sections: &[&str],
        module: &str,
        name: String,
    ) -> Result<Option<Setting>, Notice> {
        let Some(section) = sections.iter().find_map(|name| file.section(name)) else { return Ok(None) };
        let (mut entry, location) = (merge(&section.entries, module), self.line(section.line));
        for value in entry.options.values_mut() {
            *value = self.java.expand(value).ok_or_else(|| {
                Notice::new(
                    location.clone(),
                    "a value in this section has a ${name} that is not set; add -Dname=value to KAFKA_OPTS".into(),
                )
            })?;
        }
        Ok(Some(Setting { name, value: entry.to_text(), location, resolution: None }))
    }

    fn line(&self, line: u32) -> SettingSource {
        SettingSource::File { path: self.path.into(), line }
    }

    fn lacks(&self, sections: &[&str]) -> Notice {
        self.notice(&format!("has no section {}; add one", sections.join(" or ")))
    }

    fn notice(&self, problem: &str) -> Notice {
        Notice::new(self.variable.clone(), format!("the JAAS file {} {problem}", self.path))
    }
}

/// One entry with the options that Kafka finds in a section for `module`. The first value of an option wins.
fn merge(entries: &[JaasEntry], module: &str) -> JaasEntry {
    let is_of_kafka = |it: &str| has_password(it) || it == OAUTHBEARER_MODULE || it == KERBEROS_MODULE;
    // A class of the user's own may check the passwords. The validation says that it cannot run.
    if module == PLAIN_MODULE
        && let Some(foreign) = entries.iter().find(|entry| !is_of_kafka(&entry.module))
    {
        return foreign.clone();
    }
    if module == KERBEROS_MODULE
        && let Some(other) = entries.first().filter(|_| entries.iter().all(|entry| entry.module != module))
    {
        return other.clone();
    }
    let mut merged = JaasEntry { module: module.to_owned(), options: [].into() };
    for entry in entries {
        for (name, value) in &entry.options {
            // Java logs in with the first name and password of the section, whichever of the two modules has them.
            let is_login = matches!(name.as_str(), "username" | "password") && has_password(&entry.module);
            if entry.module == module || (is_login && has_password(module)) {
                merged.options.entry(name.clone()).or_insert_with(|| value.clone());
            }
        }
    }
    merged
}
