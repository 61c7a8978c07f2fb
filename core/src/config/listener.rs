//! Listeners: `NAME://host:port`.

use std::fmt;
use std::net::{IpAddr, Ipv6Addr};

/// An endpoint that the broker opens or advertises.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listener {
    /// Its name, in upper case.
    pub name: String,
    /// Host name or address, without brackets; empty is every address of the machine.
    pub host: String,
    /// Port; 0 lets the system choose.
    pub port: u16,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidListener {
    #[error("`{text}` is not of the form NAME://host:port")]
    Malformed { text: String },
    #[error("`{text}`: `{port}` is not a port")]
    Port { text: String, port: String },
}

impl Listener {
    /// Parses one element of `listeners` or `advertised.listeners`. An IPv6 address may stand without brackets, as in
    /// Kafka: the last colon is before the port.
    ///
    /// # Errors
    /// The text is malformed, or the port is invalid.
    pub fn parse(text: &str) -> Result<Self, InvalidListener> {
        let wrong = || InvalidListener::Malformed { text: text.to_owned() };
        let (name, address) = text.split_once("://").ok_or_else(wrong)?;
        let (host, port) = address.rsplit_once(':').ok_or_else(wrong)?;
        let port = port.parse().map_err(|_| InvalidListener::Port { text: text.to_owned(), port: port.to_owned() })?;
        let host = parse_host(host).filter(|_| !name.is_empty()).ok_or_else(wrong)?;
        Ok(Self { name: name.to_ascii_uppercase(), host, port })
    }

    /// Whether the host is the wildcard address, which a broker can bind but a client cannot connect to.
    #[must_use]
    pub fn is_everywhere(&self) -> bool {
        self.host.is_empty() || self.host.parse::<IpAddr>().is_ok_and(|address| address.is_unspecified())
    }

    /// Whether only programs on this machine can connect to it.
    #[must_use]
    pub fn is_local(&self) -> bool {
        self.host == "localhost" || self.host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
    }
}

/// Parses `host:port`, where the host must be given.
pub(super) fn parse_address(text: &str) -> Option<(String, u16)> {
    let (host, port) = text.rsplit_once(':')?;
    Some((parse_host(host).filter(|host| !host.is_empty())?, port.parse().ok()?))
}

/// A name or an address, which may be in brackets if it is one of IPv6.
fn parse_host(text: &str) -> Option<String> {
    let host = text.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(text);
    let is_address = host.split('%').next().is_some_and(|address| address.parse::<Ipv6Addr>().is_ok());
    (!host.contains(['[', ']', '/']) && (is_address || !host.contains(':'))).then(|| host.to_owned())
}

impl fmt::Display for Listener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (open, close) = if self.host.contains(':') { ("[", "]") } else { ("", "") };
        write!(f, "{}://{open}{}{close}:{}", self.name, self.host, self.port)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn listeners_parse_and_print_alike() {
        for text in ["PLAINTEXT://:9092", "A://localhost:0", "CONTROLLER://[::1]:9093", "X_1://10.0.0.1:65535"] {
            assert_eq!(Listener::parse(text).unwrap().to_string(), text);
        }
        assert_eq!(Listener::parse("plaintext://h:1").unwrap().name, "PLAINTEXT");
        assert_eq!(Listener::parse("A://::1:9092"), Listener::parse("A://[::1]:9092"));
        assert_eq!(Listener::parse("A://fe80::1%eth0:1").unwrap().host, "fe80::1%eth0");
        for bad in ["", "localhost:9092", "A://h", "A://h:x", "A://h:65536", "A://h:9:9", "://h:1", "A://h:1/x"] {
            assert!(Listener::parse(bad).is_err(), "{bad}");
        }
    }
}
