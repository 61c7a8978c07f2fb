//! Error messages for a client's TLS session, with cause and remedy.

use rustls::{AlertDescription, CertificateError, Error};

use super::session::TlsError;

/// Says what went wrong with a server at `host`.
pub(super) fn explain(host: &str, error: &TlsError, has_certificate: bool) -> String {
    use AlertDescription as Alert;
    match &error.cause {
        Some(Error::InvalidCertificate(why)) => of_certificate(host, why),
        Some(Error::InvalidMessage(_)) => {
            "it does not speak TLS; connect to a listener with SSL or SASL_SSL, or choose a protocol without TLS"
                .to_owned()
        }
        Some(Error::AlertReceived(
            alert @ (Alert::CertificateRequired
            | Alert::BadCertificate
            | Alert::UnsupportedCertificate
            | Alert::CertificateRevoked
            | Alert::CertificateExpired
            | Alert::CertificateUnknown
            | Alert::UnknownCA
            | Alert::DecryptError
            | Alert::AccessDenied),
        )) => {
            if has_certificate {
                format!(
                    "it refuses the certificate in ssl.keystore.location ({alert:?}); use one that is valid and signed by \
                     an authority in its trust store"
                )
            } else {
                format!("it wants a certificate of its clients ({alert:?}); set ssl.keystore.location")
            }
        }
        Some(Error::AlertReceived(
            alert @ (Alert::HandshakeFailure | Alert::ProtocolVersion | Alert::InsufficientSecurity),
        )) => {
            format!(
                "it shares no version of TLS and no cipher suite with this side, or it has no certificate ({alert:?}); \
                 compare ssl.enabled.protocols and ssl.cipher.suites, and look into its log"
            )
        }
        _ => error.to_string(),
    }
}

fn of_certificate(host: &str, why: &CertificateError) -> String {
    match why {
        // A recreated authority has the old name and a new key.
        CertificateError::UnknownIssuer | CertificateError::BadSignature => {
            "its certificate is signed by nobody in the trust store; set ssl.truststore.location to a file with the \
             certificate of its authority"
                .to_owned()
        }
        CertificateError::Expired | CertificateError::ExpiredContext { .. } => {
            "its certificate has expired; renew it there".to_owned()
        }
        CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
            "its certificate is not valid yet; compare the clocks of both machines".to_owned()
        }
        CertificateError::NotValidForNameContext { presented, .. } => {
            // They come as `DnsName("localhost")`.
            let names = presented.iter().map(|name| name.split('"').nth(1).unwrap_or(name));
            let names =
                if presented.is_empty() { "no host at all".to_owned() } else { names.collect::<Vec<_>>().join(", ") };
            format!(
                "its certificate is not for {host}, but for {names}; connect to a host that it names, or have one issued \
                 with {host} as a subjectAltName"
            )
        }
        CertificateError::NotValidForName => {
            format!("its certificate is not for {host}; have one issued with {host} as a subjectAltName")
        }
        other => format!("its certificate cannot be accepted: {other}"),
    }
}
