//! Checks the certificates of servers against a trust store and the host.

use corelane_core::security::certificates::Version1;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{DigitallySignedStruct, Error, SignatureScheme};

use super::renewal::is_own;
use super::trust::TrustStore;
use super::version_1;

/// Accepts the servers that a trust store names or vouches for.
#[derive(Debug)]
pub struct ServerVerifier {
    store: TrustStore,
    /// Whether the certificate must name the host.
    checks_host: bool,
    /// Whether the certificates of this process's listeners are accepted without the trust store and for any host. The
    /// handshake proves that the server has the key.
    pub(crate) accepts_own: bool,
}

/// No entry of a trust store can be parsed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("none of its certificates can be used; import the one of the authority")]
pub struct NoUsableCertificate;

impl ServerVerifier {
    /// `trusted` has the entries of the trust store, in DER.
    ///
    /// # Errors
    /// None of the entries can be parsed.
    pub fn new(
        trusted: Vec<Vec<u8>>,
        checks_host: bool,
        provider: &CryptoProvider,
    ) -> Result<Self, NoUsableCertificate> {
        let store = TrustStore::new(trusted, provider);
        let is_leaf =
            |entry: &CertificateDer<'_>| ParsedCertificate::try_from(entry).is_ok() || Version1::read(entry).is_some();
        if store.authorities.is_empty() && !store.entries.iter().any(is_leaf) {
            return Err(NoUsableCertificate);
        }
        Ok(Self { store, checks_host, accepts_own: false })
    }

    fn verify_by_store(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        now: UnixTime,
    ) -> Result<(), Error> {
        let parsed = || ParsedCertificate::try_from(end_entity);
        let TrustStore { authorities, algorithms, .. } = &self.store;
        self.store.verify(end_entity, now, || {
            verify_server_cert_signed_by_trust_anchor(&parsed()?, authorities, intermediates, now, algorithms.all)
        })?;
        if self.checks_host {
            verify_host(end_entity, server_name)?;
        }
        Ok(())
    }
}

pub(crate) fn verify_host(certificate: &CertificateDer<'_>, host: &ServerName<'_>) -> Result<(), Error> {
    match Version1::read(certificate) {
        Some(leaf) => Ok(version_1::verify_host(&leaf, host)?),
        None => verify_server_name(&ParsedCertificate::try_from(certificate)?, host),
    }
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        match self.verify_by_store(end_entity, intermediates, server_name, now) {
            Err(error) if !(self.accepts_own && is_own(end_entity)) => Err(error),
            _ => Ok(ServerCertVerified::assertion()),
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.store.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.store.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.store.schemes()
    }
}
