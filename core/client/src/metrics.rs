//! Measurements of a producer and a consumer, taken for each batch or request. They follow Kafka's client metrics.

use corelane_core::base::Monotonic;

/// The count, sum and maximum of some values, none of which is negative.
#[derive(Clone, Copy, Debug, Default)]
pub struct Samples {
    pub count: u64,
    pub sum: f64,
    largest: f64,
}

impl Samples {
    pub(crate) fn record(&mut self, value: f64) {
        self.add(&Self { count: 1, sum: value, largest: value });
    }

    /// Records the milliseconds between two times.
    pub(crate) fn record_time(&mut self, since: Monotonic, now: Monotonic) {
        self.record(now.since_ns(since) as f64 / 1e6);
    }

    fn add(&mut self, other: &Self) {
        self.count += other.count;
        self.sum += other.sum;
        self.largest = self.largest.max(other.largest);
    }

    /// NaN without a value, as in Kafka.
    #[must_use]
    pub fn mean(&self) -> f64 {
        self.sum / self.count as f64
    }

    /// NaN without a value, as in Kafka.
    #[must_use]
    pub fn max(&self) -> f64 {
        if self.count == 0 { f64::NAN } else { self.largest }
    }
}

#[derive(Clone, Copy, Debug, Default)]
pub struct ProducerMetrics {
    /// The size of each batch that was sent, after compression.
    pub batch_bytes: Samples,
    /// The size of a batch's records after compression, divided by their size before.
    pub compression_rate: Samples,
    /// An upper bound on the size of a batch with only the largest record of this one.
    pub record_bytes: Samples,
    /// The time from the creation of a batch until it was sent.
    pub queue_ms: Samples,
    /// The records of each request, including retries.
    pub request_records: Samples,
    pub request_latency_ms: Samples,
    pub throttle_ms: Samples,
    /// The periods in which a record waited for room in the buffer.
    pub buffer_wait_ms: Samples,
    pub retried_records: u64,
    /// The state at the time of reading.
    pub buffer_bytes: usize,
    pub free_buffer_bytes: usize,
    pub requests_in_flight: usize,
}

impl ProducerMetrics {
    pub fn add(&mut self, other: &Self) {
        self.batch_bytes.add(&other.batch_bytes);
        self.compression_rate.add(&other.compression_rate);
        self.record_bytes.add(&other.record_bytes);
        self.queue_ms.add(&other.queue_ms);
        self.request_records.add(&other.request_records);
        self.request_latency_ms.add(&other.request_latency_ms);
        self.throttle_ms.add(&other.throttle_ms);
        self.buffer_wait_ms.add(&other.buffer_wait_ms);
        self.retried_records += other.retried_records;
        self.buffer_bytes = self.buffer_bytes.saturating_add(other.buffer_bytes);
        self.free_buffer_bytes = self.free_buffer_bytes.saturating_add(other.free_buffer_bytes);
        self.requests_in_flight += other.requests_in_flight;
    }
}

/// Each field has a value for each successful fetch, unless it says otherwise.
#[derive(Clone, Copy, Debug, Default)]
pub struct FetchMetrics {
    /// The size of the records, after decompression.
    pub bytes: Samples,
    pub records: Samples,
    pub latency_ms: Samples,
    pub throttle_ms: Samples,
    /// For each partition in a response, the offsets that remain after it.
    pub lag: Samples,
}

impl FetchMetrics {
    pub fn add(&mut self, other: &Self) {
        self.bytes.add(&other.bytes);
        self.records.add(&other.records);
        self.latency_ms.add(&other.latency_ms);
        self.throttle_ms.add(&other.throttle_ms);
        self.lag.add(&other.lag);
    }
}
