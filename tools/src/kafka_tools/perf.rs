//! kafka-producer-perf-test.sh, kafka-consumer-perf-test.sh and kafka-e2e-latency.sh. They run the loads of `corelane
//! perf`, whose options are a superset of theirs.

use std::ffi::OsString;

use clap::{Parser, value_parser};
use corelane_client::Acks;
use corelane_perf::payload::Sizes;

use super::parse;
use crate::commands::perf::{ConsumerArguments, Dialect, EndToEndArguments, ProducerArguments, parse_kafka_rate};
use crate::support::failure::Failure;
use crate::support::value_error::ValueError;

/// Deprecated options, and the lines that Kafka's tools print for them on the standard output.
const PRODUCER_DEPRECATIONS: [(&str, &str); 2] = [
    (
        "--producer-props",
        "Option --producer-props has been deprecated and will be removed in a future version. \
         Use --command-property instead.",
    ),
    (
        "--producer.config",
        "Option --producer.config has been deprecated and will be removed in a future version. \
         Use --command-config instead.",
    ),
];
const CONSUMER_DEPRECATIONS: [(&str, &str); 2] = [
    ("--messages", "Warning: --messages is deprecated. Use --num-records instead."),
    ("--consumer.config", "Warning: --consumer.config is deprecated. Use --command-config instead."),
];
const POSITIONAL_DEPRECATION: &str = "WARNING: Positional argument usage is deprecated and will be removed in Apache \
    Kafka 5.0. Please use named arguments instead: --bootstrap-server, --topic, --num-records, --producer-acks, \
    --record-size, --command-config";

fn deprecations(line: &[OsString], all: &[(&str, &'static str)]) -> Vec<&'static str> {
    let has = |option: &str| line.iter().any(|word| word.to_string_lossy().split('=').next() == Some(option));
    all.iter().filter(|(option, _)| has(option)).map(|(_, text)| *text).collect()
}

/// Send records and report throughput and latency.
#[derive(Debug, Parser)]
#[command(max_term_width = 100, args_override_self = true)]
#[command(mut_arg("throughput", |option| option.value_parser(parse_kafka_rate)))]
#[command(mut_arg("record_size", |option| option.value_parser(parse_record_size)))]
#[command(mut_arg("warmup_records", |option| option.value_parser(parse_warmup).allow_negative_numbers(true)))]
pub(super) struct ProducerPerf {
    #[command(flatten)]
    arguments: ProducerArguments,
}

fn parse_record_size(text: &str) -> Result<Sizes, ValueError> {
    match text.parse::<Sizes>().map_err(|error| ValueError::Other(error.into()))? {
        Sizes::Fixed(0) => Err(ValueError::NotPositive(text.to_owned())),
        sizes => Ok(sizes),
    }
}

/// A negative count means no warm-up.
fn parse_warmup(text: &str) -> Result<u64, ValueError> {
    text.parse::<i64>().map(|count| count.max(0).unsigned_abs()).map_err(|_| ValueError::NotANumber(text.to_owned()))
}

pub(super) fn producer(line: Vec<OsString>) -> Result<Result<(), Failure>, clap::Error> {
    let deprecations = deprecations(&line, &PRODUCER_DEPRECATIONS);
    Ok(parse::<ProducerPerf>(line)?.arguments.run(Dialect::Kafka(&deprecations)))
}

/// Read records and report throughput.
#[derive(Debug, Parser)]
#[command(max_term_width = 100)]
#[command(mut_arg("num_records", |option| option.value_parser(value_parser!(u64))))]
pub(super) struct ConsumerPerf {
    #[command(flatten)]
    arguments: ConsumerArguments,
}

pub(super) fn consumer(line: Vec<OsString>) -> Result<Result<(), Failure>, clap::Error> {
    let deprecations = deprecations(&line, &CONSUMER_DEPRECATIONS);
    Ok(parse::<ConsumerPerf>(line)?.arguments.run(Dialect::Kafka(&deprecations)))
}

/// Converts the positional arguments of older releases of kafka-e2e-latency.sh to named options.
fn by_name(line: Vec<OsString>) -> Vec<OsString> {
    const NAMES: [&str; 6] =
        ["--bootstrap-server", "--topic", "--num-records", "--producer-acks", "--record-size", "--command-config"];
    let arguments = line.len().saturating_sub(1);
    let has_names = line.iter().skip(1).any(|argument| argument.to_string_lossy().starts_with('-'));
    if has_names || !(5..=6).contains(&arguments) {
        return line;
    }
    let mut arguments = line.into_iter();
    let program = arguments.next();
    let named = NAMES.iter().zip(arguments).flat_map(|(name, value)| [OsString::from(name), value]);
    program.into_iter().chain(named).collect()
}

/// Time records from the producer to the consumer.
#[derive(Debug, Parser)]
#[command(max_term_width = 100)]
#[command(mut_arg("acks", |option| option.value_parser(parse_awaited_acks).value_name("1|all")))]
pub(super) struct EndToEndLatency {
    #[command(flatten)]
    arguments: EndToEndArguments,
}

fn parse_awaited_acks(text: &str) -> Result<Acks, ValueError> {
    match text {
        "1" => Ok(Acks::Leader),
        "all" => Ok(Acks::All),
        _ => Err(ValueError::Expected("1 or all")),
    }
}

pub(super) fn end_to_end(line: Vec<OsString>) -> Result<Result<(), Failure>, clap::Error> {
    let named = by_name(line.clone());
    let deprecations: &[&str] = if named == line { &[] } else { &[POSITIONAL_DEPRECATION] };
    Ok(parse::<EndToEndLatency>(named)?.arguments.run(Dialect::Kafka(deprecations)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn positional_arguments_get_their_names() {
        let line = |text: &str| text.split(' ').map(OsString::from).collect::<Vec<_>>();
        let named =
            "kafka-e2e-latency --bootstrap-server h:1 --topic t --num-records 5 --producer-acks 1 --record-size 8";
        assert_eq!(by_name(line("kafka-e2e-latency h:1 t 5 1 8")), line(named));
        assert_eq!(by_name(line("kafka-e2e-latency h:1 t 5 1 8 f")), line(&format!("{named} --command-config f")));
        for kept in ["kafka-e2e-latency h:1 t", named, "kafka-e2e-latency --help"] {
            assert_eq!(by_name(line(kept)), line(kept));
        }
        assert!(EndToEndLatency::try_parse_from(by_name(line("kafka-e2e-latency h:1 t 5 1 8"))).is_ok());
    }
}
