//! The Kerberos settings of a listener.

use std::sync::Arc;

use super::broker::{BrokerConfig, Reader};
use super::definition::elements;
use super::security::ListenerSecurity;
use crate::security::JaasEntry;
use crate::security::kerberos::{Acceptor, NameRules};

/// The mechanism as it appears in the names of settings.
pub(super) const PREFIX: &str = "gssapi";
pub(super) const SERVICE: &str = "sasl.kerberos.service.name";
const RULES: &str = "sasl.kerberos.principal.to.local.rules";

/// How a listener checks tickets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KerberosConfig {
    pub acceptor: Arc<Acceptor>,
    /// `sasl.kerberos.principal.to.local.rules`
    pub rules: NameRules,
}

impl ListenerSecurity {
    /// Present if clients may log in by GSSAPI.
    #[must_use]
    pub fn kerberos(&self) -> Option<&KerberosConfig> {
        self.sasl.as_ref()?.kerberos.as_ref()
    }
}

impl BrokerConfig {
    /// Whether a listener or a connection to other nodes has Kerberos.
    #[must_use]
    pub fn uses_kerberos(&self) -> bool {
        self.security.iter().any(|security| security.kerberos().is_some())
            || [&self.cluster.brokers, &self.cluster.controllers].iter().any(|access| access.kerberos().is_some())
    }
}

impl Reader {
    pub(super) fn kerberos(&mut self, security: &ListenerSecurity, entry: &JaasEntry) -> Option<KerberosConfig> {
        let mut refuse = |name, why: String| self.errors.push(security.error_of_mechanism(PREFIX, name, &why));
        let acceptor = Acceptor::read(entry).map_err(|why| refuse("sasl.jaas.config", why.to_string()));
        let texts = || elements(security.value(RULES).unwrap_or_default());
        // To obey such a line would rename the users of a former Kafka broker. To ignore it would rename those of a
        // node whose operator has seen it act.
        if !elements(security.of_mechanism(PREFIX, RULES).unwrap_or_default()).eq(texts()) {
            let why = "Kafka ignores these rules, because their name has the mechanism; remove the line to keep the \
                       user names that Kafka gives, or remove `gssapi.` from its name to apply the rules";
            refuse(RULES, why.to_owned());
            return None;
        }
        let rules = NameRules::parse(texts());
        let rules = rules.map_err(|why| refuse(RULES, why.to_string()));
        Some(KerberosConfig { acceptor: Arc::new(acceptor.ok()?), rules: rules.ok()? })
    }

    /// Adds a notice for the Kerberos settings of a node that has no use for them.
    pub(super) fn note_idle_kerberos(&mut self) {
        let is_used = self.set.keys().any(|name| name.ends_with(".gssapi.sasl.jaas.config"));
        for key in [RULES, SERVICE] {
            if !is_used && self.set.contains_key(key) {
                self.note_no_effect(key, "no listener has a login for GSSAPI");
            }
        }
    }
}
