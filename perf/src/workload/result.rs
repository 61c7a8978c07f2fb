//! The figures of a trial, and the verdict on them.

use std::time::Duration;

use super::ledger::Audit;
use super::records::KeyOrder;
use super::trial::{ClientOptions, Load};
use crate::report::{Report, Window};
use crate::slo::{Measured, Metric, Missed, Objectives};

/// Clients keep up if they lose at most this share of the measured time.
const LAG_SHARE_MAX: f64 = 0.02;
/// A short trial may lose this much, since some records are always in flight at its end.
const LAG_SECONDS_MIN: f64 = 0.25;
/// A load thread that is runnable for this share of the time has no reserve.
const SATURATED_SHARE: f64 = 0.9;
/// The generator is the limit if its own delay takes this share of a missed objective's latency.
const LATE_SHARE: f64 = 0.5;

/// The time from when a record was due to its acknowledgement, or to its arrival at a consumer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Latency {
    Publish,
    EndToEnd,
}

impl Latency {
    pub const ALL: [Self; 2] = [Self::Publish, Self::EndToEnd];

    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Publish => "publish",
            Self::EndToEnd => "end-to-end",
        }
    }
}

/// The counts of the load threads for the measured time.
#[derive(Clone, Debug)]
pub struct Totals {
    pub published: u64,
    /// By all groups together.
    pub consumed: u64,
    pub batches: u64,
    /// Records that were due, and that the producers never got to.
    pub unsent: u64,
    /// The delay of records by the generator itself, while their producer had room for them.
    pub late: Report,
    /// The share of the time in which the busiest thread ran or waited for a core.
    pub busy: Option<f64>,
}

impl Totals {
    pub(super) fn new() -> Self {
        Self { published: 0, consumed: 0, batches: 0, unsent: 0, late: Report::new(), busy: None }
    }

    pub(super) fn add(&mut self, other: &Self) {
        self.published += other.published;
        self.consumed += other.consumed;
        self.batches += other.batches;
        self.unsent += other.unsent;
        self.late.merge(&other.late);
        self.busy = self.busy.into_iter().chain(other.busy).reduce(f64::max);
    }
}

#[derive(Clone, Copy, Debug)]
pub struct Backlog {
    pub build: Duration,
    /// `None` if the consumers did not catch up while the producers ran.
    pub drain: Option<Duration>,
}

#[derive(Clone, Debug)]
pub struct Trial {
    /// Records a second that were due.
    pub rate: u64,
    pub started_unix_ms: i64,
    pub seconds: f64,
    pub threads: usize,
    pub totals: Totals,
    /// By [`Latency`], as are the entries of the timeline.
    pub latencies: [Report; 2],
    /// One entry for each second, with the records that completed in it.
    pub timeline: Vec<[Window; 2]>,
    pub backlog: Option<Backlog>,
    pub audit: Audit,
    groups: usize,
    record_bytes: usize,
    /// Records that may wait at the end for `linger.ms`, and for `fetch.min.bytes`, however fast the cluster is.
    lingering: f64,
    unfetched: f64,
}

/// Objectives, and the latency that they bound.
#[derive(Clone, Debug)]
pub struct Slo {
    pub objectives: Objectives,
    pub latency: Latency,
}

/// The reason why a search found no higher rate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Limit {
    Objectives,
    Throughput,
    Generator,
    MaxRate,
}

impl Trial {
    pub(super) fn new(load: &Load<'_>) -> Self {
        let ClientOptions { producer, consumer, .. } = load.clients;
        let workload = load.workload;
        let waiting = |ms: f64, bytes: f64| (load.rate as f64 * ms / 1e3).min(bytes / workload.record_bytes as f64);
        let open_batches =
            workload.producer_count() * if workload.keys == KeyOrder::None { 1 } else { workload.partitions };
        let fetches_max = workload.topics * workload.partitions;
        Self {
            rate: load.rate,
            started_unix_ms: 0,
            seconds: 0.0,
            threads: load.threads,
            totals: Totals::new(),
            latencies: [Report::new(), Report::new()],
            timeline: Vec::new(),
            backlog: None,
            audit: Audit::default(),
            groups: load.workload.groups,
            record_bytes: load.workload.record_bytes,
            lingering: 1.0 + waiting(producer.linger_ms as f64, producer.batch_bytes_max as f64 * open_batches as f64),
            unfetched: waiting(consumer.wait_ms_max.into(), f64::from(consumer.bytes_min) * fetches_max as f64),
        }
    }

    pub(super) fn push_second(&mut self, latencies: &[Report; 2]) {
        self.latencies.iter_mut().zip(latencies).for_each(|(sum, second)| sum.merge(second));
        let end_seconds = (self.timeline.len() + 1) as f64;
        self.timeline.push(latencies.each_ref().map(|second| Window::of(second, end_seconds)));
    }

    /// Drops the seconds after the last record. A last second with a few stragglers joins the one before it, since it
    /// would look like a collapse of the throughput.
    pub(super) fn trim(&mut self) {
        while self.timeline.pop_if(|second| second.iter().all(|window| window.records == 0)).is_some() {}
        if self.timeline.len() == self.seconds as usize + 1
            && let [.., last, rest] = &mut self.timeline[..]
            && last.iter().zip(&*rest).all(|(last, rest)| rest.records <= last.records / 10)
        {
            for (last, rest) in last.iter_mut().zip(rest) {
                last.records += rest.records;
                last.max_us = last.max_us.max(rest.max_us);
            }
            self.timeline.pop();
        }
    }

