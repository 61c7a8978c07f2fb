//! The end-to-end load: measures the time from producing a record to consuming it.
//!
//! Each reader has its own thread and client, so the writer and the readers never wait for each other's sockets. A
//! value begins with its record's number, which identifies it. The rest of the value is verified too.
//!
//! Without a rate, a record is sent when the previous one has arrived, as in kafka-e2e-latency. With a rate, the load
//! is open-loop: a record is due on schedule regardless of earlier ones, and its latency counts from then. Each reader
//! reads all records, and each arrival counts. Records without a key go to the partitions round-robin.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread;
use std::time::{Duration, Instant};

use corelane_blocking_client::driver::{Cluster, Driver, Waker};
use corelane_client::{
    AppendError, Consumer, ConsumerError, ConsumerOptions, DeliveryError, Producer, ProducerOptions, RecordToSend,
    RequestError, StartOffset,
};
use corelane_core::base::{Monotonic, PartitionIndex};

use crate::payload::{KeyMaker, Keys, RecordHeaders};
use crate::report::{Report, pace, wall_clock};
use crate::workers::{Course, Placement, PlacementError, Sampler};

/// Bytes that the number of a record takes at the start of its value.
pub const NUMBER_BYTES: usize = 8;
/// Readers that a load can have.
pub const READERS_MAX: usize = 64;
/// How often a reader checks whether the load has ended.
const CHECK_INTERVAL_MS: u64 = 100;

/// The settings of an end-to-end load.
#[derive(Clone, Debug)]
pub struct EndToEndLoad {
    pub cluster: Cluster,
    /// The topic must exist.
    pub topic: String,
    /// The number of measured records.
    pub records: u64,
    /// The load ends this long after its first record, even if records remain.
    pub duration: Option<Duration>,
    /// The number of unmeasured records before them.
    pub warmup_records: u64,
    /// Bytes of each value. Fewer than [`NUMBER_BYTES`] need a load without a rate, whose records arrive in order.
    pub record_bytes: usize,
    pub keys: Keys,
    /// Bytes of each key.
    pub key_bytes: usize,
    pub headers: RecordHeaders,
    /// Readers, at most [`READERS_MAX`].
    pub readers: usize,
    /// Where the writer and the readers run.
    pub placement: Placement,
    /// Time between two interim reports.
    pub interval: Duration,
    /// Records per second. With `None`, each record waits for the previous one.
    pub rate: Option<f64>,
    pub producer: ProducerOptions,
    /// Readers always start at the end of the log.
    pub consumer: ConsumerOptions,
    /// The load fails after this time without an arrival.
    pub patience: Duration,
}

