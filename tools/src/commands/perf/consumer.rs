//! `corelane perf consumer`.

use std::collections::BTreeSet;
use std::io::Write;
use std::time::Duration;

use clap::{ArgGroup, Args};
use corelane_blocking_client::driver::{Cluster, SocketBuffers};
use corelane_client::{ConsumerOptions, MemberOptions, StartOffset};
use corelane_core::base::Timestamp;
use corelane_core::compact::CompactCollect;
use corelane_perf::consumer::{self, Consumed, ConsumerLoad, Read};
use corelane_perf::report::wall_clock;
use corelane_perf::run_file::{Run, Settings};
use corelane_perf::slo::Measured;
use jiff::ZonedDateTime;
use serde::Serialize;

use super::date_format::DateFormat;
use super::dialect::Dialect;
use super::length::LengthArguments;
use super::metrics::MetricsTable;
use super::outcome::OutcomeArguments;
use super::sending::{PlacementArguments, Rate, parse_rate, parse_threads, setting};
use crate::cluster::topics::wait_for_topic;
use crate::support::arguments::ClusterArguments;
use crate::support::client_properties::PropertyArguments;
use crate::support::failure::Failure;
use crate::support::name_pattern::{NamePattern, included_topics};
use crate::support::output::note;

/// The default of kafka-consumer-perf-test.
const RECEIVE_BUFFER_BYTES: usize = 2_097_152;
/// Kafka's tool replaces these settings with its options. So an application's file does not make it commit offsets in
/// that application's group.
const OVERWRITTEN: &[&str] = &["group.id", "auto.offset.reset", "max.partition.fetch.bytes", "receive.buffer.bytes"];
const HEADER: &str = "start.time, end.time, data.consumed.in.MB, MB.sec, data.consumed.in.nMsg, nMsg.sec, \
                      rebalance.time.ms, fetch.time.ms, fetch.MB.sec, fetch.nMsg.sec";
const DETAILED_HEADER: &str = "time, threadId, data.consumed.in.MB, MB.sec, data.consumed.in.nMsg, nMsg.sec, \
                               rebalance.time.ms, fetch.time.ms, fetch.MB.sec, fetch.nMsg.sec";

/// Arguments of `corelane perf consumer`.
#[derive(Args, Debug)]
#[command(group(ArgGroup::new("topics").required(true).args(["topic", "include"])))]
pub(crate) struct ConsumerArguments {
    #[command(flatten)]
    cluster: ClusterArguments,
    /// Topic to read, or several, separated by commas.
    #[arg(long, short = 't', value_name = "TOPIC", value_delimiter = ',')]
    topic: Vec<String>,
    /// Read the existing topics whose names match a regular expression.
    #[arg(long, value_name = "REGEX")]
    include: Option<String>,
    #[command(flatten)]
    length: LengthArguments,
    /// Maximum records per second, of all consumers together; -1 is no limit.
    #[arg(long, value_name = "RATE", default_value = "-1", value_parser = parse_rate, allow_hyphen_values = true)]
    throughput: Rate,
    /// Group to read in. By default a new one.
    #[arg(long, value_name = "GROUP")]
    group: Option<String>,
    /// Start at the end of partitions without a committed offset. The default is the earliest record.
    #[arg(long)]
    from_latest: bool,
    /// Consumers that share the topics, each with connections and a thread of its own.
    #[arg(long, value_name = "COUNT", default_value = "1", value_parser = parse_threads)]
    consumers: usize,
    /// Bytes per partition in a fetch response (max.partition.fetch.bytes) [default: 1048576].
    #[arg(long, value_name = "BYTES", value_parser = clap::value_parser!(i32).range(1..))]
    fetch_size: Option<i32>,
    /// Size of the socket's receive buffer (receive.buffer.bytes) [default: 2097152].
    #[arg(long, value_name = "BYTES")]
    socket_buffer_size: Option<usize>,
    /// Milliseconds without a record after which it gives up.
    #[arg(long, value_name = "MS", default_value_t = 10_000)]
    timeout: u64,
    /// Report each interval instead of only the total.
    #[arg(long)]
    show_detailed_stats: bool,
    /// Milliseconds of a reporting interval.
    #[arg(long, value_name = "MS", default_value_t = 5_000, value_parser = clap::value_parser!(u64).range(1..))]
    reporting_interval: u64,
    /// Omit the column names.
    #[arg(long)]
    hide_header: bool,
    /// Format of times, as a pattern of Java's SimpleDateFormat.
    #[arg(long, value_name = "FORMAT", default_value = "yyyy-MM-dd HH:mm:ss:SSS")]
    date_format: DateFormat,
    /// Verify that `corelane perf producer` generated every value from this seed, and report the first mismatch.
    #[arg(long, value_name = "SEED")]
    check_values: Option<u64>,
    #[command(flatten)]
    placement: PlacementArguments,
    #[command(flatten)]
    properties: PropertyArguments,
    #[command(flatten)]
    outcome: OutcomeArguments,
    /// Print the result as a JSON object.
    #[arg(long, short = 'J', conflicts_with = "show_detailed_stats")]
    json: bool,
}

