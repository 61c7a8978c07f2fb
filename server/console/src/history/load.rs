//! Throughput, latency and load of the broker in this process, as differences between the counters of its shards.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Instant;

use corelane_core::base::{NodeId, TopicId};
use futures_util::future::BoxFuture;
use hdrhistogram::Histogram;

use super::topics::{TopicRates, add};
use super::{Moment, Ring, TopicKey};

/// Asks each shard for its load. A shard that does not answer in time gives `None`.
pub type LoadSource = Arc<dyn Fn() -> BoxFuture<'static, Vec<Option<ShardLoad>>> + Send + Sync>;

/// Records in, bytes in, and bytes out.
pub type Traffic = [u64; 3];

/// The counters of one shard. All but `topics` count from its start.
pub struct ShardLoad {
    /// The time of the shard's answer.
    pub at: Instant,
    pub node: NodeId,
    /// The node is the only broker of its cluster.
    pub is_only_broker: bool,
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
    answers: Vec<Option<ShardLoad>>,
    /// All shards answered in the last round. A late answer is lost, and with it the traffic of its topics.
    was_complete: bool,
    pub(crate) samples: Ring<Sample>,
}

/// The figures of one interval.
pub(crate) struct Sample {
    /// [`Traffic`] per second.
    pub(crate) traffic: TopicRates<3>,
    /// p50, p99 and p99.9 of the Produce requests of all shards, if there were any.
    pub(crate) produce_seconds: Option<[f64; 3]>,
    /// By shard.
    pub(crate) busy_percent: Box<[Option<f32>]>,
}

/// Two answers of one shard.
#[derive(Clone, Copy)]
struct Interval<'a> {
    before: &'a ShardLoad,
    now: &'a ShardLoad,
}

impl Load {
    pub(super) fn record(&mut self, at: Moment, shards: Vec<Option<ShardLoad>>) {
        if !self.answers.is_empty() {
            self.samples.push(at, self.sample(&shards));
        }
        self.was_complete = shards.iter().all(Option::is_some);
        self.answers.resize_with(shards.len(), || None);
        // A silent shard keeps its last answer, so the requests that it held up count when it is back.
        for (last, now) in self.answers.iter_mut().zip(shards).filter(|(_, now)| now.is_some()) {
            *last = now.map(|now| ShardLoad { topics: Vec::new(), ..now });
        }
    }

    fn sample(&self, shards: &[Option<ShardLoad>]) -> Sample {
        let pairs = self.answers.iter().zip(shards);
        let intervals = pairs.map(|(before, now)| Some(Interval { before: before.as_ref()?, now: now.as_ref()? }));
        let all: Option<Vec<_>> = intervals.clone().collect();
        Sample {
            traffic: all.as_deref().filter(|_| self.was_complete).map_or_else(TopicRates::unknown, traffic),
            produce_seconds: all.as_deref().and_then(percentiles),
            busy_percent: intervals.map(|interval| interval.map(Interval::busy_percent)).collect(),
        }
    }

    /// The newest answer of any shard.
    pub(crate) fn latest(&self) -> Option<&ShardLoad> {
        self.answers.iter().flatten().max_by_key(|answer| answer.at)
    }
}

impl Interval<'_> {
    fn rate(self, count: u64) -> f32 {
        count as f32 / self.now.at.duration_since(self.before.at).as_secs_f32()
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
    use std::time::Duration;

    use super::*;
    use crate::history::Selection;

    /// A round lasts 2 s. It gives each shard a number of requests and their milliseconds, or silence.
    fn after(rounds: &[[Option<(u64, u64)>; 2]]) -> Load {
        let (mut load, start) = (Load::default(), Instant::now());
        let mut histograms = [(); 2].map(|()| Histogram::new(3).unwrap());
        for (second, round) in (0..).step_by(2).zip(rounds) {
            let shards = round.iter().zip(&mut histograms).map(|(requests, times)| {
                let (count, ms) = (*requests)?;
                times.record_n(ms * 1_000_000, count).unwrap();
                Some(ShardLoad {
                    at: start + Duration::from_secs(second),
                    node: NodeId(1),
                    is_only_broker: true,
                    work_ns: second * 250_000_000,
                    produce_times: Some(times.clone()),
                    traffic: [times.len(); 3],
                    topics: Vec::new(),
                })
            });
            load.record(Moment::at_second(second), shards.collect());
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
        assert_eq!(*load.samples.iter().next().unwrap().1.busy_percent, [Some(25.0), None]);
    }
}
