//! Reads the workload files and Kafka driver files of the OpenMessaging Benchmark. Both are flat YAML mappings.

use std::collections::BTreeMap;
use std::str::FromStr;
use std::time::Duration;

use corelane_core::config::{Setting, parse_properties};
use saphyr_parser::{Event, Parser, ScalarStyle};

use super::records::{KeyOrder, Payload};
use super::{DriverSettings, Workload};

const WORKLOAD_FIELDS: &[&str] = &[
    "name",
    "topics",
    "partitionsPerTopic",
    "keyDistributor",
    "messageSize",
    "useRandomizedPayloads",
    "randomBytesRatio",
    "randomizedPayloadPoolSize",
    "payloadFile",
    "subscriptionsPerTopic",
    "producersPerTopic",
    "consumerPerSubscription",
    "producerRate",
    "consumerBacklogSizeGB",
    "backlogDrainRatio",
    "testDurationMinutes",
    "warmupDurationMinutes",
];
/// Fields of Redpanda's and AutoMQ's forks that only pace their output.
const OUTPUT_FIELDS: [&str; 2] = ["sampleRateMillis", "logIntervalMillis"];
/// Classes of the same name in the packages `tx` and `swarm` make another load.
const REDPANDA_DRIVER: &str = ".redpanda.RedpandaBenchmarkDriver";
const REDPANDA_COMMIT_INTERVAL_MS: u64 = 5_000;
const DRIVER_FIELDS: &[&str] = &[
    "name",
    "driverClass",
    "replicationFactor",
    "topicConfig",
    "commonConfig",
    "producerConfig",
    "consumerConfig",
    "reset",
];

/// The text names the file, and the line if there is one.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct FileError(String);

/// Parses a workload file. Each field that has no effect adds a line to `notices`.
///
/// # Errors
/// The text is malformed, or a field is unknown, missing or wrong.
pub fn workload(path: &str, text: &str, notices: &mut Vec<String>) -> Result<Workload, FileError> {
    let mut fields = Fields::parse(path, text)?;
    if fields.values.contains_key("driverClass") {
        return Err(FileError(format!("{path} is a driver file; name it with --driver, after a workload")));
    }
    for name in OUTPUT_FIELDS {
        if let Some((line, Some(_))) = fields.values.remove(name) {
            notices.push(fields.at(line, &format!("{name} has no effect here: the timeline has every second")).0);
        }
    }
    fields.refuse_unknown(WORKLOAD_FIELDS)?;
    let payload = match fields.take("useRandomizedPayloads", "true or false", boolean)? {
        Some(true) => Payload::Random {
            ratio: fields.ratio("randomBytesRatio")?.unwrap_or(0.0),
            count: fields.needed("randomizedPayloadPoolSize")?,
        },
        _ => {
            let file = fields.text("payloadFile");
            Payload::File(file.ok_or_else(|| fields.missing("payloadFile or useRandomizedPayloads"))?.into())
        }
    };
    let order = |text: &str| KeyOrder::ALL.into_iter().find(|order| order.name().eq_ignore_ascii_case(text));
    let minutes = |count: u64| Duration::from_secs(count.saturating_mul(60));
    let workload = Workload {
        name: fields.text("name").unwrap_or_else(|| path.to_owned()),
        topics: fields.needed("topics")?,
        partitions: fields.needed("partitionsPerTopic")?,
        producers: fields.needed("producersPerTopic")?,
        groups: fields.count("subscriptionsPerTopic")?.unwrap_or(0),
        consumers: fields.count("consumerPerSubscription")?.unwrap_or(0),
        keys: fields.take("keyDistributor", "NO_KEY, KEY_ROUND_ROBIN or RANDOM_NANO", order)?.unwrap_or(KeyOrder::None),
        record_bytes: fields.needed("messageSize")?,
        payload,
        rate: fields.count("producerRate")?.unwrap_or(0),
        backlog_bytes: fields.count::<u64>("consumerBacklogSizeGB")?.unwrap_or(0).saturating_mul(1 << 30),
        drain_ratio: fields.ratio("backlogDrainRatio")?.unwrap_or(1.0),
        warm_up: minutes(fields.count("warmupDurationMinutes")?.unwrap_or(1)),
        duration: minutes(fields.count("testDurationMinutes")?.unwrap_or(0)),
    };
    fields.finish("with this value of useRandomizedPayloads", notices);
    Ok(workload)
}

