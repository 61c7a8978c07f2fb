//! Start errors, and the remedies that messages add to errors of the data directory.

use std::path::Path;
use std::{fmt, io};

use corelane_core::base::NodeId;

/// A node could not start. The text names the problem and its remedy.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct StartError(pub String);

impl StartError {
    pub(crate) fn of_removed_node(id: NodeId) -> Self {
        Self(format!(
            "node {id} was removed from its cluster by `corelane cluster remove`; disable its service. To use this \
             machine again, join with empty data directories"
        ))
    }
}

/// Whether an operation failed because the process has as many open files as it may.
pub(crate) fn lacks_descriptors(error: &io::Error) -> bool {
    /// EMFILE as Linux numbers it.
    const TOO_MANY_OPEN_FILES: i32 = 24;
    error.raw_os_error() == Some(TOO_MANY_OPEN_FILES)
}

/// Whether an operation failed because the disk, or this user's part of it, is full.
pub(crate) fn lacks_space(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// Displays an I/O error, followed by its remedy if one is known.
pub(crate) struct WithRemedy<'a>(pub(crate) &'a io::Error);

impl fmt::Display for WithRemedy<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self(error) = self;
        let remedy = match error.kind() {
            io::ErrorKind::StorageFull => "make room on that file system",
            io::ErrorKind::QuotaExceeded => "raise the quota of this user",
            io::ErrorKind::PermissionDenied => "give this user the directory",
            io::ErrorKind::ReadOnlyFilesystem => {
                "mount that file system for writing. If an error has made it read-only, first copy the data directory, \
                 whose newest records may be only in memory"
            }
            _ if lacks_descriptors(error) => {
                return write!(f, "{error}; raise the limit: LimitNOFILE in systemd, `ulimit -Hn` in a shell");
            }
            _ => return write!(f, "{error}"),
        };
        write!(f, "{error}; {remedy}. A node that has no data yet can get another directory with log.dirs")
    }
}

/// A failure of the start that names a path.
pub(crate) fn failed(path: &Path, what: &str, error: &io::Error) -> StartError {
    StartError(format!("{} {what}: {}", path.display(), WithRemedy(error)))
}
