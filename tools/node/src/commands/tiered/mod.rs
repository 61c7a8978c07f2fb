//! `corelane tiered`: the commands that read both a cluster and its object store.

mod objects;
mod rebuild;
mod records;
mod report;
mod verify;

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Args, Subcommand};
use corelane_tools::support::admin::Admin;
use corelane_tools::support::arguments::ClusterArguments;
use corelane_tools::support::broker_settings::BrokerSettings;
use corelane_tools::support::failure::Failure;
use corelane_tools::support::output::OutputArguments;

use self::objects::Objects;

/// Arguments of `corelane tiered`.
#[derive(Args, Debug)]
pub(crate) struct Tiered {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Find gaps in tiered logs, missing or damaged objects, and orphans. It changes nothing.
    ///
    /// The exit status is 0 if the store has all records that are not local, 3 if something is missing or damaged, and
    /// 1 if something could not be verified.
    Verify(Box<Verify>),
    /// List the remote segments again that __remote_log_metadata has lost, from their manifests. It deletes nothing.
    ///
    /// It leaves out deleted and diverged records. The exit status is 0 if all logs are complete, 3 if the store lacks
    /// records, and 1 if it could not tell which segments belong to a log.
    Rebuild(Box<Rebuild>),
}

#[derive(Args, Debug)]
struct Target {
    /// The settings of a broker, which name the store and its credentials.
    #[arg(value_name = "FILE", conflicts_with = "config")]
    file: Option<PathBuf>,
    #[command(flatten)]
    settings: BrokerSettings,
    #[command(flatten)]
    cluster: ClusterArguments,
}

#[derive(Args, Debug)]
struct Verify {
    /// Only these topics. By default, all tiered ones.
    #[arg(long, short = 't', value_name = "TOPIC", value_delimiter = ',')]
    topic: Vec<String>,
    /// Download every segment, and check the checksums and offsets of its batches, and its indexes.
    #[arg(long)]
    records: bool,
    #[command(flatten)]
    target: Target,
    #[command(flatten)]
    output: OutputArguments,
}

#[derive(Args, Debug)]
struct Rebuild {
    /// Print the plan, and change nothing.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    target: Target,
}

impl Tiered {
    pub(crate) fn run(self) -> Result<ExitCode, Failure> {
        match self.action {
            Action::Verify(arguments) => {
                let Verify { topic, records, target, output } = *arguments;
                let (mut admin, objects) = target.open()?;
                let report = verify::verify(&mut admin, objects, (!topic.is_empty()).then_some(&topic[..]), records)?;
                match report.print(output.json) {
                    // The exit status carries the result even if the output was closed.
                    Ok(()) | Err(Failure::OutputClosed) => Ok(report.exit_code()),
                    Err(failure) => Err(failure),
                }
            }
            Action::Rebuild(arguments) => {
                let Rebuild { dry_run, target } = *arguments;
                let (mut admin, objects) = target.open()?;
                match rebuild::rebuild(&mut admin, objects, dry_run) {
                    // Success would say that the list is complete.
                    Err(Failure::OutputClosed) => Ok(ExitCode::FAILURE),
                    other => other,
                }
            }
        }
    }
}

impl Target {
    fn open(self) -> Result<(Admin, Objects), Failure> {
        let (config, _) = self.settings.with_file(self.file).read()?;
        let remote = config.remote.as_ref().ok_or_else(|| {
            Failure::new("these settings have no tiered storage")
                .remedy("Name the settings file of a broker with remote.log.storage.system.enable=true.")
        })?;
        Ok((self.cluster.admin()?, Objects::open(&remote.store)?))
    }
}