/// Parses a driver file. Each field that has no effect adds a line to `notices`.
///
/// # Errors
/// The text is malformed or for another system, or a field is unknown or wrong.
pub fn driver(path: &str, text: &str, notices: &mut Vec<String>) -> Result<DriverSettings, FileError> {
    let mut fields = Fields::parse(path, text)?;
    let of_redpanda = |class: &str| {
        if class.ends_with(REDPANDA_DRIVER) {
            Some(true)
        } else {
            class.ends_with(".KafkaBenchmarkDriver").then_some(false)
        }
    };
    let expected = "Kafka's driver or Redpanda's plain one; use a file of the folder driver-kafka";
    let is_redpanda = fields.take("driverClass", expected, of_redpanda)? == Some(true);
    if is_redpanda {
        notices.push(format!(
            "{path}: RedpandaBenchmarkDriver runs as Kafka's driver, but commits every \
             {REDPANDA_COMMIT_INTERVAL_MS} ms by default"
        ));
    }
    fields.refuse_unknown(DRIVER_FIELDS)?;
    let replicas = |text: &str| text.parse().ok().filter(|count| *count > 0);
    let settings = DriverSettings {
        name: fields.text("name"),
        replication_factor: fields.take("replicationFactor", "a whole number from 1 on", replicas)?,
        topic: fields.properties("topicConfig")?,
        common: fields.properties("commonConfig")?,
        producer: fields.properties("producerConfig")?,
        consumer: fields.properties("consumerConfig")?,
        commit_interval_ms: if is_redpanda { REDPANDA_COMMIT_INTERVAL_MS } else { 0 },
    };
    fields.finish("here: a run removes its own topics, and no others", notices);
    Ok(settings)
}

fn boolean(text: &str) -> Option<bool> {
    match text.to_ascii_lowercase().as_str() {
        "true" | "yes" | "on" => Some(true),
        "false" | "no" | "off" => Some(false),
        _ => None,
    }
}

/// The fields that have not been used yet.
struct Fields<'a> {
    path: &'a str,
    /// The line and the value of each field. `None` is YAML's null.
    values: BTreeMap<String, (usize, Option<String>)>,
}

impl<'a> Fields<'a> {
    /// Reads the parser's events, because a tree of values would expand aliases without a bound.
    fn parse(path: &'a str, text: &str) -> Result<Self, FileError> {
        let mut fields = Self { path, values: BTreeMap::new() };
        // The parser takes a NUL for the end of the text.
        if text.contains('\0') {
            return Err(FileError(format!("{path} is not a text file")));
        }
        let mut parser = Parser::new_from_str(text);
        let mut next = || match parser.next_event().transpose() {
            Ok(found) => Ok(found.map_or((Event::StreamEnd, 0), |(event, span)| (event, span.start.line()))),
            Err(error) => Err(FileError(format!("{path}:{}: invalid YAML: {}", error.marker().line(), error.info()))),
        };
        let mut is_in_mapping = false;
        loop {
            match next()? {
                (Event::StreamEnd, _) if fields.values.is_empty() => return Err(FileError(format!("{path} is empty"))),
                (Event::StreamEnd, _) => return Ok(fields),
                (Event::StreamStart | Event::DocumentStart(_) | Event::DocumentEnd, _) => {}
                (Event::MappingStart(..), _) if !is_in_mapping && fields.values.is_empty() => is_in_mapping = true,
                (Event::MappingEnd, _) => is_in_mapping = false,
                (Event::Scalar(name, ..), line) if is_in_mapping => {
                    let (Event::Scalar(value, style, ..), _) = next()? else {
                        return Err(fields.at(line, &format!("{name} takes one value, and no list, mapping or alias")));
                    };
                    let is_null = style == ScalarStyle::Plain && matches!(&*value, "" | "~" | "null");
                    let value = (!is_null).then(|| value.into_owned());
                    if let Some((first, _)) = fields.values.insert(name.to_string(), (line, value)) {
                        return Err(fields.at(line, &format!("{name} is already set in line {first}")));
                    }
                }
                (_, line) => return Err(fields.at(line, "expected one document, with lines such as `topics: 1`")),
            }
        }
    }

    fn at(&self, line: usize, problem: &str) -> FileError {
        FileError(format!("{}:{line}: {problem}", self.path))
    }

    fn missing(&self, name: &str) -> FileError {
        FileError(format!("{}: {name} is missing", self.path))
    }

