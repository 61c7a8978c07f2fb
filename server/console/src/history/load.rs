//! Throughput, latency and load of the brokers, as differences between the counters of their shards.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use corelane_core::base::{BrokerEpoch, NodeId, TopicId};
use futures_util::future::BoxFuture;
use hdrhistogram::Histogram;

use super::topics::{TopicRates, add};
use super::{BrokerTime, Moment, Ring, TopicKey};
use crate::format::list;
use crate::limits::health::NAMED_BROKERS_MAX;

/// Asks each broker for its load.
pub type LoadSource = Arc<dyn Fn() -> BoxFuture<'static, ClusterLoad> + Send + Sync>;

/// The answers of one round.
#[derive(Default)]
pub struct ClusterLoad {
    /// The cluster has no other broker than the one in this process, not even a fenced one.
    pub is_only_broker: bool,
    /// That broker, and the others that are not fenced.
    pub brokers: BTreeMap<NodeId, BrokerLoad>,
    /// Those of them that have reported the use of their time.
    pub times: BTreeMap<NodeId, BrokerTime>,
}

pub enum BrokerLoad {
    /// A shard that does not answer in time gives `None`.
    Shards(Vec<Option<ShardLoad>>),
    /// It does not answer in time, so the sums are unknown.
    Silent,
    /// It answers without counters, as Apache Kafka does. The sums leave it out.
    Unreported,
}

impl BrokerLoad {
    pub(super) fn shards(&self) -> &[Option<ShardLoad>] {
        match self {
            Self::Shards(shards) => shards,
            Self::Silent | Self::Unreported => &[],
        }
    }
}

/// Records in, bytes in, and bytes out.
pub type Traffic = [u64; 3];

/// The counters of one shard. All but `topics` count from its start.
#[derive(Default)]
pub struct ShardLoad {
    /// Only the counters and times of one epoch can be compared.
    pub epoch: BrokerEpoch,
    /// The time of the shard's answer, by the clock of its broker.
    pub at: Duration,
    /// CPU time, without busy waiting.
    pub work_ns: u64,
    /// Nanoseconds that Produce requests took.
    pub produce_times: Option<Histogram<u64>>,
    pub traffic: Traffic,
    /// The topics with traffic since the shard was last asked.
    pub topics: Vec<(TopicId, Arc<str>, Traffic)>,
}

#[derive(Default)]
pub(crate) struct Load {
    /// The last answer of each shard.
    answers: BTreeMap<NodeId, Vec<Option<ShardLoad>>>,
    /// All shards answered in the last round. A late answer is lost, and with it the traffic of its topics.
    was_complete: bool,
    pub(crate) is_only_broker: bool,
    /// The sums of the last round leave a broker out.
    pub(super) has_unreported: bool,
    /// Says which brokers the last round covers.
    pub(crate) scope: String,
    pub(crate) samples: Ring<Sample>,
    /// Of the last round.
    pub(crate) times: BTreeMap<NodeId, BrokerTime>,
    pub(crate) without_times: Vec<NodeId>,
}

/// The figures of one interval.
pub(crate) struct Sample {
    /// [`Traffic`] per second.
    pub(crate) traffic: TopicRates<3>,
    /// p50, p99 and p99.9 of the Produce requests of all shards, if there were any.
    pub(crate) produce_seconds: Option<[f64; 3]>,
    /// By broker and shard.
    pub(crate) busy_percent: BTreeMap<NodeId, Box<[Option<f32>]>>,
}

/// Two answers of one shard.
#[derive(Clone, Copy)]
struct Interval<'a> {
    before: &'a ShardLoad,
    now: &'a ShardLoad,
}

