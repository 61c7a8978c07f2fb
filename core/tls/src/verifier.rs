//! Checks the certificates of servers.
//!
//! A certificate is accepted if an authority in the trust store has signed it, or if it is itself in the trust store.
//! In the second case its extensions do not matter: `openssl req -x509` sets CA:TRUE, and Java's clients accept such
//! certificates.

use corelane_core::security::certificates::{is_authority, validity};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};

/// The entries of a trust store that may vouch for other certificates. There may be none.
#[must_use]
pub fn authorities(trusted: &[CertificateDer<'static>]) -> RootCertStore {
    let mut roots = RootCertStore::empty();
    // Lists of public authorities have some that are too old to be read.
    roots.add_parsable_certificates(trusted.iter().filter(|certificate| is_authority(certificate)).cloned());
    roots
}

/// Checks that a certificate is valid now.
///
/// # Errors
/// It is not yet, or no longer.
pub fn check_dates(certificate: &CertificateDer<'_>, now: UnixTime) -> Result<(), Error> {
    let (from, until) = validity(certificate).ok_or(CertificateError::BadEncoding)?;
    let now = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
    if now < from {
        return Err(CertificateError::NotValidYet.into());
    }
    if now > until {
        return Err(CertificateError::Expired.into());
    }
    Ok(())
}

/// Accepts the servers that a trust store names or vouches for.
#[derive(Debug)]
pub struct ServerVerifier {
    trusted: Vec<CertificateDer<'static>>,
    authorities: RootCertStore,
    algorithms: WebPkiSupportedAlgorithms,
    /// Whether the certificate must name the host.
    checks_host: bool,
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
        let trusted: Vec<CertificateDer<'static>> = trusted.into_iter().map(CertificateDer::from).collect();
        let authorities = authorities(&trusted);
        if authorities.is_empty() && trusted.iter().all(|entry| ParsedCertificate::try_from(entry).is_err()) {
            return Err(NoUsableCertificate);
        }
        Ok(Self { trusted, authorities, algorithms: provider.signature_verification_algorithms, checks_host })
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
        let parsed = ParsedCertificate::try_from(end_entity)?;
        if self.trusted.contains(end_entity) {
            check_dates(end_entity, now)?;
        } else {
            let Self { authorities, algorithms, .. } = self;
            verify_server_cert_signed_by_trust_anchor(&parsed, authorities, intermediates, now, algorithms.all)?;
        }
        if self.checks_host {
            verify_server_name(&parsed, server_name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
