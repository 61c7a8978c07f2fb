//! TLS for the listeners: their certificates and client authentication.
//!
//! The TLS engine of a connection is in `corelane_tls`. Only this module, `transport` and the downloads of `sys` name
//! rustls. `transport` moves the bytes. The start of the node and `renewal` read the files.
//!
//! A renewal that fails leaves the old certificates in use.

mod listener;
mod renewal;
mod verifier;

use std::io;
use std::sync::Arc;

use corelane_core::config::{BrokerConfig, ConfigError};

pub(crate) use self::listener::PrincipalError;
pub(crate) use self::listener::TlsListener;
pub(crate) use self::renewal::with_stores;

/// The listeners with TLS, in the order of the configuration; `None` for one without.
#[derive(Clone, Debug, Default)]
pub struct TlsListeners(Vec<Option<Arc<TlsListener>>>);

impl TlsListeners {
    /// Reads keys and certificates with `read_file`.
    ///
    /// # Errors
    /// A setting or file is invalid. The error names it and the remedy.
    pub(crate) fn open(
        config: &BrokerConfig,
        read_file: impl Fn(&str) -> io::Result<Vec<u8>>,
    ) -> Result<Self, ConfigError> {
        let open = |security| TlsListener::open(security, &read_file).map(Arc::new);
        let all =
            config.security.iter().map(|security| security.protocol.has_tls().then(|| open(security)).transpose());
        all.collect::<Result<_, _>>().map(Self)
    }

    /// The TLS configuration of a listener, if it has TLS.
    pub(crate) fn get(&self, listener: usize) -> Option<&Arc<TlsListener>> {
        self.0.get(listener)?.as_ref()
    }
}
