//! This process's part of `corelane cluster restart`: the installed program checks the settings, and replaces it.
//!
//! The process id stays, so a service manager notices nothing. The main thread is never pinned, so the new program
//! gets the original CPU mask.

use std::ffi::OsString;
use std::io::{self, Read};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::mpsc;
use std::time::{Duration, Instant};
use std::{env, thread};

use corelane_core::config::BrokerConfig;
use corelane_core::limits::{RESTART_CHECK_MS_MAX, RESTART_FAILURE_BYTES_MAX, RESTART_NOTICES_BYTES_MAX};
use corelane_server::node::restart;
use corelane_server::settings::START_NOTICES;
use corelane_server::sys::linux::let_stop_signals_end_the_process;
use corelane_tools::storage::{identity, usable};
use corelane_tools::support::failure::Failure;
use corelane_tools::support::notices;
use corelane_tools::support::output::note;

use super::ports;

/// The flags that count for one start, without a value and with one.
const ONE_TIME_SWITCHES: [&str; 2] = ["--move", "--recover-quorum"];
const ONE_TIME_OPTIONS: [&str; 8] =
    ["--cluster", "--first-user", "--host", "--join", "--join-file", "--password-file", "--port", "--replace"];
const POLL: Duration = Duration::from_millis(10);

// The running node tells the check these by variables, because the program of a downgrade may lack a flag.
pub(super) const ALLOWS_LESS_PROTECTION: &str = "CORELANE_CHECK_ALLOWS_LESS_PROTECTION";
pub(super) const OWN_PORTS: &str = "CORELANE_CHECK_OWN_PORTS";

/// The command that starts this node again.
#[derive(Clone)]
pub(super) struct Program {
    path: PathBuf,
    name: OsString,
    arguments: Vec<OsString>,
}

impl Program {
    /// Call this at the start. After an install, the kernel names a deleted file.
    pub(super) fn remember() -> Self {
        let mut arguments = env::args_os();
        let name = arguments.next().unwrap_or_default();
        Self { path: installed_path(Path::new(&name)), name, arguments: lasting(arguments) }
    }

    /// Lets the controller restart this node, if it is a member of a cluster.
    pub(super) fn allow_restarts(&self, config: &BrokerConfig) {
        if !config.takes_members() {
            return;
        }
        let (program, node) = (self.clone(), describe(config).unwrap_or_default());
        let ports = ports::listed(config);
        restart::allow(Box::new(move |plan| {
            let mut command = program.command();
            command.env(OWN_PORTS, &ports).env(ALLOWS_LESS_PROTECTION, plan.allows_less_protection.to_string());
            let (program, node) = (program.clone(), node.clone());
            let (sender, verdict) = mpsc::channel();
            // If the thread cannot start, the node finds the channel closed.
            let _ = thread::Builder::new().name("restart check".to_owned()).spawn(move || {
                let failed = |why| restart::CheckError::Failed { program: program.path, why };
                let _ = sender.send(Self::check(command, &node).map_err(failed));
            });
            verdict
        }));
    }

    /// Replaces the process, if the node has stopped for a restart.
    pub(super) fn restart_if_due(&self) -> Result<(), Failure> {
        if !restart::is_due() {
            return Ok(());
        }
        // A signal that came during the stop wins.
        let_stop_signals_end_the_process()?;
        note(format!("corelane: starting {} again, for `corelane cluster restart`", self.path.display()));
        let error = self.command().exec();
        Err(Failure::from(error).during(&self.path.display().to_string()).remedy("Install it, and start the node."))
    }

    fn command(&self) -> Command {
        let mut command = Command::new(&self.path);
        command.arg0(&self.name).args(&self.arguments);
        command
    }

