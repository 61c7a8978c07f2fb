//! `corelane perf producer`.

use std::io::Write;
use std::num::NonZeroUsize;
use std::time::Duration;

use clap::Args;
use corelane_client::{Acks, ProducerOptions};
use corelane_perf::producer::{self, LoadError, Produced, ProducerLoad, TransactionLoad};
use corelane_perf::report::{Report, wall_clock};
use corelane_perf::run_file::{Run, Settings};
use corelane_perf::slo::Measured;

use super::dialect::Dialect;
use super::length::LengthArguments;
use super::metrics::MetricsTable;
use super::outcome::{HgrmArguments, JsonReport, OutcomeArguments};
use super::sending::{
    PlacementArguments, Rate, RecordArguments, SendingArguments, parse_rate, parse_threads, producer_settings, setting,
};
use crate::support::arguments::ClusterArguments;
use crate::support::client_properties::{Properties, PropertyArguments};
use crate::support::failure::Failure;
use crate::support::output::note;

/// The default of Kafka's tool.
const TRANSACTION_DURATION_MS: u64 = 3_000;
/// The default of `max.block.ms`.
const BLOCK_MS: u64 = 60_000;

/// Arguments of `corelane perf producer`.
#[derive(Args, Debug)]
pub(crate) struct ProducerArguments {
    #[command(flatten)]
    cluster: ClusterArguments,
    /// Topic to write to. Several, separated by commas, get records round-robin. The broker may create them.
    #[arg(long, short = 't', value_name = "TOPIC", required = true, value_delimiter = ',')]
    topic: Vec<String>,
    #[command(flatten)]
    length: LengthArguments,
    #[command(flatten)]
    records: RecordArguments,
    /// Records per second; -1 is no limit. Latency counts from when a record was due.
    #[arg(long, value_name = "RATE", default_value = "-1", value_parser = parse_rate, allow_hyphen_values = true)]
    throughput: Rate,
    /// Number of records before the steady state, which is reported on a line of its own.
    #[arg(long, value_name = "COUNT", default_value_t = 0)]
    warmup_records: u64,
    /// Milliseconds between progress lines.
    #[arg(long, value_name = "MS", default_value_t = 5_000, value_parser = clap::value_parser!(u64).range(1..))]
    reporting_interval: u64,
    /// Producers that share the records, each with connections of its own.
    #[arg(long, value_name = "COUNT", default_value = "1", value_parser = parse_threads)]
    producers: usize,
    /// Threads to spread the producers over; by default one per processor, and at most one per producer.
    #[arg(long, value_name = "COUNT", value_parser = parse_threads)]
    threads: Option<usize>,
    /// Records of each producer that may wait for their acknowledgement; 1 sends one at a time.
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u64).range(1..))]
    unacknowledged: Option<u64>,
    #[command(flatten)]
    sending: SendingArguments,
    #[command(flatten)]
    placement: PlacementArguments,
    #[command(flatten)]
    properties: PropertyArguments,
    #[command(flatten)]
    outcome: OutcomeArguments,
    #[command(flatten)]
    hgrm: HgrmArguments,
    /// Print the result, of the steady state if there is a warm-up, as a JSON object; latencies in milliseconds.
    #[arg(long, short = 'J')]
    json: bool,
    /// Write in transactions with this transactional id. With several producers, each appends its number.
    #[arg(long, value_name = "ID")]
    transactional_id: Option<String>,
    /// Milliseconds from the first record of a transaction to its commit (3000 by default).
    #[arg(long, value_name = "MS", value_parser = clap::value_parser!(u64).range(1..))]
    transaction_duration_ms: Option<u64>,
}

