//! Writes PKCS#12 as current Java and OpenSSL do: the key is encrypted by PBES2 with AES-256, certificates are
//! unencrypted, and an HMAC-SHA256 covers everything.

use std::num::NonZeroU32;

use aes::Aes256;
use cbc::Encryptor;
use cbc::cipher::block_padding::Pkcs7;
use cbc::cipher::{BlockModeEncrypt, KeyIvInit};
use ring::{digest, hmac, pbkdf2};

use super::der::{element, tag};
use super::encryption::{AES, HMAC_DIGEST, PBES2, PBKDF2, Purpose, derive_pkcs12};
use super::pkcs12::{BAG, DATA, LOCAL_KEY_ID, TRUSTED_KEY_USAGE};

/// The count that `keytool` uses.
const ITERATIONS: NonZeroU32 = NonZeroU32::new(10_000).expect("is not 0");
const AES_256_CBC: u8 = 42;
const HMAC_SHA256: u8 = 9;
const SHA256: &[u8] = &[0x60, 0x86, 0x48, 0x01, 0x65, 0x03, 0x04, 0x02, 0x01];
const X509_CERTIFICATE: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x09, 0x16, 0x01];
const FRIENDLY_NAME: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x09, 0x14];
const ANY_EXTENDED_KEY_USAGE: &[u8] = &[0x55, 0x1d, 0x25, 0x00];
const NULL: &[u8] = &[0x05, 0x00];
/// Text of two bytes for each letter.
const BMP_STRING: u8 = 0x1e;
/// The id that ties the one key to its certificate.
const KEY_ID: &[u8] = b"key";

/// Random bytes for one store.
pub type StoreRandom = [u8; 48];

/// A key store: a private key in PKCS#8, and the certificates that its owner shows, its own first.
#[must_use]
pub fn write_key_store(name: &str, key: &[u8], chain: &[&[u8]], password: &str, random: &StoreRandom) -> Vec<u8> {
    let (salt, rest) = random.split_at(16);
    let (vector, _) = rest.split_at(16);
    let mut secret = [0; 32];
    pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA256, ITERATIONS, salt, password.as_bytes(), &mut secret);
    let cipher = Encryptor::<Aes256>::new_from_slices(&secret, vector).expect("key and vector have their lengths");
    let encrypted = cipher.encrypt_padded_vec::<Pkcs7>(key);

    let digest = sequence(&[&identifier(&[HMAC_DIGEST, &[HMAC_SHA256]]), NULL]);
    let derivation = sequence(&[&octets(salt), &number(ITERATIONS.get()), &digest]);
    let parameters = sequence(&[
        &sequence(&[&identifier(&[PBKDF2]), &derivation]),
        &sequence(&[&identifier(&[AES, &[AES_256_CBC]]), &octets(vector)]),
    ]);
    let algorithm = sequence(&[&identifier(&[PBES2]), &parameters]);

    let own = [friendly_name(name), attribute(LOCAL_KEY_ID, &octets(KEY_ID))];
    let mut bags = vec![bag(2, &sequence(&[&algorithm, &octets(&encrypted)]), &own)];
    for (nth, certificate) in chain.iter().enumerate() {
        bags.push(certificate_bag(certificate, if nth == 0 { &own } else { &[] }));
    }
    store(&bags, password, random)
}

/// A trust store. Java needs a name for each certificate, so those after the first get a number.
#[must_use]
pub fn write_trust_store(name: &str, certificates: &[Vec<u8>], password: &str, random: &StoreRandom) -> Vec<u8> {
    let bags = certificates.iter().enumerate().map(|(nth, certificate)| {
        let name = if nth == 0 { name.to_owned() } else { format!("{name}-{nth}") };
        let trusted = attribute(TRUSTED_KEY_USAGE, &identifier(&[ANY_EXTENDED_KEY_USAGE]));
        certificate_bag(certificate, &[friendly_name(&name), trusted])
    });
    store(&Vec::from_iter(bags), password, random)
}

