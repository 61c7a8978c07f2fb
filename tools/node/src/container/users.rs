//! The users that the variables of Bitnami's image name.
//!
//! That image gives a user without a password the password `bitnami`. Here such a user does not exist.

use std::collections::BTreeMap;

use corelane_core::compact::CompactCollect;
use corelane_core::config::{BrokerConfig, Notice, Setting, last_value, list_elements, listener_protocols};
use corelane_core::security::sasl::{Hash, NewUser};
use corelane_core::security::{JaasEntry, PLAIN_MODULE};
use corelane_tools::support::failure::Failure;
use corelane_tools::support::jaas_file::{
    CONTROLLER_MECHANISM, MECHANISMS, has_password, is_of_controllers, missing_logins,
};
use corelane_tools::support::java_options::JavaOptions;
use corelane_tools::support::random::random_bits;

use super::secrets::{Secrets, add_default, notice};

pub(super) const CLIENT_USERS: &str = "KAFKA_CLIENT_USERS";
pub(super) const CLIENT_PASSWORDS: &str = "KAFKA_CLIENT_PASSWORDS";
pub(super) const VARIABLES: &[&str] =
    &[CLIENT_USERS, CLIENT_PASSWORDS, BROKERS.user, BROKERS.password, CONTROLLERS.user, CONTROLLERS.password];
const DEFAULT_MECHANISMS: &str = "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512";

/// A name and its password.
pub(super) type Login<'a> = (&'a str, &'a str);

/// The variables of the login by which nodes reach each other, and the setting of its mechanism.
struct NodeLogin {
    user: &'static str,
    default_user: &'static str,
    password: &'static str,
    mechanism: &'static str,
}

const BROKERS: NodeLogin = NodeLogin {
    user: "KAFKA_INTER_BROKER_USER",
    default_user: "user",
    password: "KAFKA_INTER_BROKER_PASSWORD",
    mechanism: "sasl.mechanism.inter.broker.protocol",
};
const CONTROLLERS: NodeLogin = NodeLogin {
    user: "KAFKA_CONTROLLER_USER",
    default_user: "controller_user",
    password: "KAFKA_CONTROLLER_PASSWORD",
    mechanism: CONTROLLER_MECHANISM,
};

impl NodeLogin {
    fn on_listener(settings: &[Setting], listener: &str) -> Option<&'static Self> {
        if is_of_controllers(settings, listener) {
            return Some(&CONTROLLERS);
        }
        let value = |name| last_value(settings, name);
        let of_brokers = value("inter.broker.listener.name").or(value("security.inter.broker.protocol"));
        of_brokers.unwrap_or("INTERNAL").eq_ignore_ascii_case(listener).then_some(&BROKERS)
    }

    fn get<'a>(&self, secrets: &'a Secrets) -> Option<Login<'a>> {
        Some((secrets.get(self.user).unwrap_or(self.default_user), secrets.get(self.password)?))
    }
}

pub(super) fn clients(secrets: &Secrets) -> Result<Vec<Login<'_>>, Failure> {
    fn words(list: Option<&str>) -> Vec<&str> {
        list.unwrap_or_default().split([',', ';', ' ', '\t', '\r', '\n']).filter(|word| !word.is_empty()).collect()
    }
    let passwords = secrets.get(CLIENT_PASSWORDS);
    let (names, passwords) = (words(secrets.get(CLIENT_USERS).or(passwords.and(Some("user")))), words(passwords));
    if names.len() != passwords.len() {
        let (names, passwords) = (names.len(), passwords.len());
        return Err(Failure::new(format!("{CLIENT_USERS} lists {names}, and {CLIENT_PASSWORDS} lists {passwords}"))
            .remedy("Give each user one password. Commas, semicolons and blanks separate them."));
    }
    Ok(names.into_iter().zip(passwords).collect())
}

/// The entry by which `login` logs in.
pub(super) fn jaas_entry(module: &str, login: Option<Login<'_>>) -> JaasEntry {
    let options = login.into_iter().flat_map(|(name, password)| [("username", name), ("password", password)]);
    JaasEntry {
        module: module.to_owned(),
        options: options.map(|(key, it)| (key.to_owned(), it.to_owned())).collect_map(),
    }
}

