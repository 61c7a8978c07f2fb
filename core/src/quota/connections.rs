//! Limits on connections: how many there may be, and how fast new ones may come.

use std::collections::BTreeMap;
use std::net::IpAddr;

use super::accounts::{AccountKey, Accounts};
use super::client_quotas::{ClientLimit, QuotaKind};
use super::rate::Window;
use crate::base::Monotonic;
use crate::protocol::KafkaString;

/// Kafka's default rate. At or above it, new connections are not counted.
const UNLIMITED_PER_SECOND: f64 = i32::MAX as f64;

/// The limits on all connections of a node or of one listener.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct ConnectionLimit {
    /// The most open connections.
    pub count: usize,
    /// The most new connections per second.
    pub per_second: f64,
}

impl Default for ConnectionLimit {
    /// No limit.
    fn default() -> Self {
        Self { count: usize::MAX, per_second: f64::INFINITY }
    }
}

/// The connection limits from a broker's settings.
#[derive(Clone, Debug, PartialEq)]
pub struct ConnectionLimits {
    pub node: ConnectionLimit,
    /// In the order of the listeners.
    pub listeners: Vec<ConnectionLimit>,
    /// The inter-broker listener. It is exempt from the node's limits unless it is the only listener.
    pub spared: Option<usize>,
    /// The most connections from one address.
    pub per_address: usize,
    /// Overrides of `per_address` for the addresses of some hosts.
    pub of_hosts: Vec<(String, usize)>,
}

impl Default for ConnectionLimits {
    /// No limits.
    fn default() -> Self {
        let (node, per_address) = (ConnectionLimit::default(), usize::MAX);
        Self { node, listeners: Vec::new(), spared: None, per_address, of_hosts: Vec::new() }
    }
}

/// The limits of one client address.
#[derive(Clone, Copy, Debug)]
pub struct AddressLimit {
    /// Open connections.
    pub count: usize,
    /// New connections each second, if the address has a quota.
    pub per_second: Option<f64>,
}

/// The decision on a new connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Admission {
    /// The connection is open and counted.
    Admitted,
    /// Its address has reached its connection limit.
    TooMany,
    /// Its address is over its quota. The connection stays unread for this many milliseconds and is then closed, so
    /// that the client does not reconnect at once.
    TooFast(u64),
}

/// The connections of a node.
#[derive(Debug, Default)]
pub struct ConnectionCounts {
    total: usize,
    by_listener: BTreeMap<usize, usize>,
    by_address: BTreeMap<IpAddr, usize>,
    rates: Accounts,
}

impl ConnectionLimits {
    fn spares(&self, listener: usize) -> bool {
        self.spared == Some(listener) && self.listeners.len() > 1
    }

    fn of_listener(&self, listener: usize) -> ConnectionLimit {
        self.listeners.get(listener).copied().unwrap_or(self.node)
    }
}

/// Builds the limit of a connection-rate account. `name` identifies an address, a listener or the node.
fn rate(name: String, per_second: f64) -> ClientLimit {
    let account = AccountKey { kind: QuotaKind::Connection, user: name.into(), client_id: KafkaString::EMPTY };
    ClientLimit { account, per_second }
}

impl ConnectionCounts {
    /// Counts a new connection. Returns the milliseconds for which its listener must stop accepting.
    pub fn record_arrival(
        &mut self,
        limits: &ConnectionLimits,
        window: Window,
        listener: usize,
        now: Monotonic,
    ) -> u64 {
        self.count_rates(limits, window, listener, 1.0, now)
    }

    fn count_rates(
        &mut self,
        limits: &ConnectionLimits,
        window: Window,
        listener: usize,
        amount: f64,
        now: Monotonic,
    ) -> u64 {
        let mut charge = |name: String, limit: ConnectionLimit| {
            let is_limited = limit.per_second < UNLIMITED_PER_SECOND;
            if is_limited { self.rates.charge(window, &rate(name, limit.per_second), amount, now) } else { 0 }
        };
        let pause_ms = charge(format!("listener {listener}"), limits.of_listener(listener));
        if limits.spares(listener) { pause_ms } else { pause_ms.max(charge("node".to_owned(), limits.node)) }
    }

    /// Whether there may be one more connection on a listener.
    #[must_use]
    pub fn have_capacity(&self, limits: &ConnectionLimits, listener: usize) -> bool {
        let on_listener = self.by_listener.get(&listener).copied().unwrap_or(0);
        on_listener < limits.of_listener(listener).count && (limits.spares(listener) || self.total < limits.node.count)
    }

