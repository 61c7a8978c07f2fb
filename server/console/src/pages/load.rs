//! Load and latency of each shard, as the difference between two samples. Shards are asked only while somebody looks.

use std::cmp::Reverse;
use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use askama::Template;
use axum::response::Response;
use corelane_client::{Destination, admin};
use corelane_core::compact::{CompactCollect, CompactSort};
use corelane_tokio_client::Client;
use hdrhistogram::Histogram;
use tokio::time::sleep;

use super::time_use::TimeUse;
use crate::context::Context;
use crate::failure::{Failure, Result, check, needs};
use crate::format::{self, Count, Size, UNKNOWN};
use crate::history::Ranking;
use crate::kafka::{Topic, ask};
use crate::limits::history::{BUSIEST_PARTITIONS_MAX, BUSIEST_TOPICS_MAX};
use crate::text::Text;
use crate::{ShardTotals, Shards, layout};

/// The least time between two samples, and the age at which one is dropped. Together they bound the number of samples.
const INTERVAL: Duration = Duration::from_secs(1);
const WINDOW: Duration = Duration::from_secs(15);

/// Recent samples, oldest first.
#[derive(Default)]
pub(crate) struct Samples(VecDeque<(Instant, Vec<ShardTotals>)>);

impl Samples {
    /// Leaves at least two samples, the last of them fresh.
    async fn refresh(&mut self, shards: &Shards) -> Result<()> {
        self.0.retain(|(at, _)| at.elapsed() < WINDOW);
        loop {
            let wait = self.0.back().map_or(Duration::ZERO, |(at, _)| INTERVAL.saturating_sub(at.elapsed()));
            if self.0.len() >= 2 && !wait.is_zero() {
                return Ok(());
            }
            // A page that has just been opened waits for its second sample.
            sleep(wait / 4).await;
            let totals = shards().await.map_err(Failure::unavailable)?;
            self.0.push_back((Instant::now(), totals));
        }
    }
}

#[derive(Template)]
#[template(path = "load.html")]
struct Load {
    seconds: u64,
    shards: Vec<Shard>,
    busiest: Vec<Partition>,
    topics: Vec<BusyTopic>,
    time_use: TimeUse,
}

struct BusyTopic {
    name: Text,
    records: String,
    bytes_in: Size,
    bytes_out: Size,
}

struct Partition {
    topic: Text,
    index: i32,
    shard: usize,
    records: Count,
    per_second: String,
}

