//! `corelane start --dev`: a single node for development and tests.

mod ready_file;
mod settings;
mod temporary;

use std::path::PathBuf;

use clap::Args;
use corelane_server::sys::linux::{block_signals, skip_syncs};
use corelane_tools::support::broker_settings::BrokerSettings;
use corelane_tools::support::config_providers;
use corelane_tools::support::failure::Failure;

pub(super) use self::ready_file::ReadyFile;
use self::temporary::TemporaryDirectory;
use crate::forming::{Startup, is_member};

/// The options of a broker for development and tests.
#[derive(Args, Debug)]
#[command(next_help_heading = "Development and tests")]
pub(super) struct Dev {
    /// Run a single node with one shard, no rebalance delay, the console and the schema registry. These two take the
    /// ports 8080 and 8081 if the broker's is 9092, and free ports otherwise.
    #[arg(id = "dev", long = "dev", group = "mode", conflicts_with_all = ["from_environment", "recover_quorum"])]
    #[arg(conflicts_with_all = ["host", "join_file"])]
    pub(super) is_on: bool,
    /// With --dev: keep the data in a new temporary directory, never fsync them, and remove them at the stop.
    #[arg(long, requires = "dev", conflicts_with_all = ["member", "from_environment", "recover_quorum"])]
    temporary: bool,
    /// With --dev: write the addresses and the console's login to this file as JSON, once everything serves. The file
    /// appears atomically, and is removed at the stop.
    #[arg(long, value_name = "PATH", requires = "dev")]
    #[arg(conflicts_with_all = ["member", "from_environment", "recover_quorum"])]
    ready_file: Option<PathBuf>,
}

/// The files that last as long as the broker. Dropping this removes them.
#[derive(Default)]
pub(super) struct DevFiles {
    pub(super) ready_file: Option<ReadyFile>,
    directory: Option<TemporaryDirectory>,
}

impl Dev {
    /// Reads the settings, and prepares the files that the flags ask for.
    pub(super) fn read(&self, arguments: &BrokerSettings, port: Option<u16>) -> Result<(Startup, DevFiles), Failure> {
        let mut file = arguments.file()?.unwrap_or_default();
        let mut overrides = arguments.overrides()?;
        config_providers::resolve_together(&mut [&mut file, &mut overrides]);
        // From here on a signal waits for the broker, which stops in order. It would otherwise leave the files behind.
        block_signals()?;
        let files = DevFiles {
            ready_file: self.ready_file.as_deref().map(ReadyFile::prepare).transpose()?,
            directory: self.temporary.then(TemporaryDirectory::create).transpose()?,
        };
        let temporary = files.directory.as_ref().map(TemporaryDirectory::log_dir);
        let given = [file.clone(), overrides.clone()].concat();
        let (config, notices) = settings::read(file, overrides, port, temporary)?;
        if config.takes_members() {
            return Err(Failure::new("--dev runs a single node, and these settings are for a node of a cluster")
                .remedy("Leave out --dev. `corelane cluster local` runs a cluster on this machine."));
        }
        if is_member(&config) {
            let problem = format!("--dev runs a single node, and {} belongs to a node of a cluster", config.log_dir);
            return Err(Failure::new(problem).remedy("Leave out --dev, or take another directory with --temporary."));
        }
        // A start and a first topic take over 30 syncs in a row, which is most of their time on a busy disk.
        if temporary.is_some_and(|directory| config.log_dirs == [directory] && config.metadata_log_dir() == directory) {
            skip_syncs();
        }
        Ok((Startup::new(config, notices, given), files))
    }
}

/// Adds the remedy of `--dev` if a port was in use when the start began.
pub(super) fn explain_ports(failure: Failure, has_taken_port: bool) -> Failure {
    if !has_taken_port {
        return failure;
    }
    failure.remedy(
        "--port 0 takes free ports. --override corelane.console.address=HOST:PORT moves only the console, and \
         corelane.registry.address the registry.",
    )
}
