//! Applies the settings of key stores and trust stores that change while the broker runs.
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
use corelane_tls::{PUBLIC_AUTHORITIES, ReadFile, Renewable, STORE_LOCATIONS};

use super::TlsListeners;
use crate::sys::{OpenMode, Sys};

/// The contents of the store files, by path.
type Files = BTreeMap<String, io::Result<Bytes>>;

impl TlsListeners {
    /// Checks that the stores which `config` names may replace those of a listener.
    ///
    /// # Errors
    /// A setting or file is invalid. The error names it and the remedy.
    pub(crate) async fn check<S: Sys>(
        &self,
        sys: &S,
        config: &BrokerConfig,
        listener: usize,
    ) -> Result<(), ConfigError> {
        let Some((present, security)) = self.get(listener).zip(config.renewed_security(listener)) else {
            return Ok(());
        };
        let (stores, now) = (Arc::clone(&present.stores), sys.wall());
        with_stores(sys, security, move |security, read_file| stores.check(security, read_file, now)).await
    }

    /// Gives each listener the stores that `config` names now.
    pub(crate) async fn renew<S: Sys>(&self, sys: &S, config: &BrokerConfig, is_start: bool) {
        for listener in 0..self.0.len() {
            if let Some((present, security)) = self.get(listener).zip(config.renewed_security(listener)) {
                follow(sys, &present.stores, security, is_start).await;
            }
        }
    }
}

/// With `is_start`, the stores of `security` are not compared with the old ones, because no client has seen those.
pub(crate) async fn follow<S: Sys, T: Send + Sync + 'static>(
    sys: &S,
    stores: &Arc<Renewable<T>>,
    security: ListenerSecurity,
    is_start: bool,
) {
    let (stores, now) = (Arc::clone(stores), (!is_start).then(|| sys.wall()));
    with_stores(sys, security, move |security, read_file| stores.follow(security, read_file, now)).await;
}

/// Reads the files that `security` names, and calls `open` with them on a helper thread.
async fn with_stores<S: Sys, T: Send + 'static>(
    sys: &S,
    security: ListenerSecurity,
    open: impl FnOnce(&ListenerSecurity, ReadFile<'_>) -> T + Send + 'static,
) -> T {
    let mut files = Files::new();
    // A node that connects without a trust store trusts the authorities of the system.
    let public = PUBLIC_AUTHORITIES.iter().copied().filter(|_| security.set(STORE_LOCATIONS[1]).is_none());
    for path in STORE_LOCATIONS.iter().filter_map(|name| security.set(name)).chain(public) {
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
