//! Reads the subject, issuer, alternative names and validity of X.509 certificates.

mod public_key;
mod version_1;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, Ipv6Addr};

use super::stores::der::{Element, Reader, tag};
pub(super) use public_key::ELLIPTIC_CURVE;
pub use public_key::{KeyKind, PublicKey};
pub use version_1::Version1;

/// The common name of the authorities that `--cluster` and a key rotation make begins so.
pub const CLUSTER_AUTHORITY: &str = "Corelane cluster CA";

/// The types that Java writes by name in a subject; all others are numbers.
const NAMED_TYPES: &[(&[u8], &str)] = &[
    (&[0x55, 4, 3], "CN"),
    (&[0x55, 4, 6], "C"),
    (&[0x55, 4, 7], "L"),
    (&[0x55, 4, 8], "ST"),
    (&[0x55, 4, 9], "STREET"),
    (&[0x55, 4, 10], "O"),
    (&[0x55, 4, 11], "OU"),
    (&[0x09, 0x92, 0x26, 0x89, 0x93, 0xf2, 0x2c, 0x64, 1, 25], "DC"),
    (&[0x09, 0x92, 0x26, 0x89, 0x93, 0xf2, 0x2c, 0x64, 1, 1], "UID"),
];

mod string_tag {
    pub(super) const UTF8: u8 = 0x0c;
    pub(super) const PRINTABLE: u8 = 0x13;
    pub(super) const T61: u8 = 0x14;
    pub(super) const IA5: u8 = 0x16;
    pub(super) const GENERAL: u8 = 0x1b;
    pub(super) const UNIVERSAL: u8 = 0x1c;
    pub(super) const BMP: u8 = 0x1e;
}

/// The fields of a certificate that this module uses, in DER.
struct Names<'a> {
    /// Version 1 has no field for the version, and no extensions.
    is_version_1: bool,
    issuer: &'a [u8],
    validity: &'a [u8],
    subject: &'a [u8],
    key: Option<&'a [u8]>,
    extensions: Option<Reader<'a>>,
}

impl<'a> Names<'a> {
    fn read(certificate: &'a [u8]) -> Option<Self> {
        let mut fields = Reader::new(certificate).enter(tag::SEQUENCE)?.enter(tag::SEQUENCE)?;
        let is_version_1 = fields.take_if(tag::EXPLICIT_0).is_none();
        let _serial_number = fields.take(tag::INTEGER)?;
        let _signature = fields.take(tag::SEQUENCE)?;
        let issuer = fields.take(tag::SEQUENCE)?;
        let validity = fields.take(tag::SEQUENCE)?;
        let subject = fields.take(tag::SEQUENCE)?;
        let key = fields.next().map(|key| key.whole);
        let _ids = (fields.take_if(tag::IMPLICIT_1), fields.take_if(tag::IMPLICIT_2));
        let extensions = fields.take_if(tag::EXPLICIT_3).and_then(|inside| Reader::new(inside).enter(tag::SEQUENCE));
        Some(Self { is_version_1, issuer, validity, subject, key, extensions })
    }
}

/// The subject of a certificate in the form of RFC 2253, as Java writes it. Kafka uses it as the principal's name.
/// Returns `None` if the certificate is malformed.
#[must_use]
pub fn subject_name(certificate: &[u8]) -> Option<String> {
    let mut parts = Vec::new();
    let mut subject = Reader::new(Names::read(certificate)?.subject);
    while !subject.is_empty() {
        let mut attributes = Vec::new();
        let mut set = subject.enter(tag::SET)?;
        while !set.is_empty() {
            let mut attribute = set.enter(tag::SEQUENCE)?;
            attributes.push(write_attribute(attribute.take(tag::OBJECT_IDENTIFIER)?, attribute.next()?)?);
        }
        parts.push(attributes.join("+"));
    }
    parts.reverse();
    Some(parts.join(","))
}

/// The object identifier of the subjectAltName extension.
const ALTERNATIVE_NAMES: &[u8] = &[0x55, 0x1d, 0x11];

/// The subject alternative names, as openssl writes them. Returns `None` if the certificate is malformed.
#[must_use]
pub fn alternative_names(certificate: &[u8]) -> Option<BTreeSet<String>> {
    const HOST: u8 = 0x82;
    const ADDRESS: u8 = 0x87;
    let mut names = BTreeSet::new();
    let Some(mut extensions) = Names::read(certificate)?.extensions else { return Some(names) };
    while !extensions.is_empty() {
        let mut extension = extensions.enter(tag::SEQUENCE)?;
        if extension.take(tag::OBJECT_IDENTIFIER)? != ALTERNATIVE_NAMES {
            continue;
        }
        let _is_critical = extension.take_if(tag::BOOLEAN);
        let mut all = extension.enter(tag::OCTET_STRING)?.enter(tag::SEQUENCE)?;
        while !all.is_empty() {
            let name = all.next()?;
            names.insert(match (name.tag, name.contents) {
                (HOST, host) => format!("DNS:{}", String::from_utf8_lossy(host)),
                (ADDRESS, address) => {
                    let v4 = <[u8; 4]>::try_from(address).map(|bytes| Ipv4Addr::from(bytes).to_string());
                    let v6 = || <[u8; 16]>::try_from(address).map(|bytes| Ipv6Addr::from(bytes).to_string());
                    format!("IP:{}", v4.or_else(|_| v6()).ok()?)
                }
                (kind, _) => format!("other name {kind}:{}", hex::encode(name.contents)),
            });
        }
    }
    Some(names)
}