struct Shard {
    busy_percent: u64,
    requests: Count,
    bytes_in: Size,
    bytes_out: Size,
    connections: usize,
    stalls: u64,
    partitions: Count,
    produce_p99: String,
    /// By API and by stage, each with its heading.
    latencies: [(&'static str, Vec<Latency>); 2],
}

struct Latency {
    name: &'static str,
    count: Count,
    p50: String,
    p99: String,
    max: String,
}

/// The shards do not know the user, so a broker decides. DescribeLogDirs needs Describe on the cluster.
pub(super) async fn check_describes_cluster(client: &Client) -> Result<()> {
    let probe = admin::describe_log_dirs(Destination::Any, Some(Vec::new()));
    check(ask(client, probe).await?.error_code, None).map_err(needs("Describe on the cluster"))
}

pub(super) async fn fragment(context: Context) -> Result<Response> {
    let absent = || Failure::not_found("This console does not run inside a Corelane broker.");
    let shards = context.console.options.shards.as_ref().ok_or_else(absent)?;
    check_describes_cluster(&context.client).await?;

    let mut samples = context.console.samples.lock().await;
    samples.refresh(shards).await?;
    let ((start, before), (end, now)) = samples.0.front().zip(samples.0.back()).ok_or_else(absent)?;
    let seconds = end.duration_since(*start).as_secs_f64();
    let shards = before.iter().zip(now).map(|(before, now)| difference(before, now, seconds)).collect();
    let grown = grown(&samples, now);
    drop(samples);
    // Asking for hidden topics by name would log a denial for each of them, at each refresh.
    let visible = Topic::all(&context.client).await?;
    let busiest = busiest(&visible, grown, seconds);
    let topics = busiest_topics(&visible, &Ranking::of(&context.console.history, visible.iter().map(Topic::key)));
    let time_use = TimeUse::of(&context.console.history.load());
    layout::html(&Load { seconds: seconds.round().max(1.0) as u64, shards, busiest, topics, time_use })
}

/// The new records of a partition, its topic and index, and its shard.
type Growth = (Reverse<i64>, (Arc<str>, i32), usize);

fn grown(samples: &Samples, now: &[ShardTotals]) -> Vec<Growth> {
    // A new partition counts from the first sample that has it.
    let mut firsts: Vec<_> = samples.0.iter().map(|(_, shards)| shards).collect();
    firsts.dedup_by_key(|shards| shards.iter().map(|shard| shard.partitions.len()).sum::<usize>());
    let partitions = firsts.into_iter().rev().flatten().flat_map(|shard| &shard.partitions);
    let ends: HashMap<_, _> = partitions.map(|(key, end)| (key, end)).collect();
    let mut grown = Vec::new();
    for (shard, totals) in now.iter().enumerate() {
        let growth = totals.partitions.iter().filter_map(|(key, end)| Some((end - *ends.get(key)?, key)));
        let growth = growth.filter(|(records, _)| *records > 0);
        grown.extend(growth.map(|(records, key)| (Reverse(records), key.clone(), shard)));
    }
    grown
}

/// The busiest partitions of these topics.
fn busiest(topics: &[Topic], mut grown: Vec<Growth>, seconds: f64) -> Vec<Partition> {
    let visible = topics.iter().map(|topic| topic.name.raw()).collect_set();
    grown.retain(|(_, (topic, _), _)| visible.contains(&**topic));
    grown.compact_sort();
    let rows = grown.into_iter().take(BUSIEST_PARTITIONS_MAX).map(|(Reverse(records), (topic, index), shard)| {
        let per_second = format::rate(Some(records as f64 / seconds));
        Partition { topic: Text::new(&topic), index, shard, records: Count(Some(records)), per_second }
    });
    rows.collect()
}

fn busiest_topics(topics: &[Topic], ranking: &Ranking) -> Vec<BusyTopic> {
    let mut busy: Vec<_> = topics.iter().filter(|topic| ranking.order(topic.key()) > [0; 3]).collect();
    busy.compact_sort_by_key(|topic| Reverse(ranking.order(topic.key())));
    let rows = busy.into_iter().take(BUSIEST_TOPICS_MAX).map(|topic| {
        let [records, bytes_in, bytes_out] = ranking.rates(topic.key());
        let [bytes_in, bytes_out] = [bytes_in, bytes_out].map(|rate| Size(rate.map(|rate| rate as i64)));
        BusyTopic { name: topic.name.clone(), records: format::rate(records), bytes_in, bytes_out }
    });
    rows.collect()
}

fn difference(before: &ShardTotals, now: &ShardTotals, seconds: f64) -> Shard {
    let rate = |counter: fn(&ShardTotals) -> u64| counter(now).saturating_sub(counter(before)) as f64 / seconds;
    let apis = latencies(&before.apis, &now.apis);
    Shard {
        busy_percent: (rate(|totals| totals.work_ns) / 1e7).round().min(100.0) as u64,
        requests: Count(Some(rate(|totals| totals.requests).round() as i64)),
        bytes_in: Size(Some(rate(|totals| totals.bytes_in) as i64)),
        bytes_out: Size(Some(rate(|totals| totals.bytes_out) as i64)),
        connections: now.connections,
        stalls: now.stalls.saturating_sub(before.stalls),
        partitions: Count(now.partitions.len().try_into().ok()),
        produce_p99: apis.iter().find(|api| api.name == "Produce").map_or(UNKNOWN, |api| &api.p99).to_owned(),
        latencies: [("Request", apis), ("Stage", latencies(&before.stages, &now.stages))],
    }
}

type Times = (&'static str, Histogram<u64>);

fn latencies(before: &[Times], now: &[Times]) -> Vec<Latency> {
    let recent = |(name, mut times): Times| {
        if let Some((_, earlier)) = before.iter().find(|(other, _)| *other == name) {
            times.subtract(earlier).ok()?;
        }
        let [p50, p99, max] = [0.5, 0.99, 1.0].map(|quantile| format::duration(times.value_at_quantile(quantile)));
        (!times.is_empty()).then_some(Latency { name, count: Count(times.len().try_into().ok()), p50, p99, max })
    };
    now.iter().cloned().filter_map(recent).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_time_between_two_samples_counts() {
        let mut times = Histogram::new(3).unwrap();
        let mut totals = |work_ns, bytes_in, took_ns| {
            times.record(took_ns).unwrap();
            let (partitions, stages, apis) = (Vec::new(), Vec::new(), vec![("Produce", times.clone())]);
            ShardTotals {
                work_ns,
                bytes_in,
                stalls: 3,
                connections: 0,
                requests: 0,
                bytes_out: 0,
                partitions,
                stages,
                apis,
            }
        };
        let shard = difference(&totals(7_000_000_000, 100, 9_000_000), &totals(7_500_000_000, 700, 40_000), 2.0);
        assert_eq!((shard.busy_percent, shard.bytes_in, shard.stalls), (25, Size(Some(300)), 0));
        assert_eq!(shard.produce_p99, "40 µs");
    }
}