fn store(bags: &[Vec<u8>], password: &str, random: &StoreRandom) -> Vec<u8> {
    let (_, salt) = random.split_at(32);
    let bags: Vec<&[u8]> = bags.iter().map(Vec::as_slice).collect();
    let safes = sequence(&[&data(&sequence(&bags))]);
    let secret = derive_pkcs12(&digest::SHA256, password, salt, ITERATIONS, Purpose::Mac, 32);
    let code = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &secret), &safes);
    let digest = sequence(&[&sequence(&[&identifier(&[SHA256]), NULL]), &octets(code.as_ref())]);
    let mac = sequence(&[&digest, &octets(salt), &number(ITERATIONS.get())]);
    sequence(&[&number(3), &data(&safes), &mac])
}

/// A ContentInfo of plain bytes.
fn data(bytes: &[u8]) -> Vec<u8> {
    sequence(&[&identifier(&[DATA]), &element(tag::EXPLICIT_0, &[&octets(bytes)])])
}

fn certificate_bag(certificate: &[u8], attributes: &[Vec<u8>]) -> Vec<u8> {
    let value = sequence(&[&identifier(&[X509_CERTIFICATE]), &element(tag::EXPLICIT_0, &[&octets(certificate)])]);
    bag(3, &value, attributes)
}

fn bag(kind: u8, value: &[u8], attributes: &[Vec<u8>]) -> Vec<u8> {
    let attributes: Vec<&[u8]> = attributes.iter().map(Vec::as_slice).collect();
    let attributes = if attributes.is_empty() { Vec::new() } else { element(tag::SET, &attributes) };
    sequence(&[&identifier(&[BAG, &[kind]]), &element(tag::EXPLICIT_0, &[value]), &attributes])
}

fn friendly_name(name: &str) -> Vec<u8> {
    let letters: Vec<u8> = name.encode_utf16().flat_map(u16::to_be_bytes).collect();
    attribute(FRIENDLY_NAME, &element(BMP_STRING, &[&letters]))
}

fn attribute(name: &[u8], value: &[u8]) -> Vec<u8> {
    sequence(&[&identifier(&[name]), &element(tag::SET, &[value])])
}

fn sequence(parts: &[&[u8]]) -> Vec<u8> {
    element(tag::SEQUENCE, parts)
}

fn octets(bytes: &[u8]) -> Vec<u8> {
    element(tag::OCTET_STRING, &[bytes])
}

fn identifier(parts: &[&[u8]]) -> Vec<u8> {
    element(tag::OBJECT_IDENTIFIER, parts)
}

fn number(value: u32) -> Vec<u8> {
    // A byte more in front, so that it is not negative.
    let bytes = u64::from(value).to_be_bytes();
    let first = bytes.iter().position(|byte| *byte != 0).unwrap_or(bytes.len() - 1);
    let first = if bytes.get(first).is_some_and(|byte| *byte >= 0x80) { first - 1 } else { first };
    element(tag::INTEGER, &[bytes.get(first..).unwrap_or_default()])
}

#[cfg(test)]
mod tests {
    use super::super::{PrivateKey, read_key_store, read_trust_store};
    use super::*;

    #[test]
    fn stores_come_back_as_they_were_written() {
        // As much of a key and of certificates as a reader looks at.
        let key = sequence(&[&number(0), &octets(&[7; 300])]);
        let (own, issuer) = (sequence(&[&number(200)]), sequence(&[&number(70_000)]));
        let random = std::array::from_fn(|nth| u8::try_from(nth).unwrap());
        let written = write_key_store("alice", &key, &[&own, &issuer], "secret", &random);
        let entry =
            super::super::read(&written, super::super::Kind::Keys, Some("secret"), None).unwrap().keys.remove(0);
        assert_eq!((entry.key, entry.chain), (PrivateKey::Pkcs8(key), vec![own.clone(), issuer]));
        assert!(read_key_store(&written, Some("Secret"), None).unwrap_err().to_string().contains("password is wrong"));

        let both = vec![own, sequence(&[&number(3)])];
        let written = write_trust_store("ca", &both, "secret", &random);
        assert_eq!(read_trust_store(&written, Some("secret")), Ok(both));
    }
}
