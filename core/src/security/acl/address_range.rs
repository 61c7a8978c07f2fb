//! A range of addresses as the host of an ACL, such as `10.0.0.0/8` (Kafka 4.4).
//!
//! Kafka's controllers decide which texts are stored. This parser takes the forms that Java takes, because a Deny that
//! it could not read would let clients in.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// The addresses that begin with the same bits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct AddressRange {
    address: IpAddr,
    prefix_bits: u32,
}

impl AddressRange {
    /// Reads CIDR notation. Bits behind the prefix may be set.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (address, prefix) = text.split_once('/')?;
        let (address, prefix_bits, bits) = if address.contains(':') {
            (parse_v6(address)?.into(), prefix.parse().ok()?, Ipv6Addr::BITS)
        } else {
            (parse_v4(address)?.into(), u32::from(decimal(prefix, 2)?), Ipv4Addr::BITS)
        };
        (prefix_bits <= bits).then_some(Self { address, prefix_bits })
    }

    /// A range of one family never contains an address of the other.
    pub(super) fn contains(&self, address: IpAddr) -> bool {
        let equal_bits = match (self.address, address.to_canonical()) {
            (IpAddr::V4(ours), IpAddr::V4(other)) => (ours.to_bits() ^ other.to_bits()).leading_zeros(),
            (IpAddr::V6(ours), IpAddr::V6(other)) => (ours.to_bits() ^ other.to_bits()).leading_zeros(),
            _ => return false,
        };
        equal_bits >= self.prefix_bits
    }
}

/// Unlike the standard library, Kafka allows leading zeros.
fn parse_v4(text: &str) -> Option<Ipv4Addr> {
    let mut parts = text.split('.');
    let mut octets = [0; 4];
    for octet in &mut octets {
        *octet = decimal(parts.next()?, 3)?;
    }
    parts.next().is_none().then(|| octets.into())
}

/// Java allows brackets and a zone. It takes a mapped IPv4 address for IPv4, which Kafka then refuses.
fn parse_v6(text: &str) -> Option<Ipv6Addr> {
    let text = text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(text);
    let text = text.split_once('%').map_or(text, |(address, _zone)| address);
    let address: Ipv6Addr = text.parse().ok().or_else(|| without_leading_zeros(text).parse().ok())?;
    address.to_ipv4_mapped().is_none().then_some(address)
}

/// Java reads a group of more than four digits if its value fits.
fn without_leading_zeros(text: &str) -> String {
    let groups = text.split(':').map(|group| match group.trim_start_matches('0') {
        "" if !group.is_empty() => "0",
        digits if digits.starts_with('.') => group,
        digits => digits,
    });
    groups.collect::<Vec<_>>().join(":")
}

fn decimal(text: &str, digits_max: usize) -> Option<u8> {
    let is_number = text.len() <= digits_max && text.bytes().all(|byte| byte.is_ascii_digit());
    text.parse().ok().filter(|_| is_number)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn a_range_contains_the_addresses_with_its_prefix() {
        for (range, address, is_inside) in [
            ("10.0.0.0/8", "10.0.0.0", true),
            ("10.0.0.0/8", "10.255.255.255", true),
            ("10.0.0.0/8", "11.0.0.0", false),
            ("10.0.0.0/8", "::ffff:10.1.2.3", true),
            ("10.9.9.9/08", "10.1.2.3", true),
            ("010.000.0.0/8", "10.1.2.3", true),
            ("192.168.1.128/25", "192.168.1.127", false),
            ("192.168.1.7/32", "192.168.1.7", true),
            ("192.168.1.7/32", "192.168.1.6", false),
            ("0.0.0.0/0", "203.0.113.9", true),
            ("0.0.0.0/0", "::1", false),
            ("::/0", "10.0.0.1", false),
            ("::/0", "2001:db8::1", true),
            ("2001:DB8::/32", "2001:db8:ffff::1", true),
            ("2001:db8::/32", "2001:db9::", false),
            ("[2001:00db8::]/+32", "2001:db8::1", true),
            ("fe80::%1/10", "fe80::7", true),
            ("::1/128", "::1", true),
        ] {
            let found = AddressRange::parse(range).unwrap().contains(address.parse().unwrap());
            assert_eq!(found, is_inside, "{range} {address}");
        }
    }

    #[test]
    fn other_texts_are_no_ranges() {
        let malformed = "10.0.0.0 10.0.0.0/ 10.0.0.0/33 10.0.0/8 10.0.0.0.0/8 256.0.0.0/8 10.0.0.0/+8 10.0.0.0/008 \
                         example.org/8 /8 ::/129 ::/-1 ::ffff:10.0.0.0/104 :::/8 10.0.0.0/8/8";
        for text in malformed.split(' ') {
            assert_eq!(AddressRange::parse(text), None, "{text}");
        }
    }
}