    /// Fails unless the installed program would start as the same `node`.
    fn check(mut command: Command, node: &str) -> io::Result<()> {
        command.arg("--check-settings").stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn()?;
        let deadline = Instant::now() + Duration::from_millis(RESTART_CHECK_MS_MAX);
        while child.try_wait()?.is_none() {
            if Instant::now() > deadline {
                child.kill()?;
                child.wait()?;
                return Err(io::Error::other(format!("its check takes more than {RESTART_CHECK_MS_MAX} ms")));
            }
            thread::sleep(POLL);
        }
        let (status, found, errors) = (child.wait()?, text_of(child.stdout)?, text_of(child.stderr)?);
        let mut why = match status.success() {
            true if found == node => return Ok(()),
            true => format!("it would start {found:?}, and this is {node:?}"),
            false if errors.is_empty() => format!("its check has ended with {status}"),
            false => without_known_notices(&errors.replace("corelane: ", "")),
        };
        why.truncate(why.floor_char_boundary(RESTART_FAILURE_BYTES_MAX));
        Err(io::Error::other(why))
    }
}

fn without_known_notices(errors: &str) -> String {
    let known = START_NOTICES.get().map_or(&[][..], Vec::as_slice);
    Vec::from_iter(errors.lines().filter(|line| notices::is_new(line, known))).join("\n")
}

fn text_of(pipe: Option<impl Read>) -> io::Result<String> {
    let mut bytes = Vec::new();
    if let Some(pipe) = pipe {
        pipe.take((RESTART_FAILURE_BYTES_MAX + 2 * RESTART_NOTICES_BYTES_MAX) as u64).read_to_end(&mut bytes)?;
    }
    Ok(String::from_utf8_lossy(&bytes).trim().to_owned())
}

/// The output of `--check-settings`. Running nodes and the Debian package compare it, so it must never change.
pub(super) fn describe(config: &BrokerConfig) -> Result<String, Failure> {
    if !config.takes_members() {
        return Ok("a single node".to_owned());
    }
    let (id, mut cluster) = (config.node_id, None);
    let mut directory_ids = Vec::new();
    for directory in usable(config) {
        let meta = identity(&directory)?.filter(|meta| meta.node_id == id);
        if let Some(directory_id) = meta.as_ref().and_then(|meta| meta.directory_id) {
            if directory_ids.contains(&directory_id) {
                return Err(Failure::new(format!("{} has the directory.id of another directory", directory.display()))
                    .remedy("Take the copy out of log.dirs."));
            }
            directory_ids.push(directory_id);
        }
        if meta.is_none_or(|meta| *cluster.get_or_insert_with(|| meta.cluster_id.clone()) != meta.cluster_id) {
            return Err(Failure::new(format!("{} is not formatted for node {id}", directory.display()))
                .remedy("Check node.id and log.dirs. `corelane setup --add-disk` prepares a new directory."));
        }
    }
    Ok(format!("node {id} of cluster {}", cluster.unwrap_or_default()))
}

/// The path by which the program was called. Its links stay unresolved, because an install may point them elsewhere.
fn installed_path(name: &Path) -> PathBuf {
    let Ok(running) = env::current_exe() else { return name.to_owned() };
    let folders = env::var_os("PATH").filter(|_| name.components().count() == 1).unwrap_or_default();
    let mut candidates = env::split_paths(&folders).filter_map(|folder| std::path::absolute(folder.join(name)).ok());
    candidates.find(|path| path.canonicalize().is_ok_and(|file| file == running)).unwrap_or(running)
}

/// The arguments without the one-time flags.
fn lasting(mut arguments: impl Iterator<Item = OsString>) -> Vec<OsString> {
    let mut kept = Vec::new();
    while let Some(argument) = arguments.next() {
        let text = argument.to_string_lossy().into_owned();
        let flag = text.split('=').next().unwrap_or_default();
        if ONE_TIME_OPTIONS.contains(&text.as_str()) {
            arguments.next();
        } else if !ONE_TIME_OPTIONS.contains(&flag) && !ONE_TIME_SWITCHES.contains(&flag) {
            kept.push(argument);
        }
    }
    kept
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_time_flags_are_dropped() {
        let line = "start --move --join a:1 --join-file=k --cores 2 --recover-quorum --override=x=--port --port 1 -c f";
        let kept = lasting(line.split(' ').map(OsString::from));
        assert_eq!(kept, ["start", "--cores", "2", "--override=x=--port", "-c", "f"]);
    }
}
