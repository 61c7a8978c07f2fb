//! The tables of the heaviest clients and of the shards' delays, for all brokers.

use std::cmp::Reverse;
use std::net::IpAddr;

use corelane_core::base::NodeId;
use corelane_core::compact::CompactSort;

use crate::format::{UNKNOWN, duration, list};
use crate::history::Load;
use crate::limits::history::{HEAVIEST_CLIENTS_MAX, SHARD_LINES_MAX};
use crate::text::Text;

pub(super) struct TimeUse {
    pub(super) clients: Vec<ClientRow>,
    pub(super) shards: Vec<ShardRow>,
    pub(super) hidden_shards: usize,
    /// Names the brokers without figures, if there are any.
    pub(super) missing: Option<String>,
}

pub(super) struct ClientRow {
    /// The brokers that have named it.
    pub(super) brokers: String,
    pub(super) is_broker: bool,
    pub(super) user: Text,
    pub(super) id: Text,
    pub(super) address: IpAddr,
    pub(super) percent: String,
}

pub(super) struct ShardRow {
    pub(super) broker: NodeId,
    pub(super) index: usize,
    pub(super) delays: [String; 2],
    pub(super) percents: [String; 3],
    pub(super) turn_waits: [String; 3],
}

impl TimeUse {
    /// The viewer must have Describe on the cluster.
    pub(super) fn of(load: &Load) -> Self {
        let mut shards = Vec::new();
        for (&broker, time) in &load.times {
            shards.extend(time.shards.iter().enumerate().map(|(index, shard)| (broker, index, shard)));
        }
        let hidden_shards = shards.len().saturating_sub(SHARD_LINES_MAX);
        if hidden_shards > 0 {
            shards.compact_sort_by_key(|(_, _, shard)| Reverse((shard.delay_p99_ns, shard.delay_max_ns)));
        }
        let shards = shards.into_iter().take(SHARD_LINES_MAX).map(|(broker, index, shard)| ShardRow {
            broker,
            index,
            delays: [shard.delay_p99_ns, shard.delay_max_ns].map(delay),
            percents: shard.used_ppm.map(percent),
            turn_waits: shard.turn_wait_p99_ns.map(delay),
        });
        let missing = match &load.without_times[..] {
            [] => None,
            [id] => Some(format!("broker {id}")),
            ids => Some(format!("brokers {}", list(ids))),
        };
        Self { clients: heaviest_clients(load), shards: shards.collect(), hidden_shards, missing }
    }
}

/// Adds up the time of each client on all brokers. The brokers' own connections come last.
fn heaviest_clients(load: &Load) -> Vec<ClientRow> {
    let mut all = Vec::new();
    for (broker, time) in &load.times {
        all.extend(time.clients.iter().map(|it| ((it.is_broker, &it.user, &it.id, it.address), broker, it.used_ppm)));
    }
    all.compact_sort();
    let sums = all.chunk_by(|a, b| a.0 == b.0).filter_map(|shares| {
        let (is_broker, user, id, address) = shares.first()?.0;
        let ppm = shares.iter().fold(0, |sum: u64, (_, _, ppm)| sum.saturating_add(*ppm));
        let brokers = list(shares.iter().map(|(_, broker, _)| broker));
        Some((ppm, ClientRow { brokers, is_broker, user: name(user), id: name(id), address, percent: percent(ppm) }))
    });
    let mut sums: Vec<_> = sums.collect();
    sums.compact_sort_by_key(|(ppm, row)| (row.is_broker, Reverse(*ppm)));
    sums.into_iter().take(HEAVIEST_CLIENTS_MAX).map(|(_, row)| row).collect()
}

fn name(text: &str) -> Text {
    Text::new(if text.is_empty() { UNKNOWN } else { text })
}

fn percent(ppm: u64) -> String {
    format!("{:.1}", ppm as f64 / 1e4)
}

fn delay(bound_ns: u64) -> String {
    match bound_ns {
        0 => UNKNOWN.to_owned(),
        u64::MAX => "> 0.8 s".to_owned(),
        _ => duration(bound_ns),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::{BrokerTime, ClientTime};

    #[test]
    fn a_client_is_ranked_by_its_time_on_all_brokers() {
        let mut load = Load::default();
        let of_first = [("fetcher", 90_000), ("local", 30_000), ("spread", 20_000)];
        for (broker, shares) in [(1, &of_first[..]), (2, &[("spread", 20_000)])] {
            let clients = shares.iter().map(|&(id, used_ppm)| ClientTime {
                user: "ann".to_owned(),
                id: id.to_owned(),
                address: [127, 0, 0, 1].into(),
                is_broker: id == "fetcher",
                used_ppm,
            });
            load.times.insert(NodeId(broker), BrokerTime { shards: Vec::new(), clients: clients.collect() });
        }
        let rows = heaviest_clients(&load).into_iter().map(|it| format!("{} {} on {}", it.id, it.percent, it.brokers));
        assert_eq!(Vec::from_iter(rows), ["spread 4.0 on 1, 2", "local 3.0 on 1", "fetcher 9.0 on 1"]);
    }
}