impl Load {
    pub(super) fn record(&mut self, at: Moment, cluster: ClusterLoad) {
        let is_complete =
            |load: &BrokerLoad| !matches!(load, BrokerLoad::Silent) && load.shards().iter().all(Option::is_some);
        if !self.answers.is_empty() {
            self.samples.push(at, self.sample(&cluster));
        }
        self.was_complete = cluster.brokers.values().all(is_complete);
        self.is_only_broker = cluster.is_only_broker;
        self.has_unreported = cluster.brokers.values().any(|load| matches!(load, BrokerLoad::Unreported));
        self.scope = scope(&cluster);
        self.times = cluster.times;
        self.without_times = cluster.brokers.keys().copied().filter(|id| !self.times.contains_key(id)).collect();
        self.answers.retain(|id, _| cluster.brokers.contains_key(id));
        for (id, load) in cluster.brokers {
            let BrokerLoad::Shards(shards) = load else { continue };
            let answers = self.answers.entry(id).or_default();
            answers.resize_with(shards.len(), || None);
            // A silent shard keeps its last answer, so the requests that it held up count when it is back.
            for (last, now) in answers.iter_mut().zip(shards).filter(|(_, now)| now.is_some()) {
                *last = now.map(|now| ShardLoad { topics: Vec::new(), ..now });
            }
        }
    }

    fn sample(&self, cluster: &ClusterLoad) -> Sample {
        let (mut all, mut busy_percent) = (Vec::new(), BTreeMap::new());
        for (id, load) in &cluster.brokers {
            let intervals = load.shards().iter().enumerate().map(|(shard, now)| {
                let (before, now) = (self.answers.get(id)?.get(shard)?.as_ref()?, now.as_ref()?);
                (before.epoch == now.epoch && before.at < now.at).then_some(Interval { before, now })
            });
            busy_percent.insert(*id, intervals.clone().map(|interval| interval.map(Interval::busy_percent)).collect());
            all.extend(intervals);
            if matches!(load, BrokerLoad::Silent) {
                all.push(None);
            }
        }
        let all: Option<Vec<_>> = all.into_iter().collect();
        Sample {
            traffic: all.as_deref().filter(|_| self.was_complete).map_or_else(TopicRates::unknown, traffic),
            produce_seconds: all.as_deref().and_then(percentiles),
            busy_percent,
        }
    }
}

fn scope(cluster: &ClusterLoad) -> String {
    let named = |is_meant: fn(&BrokerLoad) -> bool| {
        let ids: Vec<_> = cluster.brokers.iter().filter(|(_, load)| is_meant(load)).map(|(id, _)| id).collect();
        match ids.len() {
            0 => None,
            1 => Some(format!("broker {}", list(ids))),
            2..=NAMED_BROKERS_MAX => Some(format!("brokers {}", list(ids))),
            count => Some(format!("{count} brokers")),
        }
    };
    if cluster.is_only_broker {
        named(|_| true).unwrap_or_default()
    } else if let Some(silent) = named(|load| matches!(load, BrokerLoad::Silent)) {
        format!("no answer from {silent}")
    } else if let Some(others) = named(|load| matches!(load, BrokerLoad::Unreported)) {
        format!("without {others} (Kafka)")
    } else {
        "whole cluster".to_owned()
    }
}

impl Interval<'_> {
    fn rate(self, count: u64) -> f32 {
        count as f32 / self.now.at.saturating_sub(self.before.at).as_secs_f32()
    }

    fn busy_percent(self) -> f32 {
        (self.rate(self.now.work_ns.saturating_sub(self.before.work_ns)) / 1e7).min(100.0)
    }
}

