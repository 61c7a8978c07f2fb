//! Private keys and certificates that are encrypted with a password: PBES2 of today's tools, and the older forms of
//! PKCS#12.

use std::num::NonZeroU32;

use aes::{Aes128, Aes192, Aes256};
use cbc::Decryptor;
use cbc::cipher::block_padding::Pkcs7;
use cbc::cipher::{BlockModeDecrypt, KeyIvInit};
use des::{TdesEde2, TdesEde3};
use rc2::Rc2;
use ring::{digest, hmac, pbkdf2};

use super::der::{Reader, tag};
use crate::limits::KEY_STORE_ITERATIONS_MAX;

/// Why something cannot be decrypted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum DecryptError {
    /// The password is wrong, or the bytes are damaged.
    WrongPassword,
    /// The algorithm is unknown, or its parameters are malformed.
    UnknownForm,
}

pub(super) const PBES2: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x05, 0x0d];
pub(super) const PBKDF2: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x05, 0x0c];
/// `pkcs-12PbeIds`; the next byte says which one.
const PKCS12_PBE: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x0c, 0x01];
/// The OID prefix of HMAC algorithms; the next byte selects the digest.
pub(super) const HMAC_DIGEST: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x02];
const DES_EDE3_CBC: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x03, 0x07];
/// The OID prefix of AES; the next byte selects key length and mode.
pub(super) const AES: &[u8] = &[0x60, 0x86, 0x48, 0x01, 0x65, 0x03, 0x04, 0x01];

/// The purpose of a PKCS#12 key derivation.
#[derive(Clone, Copy)]
pub(super) enum Purpose {
    Key = 1,
    InitializationVector = 2,
    Mac = 3,
}

/// Decrypts with `algorithm`, the contents of an AlgorithmIdentifier.
pub(super) fn decrypt(algorithm: &[u8], encrypted: &[u8], password: &str) -> Result<Vec<u8>, DecryptError> {
    let mut algorithm = Reader::new(algorithm);
    let name = algorithm.take(tag::OBJECT_IDENTIFIER).ok_or(DecryptError::UnknownForm)?;
    let parameters = algorithm.enter(tag::SEQUENCE).ok_or(DecryptError::UnknownForm)?;
    if name == PBES2 {
        return decrypt_pbes2(parameters, encrypted, password);
    }
    let Some(([kind], parameters)) = name.strip_prefix(PKCS12_PBE).map(|kind| (kind, parameters)) else {
        return Err(DecryptError::UnknownForm);
    };
    decrypt_pkcs12(*kind, parameters, encrypted, password)
}

/// The parameters of PBES2: the key derivation and the cipher.
struct Pbes2<'a> {
    salt: &'a [u8],
    iterations: NonZeroU32,
    digest: pbkdf2::Algorithm,
    cipher: &'a [u8],
    vector: &'a [u8],
}

impl<'a> Pbes2<'a> {
    fn read(mut parameters: Reader<'a>) -> Option<Self> {
        let mut derivation = parameters.enter(tag::SEQUENCE)?;
        if derivation.take(tag::OBJECT_IDENTIFIER)? != PBKDF2 {
            return None;
        }
        let mut derivation = derivation.enter(tag::SEQUENCE)?;
        let salt = derivation.take(tag::OCTET_STRING)?;
        let iterations = iterations(derivation.number()?)?;
        let _key_bytes = derivation.take_if(tag::INTEGER);
        let digest = match derivation.enter(tag::SEQUENCE) {
            None => pbkdf2::PBKDF2_HMAC_SHA1,
            Some(mut digest) => match digest.take(tag::OBJECT_IDENTIFIER)?.strip_prefix(HMAC_DIGEST)? {
                [7] => pbkdf2::PBKDF2_HMAC_SHA1,
                [9] => pbkdf2::PBKDF2_HMAC_SHA256,
                [10] => pbkdf2::PBKDF2_HMAC_SHA384,
                [11] => pbkdf2::PBKDF2_HMAC_SHA512,
                _ => return None,
            },
        };
        let mut encryption = parameters.enter(tag::SEQUENCE)?;
        let cipher = encryption.take(tag::OBJECT_IDENTIFIER)?;
        Some(Self { salt, iterations, digest, cipher, vector: encryption.take(tag::OCTET_STRING)? })
    }
}

fn decrypt_pbes2(parameters: Reader<'_>, encrypted: &[u8], password: &str) -> Result<Vec<u8>, DecryptError> {
    let Pbes2 { salt, iterations, digest, cipher, vector } =
        Pbes2::read(parameters).ok_or(DecryptError::UnknownForm)?;
    let key = |bytes: usize| {
        let mut key = vec![0; bytes];
        pbkdf2::derive(digest, iterations, salt, password.as_bytes(), &mut key);
        key
    };
    if cipher == DES_EDE3_CBC {
        return decrypt_cbc::<Decryptor<TdesEde3>>(&key(24), vector, encrypted);
    }
    match cipher.strip_prefix(AES) {
        Some([2]) => decrypt_cbc::<Decryptor<Aes128>>(&key(16), vector, encrypted),
        Some([22]) => decrypt_cbc::<Decryptor<Aes192>>(&key(24), vector, encrypted),
        Some([42]) => decrypt_cbc::<Decryptor<Aes256>>(&key(32), vector, encrypted),
        _ => Err(DecryptError::UnknownForm),
    }
}