    /// Admits a new connection unless its address is over its limit.
    pub fn admit(
        &mut self,
        limits: &ConnectionLimits,
        window: Window,
        listener: usize,
        address: IpAddr,
        address_limit: AddressLimit,
        now: Monotonic,
    ) -> Admission {
        if let Some(per_second) = address_limit.per_second {
            let of_address = rate(address.to_string(), per_second);
            let granted = self.rates.grant(window, &of_address, 1.0, now);
            if !granted.is_granted {
                self.count_rates(limits, window, listener, -1.0, now);
                return Admission::TooFast(granted.wait_ms);
            }
        }
        let of_address = self.by_address.get(&address).copied().unwrap_or(0);
        if of_address >= address_limit.count {
            return Admission::TooMany;
        }
        self.by_address.insert(address, of_address + 1);
        *self.by_listener.entry(listener).or_default() += 1;
        self.total += 1;
        Admission::Admitted
    }

    /// Notes the end of a connection that was admitted.
    pub fn leave(&mut self, listener: usize, address: IpAddr) {
        self.total -= 1;
        *self.by_listener.get_mut(&listener).expect("it was admitted") -= 1;
        let of_address = self.by_address.get_mut(&address).expect("it was admitted");
        *of_address -= 1;
        if *of_address == 0 {
            self.by_address.remove(&address);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::Random;

    const WINDOW: Window = Window { samples: 11, sample_ms: 1_000 };
    const MANY: ConnectionLimit = ConnectionLimit { count: usize::MAX, per_second: 1e9 };

    fn limits() -> ConnectionLimits {
        let (per_address, of_hosts) = (usize::MAX, Vec::new());
        ConnectionLimits { node: MANY, listeners: vec![MANY; 2], spared: None, per_address, of_hosts }
    }

    fn address(last: usize) -> IpAddr {
        IpAddr::from([10, 0, 0, u8::try_from(last).unwrap()])
    }

    /// The model is the list of open connections.
    #[test]
    fn random_connections_stay_within_their_limits() {
        for seed in 0..200 {
            let mut random = Random::new(seed);
            let mut limits = limits();
            limits.node.count = random.below(12);
            limits.listeners[1].count = random.below(8);
            limits.spared = [None, Some(0), Some(1)][random.below(3)];
            let address_limit = random.below(5);
            let (mut counts, mut open) = (ConnectionCounts::default(), Vec::new());
            for _ in 0..300 {
                if random.once_in(3) && !open.is_empty() {
                    let (listener, address) = open.swap_remove(random.below(open.len()));
                    counts.leave(listener, address);
                    continue;
                }
                let came = (random.below(2), address(random.below(4)));
                let on_listener = open.iter().filter(|(listener, _)| *listener == came.0).count();
                let has_capacity = on_listener < limits.listeners[came.0].count
                    && (limits.spared == Some(came.0) || open.len() < limits.node.count);
                assert_eq!(
                    counts.have_capacity(&limits, came.0),
                    has_capacity,
                    "seed {seed}: {came:?} beside {open:?}"
                );
                if !has_capacity {
                    continue;
                }
                let of_address = open.iter().filter(|(_, address)| *address == came.1).count();
                let limit = AddressLimit { count: address_limit, per_second: None };
                let admission = counts.admit(&limits, WINDOW, came.0, came.1, limit, Monotonic(0));
                assert_eq!(admission == Admission::Admitted, of_address < address_limit, "seed {seed}: {came:?}");
                if admission == Admission::Admitted {
                    open.push(came);
                }
            }
            open.into_iter().for_each(|(listener, address)| counts.leave(listener, address));
            assert!(counts.by_address.is_empty() && counts.total == 0, "seed {seed}");
        }
    }

    /// A quota of two per second allows a burst of twenty, as measured with Kafka 4.3.1.
    #[test]
    fn an_address_over_its_quota_does_not_keep_others_out() {
        let (mut counts, mut limits, now) = (ConnectionCounts::default(), limits(), Monotonic(0));
        limits.node.per_second = 3.0;
        let mut admit = |address| {
            assert_eq!(counts.record_arrival(&limits, WINDOW, 0, now), 0);
            counts.admit(&limits, WINDOW, 0, address, AddressLimit { count: usize::MAX, per_second: Some(2.0) }, now)
        };
        for _ in 0..20 {
            assert_eq!(admit(address(1)), Admission::Admitted);
        }
        for _ in 0..20 {
            assert_eq!(admit(address(1)), Admission::TooFast(500));
        }
        assert_eq!(admit(address(2)), Admission::Admitted);
    }

    #[test]
    fn a_listener_pauses_when_connections_come_too_fast() {
        let (mut counts, mut limits, now) = (ConnectionCounts::default(), limits(), Monotonic(0));
        limits.node.per_second = 1.0;
        limits.spared = Some(1);
        for _ in 0..10 {
            assert_eq!(counts.record_arrival(&limits, WINDOW, 0, now), 0);
        }
        assert_eq!(counts.record_arrival(&limits, WINDOW, 0, now), 1_000);
        assert_eq!(counts.record_arrival(&limits, WINDOW, 1, now), 0, "other brokers are let in");
    }
}
