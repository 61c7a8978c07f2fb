//! The client side of TLS: the certificates that it trusts, and the one that it presents.

use std::io;
use std::sync::Arc;

use corelane_core::config::{ConfigError, ListenerSecurity};
use corelane_core::security::stores::read_trust_store;
use rustls::pki_types::ServerName;
use rustls::sign::SingleCertAndKey;
use rustls::{CertificateError, ClientConfig, Error};

use super::explain::explain;
use super::parts::Parts;
use super::renewal::{Build, Certificates, Purpose, Renewable};
use super::session::{ClientSide, Session, TlsError};
use super::stores::{ReadFile, trusted};
use super::verifier::ServerVerifier;

const TRUST_STORE: &str = "ssl.truststore.location";

/// The cause of a failed session, with its remedy.
#[derive(Debug, thiserror::Error)]
pub enum SessionFailure {
    /// One of two nodes has missed a key rotation.
    #[error(
        "one of the two nodes has keys from before a key rotation: it has an old join file, was removed, or was \
         restored from an older copy. That is the node which `corelane cluster status` shows as absent; \
         docs/operate/rotate-keys.md tells how it returns"
    )]
    OtherKeys,
    #[error("{0}")]
    Other(String),
}

/// Where systems keep the authorities that browsers trust. Java brings its own.
pub const PUBLIC_AUTHORITIES: &[&str] = &[
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
];

/// Begins TLS sessions with servers.
#[derive(Clone, Debug)]
pub struct TlsConnector {
    stores: Arc<Renewable<ClientConfig>>,
    /// Whether a server must be the host that was connected to.
    checks_host: bool,
}

impl TlsConnector {
    /// Reads the stores with `read_file`.
    ///
    /// # Errors
    /// A setting or file is invalid. The error names it and the remedy.
    pub fn open(security: &ListenerSecurity, read_file: ReadFile<'_>) -> Result<Self, ConfigError> {
        Self::open_for(Purpose::Client, security, read_file)
    }

    /// As [`open`](Self::open). The purpose decides which renewals are refused.
    ///
    /// # Errors
    /// As there.
    pub fn open_for(
        purpose: Purpose,
        security: &ListenerSecurity,
        read_file: ReadFile<'_>,
    ) -> Result<Self, ConfigError> {
        Self::new(purpose, security, read_file, |security, read_file| configure(security, read_file, false))
    }

    /// For a client of one of this process's listeners. It also accepts the listener's own certificate, so a single
    /// node needs no trust store.
    ///
    /// # Errors
    /// As [`open`](Self::open).
    pub fn for_own_listener(security: &ListenerSecurity, read_file: ReadFile<'_>) -> Result<Self, ConfigError> {
        Self::new(Purpose::Client, security, read_file, |security, read_file| configure(security, read_file, true))
    }

    fn new(
        purpose: Purpose,
        security: &ListenerSecurity,
        read_file: ReadFile<'_>,
        build: Build<ClientConfig>,
    ) -> Result<Self, ConfigError> {
        Ok(Self { stores: Renewable::open(purpose, security, read_file, build)?, checks_host: checks_host(security)? })
    }

    /// Its stores, which all clones share.
    #[must_use]
    pub fn stores(&self) -> &Arc<Renewable<ClientConfig>> {
        &self.stores
    }

    /// A session with the host that was connected to. Its first records are to be sent at once.
    ///
    /// # Errors
    /// The host is neither a name nor an address.
    pub fn session(&self, host: &str) -> Result<Session<ClientSide>, TlsError> {
        Session::to_server(self.config(), self.server_name(host)?)
    }

    /// The configuration, for a caller that has its own way to run a session.
    #[must_use]
    pub fn config(&self) -> Arc<ClientConfig> {
        self.stores.config()
    }

    /// The name that the certificate of this host must have.
    ///
    /// # Errors
    /// The host is neither a name nor an address.
    pub fn server_name(&self, host: &str) -> Result<ServerName<'static>, TlsError> {
        // The zone of an IPv6 address is for this machine alone.
        let host = host.split('%').next().unwrap_or_default();
        match ServerName::try_from(host.to_owned()) {
            Ok(name) => Ok(name),
            Err(_) if !self.checks_host => Ok(ServerName::from(std::net::IpAddr::from([127, 0, 0, 1]))),
            Err(_) => Err(TlsError::new(format!("no certificate can be for a host with the name `{host}`"))),
        }
    }

    /// Describes a session's failure and its remedy.
    #[must_use]
    pub fn explain(&self, error: &TlsError) -> SessionFailure {
        match error.cause {
            Some(Error::InvalidCertificate(CertificateError::UnknownIssuer)) if self.stores.has_cluster_key() => {
                SessionFailure::OtherKeys
            }
            _ => SessionFailure::Other(explain(error, self.stores.has_certificate())),
        }
    }
}

fn configure(
    security: &ListenerSecurity,
    read_file: ReadFile<'_>,
    accepts_own: bool,
) -> Result<(ClientConfig, Certificates), ConfigError> {
    let Parts { provider, versions, key } = Parts::read(security, read_file)?;
    let trusted = trusted(security, read_file)?;
    let certificates = Certificates::new(security, key.as_ref(), trusted.clone());
    let own = key.as_ref().and_then(|key| key.cert.first()).filter(|_| accepts_own).map(|own| vec![own.to_vec()]);
    let trusted = trusted.or_else(|| public_authorities(read_file)).or(own).ok_or_else(|| {
        let message = "nobody is trusted: it is not set, and this machine has no list of public authorities; \
                       name a file with the certificate of the authority that signs the brokers' certificates";
        security.error(TRUST_STORE, message)
    })?;
    let mut verifier = ServerVerifier::new(trusted, checks_host(security)?, &provider)
        .map_err(|why| security.error(TRUST_STORE, &why.to_string()))?;
    verifier.accepts_own = accepts_own;
    let builder = ClientConfig::builder_with_provider(provider).with_protocol_versions(&versions);
    let builder = builder.map_err(|error| security.error("ssl.enabled.protocols", &error.to_string()))?;
    let builder = builder.dangerous().with_custom_certificate_verifier(Arc::new(verifier));
    let config = match key {
        Some(key) => builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(key))),
        None => builder.with_no_client_auth(),
    };
    Ok((config, certificates))
}

fn checks_host(security: &ListenerSecurity) -> Result<bool, ConfigError> {
    const NAME: &str = "ssl.endpoint.identification.algorithm";
    match security.value(NAME).unwrap_or_default().trim() {
        "" => Ok(false),
        name if name.eq_ignore_ascii_case("https") => Ok(true),
        _ => Err(security.error(NAME, "it is https, or empty for certificates that may name any host")),
    }
}

fn public_authorities(read_file: &dyn Fn(&str) -> io::Result<Vec<u8>>) -> Option<Vec<Vec<u8>>> {
    PUBLIC_AUTHORITIES.iter().find_map(|path| read_trust_store(&read_file(path).ok()?, None).ok())
}

#[cfg(test)]
mod tests;
