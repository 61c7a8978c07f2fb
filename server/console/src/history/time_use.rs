//! The delays of a broker's shards in the last seconds, and the classes and clients that took their time.

use std::net::IpAddr;

/// The broker computes these figures itself, so the history keeps only the newest.
pub struct BrokerTime {
    pub shards: Vec<ShardTime>,
    /// The heaviest.
    pub clients: Vec<ClientTime>,
}

/// The arrays are for light, heavy and background work. A delay is an upper bound: 0 if there was none, and `u64::MAX`
/// above 0.8 s.
pub struct ShardTime {
    pub delay_p99_ns: u64,
    pub delay_max_ns: u64,
    pub turn_wait_p99_ns: [u64; 3],
    /// Shares of the time, in parts per million.
    pub used_ppm: [u64; 3],
}

pub struct ClientTime {
    /// Empty for connections that ended without a login or a request.
    pub user: String,
    pub id: String,
    pub address: IpAddr,
    /// Its client id is that of another broker.
    pub is_broker: bool,
    /// Its share of one core, in parts per million.
    pub used_ppm: u64,
}