/// The result, with stable names.
#[derive(Serialize)]
struct Outcome<'a> {
    topic: &'a str,
    group: &'a str,
    start_ms: i64,
    end_ms: i64,
    records: u64,
    bytes: u64,
    seconds: f64,
    rebalance_seconds: f64,
}

impl ConsumerArguments {
    pub(crate) fn run(&self, dialect: Dialect<'_>) -> Result<(), Failure> {
        let dialect = if self.json { Dialect::Corelane } else { dialect };
        dialect.print_deprecations()?;
        let began = wall_clock();
        let load = self.load(began, dialect)?;
        let group = &load.member.group;
        for topic in &load.member.topics {
            match wait_for_topic(&mut load.cluster.driver(), topic) {
                // Scripts start Kafka's tool before the broker, or before the producer that creates the topic.
                Err(failure) if dialect.is_kafka() && failure.code().is_none_or(|code| code.is_retriable()) => {
                    note(format!("WARN {failure}"));
                }
                other => drop(other?),
            }
        }
        let time = |at| self.date_format.write(&zoned(at));
        if !self.hide_header && !self.json {
            let header = if self.show_detailed_stats { DETAILED_HEADER } else { HEADER };
            writeln!(std::io::stdout().lock(), "{header}")?;
        }
        let shows_progress = !self.show_detailed_stats && self.outcome.shows_progress();
        let mut reported = Consumed::default();
        let result = consumer::run(&load, |total, window| {
            // A closed output must not stop the load, so write errors are ignored.
            if self.show_detailed_stats {
                // Kafka's tool reports only when records arrive.
                if dialect.is_kafka() && window.records == 0 {
                    return;
                }
                let window = total.since(&std::mem::replace(&mut reported, *total));
                let columns = columns(total, &window, window.seconds);
                let _ = writeln!(std::io::stdout().lock(), "{}, 0, {columns}", time(wall_clock()));
            } else if shows_progress {
                let megabytes = window.bytes_rate() / 1_048_576.0;
                let (records, rate) = (total.records, window.records_rate());
                let line = format!("{records} records read, {rate:.1} records/sec ({megabytes:.2} MB/sec).");
                let _ = writeln!(std::io::stderr().lock(), "{line}");
            }
        });
        let Read { total, windows, traffic, metrics } =
            result.map_err(|error| Failure::new(format!("group {group}: {error}")))?;
        let ended = wall_clock();
        let complete = self.check_complete(total.records);
        if complete.is_err() {
            dialect.kafka_line(format!(
                "WARNING: Exiting before consuming the expected number of records: timeout ({} ms) exceeded. \
                 You can use the --timeout option to increase the timeout.",
                self.timeout
            ))?;
        }
        let mut out = std::io::stdout().lock();
        let topic = load.member.topics.iter().cloned().collect::<Vec<_>>().join(",");
        if self.json {
            let result = Outcome {
                topic: &topic,
                group,
                start_ms: began.0,
                end_ms: ended.0,
                records: total.records,
                bytes: total.bytes,
                seconds: total.seconds,
                rebalance_seconds: total.rebalance_seconds,
            };
            writeln!(out, "{}", serde_json::to_string(&result).map_err(std::io::Error::other)?)?;
        } else if !self.show_detailed_stats {
            let row = columns(&total, &total, total.seconds);
            writeln!(out, "{}, {}, {row}", time(began), time(ended))?;
        }
        drop(out);
        if self.properties.print_metrics {
            let client_id = &load.cluster.client.client_id;
            let mut table = MetricsTable::new("consumer-metrics", client_id, &traffic, total.seconds);
            match dialect {
                Dialect::Corelane => table.row("records-consumed-total", total.records as f64),
                Dialect::Kafka(_) => table.add_consumer(&traffic, &metrics),
            }
            table.print()?;
        }
        if !dialect.is_kafka() || self.outcome.has_objectives() {
            complete?;
        }
        let checked = self.outcome.check(&total);
        let run = Run::here("consumer", began.0, total.report(), None, windows);
        self.outcome.keep(run, self.settings(&load, &topic), &load.cluster)?;
        checked
    }

    fn check_complete(&self, records: u64) -> Result<(), Failure> {
        let (missing, ms) = (self.length.records_max().saturating_sub(records), self.timeout);
        match self.length.duration {
            None if missing > 0 => {
                Err(Failure::new(format!("{missing} records did not come: nothing did for {ms} ms"))
                    .remedy("Read fewer with --num-records, or wait longer with --timeout."))
            }
            Some(_) if records == 0 => Err(Failure::new(format!("no record came for {ms} ms"))
                .remedy("Write to the topic, or wait longer with --timeout.")),
            _ => Ok(()),
        }
    }