impl ProducerArguments {
    pub(crate) fn run(&self, dialect: Dialect<'_>) -> Result<(), Failure> {
        let dialect = if self.json { Dialect::Corelane } else { dialect };
        let mut properties = self.properties.read(&self.cluster)?;
        let load = self.load(&mut properties, dialect)?;
        let blocks = load.skips_failed && load.duration.is_none();
        let mut block_ms = BLOCK_MS;
        if blocks {
            properties.number("max.block.ms", 0, &mut block_ms)?;
        }
        properties.finish()?;
        dialect.check_servers(&load.cluster)?;
        dialect.print_deprecations()?;
        if self.warmup_records > 0 {
            dialect.kafka_line(format!(
                "Warmup first {} records. Steady state results will print after the complete test summary.",
                self.warmup_records
            ))?;
        }
        let unavailable = if blocks { await_topics(&load, block_ms).err() } else { None };
        let began = wall_clock();
        let mut acknowledged = 0;
        let produced = match unavailable {
            Some(error) => Ok(Produced::nothing(&load, error)),
            None => producer::run(&load, |window| {
                // A closed output must not stop the load, so write errors are ignored.
                let _ = self.print_progress(acknowledged, window, dialect);
                acknowledged += window.records;
            }),
        };
        let Produced { course, steady, traffic, metrics, failed } = produced.map_err(|error| match error {
            LoadError::Cluster(error) => error.into(),
            LoadError::Topic(topic, code) => Failure::of_topic(&topic, code, ""),
            other => Failure::new(other.to_string()),
        })?;
        if let Some(error) = &failed.error {
            note(format!("ERROR {} of the records failed, and are not in the result: {error}", failed.records));
        }
        let steady = (self.warmup_records > 0).then_some(steady);
        let counted = steady.as_ref().unwrap_or(&course.total);
        self.length.check_measured(counted)?;
        self.hgrm.write(&counted.latency_us)?;
        if self.json {
            writeln!(std::io::stdout().lock(), "{}", JsonReport::line(&self.topic.join(","), counted)?)?;
        } else {
            write_report(&course.total, "", dialect)?;
            if let Some(steady) = &steady {
                write_report(steady, "steady state ", dialect)?;
            }
        }
        if self.properties.print_metrics {
            let client_id = &load.cluster.client.client_id;
            let mut table = MetricsTable::new("producer-metrics", client_id, &traffic, course.total.seconds);
            match dialect {
                Dialect::Corelane => table.row("record-send-total", course.total.records as f64),
                Dialect::Kafka(_) => table.add_producer(&traffic, &metrics, failed.records),
            }
            table.print()?;
        }
        // At full speed, batches fill up before they have waited.
        if load.rate.is_some() || load.unacknowledged_max.is_some() {
            self.outcome.explain_linger(load.options.linger_ms);
        }
        let checked = self.outcome.check(counted);
        let run = Run::here("producer", began.0, course.total, steady, course.windows);
        self.outcome.keep(run, self.settings(&load), &load.cluster)?;
        checked
    }

    /// Prints an interval, before which `acknowledged` records were counted.
    fn print_progress(&self, acknowledged: u64, window: &Report, dialect: Dialect<'_>) -> Result<(), Failure> {
        if window.is_empty() || (self.json && !self.outcome.shows_progress()) {
            return Ok(());
        }
        if self.warmup_records > 0 && (acknowledged..acknowledged + window.records).contains(&self.warmup_records) {
            dialect.kafka_line("In steady state.")?;
        }
        let line = format!(
            "{} records sent, {:.1} records/sec ({:.2} MB/sec), {:.1} ms avg latency, {:.1} ms max latency.",
            window.records,
            window.records_rate(),
            window.megabytes_rate(),
            window.mean_ms(),
            max_ms(window, dialect)
        );
        match self.json {
            true => writeln!(std::io::stderr().lock(), "{line}")?,
            false => writeln!(std::io::stdout().lock(), "{line}")?,
        }
        Ok(())
    }

    fn load(&self, properties: &mut Properties, dialect: Dialect<'_>) -> Result<ProducerLoad, Failure> {
        if self.warmup_records >= self.length.records_max() {
            return Err(Failure::new(format!("--warmup-records {}: no record is left to report", self.warmup_records))
                .remedy("Use fewer than --num-records."));
        }
        let transactions = self.transactions(properties)?;
        let mut load = ProducerLoad {
            cluster: properties.cluster(&self.cluster, true)?,
            topics: self.topic.clone(),
            producers: self.producers as u64,
            threads: self.threads(),
            placement: self.placement.placement(),
            records: self.length.records_max(),
            duration: self.length.duration,
            warmup_records: self.warmup_records,
            interval: Duration::from_millis(self.reporting_interval),
            spec: self.records.spec(dialect)?,
            rate: self.throughput.0,
            unacknowledged_max: self.unacknowledged.map(|count| usize::try_from(count).unwrap_or(usize::MAX)),
            options: self.sending.options(properties, ProducerOptions::default())?,
            skips_failed: dialect.is_kafka() && transactions.is_none() && !self.outcome.has_objectives(),
            transactions,
        };
        dialect.name_client(&mut load.cluster, "perf-producer-client");
        if load.transactions.is_some() && load.options.acks != Acks::All {
            return Err(Failure::new("acks: a transaction needs the acknowledgement of all replicas")
                .remedy("Leave acks out, or set it to all."));
        }
        Ok(load)
    }

