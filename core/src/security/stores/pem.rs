//! PEM: keys and certificates as text, in a file or in the settings themselves.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use super::encryption::DecryptError;
use super::pkcs12::{decrypt_key, explain};
use super::{Contents, KeyEntry, Kind, PrivateKey, StoreError};
use crate::text_file::decode_text;

const BEGIN: &str = "-----BEGIN ";
const END: &str = "-----END ";
const DASHES: &str = "-----";

/// A block between two lines of dashes.
struct Block<'a> {
    label: &'a str,
    text: &'a str,
}

pub(super) fn read(
    bytes: &[u8],
    kind: Kind,
    password: Option<&str>,
    key_password: Option<&str>,
) -> Result<Contents, StoreError> {
    let text = Some(decode_text(bytes)?).filter(|text| text.contains(BEGIN)).ok_or(StoreError::UnknownFormat)?;
    if password.is_some() {
        return Err(match kind {
            Kind::Keys => StoreError::PemKeyStorePassword,
            Kind::Trust => StoreError::PemTrustStorePassword,
        });
    }
    let (mut keys, mut certificates) = (Vec::new(), Vec::new());
    for block in blocks(&text)? {
        match block.label {
            "CERTIFICATE" | "X509 CERTIFICATE" => certificates.push(decode(&block)?),
            label if label.ends_with("PRIVATE KEY") && kind == Kind::Keys => keys.push(read_key(&block, key_password)?),
            // Parameters of curves and the like.
            _ => {}
        }
    }
    match (keys.pop(), keys.is_empty()) {
        (None, _) => Ok(Contents { keys: Vec::new(), trusted: certificates }),
        (Some(key), true) => Ok(Contents { keys: vec![KeyEntry { key, chain: certificates }], trusted: Vec::new() }),
        _ => Err(StoreError::PemSeveralKeys),
    }
}

fn read_key(block: &Block<'_>, key_password: Option<&str>) -> Result<PrivateKey, StoreError> {
    if block.text.contains("Proc-Type:") {
        return Err(StoreError::PemLegacyEncryption);
    }
    let der = decode(block)?;
    match block.label {
        "PRIVATE KEY" => Ok(PrivateKey::Pkcs8(der)),
        "RSA PRIVATE KEY" => Ok(PrivateKey::Pkcs1(der)),
        "EC PRIVATE KEY" => Ok(PrivateKey::Sec1(der)),
        "ENCRYPTED PRIVATE KEY" => {
            let password = key_password.ok_or(StoreError::PemNeedsKeyPassword)?;
            decrypt_key(&der, password).map(PrivateKey::Pkcs8).map_err(|why| match why {
                DecryptError::UnknownForm => StoreError::PemLegacyEncryption,
                DecryptError::WrongPassword => explain(&why, "ssl.key.password"),
            })
        }
        other => Err(StoreError::PemUnsupportedKey { label: other.to_owned() }),
    }
}

/// Finds the PEM blocks of a text, and ignores everything around them.
fn blocks(text: &str) -> Result<Vec<Block<'_>>, StoreError> {
    let (mut blocks, mut rest) = (Vec::new(), text);
    while let Some((_, begun)) = rest.split_once(BEGIN) {
        let parts = begun.split_once(DASHES).and_then(|(label, behind)| {
            let (text, behind) = behind.split_once(END)?;
            let behind = behind.strip_prefix(label)?.strip_prefix(DASHES)?;
            Some((Block { label, text }, behind))
        });
        let Some((block, behind)) = parts else {
            return Err(StoreError::PemTruncated);
        };
        blocks.push(block);
        rest = behind;
    }
    Ok(blocks)
}

/// In a settings file, the lines of a block may be joined by blanks.
fn decode(block: &Block<'_>) -> Result<Vec<u8>, StoreError> {
    let text: String = block.text.chars().filter(|c| !c.is_whitespace()).collect();
    STANDARD.decode(text).map_err(|_| StoreError::PemNotBase64 { label: block.label.to_owned() })
}
