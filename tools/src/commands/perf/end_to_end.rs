//! `corelane perf end-to-end`.

use std::io::Write;
use std::time::Duration;

use clap::Args;
use corelane_client::{ConsumerOptions, ProducerOptions};
use corelane_core::protocol::messages::create_topics_request::CreatableTopic;
use corelane_perf::end_to_end::{self, Arrived, EndToEndLoad, NUMBER_BYTES, READERS_MAX};
use corelane_perf::payload::Keys;
use corelane_perf::report::{Report, wall_clock};
use corelane_perf::run_file::{Run, Settings};
use corelane_perf::slo::Measured;

use super::dialect::Dialect;
use super::length::LengthArguments;
use super::outcome::{HgrmArguments, JsonReport, OutcomeArguments, quantiles};
use super::sending::{
    HeaderArguments, PlacementArguments, Rate, SendingArguments, parse_rate, producer_settings, setting,
};
use crate::cluster::topics::{self, wait_for_topic};
use crate::support::admin::Admin;
use crate::support::arguments::ClusterArguments;
use crate::support::client_properties::PropertyArguments;
use crate::support::failure::Failure;
use crate::support::output::data_line;
use crate::support::value_error::ValueError;

/// The time between two progress lines.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);
/// Kafka's tool prints the latency of one record in so many.
const KAFKA_PROGRESS_RECORDS: u64 = 1_000;

/// Arguments of `corelane perf end-to-end`.
#[derive(Args, Debug)]
pub(crate) struct EndToEndArguments {
    #[command(flatten)]
    cluster: ClusterArguments,
    /// Topic to write to and read from. Nobody else may write to it meanwhile.
    #[arg(long, short = 't', value_name = "TOPIC")]
    topic: String,
    #[command(flatten)]
    length: LengthArguments,
    /// Records to send first, which are not measured.
    #[arg(long, value_name = "COUNT", default_value_t = 0)]
    warmup_records: u64,
    /// Bytes of each record's value, at least 8. kafka-e2e-latency takes any size, unless there is a --throughput.
    #[arg(long, value_name = "BYTES")]
    record_size: usize,
    /// Records per second, sent on schedule; latency counts from when a record was due. With -1, each record waits for
    /// the previous one, as in kafka-e2e-latency.
    #[arg(long, value_name = "RATE", default_value = "-1", value_parser = parse_rate, allow_hyphen_values = true)]
    throughput: Rate,
    /// Keys of the records: none, sequential:COUNT, uniform:COUNT or zipf:COUNT,EXPONENT.
    #[arg(long, value_name = "KEYS")]
    keys: Option<Keys>,
    /// Bytes of each key, which is a zero-padded number. Without --keys, all keys are equal, and 0 is no key.
    #[arg(long, alias = "key-size", value_name = "BYTES", default_value_t = 0)]
    record_key_size: usize,
    #[command(flatten)]
    headers: HeaderArguments,
    /// Readers, each of which reads everything; each arrival counts.
    #[arg(long, value_name = "COUNT", default_value = "1", value_parser = parse_readers)]
    readers: usize,
    #[command(flatten)]
    sending: SendingArguments,
    /// Milliseconds without an arrival after which it gives up.
    #[arg(long, value_name = "MS", default_value_t = 60_000)]
    timeout: u64,
    #[command(flatten)]
    placement: PlacementArguments,
    #[command(flatten)]
    properties: PropertyArguments,
    #[command(flatten)]
    outcome: OutcomeArguments,
    #[command(flatten)]
    hgrm: HgrmArguments,
    /// Print the result as a JSON object; latencies in milliseconds.
    #[arg(long, short = 'J')]
    json: bool,
}

fn parse_readers(text: &str) -> Result<usize, ValueError> {
    let count = text.parse().ok().filter(|count| (1..=READERS_MAX).contains(count));
    count.ok_or(ValueError::CountOutOfRange { max: READERS_MAX })
}

