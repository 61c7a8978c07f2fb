//! The parts of an X.509 version 1 certificate that its verification needs. webpki reads only version 3.

use ring::signature::{RSA_PKCS1_2048_8192_SHA1_FOR_LEGACY_USE_ONLY as RSA_SHA1, UnparsedPublicKey};

use super::read_text;
use crate::security::stores::der::{Reader, tag};

const COMMON_NAME: &[u8] = &[0x55, 4, 3];

/// A certificate that has exactly the fields of version 1. It has no extension that a verifier could overlook.
#[derive(Clone, Copy, Debug)]
pub struct Version1<'a> {
    /// The bytes that the issuer has signed.
    pub signed: &'a [u8],
    /// The contents of the signature's AlgorithmIdentifier.
    pub algorithm: &'a [u8],
    pub signature: &'a [u8],
    /// The contents of the issuer's Name.
    pub issuer: &'a [u8],
    /// The whole SubjectPublicKeyInfo.
    pub key: &'a [u8],
    subject: &'a [u8],
}

impl<'a> Version1<'a> {
    /// Returns `None` for another version, and for a malformed certificate.
    #[must_use]
    pub fn read(certificate: &'a [u8]) -> Option<Self> {
        let mut all = Reader::new(certificate);
        let mut parts = all.enter(tag::SEQUENCE)?;
        let signed = parts.next()?.whole;
        let algorithm = parts.take(tag::SEQUENCE)?;
        // The first byte of a bit string counts its unused bits.
        let signature = parts.take(tag::BIT_STRING)?.strip_prefix(&[0])?;

        let mut fields = Reader::new(signed).enter(tag::SEQUENCE)?;
        let _serial_number = fields.take(tag::INTEGER)?;
        let signed_algorithm = fields.take(tag::SEQUENCE)?;
        let issuer = fields.take(tag::SEQUENCE)?;
        let _validity = fields.take(tag::SEQUENCE)?;
        let subject = fields.take(tag::SEQUENCE)?;
        let key = fields.next()?.whole;
        let is_exact = all.is_empty() && parts.is_empty() && fields.is_empty() && algorithm == signed_algorithm;
        is_exact.then_some(Self { signed, algorithm, signature, issuer, key, subject })
    }

    /// Whether its own RSA key has signed it with SHA-1, as with old roots. SHA-1 counts for nothing else.
    #[must_use]
    pub fn is_self_signed_with_sha1(&self) -> bool {
        let bits = Reader::new(self.key).enter(tag::SEQUENCE).and_then(|mut key| {
            let _algorithm = key.next()?;
            key.take(tag::BIT_STRING)?.get(1..)
        });
        bits.is_some_and(|bits| UnparsedPublicKey::new(&RSA_SHA1, bits).verify(self.signed, self.signature).is_ok())
    }

    /// The last CN of the subject. Java takes it for the host of a certificate without alternative names.
    #[must_use]
    pub fn common_name(&self) -> Option<String> {
        let (mut subject, mut last) = (Reader::new(self.subject), None);
        while !subject.is_empty() {
            let mut set = subject.enter(tag::SET)?;
            while !set.is_empty() {
                let mut attribute = set.enter(tag::SEQUENCE)?;
                if attribute.take(tag::OBJECT_IDENTIFIER)? == COMMON_NAME {
                    last = read_text(attribute.next()?);
                }
            }
        }
        last
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::security::stores::der::element;

    #[test]
    fn any_field_beyond_version_1_is_refused() {
        let sequence = |parts: &[&[u8]]| element(tag::SEQUENCE, parts);
        let certificate = |before: &[u8], after: &[u8], algorithm: &[u8]| {
            let signed = sequence(&[before, &[tag::INTEGER, 1, 1], &sequence(&[]).repeat(5), after]);
            sequence(&[&signed, &sequence(&[algorithm]), &[tag::BIT_STRING, 2, 0, 7]])
        };
        let sound = certificate(&[], &[], &[]);
        assert_eq!(Version1::read(&sound).unwrap().signature, [7]);
        for (what, bytes) in [
            ("a version", certificate(&[tag::EXPLICIT_0, 3, tag::INTEGER, 1, 2], &[], &[])),
            ("extensions", certificate(&[], &[tag::EXPLICIT_3, 0], &[])),
            ("two algorithms", certificate(&[], &[], &[5, 0])),
            ("trailing bytes", [&sound[..], &[0]].concat()),
        ] {
            assert!(Version1::read(&bytes).is_none(), "{what}");
        }
        assert!((0..sound.len()).all(|length| Version1::read(&sound[..length]).is_none()));
    }
}
