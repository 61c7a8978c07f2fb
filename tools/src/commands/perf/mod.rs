//! `corelane perf`: whole workloads, and load generators with the options and output of Kafka's perf tools.

mod compare;
mod consumer;
mod date_format;
mod dialect;
mod end_to_end;
mod groups;
mod length;
mod metrics;
mod outcome;
mod payload_file;
mod producer;
mod run;
mod sending;
mod sink;

use clap::{Args, Subcommand};

use self::compare::CompareArguments;
pub(crate) use self::consumer::ConsumerArguments;
pub(crate) use self::dialect::Dialect;
pub(crate) use self::end_to_end::EndToEndArguments;
use self::groups::GroupsArguments;
pub(crate) use self::producer::ProducerArguments;
use self::run::RunArguments;
pub(crate) use self::sending::parse_kafka_rate;
use self::sink::SinkArguments;
use crate::support::failure::Failure;

/// Arguments of `corelane perf`.
#[derive(Args, Debug)]
pub struct Perf {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run a workload, find the highest rate within an SLO, or compare two clusters.
    Run(Box<RunArguments>),
    /// Send records and report throughput and latency, as kafka-producer-perf-test does.
    Producer(ProducerArguments),
    /// Read records and report throughput, as kafka-consumer-perf-test does.
    Consumer(ConsumerArguments),
    /// Time records from the producer to the consumer, as kafka-e2e-latency does.
    EndToEnd(EndToEndArguments),
    /// Measure how long many consumer groups take to join, replace one member each, and leave.
    Groups(GroupsArguments),
    /// Compare runs that were saved with --result.
    Compare(CompareArguments),
    /// Run a minimal stand-in for a broker, to find the limit of a load generator. It is not a broker and loses all
    /// data.
    Sink(SinkArguments),
}

impl Perf {
    pub fn run(&self) -> Result<(), Failure> {
        match &self.command {
            Command::Run(arguments) => arguments.run(),
            Command::Producer(arguments) => arguments.run(Dialect::Corelane),
            Command::Consumer(arguments) => arguments.run(Dialect::Corelane),
            Command::EndToEnd(arguments) => arguments.run(Dialect::Corelane),
            Command::Groups(arguments) => arguments.run(),
            Command::Compare(arguments) => arguments.run(),
            Command::Sink(arguments) => arguments.run(),
        }
    }
}
