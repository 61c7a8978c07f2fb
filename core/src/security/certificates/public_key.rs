//! The public key in a certificate of any version.

use std::fmt;

use super::Names;
use crate::security::stores::der::{Reader, tag};

const RSA: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 1, 1];
const RSA_PSS: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 1, 10];
const DSA: &[u8] = &[0x2a, 0x86, 0x48, 0xce, 0x38, 4, 1];
const ED25519: &[u8] = &[0x2b, 0x65, 0x70];
pub(crate) const ELLIPTIC_CURVE: &[u8] = &[0x2a, 0x86, 0x48, 0xce, 0x3d, 2, 1];
const P256: &[u8] = &[0x2a, 0x86, 0x48, 0xce, 0x3d, 3, 1, 7];
const P384: &[u8] = &[0x2b, 0x81, 4, 0, 34];
const P521: &[u8] = &[0x2b, 0x81, 4, 0, 35];

#[derive(Clone, Copy, Debug)]
pub struct PublicKey<'a> {
    /// The whole SubjectPublicKeyInfo.
    pub info: &'a [u8],
    pub kind: KeyKind,
    /// The contents of its bit string.
    pub(crate) bits: &'a [u8],
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyKind {
    /// The size is rounded up to whole bytes.
    Rsa { bits: usize },
    /// P-256, P-384 or Ed25519.
    Curve(&'static str),
    /// A kind that ring lacks, with its description.
    Unsupported(&'static str),
}

impl<'a> PublicKey<'a> {
    /// Returns `None` if the certificate is malformed.
    #[must_use]
    pub fn of(certificate: &'a [u8]) -> Option<Self> {
        let info = Names::read(certificate)?.key?;
        let mut parts = Reader::new(info).enter(tag::SEQUENCE)?;
        let (mut algorithm, bits) = (parts.enter(tag::SEQUENCE)?, parts.take(tag::BIT_STRING)?);
        let key = bits.get(1..)?;
        let kind = match (algorithm.take(tag::OBJECT_IDENTIFIER)?, algorithm.take_if(tag::OBJECT_IDENTIFIER)) {
            (RSA, _) => {
                let modulus = Reader::new(key).enter(tag::SEQUENCE)?.take(tag::INTEGER)?;
                KeyKind::Rsa { bits: modulus.strip_prefix(&[0]).unwrap_or(modulus).len() * 8 }
            }
            (ED25519, _) => KeyKind::Curve("Ed25519"),
            (ELLIPTIC_CURVE, _) if !key.starts_with(&[4]) => KeyKind::Unsupported("a compressed EC key"),
            (ELLIPTIC_CURVE, Some(P256)) => KeyKind::Curve("P-256"),
            (ELLIPTIC_CURVE, Some(P384)) => KeyKind::Curve("P-384"),
            (ELLIPTIC_CURVE, Some(P521)) => KeyKind::Unsupported("a key for P-521"),
            (ELLIPTIC_CURVE, _) => KeyKind::Unsupported("a key for a rare or unnamed curve"),
            (RSA_PSS, _) => KeyKind::Unsupported("an RSA-PSS key"),
            (DSA, _) => KeyKind::Unsupported("a DSA key"),
            _ => KeyKind::Unsupported("a key of a rare kind"),
        };
        Some(Self { info, kind, bits })
    }
}

impl KeyKind {
    /// Whether ring verifies signatures by such a key.
    #[must_use]
    pub const fn is_verifiable(self) -> bool {
        matches!(self, Self::Rsa { bits: 2048..=8192 } | Self::Curve(_))
    }
}

impl fmt::Display for KeyKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Rsa { bits } => write!(f, "an RSA key of {bits} bits"),
            Self::Curve(name) => write!(f, "a key for {name}"),
            Self::Unsupported(description) => f.write_str(description),
        }
    }
}
