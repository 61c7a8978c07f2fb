//! Replays the journals of a data directory without starting a node, for `corelane log replay`.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::mpsc;

use corelane_core::log::PreviousRun;
use corelane_core::log::journal::{TailJournalId, is_file_name};

use super::data_directory::{LOCK, META_PROPERTIES};
use super::process::{ProcessSys, boot_id};
use crate::storage::{CLEAN_SHUTDOWN, RunFile, failed_sync, replay_all};
use crate::sys::linux::{ShardOptions, allowed_cores};
use crate::sys::{Sys, tokio};

/// Copies the records of all journals into their segments, and removes the journals. Returns false if there were none.
///
/// # Errors
/// The directory is in use or is no data directory, its disk fails, or a journal is corrupt or missing.
pub fn replay_journals(root: PathBuf) -> io::Result<bool> {
    let (sender, outcome) = mpsc::channel();
    let options = ShardOptions { is_unpinned: true, ..ShardOptions::default() };
    tokio::run_shards(&allowed_cores()?[..1], options, move |sys: ProcessSys| {
        let sender = sender.clone();
        let root = root.clone();
        async move { sender.send(replay(&sys, &root).await).expect("the caller waits") }
    })?;
    outcome.recv().map_err(io::Error::other)?
}

async fn replay(sys: &ProcessSys, root: &Path) -> io::Result<bool> {
    if sys.read_file(root.join(META_PROPERTIES)).await?.is_none() {
        return Err(io::Error::other(format!("it has no {META_PROPERTIES}; name a directory of log.dirs")));
    }
    let _lock = sys.lock(root.join(LOCK)).await.map_err(|error| match error.kind() {
        io::ErrorKind::WouldBlock => io::Error::other("a broker is using it; a clean stop leaves no journal"),
        _ => error,
    })?;
    let names = sys.list(root.to_owned()).await?;
    let has = |name: &str| names.iter().any(|entry| entry.name == name);
    let run = RunFile::read(sys, root).await?;
    let previous = match run.previous(&boot_id(), sys.mount_id(root.to_owned()).await) {
        _ if has(CLEAN_SHUTDOWN) => PreviousRun::Stopped,
        _ if has(failed_sync::NAME) => PreviousRun::OtherBoot,
        unclean => unclean,
    };
    replay_all(sys, root, &names, previous).await?;
    Ok(names.iter().any(|entry| is_file_name(&entry.name) || TailJournalId::of_name(&entry.name).is_some()))
}
