//! The data directories of a node and their health, which all shards share.
//!
//! Most nodes have one; there may be one for each disk. A directory is *failing* while it takes no records.
//! It is *offline* if the start could not use it, and is then not touched until the next start.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::{fmt, io};

use corelane_core::base::{Offset, PartitionIndex, Uuid};
use corelane_core::compact::CompactSort;
use corelane_core::limits::{DIRECTORY_PROBE_MS_MAX, MOVE_MARGIN_BYTES};
use corelane_core::log::PreviousRun;

use super::checkpoints::{Availability, CheckpointOffsets, Checkpoints, LogName};
use super::floor::Floor;
use super::move_folders::MoveFolder;
use super::run_file::RUN_FILE;
use crate::error_hints::{WithRemedy, lacks_descriptors};
use crate::shared_set::SharedSet;
use crate::sys::{DiskSpace, OpenMode, Sys};
use crate::task_sync::{Either, first_of};

/// A data directory as the start found it.
#[derive(Clone, Debug)]
pub(crate) struct LogDirectory {
    pub(crate) path: PathBuf,
    /// The id that the metadata uses for it (`directory.id`); zero if it could not be read.
    pub(crate) id: Uuid,
    pub(crate) checkpoints: Checkpoints,
    /// Partitions are kept here. Only a directory of `metadata.log.dir` may have none.
    pub(crate) has_partitions: bool,
    /// Strict topics use journals here.
    pub(crate) uses_journal: bool,
    /// The folders that interrupted moves had left.
    pub(crate) move_folders: Vec<MoveFolder>,
    pub(crate) shared: Arc<DirectoryState>,
}

/// The state of a data directory that all shards share.
#[derive(Debug, Default)]
pub(crate) struct DirectoryState {
    /// The number of logs in it that refuse appends.
    pub(super) failing_logs: AtomicUsize,
    /// The number of failing logs whose disk is neither full nor hanging.
    pub(super) broken_logs: AtomicUsize,
    /// The number of logs whose creation or deletion hangs.
    pub(crate) stalled_folders: AtomicUsize,
    /// The file system has too little space for appends.
    pub(crate) is_full: AtomicBool,
    pub(crate) floor: Arc<Floor>,
    /// `cordoned.log.dirs` names it. Set by the control thread.
    pub(crate) is_cordoned: AtomicBool,
    has_failed_probe: AtomicBool,
    is_offline: AtomicBool,
    /// Refused logs of another directory that have a copy here.
    pub(crate) duplicates: SharedSet<LogName>,
}

impl LogDirectory {
    /// A directory of which nothing could be read.
    pub(crate) fn unread(path: &Path) -> Self {
        Self {
            path: path.to_owned(),
            id: Uuid::ZERO,
            checkpoints: Checkpoints::default(),
            has_partitions: true,
            uses_journal: false,
            move_folders: Vec::new(),
            shared: Arc::default(),
        }
    }

    pub(crate) fn is_failing(&self) -> bool {
        self.shared.failing_logs.load(Ordering::Relaxed) > 0 || self.is_stalled() || self.is_broken()
    }

    pub(crate) fn is_stalled(&self) -> bool {
        self.shared.stalled_folders.load(Ordering::Relaxed) > 0
    }

    pub(crate) fn is_full(&self) -> bool {
        self.shared.is_full.load(Ordering::Relaxed)
    }

    /// Whether it refuses producers so that the disk does not fill up.
    pub(crate) fn is_below_floor(&self) -> bool {
        self.shared.floor.is_reached()
    }

    /// Whether copies for a rebalance, a decommission or a log move pause here, to leave the free space to producers.
    pub(crate) fn pauses_copies(&self) -> bool {
        self.is_full() || self.shared.floor.is_within(MOVE_MARGIN_BYTES)
    }

    pub(crate) fn floor_bytes(&self) -> u64 {
        self.shared.floor.bytes()
    }

    pub(crate) fn needs_room(&self) -> bool {
        self.is_full() || self.is_below_floor()
    }

    pub(crate) fn is_cordoned(&self) -> bool {
        self.shared.is_cordoned.load(Ordering::Relaxed)
    }

    /// Whether it fails for a cause that may keep it from serving readers too.
    pub(crate) fn is_broken(&self) -> bool {
        self.shared.broken_logs.load(Ordering::Relaxed) > 0 || self.has_failed_probe() || self.is_offline()
    }

    /// Whether the whole file system has failed or is read-only.
    pub(crate) fn has_failed_probe(&self) -> bool {
        self.shared.has_failed_probe.load(Ordering::Relaxed)
    }

    pub(crate) fn is_offline(&self) -> bool {
        self.shared.is_offline.load(Ordering::Relaxed)
    }

    /// Takes the directory offline until the next start. None of its logs may be open.
    pub(crate) fn take_offline(&self, error: &dyn fmt::Display) {
        self.shared.is_offline.store(true, Ordering::Relaxed);
        tracing::error!(path = %self.path.display(), %error,
            "this data directory is offline; correct the error and start again. If you take it out of log.dirs instead, \
             its partitions without another replica begin empty");
    }

    /// Tests the file system by opening a file. One that the kernel has shut down or made read-only still reports its
    /// space, but opens no file for writing.
    async fn probe<S: Sys>(&self, sys: &S) -> io::Result<DiskSpace> {
        match sys.open(self.path.join(RUN_FILE), OpenMode::Write).await {
            Err(error) if error.kind() != io::ErrorKind::NotFound && !lacks_descriptors(&error) => Err(error),
            _ => sys.disk_space(self.path.clone()).await,
        }
    }

