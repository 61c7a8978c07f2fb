//! Checks before the start that the machine meets the needs of every node.

use std::io;
use std::mem::MaybeUninit;

use super::check;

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
    match raise(libc::RLIMIT_NOFILE) {
        Ok(files) => open_files_problem(files).map_or(Ok(()), Err),
        Err(error) => {
            tracing::warn!(%error, "the limit on open files cannot be raised");
            Ok(())
        }
    }
}

fn open_files_problem(files: u64) -> Option<Problem> {
    (files < OPEN_FILES_MIN).then(|| Problem {
        what: format!("only {files} files may be open, and {OPEN_FILES_MIN} are the least that is useful"),
        remedy: "raise the hard limit: `ulimit -Hn 100000`, LimitNOFILE=100000 in systemd".to_owned(),
    })
}

/// Raises the soft limit on a resource to the hard one, which it returns.
pub(crate) fn raise(resource: libc::__rlimit_resource_t) -> io::Result<u64> {
    let mut limit = MaybeUninit::uninit();
    // SAFETY: the kernel writes a whole limit.
    check(unsafe { libc::getrlimit(resource, limit.as_mut_ptr()) })?;
    // SAFETY: written above.
    let mut limit = unsafe { limit.assume_init() };
    if limit.rlim_cur < limit.rlim_max {
        limit.rlim_cur = limit.rlim_max;
        // SAFETY: the limit lives through the call.
        check(unsafe { libc::setrlimit(resource, &raw const limit) })?;
    }
    Ok(limit.rlim_cur)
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
