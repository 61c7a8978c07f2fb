//! The `leader-epoch-checkpoint` of a partition: the first offset of each leader epoch.

use std::cell::RefCell;
use std::io;
use std::path::Path;

use bytes::Bytes;
use corelane_core::base::Offset;
use corelane_core::log::epochs::{EpochEntry, LeaderEpochs};

use super::LocalLog;
use super::locks::Frozen;
use crate::sys::Sys;
use crate::task_sync::Mutex;

pub(in crate::storage) const LEADER_EPOCH_FILE: &str = "leader-epoch-checkpoint";

/// The `leader-epoch-checkpoint` of one partition.
pub(crate) struct LeaderEpochFile {
    /// The contents as they were last read or written.
    contents: RefCell<LeaderEpochs>,
    /// Syncs, retention and truncations all replace the file, through one temporary name.
    writing: Mutex,
}

impl LeaderEpochFile {
    /// A file that holds `contents`.
    pub(super) fn new(contents: LeaderEpochs) -> Self {
        Self { contents: RefCell::new(contents), writing: Mutex::default() }
    }

    /// Reads the file in a partition's directory. The batches have the epochs too, so a damaged file is ignored.
    pub(crate) async fn read<S: Sys>(sys: &S, directory: &Path) -> io::Result<LeaderEpochs> {
        let Some(bytes) = sys.read_file(directory.join(LEADER_EPOCH_FILE)).await? else {
            return Ok(LeaderEpochs::default());
        };
        Ok(LeaderEpochs::parse(&String::from_utf8_lossy(&bytes)).unwrap_or_else(|error| {
            tracing::warn!(directory = %directory.display(), %error, "leader epochs are corrupt; those of the batches are used");
            LeaderEpochs::default()
        }))
    }

    /// Whether the file exists and is not corrupt.
    pub(super) async fn is_readable<S: Sys>(sys: &S, directory: &Path) -> io::Result<bool> {
        let bytes = sys.read_file(directory.join(LEADER_EPOCH_FILE)).await?;
        Ok(bytes
            .is_some_and(|bytes| !bytes.is_empty() && LeaderEpochs::parse(&String::from_utf8_lossy(&bytes)).is_ok()))
    }

    /// Replaces the file if the epochs have changed.
    pub(super) async fn update<S: Sys>(&self, sys: &S, directory: &Path, epochs: LeaderEpochs) -> io::Result<()> {
        let _writing = self.writing.lock().await;
        self.replace(sys, directory, epochs).await
    }

    /// Writes the file even if it has never had an epoch.
    pub(super) async fn create<S: Sys>(&self, sys: &S, directory: &Path) -> io::Result<()> {
        let _writing = self.writing.lock().await;
        let text = self.contents.borrow().to_text();
        sys.replace_file(&directory.join(LEADER_EPOCH_FILE), Bytes::from(text)).await
    }

    async fn replace<S: Sys>(&self, sys: &S, directory: &Path, epochs: LeaderEpochs) -> io::Result<()> {
        if *self.contents.borrow() != epochs {
            sys.replace_file(&directory.join(LEADER_EPOCH_FILE), Bytes::from(epochs.to_text())).await?;
            *self.contents.borrow_mut() = epochs;
        }
        Ok(())
    }

    /// The start offset of the first of these epochs that the file lacks.
    pub(super) fn lacks_from(&self, epochs: &LeaderEpochs) -> Option<Offset> {
        let known = self.contents.borrow();
        // The first epoch begins later once the log's start has moved. Opening the log makes the same adjustment.
        let first = epochs.entries().first();
        let covers = |known: &EpochEntry, entry: &EpochEntry| {
            known == entry
                || (Some(entry) == first && known.epoch == entry.epoch && known.start_offset < entry.start_offset)
        };
        let lacks = |entry: &&EpochEntry| {
            let index = known.entries().binary_search_by_key(&entry.epoch, |known| known.epoch);
            !index.is_ok_and(|index| covers(&known.entries()[index], entry))
        };
        epochs.entries().iter().find(lacks).map(|entry| entry.start_offset)
    }
}

impl<S: Sys> LocalLog<S> {
    /// Writes the log's leader epochs to their file if they have changed.
    pub(in crate::storage) async fn write_leader_epochs(&self) -> io::Result<()> {
        // Order: the epochs are read after the wait, so that older ones never replace newer ones.
        let _writing = self.leader_epoch_file.writing.lock().await;
        if *self.leader_epoch_file.contents.borrow() == *self.machine.borrow().epochs() {
            return Ok(());
        }
        let epochs = self.machine.borrow().epochs().clone();
        self.replace_leader_epochs(&epochs).await
    }

    async fn replace_leader_epochs(&self, epochs: &LeaderEpochs) -> io::Result<()> {
        let replace = || self.leader_epoch_file.replace(&self.sys, self.files.directory(), epochs.clone());
        self.files.reserve().write(|| self.files.retry_opening(replace)).await
    }

    pub(super) fn has_unwritten_epoch_below(&self, end: Offset) -> bool {
        self.leader_epoch_file.lacks_from(self.machine.borrow().epochs()).is_some_and(|start| start < end)
    }
}

impl<S: Sys> Frozen<'_, S> {
    /// Forgets the leader epochs that begin at `offset` or later.
    pub(in crate::storage) async fn truncate_leader_epochs(&self, offset: Offset) -> io::Result<()> {
        let _writing = self.leader_epoch_file.writing.lock().await;
        let mut epochs = self.machine.borrow().epochs().clone();
        epochs.truncate_to(offset);
        // Order: while the file has such an epoch, each fetch must still name it, so that the leader sends no records.
        self.replace_leader_epochs(&epochs).await?;
        self.machine.change(|machine| machine.truncate_epochs(offset));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use corelane_core::base::LeaderEpoch;

    use super::*;
    use crate::sys::linux::ShardOptions;
    use crate::sys::runtime::RuntimeSys;
    use crate::sys::tokio::run_shards;
    use crate::task_sync::all_of;

    /// The file is written some time after the log's start has moved. The recovery point must not fall back meanwhile.
    #[test]
    fn a_file_lacks_nothing_when_only_the_start_has_moved() {
        let mut epochs = LeaderEpochs::default();
        epochs.assign(LeaderEpoch(1), Offset(0));
        epochs.assign(LeaderEpoch(2), Offset(10));
        let file = LeaderEpochFile::new(epochs.clone());
        epochs.advance_to(Offset(15));
        assert_eq!(file.lacks_from(&epochs), None);
        epochs.assign(LeaderEpoch(3), Offset(20));
        assert_eq!(file.lacks_from(&epochs), Some(Offset(20)));
    }

    #[test]
    fn updates_at_the_same_time_all_succeed_and_the_last_one_stays() {
        let epochs = |epoch| {
            let mut epochs = LeaderEpochs::default();
            epochs.assign(LeaderEpoch(epoch), Offset(0));
            epochs
        };
        let ran = run_shards(&[0], ShardOptions::default(), move |sys: RuntimeSys<()>| async move {
            let directory = tempfile::tempdir().unwrap();
            let file = LeaderEpochFile::new(LeaderEpochs::default());
            let updates = (1..=8).map(|epoch| file.update(&sys, directory.path(), epochs(epoch)));
            all_of(updates.collect()).await.into_iter().for_each(Result::unwrap);
            assert_eq!(LeaderEpochFile::read(&sys, directory.path()).await.unwrap(), epochs(8));
        });
        ran.unwrap();
    }
}
