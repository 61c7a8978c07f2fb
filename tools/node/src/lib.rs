//! The `corelane` command: starts a broker, and works with any Kafka-compatible one.
//!
//! This crate has the command line, and the commands that need the server. The others are in `corelane_tools`.

mod command_line;
mod commands;
mod container;
mod draft;
mod forming;
mod logging;
mod own_store;
mod protection;
mod web_server;

use std::process::ExitCode;

use clap::{Parser, Subcommand};
use clap_complete::Shell;
use corelane_server::sys::linux::let_stop_signals_end_the_process;
use corelane_tools::commands::{
    acls, bundle, certificates, cluster, configs, consume, delete_records, format, groups, log_dump, offsets, perf,
    produce, profile, quotas, schemas, topics, transactions, users,
};
use corelane_tools::kafka_tools::{self, ServerStart};
use corelane_tools::support::failure::exit_code;
use corelane_tools::support::java_options::apply_kerberos_file;

use crate::command_line::completion;
use crate::commands::{check, log_replay, setup, start, tiered, web};

/// A Kafka-compatible event broker, and the tools to work with one.
///
/// The options -b, --profile and --command-config may stand before a command. Options for MS and BYTES take units, such
/// as 30s and 1MiB.
#[derive(Debug, Parser)]
#[command(name = "corelane", version, propagate_version = true, max_term_width = 100)]
struct CommandLine {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Start a broker.
    Start(start::Start),
    /// Make this machine a member of a cluster, or give its node another disk.
    ///
    /// With the package, run it as root, and it starts the service. It deletes no data. Without --cluster, --join or
    /// --add-disk, it only records the ids of a member beside its settings file, and lets the service write to the
    /// directory of tiered storage.
    Setup(setup::Setup),
    /// Prepare the data directories of a broker or controller of a cluster.
    Format(format::Format),
    /// Make the folders bin/ and config/ of Kafka's archive, so that Kafka's tutorials work as typed.
    KafkaHome(kafka_tools::KafkaHome),
    /// List, create, describe, change and delete topics.
    Topics(topics::Topics),
    /// Send lines of the standard input as records.
    Produce(produce::Produce),
    /// Print the records of a topic.
    Consume(consume::Consume),
    /// List, print, register and delete the schemas of a schema registry.
    #[command(alias = "schema")]
    Schemas(schemas::Schemas),
    /// List, describe and delete consumer, share and streams groups, and reset their offsets.
    Groups(groups::Groups),
    /// List, describe and end transactions.
    Transactions(transactions::Transactions),
    /// Describe and change the settings of topics, brokers and groups.
    Configs(configs::Configs),
    /// List, set and remove quotas of clients.
    Quotas(quotas::Quotas),
    /// List, add and remove the ACLs for authorization.
    Acls(acls::Acls),
    /// List the users of SCRAM authentication, set their passwords, and remove them.
    Users(users::Users),
    /// Create TLS and mTLS certificates for a broker and its clients, with matching settings.
    ///
    /// They are signed by an authority of your own, for development and tests.
    Certificates(certificates::Certificates),
    /// Print the start or end offsets of partitions, or the offsets for a timestamp.
    Offsets(offsets::Offsets),
    /// Delete the records before an offset.
    Records(delete_records::Records),
    /// Check, grow and change a cluster, move its replicas, or run one on this machine.
    Cluster(cluster::Cluster),
    /// Verify the remote segments of tiered storage, or rebuild their list.
    Tiered(tiered::Tiered),
    /// Serve the web console for a cluster of Corelane or Apache Kafka.
    ///
    /// If --command-config has SASL but no sasl.jaas.config, users log in as themselves. Otherwise they log in as
    /// admin, with the password in the environment variable CORELANE_CONSOLE_PASSWORD or one that is printed at the
    /// start.
    Console(web::Console),
    /// Serve a schema registry for a cluster of Corelane or Apache Kafka.
    ///
    /// If --command-config has SASL but no sasl.jaas.config, users log in as themselves. Otherwise there is no
    /// authentication.
    Registry(web::Registry),
    /// Explain the files of a data directory, or replay its journals.
    #[command(subcommand)]
    Log(Log),
    /// Find causes of latency on this machine.
    ///
    /// Run it as the broker runs: as its user, in its container. The exit status is 0 if nothing costs latency, 1 if
    /// something does, and 2 if the arguments or settings are wrong, or the object store of tiered storage fails.
    Check(check::Check),
    /// Collect the facts for a bug report in one text file, without secrets or records.
    ///
    /// It has the cluster's health, and the settings, metrics and last warnings of each broker that answers. It needs
    /// no quorum.
    Bundle(bundle::Bundle),
    /// Put load on a broker and measure it.
    Perf(Box<perf::Perf>),
    /// Keep the address and the credentials of a cluster under a name.
    #[command(alias = "profiles")]
    Profile(profile::Profile),
    /// Print a shell completion script. In bash, zsh and fish it also completes topics, groups and profiles.
    Completions {
        /// The shell.
        #[arg(value_enum)]
        shell: Shell,
    },
}

