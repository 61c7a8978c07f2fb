//! Values over the last minute or two, for metrics of which Kafka's exporters give no total.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use corelane_server::metrics::Histogram;
use corelane_server::metrics::report::ShardReport;

/// The shortest window, once the broker has run for that long.
const SPAN: Duration = Duration::from_secs(60);

/// Times in nanoseconds by the name of what took them.
pub(super) type Times = BTreeMap<&'static str, Histogram<u64>>;

/// The cumulative counters at one moment.
#[derive(Debug)]
pub(super) struct Totals {
    at: Instant,
    /// CPU time of all shards that went into work.
    worked_ns: u64,
    shards: usize,
    times: Times,
}

impl Totals {
    /// Adds up the times of all `threads`, and the work of those that are `serving` requests.
    pub(super) fn new<'a>(
        at: Instant,
        threads: impl Iterator<Item = &'a ShardReport> + Clone,
        serving: &[ShardReport],
    ) -> Self {
        let mut times = Times::new();
        let requests = threads.clone().flat_map(|thread| &thread.request_times).map(|it| (it.key.name(), &it.times));
        for (name, more) in threads.flat_map(|thread| &thread.stages).map(|(name, it)| (*name, it)).chain(requests) {
            match times.get_mut(name) {
                // All have the same bounds, so that this does not fail.
                Some(known) => drop(known.add(more)),
                None => drop(times.insert(name, more.clone())),
            }
        }
        let worked_ns = |shard: &ShardReport| shard.activity.cpu_ns.saturating_sub(shard.activity.spun_ns);
        Self { at, worked_ns: serving.iter().map(worked_ns).sum(), shards: serving.len(), times }
    }

    /// How long each stage, and requests of each API, took since the start.
    pub(super) fn times(&self) -> &Times {
        &self.times
    }
}

/// The values of the recent window.
#[derive(Debug)]
pub(super) struct Recent {
    /// Share of the time in which the shards had nothing to do, 0 to 1.
    pub(super) idle_share: f64,
    /// Like [`Totals::times`], without empty histograms.
    pub(super) times: Times,
}

/// Remembers the totals of a minute ago, and those that will take their place.
#[derive(Debug)]
pub(super) struct Window {
    before: Totals,
    next: Option<Totals>,
}

impl Window {
    pub(super) fn new(start: Instant) -> Self {
        Self { before: Totals::new(start, [].iter(), &[]), next: None }
    }

    /// The change since a minute ago, or since the last scrape before that.
    pub(super) fn recent(&self, now: &Totals) -> Recent {
        let passed_ns = now.at.duration_since(self.before.at).as_nanos() as f64 * now.shards as f64;
        let worked_ns = now.worked_ns.saturating_sub(self.before.worked_ns) as f64;
        let mut times = now.times.clone();
        for (name, times) in &mut times {
            if let Some(before) = self.before.times.get(name) {
                // The earlier counts are a subset of the current ones, so this cannot fail.
                let _ = times.subtract(before);
            }
        }
        times.retain(|_, times| !times.is_empty());
        Recent { idle_share: (1.0 - worked_ns / passed_ns.max(1.0)).clamp(0.0, 1.0), times }
    }

    /// Keeps the newest totals if they are needed later.
    pub(super) fn keep(&mut self, now: Totals) {
        match self.next.take() {
            Some(next) if now.at.duration_since(next.at) < SPAN => self.next = Some(next),
            Some(next) => (self.before, self.next) = (next, Some(now)),
            None => self.next = Some(now),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_older_than_two_minutes_is_left_out() {
        let start = Instant::now();
        let mut times = Histogram::new_with_bounds(128, 1_000_000_000, 2).unwrap();
        let mut totals = |seconds: u64, worked_seconds: u64, took_ns: Option<u64>| {
            took_ns.into_iter().for_each(|ns| times.record(ns).unwrap());
            let (at, times) = (start + Duration::from_secs(seconds), Times::from([("Fetch", times.clone())]));
            Totals { at, worked_ns: worked_seconds * 1_000_000_000, shards: 2, times }
        };
        let mut window = Window::new(start);
        let mut scrape = |now: Totals| {
            let Recent { idle_share, times } = window.recent(&now);
            window.keep(now);
            (idle_share, times.get("Fetch").map(|times| times.len()))
        };
        // Two shards, one of which works all the time.
        assert_eq!(scrape(totals(10, 10, Some(1_000))), (0.5, Some(1)));
        assert_eq!(scrape(totals(40, 40, Some(1_000))), (0.5, Some(2)));
        // Then nobody does.
        assert_eq!(scrape(totals(80, 40, None)), (0.75, Some(2)));
        assert_eq!(scrape(totals(100, 40, None)), (1.0 - 30.0 / 180.0, Some(1)), "since second 10");
        assert_eq!(scrape(totals(150, 40, None)), (1.0 - 30.0 / 280.0, Some(1)));
        assert_eq!(scrape(totals(200, 40, None)), (1.0, None), "since second 80");
    }
}
