//! Arguments that loads share: producer settings, record contents, rates and CPU pinning.

use std::ops::RangeInclusive;
use std::path::PathBuf;

use clap::{ArgGroup, Args};
use corelane_client::{Acks, ProducerOptions};
use corelane_perf::payload::{Keys, RecordHeaders, RecordSpec, Sizes, Values};
use corelane_perf::run_file::Settings;
use corelane_perf::workers::{CPUS_MAX, Placement};

use super::dialect::Dialect;
use super::payload_file::read_values;
use crate::support::client_properties::Properties;
use crate::support::failure::Failure;
use crate::support::producer_options::{CodecName, parse_acks};
use crate::support::value_error::ValueError;

/// Producer settings. The defaults are those of Kafka's Java producer.
#[derive(Args, Debug)]
pub(super) struct SendingArguments {
    /// Codec of the batches (compression.type).
    #[arg(long, short = 'z', value_enum, value_name = "CODEC")]
    codec: Option<CodecName>,
    /// Acknowledgements to wait for: none (0), the leader's (1) or those of all in-sync replicas.
    #[arg(long, alias = "producer-acks", value_name = "0|1|all", value_parser = parse_acks, allow_hyphen_values = true)]
    acks: Option<Acks>,
    /// Milliseconds that a batch waits for more records (linger.ms) [default: 5, and 0 for end-to-end].
    #[arg(long, value_name = "MS")]
    linger_ms: Option<u64>,
    /// Bytes of a batch, before compression (batch.size).
    #[arg(long, value_name = "BYTES")]
    batch_size: Option<usize>,
}

impl SendingArguments {
    /// Applies `properties` to `options`, and then these flags.
    pub(super) fn options(
        &self,
        properties: &mut Properties,
        mut options: ProducerOptions,
    ) -> Result<ProducerOptions, Failure> {
        properties.producer(&mut options)?;
        if let Some(codec) = self.codec {
            if codec.codec() != options.compression.codec {
                options.compression.level = None;
            }
            options.compression.codec = codec.codec();
        }
        options.acks = self.acks.unwrap_or(options.acks);
        options.linger_ms = self.linger_ms.unwrap_or(options.linger_ms);
        options.batch_bytes_max = self.batch_size.unwrap_or(options.batch_bytes_max);
        Ok(options)
    }
}

/// A setting for the result file.
pub(super) fn setting(name: &str, value: impl ToString) -> (String, String) {
    (name.to_owned(), value.to_string())
}

/// The producer settings for the result file, under Kafka's names.
pub(super) fn producer_settings(options: &ProducerOptions) -> Settings {
    let acks = match options.acks {
        Acks::None => "0",
        Acks::Leader => "1",
        Acks::All => "all",
    };
    let mut settings = vec![
        setting("acks", acks),
        setting("enable.idempotence", options.is_idempotent && options.acks == Acks::All),
        setting("compression.type", format!("{:?}", options.compression.codec).to_lowercase()),
    ];
    if let Some(level) = options.compression.level {
        settings.push(setting("compression level", level));
    }
    settings.extend([
        setting("linger.ms", options.linger_ms),
        setting("batch.size", options.batch_bytes_max),
        setting("max.request.size", options.request_bytes_max),
        setting("buffer.memory", options.buffer_bytes_max),
        setting("max.in.flight.requests.per.connection", options.in_flight_max),
    ]);
    settings
}

/// The contents of the generated records.
#[derive(Args, Debug)]
#[command(group(ArgGroup::new("value").required(true).args(["record_size", "payload_file", "payload_monotonic"])))]
pub(super) struct RecordArguments {
    /// Bytes of each record's value: 1024, or uniform:100-2000, or normal:1000,200 (mean and standard deviation).
    #[arg(long, value_name = "SIZE")]
    record_size: Option<Sizes>,
    /// File of values; each record gets a random one.
    #[arg(long, value_name = "FILE")]
    payload_file: Option<PathBuf>,
    /// Regular expression that separates the values of --payload-file.
    #[arg(long, value_name = "REGEX", default_value = "\\r?\\n")]
    payload_delimiter: String,
    /// Values are numbers, each one larger than the last.
    #[arg(long)]
    payload_monotonic: bool,
    /// Keys of the records: none, sequential:COUNT, uniform:COUNT or zipf:COUNT,EXPONENT.
    #[arg(long, value_name = "KEYS", default_value = "none")]
    keys: Keys,
    /// Bytes of each key, which is a zero-padded number.
    #[arg(long, value_name = "BYTES", default_value_t = 16, value_parser = parse_key_size)]
    key_size: usize,
    #[command(flatten)]
    headers: HeaderArguments,
    /// Seed of the random keys and values.
    #[arg(long, value_name = "NUMBER", default_value_t = 0)]
    seed: u64,
}

