//! The TLS configuration of one listener: its certificate and its client authentication.

use std::sync::Arc;
use std::time::Duration;

use corelane_core::base::Timestamp;
use corelane_core::config::{ConfigError, ListenerSecurity};
use corelane_core::protocol::KafkaString;
use corelane_core::security::Principal;
use corelane_core::security::certificates::subject_name;
use corelane_core::security::mapping::MappingRules;
use corelane_tls::{Certificates, Parts, Purpose, ReadFile, Renewable, Session, trusted};
use rustls::ServerConfig;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::UnixTime;
use rustls::server::{NoClientAuth, danger::ClientCertVerifier};
use rustls::sign::SingleCertAndKey;

use super::verifier::TrustStoreVerifier;

const CLIENT_AUTH: &str = "ssl.client.auth";

/// In DER.
type Trusted = Vec<Vec<u8>>;

/// The reason why a client's certificate maps to no principal.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PrincipalError {
    #[error("the client's certificate has no readable subject")]
    NoSubject,
    #[error("no rule of ssl.principal.mapping.rules fits the client's certificate: {subject}")]
    NoRule { subject: String },
}

/// The TLS side of a listener.
#[derive(Debug)]
pub(crate) struct TlsListener {
    pub(super) stores: Arc<Renewable<ServerConfig>>,
    /// Maps certificates to principals. `None` if clients log in by SASL.
    names: Option<MappingRules>,
}

impl TlsListener {
    pub(super) fn open(
        purpose: Purpose,
        security: &ListenerSecurity,
        read_file: ReadFile<'_>,
    ) -> Result<Self, ConfigError> {
        let stores = Renewable::open(purpose, security, read_file, configure)?;
        Ok(Self { stores, names: security.mapping_rules()? })
    }

    pub(crate) fn config(&self) -> Arc<ServerConfig> {
        self.stores.config()
    }

    /// Whether a key rotation has retired the authority of a client that was accepted before.
    pub(crate) fn has_retired(&self, session: &Session, now: Timestamp) -> bool {
        let Some((stores, (own, issuers))) =
            self.stores.after_retirement().zip(session.peer_certificates().split_first())
        else {
            return false;
        };
        let now = UnixTime::since_unix_epoch(Duration::from_millis(now.0.unsigned_abs()));
        let verifier = TrustStoreVerifier::new(stores.trusted().to_vec(), true, self.config().crypto_provider());
        !verifier.is_ok_and(|verifier| verifier.verify_client_cert(own, issuers, now).is_ok())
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

fn configure(
    security: &ListenerSecurity,
    read_file: ReadFile<'_>,
) -> Result<(ServerConfig, Certificates), ConfigError> {
    let Parts { provider, versions, key } = Parts::of_listener(security, read_file)?;
    let key = key.ok_or_else(|| {
        let message = "a listener with TLS needs a key and a certificate; name a PEM, PKCS#12 or JKS file here";
        security.error("ssl.keystore.location", message)
    })?;
    let (verifier, trusted) = client_verifier(security, &provider, read_file)?;
    let certificates = Certificates::new(security, Some(&key), trusted);
    let builder = ServerConfig::builder_with_provider(provider).with_protocol_versions(&versions);
    let builder = builder.map_err(|error| security.error("ssl.enabled.protocols", &error.to_string()))?;
    let config = builder.with_client_cert_verifier(verifier).with_cert_resolver(Arc::new(SingleCertAndKey::from(key)));
    Ok((config, certificates))
}

/// Builds the verifier of client certificates. Also returns the trusted certificates.
fn client_verifier(
    security: &ListenerSecurity,
    provider: &Arc<CryptoProvider>,
    read_file: ReadFile<'_>,
) -> Result<(Arc<dyn ClientCertVerifier>, Option<Trusted>), ConfigError> {
    let is_required = match security.client_auth().map(|client_auth| client_auth.trim().to_ascii_lowercase()).as_deref()
    {
        Some("required") => true,
        Some("requested") => false,
        // This listener needs no trust store, but its own authority may be in one.
        _ => return Ok((Arc::new(NoClientAuth {}), trusted(security, read_file).unwrap_or_default())),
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
