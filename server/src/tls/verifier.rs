//! Checks the certificates of clients.
//!
//! A certificate is accepted if an authority in the trust store has signed it, or if it is itself in the trust store.
//! In the second case its extensions do not matter: `openssl req -x509` creates such certificates with CA:TRUE, and
//! Kafka accepts them.

use std::sync::Arc;

use corelane_tls::{authorities, check_dates};
use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{VerifierBuilderError, WebPkiClientVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, RootCertStore, SignatureScheme};

/// The reason why a trust store cannot verify clients.
#[derive(Debug, thiserror::Error)]
pub(super) enum TrustStoreError {
    #[error("one of its certificates cannot be used: {0}")]
    Certificate(#[source] Error),
    #[error(transparent)]
    Verifier(#[from] VerifierBuilderError),
}

#[derive(Debug)]
pub(super) struct TrustStoreVerifier {
    /// `None` if the trust store has no authority; rustls makes no verifier without one.
    by_issuer: Option<Arc<dyn ClientCertVerifier>>,
    trusted: Vec<CertificateDer<'static>>,
    /// The subjects of all entries. Clients choose their certificate by these.
    subjects: Vec<DistinguishedName>,
    algorithms: WebPkiSupportedAlgorithms,
    is_required: bool,
}

impl TrustStoreVerifier {
    /// # Errors
    /// A certificate in the trust store is invalid.
    pub(super) fn new(
        trusted: Vec<Vec<u8>>,
        is_required: bool,
        provider: &Arc<CryptoProvider>,
    ) -> Result<Self, TrustStoreError> {
        let trusted: Vec<CertificateDer<'static>> = trusted.into_iter().map(CertificateDer::from).collect();
        let mut entries = RootCertStore::empty();
        for certificate in &trusted {
            entries.add(certificate.clone()).map_err(TrustStoreError::Certificate)?;
        }
        let roots = Some(authorities(&trusted)).filter(|roots| !roots.is_empty());
        let build = |roots| WebPkiClientVerifier::builder_with_provider(Arc::new(roots), Arc::clone(provider)).build();
        let by_issuer = roots.map(build).transpose()?;
        let algorithms = provider.signature_verification_algorithms;
        Ok(Self { by_issuer, trusted, subjects: entries.subjects(), algorithms, is_required })
    }
}

impl ClientCertVerifier for TrustStoreVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.is_required
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.subjects
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        if !self.trusted.contains(end_entity) {
            let by_issuer = self.by_issuer.as_ref().ok_or(CertificateError::UnknownIssuer)?;
            return by_issuer.verify_client_cert(end_entity, intermediates, now);
        }
        check_dates(end_entity, now)?;
        Ok(ClientCertVerified::assertion())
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
