//! Writes the data directory of a simulated controller to the real file system, so that Kafka can replay its log.

use std::path::Path;
use std::{fs, io};

use crate::executor::Executor;
use crate::machine::Machine;

/// Names the directory that gets a folder for each run. Without it nothing is written.
const VARIABLE: &str = "CORELANE_SIMULATION_CONTROLLERS";

/// Writes the directory as a kill would leave it. The folder is named after the seed and the hash of the trace.
pub(crate) fn data_directory(machine: &Machine, directory: &str, seed: u64, executor: &Executor) {
    if let Some(root) = std::env::var_os(VARIABLE) {
        let target = Path::new(&root).join(format!("{seed}-{:016x}", executor.trace_hash().0));
        copy(machine, Path::new(directory), &target).expect("the controller's directory can be written");
    }
}

fn copy(machine: &Machine, from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir_all(to)?;
    let entries = machine.0.disk.borrow().list(from)?;
    for entry in entries {
        let (from, to) = (from.join(&entry.name), to.join(&entry.name));
        if entry.is_directory {
            copy(machine, &from, &to)?;
        } else {
            fs::write(to, machine.file(from).unwrap_or_default())?;
        }
    }
    Ok(())
}
