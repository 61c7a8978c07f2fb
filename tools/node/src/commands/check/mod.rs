//! `corelane check`: finds causes of latency on this machine, and prints the command that fixes each. It also
//! tries the object store of tiered storage.
//!
//! A check is included only if the kernel reports the setting reliably and the setting is known to add latency. The
//! table gives the sources, with kernel documents by their path in `Documentation`:
//!
//! | check | source |
//! | --- | --- |
//! | io_uring, reads | `server::sys`, which takes a slower path |
//! | CPU quota | `scheduler/sched-bwc.rst` |
//! | CPU frequency, idle states | `admin-guide/pm/cpufreq.rst`, `admin-guide/pm/cpuidle.rst` |
//! | huge pages | `admin-guide/mm/transhuge.rst`, about `defrag` |
//! | connection queue | listen(2) |
//! | packet queues, receive queues | `networking/scaling.rst` |
//! | interrupts, NUMA, sibling threads | `networking/scaling.rst`, `admin-guide/sysctl/kernel.rst`; only notes |
//! | file system | measured, see [`file_system`] |

mod device;
mod file_system;
mod finding;
mod machine;
mod memory;
mod mounts;
mod network;
mod process;
mod processor;
mod quota;
mod script;
mod store;
mod topology;

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::Args;
use corelane_server::sys::glommio::preflight;
use corelane_server::sys::linux::clock_is_synchronized;
use corelane_tools::support::broker_settings::{BrokerSettings, refused};
use corelane_tools::support::failure::Failure;
use corelane_tools::support::output::{OutputArguments, line, note, print_json};
use serde::Serialize;

use self::finding::{Finding, Outcome, Unknown, Verdict};
use self::machine::Machine;
use self::store::Tiering;

/// Exit status if something costs latency.
const COSTS: u8 = 1;
/// Exit status if the check cannot run, or the object store fails. clap uses the same for wrong arguments.
const FAILED: u8 = 2;

/// Arguments of `corelane check`.
#[derive(Args, Debug)]
pub(crate) struct Check {
    /// The settings of the broker, whose log.dirs and object store are checked.
    #[arg(value_name = "FILE", conflicts_with = "config")]
    file: Option<PathBuf>,
    #[command(flatten)]
    settings: BrokerSettings,
    /// A data directory to check instead of those in the settings; may be given several times.
    #[arg(long, value_name = "DIRECTORY", conflicts_with_all = ["file", "config", "override"])]
    dir: Vec<PathBuf>,
    /// Write nothing. Otherwise 100 small writes go to a temporary file in each data directory, and one small object
    /// goes to the object store.
    #[arg(long)]
    no_writes: bool,
    /// Print the remedies as a shell script, to read and then run as root. This command changes nothing itself.
    #[arg(long, conflicts_with = "json")]
    script: bool,
    /// Where /proc and /sys are.
    #[arg(long, value_name = "DIRECTORY", default_value = "/", hide = true)]
    root: PathBuf,
    #[command(flatten)]
    output: OutputArguments,
}

/// One line of the result.
#[derive(Debug, Serialize)]
struct Row {
    check: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    directory: Option<String>,
    #[serde(flatten)]
    finding: Finding,
}

impl Row {
    fn new(check: &'static str, outcome: Outcome) -> Self {
        Self { check, directory: None, finding: outcome.unwrap_or_else(Finding::from) }
    }
}

impl Check {
    pub(crate) fn run(self) -> ExitCode {
        let (json, is_measured) = (self.output.json, !self.no_writes);
        let is_script = self.script;
        let machine = Machine::new(self.root.clone());
        let (directories, tiering) = match self.subjects() {
            Ok(subjects) => subjects,
            Err(failure) => {
                note(format!("corelane: {failure}"));
                return FAILED.into();
            }
        };
        let mut rows = check_machine(&machine, &directories);
        rows.extend(tiering.map(|tiering| Row::new("object store", tiering.check(is_measured))));
        for directory in &directories {
            rows.extend(check_directory(&machine, directory, is_measured));
        }
        let costs = rows.iter().filter(|row| row.finding.verdict == Verdict::Costs).count();
        let printed = if json {
            print_json(&rows)
        } else if is_script {
            line(script::of(&rows))
        } else {
            print(&rows, costs)
        };
        match printed {
            // The exit status carries the result even if the output was closed.
            Ok(()) | Err(Failure::OutputClosed) => {}
            Err(failure) => {
                note(format!("corelane: {failure}"));
                return FAILED.into();
            }
        }
        if let Some(Row { finding, .. }) = rows.iter().find(|row| row.finding.verdict == Verdict::Fails) {
            note(format!("corelane: {}: {}", finding.found, finding.why.as_deref().unwrap_or_default()));
            return FAILED.into();
        }
        if costs > 0 { COSTS.into() } else { ExitCode::SUCCESS }
    }

    /// The data directories, and tiered storage if the settings mention it.
    fn subjects(self) -> Result<(Vec<Directory>, Option<Tiering>), Failure> {
        if self.dir.is_empty() {
            let (config, notices) = self.settings.with_file(self.file).read()?;
            for security in &config.security {
                security.mapping_rules().map_err(|error| refused(&[error]))?;
            }
            let directories = config.log_dirs.iter().map(|name| Directory::of_settings(Path::new(name)));
            return Ok((directories.collect::<Result<_, _>>()?, Tiering::of(&config, &notices)));
        }
        let given = |path: &PathBuf| match path.canonicalize() {
            Ok(found) if found.is_dir() => Ok(Directory::existing(path, found)),
            Ok(_) => Err(Failure::new(format!("{} is not a directory", path.display()))),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                Err(Failure::new(format!("--dir {}: there is no such directory", path.display()))
                    .remedy("Name one that exists, on the file system that is to have the data."))
            }
            Err(error) => Err(Failure::new(format!("--dir {}: {}", path.display(), explained(&error)))),
        };
        Ok((self.dir.iter().map(given).collect::<Result<_, _>>()?, None))
    }
}

