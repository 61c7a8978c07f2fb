//! PKCS#12 (RFC 7292), the form that Java writes since version 9, and OpenSSL with `pkcs12 -export`.

use ring::hmac;

use super::StoreError::{self, Pkcs12Damaged};
use super::der::{Reader, tag};
use super::encryption::{DecryptError, Purpose, decrypt, derive_pkcs12, digest_of, iterations};
use super::{Contents, KeyEntry, Kind, PrivateKey};

pub(super) const DATA: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x07, 0x01];
const ENCRYPTED_DATA: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x07, 0x06];
/// The OID prefix of bag types; the next byte selects the type.
pub(super) const BAG: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x0c, 0x0a, 0x01];
/// Ties a key to its certificate.
pub(super) const LOCAL_KEY_ID: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x09, 0x15];
/// The attribute with which Java marks trusted certificates.
pub(super) const TRUSTED_KEY_USAGE: &[u8] = &[0x60, 0x86, 0x48, 0x01, 0x86, 0xf9, 0x66, 0xad, 0xca, 0x7b, 0x01, 0x01];

/// The bags of a store, before certificates are matched to keys.
#[derive(Default)]
struct Bags {
    /// Each with its local key id.
    keys: Vec<(Vec<u8>, Option<Vec<u8>>)>,
    certificates: Vec<Certificate>,
}

struct Certificate {
    der: Vec<u8>,
    local_key_id: Option<Vec<u8>>,
    is_trusted: bool,
}

pub(super) fn read(
    bytes: &[u8],
    kind: Kind,
    password: Option<&str>,
    key_password: Option<&str>,
) -> Result<Contents, StoreError> {
    let mut store = Reader::new(bytes).enter(tag::SEQUENCE).ok_or(Pkcs12Damaged)?;
    let _version = store.number();
    let safes = store.enter(tag::SEQUENCE).and_then(|info| contents_of(info, DATA)).ok_or(StoreError::NotPkcs12)?;
    let Some(password) = password else {
        // Java opens it all the same, and finds nothing in it.
        return Err(StoreError::Pkcs12NeedsPassword(kind));
    };
    let safes = Reader::new(safes).take(tag::OCTET_STRING).ok_or(Pkcs12Damaged)?;
    if let Some(mac) = store.enter(tag::SEQUENCE) {
        check_mac(mac, safes, password, kind)?;
    }
    let mut bags = Bags::default();
    let mut safes = Reader::new(safes).enter(tag::SEQUENCE).ok_or(Pkcs12Damaged)?;
    while !safes.is_empty() {
        let safe = safes.enter(tag::SEQUENCE).ok_or(Pkcs12Damaged)?;
        if let Some(plain) = contents_of(safe.clone(), DATA) {
            let plain = Reader::new(plain).take(tag::OCTET_STRING).ok_or(Pkcs12Damaged)?;
            bags.add(plain, kind, password, key_password)?;
        } else if let Some(encrypted) = contents_of(safe, ENCRYPTED_DATA) {
            let plain =
                decrypt_safe(encrypted, password).map_err(|why| explain(&why, &format!("ssl.{kind}.password")))?;
            bags.add(&plain, kind, password, key_password)?;
        } else {
            return Err(StoreError::UnsupportedProtection);
        }
    }
    Ok(bags.into_contents())
}

/// The content of a ContentInfo, if it has the wanted type.
fn contents_of<'a>(mut info: Reader<'a>, wanted: &[u8]) -> Option<&'a [u8]> {
    if info.take(tag::OBJECT_IDENTIFIER)? != wanted {
        return None;
    }
    info.take(tag::EXPLICIT_0)
}

fn check_mac(mut mac: Reader<'_>, safes: &[u8], password: &str, kind: Kind) -> Result<(), StoreError> {
    let mut digest_info = mac.enter(tag::SEQUENCE).ok_or(Pkcs12Damaged)?;
    let algorithm = digest_info.take(tag::SEQUENCE).ok_or(Pkcs12Damaged)?;
    let (digest, hmac) = digest_of(algorithm).ok_or(StoreError::UnsupportedProtection)?;
    let expected = digest_info.take(tag::OCTET_STRING).ok_or(Pkcs12Damaged)?;
    let salt = mac.take(tag::OCTET_STRING).ok_or(Pkcs12Damaged)?;
    let iterations = if mac.is_empty() { Some(1) } else { mac.number() }.and_then(iterations).ok_or(Pkcs12Damaged)?;
    let key = derive_pkcs12(digest, password, salt, iterations, Purpose::Mac, digest.output_len());
    hmac::verify(&hmac::Key::new(hmac, &key), safes, expected).map_err(|_| StoreError::Pkcs12WrongPassword(kind))
}

fn decrypt_safe(encrypted: &[u8], password: &str) -> Result<Vec<u8>, DecryptError> {
    let parts = |encrypted| {
        let mut data = Reader::new(encrypted).enter(tag::SEQUENCE)?;
        let _version = data.number()?;
        let mut info = data.enter(tag::SEQUENCE)?;
        let _type = info.take(tag::OBJECT_IDENTIFIER)?;
        Some((info.take(tag::SEQUENCE)?, info.take(tag::IMPLICIT_0)?))
    };
    let (algorithm, encrypted) = parts(encrypted).ok_or(DecryptError::UnknownForm)?;
    decrypt(algorithm, encrypted, password)
}

