//! The table of `--print-metrics`, with the names and the layout of Kafka's tools. Every figure covers the whole run.

use std::collections::BTreeMap;
use std::io::Write;

use corelane_blocking_client::driver::Traffic;
use corelane_client::{FetchMetrics, ProducerMetrics, Samples};

use crate::support::failure::Failure;

pub(super) struct MetricsTable<'a> {
    client_id: &'a str,
    seconds: f64,
    /// The group of the next rows.
    group: &'static str,
    rows: BTreeMap<String, f64>,
}

impl<'a> MetricsTable<'a> {
    /// Begins with the traffic on the sockets.
    pub(super) fn new(group: &'static str, client_id: &'a str, traffic: &Traffic, seconds: f64) -> Self {
        let mut table = Self { client_id, seconds, group, rows: BTreeMap::new() };
        table.row("connection-creation-total", traffic.connections as f64);
        table.meter("incoming-byte", traffic.bytes_in as f64);
        table.row("network-io-total", traffic.calls as f64);
        table.meter("outgoing-byte", traffic.bytes_out as f64);
        table.row("response-total", traffic.answers as f64);
        table
    }

    pub(super) fn row(&mut self, name: &str, value: f64) {
        self.rows.insert(format!("{}:{name}:{{client-id={}}}", self.group, self.client_id), value);
    }

    fn per_second(&self, total: f64) -> f64 {
        total / self.seconds.max(f64::MIN_POSITIVE)
    }

    fn meter(&mut self, name: &str, total: f64) {
        self.row(&format!("{name}-rate"), self.per_second(total));
        self.row(&format!("{name}-total"), total);
    }

    fn spread(&mut self, name: &str, samples: &Samples) {
        self.row(&format!("{name}-avg"), samples.mean());
        self.row(&format!("{name}-max"), samples.max());
    }

    fn requests(&mut self, traffic: &Traffic) {
        let requests = traffic.answers as f64;
        self.meter("request", requests);
        self.meter("response", requests);
        self.row("request-size-avg", if requests > 0.0 { traffic.bytes_out as f64 / requests } else { f64::NAN });
    }

    pub(super) fn add_producer(&mut self, traffic: &Traffic, metrics: &ProducerMetrics, failed_records: u64) {
        self.requests(traffic);
        self.spread("batch-size", &metrics.batch_bytes);
        self.row("buffer-available-bytes", metrics.free_buffer_bytes as f64);
        self.row("buffer-total-bytes", metrics.buffer_bytes as f64);
        self.row("bufferpool-wait-ratio", self.per_second(metrics.buffer_wait_ms.sum / 1e3));
        self.row("bufferpool-wait-time-ns-total", metrics.buffer_wait_ms.sum * 1e6);
        self.row("compression-rate-avg", metrics.compression_rate.mean());
        self.spread("produce-throttle-time", &metrics.throttle_ms);
        self.meter("record-error", failed_records as f64);
        self.spread("record-queue-time", &metrics.queue_ms);
        self.meter("record-retry", metrics.retried_records as f64);
        self.meter("record-send", metrics.request_records.sum);
        self.spread("record-size", &metrics.record_bytes);
        self.row("records-per-request-avg", metrics.request_records.mean());
        self.spread("request-latency", &metrics.request_latency_ms);
        self.row("requests-in-flight", metrics.requests_in_flight as f64);
    }

    pub(super) fn add_consumer(&mut self, traffic: &Traffic, metrics: &FetchMetrics) {
        self.requests(traffic);
        self.group = "consumer-fetch-manager-metrics";
        self.meter("bytes-consumed", metrics.bytes.sum);
        self.meter("fetch", metrics.latency_ms.count as f64);
        self.spread("fetch-latency", &metrics.latency_ms);
        self.spread("fetch-size", &metrics.bytes);
        self.spread("fetch-throttle-time", &metrics.throttle_ms);
        self.meter("records-consumed", metrics.records.sum);
        self.row("records-lag-max", metrics.lag.max());
        self.row("records-per-request-avg", metrics.records.mean());
    }

    pub(super) fn print(&self) -> Result<(), Failure> {
        let width = self.rows.keys().map(String::len).max().unwrap_or(0);
        let mut out = std::io::stdout().lock();
        writeln!(out, "\n{:<width$}   Value", "Metric Name")?;
        for (name, value) in &self.rows {
            writeln!(out, "{name:<width$} : {value:.3}")?;
        }
        Ok(())
    }
}
