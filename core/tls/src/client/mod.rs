//! The client side of TLS: the certificates that it trusts, and the one that it presents.

use std::io;
use std::sync::Arc;

use corelane_core::config::{ConfigError, ListenerSecurity};
use corelane_core::security::stores::read_trust_store;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use rustls::sign::SingleCertAndKey;

use super::explain::explain;
use super::own_certificate::OwnCertificate;
use super::parts::Parts;
use super::session::{ClientSide, Session, TlsError};
use super::stores::{ReadFile, trusted};
use super::verifier::ServerVerifier;

const TRUST_STORE: &str = "ssl.truststore.location";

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
    config: Arc<ClientConfig>,
    /// Whether a server must be the host that was connected to.
    checks_host: bool,
    /// Whether the client has a certificate for servers that request one.
    has_certificate: bool,
}

impl TlsConnector {
    /// Reads the stores with `read_file`.
    ///
    /// # Errors
    /// A setting or file is invalid. The error names it and the remedy.
    pub fn open(security: &ListenerSecurity, read_file: ReadFile<'_>) -> Result<Self, ConfigError> {
        let parts = Parts::read(security, read_file)?;
        let trusted = trusted(security, read_file)?.or_else(|| public_authorities(read_file)).ok_or_else(|| {
            let message = "nobody is trusted: it is not set, and this machine has no list of public authorities; \
                           name a file with the certificate of the authority that signs the brokers' certificates";
            security.error(TRUST_STORE, message)
        })?;
        Self::new(security, parts, trusted, None)
    }

    /// For a client of one of this process's listeners. It also accepts the listener's own certificate, so a single
    /// node needs no trust store.
    ///
    /// # Errors
    /// As [`open`](Self::open).
    pub fn for_own_listener(
        security: &ListenerSecurity,
        read_file: fn(&str) -> io::Result<Vec<u8>>,
    ) -> Result<Self, ConfigError> {
        let parts = Parts::read(security, &read_file)?;
        let Some(own) = parts.key.as_ref().and_then(|key| key.cert.first()).cloned() else {
            return Self::open(security, &read_file);
        };
        let trusted = trusted(security, &read_file)?.or_else(|| public_authorities(&read_file));
        let trusted = trusted.unwrap_or_else(|| vec![own.to_vec()]);
        Self::new(security, parts, trusted, Some(OwnCertificate::new(own, security.clone(), read_file)))
    }

    fn new(
        security: &ListenerSecurity,
        Parts { provider, versions, key }: Parts,
        trusted: Vec<Vec<u8>>,
        own: Option<OwnCertificate>,
    ) -> Result<Self, ConfigError> {
        let checks_host = checks_host(security)?;
        let mut verifier = ServerVerifier::new(trusted, checks_host, &provider)
            .map_err(|why| security.error(TRUST_STORE, &why.to_string()))?;
        verifier.own = own;
        let builder = ClientConfig::builder_with_provider(provider).with_protocol_versions(&versions);
        let builder = builder.map_err(|error| security.error("ssl.enabled.protocols", &error.to_string()))?;
        let builder = builder.dangerous().with_custom_certificate_verifier(Arc::new(verifier));
        let has_certificate = key.is_some();
        let config = match key {
            Some(key) => builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(key))),
            None => builder.with_no_client_auth(),
        };
        Ok(Self { config: Arc::new(config), checks_host, has_certificate })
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
        Arc::clone(&self.config)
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
    pub fn explain(&self, error: &TlsError) -> String {
        explain(error, self.has_certificate)
    }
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
