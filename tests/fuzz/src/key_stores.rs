//! Key stores and trust stores in PEM, PKCS#12 and JKS, and the certificates in them.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use corelane_core::security::certificates::{PublicKey, Version1, is_authority, validity};
use corelane_core::security::stores::{AllowedChanges, check_renewal, read_key_candidates, read_trust_store};
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, SHA1_OUTPUT_LEN, digest};

use crate::Target;

/// The password of `tests/security/certificates.py`, which makes the seeds.
const PASSWORD: &str = "store secret";
/// A certificate that has a serial number, and nothing in its other fields.
const CERTIFICATE: &[u8] = &[0x30, 13, 0x30, 11, 2, 1, 1, 0x30, 0, 0x30, 0, 0x30, 0, 0x30, 0];

#[must_use]
pub fn all() -> Vec<Target> {
    vec![Target {
        name: "key stores".into(),
        call: Box::new(read_store),
        sample: Box::new(|random| {
            (pem("PRIVATE KEY", &random.bytes(20)) + &pem("CERTIFICATE", CERTIFICATE).repeat(random.below(4))).into()
        }),
        cases: 2_000,
        memory_per_byte_max: 64,
        memory_bytes_max: 16 * 1024,
    }]
}

fn pem(label: &str, der: &[u8]) -> String {
    format!("-----BEGIN {label}-----\n{}\n-----END {label}-----\n", BASE64_STANDARD.encode(der))
}

fn read_store(data: &[u8]) {
    read_certificate(data);
    let mut store = data.to_vec();
    make_jks_hash_right(&mut store);
    for password in [None, Some(PASSWORD)] {
        if let Ok(candidates) = read_key_candidates(&store, password, Some(PASSWORD)) {
            assert!(!candidates.is_empty() && candidates.iter().all(|entry| !entry.chain.is_empty()));
        }
        for certificate in read_trust_store(&store, password).unwrap_or_default() {
            read_certificate(&certificate);
        }
    }
}

/// A peer's certificate gets here too, before it is verified.
fn read_certificate(der: &[u8]) {
    let _ = (is_authority(der), validity(der), PublicKey::of(der).map(|key| key.kind.to_string()));
    let _ = Version1::read(der).map(|certificate| (certificate.common_name(), certificate.is_self_signed_with_sha1()));
    assert_eq!(check_renewal(der, der, AllowedChanges::default()), Ok(()));
}

/// Lets a mutated store pass the check of its password. PKCS#12 needs no such help, because its MAC is optional.
fn make_jks_hash_right(store: &mut [u8]) {
    if let Some((entries @ [0xfe, 0xed, 0xfe, 0xed, ..], hash)) = store.split_last_chunk_mut::<SHA1_OUTPUT_LEN>() {
        let password = Vec::from_iter(PASSWORD.encode_utf16().flat_map(u16::to_be_bytes));
        let covered = [&password, &b"Mighty Aphrodite"[..], entries].concat();
        hash.copy_from_slice(digest(&SHA1_FOR_LEGACY_USE_ONLY, &covered).as_ref());
    }
}
