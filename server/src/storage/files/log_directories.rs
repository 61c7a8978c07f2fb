//! The data directories of a node, and which of them the log of a partition is in.
//!
//! Most nodes have one; there may be one for each disk. Nothing moves between them.

use std::cell::Cell;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use corelane_core::base::{ShardId, Uuid};

use super::checkpoints::{self, CheckpointOffsets, Checkpoints};
use super::open_files::OpenFiles;
use crate::storage::PartitionLog;
use crate::sys::Sys;
use crate::task_sync::GroupCommit;

/// A data directory as the start found it.
#[derive(Clone, Debug)]
pub(crate) struct LogDirectory {
    pub(crate) path: PathBuf,
    /// The id that the metadata uses for it (`directory.id`).
    pub(crate) id: Uuid,
    pub(crate) checkpoints: Checkpoints,
    /// Partitions are kept here. Only a directory of `metadata.log.dir` may have none.
    pub(crate) has_partitions: bool,
    /// The number of logs in it that refuse appends, across all shards.
    pub(crate) failing_logs: Arc<AtomicUsize>,
}

impl LogDirectory {
    fn is_failing(&self) -> bool {
        self.failing_logs.load(Ordering::Relaxed) > 0
    }
}

/// The data directories of a node. The one with the metadata log comes first.
#[derive(Clone, Debug, Default)]
pub(crate) struct LogDirectories(pub(crate) Vec<LogDirectory>);

/// A data directory as one shard uses it.
#[derive(Default)]
pub(crate) struct DirectoryUse {
    /// Syncs of the directory, shared by logs that are opened at the same time.
    pub(crate) syncs: GroupCommit,
    /// Logs that this shard has there.
    logs: Cell<usize>,
    /// The number of those logs that refuse appends.
    failing_logs: Cell<usize>,
}

impl DirectoryUse {
    /// Counts a log that is opened.
    pub(crate) fn add_log(&self) {
        self.logs.set(self.logs.get() + 1);
    }

    /// Counts a log that is gone, or could not be opened.
    pub(crate) fn remove_log(&self) {
        self.logs.set(self.logs.get().saturating_sub(1));
    }
}

impl LogDirectories {
    /// The directory of the metadata log.
    pub(crate) fn metadata(&self) -> &LogDirectory {
        self.0.first().expect("a node that starts has a data directory")
    }

    /// The directories that hold partitions, with their indexes.
    pub(crate) fn of_partitions(&self) -> impl Iterator<Item = (usize, &LogDirectory)> {
        self.0.iter().enumerate().filter(|(_, directory)| directory.has_partitions)
    }

    /// The ids of the directories that hold partitions, as a broker registration lists them.
    pub(crate) fn ids(&self) -> Vec<Uuid> {
        let mut ids: Vec<Uuid> = self.of_partitions().map(|(_, directory)| directory.id).collect();
        ids.sort_unstable();
        ids
    }

    /// The index of the directory that a log is in.
    pub(crate) fn index_of<S: Sys>(&self, log: &PartitionLog<S>) -> usize {
        match self.0.as_slice() {
            [] | [_] => 0,
            all => all.iter().position(|known| log.directory.parent() == Some(&known.path)).unwrap_or(0),
        }
    }

    /// Takes note of how many of a shard's logs take no records in each directory.
    pub(crate) fn note_failing(&self, uses: &[DirectoryUse], failing: &[usize]) {
        for ((directory, of_shard), now) in self.0.iter().zip(uses).zip(failing) {
            let before = of_shard.failing_logs.replace(*now);
            if *now > before {
                directory.failing_logs.fetch_add(now - before, Ordering::Relaxed);
            } else if *now < before {
                directory.failing_logs.fetch_sub(before - now, Ordering::Relaxed);
            }
        }
    }

    /// The directories in which a log refuses appends.
    pub(crate) fn failing(&self) -> impl Iterator<Item = &LogDirectory> {
        self.0.iter().filter(|directory| directory.is_failing())
    }

    /// Whether this log, or another one in its directory, takes no records.
    pub(crate) fn has_failed_under<S: Sys>(&self, log: &PartitionLog<S>) -> bool {
        self.0.get(self.index_of(log)).is_some_and(LogDirectory::is_failing)
    }

    /// Chooses the directory for the log whose folder is called `name`. Prefers the one that has the folder, then the
    /// `wanted` one, then the one in which this shard has the fewest logs.
    ///
    /// # Errors
    /// The directory at the returned index cannot be read. The log may be there, and an empty one elsewhere would hide
    /// it.
    pub(crate) async fn choose<S: Sys>(
        &self,
        sys: &S,
        uses: &[DirectoryUse],
        name: &str,
        wanted: Option<Uuid>,
    ) -> Result<usize, (usize, io::Error)> {
        if self.0.len() == 1 {
            return Ok(0);
        }
        for (index, directory) in self.of_partitions() {
            match sys.list(directory.path.join(name)).await {
                Ok(_) => return Ok(index),
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err((index, error)),
            }
        }
        if let Some((index, _)) = self.of_partitions().find(|(_, directory)| Some(directory.id) == wanted) {
            return Ok(index);
        }
        // Shards begin at different directories, so that their first logs do not meet in one.
        let ShardId(shard) = sys.shard();
        let rotated = |index: usize| (index + usize::from(shard)) % self.0.len();
        let logs = |index: usize| uses.get(index).map_or(0, |of_shard| of_shard.logs.get());
        let fewest = self.of_partitions().min_by_key(|(index, _)| (logs(*index), rotated(*index)));
        Ok(fewest.map_or(0, |(index, _)| index))
    }

    /// Replaces the checkpoint files of each directory with the offsets of its logs.
    ///
    /// # Errors
    /// A directory cannot be written. The directories before it were written.
    pub(crate) async fn write_checkpoints<S: Sys>(
        &self,
        sys: &S,
        open_files: &OpenFiles<S>,
        mut checkpoint_offsets: Vec<CheckpointOffsets>,
    ) -> io::Result<()> {
        checkpoint_offsets.sort_by_key(|checkpoint_offsets| checkpoint_offsets.directory);
        for (index, directory) in self.0.iter().enumerate() {
            let from = checkpoint_offsets.partition_point(|checkpoint_offsets| checkpoint_offsets.directory < index);
            let to = checkpoint_offsets.partition_point(|checkpoint_offsets| checkpoint_offsets.directory <= index);
            let checkpoint_offsets = checkpoint_offsets.get(from..to).unwrap_or_default();
            open_files.retry(sys, || checkpoints::write(sys, &directory.path, checkpoint_offsets)).await?;
        }
        Ok(())
    }
}
