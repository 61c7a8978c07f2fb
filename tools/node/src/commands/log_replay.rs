//! `corelane log replay`: does for a crashed broker's journals what a start would do.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf, absolute};

use clap::Args;
use corelane_server::node::replay_journals;
use corelane_tools::support::failure::{Failure, first_of};
use corelane_tools::support::output::line;
use rustix::process::geteuid;

/// Arguments of `corelane log replay`.
#[derive(Args, Debug)]
pub(crate) struct Replay {
    /// Data directories of a broker that is not running.
    #[arg(value_name = "DIRECTORY", required = true)]
    directories: Vec<PathBuf>,
}

impl Replay {
    pub(crate) fn run(&self) -> Result<(), Failure> {
        let failure = |path: &PathBuf| replay(path).map_err(|it| it.during(&path.display().to_string())).err();
        first_of(self.directories.iter().filter_map(failure).collect())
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