fn traffic(intervals: &[Interval<'_>]) -> TopicRates<3> {
    let (mut total, mut topics) = ([0.0; 3], HashMap::new());
    for interval in intervals {
        for ((total, now), before) in total.iter_mut().zip(interval.now.traffic).zip(interval.before.traffic) {
            *total += interval.rate(now.saturating_sub(before));
        }
        for (id, _, counts) in &interval.now.topics {
            add(topics.entry(*id).or_default(), counts.map(|count| interval.rate(count)));
        }
    }
    TopicRates::new(total, topics.into_iter().map(|(id, rates)| (TopicKey::new(id, ""), rates)).collect())
}

fn percentiles(intervals: &[Interval<'_>]) -> Option<[f64; 3]> {
    let mut recent = None;
    for interval in intervals {
        let Some(now) = &interval.now.produce_times else { continue };
        let before = interval.before.produce_times.as_ref();
        if before.map_or(0, Histogram::len) < now.len() {
            let recent = recent.get_or_insert_with(|| Histogram::<u64>::new_from(now));
            recent.add(now).ok()?;
            before.map_or(Ok(()), |before| recent.subtract(before)).ok()?;
        }
    }
    recent.map(|recent| [0.5, 0.99, 0.999].map(|quantile| recent.value_at_quantile(quantile) as f64 / 1e9))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::Selection;

    /// A round lasts 2 s. It gives each shard a number of requests and their milliseconds, or silence.
    fn after(rounds: &[[Option<(u64, u64)>; 2]]) -> Load {
        let mut load = Load::default();
        let mut histograms = [(); 2].map(|()| Histogram::new(3).unwrap());
        for (second, round) in (0..).step_by(2).zip(rounds) {
            let shards = round.iter().zip(&mut histograms).map(|(requests, times)| {
                let (count, ms) = (*requests)?;
                times.record_n(ms * 1_000_000, count).unwrap();
                Some(ShardLoad {
                    epoch: BrokerEpoch::NONE,
                    at: Duration::from_secs(second),
                    work_ns: second * 250_000_000,
                    produce_times: Some(times.clone()),
                    traffic: [times.len(); 3],
                    topics: Vec::new(),
                })
            });
            let brokers = [(NodeId(1), BrokerLoad::Shards(shards.collect()))].into();
            load.record(Moment::at_second(second), ClusterLoad { is_only_broker: true, brokers, times: [].into() });
        }
        load
    }

    fn milliseconds(load: &Load) -> Vec<Option<[u64; 3]>> {
        load.samples.iter().map(|(_, it)| Some(it.produce_seconds?.map(|seconds| (seconds * 1e3) as u64))).collect()
    }

    #[test]
    fn percentiles_are_those_of_all_requests_of_one_interval() {
        let load = after(&[[Some((5_000, 900)); 2], [Some((995, 1)), Some((5, 70))], [Some((0, 1)); 2]]);
        assert_eq!(milliseconds(&load), [Some([1, 1, 70]), None]);
    }

    #[test]
    fn a_silent_shard_leaves_a_gap_and_its_slow_requests_count_later() {
        let quick = Some((10, 1));
        let load = after(&[[quick; 2], [quick, None], [quick, Some((1, 500))], [quick; 2]]);
        assert_eq!(milliseconds(&load), [None, Some([1, 500, 500]), Some([1; 3])]);
        assert!(load.samples.iter().map(|it| it.1.traffic.sum(&Selection::All)).eq([None, None, Some([10.0; 3])]));
        assert_eq!(*load.samples.iter().next().unwrap().1.busy_percent[&NodeId(1)], [Some(25.0), None]);
    }

    #[test]
    fn a_silent_or_restarted_broker_leaves_a_gap_and_a_fenced_or_foreign_one_is_left_out() {
        let counted = |epoch, second| {
            let (epoch, at, traffic) = (BrokerEpoch(epoch), Duration::from_secs(second), [second * 10; 3]);
            BrokerLoad::Shards(vec![Some(ShardLoad { epoch, at, traffic, ..ShardLoad::default() })])
        };
        let rounds = [
            (Some(counted(1, 50)), None, "whole cluster"),
            (Some(counted(1, 51)), Some(20.0), "whole cluster"),
            (Some(counted(2, 52)), None, "whole cluster"),
            (None, Some(10.0), "whole cluster"),
            (Some(BrokerLoad::Unreported), Some(10.0), "without broker 2 (Kafka)"),
            (Some(BrokerLoad::Silent), None, "no answer from broker 2"),
        ];
        let mut load = Load::default();
        for (second, (other, rate, scope)) in (0..).zip(rounds) {
            let mut brokers = BTreeMap::from([(NodeId(1), counted(1, second))]);
            brokers.extend(other.map(|other| (NodeId(2), other)));
            load.record(Moment::at_second(second), ClusterLoad { is_only_broker: false, brokers, times: [].into() });
            let sum = load.samples.last().and_then(|(_, sample)| sample.traffic.sum(&Selection::All));
            assert_eq!((sum, load.scope.as_str()), (rate.map(|rate| [rate; 3]), scope));
        }
    }
}