    fn threads(&self) -> usize {
        let processors = match self.placement.placement().0.len() {
            0 => std::thread::available_parallelism().map_or(1, NonZeroUsize::get),
            pinned_to => pinned_to,
        };
        self.threads.unwrap_or(processors).min(self.producers)
    }

    fn transactions(&self, properties: &mut Properties) -> Result<Option<TransactionLoad>, Failure> {
        let (of_properties, timeout_ms) = properties.transactions()?;
        let transactional_id = self.transactional_id.clone().or(of_properties);
        let duration_ms = self.transaction_duration_ms;
        if transactional_id.is_none() && duration_ms.is_none() {
            return Ok(None);
        }
        let anonymous = || format!("performance-producer-{}-{}", std::process::id(), wall_clock().0);
        Ok(Some(TransactionLoad {
            transactional_id: transactional_id.unwrap_or_else(anonymous),
            duration: Duration::from_millis(duration_ms.unwrap_or(TRANSACTION_DURATION_MS)),
            timeout_ms,
        }))
    }

    fn settings(&self, load: &ProducerLoad) -> Settings {
        let mut settings = vec![
            setting("topic", self.topic.join(",")),
            setting("warmup-records", self.warmup_records),
            setting("throughput", self.throughput),
            setting("producers", self.producers),
            setting("threads", load.threads),
        ];
        settings.extend(self.length.settings());
        settings.extend(self.unacknowledged.map(|count| setting("unacknowledged", count)));
        if let Some(transactions) = &load.transactions {
            settings.push(setting("transaction-duration-ms", transactions.duration.as_millis()));
        }
        settings.extend(self.records.settings());
        settings.extend(producer_settings(&load.options));
        settings
    }
}

/// Kafka's producer waits `block_ms` for the broker and the topic, and then fails the record. It does so for each
/// record, which can take days. One wait gives the same result.
fn await_topics(load: &ProducerLoad, block_ms: u64) -> Result<(), LoadError> {
    let mut driver = load.cluster.driver();
    let mut has_warned = false;
    for topic in &load.topics {
        producer::wait_for_topic(&mut driver, topic, block_ms, |error| {
            if error.is_retriable() && !has_warned {
                note(format!("WARN {error}; waiting up to {block_ms} ms (max.block.ms)"));
                has_warned = true;
            }
            error.is_retriable()
        })?;
    }
    Ok(())
}

/// Kafka's tool measures whole milliseconds. Rounding up keeps the maximum above the mean.
fn max_ms(report: &Report, dialect: Dialect<'_>) -> f64 {
    if dialect.is_kafka() { report.latency_ms(1.0).ceil() } else { report.latency_ms(1.0) }
}

fn write_report(report: &Report, of: &str, dialect: Dialect<'_>) -> std::io::Result<()> {
    let decimals = if dialect.is_kafka() { 0 } else { 2 };
    let [p50, p95, p99, p999] = [0.5, 0.95, 0.99, 0.999].map(|quantile| report.latency_ms(quantile));
    writeln!(
        std::io::stdout().lock(),
        "{} {of}records sent, {:.6} records/sec ({:.2} MB/sec), {:.2} ms avg latency, {:.2} ms max latency, \
         {p50:.decimals$} ms 50th, {p95:.decimals$} ms 95th, {p99:.decimals$} ms 99th, {p999:.decimals$} ms 99.9th.",
        report.records,
        report.records_rate(),
        report.megabytes_rate(),
        if report.is_empty() && dialect.is_kafka() { f64::NAN } else { report.mean_ms() },
        max_ms(report, dialect),
    )
}
