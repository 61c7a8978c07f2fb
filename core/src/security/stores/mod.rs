//! Key stores and trust stores, in each form that Kafka's users have: PEM, PKCS#12 and Java's JKS.
//!
//! The format is detected from the first bytes, not from `ssl.keystore.type` or the file name: `keytool` writes PKCS#12
//! into `x.jks`, and Java opens either format under either type.

pub(crate) mod der;
mod ec_key;
mod encryption;
mod error;
mod jks;
mod pem;
mod pkcs12;
mod pkcs12_writer;
mod renewal;

use std::fmt;

use super::certificates::{PublicKey, chains};
pub use error::StoreError;
pub use pkcs12_writer::{StoreRandom, write_key_store, write_trust_store};
pub use renewal::{AllowedChanges, RenewalError, check_renewal};

/// A private key as its store had it.
#[derive(Clone, PartialEq, Eq)]
pub enum PrivateKey {
    /// In the form for all kinds of keys.
    Pkcs8(Vec<u8>),
    /// In the form for RSA keys alone (`BEGIN RSA PRIVATE KEY`).
    Pkcs1(Vec<u8>),
    /// In the form for keys on elliptic curves alone (`BEGIN EC PRIVATE KEY`).
    Sec1(Vec<u8>),
}

impl fmt::Debug for PrivateKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PrivateKey(hidden)")
    }
}

/// A private key with the certificates that its owner shows, in DER.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyEntry {
    /// The key.
    pub key: PrivateKey,
    /// The certificate of the key, then that of its issuer, and so on.
    pub chain: Vec<Vec<u8>>,
}

/// The entries of a store in any format.
#[derive(Default)]
struct Contents {
    keys: Vec<KeyEntry>,
    /// The certificates that it trusts.
    trusted: Vec<Vec<u8>>,
}

/// Which of the two stores of a listener is read. The settings of both have the same names but for this word.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Keys,
    Trust,
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Keys => "keystore",
            Self::Trust => "truststore",
        })
    }
}

/// Reads the first of the [candidates](read_key_candidates), for a store with one key and one chain.
///
/// # Errors
/// As there.
pub fn read_key_store(
    bytes: &[u8],
    password: Option<&str>,
    key_password: Option<&str>,
) -> Result<KeyEntry, StoreError> {
    read_key_candidates(bytes, password, key_password)?.into_iter().next().ok_or(StoreError::NoPrivateKey)
}

/// Pairs each key of a store with each of its certificates, the likeliest first. Names cannot tell which certificate is
/// the key's own, so the caller compares the keys.
///
/// # Errors
/// The store is unreadable, a password is wrong, or the key or its certificate is missing.
pub fn read_key_candidates(
    bytes: &[u8],
    password: Option<&str>,
    key_password: Option<&str>,
) -> Result<Vec<KeyEntry>, StoreError> {
    let entries = read(bytes, Kind::Keys, password, key_password)?.keys;
    if entries.is_empty() {
        return Err(StoreError::NoPrivateKey);
    }
    let mut candidates = Vec::new();
    for entry in entries {
        for chain in chains(&entry.chain) {
            let completed = chain.first().and_then(|own| ec_key::with_public_key(&entry.key, own));
            candidates.push(KeyEntry { key: completed.unwrap_or_else(|| entry.key.clone()), chain });
        }
    }
    if candidates.is_empty() { Err(StoreError::KeyWithoutCertificate) } else { Ok(candidates) }
}

/// Reads the trusted certificates, in DER. Only those of [authorities](super::certificates::is_authority) may vouch for
/// others.
///
/// # Errors
/// The store is unreadable or has no certificate, or its password is wrong.
pub fn read_trust_store(bytes: &[u8], password: Option<&str>) -> Result<Vec<Vec<u8>>, StoreError> {
    let contents = read(bytes, Kind::Trust, password, None)?;
    // As in Java, the owner of a key in a trust store is trusted too.
    let own = contents.keys.into_iter().filter_map(|entry| entry.chain.into_iter().next());
    let trusted: Vec<Vec<u8>> = contents.trusted.into_iter().chain(own).collect();
    if trusted.is_empty() {
        return Err(StoreError::NoCertificate);
    }
    Ok(trusted)
}

fn read(bytes: &[u8], kind: Kind, password: Option<&str>, key_password: Option<&str>) -> Result<Contents, StoreError> {
    match bytes {
        [0xfe, 0xed, 0xfe, 0xed, ..] => jks::read(bytes, kind, password, key_password),
        [0xce, 0xce, 0xce, 0xce, ..] => Err(StoreError::Jceks),
        [0x30, 0x80, ..] => Err(StoreError::Pkcs12InBer),
        [0x30, ..] if PublicKey::of(bytes).is_some() => Err(StoreError::DerCertificate),
        [0x30, ..] => pkcs12::read(bytes, kind, password, key_password),
        _ => pem::read(bytes, kind, password, key_password),
    }
}

#[cfg(test)]
mod tests;
