//! Checks the certificates of clients against a trust store.

use std::sync::Arc;

use corelane_tls::TrustStore;
use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::CryptoProvider;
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
    store: TrustStore,
    /// The subjects of all entries. Clients choose their certificate by these.
    subjects: Vec<DistinguishedName>,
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
        let store = TrustStore::new(trusted, provider);
        let mut entries = RootCertStore::empty();
        for certificate in &store.entries {
            entries.add(certificate.clone()).map_err(TrustStoreError::Certificate)?;
        }
        let roots = Some(store.authorities.clone()).filter(|roots| !roots.is_empty());
        let build = |roots| WebPkiClientVerifier::builder_with_provider(Arc::new(roots), Arc::clone(provider)).build();
        let by_issuer = roots.map(build).transpose()?;
        Ok(Self { by_issuer, store, subjects: entries.subjects(), is_required })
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
        self.store.verify(end_entity, now, || {
            let by_issuer = self.by_issuer.as_ref().ok_or(CertificateError::UnknownIssuer)?;
            by_issuer.verify_client_cert(end_entity, intermediates, now).map(|_| ())
        })?;
        Ok(ClientCertVerified::assertion())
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