/// Why an end-to-end load failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum EndToEndError {
    /// The cluster cannot be reached.
    #[error(transparent)]
    Cluster(RequestError),
    /// A reader cannot consume this partition.
    #[error("partition {0}: {1}")]
    Partition(PartitionIndex, #[source] ConsumerError),
    #[error(transparent)]
    Placement(#[from] PlacementError),
    /// A record was refused before it was sent.
    #[error(transparent)]
    Record(AppendError),
    /// A record was not acknowledged.
    #[error("a record was not acknowledged: {0}")]
    Delivery(#[source] DeliveryError),
    /// Records did not arrive in time. Holds the actual and the expected number of arrivals.
    #[error("{0} of {1} records arrived, and no other for too long")]
    Lost(u64, u64),
    /// This record arrived twice, or with different content.
    #[error("record {0} arrived twice, or not as it was sent")]
    Changed(u64),
}

/// A message from a reader to the writer.
enum Arrival {
    /// The reader has resolved its start offsets.
    Ready,
    /// The record's number, its arrival time, the reader's index, and whether the value is intact.
    Record(u64, Instant, usize, bool),
    Failed(EndToEndError),
}

/// The result of an end-to-end load.
#[derive(Clone, Debug)]
pub struct Arrived {
    /// All arrivals, including the warm-up.
    pub course: Course,
    /// The arrivals after the warm-up. Its time runs from the due time of the first to the arrival of the last.
    pub steady: Report,
}

/// Sends all records and waits for them. Calls `interim` periodically with the arrivals since the last call, and
/// `each` with the number and the latency of every arrival.
///
/// # Errors
/// A record was refused, lost or changed, or the cluster cannot be reached.
pub fn run(
    load: &EndToEndLoad,
    interim: impl FnMut(&Report),
    each: &dyn Fn(u64, Duration),
) -> Result<Arrived, EndToEndError> {
    let mut driver = load.cluster.driver();
    let (sender, arrivals) = channel();
    let waker = driver.waker();
    let is_over = AtomicBool::new(false);
    thread::scope(|scope| {
        for index in 0..load.readers {
            let (sender, waker, is_over) = (sender.clone(), &waker, &is_over);
            scope.spawn(move || {
                let settled = load.placement.settle(index + 1).map_err(EndToEndError::from);
                if let Err(error) = settled.and_then(|()| read(load, index, &sender, waker, is_over)) {
                    let _ = sender.send(Arrival::Failed(error));
                    waker.wake();
                }
            });
        }
        let outcome = match load.placement.settle(0) {
            Ok(()) => write(load, &mut driver, &arrivals, Sampler::new(load.interval, interim), each),
            Err(error) => Err(error.into()),
        };
        is_over.store(true, Ordering::Release);
        outcome
    })
}

/// Reads from the end of the log until `is_over` is set.
fn read(
    load: &EndToEndLoad,
    index: usize,
    sender: &Sender<Arrival>,
    waker: &Waker,
    is_over: &AtomicBool,
) -> Result<(), EndToEndError> {
    let mut driver = load.cluster.driver();
    driver.client.want_topic(&load.topic);
    let mut consumer = Consumer::new(load.consumer);
    let mut is_ready = false;
    let expected = value(0, load.record_bytes);
    let mut received = 0;
    while !is_over.load(Ordering::Acquire) {
        if consumer.partition_count() == 0
            && let Some(Ok(topic)) = driver.client.cluster().topic(&load.topic)
        {
            for partition in &topic.partitions {
                consumer.assign(&load.topic, partition.index, StartOffset::Latest);
            }
        }
        consumer.advance(driver.now(), &mut driver.client);
        while let Some((id, result)) = driver.poll_answer() {
            let _ = consumer.handle_answer(driver.now(), &mut driver.client, id, result);
        }
        if let Some(error) = driver.client.metadata_failure() {
            return Err(EndToEndError::Cluster(error.clone()));
        }
        if let Some((_, partition, error)) = consumer.poll_error() {
            return Err(EndToEndError::Partition(partition, error));
        }
        let mut is_awaited = false;
        while let Some(batch) = consumer.poll_batch() {
            let now = Instant::now();
            for (_, _, record) in batch.records() {
                let value = record.value.unwrap_or_default();
                let (number, is_whole) = match value.split_first_chunk::<NUMBER_BYTES>() {
                    Some((number, rest)) => (u64::from_be_bytes(*number), Some(rest) == expected.get(NUMBER_BYTES..)),
                    None => (received, value == expected.as_slice()),
                };
                received += 1;
                // The receiver is gone once the load has ended.
                let _ = sender.send(Arrival::Record(number, now, index, is_whole));
                // With a rate, an arrival triggers no send, so the writer need not wake.
                is_awaited |= load.rate.is_none() || !is_whole;
            }
        }
        if !is_ready && let Some(Ok(topic)) = driver.client.cluster().topic(&load.topic) {
            is_ready = topic.partitions.iter().all(|each| consumer.position(&load.topic, each.index).is_some());
            if is_ready {
                let _ = sender.send(Arrival::Ready);
                is_awaited = true;
            }
        }
        if is_awaited {
            waker.wake();
        }
        consumer.advance(driver.now(), &mut driver.client);
        let now = driver.now();
        let due = [consumer.poll_timeout(now), Some(now.plus_ms(CHECK_INTERVAL_MS))];
        driver.poll_io(due.into_iter().flatten().min());
    }
    Ok(())
}

/// A record that has not reached all readers.
struct Awaited {
    due: Instant,
    /// A bit for each reader that has not received it.
    readers: u64,
}

/// The writer's record of arrivals.
struct Arrivals<'a> {
    load: &'a EndToEndLoad,
    each: &'a dyn Fn(u64, Duration),
    ready_readers: usize,
    /// Set when all readers are ready.
    begun: Option<Instant>,
    awaited: BTreeMap<u64, Awaited>,
    count: u64,
    last_sign: Instant,
    /// The arrivals since the last sample.
    window: Report,
    steady: Report,
    /// The due time of the first measured record, and the arrival time of the last.
    span: Option<(Instant, Instant)>,
}

impl Arrivals<'_> {
    fn take(&mut self, arrival: Arrival) -> Result<(), EndToEndError> {
        self.last_sign = Instant::now();
        let (number, at, reader, is_whole) = match arrival {
            Arrival::Failed(error) => return Err(error),
            Arrival::Ready => {
                self.ready_readers += 1;
                if self.ready_readers == self.load.readers {
                    self.begun = Some(self.last_sign);
                }
                return Ok(());
            }
            Arrival::Record(number, at, reader, is_whole) => (number, at, reader, is_whole),
        };
        let bit = 1 << reader;
        let awaited = self.awaited.get_mut(&number).filter(|awaited| is_whole && awaited.readers & bit != 0);
        let awaited = awaited.ok_or(EndToEndError::Changed(number))?;
        awaited.readers &= !bit;
        let due = awaited.due;
        if awaited.readers == 0 {
            self.awaited.remove(&number);
        }
        self.count += 1;
        let latency = at.saturating_duration_since(due);
        (self.each)(number, latency);
        self.window.add(self.load.record_bytes, latency);
        if number >= self.load.warmup_records {
            let (first, last) = self.span.unwrap_or((due, at));
            self.span = Some((first.min(due), last.max(at)));
            self.steady.add(self.load.record_bytes, latency);
        }
        Ok(())
    }
}

