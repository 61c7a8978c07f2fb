//! The TLS configuration of one listener: its certificate and its client authentication.

use std::io;
use std::sync::Arc;

use corelane_core::config::{ConfigError, ListenerSecurity, SecurityProtocol};
use corelane_core::protocol::KafkaString;
use corelane_core::security::Principal;
use corelane_core::security::certificates::subject_name;
use corelane_core::security::mapping::MappingRules;
use corelane_core::security::stores::{AllowedChanges, check_renewal};
use corelane_tls::{Parts, Session, key_setting, trusted};
use rustls::ServerConfig;
use rustls::crypto::CryptoProvider;
use rustls::server::{NoClientAuth, danger::ClientCertVerifier};
use rustls::sign::SingleCertAndKey;

use super::verifier::TrustStoreVerifier;

const CLIENT_AUTH: &str = "ssl.client.auth";
const MAPPING_RULES: &str = "ssl.principal.mapping.rules";
const TRUST_STORES: [&str; 2] = ["ssl.truststore.location", "ssl.truststore.certificates"];

/// In DER.
type Certificates = Vec<Vec<u8>>;

/// The reason why a client's certificate maps to no principal.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PrincipalError {
    #[error("the client's certificate has no readable subject")]
    NoSubject,
    #[error("no rule of {MAPPING_RULES} fits the client's certificate: {subject}")]
    NoRule { subject: String },
}

/// The TLS side of a listener.
#[derive(Debug)]
pub(crate) struct TlsListener {
    config: Arc<ServerConfig>,
    /// Maps certificates to principals. `None` if clients log in by SASL.
    names: Option<MappingRules>,
    /// The listener's certificate chain.
    chain: Certificates,
    /// The trust store. `None` if the listener requests no client certificate.
    trusted: Option<Certificates>,
    security: ListenerSecurity,
}

impl TlsListener {
    pub(super) fn open(
        security: &ListenerSecurity,
        read_file: &dyn Fn(&str) -> io::Result<Vec<u8>>,
    ) -> Result<Self, ConfigError> {
        let Parts { provider, versions, key } = Parts::of_listener(security, read_file)?;
        let key = key.ok_or_else(|| {
            let message = "a listener with TLS needs a key and a certificate; name a PEM, PKCS#12 or JKS file here";
            security.error("ssl.keystore.location", message)
        })?;
        let chain = key.cert.iter().map(|certificate| certificate.to_vec()).collect();
        let (verifier, trusted) = client_verifier(security, &provider, read_file)?;
        let builder = ServerConfig::builder_with_provider(provider).with_protocol_versions(&versions);
        let builder = builder.map_err(|error| security.error("ssl.enabled.protocols", &error.to_string()))?;
        let config =
            builder.with_client_cert_verifier(verifier).with_cert_resolver(Arc::new(SingleCertAndKey::from(key)));
        let names = match security.protocol {
            SecurityProtocol::Ssl => {
                let rules = security.value(MAPPING_RULES).unwrap_or_default();
                Some(MappingRules::parse(rules).map_err(|why| security.error(MAPPING_RULES, &why.to_string()))?)
            }
            _ => None,
        };
        Ok(Self { config: Arc::new(config), names, chain, trusted, security: security.clone() })
    }

    /// Whether both listeners have the same key store and trust store contents.
    pub(super) fn has_same_stores(&self, other: &Self) -> bool {
        self.chain == other.chain && self.trusted == other.trusted
    }

    /// Checks that `next` is a valid replacement for this listener's stores.
    pub(super) fn check_next(&self, next: &Self) -> Result<(), ConfigError> {
        let error = |name, why: &str| Err(next.security.error(name, why));
        let has_trust_store =
            |security: &ListenerSecurity| TRUST_STORES.iter().any(|name| security.set(name).is_some());
        match (has_trust_store(&self.security), has_trust_store(&next.security)) {
            (false, true) => {
                return error(
                    TRUST_STORES[0],
                    "Cannot add SSL truststore to an existing listener for which no truststore was configured; set it in \
                     the broker's file and restart",
                );
            }
            (true, false) => {
                return error(
                    TRUST_STORES[0],
                    "Cannot remove the SSL truststore from an existing listener for which a truststore was configured; \
                     remove it from the broker's file and restart",
                );
            }
            _ => {}
        }
        let is_allowed = |name| next.security.value(name) == Some("true");
        let allowed =
            AllowedChanges { subject: is_allowed("ssl.allow.dn.changes"), hosts: is_allowed("ssl.allow.san.changes") };
        let (Some(old), Some(new)) = (self.chain.first(), next.chain.first()) else { return Ok(()) };
        check_renewal(old, new, allowed).or_else(|why| error(key_setting(&next.security), &why.to_string()))
    }

    pub(crate) fn config(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.config)
    }

    /// The principal of a client, by its certificate or anonymous. After an error, the connection must be closed.
    pub(crate) fn principal(&self, session: &Session) -> Result<Principal, PrincipalError> {
        let (Some(rules), Some(certificate)) = (&self.names, session.peer_certificates().first()) else {
            return Ok(Principal::anonymous());
        };
        let subject = subject_name(certificate).ok_or(PrincipalError::NoSubject)?;
        let name = rules.apply(&subject);
        let name = name.ok_or(PrincipalError::NoRule { subject })?;
        Ok(Principal::user(KafkaString::from(name)))
    }
}

/// Builds the verifier of client certificates. Also returns the trusted certificates, if client authentication is on.
fn client_verifier(
    security: &ListenerSecurity,
    provider: &Arc<CryptoProvider>,
    read_file: &dyn Fn(&str) -> io::Result<Vec<u8>>,
) -> Result<(Arc<dyn ClientCertVerifier>, Option<Certificates>), ConfigError> {
    let is_required = match security.client_auth().map(|client_auth| client_auth.trim().to_ascii_lowercase()).as_deref()
    {
        Some("required") => true,
        Some("requested") => false,
        _ => return Ok((Arc::new(NoClientAuth {}), None)),
    };
    let trusted = trusted(security, read_file)?.ok_or_else(|| {
        let message = "it needs a trust store with the authorities that sign your clients; set ssl.truststore.location";
        security.error(CLIENT_AUTH, message)
    })?;
    match TrustStoreVerifier::new(trusted.clone(), is_required, provider) {
        Ok(verifier) => Ok((Arc::new(verifier), Some(trusted))),
        Err(why) => Err(security.error("ssl.truststore.location", &why.to_string())),
    }
}
