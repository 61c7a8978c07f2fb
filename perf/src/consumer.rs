//! The consumer load: members of a group that read at full speed or at a fixed rate.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use corelane_blocking_client::driver::{Cluster, Traffic};
use corelane_blocking_client::reader::{GroupReader, ReadError};
use corelane_client::{
    ConsumerOptions, FetchMetrics, FetchedBatch, MemberError, MemberOptions, RequestError, StartOffset,
};

use crate::payload::Text;
use crate::report::{Report, Window, pace};
use crate::slo::Measured;
use crate::workers::{self, Placement, PlacementError, Sampler, Slot};

/// How often a consumer checks whether the others have read the remaining records.
const CHECK_INTERVAL_MS: u64 = 100;
/// The shortest pause for rate limiting. Each pause costs a system call.
const REST_MIN: Duration = Duration::from_millis(5);
/// The largest value that can be verified.
const CHECKED_BYTES_MAX: usize = 16 * 1024 * 1024;
/// The time allowed for the last commit and LeaveGroup.
const LEAVE_MS: u64 = 10_000;

/// The settings of a consumer load.
#[derive(Clone, Debug)]
pub struct ConsumerLoad {
    pub cluster: Cluster,
    /// The group settings of each consumer, including its topics.
    pub member: MemberOptions,
    /// The number of consumers. Each has its own thread and connections.
    pub consumers: usize,
    pub placement: Placement,
    pub options: ConsumerOptions,
    /// The start offset for partitions without a committed offset.
    pub start: StartOffset,
    pub records: u64,
    /// The load ends this long after its first record, even if records remain.
    pub duration: Option<Duration>,
    /// The limit on records per second, for all consumers together.
    pub rate: Option<f64>,
    /// Milliseconds without a record after which a consumer gives up.
    pub patience_ms: u64,
    /// Time between two interim reports.
    pub interval: Duration,
    /// If set, each value must be one that a producer load generates from this seed.
    pub check: Option<u64>,
    /// A cluster that cannot be reached is no error. It only counts against `patience_ms`.
    pub outlasts_outages: bool,
}

impl ConsumerLoad {
    fn outlasts(&self, error: &RequestError) -> bool {
        self.outlasts_outages && error.is_retriable()
    }
}

/// Why a load did not begin, or ended early.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ConsumerLoadError {
    /// The membership or a partition has failed.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// The cluster cannot be reached.
    #[error(transparent)]
    Cluster(RequestError),
    /// A value failed verification. Holds its topic, partition and offset.
    #[error("topic {0}, partition {1}, offset {2}: the value is none that a producer with this seed makes")]
    Changed(String, i32, i64),
    #[error(transparent)]
    Placement(#[from] PlacementError),
}

/// The records consumed in an interval.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Consumed {
    pub records: u64,
    /// Bytes of their keys and values.
    pub bytes: u64,
    pub seconds: f64,
    /// The part of `seconds` without an assignment.
    pub rebalance_seconds: f64,
}

impl Consumed {
    /// Megabytes (of 1,048,576 bytes, as kafka-consumer-perf-test counts).
    #[must_use]
    pub fn megabytes(&self) -> f64 {
        self.bytes as f64 / 1_048_576.0
    }

    /// Converts to a report without latencies.
    #[must_use]
    pub fn report(&self) -> Report {
        let mut report = Report::new();
        (report.records, report.bytes, report.seconds) = (self.records, self.bytes, self.fetch_seconds());
        report
    }

    /// The seconds with an assignment.
    #[must_use]
    pub fn fetch_seconds(&self) -> f64 {
        self.seconds - self.rebalance_seconds
    }

    /// The part of this total that came after the total `before`.
    #[must_use]
    pub fn since(&self, before: &Self) -> Self {
        Self {
            records: self.records - before.records,
            bytes: self.bytes - before.bytes,
            seconds: self.seconds - before.seconds,
            rebalance_seconds: self.rebalance_seconds - before.rebalance_seconds,
        }
    }
}

impl Measured for Consumed {
    fn latency_us(&self, _quantile: f64) -> Option<f64> {
        None
    }

