//! Finds the clients that take most of a shard's time, in bounded memory.
//!
//! This is the Space-Saving algorithm. A new client replaces the one with the lowest rank, and inherits that rank. So a
//! client with more than one part in `COUNTED_MAX` of all time has an entry, however many others come and go.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::net::IpAddr;
use std::sync::Arc;

use corelane_core::compact::CompactSort;

const COUNTED_MAX: usize = 64;
/// Clients that a broker names.
pub(crate) const NAMED_MAX: usize = 10;
/// The least share of a core for which a client is named, so that an idle broker begins no new series.
const NAMED_PPM_MIN: u64 = 1_000;
const NAME_BYTES_MAX: usize = 256;

/// All connections with the same names and address. The names are copies, and keep no frame alive.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Client {
    /// It comes first, so that most comparisons end here.
    hash: u64,
    pub user: Box<str>,
    pub id: Box<str>,
    pub address: IpAddr,
}

impl Client {
    #[must_use]
    pub fn new(user: &str, id: &str, address: IpAddr) -> Arc<Self> {
        let mut hasher = DefaultHasher::new();
        (cut(user), cut(id), address).hash(&mut hasher);
        Arc::new(Self { hash: hasher.finish(), user: cut(user).into(), id: cut(id).into(), address })
    }

    /// Whether it has the client id of another broker, such as `broker-2-fetcher-0`.
    #[must_use]
    pub fn is_broker(&self) -> bool {
        let is_number = |text: &str| text.parse::<u32>().is_ok();
        match self.id.splitn(5, '-').collect::<Vec<_>>()[..] {
            ["broker", node] | ["broker", node, "cleaner"] => is_number(node),
            ["broker", node, "fetcher", shard] => is_number(node) && is_number(shard),
            _ => false,
        }
    }

    pub(crate) fn has_id(&self, id: &str) -> bool {
        *self.id == *cut(id)
    }
}

fn cut(name: &str) -> &str {
    &name[..name.floor_char_boundary(NAME_BYTES_MAX)]
}

/// Clients with their shares of one core, in parts per million. A client may come more than once.
pub type ClientShares = Vec<(Arc<Client>, u64)>;

/// Adds up the shares of each client.
#[derive(Default)]
pub struct ClientSums(BTreeMap<Arc<Client>, u64>);

impl ClientSums {
    pub fn add(&mut self, shares: ClientShares) {
        for (client, ppm) in shares {
            *self.0.entry(client).or_default() += ppm;
        }
    }

    /// The clients that a broker names, the heaviest first. Other brokers come last: each of their shards has a
    /// fetcher, so they could take all places.
    #[must_use]
    pub fn heaviest(self) -> ClientShares {
        let mut shares: ClientShares = self.0.into_iter().filter(|(_, ppm)| *ppm >= NAMED_PPM_MIN).collect();
        shares.compact_sort_by_key(|(client, ppm)| (client.is_broker(), Reverse(*ppm)));
        shares.truncate(NAMED_MAX);
        shares
    }
}

struct Entry {
    client: Arc<Client>,
    /// The time since the client got this entry. No client is blamed for the time of another.
    time_ns: u64,
    rank_ns: u64,
}

#[derive(Default)]
pub(super) struct ClientTimes(Vec<Entry>);

impl ClientTimes {
    pub(super) fn add(&mut self, client: &Arc<Client>, time_ns: u64) {
        if let Some(entry) = self.0.iter_mut().find(|entry| entry.client == *client) {
            entry.time_ns += time_ns;
            entry.rank_ns += time_ns;
        } else if self.0.len() < COUNTED_MAX {
            self.0.push(Entry { client: Arc::clone(client), time_ns, rank_ns: time_ns });
        } else if let Some(lowest) = self.0.iter_mut().min_by_key(|entry| entry.rank_ns) {
            *lowest = Entry { client: Arc::clone(client), time_ns, rank_ns: lowest.rank_ns + time_ns };
        }
    }

    pub(super) fn shares(&self, passed_ms: u64) -> impl Iterator<Item = (Arc<Client>, u64)> {
        self.0.iter().map(move |entry| (Arc::clone(&entry.client), entry.time_ns / passed_ms))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn client(id: &str) -> Arc<Client> {
        Client::new("ann", id, [127, 0, 0, 1].into())
    }

    #[test]
    fn a_late_client_with_many_short_connections_is_found_among_thousands() {
        let mut times = ClientTimes::default();
        for number in 0..5_000 {
            times.add(&client(&number.to_string()), 900);
            if number >= 1_000 {
                times.add(&client("busy"), 100);
            }
        }
        assert_eq!(times.0.len(), COUNTED_MAX);
        let mut sums = ClientSums::default();
        sums.add(times.shares(1).collect());
        let [(found, ppm)] = &sums.heaviest()[..] else { panic!("the others have used too little") };
        assert_eq!(*found, client("busy"));
        assert!((300_000..=400_000).contains(ppm), "{ppm}");
    }

    #[test]
    fn the_fetchers_of_other_brokers_displace_no_client() {
        let mut sums = ClientSums::default();
        sums.add((0..NAMED_MAX).map(|shard| (client(&format!("broker-2-fetcher-{shard}")), 9_000)).collect());
        sums.add(vec![(client("broker-dealer"), 2_000)]);
        assert_eq!(sums.heaviest()[0], (client("broker-dealer"), 2_000));
    }

    #[test]
    fn a_long_name_is_cut_between_characters() {
        let id = "€".repeat(10_000);
        assert_eq!(client(&id).id.len(), 255);
        assert!(client(&id).has_id(&id));
    }
}