fn parse_key_size(text: &str) -> Result<usize, ValueError> {
    let size = text.parse().ok().filter(|size| *size <= 32_767);
    size.ok_or(ValueError::Expected("a number of bytes up to 32767"))
}

/// Headers of records.
#[derive(Args, Debug)]
pub(super) struct HeaderArguments {
    /// Headers of each record.
    #[arg(long, value_name = "COUNT", default_value_t = 0)]
    num_headers: usize,
    /// Bytes of each header's name.
    #[arg(long, value_name = "BYTES", default_value_t = 0)]
    record_header_key_size: usize,
    /// Bytes of each header's value; -1 is a null.
    #[arg(long, value_name = "BYTES", default_value_t = 0, allow_hyphen_values = true)]
    record_header_size: i64,
}

impl HeaderArguments {
    pub(super) fn headers(&self) -> Result<RecordHeaders, Failure> {
        let value_bytes = match self.record_header_size {
            -1 => None,
            bytes => Some(usize::try_from(bytes).map_err(|_| {
                Failure::new(format!("--record-header-size {bytes}: it is a number of bytes, or -1 for a null"))
            })?),
        };
        Ok(RecordHeaders::new(self.num_headers, self.record_header_key_size, value_bytes))
    }
}

impl RecordArguments {
    pub(super) fn spec(&self, dialect: Dialect<'_>) -> Result<RecordSpec, Failure> {
        let values = match (&self.record_size, &self.payload_file) {
            (Some(sizes), _) => Values::Random(*sizes),
            (None, Some(path)) => Values::Given(read_values(path, &self.payload_delimiter, dialect)?),
            (None, None) => Values::Monotonic,
        };
        let headers = self.headers.headers()?;
        Ok(RecordSpec { keys: self.keys, key_bytes: self.key_size, values, headers, seed: self.seed })
    }

    /// These arguments, for the result file.
    pub(super) fn settings(&self) -> Settings {
        let value = match (&self.record_size, &self.payload_file) {
            (Some(sizes), _) => setting("record-size", sizes),
            (None, Some(path)) => setting("payload-file", path.display()),
            (None, None) => setting("payload-monotonic", true),
        };
        let headers = setting("num-headers", self.headers.num_headers);
        vec![value, setting("keys", self.keys), headers, setting("seed", self.seed)]
    }
}

/// Where threads run.
#[derive(Args, Debug)]
pub(super) struct PlacementArguments {
    /// Processors to pin the load's threads to, round-robin, such as 0,1 or 4-7. By default, threads are not pinned.
    #[arg(long, value_name = "NUMBERS", value_delimiter = ',', value_parser = parse_cpus)]
    cpus: Vec<RangeInclusive<usize>>,
}

impl PlacementArguments {
    pub(super) fn placement(&self) -> Placement {
        Placement(self.cpus.iter().cloned().flatten().collect())
    }
}

fn parse_cpus(text: &str) -> Result<RangeInclusive<usize>, ValueError> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    match (first.parse(), last.parse()) {
        (Ok(first), Ok(last)) if first <= last && last - first < CPUS_MAX => Ok(first..=last),
        _ => Err(ValueError::Expected("a processor's number, or a range such as 4-7")),
    }
}

/// Records per second. `None` is no limit.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Rate(pub(super) Option<f64>);

/// Parses a rate. As in Kafka's tools, -1 is no limit.
pub(super) fn parse_rate(text: &str) -> Result<Rate, ValueError> {
    match text.parse::<f64>() {
        Ok(-1.0) => Ok(Rate(None)),
        Ok(rate) if rate > 0.0 && rate.is_finite() => Ok(Rate(Some(rate))),
        _ => Err(ValueError::Expected("a number of records a second above 0, or -1 for no limit")),
    }
}

/// Kafka's tool takes every negative rate as no limit.
pub(crate) fn parse_kafka_rate(text: &str) -> Result<Rate, ValueError> {
    if text.parse::<f64>().is_ok_and(|rate| rate < 0.0) { Ok(Rate(None)) } else { parse_rate(text) }
}

impl std::fmt::Display for Rate {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}", self.0.unwrap_or(-1.0))
    }
}

pub(super) fn parse_threads(text: &str) -> Result<usize, ValueError> {
    let count = text.parse().ok().filter(|count| (1..=1_000).contains(count));
    count.ok_or(ValueError::CountOutOfRange { max: 1_000 })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rate_is_a_number_or_none() {
        assert_eq!(parse_rate("-1").unwrap().0, None);
        assert_eq!(parse_rate("5000").unwrap().0, Some(5_000.0));
        assert_eq!(parse_rate("0.5").unwrap().0, Some(0.5));
        for bad in ["0", "-2", "fast", "", "NaN", "inf"] {
            assert!(parse_rate(bad).is_err(), "{bad}");
        }
    }
}
