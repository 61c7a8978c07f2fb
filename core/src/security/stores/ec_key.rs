//! Completes the EC keys of keytool. Java omits the optional public key of RFC 5915, and ring requires it.

use super::PrivateKey;
use super::der::{Reader, element, tag};
use crate::security::certificates::{ELLIPTIC_CURVE, PublicKey};

/// An EC key with the public key of `certificate`; `None` for other keys. ring checks that the two belong together.
pub(super) fn with_public_key(key: &PrivateKey, certificate: &[u8]) -> Option<PrivateKey> {
    let sec1 = match key {
        PrivateKey::Pkcs1(_) => return None,
        PrivateKey::Sec1(der) => der,
        PrivateKey::Pkcs8(der) => {
            let mut info = Reader::new(der).enter(tag::SEQUENCE)?;
            let _version = info.number()?;
            info.enter(tag::SEQUENCE)?.take(tag::OBJECT_IDENTIFIER).filter(|kind| *kind == ELLIPTIC_CURVE)?;
            info.take(tag::OCTET_STRING)?
        }
    };
    let mut fields = Reader::new(sec1).enter(tag::SEQUENCE)?;
    let (version, secret) = (fields.next()?, fields.next()?);
    let _curve = fields.take_if(tag::EXPLICIT_0);
    if !fields.is_empty() {
        return None;
    }
    let public = element(tag::EXPLICIT_1, &[&element(tag::BIT_STRING, &[PublicKey::of(certificate)?.bits])]);
    Some(PrivateKey::Sec1(element(tag::SEQUENCE, &[version.whole, secret.whole, &public])))
}