    fn mean_us(&self) -> Option<f64> {
        None
    }

    fn bytes_rate(&self) -> f64 {
        self.bytes as f64 / self.fetch_seconds().max(f64::MIN_POSITIVE)
    }

    fn records_rate(&self) -> f64 {
        self.records as f64 / self.fetch_seconds().max(f64::MIN_POSITIVE)
    }
}

/// The state that the consumers of a load share.
struct Shared<'a> {
    load: &'a ConsumerLoad,
    text: Option<Text>,
    /// The records that remain to be read. The load ends at zero.
    left: AtomicU64,
    /// The arrival of the first record. The rate limit counts from then.
    first_at: OnceLock<Instant>,
    /// The longest time that any consumer has been without an assignment.
    rebalance_ns: AtomicU64,
}

impl Shared<'_> {
    fn is_over(&self) -> bool {
        self.left.load(Ordering::Relaxed) == 0
    }

    fn is_time_up(&self) -> bool {
        self.load.duration.zip(self.first_at.get()).is_some_and(|(time, first_at)| first_at.elapsed() >= time)
    }

    /// The pause that is needed to stay within the rate.
    fn rest(&self) -> Option<Duration> {
        let due = pace(self.load.records - self.left.load(Ordering::Relaxed), self.load.rate?);
        due.checked_sub(self.first_at.get()?.elapsed()).filter(|rest| *rest >= REST_MIN)
    }

    fn consumed(&self, report: &Report) -> Consumed {
        let rebalance_seconds = self.rebalance_ns.load(Ordering::Relaxed) as f64 / 1e9;
        Consumed { records: report.records, bytes: report.bytes, seconds: report.seconds, rebalance_seconds }
    }
}

/// The result of a consumer load.
#[derive(Clone, Debug)]
pub struct Read {
    /// Its time ends with the last record, and does not include leaving the group.
    pub total: Consumed,
    pub windows: Vec<Window>,
    pub traffic: Traffic,
    pub metrics: FetchMetrics,
}

/// Reads until all records are consumed, or none has arrived for `patience_ms`. Calls `interim` periodically with the
/// total and the change since the last call. Commits the consumed offsets before it returns.
///
/// # Errors
/// The membership or a partition has failed, the cluster is unreachable, or a value fails verification.
pub fn run(load: &ConsumerLoad, mut interim: impl FnMut(&Consumed, &Consumed)) -> Result<Read, ConsumerLoadError> {
    let shared = Shared {
        load,
        text: load.check.map(|seed| Text::new(seed, CHECKED_BYTES_MAX)),
        left: AtomicU64::new(load.records),
        first_at: OnceLock::new(),
        rebalance_ns: AtomicU64::new(0),
    };
    let begun = Instant::now();
    let (mut so_far, mut reported) = (Report::new(), Consumed::default());
    let sampler = Sampler::new(load.interval, |report: &Report| {
        so_far.append(report);
        let total = shared.consumed(&so_far);
        interim(&total, &total.since(&reported));
        reported = total;
    });
    let (course, ends) = workers::run(&load.placement, load.consumers, sampler, |slot| consume(&shared, slot))?;
    let mut traffic = Traffic::default();
    let mut metrics = FetchMetrics::default();
    for (_, its_traffic, its_metrics) in &ends {
        traffic.add(its_traffic);
        metrics.add(its_metrics);
    }
    let last_at = ends.iter().map(|(read_until, ..)| *read_until).max().unwrap_or(begun);
    let total = Consumed { seconds: (last_at - begun).as_secs_f64(), ..shared.consumed(&course.total) };
    Ok(Read { total, windows: course.windows, traffic, metrics })
}

