//! JKS, the form of Java's own stores until Java 9.
//!
//! The file ends with a SHA-1 of the password and all preceding bytes. Keys are XORed with a stream of SHA-1 digests.

use ring::digest::{Context, Digest, SHA1_FOR_LEGACY_USE_ONLY};

use super::der::{Reader, tag};
use super::{Contents, KeyEntry, Kind, PrivateKey, StoreError};

const HASH_BYTES: usize = 20;
/// The constant that Java hashes between the password and the contents.
const SEASONING: &[u8] = b"Mighty Aphrodite";
/// The OID of Java's key protection algorithm.
const KEY_PROTECTOR: &[u8] = &[0x2b, 0x06, 0x01, 0x04, 0x01, 0x2a, 0x02, 0x11, 0x01, 0x01];

const KEY_ENTRY: u32 = 1;
const TRUSTED_CERTIFICATE_ENTRY: u32 = 2;

pub(super) fn read(
    bytes: &[u8],
    kind: Kind,
    password: Option<&str>,
    key_password: Option<&str>,
) -> Result<Contents, StoreError> {
    if password.is_none() && kind == Kind::Keys {
        return Err(StoreError::JksNeedsPassword);
    }
    let (entries, hash) =
        bytes.split_at_checked(bytes.len().saturating_sub(HASH_BYTES)).ok_or(StoreError::JksDamaged)?;
    // A trust store without a password is not checked, as in Java.
    if let Some(password) = password
        && sha1(&[&utf16(password), SEASONING, entries]).as_ref() != hash
    {
        return Err(StoreError::JksWrongPassword(kind));
    }
    let hidden = read_entries(entries).ok_or(StoreError::JksDamaged)?;
    let mut contents = Contents { keys: Vec::new(), trusted: hidden.trusted };
    for (key, chain) in hidden.keys {
        let key = match kind {
            // It is not needed, and perhaps its password is not known.
            Kind::Trust => Vec::new(),
            Kind::Keys => {
                reveal(&key, key_password.or(password).unwrap_or_default()).ok_or(StoreError::JksWrongKeyPassword)?
            }
        };
        contents.keys.push(KeyEntry { key: PrivateKey::Pkcs8(key), chain });
    }
    Ok(contents)
}

#[derive(Default)]
struct Hidden {
    /// Keys that are still encrypted, with their certificates.
    keys: Vec<(Vec<u8>, Vec<Vec<u8>>)>,
    trusted: Vec<Vec<u8>>,
}

fn read_entries(bytes: &[u8]) -> Option<Hidden> {
    let mut bytes = Bytes(bytes);
    let _magic = bytes.number()?;
    let version = bytes.number()?;
    let count = bytes.number()?;
    let mut hidden = Hidden::default();
    for _ in 0..count {
        let tag = bytes.number()?;
        let _alias = bytes.text()?;
        let _created_at = bytes.take(8)?;
        match tag {
            KEY_ENTRY => {
                let key = bytes.block()?.to_vec();
                let certificates = bytes.number()?;
                // The count is untrusted, so nothing is allocated by it.
                let mut chain = Vec::new();
                for _ in 0..certificates {
                    chain.push(bytes.certificate(version)?);
                }
                hidden.keys.push((key, chain));
            }
            TRUSTED_CERTIFICATE_ENTRY => hidden.trusted.push(bytes.certificate(version)?),
            _ => return None,
        }
    }
    Some(hidden)
}

/// Gives the plain key of a protected one, if the password is right.
fn reveal(protected: &[u8], password: &str) -> Option<Vec<u8>> {
    let mut outer = Reader::new(protected).enter(tag::SEQUENCE)?;
    if outer.enter(tag::SEQUENCE)?.take(tag::OBJECT_IDENTIFIER)? != KEY_PROTECTOR {
        return None;
    }
    let (salt, rest) = outer.take(tag::OCTET_STRING)?.split_at_checked(HASH_BYTES)?;
    let (hidden, check) = rest.split_at_checked(rest.len().checked_sub(HASH_BYTES)?)?;
    let password = utf16(password);
    let mut key = Vec::with_capacity(hidden.len());
    let mut last = salt.to_vec();
    for chunk in hidden.chunks(HASH_BYTES) {
        last = sha1(&[&password, &last]).as_ref().to_vec();
        key.extend(chunk.iter().zip(&last).map(|(byte, mask)| byte ^ mask));
    }
    (sha1(&[&password, &key]).as_ref() == check).then_some(key)
}

fn sha1(parts: &[&[u8]]) -> Digest {
    let mut context = Context::new(&SHA1_FOR_LEGACY_USE_ONLY);
    parts.iter().for_each(|part| context.update(part));
    context.finish()
}

fn utf16(password: &str) -> Vec<u8> {
    password.encode_utf16().flat_map(u16::to_be_bytes).collect()
}

/// The file as Java's DataInput reads it.
struct Bytes<'a>(&'a [u8]);

impl<'a> Bytes<'a> {
    fn take(&mut self, len: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.0.split_at_checked(len)?;
        self.0 = rest;
        Some(taken)
    }

    fn number(&mut self) -> Option<u32> {
        self.take(4)?.try_into().ok().map(u32::from_be_bytes)
    }

    fn text(&mut self) -> Option<&'a [u8]> {
        let len = self.take(2)?.try_into().ok().map(u16::from_be_bytes)?;
        self.take(len.into())
    }

    fn block(&mut self) -> Option<&'a [u8]> {
        let len = self.number()?;
        self.take(usize::try_from(len).ok()?)
    }

    fn certificate(&mut self, version: u32) -> Option<Vec<u8>> {
        // Version 1 has no field for the certificate type.
        if version > 1 {
            self.text()?;
        }
        self.block().map(<[u8]>::to_vec)
    }
}
