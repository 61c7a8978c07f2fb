//! The producer load: sends at full speed or at a fixed rate, and measures the latency of each record.
//!
//! With a rate, the load is open-loop. A record is due on schedule whether or not earlier ones were acknowledged, and
//! its latency counts from then. A stall of the broker therefore counts against every record that it delays. Without a
//! rate, a record is due when the producer can accept it.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use corelane_blocking_client::driver::{Cluster, Driver, Traffic};
use corelane_client::{
    Acks, AppendError, Delivery, DeliveryError, ErrorCode, Producer, ProducerMetrics, ProducerOptions, RecordToSend,
    RequestError, TransactionOptions,
};
use corelane_core::base::Monotonic;
use corelane_core::record::Header;

use crate::payload::{RecordMaker, RecordSpec, Text};
use crate::report::{Report, pace, wall_clock};
use crate::workers::{self, Course, Placement, PlacementError, Sampler, Slot};

/// The time to wait for a missing topic, which the broker may create automatically.
const TOPIC_APPEARS_MS: u64 = 5_000;
/// The most records that a thread generates before it serves its sockets.
const BURST_RECORDS_MAX: u64 = 1_000;
/// The most value bytes that a producer generates in one burst. A broker has processed more than that in the meantime.
const BURST_BYTES_MAX: usize = 64 * 1024;
/// How often a thread checks whether another one has failed.
const CHECK_INTERVAL_MS: u64 = 100;

/// The settings of a producer load.
#[derive(Clone, Debug)]
pub struct ProducerLoad {
    pub cluster: Cluster,
    /// Records go to the topics round-robin.
    pub topics: Vec<String>,
    /// The number of producers that share the records. Each has its own connections.
    pub producers: u64,
    /// The number of threads, at most one for each producer. Producers are spread over them round-robin.
    pub threads: usize,
    pub placement: Placement,
    /// Records in all.
    pub records: u64,
    /// The load ends this long after its first record, even if records remain.
    pub duration: Option<Duration>,
    /// The number of those records that are excluded from the steady state.
    pub warmup_records: u64,
    /// Time between two interim reports.
    pub interval: Duration,
    pub spec: RecordSpec,
    /// Records per second for all producers together. `None` is as fast as possible.
    pub rate: Option<f64>,
    /// The limit on unacknowledged records of each producer.
    pub unacknowledged_max: Option<usize>,
    pub options: ProducerOptions,
    /// If set, all records are sent in consecutive transactions.
    pub transactions: Option<TransactionLoad>,
    /// A record that fails is counted in [`Produced::failed`], and does not end the load.
    pub skips_failed: bool,
}

/// Transactions of a load.
#[derive(Clone, Debug)]
pub struct TransactionLoad {
    /// The transactional id. With several producers, each appends its index.
    pub transactional_id: String,
    /// Time from the first record of a transaction to its commit.
    pub duration: Duration,
    /// Milliseconds after which the broker aborts one that is open.
    pub timeout_ms: i32,
}