    fn load(&self, began: Timestamp, dialect: Dialect<'_>) -> Result<ConsumerLoad, Failure> {
        let mut properties = self.properties.read(&self.cluster)?;
        let mut creates_topics = dialect.is_kafka();
        if dialect.is_kafka() {
            properties.overwrite(OVERWRITTEN);
            properties.switch("allow.auto.create.topics", &mut creates_topics)?;
        }
        let mut cluster = properties.cluster(&self.cluster, creates_topics)?;
        dialect.name_client(&mut cluster, "perf-consumer-client");
        dialect.check_servers(&cluster)?;
        let SocketBuffers { receive_bytes, .. } = &mut cluster.buffers;
        *receive_bytes = self.socket_buffer_size.or(*receive_bytes).or(Some(RECEIVE_BUFFER_BYTES));
        let mut start = StartOffset::Earliest;
        let mut member = MemberOptions::new(&format!("perf-consumer-{}", began.0), self.topics(&cluster, dialect)?);
        properties.member(&mut member, &mut start)?;
        if let Some(group) = &self.group {
            member.group.clone_from(group);
        }
        if self.from_latest {
            start = StartOffset::Latest;
        }
        let mut options = ConsumerOptions::default();
        properties.consumer(&mut options)?;
        options.partition_bytes_max = self.fetch_size.unwrap_or(options.partition_bytes_max);
        options.reset = Some(start);
        properties.finish()?;
        Ok(ConsumerLoad {
            cluster,
            member,
            consumers: self.consumers,
            placement: self.placement.placement(),
            options,
            start,
            records: self.length.records_max(),
            duration: self.length.duration,
            rate: self.throughput.0,
            patience_ms: self.timeout,
            interval: Duration::from_millis(self.reporting_interval),
            check: self.check_values,
            outlasts_outages: dialect.is_kafka(),
        })
    }

    fn topics(&self, cluster: &Cluster, dialect: Dialect<'_>) -> Result<BTreeSet<String>, Failure> {
        match &self.include {
            // The load meets the cause of a failure again, and decides how to end.
            Some(include) if dialect.is_kafka() => {
                let topics = NamePattern::of_expression(include)?.topics(cluster.driver());
                Ok(topics.inspect_err(|failure| note(format!("WARN {failure}"))).unwrap_or_default())
            }
            Some(include) => included_topics(include, cluster.driver()),
            None => Ok(self.topic.iter().cloned().collect_set()),
        }
    }

    fn settings(&self, load: &ConsumerLoad, topic: &str) -> Settings {
        let mut settings = vec![
            setting("topic", topic),
            setting("throughput", self.throughput),
            setting("consumers", self.consumers),
            setting("fetch.min.bytes", load.options.bytes_min),
            setting("fetch.max.wait.ms", load.options.wait_ms_max),
            setting("fetch.max.bytes", load.options.bytes_max),
            setting("max.partition.fetch.bytes", load.options.partition_bytes_max),
            setting("check.crcs", load.options.check_crc),
        ];
        settings.extend(self.length.settings());
        settings
    }
}

/// The columns after the time: the totals, and the rates of `window`.
fn columns(total: &Consumed, window: &Consumed, seconds: f64) -> String {
    let per = |amount: f64, seconds: f64| if seconds > 0.0 { amount / seconds } else { 0.0 };
    let fetch = window.fetch_seconds();
    format!(
        "{:.4}, {:.4}, {}, {:.4}, {:.0}, {:.0}, {:.4}, {:.4}",
        total.megabytes(),
        per(window.megabytes(), seconds),
        total.records,
        per(window.records as f64, seconds),
        window.rebalance_seconds * 1e3,
        fetch * 1e3,
        per(window.megabytes(), fetch),
        per(window.records as f64, fetch),
    )
}

/// A time in the machine's own zone.
fn zoned(at: Timestamp) -> ZonedDateTime {
    let at = jiff::Timestamp::from_millisecond(at.0).unwrap_or_default();
    ZonedDateTime::new(at, jiff::tz::TimeZone::system())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_those_of_kafkas_tool() {
        let total = Consumed { records: 1_000, bytes: 10_485_760, seconds: 2.5, rebalance_seconds: 0.5 };
        assert_eq!(columns(&total, &total, 2.5), "10.0000, 4.0000, 1000, 400.0000, 500, 2000, 5.0000, 500.0000");
        assert_eq!(HEADER.split(", ").count(), 2 + columns(&total, &total, 2.5).split(", ").count());
    }
}
