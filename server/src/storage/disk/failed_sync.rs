//! `.corelane_failed_fsync`: tells the next start on this boot that the page cache may differ from the device.
//!
//! The kernel counts pages as clean although their writeback has failed. They may be evicted at any time, and a later
//! sync succeeds without them.
//!
//! | step | in the page cache | on the device | the next start learns of the failure from |
//! | --- | --- | --- | --- |
//! | a writeback fails | the records | a hole | its sync of the file system, unless another program has made one |
//! | the log is fenced, and this empty file is created | the same | the same | this file |
//! | a start puts [`NO_BOOT`] into the run file, and removes this file | the same | the same | the run file |
//! | it writes the unsynced part of each log again, syncs it, and checks it | what passed the check | the same | the run file |
//! | the run file names this boot | the same | the same | nothing |
//!
//! The file needs no sync, because a reboot ends the difference.

use std::io;
use std::path::Path;

use crate::sys::{OpenMode, Sys};

pub(crate) const NAME: &str = ".corelane_failed_fsync";

/// Replaces the boot id in the run file. Every release then checks the logs as after a loss of power.
pub(crate) const NO_BOOT: &str = "failed-fsync";

/// Creates the file in the data directory that has the folder of this log.
pub(in crate::storage) async fn note<S: Sys>(sys: &S, log_directory: &Path) {
    let path = log_directory.with_file_name(NAME);
    if let Err(error) = sys.open(path.clone(), OpenMode::Create).await {
        tracing::warn!(file = %path.display(), %error,
            "the failure of the disk cannot be noted; stop the broker and copy its data directory, whose newest records \
             may be only in memory. Then mount its file system again or reboot before the next start");
    }
}

/// Whether this is an I/O error of the device (EIO).
pub(in crate::storage) fn is_device_error(error: &io::Error) -> bool {
    /// EIO as Linux numbers it.
    const INPUT_OUTPUT_ERROR: i32 = 5;
    error.raw_os_error() == Some(INPUT_OUTPUT_ERROR)
}