#[derive(Debug, Subcommand)]
enum Log {
    /// Explain files of a data directory. Nothing is written; a broker may be running.
    Dump(log_dump::Dump),
    /// Write the records of a crashed broker's journals to their segments.
    ///
    /// Afterwards Kafka or an older release can open the directory. A start of this release does the same by itself.
    Replay(log_replay::Replay),
}

/// Runs the command that the arguments of the process name. `--version` prints `version`.
pub fn run(version: &'static str) -> ExitCode {
    if let Err(error) = apply_kerberos_file() {
        return exit_code(Err(error.into()), "corelane");
    }
    // The command of a container would ignore Ctrl-C and `docker stop`.
    if std::process::id() == 1
        && let Err(error) = let_stop_signals_end_the_process()
    {
        return exit_code(Err(error.into()), "corelane");
    }
    corelane_admin::install_panic_hook();
    corelane_server::settings::PROGRAM_VERSION.get_or_init(|| version);
    let levels = logging::start();
    let line = match ServerStart::of(std::env::args_os().collect()) {
        ServerStart::Background(outcome) => return exit_code(outcome, "kafka-server-start"),
        ServerStart::Foreground(line) => line,
        ServerStart::Other(line) => match kafka_tools::run(line.clone()) {
            Some(code) => return code,
            None => line,
        },
    };
    if let Some(code) = completion::run(&line) {
        return code;
    }
    let outcome = match command_line::parse(line, version).unwrap_or_else(|error| error.exit()).command {
        Command::Start(start) => start.run(levels),
        Command::Setup(setup) => setup.run(),
        Command::Format(format) => format.run(),
        Command::KafkaHome(home) => home.run(),
        Command::Topics(topics) => topics.run(),
        Command::Produce(produce) => produce.run(),
        Command::Consume(consume) => consume.run(),
        Command::Schemas(schemas) => schemas.run(),
        Command::Groups(groups) => groups.run(),
        Command::Transactions(transactions) => transactions.run(),
        Command::Configs(configs) => configs.run(),
        Command::Quotas(quotas) => quotas.run(),
        Command::Acls(acls) => acls.run(),
        Command::Users(users) => users.run(),
        Command::Certificates(certificates) => certificates.run(),
        Command::Offsets(offsets) => offsets.run(),
        Command::Records(records) => records.run(),
        Command::Cluster(cluster) => {
            return cluster.run().unwrap_or_else(|failure| exit_code(Err(failure), "corelane"));
        }
        Command::Tiered(tiered) => {
            return tiered.run().unwrap_or_else(|failure| exit_code(Err(failure), "corelane"));
        }
        Command::Console(console) => console.run(),
        Command::Registry(registry) => registry.run(),
        Command::Log(Log::Dump(dump)) => dump.run(),
        Command::Log(Log::Replay(replay)) => replay.run(),
        Command::Check(check) => return check.run(),
        Command::Bundle(bundle) => bundle.run(version),
        Command::Perf(perf) => perf.run(),
        Command::Profile(profile) => profile.run(),
        Command::Completions { shell } => completion::print_script(shell),
    };
    exit_code(outcome, "corelane")
}

/// Parses a command line without running it. The first word is the program's name.
///
/// # Errors
/// The program would print this error or help page and end.
pub fn check_arguments(line: &[&str]) -> Result<(), clap::Error> {
    command_line::parse(line.iter().map(Into::into).collect(), env!("CARGO_PKG_VERSION")).map(drop)
}