/// Adds the mechanisms and logins of the listeners with SASL. Returns notices about missing and unused variables.
pub(super) fn add(
    secrets: &Secrets,
    is_bitnami: bool,
    java: &JavaOptions,
    settings: &mut Vec<Setting>,
) -> Result<Vec<Notice>, Failure> {
    let mut listeners = listener_protocols(settings);
    listeners.retain(|_, protocol| protocol.has_sasl());
    if listeners.is_empty() {
        // A dedicated controller stores the SCRAM users of the brokers' listeners.
        let unused = if last_value(settings, "process.roles") == Some("controller") { &[] } else { VARIABLES };
        return Ok(secrets.without_effect(unused, "no listener has SASL, so nobody logs in"));
    }
    let has_users = VARIABLES.iter().any(|variable| secrets.get(variable).is_some());
    if !has_users && !is_bitnami {
        return Ok(Vec::new());
    }
    let has_bitnami_logins = has_users || java.jaas_file().is_some() || last_value(settings, MECHANISMS).is_none();
    add_default(settings, CLIENT_USERS, MECHANISMS, DEFAULT_MECHANISMS);
    for listener in listeners.keys().filter(|_| has_bitnami_logins) {
        // SCRAM users are the same on all listeners, so clients could log in to the controllers without this.
        if is_of_controllers(settings, listener) {
            let mechanism = last_value(settings, CONTROLLER_MECHANISM).unwrap_or("PLAIN").to_owned();
            add_default(settings, CONTROLLERS.user, &format!("listener.name.{listener}.{MECHANISMS}"), &mechanism);
        }
    }
    if secrets.mounted("kafka_jaas.conf").is_some() || (java.jaas_file().is_some() && !(has_users && is_bitnami)) {
        return Ok(secrets.without_effect(VARIABLES, "the JAAS file has the logins, apart from the users of SCRAM"));
    }
    add_logins(secrets, has_users, settings)
}

fn add_logins(secrets: &Secrets, has_users: bool, settings: &mut Vec<Setting>) -> Result<Vec<Notice>, Failure> {
    let (clients, mut notices) = (clients(secrets)?, Vec::new());
    for missing in missing_logins(settings).into_iter().filter(|missing| has_password(missing.module)) {
        let node = NodeLogin::on_listener(settings, &missing.listener);
        let has_clients = !is_of_controllers(settings, &missing.listener);
        let own = node.and_then(|node| node.get(secrets));
        let mut entry = jaas_entry(missing.module, own);
        if missing.module == PLAIN_MODULE {
            let users = clients.iter().copied().filter(|_| has_clients).chain(own);
            entry.options.extend(users.map(|(name, password)| (format!("user_{name}"), password.to_owned())));
        }
        let variables = [node.map(|node| node.password), has_clients.then_some(CLIENT_PASSWORDS)];
        for variable in variables.into_iter().flatten().filter(|variable| secrets.get(variable).is_none()) {
            let notice = notice(variable, "it is not set, and Bitnami's default password does not apply".to_owned());
            if !notices.contains(&notice) {
                notices.push(notice);
            }
        }
        if has_users {
            add_default(settings, node.map_or(CLIENT_USERS, |node| node.user), &missing.setting, &entry.to_text());
        }
    }
    Ok(notices)
}

/// The SCRAM users that a new cluster starts with. Only a controller stores them.
pub(super) fn of_scram(secrets: &Secrets, config: &BrokerConfig) -> Result<Vec<NewUser>, Failure> {
    let mut users = Vec::new();
    let has_sasl = config.security.iter().any(|security| security.protocol.has_sasl());
    if config.controller.is_none() || (config.is_broker && !has_sasl) {
        return Ok(users);
    }
    for hash in Hash::ALL {
        let mut logins = BTreeMap::new();
        if list_elements(config.set(MECHANISMS).unwrap_or(DEFAULT_MECHANISMS)).any(|name| name == hash.mechanism()) {
            logins.extend(clients(secrets)?);
        }
        for node in [BROKERS, CONTROLLERS] {
            logins.extend(node.get(secrets).filter(|_| config.set(node.mechanism) == Some(hash.mechanism())));
        }
        for (name, password) in logins {
            users.push(NewUser::with_password(hash, name, password, random_bits()?));
        }
    }
    Ok(users)
}
