//! kafka-console-consumer.sh.

use std::path::PathBuf;

use clap::{ArgGroup, Args, Parser};
use corelane_client::{ConsumerOptions, IsolationLevel, MemberOptions, StartOffset};

use super::Bootstrap;
use crate::commands::consume::{Consume, Isolation, parse_offset};
use crate::records::console_format::ConsoleFormat;
use crate::records::print::Format;
use crate::support::arguments::{parse_pair, read_properties};
use crate::support::client_properties::Properties;
use crate::support::failure::Failure;
use crate::support::output::note;
use corelane_perf::report::wall_clock;

/// Print the records of topics.
#[derive(Debug, Parser)]
#[command(max_term_width = 100, group(ArgGroup::new("topics").required(true).args(["topic", "include"])))]
pub(super) struct ConsoleConsumer {
    /// Topic to read.
    #[arg(long, value_name = "TOPIC")]
    topic: Option<String>,
    /// Read the existing topics whose names match a regular expression.
    #[arg(long, value_name = "REGEX", alias = "whitelist", conflicts_with = "partition")]
    include: Option<String>,
    /// Group to read in; one of its own if none is named.
    #[arg(long, value_name = "GROUP", conflicts_with = "partition")]
    group: Option<String>,
    /// Partition to read.
    #[arg(long, value_name = "NUMBER")]
    partition: Option<i32>,
    /// Where to begin in the partition: an offset, earliest or latest.
    #[arg(long, value_name = "OFFSET", value_parser = parse_offset, requires = "partition")]
    offset: Option<StartOffset>,
    /// Start at the earliest record.
    #[arg(long, conflicts_with = "offset")]
    from_beginning: bool,
    /// Which records to print.
    #[arg(long, value_enum, value_name = "LEVEL")]
    isolation_level: Option<Isolation>,
    /// Skip records that cannot be deserialized.
    #[arg(long)]
    skip_message_on_error: bool,
    #[command(flatten)]
    console: ConsoleOptions,
}

/// The options that both console consumers have.
#[derive(Args, Debug)]
pub(super) struct ConsoleOptions {
    #[command(flatten)]
    bootstrap: Bootstrap,
    /// Stop after this many records.
    #[arg(long, value_name = "COUNT", value_parser = parse_limit, allow_negative_numbers = true)]
    max_messages: Option<Limit>,
    /// Stop when no record has arrived for this long.
    #[arg(long, value_name = "MS", value_parser = parse_limit, allow_negative_numbers = true)]
    timeout_ms: Option<Limit>,
    /// How records are printed, by the name of the class in any release of Kafka: DefaultMessageFormatter,
    /// LoggingMessageFormatter, NoOpMessageFormatter, OffsetsMessageFormatter, GroupMetadataMessageFormatter,
    /// TransactionLogMessageFormatter, ShareGroupStateMessageFormatter.
    #[arg(long, value_name = "CLASS")]
    formatter: Option<String>,
    /// A formatter property: print.timestamp, print.partition, print.offset, print.delivery, print.epoch,
    /// print.headers, print.key, print.value, key.separator, headers.separator, line.separator, null.literal;
    /// key.deserializer, value.deserializer and headers.deserializer name one of Kafka's classes.
    #[arg(long, alias = "property", value_name = "NAME=VALUE", value_parser = parse_pair)]
    formatter_property: Vec<(String, String)>,
    /// A file with formatter properties. --formatter-property overrides it.
    #[arg(long, value_name = "FILE")]
    formatter_config: Option<PathBuf>,
    /// The same as the property key.deserializer.
    #[arg(long, value_name = "CLASS")]
    key_deserializer: Option<String>,
    /// The same as the property value.deserializer.
    #[arg(long, value_name = "CLASS")]
    value_deserializer: Option<String>,
    /// Settings of Kafka's consumer, such as group.id=billing or fetch.max.wait.ms=100. Unsupported ones are
    /// listed in a notice.
    #[arg(long, alias = "consumer-property", value_name = "NAME=VALUE", value_parser = parse_pair)]
    command_property: Vec<(String, String)>,
}

/// A negative number on the command line means no limit.
type Limit = Option<u64>;

fn parse_limit(text: &str) -> Result<Limit, std::num::ParseIntError> {
    text.parse::<i64>().map(|number| u64::try_from(number).ok())
}