/// Sends the records and measures their arrivals.
fn write(
    load: &EndToEndLoad,
    driver: &mut Driver,
    arrivals: &Receiver<Arrival>,
    mut sampler: Sampler<impl FnMut(&Report)>,
    each: &dyn Fn(u64, Duration),
) -> Result<Arrived, EndToEndError> {
    let mut producer = Producer::new(load.producer);
    driver.client.want_topic(&load.topic);
    let mut all = load.warmup_records.saturating_add(load.records);
    let arrivals_of = |records: u64| records.saturating_mul(load.readers as u64);
    let mut come = Arrivals {
        load,
        each,
        ready_readers: 0,
        begun: None,
        awaited: BTreeMap::new(),
        count: 0,
        last_sign: Instant::now(),
        window: Report::new(),
        steady: Report::new(),
        span: None,
    };
    let readers = u64::MAX >> (64 - load.readers.clamp(1, READERS_MAX));
    let mut value = value(0, load.record_bytes);
    let mut keys = KeyMaker::new(load.keys, load.key_bytes);
    let headers = load.headers.list();
    let mut sent = 0;
    while come.count < arrivals_of(all) {
        while let Ok(arrival) = arrivals.try_recv() {
            come.take(arrival)?;
        }
        if Instant::now() >= sampler.due() {
            sampler.sample(std::mem::replace(&mut come.window, Report::new()));
        }
        let mut next_due = None;
        while let Some(begun) = come.begun.filter(|_| sent < all) {
            let now = Instant::now();
            if load.duration.is_some_and(|time| now - begun >= time) {
                all = sent;
                break;
            }
            let due = match load.rate {
                Some(rate) => begun + pace(sent, rate),
                None if !come.awaited.is_empty() => break,
                None => now,
            };
            if due > now {
                next_due = Some(due - now);
                break;
            }
            write_number(&mut value, sent);
            let key = keys.make(sent);
            let record = RecordToSend { timestamp: wall_clock(), key, value: Some(&value), headers: &headers };
            // Without linger no batch fills up, so the sticky partitioner would never switch partitions.
            let topic = driver.client.cluster().topic(&load.topic).and_then(|topic| topic.as_ref().ok());
            let partitions = topic.filter(|_| key.is_none()).map_or(&[][..], |topic| &topic.partitions);
            let partition = sent.checked_rem(partitions.len() as u64).map(|index| partitions[index as usize].index);
            match producer.append(driver.now(), &driver.client, &load.topic, partition, &record, sent as u32) {
                Ok(_) => come.awaited.insert(sent, Awaited { due, readers }),
                Err(AppendError::BufferFull | AppendError::TopicUnknown) => break,
                Err(AppendError::Topic(code)) if code.is_retriable() => break,
                Err(error) => return Err(EndToEndError::Record(error)),
            };
            sent += 1;
        }
        producer.advance(driver.now(), &mut driver.client);
        while let Some((id, result)) = driver.poll_answer() {
            let _ = producer.handle_answer(driver.now(), &mut driver.client, id, result);
        }
        while let Some(delivery) = producer.poll_delivery() {
            delivery.result.map_err(EndToEndError::Delivery)?;
        }
        if let Some(error) = driver.client.metadata_failure() {
            return Err(EndToEndError::Cluster(error.clone()));
        }
        if come.last_sign.elapsed() > load.patience {
            let expected = arrivals_of(if load.duration.is_some() { sent } else { all });
            return Err(EndToEndError::Lost(come.count, expected));
        }
        producer.advance(driver.now(), &mut driver.client);
        if come.count < arrivals_of(all) {
            let now = driver.now();
            let paced = next_due.map(|wait| {
                let wait_ns = u64::try_from(wait.as_nanos()).unwrap_or(u64::MAX);
                Monotonic(now.0.saturating_add(wait_ns))
            });
            // With a rate, arrivals do not wake the writer, so it polls for the last ones.
            let look = now.plus_ms(if sent < all { CHECK_INTERVAL_MS } else { 1 });
            driver.poll_io([producer.poll_timeout(now), paced, Some(look)].into_iter().flatten().min());
        }
    }
    let Arrivals { window, mut steady, span, .. } = come;
    steady.seconds = span.map_or(0.0, |(first, last)| (last - first).as_secs_f64());
    Ok(Arrived { course: sampler.end(window), steady })
}

/// The value of a record: its number, then a pattern that reveals truncation or shifting.
fn value(number: u64, bytes: usize) -> Vec<u8> {
    let mut value: Vec<u8> = (0..bytes).map(|at| b'A' + (at % 23) as u8).collect();
    write_number(&mut value, number);
    value
}

/// A value that is too short gets no number.
fn write_number(value: &mut [u8], number: u64) {
    if let Some(head) = value.first_chunk_mut::<NUMBER_BYTES>() {
        *head = number.to_be_bytes();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_have_their_number_and_length() {
        assert_eq!(value(7, 8), 7_u64.to_be_bytes());
        assert_eq!(value(7, 100).len(), 100);
        assert_eq!(value(7, 3), b"ABC");
        assert_ne!(value(7, 100)[8..], value(7, 101)[8..]);
    }
}
