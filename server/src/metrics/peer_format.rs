//! The queries of one broker for the counters of another, for its clock, and for the timestamps of its records.
//!
//! Kafka's protocol has no request for these. A query is a DescribeConfigs for the other broker, with keys that are no
//! settings, so Apache Kafka answers without a row. The value of a row is a list of decimal numbers.
//! A long list continues in further rows of the same name, and rows with unknown names are ignored.

use std::collections::BTreeMap;
use std::fmt::Write;

use corelane_core::base::{BrokerEpoch, Monotonic, NodeId, Offset, PartitionIndex, Timestamp, TopicId, Uuid};
use corelane_core::limits::{PEER_QUERY_ITEMS_MAX, PEER_ROW_NUMBERS_MAX};
use corelane_core::metadata::ConfigResourceKind;
use corelane_core::protocol::KafkaString;
use corelane_core::protocol::messages::describe_configs_request::DescribeConfigsResource;
use corelane_core::protocol::messages::describe_configs_response::DescribeConfigsResourceResult as Row;
use corelane_core::protocol::messages::{DescribeConfigsRequest, DescribeConfigsResponse};
use hdrhistogram::Histogram;

use super::PartitionKey;
use crate::counters::clients::{Client, ClientShares, NAMED_MAX};
use crate::counters::latency::new_histogram;
use crate::counters::load::Throughput;
use crate::counters::time_use::ShardTime;

const LOAD_KEY: &str = "corelane.peer.load";
const CLOCK_KEY: &str = "corelane.peer.clock";
/// The topic's id in hexadecimal, the partition and the offset follow, with slashes between them.
const TIME_PREFIX: &str = "corelane.peer.time/";
/// A text travels as its bytes, followed by this number.
const TEXT_END: u64 = 256;

#[derive(Debug, PartialEq, Eq)]
pub enum PeerQuery {
    /// For a [`PeerLoad`].
    Load,
    /// For its wall clock.
    Clock,
    /// For the [`record_times`] of the first records at or after these offsets.
    RecordTimes(Vec<(PartitionKey, Offset)>),
}

impl PeerQuery {
    #[must_use]
    pub fn request(&self, to: NodeId) -> DescribeConfigsRequest {
        let key = |(key, offset): &(PartitionKey, Offset)| -> KafkaString {
            format!("{TIME_PREFIX}{:x}/{}/{offset}", u128::from_be_bytes(key.topic.0), key.index).into()
        };
        let keys = match self {
            Self::Load => vec![KafkaString::from_static(LOAD_KEY)],
            Self::Clock => vec![KafkaString::from_static(CLOCK_KEY)],
            Self::RecordTimes(records) => records.iter().map(key).collect(),
        };
        let resource = DescribeConfigsResource {
            resource_type: ConfigResourceKind::BROKER.0,
            resource_name: to.to_string().into(),
            configuration_keys: Some(keys),
        };
        DescribeConfigsRequest { resources: vec![resource], ..Default::default() }
    }

    /// `None` unless the request is a query for this node.
    pub(crate) fn of(request: &DescribeConfigsRequest, node: NodeId) -> Option<Self> {
        let [resource] = request.resources.as_slice() else { return None };
        if resource.resource_type != ConfigResourceKind::BROKER.0 || resource.resource_name.parse() != Ok(node.0) {
            return None;
        }
        match resource.configuration_keys.as_deref()? {
            [key] if key.as_str() == LOAD_KEY => Some(Self::Load),
            [key] if key.as_str() == CLOCK_KEY => Some(Self::Clock),
            keys if keys.is_empty() || keys.len() > PEER_QUERY_ITEMS_MAX => None,
            keys => keys.iter().map(|key| record_of(key)).collect::<Option<_>>().map(Self::RecordTimes),
        }
    }
}

fn record_of(key: &str) -> Option<(PartitionKey, Offset)> {
    let (topic, rest) = key.strip_prefix(TIME_PREFIX)?.split_once('/')?;
    let (index, offset) = rest.split_once('/')?;
    let topic = Uuid(u128::from_str_radix(topic, 16).ok()?.to_be_bytes());
    Some((PartitionKey { topic, index: PartitionIndex(index.parse().ok()?) }, Offset(offset.parse().ok()?)))
}