/// The object identifiers of the extensions that restrict the use of the key.
const BASIC_CONSTRAINTS: &[u8] = &[0x55, 0x1d, 0x13];
const KEY_USAGE: &[u8] = &[0x55, 0x1d, 0x0f];

/// Whether a certificate in a trust store may vouch for others (RFC 5280, 4.2.1.3 and 4.2.1.9).
///
/// It needs `CA:TRUE`, and `keyCertSign` if it has a key usage. A version 1 certificate has neither extension, and
/// counts if its subject is its issuer. webpki checks none of this for a root.
#[must_use]
pub fn is_authority(certificate: &[u8]) -> bool {
    const KEY_CERT_SIGN: u8 = 0x04;
    let read = || {
        let names = Names::read(certificate)?;
        if names.is_version_1 {
            return Some(names.issuer == names.subject);
        }
        let mut extensions = names.extensions?;
        let mut is_ca = false;
        let mut signs_certificates = true;
        while !extensions.is_empty() {
            let mut extension = extensions.enter(tag::SEQUENCE)?;
            let number = extension.take(tag::OBJECT_IDENTIFIER)?;
            let _is_critical = extension.take_if(tag::BOOLEAN);
            let mut value = extension.enter(tag::OCTET_STRING)?;
            match number {
                BASIC_CONSTRAINTS => {
                    is_ca = matches!(value.enter(tag::SEQUENCE)?.take_if(tag::BOOLEAN), Some([1..=0xff]))
                }
                // The first byte of a bit string counts its unused bits.
                KEY_USAGE => signs_certificates = value.take(tag::BIT_STRING)?.get(1)? & KEY_CERT_SIGN != 0,
                _ => {}
            }
        }
        Some(is_ca && signs_certificates)
    };
    read().unwrap_or(false)
}

/// The first and the last second, since 1970, in which a certificate is valid.
#[must_use]
pub fn validity(certificate: &[u8]) -> Option<(i64, i64)> {
    let mut times = Reader::new(Names::read(certificate)?.validity);
    Some((read_time(times.next()?)?, read_time(times.next()?)?))
}

/// Reads `YYMMDDHHMMSSZ`, or that with a year of four digits.
fn read_time(time: Element<'_>) -> Option<i64> {
    let text = std::str::from_utf8(time.contents).ok()?.strip_suffix('Z')?;
    let (year, rest) = text.split_at_checked(text.len().checked_sub(10)?)?;
    let year: i64 = match (year.len(), year.parse().ok()?) {
        (2, year @ 0..50) => 2000 + year,
        (2, year) => 1900 + year,
        (4, year) => year,
        _ => return None,
    };
    let mut fields = (0..10).step_by(2).map(|at| rest.get(at..at + 2)?.parse::<i64>().ok());
    let mut field = || fields.next().flatten();
    let month = field()?;
    let day = field()?;
    let hour = field()?;
    let minute = field()?;
    let second = field()?;
    // Years begin in March here, so that the leap day is their last.
    let (year, month) = if month > 2 { (year, month - 3) } else { (year - 1, month + 9) };
    let days = year * 365 + year / 4 - year / 100 + year / 400 + (month * 153 + 2) / 5 + day - 1 - 719_468;
    Some(((days * 24 + hour) * 60 + minute) * 60 + second)
}

fn write_attribute(name: &[u8], value: Element<'_>) -> Option<String> {
    let known = NAMED_TYPES.iter().find(|(number, _)| *number == name);
    match known.zip(read_text(value)) {
        Some(((_, name), text)) => Some(format!("{name}={}", escape(&text))),
        None => {
            let mut written = known.map_or_else(|| dotted(name), |(_, name)| (*name).to_owned());
            written.push_str("=#");
            Some(written + &hex::encode(value.whole))
        }
    }
}

/// A value that is a text.
fn read_text(value: Element<'_>) -> Option<String> {
    use string_tag::{BMP, GENERAL, IA5, PRINTABLE, T61, UNIVERSAL, UTF8};
    matches!(value.tag, UTF8 | PRINTABLE | T61 | IA5 | GENERAL | UNIVERSAL | BMP)
        .then(|| String::from_utf8_lossy(value.contents).into_owned())
}