/// Runs one member. Returns the time at which it stopped reading, its socket traffic and its metrics.
fn consume(shared: &Shared<'_>, slot: &Slot<'_>) -> Result<(Instant, Traffic, FetchMetrics), ConsumerLoadError> {
    let load = shared.load;
    let mut driver = load.cluster.driver();
    let begun = driver.now();
    let mut reader = GroupReader::new(load.member.clone(), load.options, load.start, begun);
    let mut metrics = FetchMetrics::default();
    let mut last_record = begun;
    while !slot.is_over() && !shared.is_time_up() {
        reader.step(&mut driver);
        while shared.rest().is_none() {
            let batch = match reader.poll_batch() {
                Ok(Some(batch)) => batch,
                Ok(None) => break,
                // A member ends when it cannot find its coordinator, so a new one takes its place.
                Err(ReadError::Member(MemberError::Request(error))) if load.outlasts(&error) => {
                    metrics.add(&reader.metrics());
                    reader = GroupReader::new(load.member.clone(), load.options, load.start, driver.now());
                    thread::sleep(Duration::from_millis(CHECK_INTERVAL_MS));
                    break;
                }
                Err(error) => return Err(error.into()),
            };
            last_record = driver.now();
            take(shared, slot, &mut reader, &batch)?;
        }
        shared.rebalance_ns.fetch_max(reader.rebalancing_ns(), Ordering::Relaxed);
        if let Some(error) = driver.client.metadata_failure().filter(|error| !load.outlasts(error)) {
            return Err(ConsumerLoadError::Cluster(error.clone()));
        }
        if let Some(rest) = shared.rest() {
            // A longer sleep would miss heartbeats.
            thread::sleep(rest.min(Duration::from_millis(CHECK_INTERVAL_MS)));
            last_record = driver.now();
            continue;
        }
        let (now, gives_up) = (driver.now(), last_record.plus_ms(load.patience_ms));
        if shared.is_over() || now >= gives_up {
            break;
        }
        reader.wait(&mut driver, Some(gives_up.min(now.plus_ms(CHECK_INTERVAL_MS))));
    }
    // A topic may end before the time is up. The wait after that must not lower the rate.
    let idle_ns = if load.duration.is_some() { driver.now().since_ns(last_record) } else { 0 };
    let read_until = Instant::now() - Duration::from_nanos(idle_ns);
    let deadline = driver.now().plus_ms(LEAVE_MS);
    match reader.leave(&mut driver, deadline) {
        Err(ReadError::Member(MemberError::Request(error))) if load.outlasts(&error) => {}
        Err(ReadError::LeaveTimedOut) if load.outlasts_outages => {}
        other => other?,
    }
    metrics.add(&reader.metrics());
    Ok((read_until, driver.traffic(), metrics))
}

/// Counts the records of a batch, up to the number that remain to be read.
fn take(
    shared: &Shared<'_>,
    slot: &Slot<'_>,
    reader: &mut GroupReader,
    batch: &FetchedBatch,
) -> Result<(), ConsumerLoadError> {
    shared.first_at.get_or_init(Instant::now);
    let (mut records, mut bytes) = (0, 0);
    let mut next = None;
    // Reserves the records first, so that two consumers never both count the last ones.
    let count = batch.records().count() as u64;
    let taken = shared.left.try_update(Ordering::Relaxed, Ordering::Relaxed, |left| Some(left.saturating_sub(count)));
    let wanted = taken.unwrap_or_else(|left| left).min(count);
    for (offset, _, record) in batch.records().take(usize::try_from(wanted).unwrap_or(usize::MAX)) {
        let value = record.value.unwrap_or_default();
        if shared.text.as_ref().is_some_and(|text| !text.contains(value)) {
            return Err(ConsumerLoadError::Changed(batch.topic.to_string(), batch.partition.0, offset.0));
        }
        records += 1;
        bytes += (record.key.map_or(0, <[u8]>::len) + value.len()) as u64;
        next = Some(offset.plus(1));
    }
    slot.count(records, bytes);
    if let Some(next) = next {
        reader.consumed(batch, next);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_read_since_the_last_time_is_told_apart() {
        let before = Consumed { records: 10, bytes: 1_048_576, seconds: 3.0, rebalance_seconds: 2.0 };
        let after = Consumed { records: 30, bytes: 3 * 1_048_576, seconds: 4.0, rebalance_seconds: 2.0 };
        let since = after.since(&before);
        assert_eq!((since.records, since.megabytes(), since.fetch_seconds()), (20, 2.0, 1.0));
    }
}
