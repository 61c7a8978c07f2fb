//! The settings that both sides of TLS use: versions, cipher suites, and the local key with its certificate.

use std::sync::Arc;

use corelane_core::config::{ConfigError, ListenerSecurity, list_elements};
use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::ServerName;
use rustls::sign::CertifiedKey;
use rustls::version::{TLS12, TLS13};
use rustls::{SignatureAlgorithm, SupportedProtocolVersion};

use super::own_key;
use super::stores::{self, ReadFile};
use super::verifier::verify_host;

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
        let key = stores::key_candidates(security, read_file)?.map(|all| own_key::choose(all, &provider)).transpose();
        let key = key.map_err(|why| security.error(key_setting(security), &why.to_string()))?;
        Ok(Self { provider: Arc::new(provider), versions, key })
    }

    /// As [`read`](Self::read), for the server's side. A suite of TLS 1.2 names the kind of the server's key.
    ///
    /// # Errors
    /// Also if the key fits no suite, so that every handshake would fail.
    pub fn of_listener(security: &ListenerSecurity, read_file: ReadFile<'_>) -> Result<Self, ConfigError> {
        let parts = Self::read(security, read_file)?;
        let Some(algorithm) = parts.key.as_ref().map(|key| key.key.algorithm()) else { return Ok(parts) };
        let mut offered = parts.provider.cipher_suites.iter().filter(|suite| parts.versions.contains(&suite.version()));
        if offered.any(|suite| suite.usable_for_signature_algorithm(algorithm)) {
            return Ok(parts);
        }
        let kind = if algorithm == SignatureAlgorithm::RSA { "RSA" } else { "ECDSA" };
        let message = format!(
            "none of them fits the listener's {algorithm:?} key; add TLS_ECDHE_{kind}_WITH_AES_256_GCM_SHA384, \
             or use another key"
        );
        Err(security.error(CIPHER_SUITES, &message))
    }

    /// Whether a client that connects to `host` would refuse the local certificate for its names.
    #[must_use]
    pub fn lacks_host(&self, host: &str) -> bool {
        let own = self.key.as_ref().and_then(|key| key.cert.first());
        own.zip(ServerName::try_from(host).ok()).is_some_and(|(own, host)| verify_host(own, &host).is_err())
    }
}

/// The setting that says where the key is.
pub(crate) fn key_setting(security: &ListenerSecurity) -> &'static str {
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
    let (mut versions, mut obsolete) = (Vec::new(), Vec::new());
    let error = |problem: String| Err(security.error(PROTOCOLS, &format!("{problem}; name TLSv1.2, TLSv1.3 or both")));
    for name in list_elements(security.value(PROTOCOLS).unwrap_or_default()) {
        match name {
            "TLSv1.3" => versions.push(&TLS13),
            "TLSv1.2" => versions.push(&TLS12),
            // Kafka's documentation lists the first two. Java disables them too.
            "TLSv1.1" | "TLSv1" | "SSLv3" | "SSLv2Hello" => obsolete.push(name),
            other => return error(format!("{other} is no version of TLS")),
        }
    }
    match (versions.is_empty(), obsolete.first()) {
        // With an empty list, Kafka takes the defaults of Java.
        (true, None) => versions.extend([&TLS12, &TLS13]),
        (true, Some(name)) => return error(format!("{name} is not supported, because it is not safe")),
        (false, Some(_)) => tracing::warn!("{PROTOCOLS}: unsafe versions are not offered: {}", obsolete.join(", ")),
        (false, None) => {}
    }
    Ok(versions)
}
