//! Error messages for a client's TLS session, with cause and remedy.

use rustls::{AlertDescription, Error};

use super::refusal;
use super::session::TlsError;

/// Says what went wrong with a server.
pub(super) fn explain(error: &TlsError, has_certificate: bool) -> String {
    use AlertDescription as Alert;
    match &error.cause {
        Some(Error::InvalidCertificate(why)) => refusal::explain(why),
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
                    "it refuses this side's certificate ({alert:?}); use a valid one from an authority in its trust \
                     store. Its log names the cause, in Corelane with RUST_LOG=info"
                )
            } else {
                format!("it wants a certificate of its clients ({alert:?}); set ssl.keystore.location")
            }
        }
        // TLS 1.2 has no alert for a missing client certificate. OpenSSL and newer JDKs send this one (JDK-8311644).
        Some(Error::AlertReceived(alert @ Alert::HandshakeFailure)) if !has_certificate => format!(
            "it wants a certificate of its clients, or it shares no version of TLS and no cipher suite with this side \
             ({alert:?}); set ssl.keystore.location, or compare ssl.enabled.protocols and ssl.cipher.suites. Its log \
             names the cause"
        ),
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