/// Gives the plain key of an EncryptedPrivateKeyInfo.
pub(super) fn decrypt_key(bytes: &[u8], password: &str) -> Result<Vec<u8>, DecryptError> {
    let parts = |bytes| {
        let mut info = Reader::new(bytes).enter(tag::SEQUENCE)?;
        Some((info.take(tag::SEQUENCE)?, info.take(tag::OCTET_STRING)?))
    };
    let (algorithm, encrypted) = parts(bytes).ok_or(DecryptError::UnknownForm)?;
    let key = decrypt(algorithm, encrypted, password)?;
    // About one wrong password in 256 yields valid padding, so check the structure too.
    let is_key = Reader::new(&key).enter(tag::SEQUENCE).is_some_and(|mut key| key.number().is_some());
    if is_key { Ok(key) } else { Err(DecryptError::WrongPassword) }
}

/// `setting` names the password that was tried.
pub(super) fn explain(why: &DecryptError, setting: &str) -> StoreError {
    match why {
        DecryptError::WrongPassword => StoreError::Decryption { setting: setting.to_owned() },
        DecryptError::UnknownForm => StoreError::UnsupportedProtection,
    }
}

impl Bags {
    /// Reads SafeContents.
    fn add(&mut self, safe: &[u8], kind: Kind, password: &str, key_password: Option<&str>) -> Result<(), StoreError> {
        let mut safe = Reader::new(safe).enter(tag::SEQUENCE).ok_or(Pkcs12Damaged)?;
        while !safe.is_empty() {
            let mut bag = safe.enter(tag::SEQUENCE).ok_or(Pkcs12Damaged)?;
            let name = bag.take(tag::OBJECT_IDENTIFIER).ok_or(Pkcs12Damaged)?;
            let value = bag.take(tag::EXPLICIT_0).ok_or(Pkcs12Damaged)?;
            let (local_key_id, is_trusted) = read_attributes(&mut bag);
            match name.strip_prefix(BAG) {
                Some([1]) => self.keys.push((value.to_vec(), local_key_id)),
                // A trust store needs no keys, and perhaps their password is not known.
                Some([2]) if kind == Kind::Trust => self.keys.push((Vec::new(), local_key_id)),
                Some([2]) => {
                    let key = decrypt_key(value, key_password.unwrap_or(password));
                    let key = key.map_err(|why| explain(&why, "ssl.key.password"))?;
                    self.keys.push((key, local_key_id));
                }
                Some([3]) => {
                    let der = Reader::new(value).enter(tag::SEQUENCE).and_then(|mut certificate| {
                        let _type = certificate.take(tag::OBJECT_IDENTIFIER)?;
                        certificate.enter(tag::EXPLICIT_0)?.take(tag::OCTET_STRING)
                    });
                    let der = der.ok_or(Pkcs12Damaged)?.to_vec();
                    self.certificates.push(Certificate { der, local_key_id, is_trusted });
                }
                // Secret keys, revocation lists and nested bags are of no use here.
                _ => {}
            }
        }
        Ok(())
    }

    /// The certificate of a key has the same local id. The others are those of its issuers, or trusted.
    fn into_contents(self) -> Contents {
        let Self { keys, certificates } = self;
        let is_of_key = |certificate: &Certificate| {
            certificate.local_key_id.is_some() && keys.iter().any(|(_, id)| *id == certificate.local_key_id)
        };
        let is_plain = keys.is_empty();
        let trusted = certificates
            .iter()
            .filter(|certificate| certificate.is_trusted || is_plain)
            .map(|certificate| certificate.der.clone())
            .collect();
        let chain_of = |id: &Option<Vec<u8>>| {
            let own = certificates.iter().filter(|certificate| certificate.local_key_id == *id && id.is_some());
            let others = certificates.iter().filter(|certificate| !certificate.is_trusted && !is_of_key(certificate));
            own.chain(others).map(|certificate| certificate.der.clone()).collect()
        };
        let keys = keys
            .iter()
            .map(|(key, id)| KeyEntry { key: PrivateKey::Pkcs8(key.clone()), chain: chain_of(id) })
            .collect();
        Contents { keys, trusted }
    }
}

/// The local key id of a bag, and whether Java trusts it.
fn read_attributes(bag: &mut Reader<'_>) -> (Option<Vec<u8>>, bool) {
    let (mut local_key_id, mut is_trusted) = (None, false);
    let mut attributes = bag.enter(tag::SET).unwrap_or(Reader::new(&[]));
    while let Some(mut attribute) = attributes.enter(tag::SEQUENCE) {
        match attribute.take(tag::OBJECT_IDENTIFIER) {
            Some(LOCAL_KEY_ID) => {
                let value = attribute.enter(tag::SET).and_then(|mut values| values.take(tag::OCTET_STRING));
                local_key_id = value.map(<[u8]>::to_vec);
            }
            Some(TRUSTED_KEY_USAGE) => is_trusted = true,
            _ => {}
        }
    }
    (local_key_id, is_trusted)
}
