//! Stand-ins for Kafka's tools. Called through a link such as kafka-topics.sh, the program accepts that tool's options
//! and prints in its layout. An unsupported option is rejected by name, never ignored. Exit statuses and error output
//! match the tool's too (`failure_style`).

mod acls;
mod advice;
mod client_metrics;
mod cluster;
mod configs;
mod consumer;
mod delegation_tokens;
mod dump_log;
mod failure_style;
mod features;
mod groups;
mod home;
mod offsets;
mod old_releases;
mod perf;
mod producer;
mod reassign;
mod server;
mod share_consumer;
mod storage;
mod streams_reset;
mod topics;
mod transactions;

use std::error::Error as _;
use std::ffi::OsString;
use std::io::Write;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::error::{ContextKind, ErrorKind};
use clap::{ArgMatches, Args, Parser};
use corelane_client::Address;

use self::advice::Advice;
use self::failure_style::FailureStyle;
pub use self::home::KafkaHome;
use self::old_releases::Call;
pub use self::server::ServerStart;
use crate::support::admin::Admin;
use crate::support::arguments::ClusterArguments;
use crate::support::client_properties::Properties;
use crate::support::failure::{Failure, exit_code};

/// The cluster that a tool works on.
#[derive(Args, Debug)]
pub(crate) struct Bootstrap {
    /// Bootstrap brokers, separated by commas.
    #[arg(long, value_name = "HOST:PORT", required = true, value_delimiter = ',', value_parser = Address::parse)]
    bootstrap_server: Vec<Address>,
    /// A file with settings of Kafka's clients. Unsupported ones are listed in a notice.
    #[arg(long, value_name = "FILE", aliases = ["producer.config", "consumer.config"])]
    command_config: Option<PathBuf>,
}

impl Bootstrap {
    fn cluster(&self) -> Result<ClusterArguments, Failure> {
        let (cluster, properties) = self.with_properties("corelane", &[])?;
        properties.finish()?;
        Ok(cluster)
    }

    /// Returns the connection arguments with `name` as the default client id, and the remaining properties.
    fn with_properties(
        &self,
        name: &str,
        pairs: &[(String, String)],
    ) -> Result<(ClusterArguments, Properties), Failure> {
        let mut properties = Properties::read(self.command_config.as_deref(), pairs)?;
        let cluster =
            properties.reach(ClusterArguments::of(self.bootstrap_server.clone()).client_id(name.to_owned()))?;
        Ok((cluster, properties))
    }

    fn admin(&self) -> Result<Admin, Failure> {
        self.cluster()?.admin()
    }
}

/// The cluster of a tool that also works through the controllers (KIP-919).
#[derive(Args, Debug)]
pub(crate) struct BootstrapOrControllers {
    /// Bootstrap brokers, separated by commas.
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',', value_parser = Address::parse)]
    #[arg(required_unless_present = "bootstrap_controller", conflicts_with = "bootstrap_controller")]
    bootstrap_server: Vec<Address>,
    /// Bootstrap controllers, separated by commas.
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',', value_parser = Address::parse)]
    bootstrap_controller: Vec<Address>,
    /// A file with settings of Kafka's clients. Unsupported ones are listed in a notice.
    #[arg(long, value_name = "FILE", aliases = ["producer.config", "consumer.config"])]
    command_config: Option<PathBuf>,
}

impl BootstrapOrControllers {
    fn names_controllers(&self) -> bool {
        !self.bootstrap_controller.is_empty()
    }

    fn admin(&self) -> Result<Admin, Failure> {
        self.connect(&self.bootstrap().cluster()?)
    }

    /// For a `--command-config` that is a node's settings file. Most of it is not for a client, and gets no notice.
    fn admin_by_node_settings(&self) -> Result<Admin, Failure> {
        self.connect(&self.bootstrap().with_properties("corelane", &[])?.0)
    }

    fn bootstrap(&self) -> Bootstrap {
        let addresses = if self.names_controllers() { &self.bootstrap_controller } else { &self.bootstrap_server };
        Bootstrap { bootstrap_server: addresses.clone(), command_config: self.command_config.clone() }
    }

    fn connect(&self, cluster: &ClusterArguments) -> Result<Admin, Failure> {
        let admin = cluster.admin()?;
        if self.names_controllers() { admin.through_controllers() } else { Ok(admin) }
    }
}

