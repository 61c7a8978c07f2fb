//! Reads the workload and its payload, and applies the flags that scale it.

use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use corelane_client::{Unit, UnitError};
use corelane_core::text_file::decode_text;
use corelane_perf::run_file::Settings;
use corelane_perf::workload::file::{self, FileError};
use corelane_perf::workload::limits::{self, FILE_BYTES_MAX};
use corelane_perf::workload::records::{Payload, Records};
use corelane_perf::workload::{BUILT_IN, DriverSettings, Workload};

use super::settings::RunSettings;
use crate::commands::perf::sending::setting;
use crate::support::failure::Failure;
use crate::support::output::{counted, escaped, note};

#[derive(Args, Debug)]
pub(super) struct WorkloadArguments {
    /// A workload file of the OpenMessaging Benchmark, or one of keys, bulk, fan-out, many-producers, durable and
    /// backlog. The flags below replace its values.
    workload: PathBuf,
    /// Records a second, of all producers together. A search begins there.
    #[arg(long, value_name = "RECORDS/S", value_parser = clap::value_parser!(u64).range(1..))]
    rate: Option<u64>,
    /// The measured time of each cluster, such as 30s or 5m. With a backlog it begins when that has been read.
    #[arg(long, value_name = "DURATION", value_parser = parse_seconds)]
    duration: Option<Duration>,
    /// The time of load before anything is measured [default: the workload's, and at most --duration].
    #[arg(long, value_name = "DURATION", value_parser = parse_seconds, alias = "warmup")]
    warm_up: Option<Duration>,
    /// The size of the backlog, such as 500MB, or 0 for none.
    #[arg(long, value_name = "AMOUNT", value_parser = parse_size)]
    backlog: Option<u64>,
    /// Topics.
    #[arg(long, value_name = "COUNT")]
    topics: Option<usize>,
    /// Partitions of each topic.
    #[arg(long, value_name = "COUNT")]
    partitions: Option<usize>,
    /// Producers of each topic.
    #[arg(long, value_name = "COUNT")]
    producers: Option<usize>,
    /// Consumer groups of each topic.
    #[arg(long, value_name = "COUNT")]
    groups: Option<usize>,
    /// Consumers of each group.
    #[arg(long, value_name = "COUNT")]
    consumers: Option<usize>,
    /// Bytes of each value. Random values then replace a payload file.
    #[arg(long, value_name = "BYTES")]
    record_size: Option<usize>,
}

impl WorkloadArguments {
    /// Returns the workload, and the settings of a built-in one.
    pub(super) fn read(&self) -> Result<(Workload, DriverSettings), Failure> {
        let (given, settings) = match self.workload.to_str().and_then(Workload::built_in) {
            Some(built_in) => built_in,
            None if self.workload.try_exists().is_ok_and(|exists| !exists) => {
                let failure = Failure::new(format!("{}: there is no such file or workload", self.workload.display()));
                return Err(failure.remedy(format!("The built-in workloads are {}.", BUILT_IN.join(", "))));
            }
            None => (read_yaml(&self.workload, file::workload)?, DriverSettings::default()),
        };
        let payload = match (given.payload, self.record_size) {
            (Payload::File(_) | Payload::Random { ratio: 1.0, .. }, Some(bytes)) => Payload::incompressible(bytes),
            (payload, _) => payload,
        };
        let workload = Workload {
            topics: self.topics.unwrap_or(given.topics),
            partitions: self.partitions.unwrap_or(given.partitions),
            producers: self.producers.unwrap_or(given.producers),
            groups: self.groups.unwrap_or(given.groups),
            consumers: self.consumers.unwrap_or(given.consumers),
            record_bytes: self.record_size.unwrap_or(given.record_bytes),
            rate: self.rate.unwrap_or(given.rate),
            backlog_bytes: self.backlog.unwrap_or(given.backlog_bytes),
            warm_up: self.warm_up.unwrap_or(given.warm_up.min(self.duration.unwrap_or(Duration::MAX))),
            duration: self.duration.unwrap_or(given.duration),
            payload,
            ..given
        };
        limits::check(&workload).map_err(|error| Failure::new(error.to_string()))?;
        Ok((workload, settings))
    }

