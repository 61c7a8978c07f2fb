//! TLS for the listeners: their certificates and client authentication.
//!
//! The TLS engine of a connection is in `corelane_tls`. Only this module, `transport` and the downloads of `sys` name
//! rustls. `transport` moves the bytes. The start of the node and `renewal` read the files.
//!
//! `corelane_tls` renews the stores in place when their files change. `renewal` covers changes of their settings.

mod listener;
mod renewal;
mod verifier;

use std::io;
use std::sync::Arc;

use corelane_core::config::{BrokerConfig, ConfigError};
use corelane_tls::Purpose;
pub use corelane_tls::{Expiry, expiries};

pub(crate) use self::listener::PrincipalError;
pub(crate) use self::listener::TlsListener;
pub(crate) use self::renewal::follow;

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
        let open = |index: usize| {
            let is_internal = index == config.cluster.inter_broker_listener || config.is_controller_listener(index);
            let name = config.listeners[index].name.clone();
            let purpose = Purpose::Listener { name, is_between_nodes: is_internal && config.takes_members() };
            TlsListener::open(purpose, &config.security[index], &read_file).map(Arc::new)
        };
        let all = (0..config.listeners.len()).map(|index| config.has_tls(index).then(|| open(index)).transpose());
        all.collect::<Result<_, _>>().map(Self)
    }

    /// The TLS configuration of a listener, if it has TLS.
    pub(crate) fn get(&self, listener: usize) -> Option<&Arc<TlsListener>> {
        self.0.get(listener)?.as_ref()
    }
}