/// A tool's name, and the function that runs it on a command line that starts with that name.
type Tool = (&'static str, fn(Vec<OsString>) -> Result<Result<(), Failure>, clap::Error>);

const TOOLS: &[Tool] = &[
    ("kafka-topics", |line| Ok(parse::<topics::Topics>(line)?.run())),
    ("kafka-console-producer", |line| Ok(parse::<producer::ConsoleProducer>(line)?.run())),
    ("kafka-console-consumer", |line| Ok(parse::<consumer::ConsoleConsumer>(line)?.run())),
    ("kafka-consumer-groups", |line| Ok(parse::<groups::ConsumerGroups>(line)?.run())),
    ("kafka-console-share-consumer", |line| Ok(parse::<share_consumer::ConsoleShareConsumer>(line)?.run())),
    ("kafka-share-groups", |line| Ok(parse::<groups::ShareGroups>(line)?.run())),
    ("kafka-streams-groups", |line| Ok(parse::<groups::StreamsGroups>(line)?.run())),
    ("kafka-configs", |line| parse_with_matches::<configs::Configs>(line).map(|(it, matches)| it.run(&matches))),
    ("kafka-acls", |line| Ok(parse::<acls::Acls>(line)?.run())),
    ("kafka-get-offsets", |line| Ok(parse::<offsets::GetOffsets>(line)?.run())),
    ("kafka-delete-records", |line| Ok(parse::<offsets::DeleteRecords>(line)?.run())),
    ("kafka-log-dirs", |line| Ok(parse::<cluster::LogDirs>(line)?.run())),
    ("kafka-dump-log", |line| Ok(parse::<dump_log::DumpLog>(line)?.run())),
    ("kafka-broker-api-versions", |line| Ok(parse::<cluster::BrokerApiVersions>(line)?.run())),
    ("kafka-cluster", |line| Ok(parse::<cluster::ClusterTool>(line)?.run())),
    ("kafka-metadata-quorum", |line| Ok(parse::<cluster::MetadataQuorum>(line)?.run())),
    ("kafka-producer-perf-test", perf::producer),
    ("kafka-consumer-perf-test", perf::consumer),
    ("kafka-e2e-latency", perf::end_to_end),
    ("kafka-features", |line| Ok(parse::<features::Features>(line)?.run())),
    ("kafka-groups", |line| Ok(parse::<groups::Groups>(line)?.run())),
    ("kafka-reassign-partitions", |line| Ok(parse::<reassign::Reassign>(line)?.run())),
    ("kafka-leader-election", |line| Ok(parse::<reassign::LeaderElection>(line)?.run())),
    ("kafka-storage", |line| Ok(parse::<storage::Storage>(line)?.run())),
    ("kafka-server-stop", |line| Ok(parse::<server::ServerStop>(line)?.run())),
    ("kafka-transactions", |line| Ok(parse::<transactions::Transactions>(line)?.run())),
    ("kafka-delegation-tokens", |line| Ok(parse::<delegation_tokens::DelegationTokens>(line)?.run())),
    ("kafka-client-metrics", |line| Ok(parse::<client_metrics::ClientMetrics>(line)?.run())),
    ("kafka-streams-application-reset", |line| Ok(parse::<streams_reset::StreamsReset>(line)?.run())),
];

/// The names of all scripts that the program answers to, without `.sh`.
fn script_names() -> impl Iterator<Item = &'static str> {
    let tools = TOOLS.iter().map(|(name, _)| *name).chain([server::START]);
    tools.chain(old_releases::SCRIPTS.iter().copied()).chain(advice::SCRIPTS.iter().map(|(name, _)| *name))
}

/// Formats a list as Java does: `[a, b]`.
fn java_list(items: impl IntoIterator<Item = impl ToString>) -> String {
    format!("[{}]", items.into_iter().map(|item| item.to_string()).collect::<Vec<_>>().join(", "))
}

/// The Kafka release that these tools imitate. Scripts check it to know which options exist.
const KAFKA_VERSION: &str = "4.3.1";

/// Kafka's tools with subcommands exit with success after `--help`. The others exit with a failure.
const HELP_IS_NO_FAILURE: &[&str] = &["kafka-storage", "kafka-features", "kafka-metadata-quorum"];

/// Parses a tool's arguments. As in Kafka's tools, a prefix of an option is accepted. `run` handles `--version`.
fn parse<T: Parser>(line: Vec<OsString>) -> Result<T, clap::Error> {
    parse_with_matches(line).map(|(parsed, _)| parsed)
}

fn parse_with_matches<T: Parser>(line: Vec<OsString>) -> Result<(T, ArgMatches), clap::Error> {
    let mut command = T::command().disable_version_flag(true).infer_long_args(true);
    let matches = command.try_get_matches_from_mut(line)?;
    Ok((T::from_arg_matches(&matches).map_err(|error| error.format(&mut command))?, matches))
}