/// A data directory.
#[derive(Debug)]
struct Directory {
    /// The name to print.
    name: String,
    /// The canonical path, or that of the nearest existing ancestor if the directory does not exist yet.
    path: PathBuf,
    partitions: u64,
}

impl Directory {
    fn existing(name: &Path, path: PathBuf) -> Self {
        let entries = std::fs::read_dir(&path).into_iter().flatten().flatten();
        let names = entries.filter_map(|entry| entry.file_name().into_string().ok());
        // As in orders-0.
        let is_partition = |name: &String| name.rsplit_once('-').is_some_and(|(_, index)| index.parse::<u32>().is_ok());
        let partitions = names.filter(is_partition).count() as u64;
        Self { name: name.display().to_string(), path, partitions }
    }

    fn of_settings(name: &Path) -> Result<Self, Failure> {
        let wrong = |error: io::Error| Failure::new(format!("log.dirs: {}: {}", name.display(), explained(&error)));
        let absolute = std::path::absolute(name).map_err(wrong)?;
        for path in absolute.ancestors() {
            match path.canonicalize() {
                Ok(found) if path == absolute => return Ok(Self::existing(name, found)),
                Ok(found) => {
                    let name = format!("{} (not there yet, so {})", name.display(), path.display());
                    return Ok(Self { name, path: found, partitions: 0 });
                }
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err(wrong(error)),
            }
        }
        Err(wrong(io::ErrorKind::NotFound.into()))
    }
}

/// Adds a hint to permission errors, because a data directory often belongs to another user.
fn explained(error: &io::Error) -> String {
    let is_denied = error.kind() == io::ErrorKind::PermissionDenied;
    format!("{error}{}", if is_denied { "; run the command as the broker's user" } else { "" })
}

fn check_machine(machine: &Machine, directories: &[Directory]) -> Vec<Row> {
    let partitions = directories.iter().map(|directory| directory.partitions).sum();
    vec![
        Row::new("io_uring", Ok(process::io_uring(machine, preflight()))),
        Row::new("open files", process::open_files(machine, partitions)),
        Row::new("CPU quota", quota::cpu_quota(machine)),
        Row::new("stolen CPU time", processor::steal(machine)),
        Row::new("CPU frequency", processor::frequency_governor(machine)),
        Row::new("idle states", processor::idle_states(machine)),
        Row::new("clock source", processor::clock_source(machine)),
        Row::new("wall clock", process::clock(clock_is_synchronized())),
        Row::new("memory limit", Ok(memory::limit(machine))),
        Row::new("swap", memory::swap(machine)),
        Row::new("huge pages", memory::huge_pages(machine)),
        Row::new("connection queue", network::connection_queue(machine)),
        Row::new("packet queues", network::packet_queues(machine)),
        Row::new("receive queues", network::receive_queues(machine)),
        Row::new("interrupts", topology::interrupts(machine)),
        Row::new("NUMA", topology::numa(machine)),
        Row::new("sibling threads", topology::sibling_threads(machine)),
    ]
}

fn check_directory(machine: &Machine, directory: &Directory, is_measured: bool) -> Vec<Row> {
    let mount = mounts::of(machine, &directory.path);
    let measured = if is_measured {
        device::measure(&directory.path).map_err(|error| format!("no file can be written: {}", explained(&error)))
    } else {
        Err("not measured".to_owned())
    };
    let reads = match &measured {
        Ok(measured) => Ok(device::reads(*measured, mount.as_ref().ok())),
        Err(reason) => Err(Unknown(reason.clone())),
    };
    let rows = [
        Row::new("file system", mount.and_then(|mount| file_system::file_system(machine, &mount))),
        Row::new("reads", reads),
        Row::new("syncs", measured.map(|measured| device::syncs(measured.syncs)).map_err(Unknown)),
    ];
    rows.into_iter().map(|row| Row { directory: Some(directory.name.clone()), ..row }).collect()
}

fn print(rows: &[Row], costs: usize) -> Result<(), Failure> {
    const INDENTATION: &str = "                          ";
    let mut out = io::stdout().lock();
    let mut directory = None;
    for row in rows {
        if row.directory != directory {
            directory.clone_from(&row.directory);
            writeln!(out, "{}:", row.directory.as_deref().unwrap_or_default())?;
        }
        let Finding { verdict, found, why, fix, .. } = &row.finding;
        writeln!(out, "{:<8} {:<16} {found}", verdict.word(), row.check)?;
        if let Some(why) = why {
            writeln!(out, "{INDENTATION}{why}")?;
        }
        if let Some(fix) = fix {
            writeln!(out, "{INDENTATION}To change it: {fix}")?;
        }
    }
    drop(out);
    match costs {
        0 => line("\nNothing was found that costs latency."),
        1 => line(format!("\n1 of {} checks found something that costs latency.", rows.len())),
        _ => line(format!("\n{costs} of {} checks found something that costs latency.", rows.len())),
    }
}
