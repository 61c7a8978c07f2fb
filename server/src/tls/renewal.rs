//! Reads the key store and the trust store of a listener again while the broker runs.
//!
//! Open connections keep their sessions. New connections use the new stores.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use corelane_core::base::FilePosition;
use corelane_core::config::{BrokerConfig, ConfigError, ListenerSecurity};
use corelane_core::limits::STORE_BYTES_MAX;
use corelane_tls::{PUBLIC_AUTHORITIES, ReadFile};

use super::{TlsListener, TlsListeners};
use crate::sys::{OpenMode, Sys};

/// The settings that name files.
const LOCATIONS: [&str; 2] = ["ssl.keystore.location", "ssl.truststore.location"];

/// The contents of the store files, by path.
type Files = BTreeMap<String, io::Result<Bytes>>;

impl TlsListeners {
    /// Opens the stores of a listener that `config` names now, and checks that they may replace the current ones.
    /// Returns `None` if they are unchanged.
    ///
    /// # Errors
    /// A setting or file is invalid. The error names it and the remedy.
    pub(crate) async fn reopen<S: Sys>(
        &self,
        sys: &S,
        config: &BrokerConfig,
        listener: usize,
    ) -> Result<Option<Arc<TlsListener>>, ConfigError> {
        let Some((present, security)) = self.get(listener).zip(config.renewed_security(listener)) else {
            return Ok(None);
        };
        let next = open(sys, security).await?;
        present.check_next(&next)?;
        Ok(Some(next).filter(|next| !present.has_same_stores(next)).map(Arc::new))
    }

    /// Returns the listeners with the stores that `config` names now, and whether all of them accepted their stores. A
    /// listener whose new stores cannot be used keeps the old ones.
    ///
    /// With `is_start`, the stores are not compared with the old ones, because no client has seen those.
    pub(crate) async fn renewed<S: Sys>(&self, sys: &S, config: &BrokerConfig, is_start: bool) -> (Self, bool) {
        let (mut all, mut is_accepted) = (self.clone(), true);
        for (listener, slot) in all.0.iter_mut().enumerate() {
            let Some(name) = config.listeners.get(listener).map(|listener| &listener.name) else { continue };
            let reopened = if is_start {
                match config.renewed_security(listener).filter(|_| slot.is_some()) {
                    Some(security) => open(sys, security).await.map(|next| Some(Arc::new(next))),
                    None => Ok(None),
                }
            } else {
                self.reopen(sys, config, listener).await
            };
            match reopened {
                Ok(None) => {}
                Ok(Some(next)) => {
                    if !is_start {
                        tracing::info!(listener = %name, "new connections get the renewed certificate and trust store");
                    }
                    *slot = Some(next);
                }
                Err(error) => {
                    is_accepted = false;
                    let why = error.message;
                    tracing::error!(listener = %name, %why, "the stores cannot be renewed; the listener keeps those that it has");
                }
            }
        }
        (all, is_accepted)
    }
}

async fn open<S: Sys>(sys: &S, security: ListenerSecurity) -> Result<TlsListener, ConfigError> {
    with_stores(sys, security, TlsListener::open).await
}

/// Reads the files that `security` names, and calls `open` with them on a helper thread.
pub(crate) async fn with_stores<S: Sys, T: Send + 'static>(
    sys: &S,
    security: ListenerSecurity,
    open: fn(&ListenerSecurity, ReadFile<'_>) -> Result<T, ConfigError>,
) -> Result<T, ConfigError> {
    let mut files = Files::new();
    // A node that connects without a trust store trusts the authorities of the system.
    let public = PUBLIC_AUTHORITIES.iter().copied().filter(|_| security.set(LOCATIONS[1]).is_none());
    for path in LOCATIONS.iter().filter_map(|name| security.set(name)).chain(public) {
        files.insert(path.to_owned(), read(sys, path).await);
    }
    sys.spawn_blocking(move || {
        open(&security, &|path| match files.get(path) {
            Some(Ok(bytes)) => Ok(bytes.to_vec()),
            Some(Err(error)) => Err(io::Error::new(error.kind(), error.to_string())),
            None => Err(io::ErrorKind::NotFound.into()),
        })
    })
    .await
}

async fn read<S: Sys>(sys: &S, path: &str) -> io::Result<Bytes> {
    let file = sys.open(PathBuf::from(path), OpenMode::Read).await?;
    let len = usize::try_from(sys.len(&file)?).unwrap_or(usize::MAX);
    if len > STORE_BYTES_MAX {
        return Err(io::Error::other(format!("it has {len} bytes, and a store {STORE_BYTES_MAX} at most")));
    }
    sys.read_at(&file, FilePosition(0), len).await
}