    pub(super) fn records(&self, workload: &Workload) -> Result<Records, Failure> {
        let bytes = workload.record_bytes;
        let name = match &workload.payload {
            Payload::Random { ratio, count } => return Ok(Records::random(bytes, *ratio, *count)),
            Payload::File(name) => name,
        };
        // The benchmark's files name payloads from the root of its repository.
        let file = std::fs::canonicalize(&self.workload).unwrap_or_default();
        let mut places = std::iter::once(name.clone()).chain(file.ancestors().skip(1).map(|folder| folder.join(name)));
        let path = places.find(|path| path.is_file()).ok_or_else(|| {
            Failure::new(format!(
                "payloadFile {} is not in this folder, beside the workload or above it",
                name.display()
            ))
            .remedy(format!("Put it there, or send random values with --record-size {bytes}."))
        })?;
        let value = read_start(&path, bytes as u64 + 1)?;
        if value.len() != bytes {
            let size = path.metadata()?.len();
            return Err(Failure::new(format!("{} has {size} bytes, but messageSize is {bytes}", path.display())));
        }
        Ok(Records::of_value(value))
    }
}

type Parse<T> = fn(&str, &str, &mut Vec<String>) -> Result<T, FileError>;

/// Reads a workload file or a driver file, and prints its notices.
pub(super) fn read_yaml<T>(path: &Path, parse: Parse<T>) -> Result<T, Failure> {
    let name = path.display().to_string();
    let bytes = read_start(path, FILE_BYTES_MAX + 1)?;
    if bytes.len() as u64 > FILE_BYTES_MAX {
        return Err(Failure::new(format!("{name}: a workload or driver file has at most {FILE_BYTES_MAX} bytes")));
    }
    let text = decode_text(&bytes).map_err(|error| Failure::from(error).during(&name))?;
    let mut notices = Vec::new();
    let parsed = parse(&name, &text, &mut notices);
    notices.iter().for_each(note);
    parsed.map_err(|error| Failure::new(error.to_string()))
}

fn read_start(path: &Path, bytes_max: u64) -> Result<Vec<u8>, Failure> {
    let mut bytes = Vec::new();
    let read = File::open(path).and_then(|file| file.take(bytes_max).read_to_end(&mut bytes));
    read.map(|_| bytes).map_err(|error| Failure::from(error).during(&path.display().to_string()))
}

pub(super) fn parse_seconds(text: &str) -> Result<Duration, UnitError> {
    if text == "0" { Ok(Duration::ZERO) } else { Unit::Seconds.parse(text).map(Duration::from_secs) }
}

fn parse_size(text: &str) -> Result<u64, UnitError> {
    if text == "0" { Ok(0) } else { Unit::Bytes.parse(text) }
}

pub(super) fn summary(workload: &Workload, settings: &RunSettings, threads: usize) -> String {
    format!(
        "{}: {} of {} with {}, {}, {} in {}, values of {} bytes, {}",
        escaped(&workload.name),
        counted(workload.topics, "topic"),
        counted(workload.partitions, "partition"),
        counted(settings.replication_factor.unwrap_or(1).unsigned_abs().into(), "replica"),
        counted(workload.producer_count(), "producer"),
        counted(workload.consumer_count(), "consumer"),
        counted(workload.topics * workload.groups, "group"),
        workload.record_bytes,
        counted(threads, "load thread"),
    )
}

pub(super) fn describe(workload: &Workload) -> Settings {
    let payload = match &workload.payload {
        Payload::File(path) => path.display().to_string(),
        Payload::Random { ratio, count } => format!("{}, {:.0} % random", counted(*count, "value"), ratio * 100.0),
    };
    vec![
        setting("workload", &workload.name),
        setting("topics", workload.topics),
        setting("partitions of each topic", workload.partitions),
        setting("producers of each topic", workload.producers),
        setting("groups of each topic", workload.groups),
        setting("consumers of each group", workload.consumers),
        setting("keys", workload.keys.name()),
        setting("bytes of each value", workload.record_bytes),
        setting("payload", payload),
        setting("records a second", workload.rate),
        setting("backlog in bytes", workload.backlog_bytes),
        setting("warm-up in seconds", workload.warm_up.as_secs()),
        setting("duration in seconds", workload.duration.as_secs()),
    ]
}
