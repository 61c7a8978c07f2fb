//! The keys that verify bearer tokens on each listener. Every shard has them, and [`crate::security::key_renewal`]
//! keeps them current.

use std::io;
use std::sync::Arc;

use corelane_core::config::{BrokerConfig, ConfigError, KeyLocation, KeySource};
use corelane_core::limits::{KEY_DOCUMENT_BYTES_MAX, KEY_DOWNLOAD_MS_MAX};
use corelane_core::security::oauth::KeySet;

use crate::sys::Download;

const URL: &str = "sasl.oauthbearer.jwks.endpoint.url";

/// The keys of each listener, in the order of the configuration; `None` where none are needed.
#[derive(Clone, Debug, Default)]
pub struct TokenKeys(Vec<Option<Arc<KeySet>>>);

impl TokenKeys {
    /// Reads the keys of all listeners.
    ///
    /// # Errors
    /// A key set cannot be read or parsed. The error names the setting and the remedy.
    pub fn open(
        config: &BrokerConfig,
        read_file: impl Fn(&str) -> io::Result<Vec<u8>>,
        download: impl Fn(&Download) -> io::Result<Vec<u8>>,
    ) -> Result<Self, ConfigError> {
        let open = |listener: usize| {
            let Some(source) = config.key_source(listener) else { return Ok(None) };
            let document = match &source.location {
                KeyLocation::File(path) => read_file(path),
                KeyLocation::Url(url) => download(&key_download(source, url)),
            };
            let keys = document
                .map_err(|error| error.to_string())
                .and_then(|document| KeySet::parse(&document).map_err(|error| error.to_string()));
            keys.map(|keys| Some(Arc::new(keys))).map_err(|why| {
                let message = format!(
                    "the keys at {} cannot be used: {why}; correct the address, or what is there",
                    source.shown
                );
                config.security[listener].error_of_mechanism("oauthbearer", URL, &message)
            })
        };
        (0..config.security.len()).map(open).collect::<Result<_, _>>().map(Self)
    }

    /// The keys of a listener, if its tokens are signed.
    pub(crate) fn get(&self, listener: usize) -> Option<&Arc<KeySet>> {
        self.0.get(listener)?.as_ref()
    }

    /// Replaces the keys of a listener.
    pub(crate) fn set(&mut self, listener: usize, keys: Arc<KeySet>) {
        if let Some(slot) = self.0.get_mut(listener) {
            *slot = Some(keys);
        }
    }
}

/// Describes the download of a JWKS document.
pub(crate) fn key_download(source: &KeySource, url: &str) -> Download {
    Download {
        url: url.to_owned(),
        trust_store: source.trust_store.clone(),
        bytes_max: KEY_DOCUMENT_BYTES_MAX,
        timeout_ms: KEY_DOWNLOAD_MS_MAX,
        retry_ms: source.retry_ms,
        retry_ms_max: source.retry_ms_max,
    }
}
