//! The rules of a trust store, for the certificates of servers and of clients.
//!
//! A certificate is accepted if an authority in the trust store has signed it, or if it is itself in the trust store.
//! In the second case its extensions do not matter: `openssl req -x509` sets CA:TRUE, and Java accepts such
//! certificates.

use corelane_core::security::certificates::{PublicKey, Version1, is_authority, names_as_issuer, validity};
use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::{self, CryptoProvider, WebPkiSupportedAlgorithms};
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::{CertificateError, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};

use super::refusal::Refusal;
use super::version_1;

#[derive(Debug)]
pub struct TrustStore {
    pub entries: Vec<CertificateDer<'static>>,
    /// The entries that may vouch for other certificates. There may be none.
    pub authorities: RootCertStore,
    pub(crate) algorithms: WebPkiSupportedAlgorithms,
}

impl TrustStore {
    /// `entries` are in DER.
    #[must_use]
    pub fn new(entries: Vec<Vec<u8>>, provider: &CryptoProvider) -> Self {
        let algorithms = provider.signature_verification_algorithms;
        let entries: Vec<CertificateDer<'static>> = entries.into_iter().map(CertificateDer::from).collect();
        // A leaf of version 1 with the subject of its authority looks like a root. Only its signature tells them apart.
        let is_leaf = |entry: &[u8]| {
            Version1::read(entry).is_some_and(|entry| {
                !entry.is_self_signed_with_sha1()
                    && version_1::verify_signed_by(&entry, entry.key, &algorithms).is_err()
            })
        };
        let mut authorities = RootCertStore::empty();
        // Lists of public authorities have some that are too old to be read.
        authorities.add_parsable_certificates(entries.iter().filter(|it| is_authority(it) && !is_leaf(it)).cloned());
        Self { entries, authorities, algorithms }
    }

    /// Checks a peer's certificate, apart from its host. `verify_chain` is webpki's check for this side.
    ///
    /// # Errors
    /// The certificate is refused.
    pub fn verify(
        &self,
        certificate: &CertificateDer<'_>,
        now: UnixTime,
        verify_chain: impl FnOnce() -> Result<(), Error>,
    ) -> Result<(), Error> {
        let unsupported = |der: &[u8]| PublicKey::of(der).map(|key| key.kind).filter(|it| !it.is_verifiable());
        if let Some(kind) = unsupported(certificate) {
            return Err(Error::InvalidCertificate(Refusal::Key(kind).into()));
        }
        if self.entries.contains(certificate) {
            return check_dates(certificate, now);
        }
        let result = match Version1::read(certificate) {
            Some(leaf) => check_dates(certificate, now)
                .and_then(|()| Ok(version_1::verify_issuer(&leaf, &self.authorities, &self.algorithms)?)),
            None => verify_chain(),
        };
        // ring reports an authority's short key as a wrong signature.
        result.map_err(|error| {
            let issuers = self.entries.iter().filter(|entry| names_as_issuer(certificate, entry));
            let kind = issuers.map(|issuer| unsupported(issuer)).reduce(Option::and).flatten();
            kind.map_or(error, |kind| Error::InvalidCertificate(Refusal::AuthorityKey(kind).into()))
        })
    }

    /// Checks that a peer with TLS 1.2 has the private key of its certificate.
    ///
    /// # Errors
    /// The signature of the handshake is wrong.
    pub fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        match Version1::read(certificate) {
            Some(leaf) => version_1::verify_tls12_signature(message, &leaf, signature, &self.algorithms)
                .map(|()| HandshakeSignatureValid::assertion()),
            None => crypto::verify_tls12_signature(message, certificate, signature, &self.algorithms),
        }
    }

    /// The same for TLS 1.3.
    ///
    /// # Errors
    /// The signature of the handshake is wrong.
    pub fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        match Version1::read(certificate) {
            Some(leaf) => {
                crypto::verify_tls13_signature_with_raw_key(message, &leaf.key.into(), signature, &self.algorithms)
            }
            None => crypto::verify_tls13_signature(message, certificate, signature, &self.algorithms),
        }
    }

    /// The schemes by which a peer may sign its handshake.
    #[must_use]
    pub fn schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

fn check_dates(certificate: &CertificateDer<'_>, now: UnixTime) -> Result<(), Error> {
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