/// Lists of numbers, each with the name of its rows.
pub(crate) type Lists = Vec<(&'static str, Vec<u64>)>;

/// The counters of a broker since its start.
#[derive(Debug, PartialEq)]
pub struct PeerLoad {
    /// It changes with each start.
    pub epoch: BrokerEpoch,
    /// By the clock of that broker.
    pub at: Monotonic,
    /// The CPU time of each shard, without busy waiting.
    pub work_ns: Vec<u64>,
    /// Nanoseconds that Produce requests took.
    pub produce_times: Histogram<u64>,
    pub traffic: Throughput,
    pub topics: BTreeMap<TopicId, Throughput>,
    /// These two cover only the last seconds.
    pub shard_times: Vec<ShardTime>,
    pub clients: ClientShares,
}

impl PeerLoad {
    pub(crate) fn new(epoch: BrokerEpoch, at: Monotonic) -> Self {
        let produce_times = new_histogram();
        Self {
            epoch,
            at,
            work_ns: Vec::new(),
            produce_times,
            traffic: [0; 3],
            topics: BTreeMap::new(),
            shard_times: Vec::new(),
            clients: Vec::new(),
        }
    }

    pub(crate) fn lists(&self) -> Lists {
        let (mut times, mut topics) = (Vec::new(), Vec::new());
        for bucket in self.produce_times.iter_recorded() {
            times.extend([bucket.value_iterated_to(), bucket.count_at_value()]);
        }
        for (id, counts) in &self.topics {
            let id = u128::from_be_bytes(id.0);
            topics.extend([(id >> 64) as u64, id as u64]);
            topics.extend(counts);
        }
        let mut shard_times = Vec::new();
        for time in &self.shard_times {
            shard_times.extend([time.delay_p99_ns, time.delay_max_ns]);
            shard_times.extend(time.turn_wait_p99_ns);
            shard_times.extend(time.used_ppm);
        }
        let mut names = Vec::new();
        for (client, _) in &self.clients {
            for text in [&*client.user, &*client.id, client.address.to_string().as_str()] {
                names.extend(text.bytes().map(u64::from).chain([TEXT_END]));
            }
        }
        vec![
            ("clock", vec![self.epoch.0 as u64, self.at.0]),
            ("work", self.work_ns.clone()),
            ("produce", times),
            ("traffic", self.traffic.to_vec()),
            ("topics", topics),
            ("shard_times", shard_times),
            ("client_names", names),
            ("client_shares", self.clients.iter().map(|(_, ppm)| *ppm).collect()),
        ]
    }

    /// `None` if the broker does not know the query, or refuses it.
    #[must_use]
    pub fn of(response: &DescribeConfigsResponse) -> Option<Self> {
        let [epoch, at] = <[u64; 2]>::try_from(list(response, "clock")?).ok()?;
        let mut load = Self::new(BrokerEpoch(epoch as i64), Monotonic(at));
        load.work_ns = list(response, "work")?;
        load.traffic = list(response, "traffic")?.try_into().ok()?;
        for &[ns, count] in list(response, "produce")?.as_chunks::<2>().0 {
            load.produce_times.saturating_record_n(ns, count);
        }
        for &[high, low, records_in, bytes_in, bytes_out] in list(response, "topics")?.as_chunks::<5>().0 {
            let id = Uuid((u128::from(high) << 64 | u128::from(low)).to_be_bytes());
            load.topics.insert(id, [records_in, bytes_in, bytes_out]);
        }
        for &[delay_p99_ns, delay_max_ns, ref by_class @ ..] in list(response, "shard_times")?.as_chunks::<8>().0 {
            let turn_wait_p99_ns = *by_class.first_chunk()?;
            let used_ppm = *by_class.last_chunk()?;
            load.shard_times.push(ShardTime { delay_p99_ns, delay_max_ns, turn_wait_p99_ns, used_ppm });
        }
        load.clients = clients(response)?;
        Some(load)
    }
}

fn clients(response: &DescribeConfigsResponse) -> Option<ClientShares> {
    let names = list(response, "client_names")?;
    let mut texts = names.split(|number| *number == TEXT_END);
    let mut text = || String::from_utf8(texts.next()?.iter().map(|byte| *byte as u8).collect()).ok();
    let shares = list(response, "client_shares")?.into_iter().take(NAMED_MAX);
    shares.map(|ppm| Some((Client::new(&text()?, &text()?, text()?.parse().ok()?), ppm))).collect()
}

/// The answer to [`PeerQuery::RecordTimes`] or [`PeerQuery::Clock`]. An unknown time travels as -1, like that of a
/// record without one.
pub(crate) fn time_lists(times: &[Option<Timestamp>]) -> Lists {
    vec![("times", times.iter().map(|time| time.unwrap_or(Timestamp::NONE).0 as u64).collect())]
}

/// The timestamps in the order of the query. There are none if the broker does not know the query, or refuses it.
#[must_use]
pub fn record_times(response: &DescribeConfigsResponse) -> Vec<Option<Timestamp>> {
    list(response, "times").into_iter().flatten().map(|time| i64::try_from(time).ok().map(Timestamp)).collect()
}

pub(crate) fn rows(name: &'static str, numbers: &[u64]) -> impl Iterator<Item = Row> {
    numbers.chunks(PEER_ROW_NUMBERS_MAX).map(move |numbers| {
        let mut value = String::new();
        for number in numbers {
            write!(value, "{number} ").expect("a string takes any text");
        }
        Row { name: KafkaString::from_static(name), value: Some(value.into()), read_only: true, ..Default::default() }
    })
}

fn list(response: &DescribeConfigsResponse, name: &str) -> Option<Vec<u64>> {
    let rows = response.results.first()?.configs.iter().filter(|row| row.name.as_str() == name);
    let numbers = rows.filter_map(|row| row.value.as_deref()).flat_map(str::split_ascii_whitespace);
    numbers.map(|number| number.parse().ok()).collect()
}

#[cfg(test)]
mod tests {
    use corelane_core::protocol::messages::describe_configs_response::DescribeConfigsResult;

    use super::*;

    fn response(lists: Lists) -> DescribeConfigsResponse {
        let configs = lists.iter().flat_map(|(name, numbers)| rows(name, numbers)).collect();
        let result = DescribeConfigsResult { configs, ..Default::default() };
        DescribeConfigsResponse { results: vec![result], throttle_time_ms: 0 }
    }

    #[test]
    fn a_query_is_bounded_and_names_its_node() {
        let record = (PartitionKey { topic: Uuid([7; 16]), index: PartitionIndex(3) }, Offset(-1));
        let times = |count| PeerQuery::RecordTimes(vec![record; count]);
        for query in [PeerQuery::Load, PeerQuery::Clock, times(PEER_QUERY_ITEMS_MAX)] {
            assert_eq!(PeerQuery::of(&query.request(NodeId(2)), NodeId(1)), None);
            assert_eq!(PeerQuery::of(&query.request(NodeId(2)), NodeId(2)), Some(query));
        }
        for count in [0, PEER_QUERY_ITEMS_MAX + 1] {
            assert_eq!(PeerQuery::of(&times(count).request(NodeId(2)), NodeId(2)), None);
        }
    }

    #[test]
    fn answers_arrive_whole_and_that_of_kafka_is_none() {
        let mut load = PeerLoad::new(BrokerEpoch::NONE, Monotonic(5));
        load.work_ns = vec![0, u64::MAX];
        load.produce_times.saturating_record_n(40_000, 9);
        load.topics.extend((0..3_000_u128).map(|number| (Uuid((!number).to_be_bytes()), [1, 2, u64::MAX])));
        let of_older_release = load.lists()[..5].to_vec();
        assert_eq!(PeerLoad::of(&response(of_older_release)).as_ref(), Some(&load));
        let time = ShardTime { delay_p99_ns: 1, delay_max_ns: 2, turn_wait_p99_ns: [3, 4, 5], used_ppm: [6, 7, 8] };
        load.shard_times = vec![time; 2];
        load.clients = ["", "a \0\né"].map(|id| (Client::new("ann", id, [127, 0, 0, 1].into()), 7)).to_vec();
        assert_eq!(PeerLoad::of(&response(load.lists())), Some(load));
        let times = [Some(Timestamp(0)), None, Some(Timestamp(i64::MAX))];
        assert_eq!(record_times(&response(time_lists(&times))), times);
        assert_eq!(PeerLoad::of(&response(Vec::new())), None);
    }
}