    /// Detects that the file system has failed or recovered, even if no log writes to it.
    pub(crate) async fn check<S: Sys>(&self, sys: &S) {
        let probed = self.probe(sys).await;
        let had_failed = self.shared.has_failed_probe.swap(probed.is_err(), Ordering::Relaxed);
        if let Some(error) = probed.err().filter(|_| !had_failed) {
            tracing::error!(path = %self.path.display(), error = %WithRemedy(&error), "this data directory has failed");
        }
    }

    /// The space on the file system; `None` if that has failed or hangs.
    pub(crate) async fn space<S: Sys>(&self, sys: &S) -> Option<DiskSpace> {
        if self.is_offline() {
            return None;
        }
        match first_of(self.probe(sys), sys.sleep_until(sys.now().plus_ms(DIRECTORY_PROBE_MS_MAX))).await {
            Either::First(space) => space.ok(),
            Either::Second(()) => None,
        }
    }

    /// The free space as a percentage of the disk; `None` if it takes no records.
    pub(super) async fn free_percent<S: Sys>(&self, sys: &S) -> Option<u64> {
        if self.is_failing() {
            return None;
        }
        let space = self.space(sys).await.filter(|space| !space.is_full())?;
        Some(space.known().map_or(100, |space| space.usable_bytes / (space.total_bytes / 100).max(1)))
    }
}

/// Names a data directory during one run of a node. The metadata uses the directory's [`id`](LogDirectory::id) instead.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct DiskId(usize);

impl DiskId {
    /// The directory of the metadata log.
    pub(crate) const METADATA: Self = Self(0);

    /// The ids of a node with `count` data directories, in the order of its settings.
    pub(crate) fn all(count: usize) -> impl Iterator<Item = Self> {
        (0..count).map(Self)
    }

    /// The inverse of [`index`](Self::index), for the results of the planner.
    pub(crate) fn at(index: usize) -> Self {
        Self(index)
    }

    /// The position in a list that has an entry for each data directory.
    #[must_use]
    pub fn index(self) -> usize {
        self.0
    }
}

/// The data directories of a node. There are none until the start has locked them.
#[derive(Clone, Debug, Default)]
pub(crate) struct LogDirectories(Arc<[LogDirectory]>);

impl std::ops::Index<DiskId> for LogDirectories {
    type Output = LogDirectory;

    fn index(&self, disk: DiskId) -> &LogDirectory {
        &self.0[disk.0]
    }
}

impl LogDirectories {
    /// The directory of the metadata log must come first.
    pub(crate) fn new(directories: Vec<LogDirectory>) -> Self {
        Self(directories.into())
    }

    pub(crate) fn all(&self) -> &[LogDirectory] {
        &self.0
    }

    /// Returns `None` until the start has locked the directories.
    pub(crate) fn get(&self, disk: DiskId) -> Option<&LogDirectory> {
        self.0.get(disk.0)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (DiskId, &LogDirectory)> {
        DiskId::all(self.0.len()).zip(self.all())
    }

    /// The directory of the metadata log.
    pub(crate) fn metadata(&self) -> &LogDirectory {
        self.0.first().expect("a node that starts has a data directory")
    }

    /// The directories that hold partitions.
    pub(crate) fn of_partitions(&self) -> impl Iterator<Item = (DiskId, &LogDirectory)> {
        self.iter().filter(|(_, directory)| directory.has_partitions)
    }

    /// The directories that are not offline.
    pub(crate) fn online(&self) -> impl Iterator<Item = (DiskId, &LogDirectory)> {
        self.iter().filter(|(_, directory)| !directory.is_offline())
    }

    /// The ids of the directories that hold partitions, as a broker registration lists them.
    pub(crate) fn ids(&self) -> Vec<Uuid> {
        let mut ids: Vec<Uuid> = self.online().filter(|(_, it)| it.has_partitions).map(|(_, it)| it.id).collect();
        ids.compact_sort();
        ids
    }

    pub(crate) fn are_all_broken(&self) -> bool {
        self.of_partitions().all(|(_, directory)| directory.is_broken())
    }

    /// The directories that take no records, as far as their ids are known.
    pub(crate) fn failing(&self) -> impl Iterator<Item = &LogDirectory> {
        self.0.iter().filter(|directory| directory.is_failing() && directory.id != Uuid::ZERO)
    }

    /// Selects the logs of one directory. The second copy of a refused log keeps the offsets that the start found.
    pub(crate) fn logs_in(&self, disk: DiskId, logs: &[CheckpointOffsets]) -> Vec<CheckpointOffsets> {
        let LogDirectory { checkpoints, shared, .. } = &self[disk];
        let select = |log: &CheckpointOffsets| match log.availability {
            _ if log.directory == disk || log.next_directory == Some(disk) => Some(log.clone()),
            Availability::Refused if shared.duplicates.contains(&(log.topic.clone(), log.index)) => {
                Some(checkpoints.checkpoint_offsets(disk, &log.topic, log.index, log.availability))
            }
            _ => None,
        };
        logs.iter().filter_map(select).collect()
    }

    /// The offset that the log on `disk` had reached in an earlier run, as far as the checkpoints know.
    pub(crate) fn checkpointed_end(&self, disk: DiskId, topic: &str, partition: PartitionIndex) -> Offset {
        let own = &self[disk].checkpoints;
        let end = |it: &Checkpoints| it.recovery_point(topic, partition).max(it.high_watermark(topic, partition));
        if own.has(topic, partition) {
            return end(own);
        }
        // It may have been moved by hand. After a crash, an entry elsewhere may be that of a deleted topic.
        let stopped = self.0.iter().map(|it| &it.checkpoints).filter(|it| it.previous == PreviousRun::Stopped);
        stopped.map(end).max().unwrap_or(Offset(0))
    }
}