    fn refuse_unknown(&self, known: &[&str]) -> Result<(), FileError> {
        let unknown = self.values.iter().filter(|(name, _)| !known.contains(&name.as_str()));
        let Some((name, (line, _))) = unknown.min_by_key(|(_, (line, _))| line) else { return Ok(()) };
        let is_near = |other: &&&str| strsim::levenshtein(&name.to_lowercase(), &other.to_lowercase()) <= 2;
        let advice = match known.iter().find(is_near) {
            Some(near) => format!("did you mean {near}?"),
            None => format!("the fields are {}", known.join(", ")),
        };
        Err(self.at(*line, &format!("unknown field {name}; {advice}")))
    }

    fn text(&mut self, name: &str) -> Option<String> {
        self.values.remove(name)?.1
    }

    fn take<T>(&mut self, name: &str, kind: &str, parse: impl Fn(&str) -> Option<T>) -> Result<Option<T>, FileError> {
        let Some((line, Some(value))) = self.values.remove(name) else { return Ok(None) };
        parse(value.trim()).map(Some).ok_or_else(|| self.at(line, &format!("{name}: `{value}` is not {kind}")))
    }

    /// YAML 1.1, which the benchmark reads, allows underscores in numbers.
    fn count<T: FromStr>(&mut self, name: &str) -> Result<Option<T>, FileError> {
        self.take(name, "a whole number from 0 on", |text| text.replace('_', "").parse().ok())
    }

    fn needed(&mut self, name: &str) -> Result<usize, FileError> {
        self.count(name)?.ok_or_else(|| self.missing(name))
    }

    fn ratio(&mut self, name: &str) -> Result<Option<f64>, FileError> {
        self.take(name, "a number from 0 to 1", |text| text.parse().ok().filter(|ratio| (0.0..=1.0).contains(ratio)))
    }

    fn properties(&mut self, name: &str) -> Result<Vec<Setting>, FileError> {
        let Some((line, Some(text))) = self.values.remove(name) else { return Ok(Vec::new()) };
        // The empty lines give each setting its line number in the file.
        parse_properties(self.path, &("\n".repeat(line) + &text))
            .map_err(|errors| FileError(errors.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n")))
    }

    fn finish(self, reason: &str, notices: &mut Vec<String>) {
        for (name, (line, _)) in self.values.iter().filter(|(_, (_, value))| value.is_some()) {
            notices.push(self.at(*line, &format!("{name} has no effect {reason}")).0);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SMALL: &str = "topics: 2\npartitionsPerTopic: 3\nproducersPerTopic: 1\nmessageSize: 1_024\npayloadFile: a\n";

    #[test]
    fn absent_fields_have_the_benchmarks_defaults() {
        let mut notices = Vec::new();
        let text = format!("---\n{SMALL}consumerBacklogSizeGB: 2 # GiB\nname: null\nrandomBytesRatio: 0.5");
        let read = workload("w", &text, &mut notices).unwrap();
        assert_eq!((read.topics, read.partitions, read.record_bytes, read.backlog_bytes), (2, 3, 1_024, 2 << 30));
        assert_eq!((read.keys, read.rate, read.drain_ratio, read.warm_up.as_secs()), (KeyOrder::None, 0, 1.0, 60));
        assert_eq!(notices, ["w:9: randomBytesRatio has no effect with this value of useRandomizedPayloads"]);
    }

    #[test]
    fn a_mistake_is_named_with_its_line() {
        for (line, error) in [
            ("producerrate: 1", "w:6: unknown field producerrate; did you mean producerRate?"),
            ("topics: 1", "w:6: topics is already set in line 1"),
            ("producerRate: -1", "w:6: producerRate: `-1` is not a whole number"),
            ("producerRate: [1]", "w:6: producerRate takes one value"),
            ("backlogDrainRatio: NaN", "w:6: backlogDrainRatio: `NaN` is not a number from 0 to 1"),
            ("---\nname: second", "w:7: expected one document"),
            ("name: a: b", "w:6: invalid YAML"),
            ("useRandomizedPayloads: yes", "w: randomizedPayloadPoolSize is missing"),
        ] {
            let found = workload("w", &format!("{SMALL}{line}"), &mut Vec::new()).unwrap_err().0;
            assert!(found.starts_with(error), "{found}");
        }
    }

    #[test]
    fn the_settings_of_a_driver_know_their_lines() {
        let read =
            driver("d", "topicConfig: |\n\nproducerConfig: |\n  acks=1\n\n  linger.ms=2", &mut Vec::new()).unwrap();
        assert_eq!(format!("{:?} {:?}", read.topic, read.producer), "[] [acks at d:4, linger.ms at d:6]");
    }
}
