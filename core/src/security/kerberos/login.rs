//! The options of Java's `Krb5LoginModule`: which principal a node or a command is, and where its keys are.

use std::collections::BTreeMap;

use crate::security::{JaasEntry, KERBEROS_MODULE};

/// The service of brokers if no setting names one, as in librdkafka. Kafka has no default.
const DEFAULT_SERVICE: &str = "kafka";

/// The identity of a listener.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Acceptor {
    pub principal: String,
    /// A path.
    pub keytab: String,
}

/// The identity of a client. It has a ticket cache, a keytab or both, and tries them in that order, as Java does.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Initiator {
    /// `None` is the principal of the ticket cache. A keytab always comes with one.
    pub principal: Option<String>,
    pub cache: Option<TicketCache>,
    /// A path.
    pub keytab: Option<String>,
    /// The first part of the brokers' principals.
    pub service: String,
}

/// Tickets that `kinit` has stored.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TicketCache {
    Default,
    Named(String),
}

/// Why a JAAS entry is of no use for Kerberos.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KerberosLoginError {
    #[error("{0} cannot run here; the login module of GSSAPI (Kerberos) is {KERBEROS_MODULE}")]
    WrongModule(String),
    #[error("a keytab needs the option {0}; add {0}=\"…\"")]
    MissingOption(&'static str),
    #[error("a listener needs the keys of its service; add useKeyTab=true keyTab=\"PATH\" principal=\"kafka/HOST\"")]
    NoKeytab,
    #[error("it has no credentials; add useTicketCache=true, or useKeyTab=true with keyTab and principal")]
    NoCredentials,
    #[error("its serviceName is {in_entry}, and sasl.kerberos.service.name is {in_setting}; remove one of them")]
    TwoServices { in_entry: String, in_setting: String },
}

struct Options<'a>(&'a BTreeMap<String, String>);

impl<'a> Options<'a> {
    fn of(entry: &'a JaasEntry) -> Result<Self, KerberosLoginError> {
        if entry.module != KERBEROS_MODULE {
            return Err(KerberosLoginError::WrongModule(entry.module.clone()));
        }
        Ok(Self(&entry.options))
    }

    fn text(&self, name: &str) -> Option<&'a str> {
        self.0.get(name).map(String::as_str).filter(|value| !value.is_empty())
    }

    fn is_true(&self, name: &str) -> bool {
        self.text(name).is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    fn keytab(&self) -> Result<Option<Acceptor>, KerberosLoginError> {
        if !self.is_true("useKeyTab") {
            return Ok(None);
        }
        let required = |name| self.text(name).ok_or(KerberosLoginError::MissingOption(name));
        let keytab = required("keyTab")?;
        let path = ["file:", "FILE:"].iter().find_map(|prefix| keytab.strip_prefix(prefix)).unwrap_or(keytab);
        Ok(Some(Acceptor { principal: required("principal")?.to_owned(), keytab: path.to_owned() }))
    }
}

impl Acceptor {
    /// How a JAAS entry with a keytab is written, for errors about a missing one.
    pub const EXAMPLE: &str = "com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true storeKey=true \
                               keyTab=\"PATH\" principal=\"kafka/HOST@REALM\";";

    /// # Errors
    /// The entry names no keytab or no principal.
    pub fn read(entry: &JaasEntry) -> Result<Self, KerberosLoginError> {
        Options::of(entry)?.keytab()?.ok_or(KerberosLoginError::NoKeytab)
    }
}

impl Initiator {
    /// The user of the default ticket cache. `service` is the value of `sasl.kerberos.service.name`.
    #[must_use]
    pub fn of_ticket_cache(service: Option<&str>) -> Self {
        let service = service.filter(|name| !name.is_empty()).unwrap_or(DEFAULT_SERVICE).to_owned();
        Self { principal: None, cache: Some(TicketCache::Default), keytab: None, service }
    }

    /// `service` is the value of `sasl.kerberos.service.name`.
    ///
    /// # Errors
    /// The entry names no credentials, or another service.
    pub fn read(entry: &JaasEntry, service: Option<&str>) -> Result<Self, KerberosLoginError> {
        let options = Options::of(entry)?;
        let in_entry = options.text("serviceName");
        if let Some((in_entry, in_setting)) = in_entry.zip(service).filter(|(a, b)| a != b && !b.is_empty()) {
            let in_entry = in_entry.to_owned();
            return Err(KerberosLoginError::TwoServices { in_entry, in_setting: in_setting.to_owned() });
        }
        let named = options.text("ticketCache").map(|name| TicketCache::Named(name.to_owned()));
        let initiator = Self {
            principal: options.text("principal").map(str::to_owned),
            cache: options.is_true("useTicketCache").then(|| named.unwrap_or(TicketCache::Default)),
            keytab: options.keytab()?.map(|it| it.keytab),
            ..Self::of_ticket_cache(in_entry.or(service))
        };
        if initiator.cache.is_none() && initiator.keytab.is_none() {
            return Err(KerberosLoginError::NoCredentials);
        }
        Ok(initiator)
    }

    /// The principal, for messages.
    #[must_use]
    pub fn name(&self) -> &str {
        self.principal.as_deref().unwrap_or("the user of the ticket cache")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(options: &str) -> JaasEntry {
        JaasEntry::parse(&format!("{KERBEROS_MODULE} required {options};")).unwrap()
    }

    #[test]
    fn a_listener_needs_a_keytab_and_a_principal() {
        let read = |options| Acceptor::read(&entry(options));
        let acceptor = read(r#"useKeyTab=TRUE storeKey=true keyTab="file:/k" principal="kafka/h@R""#).unwrap();
        assert_eq!((&*acceptor.principal, &*acceptor.keytab), ("kafka/h@R", "/k"));
        assert_eq!(read(r#"keyTab="/k" principal="p""#), Err(KerberosLoginError::NoKeytab));
        assert_eq!(read(r#"useKeyTab=true principal="p""#), Err(KerberosLoginError::MissingOption("keyTab")));
        assert_eq!(read(r#"useKeyTab=true keyTab="/k""#), Err(KerberosLoginError::MissingOption("principal")));
    }

    #[test]
    fn a_client_has_one_service_and_some_credentials() {
        let read = |options, service| Initiator::read(&entry(options), service);
        assert_eq!(read("useTicketCache=true", None), Ok(Initiator::of_ticket_cache(Some("kafka"))));
        assert_eq!(read("useTicketCache=true serviceName=a", None).unwrap().service, "a");
        assert_eq!(read("useTicketCache=true", Some("b")).unwrap().service, "b");
        let conflict = read("useTicketCache=true serviceName=a", Some("b"));
        assert!(matches!(conflict, Err(KerberosLoginError::TwoServices { .. })));
        assert_eq!(read(r#"ticketCache="/c" principal="p""#, None), Err(KerberosLoginError::NoCredentials));
        let both = read(r#"useTicketCache=true ticketCache="/c" useKeyTab=true keyTab="/k" principal="p""#, None);
        let both = both.unwrap();
        assert_eq!((both.cache, both.keytab), (Some(TicketCache::Named("/c".to_owned())), Some("/k".to_owned())));
    }
}