impl EndToEndArguments {
    pub(crate) fn run(&self, dialect: Dialect<'_>) -> Result<(), Failure> {
        let dialect = if self.json { Dialect::Corelane } else { dialect };
        dialect.print_deprecations()?;
        let load = self.load(dialect)?;
        if dialect.is_kafka() {
            self.create_missing_topic(&mut Admin::new(load.cluster.driver()))?;
        }
        wait_for_topic(&mut load.cluster.driver(), &self.topic)?;
        let began = wall_clock();
        let shows_progress = self.outcome.shows_progress();
        let interim = |window: &Report| {
            if shows_progress && !window.is_empty() {
                // A closed output must not stop the load, so write errors are ignored.
                let (records, rate) = (window.records, window.records_rate());
                let line = format!("{records} records arrived, {rate:.1} records/sec, {}.", quantiles(window));
                let _ = writeln!(std::io::stderr().lock(), "{line}");
            }
        };
        let arrived = end_to_end::run(&load, interim, &|number, latency| {
            if number.is_multiple_of(KAFKA_PROGRESS_RECORDS) {
                let _ = dialect.kafka_line(format_args!("{number}\t{:?}", latency.as_nanos() as f64 / 1e6));
            }
        });
        let Arrived { course, steady } =
            arrived.map_err(|error| Failure::new(format!("topic {}: {error}", self.topic)))?;
        self.length.check_measured(&steady)?;
        self.hgrm.write(&steady.latency_us)?;
        if self.json {
            writeln!(std::io::stdout().lock(), "{}", JsonReport::line(&self.topic, &steady)?)?;
        } else {
            let mut out = std::io::stdout().lock();
            // The first two lines are those of Kafka's tool, which reports percentiles in whole milliseconds.
            writeln!(out, "Avg latency: {:.4} ms", steady.mean_ms())?;
            let whole = [0.5, 0.99, 0.999].map(|quantile| steady.latency_ms(quantile) as u64);
            writeln!(out, "Percentiles: 50th = {}, 99th = {}, 99.9th = {}", whole[0], whole[1], whole[2])?;
            if !dialect.is_kafka() {
                writeln!(out, "{}", quantiles(&steady))?;
            }
        }
        self.outcome.explain_linger(load.producer.linger_ms);
        let checked = self.outcome.check(&steady);
        let run = Run::here("end-to-end", began.0, course.total, Some(steady), course.windows);
        self.outcome.keep(run, self.settings(&load), &load.cluster)?;
        checked
    }

    /// Kafka's tool does not leave that to the broker's defaults.
    fn create_missing_topic(&self, admin: &mut Admin) -> Result<(), Failure> {
        if admin.topics(None)?.iter().any(|topic| topic.name.as_deref() == Some(self.topic.as_str())) {
            return Ok(());
        }
        data_line(format!(
            "Topic \"{}\" does not exist. Will create topic with 1 partition(s) and replication factor = 1",
            self.topic
        ))?;
        let names = std::slice::from_ref(&self.topic);
        let template = CreatableTopic { num_partitions: 1, replication_factor: 1, ..CreatableTopic::default() };
        if let Err(failure) = topics::create(admin, names, &template, true).and_then(topics::Changed::first_failure) {
            data_line(format!("Creation of topic {} failed", self.topic))?;
            return Err(failure);
        }
        admin.await_topics(names);
        Ok(())
    }

    fn load(&self, dialect: Dialect<'_>) -> Result<EndToEndLoad, Failure> {
        let needs_numbers = !dialect.is_kafka() || self.throughput.0.is_some();
        if needs_numbers && self.record_size < NUMBER_BYTES {
            return Err(Failure::new(format!("--record-size {}: a value begins with its number", self.record_size))
                .remedy(format!("Use {NUMBER_BYTES} or more.")));
        }
        let mut properties = self.properties.read(&self.cluster)?;
        if dialect.is_kafka() {
            properties.overwrite(&["linger.ms"]);
        }
        let mut consumer = ConsumerOptions::default();
        properties.consumer(&mut consumer)?;
        // Like Kafka's tool, send each record at once.
        let producer = ProducerOptions { linger_ms: 0, ..ProducerOptions::default() };
        let load = EndToEndLoad {
            cluster: properties.cluster(&self.cluster, true)?,
            topic: self.topic.clone(),
            records: self.length.records_max(),
            duration: self.length.duration,
            warmup_records: self.warmup_records,
            record_bytes: self.record_size,
            keys: self.keys.unwrap_or(if self.record_key_size == 0 { Keys::None } else { Keys::Sequential(1) }),
            key_bytes: self.record_key_size,
            headers: self.headers.headers()?,
            readers: self.readers,
            placement: self.placement.placement(),
            interval: PROGRESS_INTERVAL,
            rate: self.throughput.0,
            producer: self.sending.options(&mut properties, producer)?,
            consumer,
            patience: Duration::from_millis(self.timeout),
        };
        properties.finish()?;
        Ok(load)
    }

    fn settings(&self, load: &EndToEndLoad) -> Settings {
        let mut settings = vec![
            setting("topic", &self.topic),
            setting("warmup-records", self.warmup_records),
            setting("throughput", self.throughput),
            setting("record-size", self.record_size),
            setting("keys", load.keys),
            setting("record-key-size", self.record_key_size),
            setting("readers", self.readers),
        ];
        settings.extend(self.length.settings());
        settings.extend(producer_settings(&load.producer));
        settings.push(setting("fetch.min.bytes", load.consumer.bytes_min));
        settings.push(setting("fetch.max.wait.ms", load.consumer.wait_ms_max));
        settings
    }
}