/// Runs the tool that the program was called as. Returns `None` if the name is not one of Kafka's tools.
pub fn run(line: Vec<OsString>) -> Option<ExitCode> {
    let mut call = Call::of(line).filter(|call| call.name.starts_with("kafka-") || Advice::of(&call.name).is_some())?;
    Some(run_script(&mut call).unwrap_or_else(|failure| exit_code(Err(failure), &call.name)))
}

fn run_script(call: &mut Call) -> Result<ExitCode, Failure> {
    call.translate_script()?;
    if let Some(advice) = Advice::of(&call.name) {
        return Ok(advice.print(&call.name));
    }
    let Some(tool) = TOOLS.iter().find(|(name, _)| *name == call.name) else {
        return Err(Failure::new(format!("corelane cannot stand in for {}", call.name))
            .remedy(format!("{} lists the names that it knows.", advice::PAGE)));
    };
    call.translate_options()?;
    Ok(run_tool(*tool, call.line()))
}

fn run_tool((name, tool): Tool, line: Vec<OsString>) -> ExitCode {
    if line.iter().any(|argument| argument == "--version" || (argument == "-v" && name == "kafka-transactions")) {
        let _ = writeln!(std::io::stdout(), "{KAFKA_VERSION} (Corelane {})", env!("CARGO_PKG_VERSION"));
        return ExitCode::SUCCESS;
    }
    let style = match name {
        "kafka-client-metrics" => FailureStyle::ClientMetrics,
        "kafka-topics" => FailureStyle::Topics,
        "kafka-consumer-groups" => FailureStyle::Groups { kind: "consumer", status: 0 },
        "kafka-share-groups" => FailureStyle::Groups { kind: "share", status: 0 },
        "kafka-streams-groups" => FailureStyle::Groups { kind: "streams", status: 1 },
        "kafka-acls" => FailureStyle::Acls,
        _ => FailureStyle::Stderr,
    };
    match tool(line) {
        Ok(outcome) => style.exit_code(outcome, name),
        // Kafka's tool validates values only when it uses them, and then exits with success.
        Err(error) if matches!(style, FailureStyle::Groups { .. }) && is_of_value(&error) => {
            style.exit_code(Err(Failure::new(error.source().map_or_else(String::new, ToString::to_string))), name)
        }
        Err(error) if error.use_stderr() || HELP_IS_NO_FAILURE.contains(&name) => {
            let _ = error.print();
            ExitCode::from(u8::from(error.use_stderr()))
        }
        Err(help) => {
            crate::support::output::note(help);
            ExitCode::FAILURE
        }
    }
}

fn is_of_value(error: &clap::Error) -> bool {
    let argument = error.get(ContextKind::InvalidArg).map(ToString::to_string).unwrap_or_default();
    error.kind() == ErrorKind::ValueValidation && !argument.starts_with("--bootstrap-server")
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    #[test]
    fn every_command_line_is_consistent() {
        topics::Topics::command().debug_assert();
        producer::ConsoleProducer::command().debug_assert();
        consumer::ConsoleConsumer::command().debug_assert();
        groups::ConsumerGroups::command().debug_assert();
        share_consumer::ConsoleShareConsumer::command().debug_assert();
        groups::ShareGroups::command().debug_assert();
        groups::StreamsGroups::command().debug_assert();
        configs::Configs::command().debug_assert();
        acls::Acls::command().debug_assert();
        offsets::GetOffsets::command().debug_assert();
        offsets::DeleteRecords::command().debug_assert();
        dump_log::DumpLog::command().debug_assert();
        cluster::LogDirs::command().debug_assert();
        cluster::BrokerApiVersions::command().debug_assert();
        cluster::ClusterTool::command().debug_assert();
        cluster::MetadataQuorum::command().debug_assert();
        features::Features::command().debug_assert();
        perf::ProducerPerf::command().debug_assert();
        perf::ConsumerPerf::command().debug_assert();
        perf::EndToEndLatency::command().debug_assert();
        groups::Groups::command().debug_assert();
        reassign::Reassign::command().debug_assert();
        reassign::LeaderElection::command().debug_assert();
        storage::Storage::command().debug_assert();
        transactions::Transactions::command().debug_assert();
        delegation_tokens::DelegationTokens::command().debug_assert();
        client_metrics::ClientMetrics::command().debug_assert();
        streams_reset::StreamsReset::command().debug_assert();
        server::ServerStop::command().debug_assert();
    }

    #[test]
    fn only_tools_that_there_are_are_stood_in_for() {
        assert!(run(vec!["corelane".into()]).is_none());
        assert!(run(vec!["/usr/bin/kafka-unknown.sh".into()]).is_some());
    }
}
