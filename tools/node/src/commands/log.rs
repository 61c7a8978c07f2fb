//! `corelane log`: works on the files of a data directory. The replay needs the server's code.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf, absolute};

use clap::{Args, Subcommand};
use corelane_server::node::replay_journals;
use corelane_tools::commands::log_dump::Dump;
use corelane_tools::support::failure::{Failure, first_of};
use corelane_tools::support::output::line;
use rustix::process::geteuid;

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
            Action::Replay { directories } => {
                let outcome = |path: &PathBuf| replay(path).map_err(|it| it.during(&path.display().to_string())).err();
                first_of(directories.iter().filter_map(outcome).collect())
            }
        }
    }
}

fn replay(directory: &Path) -> Result<(), Failure> {
    if let Ok(meta) = directory.join("meta.properties").metadata()
        && geteuid().is_root()
        && meta.uid() != 0
    {
        return Err(Failure::new("as root, the replay could leave files that the broker cannot open")
            .remedy(format!("Run it as the broker's user: sudo -u '#{}' corelane log replay …", meta.uid())));
    }
    let had_journals = replay_journals(absolute(directory)?)?;
    line(format!(
        "{}: {}",
        directory.display(),
        if had_journals { "journals replayed" } else { "no journal to replay" }
    ))
}