impl ConsoleConsumer {
    pub(super) fn run(&self) -> Result<(), Failure> {
        let (mut consume, mut properties) = self.console.consume("console-consumer", self.skip_message_on_error)?;
        consume.topic = self.topic.iter().cloned().collect();
        consume.include.clone_from(&self.include);
        consume.partition = self.partition.into_iter().collect();
        consume.group = group_id(self.group.as_ref(), &mut properties)?;
        if consume.group.is_some() && self.partition.is_some() {
            return Err(Failure::of_usage("Options group and partition cannot be specified together."));
        }
        consume.offset = self.start(&properties)?;

        let mut fetching = ConsumerOptions::default();
        properties.consumer(&mut fetching)?;
        consume.isolation_level = self.isolation_level.unwrap_or(match fetching.isolation {
            IsolationLevel::ReadCommitted => Isolation::ReadCommitted,
            IsolationLevel::ReadUncommitted => Isolation::ReadUncommitted,
        });
        consume.fetching = fetching;
        let mut member = MemberOptions::new("", Default::default());
        let mut start = consume.offset.unwrap_or(StartOffset::Latest);
        properties.member(&mut member, &mut start)?;
        if self.partition.is_none() {
            consume.offset = Some(start);
        }
        if consume.group.is_none() && member.instance_id.is_some() {
            // Like Kafka's tool, generate a group for each run.
            consume.group = Some(format!("console-consumer-{}", wall_clock().0 % 100_000));
        }
        consume.membership = Some(member);
        properties.finish()?;
        consume.run()
    }

    /// The start offset that the options select.
    fn start(&self, properties: &Properties) -> Result<Option<StartOffset>, Failure> {
        match properties.get("auto.offset.reset") {
            Some(reset) if self.from_beginning && reset != "earliest" => Err(Failure::of_usage(format!(
                "Can't simultaneously specify --from-beginning and 'auto.offset.reset={reset}', please remove one option"
            ))),
            _ if self.from_beginning => Ok(Some(StartOffset::Earliest)),
            _ => Ok(self.offset),
        }
    }
}

/// The group id. `--group` and the `group.id` property must agree.
pub(super) fn group_id(option: Option<&String>, properties: &mut Properties) -> Result<Option<String>, Failure> {
    match (option, properties.text("group.id")) {
        (Some(option), Some(property)) if *option != property => Err(Failure::of_usage(format!(
            "The group ids provided in different places (directly using '--group', via '--command-property', or via \
             '--command-config') do not match. Detected group ids: '{option}', '{property}'"
        ))),
        (option, property) => Ok(option.cloned().or(property)),
    }
}

impl ConsoleOptions {
    /// Returns the command without its topics and group, and the remaining properties.
    pub(super) fn consume(&self, client_id: &str, skips_failures: bool) -> Result<(Consume, Properties), Failure> {
        let mut consume = Consume::with_format(Format::Console(self.format(skips_failures)?));
        consume.max_messages = self.max_messages.flatten();
        consume.timeout_ms = self.timeout_ms.flatten();
        consume.reports_count = true;
        let (cluster, mut properties) = self.bootstrap.with_properties(client_id, &self.command_property)?;
        consume.cluster = cluster;
        consume.waits_for_topics = true;
        consume.creates_topics = true;
        properties.switch("allow.auto.create.topics", &mut consume.creates_topics)?;
        Ok((consume, properties))
    }

    fn format(&self, skips_failures: bool) -> Result<ConsoleFormat, Failure> {
        let class = self.formatter.as_deref().unwrap_or("DefaultMessageFormatter");
        let mut format = ConsoleFormat::of_class(class).map_err(|why| Failure::new(format!("--formatter: {why}")))?;
        format.skips_failures = skips_failures;
        let mut properties = self.formatter_config.as_deref().map(read_properties).transpose()?.unwrap_or_default();
        let named = [("key.deserializer", &self.key_deserializer), ("value.deserializer", &self.value_deserializer)];
        properties.extend(named.iter().filter_map(|(name, class)| Some(((*name).to_owned(), (*class).clone()?))));
        properties.extend(self.formatter_property.iter().cloned());
        for (name, value) in properties {
            let is_known = format
                .set(&name, &value)
                .map_err(|why| Failure::new(format!("--formatter-property: {name}: {why}")))?;
            if !is_known {
                note(format!("--formatter-property: without effect here: {name}"));
            }
        }
        Ok(format)
    }
}