    /// Adds a later round at the same rate.
    pub fn append(&mut self, later: &Self) {
        self.seconds += later.seconds;
        self.lingering += later.lingering;
        self.unfetched += later.unfetched;
        self.totals.add(&later.totals);
        self.audit.add(&later.audit);
        self.latencies.iter_mut().zip(&later.latencies).for_each(|(sum, round)| sum.merge(round));
        let before = self.timeline.len() as f64;
        let shift = |window: Window| Window { end_seconds: before + window.end_seconds, ..window };
        self.timeline.extend(later.timeline.iter().map(|second| second.map(shift)));
    }

    /// `None` if no record was timed.
    #[must_use]
    pub fn latency(&self, latency: Latency) -> Option<&Report> {
        Some(&self.latencies[latency as usize]).filter(|report| !report.is_empty())
    }

    #[must_use]
    pub fn published_rate(&self) -> f64 {
        self.totals.published as f64 / self.seconds
    }

    #[must_use]
    pub fn published_bytes_rate(&self) -> f64 {
        self.published_rate() * self.record_bytes as f64
    }

    #[must_use]
    pub fn consumed_rate(&self) -> f64 {
        self.totals.consumed as f64 / self.seconds
    }

    /// The rate at which records went all the way.
    #[must_use]
    pub fn completed_rate(&self) -> f64 {
        match self.groups {
            0 => self.published_rate(),
            groups => self.published_rate().min(self.consumed_rate() / groups as f64),
        }
    }

    #[must_use]
    pub fn batch_records(&self) -> f64 {
        self.totals.published as f64 / self.totals.batches.max(1) as f64
    }

    /// Says who fell behind, if anybody did.
    #[must_use]
    pub fn fell_behind(&self) -> Option<&'static str> {
        let lag_share = LAG_SHARE_MAX.max(LAG_SECONDS_MIN / self.seconds);
        let needed = (1.0 - lag_share) * self.rate as f64 - self.lingering / self.seconds;
        match self.backlog {
            _ if self.totals.unsent > 0 || self.published_rate() < needed => Some("the producers fell behind"),
            _ if self.audit.expired > 0 => Some("records expired before they were read"),
            Some(backlog) => backlog.drain.is_none().then_some("the backlog did not drain"),
            None => {
                (self.completed_rate() < needed - self.unfetched / self.seconds).then_some("the consumers fell behind")
            }
        }
    }

    #[must_use]
    pub fn missed(&self, slo: &Slo) -> Vec<Missed> {
        slo.objectives.missed(&(self, slo.latency))
    }

    /// The reason why this rate is too high, if it is. A lower bound, such as one on the throughput, is never a reason.
    #[must_use]
    pub fn limit(&self, slo: &Slo) -> Option<Limit> {
        let mut missed = self.missed(slo);
        missed.retain(|missed| missed.objective.is_upper);
        let is_own_delay = |Missed { objective, measured }: &Missed| {
            !matches!(objective.metric, Metric::Bytes | Metric::Records)
                && objective
                    .metric
                    .of(&self.totals.late)
                    .zip(*measured)
                    .is_some_and(|(own, all)| own >= LATE_SHARE * all)
        };
        let is_behind = self.fell_behind().is_some();
        if !is_behind && missed.is_empty() {
            None
        } else if self.is_generator_saturated() || missed.iter().any(is_own_delay) {
            Some(Limit::Generator)
        } else {
            Some(if is_behind { Limit::Throughput } else { Limit::Objectives })
        }
    }

    #[must_use]
    pub fn is_generator_saturated(&self) -> bool {
        self.totals.busy.is_some_and(|share| share >= SATURATED_SHARE)
    }

    /// The verdict in words.
    #[must_use]
    pub fn verdict(&self, slo: &Slo) -> String {
        let mut parts = vec![self.fell_behind().unwrap_or("kept up").to_owned()];
        let missed = self.missed(slo);
        parts.extend(missed.iter().map(|missed| format!("missed {}", missed.objective.text)));
        if missed.is_empty() && !slo.objectives.0.is_empty() {
            parts.push(format!("met {}", slo.objectives));
        }
        if self.limit(slo) == Some(Limit::Generator) {
            parts.push("the load generator was the limit".to_owned());
        } else if self.is_generator_saturated() {
            parts.push("the load generator had no reserve, which adds latency".to_owned());
        }
        parts.join("; ")
    }
}

impl Measured for (&Trial, Latency) {
    fn latency_us(&self, quantile: f64) -> Option<f64> {
        Measured::latency_us(self.0.latency(self.1)?, quantile)
    }

    fn mean_us(&self) -> Option<f64> {
        self.0.latency(self.1)?.mean_us()
    }

    fn bytes_rate(&self) -> f64 {
        self.0.published_bytes_rate()
    }

    fn records_rate(&self) -> f64 {
        self.0.published_rate()
    }
}
