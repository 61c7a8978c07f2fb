//! Verifies certificates of X.509 version 1, which the usual recipe with keytool and `openssl x509 -req` makes.
//!
//! Such a certificate cannot say whether it is an authority. So this module builds no chains: an authority in the trust
//! store must have signed the certificate directly. webpki still checks every signature.

use corelane_core::security::certificates::Version1;
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{ServerName, SignatureVerificationAlgorithm, SubjectPublicKeyInfoDer};
use rustls::{CertificateError, DigitallySignedStruct, Error, PeerMisbehaved, RootCertStore};
use webpki::RawPublicKeyEntity;

use super::refusal::Refusal;

/// Checks that one of `authorities` has signed the certificate.
pub(crate) fn verify_issuer(
    certificate: &Version1<'_>,
    authorities: &RootCertStore,
    algorithms: &WebPkiSupportedAlgorithms,
) -> Result<(), CertificateError> {
    let mut error = Refusal::Version1Issuer.into();
    // A renewed authority may stand beside the old one, under the same name.
    for authority in authorities.roots.iter().filter(|authority| *authority.subject == *certificate.issuer) {
        error = match verify_signed_by(certificate, &webpki::spki_for_anchor(authority), algorithms) {
            Ok(()) if authority.name_constraints.is_some() => Refusal::Version1Constraints.into(),
            Ok(()) => return Ok(()),
            Err(error) => error,
        };
    }
    Err(error)
}

/// Checks the certificate's signature with a SubjectPublicKeyInfo.
pub(crate) fn verify_signed_by(
    certificate: &Version1<'_>,
    key: &[u8],
    algorithms: &WebPkiSupportedAlgorithms,
) -> Result<(), CertificateError> {
    let named = algorithms.all.iter().filter(|known| *known.signature_alg_id() == *certificate.algorithm);
    verify_signature(key, named, certificate.signed, certificate.signature)
}

/// Checks that the peer has the certificate's private key. rustls has this for a bare key only in TLS 1.3.
pub(crate) fn verify_tls12_signature(
    message: &[u8],
    certificate: &Version1<'_>,
    signed: &DigitallySignedStruct,
    algorithms: &WebPkiSupportedAlgorithms,
) -> Result<(), Error> {
    let offered = algorithms.mapping.iter().find(|(scheme, _)| *scheme == signed.scheme);
    let (_, candidates) = offered.ok_or(PeerMisbehaved::SignedHandshakeWithUnadvertisedSigScheme)?;
    Ok(verify_signature(certificate.key, candidates.iter(), message, signed.signature())?)
}

/// Verifies with the one of `candidates` that is for this kind of key.
fn verify_signature<'a>(
    key: &[u8],
    candidates: impl Iterator<Item = &'a &'static dyn SignatureVerificationAlgorithm>,
    message: &[u8],
    signature: &[u8],
) -> Result<(), CertificateError> {
    let key = SubjectPublicKeyInfoDer::from(key);
    let key = RawPublicKeyEntity::try_from(&key).or(Err(CertificateError::BadEncoding))?;
    let mut error = Refusal::Algorithm.into();
    for algorithm in candidates {
        match key.verify_signature(*algorithm, message, signature) {
            Err(webpki::Error::UnsupportedSignatureAlgorithmForPublicKeyContext(_)) => {
                error = CertificateError::BadSignature
            }
            result => return result.or(Err(CertificateError::BadSignature)),
        }
    }
    Err(error)
}

/// Compares the CN with the host. As in Java, a CN never stands for an IP address.
pub(crate) fn verify_host(certificate: &Version1<'_>, host: &ServerName<'_>) -> Result<(), CertificateError> {
    let ServerName::DnsName(name) = host else { return Err(Refusal::Version1Address.into()) };
    match certificate.common_name() {
        Some(pattern) if is_for_host(&pattern, name.as_ref()) => Ok(()),
        other => Err(CertificateError::NotValidForNameContext {
            expected: host.to_owned(),
            presented: other.into_iter().collect(),
        }),
    }
}

/// Wildcards follow webpki: `*` is the whole first label, and at least two labels follow.
fn is_for_host(pattern: &str, host: &str) -> bool {
    let host = host.strip_suffix('.').unwrap_or(host);
    match pattern.strip_prefix("*.").filter(|domain| domain.contains('.')) {
        Some(domain) => host.split_once('.').is_some_and(|(_, rest)| rest.eq_ignore_ascii_case(domain)),
        None => pattern.eq_ignore_ascii_case(host),
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_wildcard_stands_for_one_label() {
        for (pattern, host, fits) in [
            ("Kafka-1", "kafka-1", true),
            ("*.example.org", "a.example.org.", true),
            ("*.example.org", "a.b.example.org", false),
            ("*.example.org", "example.org", false),
            ("*.org", "example.org", false),
            ("*", "kafka", false),
            ("kafka\0.example.org", "kafka", false),
        ] {
            assert_eq!(super::is_for_host(pattern, host), fits, "{pattern} for {host}");
        }
    }
}