fn escape(text: &str) -> String {
    let is_blank = |c: char| matches!(c, ' ' | '\r');
    let inner = text.trim_matches(is_blank);
    // Without anything else, all blanks lead.
    let begin = if inner.is_empty() { text.len() } else { text.len() - text.trim_start_matches(is_blank).len() };
    let end = begin + inner.len();
    let mut escaped = String::with_capacity(text.len());
    for (at, c) in text.char_indices() {
        match c {
            '\0' => escaped.push_str("\\00"),
            _ if !(begin..end).contains(&at) || ",=+<>#;\"\\".contains(c) => escaped.extend(['\\', c]),
            _ => escaped.push(c),
        }
    }
    escaped
}

/// An object identifier with dots.
fn dotted(identifier: &[u8]) -> String {
    let (mut numbers, mut number) = (Vec::new(), 0_u64);
    for byte in identifier {
        number = number << 7 | u64::from(byte & 0x7f);
        if byte & 0x80 == 0 {
            if numbers.is_empty() {
                // The first two numbers are encoded as one.
                let first = (number / 40).min(2);
                numbers.push(first);
                number -= first * 40;
            }
            numbers.push(number);
            number = 0;
        }
    }
    numbers.iter().map(u64::to_string).collect::<Vec<_>>().join(".")
}

/// Whether `certificate` names the subject of `other` as its issuer. No signature is checked.
#[must_use]
pub fn names_as_issuer(certificate: &[u8], other: &[u8]) -> bool {
    Names::read(certificate).zip(Names::read(other)).is_some_and(|(own, other)| own.issuer == other.subject)
}

/// The chain of each certificate: itself, its issuer, and so on. Those that have issued no other come first.
pub(super) fn chains(certificates: &[Vec<u8>]) -> Vec<Vec<Vec<u8>>> {
    let has_issued = |issuer: &Vec<u8>| certificates.iter().any(|it| it != issuer && names_as_issuer(it, issuer));
    let mut leaves: Vec<&Vec<u8>> = certificates.iter().collect();
    leaves.sort_by_cached_key(|certificate| has_issued(certificate));
    let mut by_subject = BTreeMap::<&[u8], Vec<&Vec<u8>>>::new();
    // In reverse, so that `pop` takes the first. A repeated certificate keeps its first place.
    for certificate in certificates.iter().rev() {
        let Some(names) = Names::read(certificate) else { continue };
        let namesakes = by_subject.entry(names.subject).or_default();
        namesakes.retain(|it| *it != certificate);
        namesakes.push(certificate);
    }
    let chain_of = |leaf: &Vec<u8>| {
        let mut unused = by_subject.clone();
        unused.values_mut().for_each(|namesakes| namesakes.retain(|it| *it != leaf));
        let (mut chain, mut next) = (Vec::new(), Some(leaf));
        while let Some(last) = next {
            chain.push(last.clone());
            next = Names::read(last).and_then(|names| unused.get_mut(names.issuer)?.pop());
        }
        chain
    };
    leaves.into_iter().map(chain_of).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn special_characters_are_escaped_as_in_java() {
        for (text, escaped) in [
            ("alice", "alice"),
            ("a,b=c", r"a\,b\=c"),
            (" a b ", r"\ a b\ "),
            ("  ", r"\ \ "),
            ("#1", r"\#1"),
            ("Zoë", "Zoë"),
            ("", ""),
        ] {
            assert_eq!(escape(text), escaped, "{text:?}");
        }
    }

    #[test]
    fn a_certificate_without_extensions_is_an_authority_only_in_version_1_and_by_its_own_issue() {
        let sequence = |contents: &[u8]| [&[tag::SEQUENCE, u8::try_from(contents.len()).unwrap()], contents].concat();
        let certificate = |version: &[u8], issuer: &[u8]| {
            let (serial_number, unread) = ([tag::INTEGER, 1, 1], sequence(b""));
            let fields = [version, &serial_number, &unread, &sequence(issuer), &unread, &sequence(b"own"), &unread];
            sequence(&sequence(&fields.concat()))
        };
        assert!(is_authority(&certificate(&[], b"own")));
        assert!(!is_authority(&certificate(&[], b"other")));
        assert!(!is_authority(&certificate(&[tag::EXPLICIT_0, 3, tag::INTEGER, 1, 2], b"own")));
        assert!(!is_authority(b"no certificate"));
    }

    #[test]
    fn times_are_seconds_since_1970() {
        for (text, seconds) in [
            ("700101000000Z", Some(0)),
            ("261221192736Z", Some(1_797_881_256)),
            ("20500301000000Z", Some(2_529_705_600)),
            ("000229235959Z", Some(951_868_799)),
            ("261221192736", None),
            ("1Z", None),
        ] {
            let element = Element { tag: 0x17, contents: text.as_bytes(), whole: text.as_bytes() };
            assert_eq!(read_time(element), seconds, "{text}");
        }
    }

    #[test]
    fn object_identifiers_have_dots() {
        assert_eq!(dotted(&[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 9, 1]), "1.2.840.113549.1.9.1");
        assert_eq!(dotted(&[0x88, 0x37, 3]), "2.999.3");
    }
}