/// The PKCS#12 schemes that predate PBES2. `keytool` used them until Java 11.
fn decrypt_pkcs12(
    kind: u8,
    mut parameters: Reader<'_>,
    encrypted: &[u8],
    password: &str,
) -> Result<Vec<u8>, DecryptError> {
    let salt = parameters.take(tag::OCTET_STRING).ok_or(DecryptError::UnknownForm)?;
    let iterations = parameters.number().and_then(iterations).ok_or(DecryptError::UnknownForm)?;
    let derive =
        |purpose, bytes| derive_pkcs12(&digest::SHA1_FOR_LEGACY_USE_ONLY, password, salt, iterations, purpose, bytes);
    let vector = derive(Purpose::InitializationVector, 8);
    match kind {
        3 => decrypt_cbc::<Decryptor<TdesEde3>>(&derive(Purpose::Key, 24), &vector, encrypted),
        4 => decrypt_cbc::<Decryptor<TdesEde2>>(&derive(Purpose::Key, 16), &vector, encrypted),
        5 => decrypt_cbc::<Decryptor<Rc2>>(&derive(Purpose::Key, 16), &vector, encrypted),
        6 => decrypt_cbc::<Decryptor<Rc2>>(&derive(Purpose::Key, 5), &vector, encrypted),
        _ => Err(DecryptError::UnknownForm),
    }
}

fn decrypt_cbc<D: KeyIvInit + BlockModeDecrypt>(
    key: &[u8],
    vector: &[u8],
    encrypted: &[u8],
) -> Result<Vec<u8>, DecryptError> {
    let cipher = D::new_from_slices(key, vector).map_err(|_| DecryptError::UnknownForm)?;
    cipher.decrypt_padded_vec::<Pkcs7>(encrypted).map_err(|_| DecryptError::WrongPassword)
}

/// Limits the iteration count from a file, because a huge one would delay the start for hours.
pub(super) fn iterations(number: u32) -> Option<NonZeroU32> {
    NonZeroU32::new(number).filter(|number| number.get() <= KEY_STORE_ITERATIONS_MAX)
}

/// The key derivation of PKCS#12 (RFC 7292, appendix B.2).
pub(super) fn derive_pkcs12(
    algorithm: &'static digest::Algorithm,
    password: &str,
    salt: &[u8],
    iterations: NonZeroU32,
    purpose: Purpose,
    bytes: usize,
) -> Vec<u8> {
    let block_bytes = algorithm.block_len();
    let password: Vec<u8> = password.encode_utf16().chain([0]).flat_map(u16::to_be_bytes).collect();
    let repeated = |text: &[u8]| -> Vec<u8> {
        text.iter().copied().cycle().take(text.len().div_ceil(block_bytes) * block_bytes).collect()
    };
    let mut input = [repeated(salt), repeated(&password)].concat();
    let mut derived = Vec::with_capacity(bytes + algorithm.output_len());
    while derived.len() < bytes {
        let mut context = digest::Context::new(algorithm);
        context.update(&vec![purpose as u8; block_bytes]);
        context.update(&input);
        let mut hash = context.finish();
        for _ in 1..iterations.get() {
            hash = digest::digest(algorithm, hash.as_ref());
        }
        derived.extend_from_slice(hash.as_ref());
        // Add the hash plus one to each block of the input, as big integers.
        let addend: Vec<u8> = hash.as_ref().iter().copied().cycle().take(block_bytes).collect();
        for block in input.chunks_mut(block_bytes) {
            let mut carry = 1;
            for (byte, more) in block.iter_mut().zip(&addend).rev() {
                let sum = u16::from(*byte) + u16::from(*more) + carry;
                [_, *byte] = sum.to_be_bytes();
                carry = sum >> 8;
            }
        }
    }
    derived.truncate(bytes);
    derived
}

/// The digest that an AlgorithmIdentifier names, and its HMAC.
pub(super) fn digest_of(algorithm: &[u8]) -> Option<(&'static digest::Algorithm, hmac::Algorithm)> {
    match Reader::new(algorithm).take(tag::OBJECT_IDENTIFIER)? {
        [0x2b, 0x0e, 0x03, 0x02, 0x1a] => {
            Some((&digest::SHA1_FOR_LEGACY_USE_ONLY, hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY))
        }
        [0x60, 0x86, 0x48, 0x01, 0x65, 0x03, 0x04, 0x02, kind] => match kind {
            1 => Some((&digest::SHA256, hmac::HMAC_SHA256)),
            2 => Some((&digest::SHA384, hmac::HMAC_SHA384)),
            3 => Some((&digest::SHA512, hmac::HMAC_SHA512)),
            _ => None,
        },
        _ => None,
    }
}
