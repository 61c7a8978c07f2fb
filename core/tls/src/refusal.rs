//! The reasons to refuse a peer's certificate, each with its remedy. Listeners and clients share these texts.

use std::sync::Arc;

use corelane_core::security::certificates::KeyKind;
use rustls::{CertificateError, OtherError};

const UNTRUSTED: &str = "is signed by nobody in the trust store";
const IMPORT: &str = "set ssl.truststore.location to a file with the certificate of its authority";
const KEYS: &str = "RSA of 2048 to 8192 bits, P-256, P-384 or Ed25519";

/// The reasons for which rustls has no error. Each text follows "its certificate".
#[derive(Clone, Copy, Debug, thiserror::Error)]
pub(crate) enum Refusal {
    #[error(
        "{UNTRUSTED}, or by an entry that is no authority; it has X.509 version 1, so the authority that signed it \
         directly must be there; {IMPORT}"
    )]
    Version1Issuer,
    #[error(
        "has X.509 version 1, so the name constraints of its authority cannot be checked; issue it again with a \
         subjectAltName"
    )]
    Version1Constraints,
    #[error(
        "has X.509 version 1, which cannot name an IP address; connect to the host in its CN, or issue it again with \
         the address as a subjectAltName"
    )]
    Version1Address,
    #[error("is for {0}, which is not supported; issue one for a new key: {KEYS}")]
    Key(KeyKind),
    #[error("has an authority with {0}, which is not supported; have it issued by an authority with {KEYS}")]
    AuthorityKey(KeyKind),
    #[error(
        "has a signature in its chain that is not supported, such as SHA-1, ECDSA with SHA-512, or RSA-PSS with a salt \
         of another size than the hash; sign it again with SHA-256, as by openssl x509 -req -sha256"
    )]
    Algorithm,
}

impl From<Refusal> for CertificateError {
    fn from(refusal: Refusal) -> Self {
        Self::Other(OtherError(Arc::new(refusal)))
    }
}

/// Says why a peer's certificate is refused, and what to do.
pub(crate) fn explain(why: &CertificateError) -> String {
    use CertificateError as Error;
    let reason = match why {
        Error::UnknownIssuer => format!("{UNTRUSTED}, or by an entry that is no authority; {IMPORT}"),
        // A recreated authority has the old name and a new key.
        Error::BadSignature => format!("{UNTRUSTED}, or the peer lacks its private key; {IMPORT}"),
        Error::Expired | Error::ExpiredContext { .. } => "has expired, or one in its chain has; renew it there".into(),
        Error::NotValidYet | Error::NotValidYetContext { .. } => {
            "is not valid yet; compare the clocks of both machines".into()
        }
        Error::NotValidForNameContext { expected, presented } => wrong_host(&expected.to_str(), presented),
        Error::UnsupportedSignatureAlgorithmContext { .. } => Refusal::Algorithm.to_string(),
        Error::UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => {
            format!("{UNTRUSTED}, or by an intermediate whose key is not {KEYS}; {IMPORT}")
        }
        Error::InvalidPurpose | Error::InvalidPurposeContext { .. } => {
            "or its issuer has an extended key usage that does not name this use, and anyExtendedKeyUsage does not \
             count; issue it again with extendedKeyUsage=serverAuth,clientAuth"
                .into()
        }
        Error::BadEncoding => "is malformed; issue it again".into(),
        Error::Other(OtherError(other)) => other.downcast_ref().map_or_else(|| other.to_string(), of_webpki),
        other => format!("cannot be accepted: {other}"),
    };
    format!("its certificate {reason}")
}

fn wrong_host(host: &str, presented: &[String]) -> String {
    let remedy = format!("have one issued with {host} as a subjectAltName");
    if presented.is_empty() {
        return format!("names no host, and a CN counts only in X.509 version 1; {remedy}");
    }
    // webpki writes them as `DnsName("localhost")`.
    let names = presented.iter().map(|name| name.split('"').nth(1).unwrap_or(name).escape_debug().to_string());
    let names = names.collect::<Vec<_>>().join(", ");
    format!("is not for {host}, but for {names}; connect to a host that it names, or {remedy}")
}

fn of_webpki(error: &webpki::Error) -> String {
    use webpki::Error;
    match error {
        Error::CaUsedAsEndEntity => "has CA:TRUE, and is not itself in the trust store; have an authority issue it \
                                     with basicConstraints=CA:FALSE"
            .into(),
        Error::EndEntityUsedAsCa => {
            "is signed by a certificate that is no authority; have an authority in the trust store issue it".into()
        }
        Error::UnsupportedCertVersion => {
            format!("{UNTRUSTED}, and a certificate before X.509 version 3 cannot be an intermediate; {IMPORT}")
        }
        Error::UnsupportedCriticalExtension => {
            "or its issuer has a critical extension that is not supported, such as certificatePolicies; issue it again \
             without `critical` there"
                .into()
        }
        Error::NameConstraintViolation | Error::PathLenConstraintViolated => {
            "breaks the name or path length constraints of an authority; have another authority issue it".into()
        }
        other => format!("breaks a rule of RFC 5280 ({other}); issue it again"),
    }
}