/// Why a producer load failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum LoadError {
    /// The cluster cannot be reached, or does not answer.
    #[error(transparent)]
    Cluster(RequestError),
    /// The topic is not there and does not appear.
    #[error("topic {0}: {1}")]
    Topic(String, ErrorCode),
    /// A record was refused before it was sent.
    #[error(transparent)]
    Record(AppendError),
    /// Records were not acknowledged. A result without them would be misleading.
    #[error("records were not acknowledged: {0}")]
    Delivery(#[source] DeliveryError),
    /// A transaction could not be begun or committed.
    #[error("a transaction failed: {0}")]
    Transaction(#[source] RequestError),
    #[error(transparent)]
    Placement(#[from] PlacementError),
}

impl LoadError {
    /// Whether the cluster or the topic may still appear.
    #[must_use]
    pub fn is_retriable(&self) -> bool {
        match self {
            Self::Cluster(error) => error.is_retriable(),
            Self::Topic(_, code) => code.is_retriable(),
            _ => false,
        }
    }
}

/// The result of a producer load.
#[derive(Clone, Debug)]
pub struct Produced {
    /// All records, including the warm-up.
    pub course: Course,
    /// The records after the warm-up. Its time starts when the first of them was due.
    pub steady: Report,
    pub traffic: Traffic,
    pub metrics: ProducerMetrics,
    pub failed: Failed,
}

impl Produced {
    fn of(course: Course, failed: Failed) -> Self {
        Self { course, steady: Report::new(), traffic: Traffic::default(), metrics: ProducerMetrics::default(), failed }
    }

    /// The result of a load that could send none of its records.
    #[must_use]
    pub fn nothing(load: &ProducerLoad, error: LoadError) -> Self {
        let course = Course { total: Report::new(), windows: Vec::new() };
        Self::of(course, Failed { records: load.records, error: Some(error) })
    }
}

/// The records that were refused or not acknowledged. No report includes them.
#[derive(Clone, Debug, Default)]
pub struct Failed {
    pub records: u64,
    /// The error of one of them.
    pub error: Option<LoadError>,
}

impl Failed {
    /// Counts records, or returns their error if it ends the load.
    fn count(&mut self, load: &ProducerLoad, records: usize, error: LoadError) -> Result<(), LoadError> {
        if !load.skips_failed {
            return Err(error);
        }
        self.records += records as u64;
        self.error.get_or_insert(error);
        Ok(())
    }
}

/// The result of one producer.
struct ShareResult {
    steady: Report,
    traffic: Traffic,
    metrics: ProducerMetrics,
    failed: Failed,
}

/// Sends the whole load. Calls `interim` periodically with the records acknowledged since the last call.
///
/// # Errors
/// A record was not acknowledged, or the load could not start.
pub fn run(load: &ProducerLoad, interim: impl FnMut(&Report)) -> Result<Produced, LoadError> {
    let text = Arc::new(Text::of(&load.spec));
    let sampler = Sampler::new(load.interval, interim);
    let threads = load.threads.min(usize::try_from(load.producers).unwrap_or(usize::MAX));
    let (course, shares) = workers::run(&load.placement, threads, sampler, |slot| produce(load, &text, slot, threads))?;
    let mut all = Produced::of(course, Failed::default());
    for share in shares.into_iter().flatten() {
        all.steady.merge(&share.steady);
        all.traffic.add(&share.traffic);
        all.metrics.add(&share.metrics);
        all.failed.records += share.failed.records;
        all.failed.error = all.failed.error.take().or(share.failed.error);
    }
    Ok(all)
}

/// The number, due time and size of each unacknowledged record, indexed by record id. Ids are consecutive, and most
/// records are acknowledged in order.
#[derive(Default)]
struct Underway {
    first_id: u64,
    records: VecDeque<Option<(u64, Monotonic, usize)>>,
    /// The number of entries that are still unacknowledged.
    count: usize,
}

impl Underway {
    fn add(&mut self, id: u64, number: u64, due: Monotonic, bytes: usize) {
        if self.records.is_empty() {
            self.first_id = id;
        }
        self.records.push_back(Some((number, due, bytes)));
        self.count += 1;
    }

    fn settle(&mut self, id: u64) -> Option<(u64, Monotonic, usize)> {
        let at = usize::try_from(id.checked_sub(self.first_id)?).ok()?;
        let settled = self.records.get_mut(at)?.take();
        self.count -= usize::from(settled.is_some());
        while self.records.front().is_some_and(Option::is_none) {
            self.records.pop_front();
            self.first_id += 1;
        }
        settled
    }
}

/// Runs the producers of one thread.
fn produce(
    load: &ProducerLoad,
    text: &Arc<Text>,
    slot: &Slot<'_>,
    threads: usize,
) -> Result<Vec<ShareResult>, LoadError> {
    let indices = (slot.index as u64..load.producers).step_by(threads);
    let burst_max = (BURST_RECORDS_MAX / indices.clone().count() as u64).max(1);
    let epoch = Instant::now();
    let mut shares = indices.map(|index| Share::new(load, text, index, epoch)).collect::<Result<Vec<_>, _>>()?;
    let mut ended = Vec::with_capacity(shares.len());
    let start = shares.first().map_or(Monotonic(0), |share| share.driver.now());
    let mut ready: Vec<usize> = (0..shares.len()).collect();
    loop {
        // Iterates backwards, so that removing a share does not shift the indexes still to visit.
        for &index in ready.iter().rev() {
            let Some(share) = shares.get_mut(index) else { continue };
            if let Some(end) = share.step(slot, start, burst_max)? {
                ended.push(end);
                shares.remove(index);
            }
        }
        if shares.is_empty() {
            return Ok(ended);
        }
        let deadline = shares.iter().map(|share| share.wake).min();
        let mut drivers: Vec<&mut Driver> = shares.iter_mut().map(|share| &mut share.driver).collect();
        ready = Driver::wait_for_any(&mut drivers, deadline);
        let now = shares.first().map_or(start, |share| share.driver.now());
        let due = shares.iter().enumerate().filter(|(_, share)| share.wake <= now).map(|(index, _)| index);
        ready.extend(due);
        ready.sort_unstable();
        ready.dedup();
    }
}

/// One producer, which sends every nth record of the load.
struct Share<'a> {
    load: &'a ProducerLoad,
    driver: Driver,
    producer: Producer,
    maker: RecordMaker,
    headers: Vec<Header<'a>>,
    transaction: Option<Transaction>,
    underway: Underway,
    /// The load-wide number of its next record.
    number: u64,
    steady: Report,
    /// The due time of the first record after the warm-up.
    steady_start: Option<Monotonic>,
    failed: Failed,
    /// The time of its next step, unless input arrives earlier.
    wake: Monotonic,
}

impl<'a> Share<'a> {
    fn new(load: &'a ProducerLoad, text: &Arc<Text>, index: u64, epoch: Instant) -> Result<Self, LoadError> {
        let mut driver = load.cluster.driver_since(epoch);
        for topic in &load.topics {
            let may_appear = |error: &LoadError| matches!(error, LoadError::Topic(_, code) if code.is_retriable());
            wait_for_topic(&mut driver, topic, TOPIC_APPEARS_MS, may_appear)?;
        }
        let mut producer = producer_of(load, index);
        wait_until_initialized(&mut driver, &mut producer)?;
        Ok(Self {
            load,
            driver,
            producer,
            maker: RecordMaker::new(&load.spec, Arc::clone(text), index),
            headers: load.spec.headers.list(),
            transaction: load.transactions.as_ref().map(|each| Transaction::new(each.duration)),
            underway: Underway::default(),
            number: index,
            steady: Report::new(),
            steady_start: None,
            failed: Failed::default(),
            wake: Monotonic(0),
        })
    }

    /// Handles responses, and sends up to `burst_max` records that are due. Returns the result once all records are
    /// acknowledged.
    fn step(&mut self, slot: &Slot<'_>, start: Monotonic, burst_max: u64) -> Result<Option<ShareResult>, LoadError> {
        // Responses free buffer space for the next records.
        self.driver.client.advance(self.driver.now());
        while let Some((id, result)) = self.driver.poll_answer() {
            let _ = self.producer.handle_answer(self.driver.now(), &mut self.driver.client, id, result);
        }
        // Sends waiting batches first, so that the broker is busy while this thread counts and generates records.
        self.producer.advance(self.driver.now(), &mut self.driver.client);
        self.driver.advance();
        self.count_deliveries(slot)?;
        let load = self.load;
        let unacknowledged_max = load.unacknowledged_max.unwrap_or(usize::MAX);
        let is_time_up =
            load.duration.is_some_and(|time| Duration::from_nanos(self.driver.now().since_ns(start)) >= time);
        let is_burst_full = !is_time_up && self.send_due(start, burst_max, unacknowledged_max)?;
        let is_sent = is_time_up || self.number >= load.records;
        if is_sent {
            self.producer.flush();
        }
        if let Some(transaction) = &mut self.transaction {
            transaction.step(self.driver.now(), is_sent, &mut self.producer)?;
        }
        let now = self.driver.now();
        let is_open = self.transaction.as_ref().is_some_and(|transaction| transaction.due.is_some());
        if (is_sent && self.producer.is_idle() && !is_open) || slot.is_over() {
            if load.options.acks == Acks::None {
                self.driver.wait_until_taken(&load.topics).map_err(LoadError::Cluster)?;
            }
            let end = self.driver.now();
            self.steady.seconds = self.steady_start.map_or(0.0, |begun| end.since_ns(begun) as f64 / 1e9);
            return Ok(Some(ShareResult {
                steady: std::mem::replace(&mut self.steady, Report::new()),
                traffic: self.driver.traffic(),
                metrics: self.producer.metrics(),
                failed: std::mem::take(&mut self.failed),
            }));
        }
        self.producer.advance(now, &mut self.driver.client);
        let of_client = self.driver.advance();
        let is_ending = self.transaction.as_ref().is_some_and(|transaction| transaction.is_ending);
        let may_send = !is_sent && self.underway.count < unacknowledged_max && !is_ending;
        let ends_at = self.transaction.as_ref().and_then(|transaction| transaction.due).filter(|_| !is_ending);
        let next_due = load.rate.filter(|_| may_send).map(|rate| due_at(start, self.number, rate));
        let more_now = load.rate.is_none() && may_send && is_burst_full;
        let wake = [of_client, self.producer.poll_timeout(now), next_due, more_now.then_some(now), ends_at];
        let look = now.plus_ms(CHECK_INTERVAL_MS);
        self.wake = wake.into_iter().flatten().fold(look, Monotonic::min);
        Ok(None)
    }

    /// Records the latencies of acknowledged records.
    fn count_deliveries(&mut self, slot: &Slot<'_>) -> Result<(), LoadError> {
        while let Some(Delivery { records, result, .. }) = self.producer.poll_delivery() {
            if let Err(error) = result {
                self.failed.count(self.load, records.len(), LoadError::Delivery(error))?;
                for id in records {
                    self.underway.settle(id.0);
                }
                continue;
            }
            let now = self.driver.now();
            let mut report = slot.report();
            for id in records {
                let Some((number, due, bytes)) = self.underway.settle(id.0) else { continue };
                let latency = Duration::from_nanos(now.since_ns(due));
                report.add(bytes, latency);
                if self.load.warmup_records > 0 && number >= self.load.warmup_records {
                    self.steady_start = Some(self.steady_start.map_or(due, |first| first.min(due)));
                    self.steady.add(bytes, latency);
                }
            }
        }
        Ok(())
    }

    /// Appends the records that are due, as far as the buffer allows. Returns true if it stopped at the burst limit.
    fn send_due(&mut self, start: Monotonic, burst_max: u64, unacknowledged_max: usize) -> Result<bool, LoadError> {
        let load = self.load;
        let now = self.driver.now();
        let timestamp = wall_clock();
        let (mut records, mut bytes) = (0, 0);
        let is_ending = self.transaction.as_ref().is_some_and(|transaction| transaction.is_ending);
        while self.number < load.records && self.underway.count < unacknowledged_max && !is_ending {
            if records >= burst_max || bytes >= BURST_BYTES_MAX {
                return Ok(true);
            }
            let due = load.rate.map_or(now, |rate| due_at(start, self.number, rate));
            if due > now {
                break;
            }
            let Some(topic) = load.topics.get((self.number % load.topics.len() as u64) as usize) else { break };
            let (key, value) = self.maker.make(self.number);
            let record = RecordToSend { timestamp, key, value: Some(value), headers: &self.headers };
            // Any bits do for spreading records over partitions.
            let random = (now.0 >> 10) as u32 ^ self.number as u32;
            match self.producer.append(now, &self.driver.client, topic, None, &record, random) {
                Ok(id) => {
                    (records, bytes) = (records + 1, bytes + value.len());
                    self.underway.add(id.0, self.number, due, value.len());
                    self.transaction.iter_mut().for_each(|transaction| transaction.begin(now));
                }
                Err(AppendError::BufferFull | AppendError::TopicUnknown) => break,
                Err(AppendError::Topic(code)) if code.is_retriable() => break,
                Err(error) => {
                    self.failed.count(load, 1, LoadError::Record(error))?;
                    records += 1;
                }
            }
            self.number += load.producers;
        }
        Ok(false)
    }
}

fn producer_of(load: &ProducerLoad, index: u64) -> Producer {
    match &load.transactions {
        None => Producer::new(load.options),
        Some(TransactionLoad { transactional_id, timeout_ms, .. }) => {
            let transactional_id = match load.producers {
                1 => transactional_id.clone(),
                _ => format!("{transactional_id}-{index}"),
            };
            Producer::transactional(load.options, TransactionOptions { transactional_id, timeout_ms: *timeout_ms })
        }
    }
}

/// A transactional producer gets its producer id before the first record is due.
fn wait_until_initialized(driver: &mut Driver, producer: &mut Producer) -> Result<(), LoadError> {
    while !producer.is_initialized() {
        producer.advance(driver.now(), &mut driver.client);
        let now = driver.now();
        driver.poll_io(Some(
            producer
                .poll_timeout(now)
                .map_or(now.plus_ms(CHECK_INTERVAL_MS), |at| at.min(now.plus_ms(CHECK_INTERVAL_MS))),
        ));
        while let Some((id, result)) = driver.poll_answer() {
            let _ = producer.handle_answer(driver.now(), &mut driver.client, id, result);
        }
        if let Some(Err(error)) = producer.poll_end() {
            return Err(LoadError::Transaction(error));
        }
    }
    Ok(())
}

/// The transaction that a producer writes in.
struct Transaction {
    duration: Duration,
    /// When it is to be committed, if it has begun.
    due: Option<Monotonic>,
    is_ending: bool,
}

impl Transaction {
    fn new(duration: Duration) -> Self {
        Self { duration, due: None, is_ending: false }
    }

    /// Starts the transaction's timer, unless it is running.
    fn begin(&mut self, now: Monotonic) {
        let duration_ns = u64::try_from(self.duration.as_nanos()).unwrap_or(u64::MAX);
        self.due.get_or_insert(Monotonic(now.0.saturating_add(duration_ns)));
    }

    /// Commits the transaction when it is due or has the last record, and handles the result.
    fn step(&mut self, now: Monotonic, is_last: bool, producer: &mut Producer) -> Result<(), LoadError> {
        if !self.is_ending && self.due.is_some_and(|due| is_last || due <= now) {
            self.is_ending = true;
            producer.end_transaction(true);
        }
        while let Some(ended) = producer.poll_end() {
            ended.map_err(LoadError::Transaction)?;
            (self.is_ending, self.due) = (false, None);
        }
        Ok(())
    }
}

/// When record number `sent` is due.
fn due_at(start: Monotonic, sent: u64, rate: f64) -> Monotonic {
    Monotonic(start.0.saturating_add(u64::try_from(pace(sent, rate).as_nanos()).unwrap_or(u64::MAX)))
}

/// Waits for the metadata of a topic. Within `wait_ms`, it goes on after each error for which `may_pass` holds.
///
/// # Errors
/// The cluster cannot be reached, or the topic is missing or forbidden.
pub fn wait_for_topic(
    driver: &mut Driver,
    topic: &str,
    wait_ms: u64,
    mut may_pass: impl FnMut(&LoadError) -> bool,
) -> Result<(), LoadError> {
    driver.client.want_topic(topic);
    let deadline = driver.now().plus_ms(wait_ms);
    loop {
        let until = (driver.now() < deadline).then_some(deadline);
        driver.poll_io(until);
        while driver.poll_answer().is_some() {}
        let error = match (driver.client.metadata_failure(), driver.client.cluster().topic(topic)) {
            (Some(error), _) => LoadError::Cluster(error.clone()),
            (None, Some(Ok(_))) => return Ok(()),
            (None, Some(Err(code))) => LoadError::Topic(topic.to_owned(), *code),
            (None, None) => continue,
        };
        if driver.now() >= deadline || !may_pass(&error) {
            return Err(error);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_are_settled_by_their_ids_in_any_order() {
        let mut underway = Underway::default();
        for id in 10..15 {
            underway.add(id, id * 3, Monotonic(id), 1);
        }
        assert_eq!(underway.settle(12), Some((36, Monotonic(12), 1)));
        assert_eq!(underway.settle(12), None, "only once");
        assert_eq!(underway.settle(10).map(|each| each.0), Some(30));
        assert_eq!(underway.settle(9), None);
        for id in [14, 11, 13] {
            assert_eq!(underway.settle(id).map(|each| each.0), Some(id * 3));
        }
        assert_eq!(underway.count, 0);
        underway.add(15, 45, Monotonic(15), 1);
        assert_eq!(underway.count, 1);
        assert_eq!(underway.settle(15).map(|each| each.0), Some(45));
    }
}
