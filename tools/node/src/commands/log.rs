//! `corelane log`: works on the files of a data directory. The replay needs the server's code.

use std::path::{PathBuf, absolute};

use clap::{Args, Subcommand};
use corelane_server::node::replay_journals;
use corelane_tools::commands::log_dump::Dump;
use corelane_tools::support::failure::Failure;
use corelane_tools::support::output::line;

/// Arguments of `corelane log`.
#[derive(Args, Debug)]
pub(crate) struct Log {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Explain files of a data directory. Nothing is written; a broker may be running.
    Dump(Dump),
    /// Write the records of a crashed broker's journals to their segments.
    ///
    /// Afterwards Kafka or an older release can open the directory. A start of this release does the same by itself.
    Replay {
        /// Data directories of a broker that is not running.
        #[arg(value_name = "DIRECTORY", required = true)]
        directories: Vec<PathBuf>,
    },
}

impl Log {
    pub(crate) fn run(&self) -> Result<(), Failure> {
        match &self.action {
            Action::Dump(dump) => dump.run(),
            Action::Replay { directories } => directories.iter().try_for_each(|directory| {
                let name = directory.display().to_string();
                let replayed = absolute(directory).and_then(replay_journals);
                let had_journals = replayed.map_err(|error| Failure::from(error).during(&name))?;
                line(format!("{name}: {}", if had_journals { "journals replayed" } else { "no journal to replay" }))
            }),
        }
    }
}
