//! Checks before the start that the machine meets the needs of every node.

use std::io;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Open files below which a broker is of little use.
const OPEN_FILES_MIN: u64 = 1024;

/// Something that keeps shards from running.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{what}: {remedy}")]
pub struct Problem {
    /// The fault, as a sentence without its full stop.
    pub what: String,
    /// The action that the operator can take.
    pub remedy: String,
}

/// Raises the limit on open files to its maximum.
///
/// # Errors
/// The maximum is still too low.
pub fn raise_open_files() -> Result<(), Problem> {
    // Every connection and every segment is an open file.
    match raise(Resource::Nofile) {
        Ok(files) => open_files_problem(files).map_or(Ok(()), Err),
        Err(error) => {
            tracing::warn!(%error, "the limit on open files cannot be raised");
            Ok(())
        }
    }
}

/// The limit on open files.
pub(crate) fn descriptors_max() -> Option<usize> {
    getrlimit(Resource::Nofile).current?.try_into().ok()
}

fn open_files_problem(files: u64) -> Option<Problem> {
    (files < OPEN_FILES_MIN).then(|| Problem {
        what: format!("only {files} files may be open, and {OPEN_FILES_MIN} are the least that is useful"),
        remedy: "raise the hard limit: `ulimit -Hn 100000`, LimitNOFILE=100000 in systemd".to_owned(),
    })
}

/// Raises the soft limit on a resource to the hard one, which it returns.
pub(crate) fn raise(resource: Resource) -> io::Result<u64> {
    let Rlimit { current, maximum } = getrlimit(resource);
    if current != maximum {
        setrlimit(resource, Rlimit { current: maximum, maximum })?;
    }
    Ok(maximum.unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn open_files_are_judged_at_their_bound() {
        assert!(open_files_problem(256).is_some());
        assert_eq!(open_files_problem(OPEN_FILES_MIN), None);
        assert_eq!(raise_open_files(), Ok(()));
    }
}
