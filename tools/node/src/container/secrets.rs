//! The variables and mounted files by which the images of apache/kafka and Bitnami name key stores and users.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use corelane_core::config::{Notice, SecurityProtocol, Setting, SettingSource, last_value, listener_protocols};
use corelane_tools::support::failure::Failure;
use corelane_tools::support::jaas_file::is_of_controllers;

use super::{client_files, stores, users};

/// The settings folder of Bitnami's image. Its start copies the mounted folder over it.
pub(super) const BITNAMI_CONFIG: &str = "/opt/bitnami/kafka/config";
const BITNAMI_MOUNTED_CONFIG: &str = "/bitnami/kafka/config";
const ALLOW_PLAINTEXT: &str = "ALLOW_PLAINTEXT_LISTENER";

/// Older names of Bitnami's variables.
const ALIASES: [(&str, &str); 3] = [
    ("KAFKA_BROKER_USER", users::CLIENT_USERS),
    ("KAFKA_BROKER_PASSWORD", users::CLIENT_PASSWORDS),
    ("KAFKA_CLIENT_LISTENER", client_files::LISTENER),
];

pub(super) struct Secrets {
    variables: BTreeMap<&'static str, String>,
    mounted: PathBuf,
}

impl Secrets {
    /// Takes its variables out of `all`, so that they do not count as settings.
    pub(super) fn take(all: &mut BTreeMap<String, String>, mounted: Option<&Path>) -> Self {
        let lists = [users::VARIABLES, stores::APACHE_VARIABLES, stores::BITNAMI_VARIABLES, client_files::VARIABLES];
        let names = lists.concat().into_iter().chain([ALLOW_PLAINTEXT]).map(|name| (name, name));
        let mut variables = BTreeMap::new();
        for (given, name) in ALIASES.into_iter().chain(names) {
            // These also tell `Environment` to apply Bitnami's defaults.
            let stays = given == ALLOW_PLAINTEXT || given.starts_with("KAFKA_TLS_");
            let value = if stays { all.get(given).cloned() } else { all.remove(given) };
            variables.extend(value.filter(|value| !value.is_empty()).map(|value| (name, value)));
        }
        let secrets = Self { variables, mounted: mounted.unwrap_or(Path::new(BITNAMI_MOUNTED_CONFIG)).to_owned() };
        // Stores in Bitnami's places must come with its demand for client certificates.
        if stores::has_bitnami_key_store(&secrets) && !all.contains_key("KAFKA_SSL_KEYSTORE_LOCATION") {
            all.entry(stores::TYPE.to_owned()).or_default();
        }
        secrets
    }

    /// Drops the users, as Bitnami's image does beside a settings file.
    pub(super) fn drop_users(&mut self) -> Vec<Notice> {
        let notices = self.without_effect(users::VARIABLES, "the mounted server.properties decides on logins");
        self.variables.retain(|name, _| !users::VARIABLES.contains(name));
        notices
    }

    /// An empty variable counts as unset.
    pub(super) fn get(&self, variable: &str) -> Option<&str> {
        self.variables.get(variable).map(String::as_str)
    }

    /// The path of a file in Bitnami's settings folders, if it exists.
    pub(super) fn mounted(&self, name: &str) -> Option<PathBuf> {
        [self.mounted.join(name), Path::new(BITNAMI_CONFIG).join(name)].into_iter().find(|path| path.exists())
    }

    /// A notice for each of `variables` that is set.
    pub(super) fn without_effect(&self, variables: &[&str], reason: &str) -> Vec<Notice> {
        let set = variables.iter().filter(|variable| self.get(variable).is_some());
        set.map(|variable| notice(variable, format!("it has no effect: {reason}"))).collect()
    }

    pub(super) fn check_plaintext(&self, settings: &[Setting]) -> Result<(), Failure> {
        let value = self.get(ALLOW_PLAINTEXT).unwrap_or_default().trim().to_ascii_lowercase();
        let mut listeners = listener_protocols(settings);
        if listeners.len() > 1 {
            listeners.retain(|name, _| !is_of_controllers(settings, name));
        }
        let is_plain = listeners.values().all(|protocol| *protocol == SecurityProtocol::Plaintext);
        if is_plain && matches!(value.as_str(), "no" | "false" | "0") {
            return Err(Failure::new(format!(
                "{ALLOW_PLAINTEXT}: it is `{value}`, but clients need neither TLS nor SASL"
            ))
            .remedy("Secure a listener in KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP, or remove this variable."));
        }
        Ok(())
    }
}

pub(super) fn notice(variable: &str, message: String) -> Notice {
    Notice::new(SettingSource::Environment(variable.into()), message)
}

/// Adds a setting that `variable` stands for, unless the user has set it by its own name.
pub(super) fn add_default(settings: &mut Vec<Setting>, variable: &str, name: &str, value: &str) {
    if last_value(settings, name).is_none() {
        let location = SettingSource::Environment(variable.into());
        settings.push(Setting { name: name.to_owned(), value: value.to_owned(), location, resolution: None });
    }
}
