//! Logs that cannot be used because of their content: damage that no crash explains, or remote records that are out of
//! reach.
//!
//! A refused log is left as it is, and only its partition is offline. The device works, so the data directory does not
//! count as failed. Reading the log again would give the same result, so that is left to the next start.

use std::fmt::Display;
use std::io;
use std::ops::Range;
use std::path::Path;

use corelane_core::base::{FilePosition, Offset};

/// The error of a log that is refused. The message names the cause and the remedy.
pub(crate) fn unusable_log(message: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, message.into())
}

/// Whether an error is from [`unusable_log`]. The operating system reports no error of this kind.
pub(crate) fn is_unusable_log(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::InvalidData
}

/// Turns an error that concerns only the folder of one log, and not its disk, into a refusal.
pub(crate) fn if_of_folder(folder: &Path, error: io::Error) -> io::Error {
    let remedy = match error.kind() {
        io::ErrorKind::NotADirectory => "move that file out of the data directory",
        io::ErrorKind::PermissionDenied => "give this user the folder and its files",
        _ => return error,
    };
    unusable_log(format!("{}: {error}; {remedy}, and start the broker again", folder.display()))
}

/// The ways to repair a segment that is corrupt at `position`.
///
/// A truncated log disowns the remote records behind its end, so the remedy for a tiered log names no truncation.
pub(in crate::storage) fn corruption_remedy(is_tiered: bool, position: FilePosition) -> String {
    let last_resort = if is_tiered {
        "Do not truncate this tiered log: that gives up its later remote records too. The remote store may have a copy \
         of the file (docs/operate/damaged-and-cut-records.md, \"Repair a tiered log\")"
            .to_owned()
    } else {
        format!(
            "Otherwise copy the directory, and give up the records from there on: truncate the file to {position} bytes \
             and remove the later segments"
        )
    };
    format!(
        "Stop the broker, and restore the file, or move the partition's directory away if another replica leads it. \
         {last_resort}"
    )
}

/// The error for a log whose segments, or their names, have offsets that no log can have.
pub(in crate::storage) fn corrupt_offsets(folder: &Path, finding: impl Display) -> io::Error {
    unusable_log(format!(
        "{}: {finding}. Stop the broker, and restore the last segment and its name, or move the partition's directory \
         away if another replica leads it",
        folder.display()
    ))
}

/// The error for a log whose checkpointed start would delete all its records, here and on its followers.
pub(in crate::storage) fn start_beyond_end(folder: &Path, start: Offset, records: Range<Offset>) -> io::Error {
    let Range { start: first, end } = records;
    unusable_log(format!(
        "{}: log-start-offset-checkpoint gives this log the start {start}, but it ends at {end}. Stop the broker, and \
         correct the partition's line in that file; with {first} the log keeps all its records",
        folder.display()
    ))
}

/// The error for a partition whose topic has `remote.storage.enable=true`, on a broker with tiered storage off.
///
/// Its local segments are only the end of its log. Such a leader would announce their first offset as the log's start,
/// and the next leader would delete all remote records below it.
pub(crate) fn tiered_storage() -> io::Error {
    unusable_log(
        "the topic has remote.storage.enable=true, and this broker has tiered storage off: as a leader it would make the \
         others delete the remote records. Set remote.log.storage.system.enable=true and the store, and start it again",
    )
}

/// The error for a tiered log without its leader epochs. Such a log would start at its local segments, and the next
/// leader would delete the remote records below them.
pub(in crate::storage) fn lost_remote_epochs(folder: &Path) -> io::Error {
    unusable_log(format!(
        "{}: leader-epoch-checkpoint is missing or corrupt, and only that file knows the remote records of a tiered log. \
         Restore it, or move the folder away and start the broker again: the log then comes from its leader, or as the \
         only replica from the remote store, without the records that were not uploaded",
        folder.display()
    ))
}

/// Logs why a partition is offline.
pub(crate) fn report_unusable_log(partition: &str, error: &io::Error) {
    tracing::error!(%partition, %error, "log is refused and left as it is; the partition is offline on this broker");
}
