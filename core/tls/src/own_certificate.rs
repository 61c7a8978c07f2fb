//! Recognises the broker's own certificate, for clients inside the broker's process.

use std::sync::{Mutex, PoisonError};
use std::{fmt, io};

use corelane_core::config::ListenerSecurity;
use rustls::pki_types::CertificateDer;

use super::parts::Parts;

/// The certificate in a listener's key store.
pub(crate) struct OwnCertificate {
    security: ListenerSecurity,
    read_file: fn(&str) -> io::Result<Vec<u8>>,
    known: Mutex<CertificateDer<'static>>,
}

impl OwnCertificate {
    pub(crate) fn new(
        certificate: CertificateDer<'static>,
        security: ListenerSecurity,
        read_file: fn(&str) -> io::Result<Vec<u8>>,
    ) -> Self {
        Self { security, read_file, known: Mutex::new(certificate) }
    }

    /// Reads the key store again before it denies, because the certificate may have been renewed.
    pub(crate) fn is(&self, presented: &CertificateDer<'_>) -> bool {
        let mut known = self.known.lock().unwrap_or_else(PoisonError::into_inner);
        if *known != *presented {
            let key = Parts::read(&self.security, &self.read_file).ok().and_then(|parts| parts.key);
            if key.is_none_or(|key| key.cert.first() != Some(presented)) {
                return false;
            }
            *known = presented.clone().into_owned();
        }
        true
    }
}

/// The settings hold passwords.
impl fmt::Debug for OwnCertificate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OwnCertificate").finish_non_exhaustive()
    }
}
