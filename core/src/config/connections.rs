//! The settings that limit connections.

use super::broker::BrokerConfig;
use super::definition::elements;
use crate::quota::{ConnectionLimit, ConnectionLimits};

pub(super) const COUNT: &str = "max.connections";
pub(super) const RATE: &str = "max.connection.creation.rate";
const PER_ADDRESS: &str = "max.connections.per.ip";
pub(super) const OF_HOSTS: &str = "max.connections.per.ip.overrides";

/// Derives the limits from the settings. A listener can override them with its prefix.
pub(super) fn limits(config: &BrokerConfig) -> ConnectionLimits {
    let limit = |prefix: &str| {
        let value = |name: &str| config.set(&format!("{prefix}{name}")).or_else(|| config.value(name));
        let number = |name: &str| value(name).and_then(|text| text.trim().parse::<u32>().ok()).unwrap_or(u32::MAX);
        ConnectionLimit { count: number(COUNT) as usize, per_second: number(RATE).into() }
    };
    let per_address = config.value(PER_ADDRESS).and_then(|text| text.parse().ok()).unwrap_or(usize::MAX);
    ConnectionLimits {
        node: limit(""),
        listeners: config.listeners.iter().map(|listener| limit(&listener.settings_prefix())).collect(),
        spared: (config.takes_members() && config.broker_listeners().len() > 1)
            .then_some(config.cluster.inter_broker_listener),
        per_address,
        of_hosts: hosts(config.value(OF_HOSTS).unwrap_or_default()).unwrap_or_default(),
    }
}

/// A malformed element of `max.connections.per.ip.overrides`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("`{element}` is not of the form host:count")]
pub struct InvalidHostLimit {
    element: String,
}

/// Parses `host:count,…`. It splits at the last colon, because IPv6 addresses contain colons too.
pub(super) fn hosts(text: &str) -> Result<Vec<(String, usize)>, InvalidHostLimit> {
    let host = |element: &str| {
        let (host, count) = element.rsplit_once(':')?;
        let host = host.trim().trim_start_matches('[').trim_end_matches(']');
        Some((host.to_owned(), count.trim().parse().ok()?)).filter(|(host, _)| !host.is_empty())
    };
    let wrong = |element: &str| InvalidHostLimit { element: element.to_owned() };
    elements(text).map(|element| host(element).ok_or_else(|| wrong(element))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::parse_properties;

    #[test]
    fn a_listener_may_have_limits_of_its_own() {
        let text = "listeners=A://:1,B://:2\nlistener.security.protocol.map=A:PLAINTEXT,B:PLAINTEXT\nmax.connections=9\n\
                    listener.name.b.max.connections=3\nmax.connection.creation.rate=7\nmax.connections.per.ip=5\n\
                    max.connections.per.ip.overrides=10.0.0.1:2,::1:0,[fe80::1]:4,db.example.com:1";
        let (config, notices) = BrokerConfig::from_settings(&parse_properties("f", text).unwrap()).unwrap();
        assert!(notices.is_empty(), "{notices:?}");
        let limits = &config.connection_limits;
        let (all, own) = (ConnectionLimit { count: 9, per_second: 7.0 }, ConnectionLimit { count: 3, per_second: 7.0 });
        assert_eq!((limits.node, &limits.listeners[..]), (all, &[all, own][..]));
        let hosts = [("10.0.0.1", 2), ("::1", 0), ("fe80::1", 4), ("db.example.com", 1)];
        assert_eq!((limits.per_address, &limits.of_hosts), (5, &hosts.map(|(host, n)| (host.to_owned(), n)).to_vec()));
        let dynamic = [("listener.name.a.max.connections", "1"), ("max.connections.per.ip", "6")];
        let dynamic = dynamic.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        let changed = config.with_dynamic(&std::collections::BTreeMap::new(), &dynamic).connection_limits;
        assert_eq!((changed.listeners[0].count, changed.per_address), (1, 6));
    }
}
