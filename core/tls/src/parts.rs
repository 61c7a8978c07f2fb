//! The settings that both sides of TLS use: versions, cipher suites, and the local key with its certificate.

use std::sync::Arc;

use corelane_core::config::{ConfigError, ListenerSecurity, list_elements};
use corelane_core::security::stores::{KeyEntry, PrivateKey};
use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use rustls::version::{TLS12, TLS13};
use rustls::{Error, InconsistentKeys, SupportedProtocolVersion};

use super::stores::{self, ReadFile};

const LOCATION: &str = "ssl.keystore.location";
const CIPHER_SUITES: &str = "ssl.cipher.suites";
const PROTOCOLS: &str = "ssl.enabled.protocols";

/// The parts of a configuration that listeners and clients have in common.
#[derive(Debug)]
pub struct Parts {
    /// The crypto provider, restricted to the allowed cipher suites.
    pub provider: Arc<CryptoProvider>,
    /// The versions that are allowed.
    pub versions: Vec<&'static SupportedProtocolVersion>,
    /// The local key with its certificate, if there is one.
    pub key: Option<CertifiedKey>,
}

impl Parts {
    /// Reads them, and the key store with `read_file`.
    ///
    /// # Errors
    /// A setting or file is invalid. The error names it and the remedy.
    pub fn read(security: &ListenerSecurity, read_file: ReadFile<'_>) -> Result<Self, ConfigError> {
        let provider = provider(security)?;
        let versions = versions(security)?;
        if !provider.cipher_suites.iter().any(|suite| versions.contains(&suite.version())) {
            let message = "none of them belongs to the versions in ssl.enabled.protocols; add some";
            return Err(security.error(CIPHER_SUITES, message));
        }
        let key = stores::key_entry(security, read_file)?.map(|entry| certified_key(entry, &provider)).transpose();
        let key = key.map_err(|why| security.error(key_setting(security), &why.to_string()))?;
        Ok(Self { provider: Arc::new(provider), versions, key })
    }
}

/// The setting that says where the key is.
#[must_use]
pub fn key_setting(security: &ListenerSecurity) -> &'static str {
    if security.set(LOCATION).is_some() { LOCATION } else { "ssl.keystore.key" }
}

/// The crypto provider, restricted to the configured cipher suites.
fn provider(security: &ListenerSecurity) -> Result<CryptoProvider, ConfigError> {
    #[expect(deprecated, reason = "it has no post-quantum key exchange, which Kafka's clients do without")]
    let mut provider = ring::default_provider();
    // The provider prefers none, and clients that prefer P-384 would cost a shard 2 ms each.
    provider.kx_groups = vec![ring::kx_group::X25519, ring::kx_group::SECP256R1, ring::kx_group::SECP384R1];
    let wanted: Vec<&str> = list_elements(security.value(CIPHER_SUITES).unwrap_or_default()).collect();
    if wanted.is_empty() {
        return Ok(provider);
    }
    let all: Vec<String> = provider.cipher_suites.iter().map(|suite| iana_name(&suite.suite())).collect();
    let mut suites = provider.cipher_suites.iter().zip(&all);
    let suites = suites.by_ref().filter(|(_, name)| wanted.contains(&name.as_str())).map(|(suite, _)| *suite).collect();
    provider.cipher_suites = suites;
    let unknown: Vec<&str> = wanted.iter().copied().filter(|name| !all.iter().any(|known| known == name)).collect();
    if provider.cipher_suites.is_empty() {
        return Err(security.error(CIPHER_SUITES, &format!("none of them is supported; there are {}", all.join(", "))));
    }
    if !unknown.is_empty() {
        tracing::warn!("{CIPHER_SUITES}: {} are not supported, and clients are not offered them", unknown.join(", "));
    }
    Ok(provider)
}

/// The IANA name of a suite, which Kafka's settings use.
fn iana_name(suite: &rustls::CipherSuite) -> String {
    format!("{suite:?}").replace("TLS13_", "TLS_")
}

fn versions(security: &ListenerSecurity) -> Result<Vec<&'static SupportedProtocolVersion>, ConfigError> {
    let mut versions = Vec::new();
    for name in list_elements(security.value(PROTOCOLS).unwrap_or_default()) {
        versions.push(match name {
            "TLSv1.3" => &TLS13,
            "TLSv1.2" => &TLS12,
            other => {
                let message = format!("{other} is not supported, because it is not safe; leave TLSv1.2 and TLSv1.3");
                return Err(security.error(PROTOCOLS, &message));
            }
        });
    }
    if versions.is_empty() { Err(security.error(PROTOCOLS, "name TLSv1.2, TLSv1.3 or both")) } else { Ok(versions) }
}

#[derive(Debug, thiserror::Error)]
enum KeyError {
    #[error(
        "its private key cannot be used; it must be an RSA key of 2048 to 8192 bits, or one for P-256, P-384 or Ed25519"
    )]
    UnsupportedKey(#[source] Error),
    #[error("its private key does not belong to its certificate; put together those that were made for each other")]
    Mismatch,
    #[error("its certificate cannot be used: {0}")]
    Certificate(#[source] Error),
}

/// Loads the key, and checks that it belongs to its certificate.
fn certified_key(entry: KeyEntry, provider: &CryptoProvider) -> Result<CertifiedKey, KeyError> {
    let key = match entry.key {
        PrivateKey::Pkcs8(der) => PrivateKeyDer::Pkcs8(der.into()),
        PrivateKey::Pkcs1(der) => PrivateKeyDer::Pkcs1(der.into()),
        PrivateKey::Sec1(der) => PrivateKeyDer::Sec1(der.into()),
    };
    let key = provider.key_provider.load_private_key(key).map_err(KeyError::UnsupportedKey)?;
    let certified = CertifiedKey::new(entry.chain.into_iter().map(CertificateDer::from).collect(), key);
    match certified.keys_match() {
        // Kafka starts, and each handshake fails.
        Err(Error::InconsistentKeys(InconsistentKeys::KeyMismatch)) => Err(KeyError::Mismatch),
        Err(Error::InconsistentKeys(_)) | Ok(()) => Ok(certified),
        Err(error) => Err(KeyError::Certificate(error)),
    }
}
