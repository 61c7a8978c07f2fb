//! The data directories of a node: which of them work, and which gets a new log.
//!
//! Most nodes have one; there may be one for each disk. A directory is *failing* while it takes no records.
//! It is *offline* if the start could not use it, and is then not touched until the next start.

use std::cell::{Cell, OnceCell};
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::{fmt, io};

use corelane_core::base::{Offset, PartitionIndex, ShardId, Uuid};
use corelane_core::compact::CompactSort;
use corelane_core::limits::{DIRECTORY_EVEN_PERCENT, DIRECTORY_PROBE_MS_MAX, MOVE_MARGIN_BYTES};
use corelane_core::log::PreviousRun;

use super::checkpoints::{Availability, CheckpointOffsets, Checkpoints, LogName};
use super::floor::{Credit, Floor};
use super::move_folders::MoveFolder;
use super::run_file::RUN_FILE;
use crate::error_hints::{WithRemedy, lacks_descriptors};
use crate::shared_set::SharedSet;
use crate::storage::log::PartitionLog;
use crate::sys::{DiskSpace, OpenMode, Sys};
use crate::task_sync::{Either, GroupCommit, all_of, first_of};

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
    failing_logs: AtomicUsize,
    /// The number of those whose cause is neither a full nor a hanging disk.
    broken_logs: AtomicUsize,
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

    /// Whether the copies of a balance or a removal wait here, so that producers keep their room.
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

    /// Gives the directory up for this run. None of its logs may be open.
    pub(crate) fn take_offline(&self, error: &dyn fmt::Display) {
        self.shared.is_offline.store(true, Ordering::Relaxed);
        tracing::error!(path = %self.path.display(), %error,
            "this data directory is offline; repair or replace its disk, or take it out of log.dirs, and start again");
    }

    /// A file system that the kernel has shut down or made read-only still reports its space, but opens no file for
    /// writing.
    async fn probe<S: Sys>(&self, sys: &S) -> io::Result<DiskSpace> {
        match sys.open(self.path.join(RUN_FILE), OpenMode::Write).await {
            Err(error) if error.kind() != io::ErrorKind::NotFound && !lacks_descriptors(&error) => Err(error),
            _ => sys.disk_space(self.path.clone()).await,
        }
    }

    /// Notices a failure of the file system, or its end, also if no log writes to it.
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

    /// The free part of the disk; `None` if it takes no records.
    async fn free_percent<S: Sys>(&self, sys: &S) -> Option<u64> {
        if self.is_failing() {
            return None;
        }
        let space = self.space(sys).await.filter(|space| !space.is_full())?;
        Some(space.known().map_or(100, |space| space.usable_bytes / (space.total_bytes / 100).max(1)))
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
    failing_logs: Cell<FailingLogs>,
    credit: OnceCell<Rc<Credit>>,
}

/// The logs of one shard and directory that take no records.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct FailingLogs {
    pub(crate) all: usize,
    /// Those whose cause is neither a full nor a hanging disk.
    pub(crate) broken: usize,
}

impl DirectoryUse {
    pub(crate) fn credit(&self, directory: &LogDirectory, shards: u16) -> Rc<Credit> {
        Rc::clone(self.credit.get_or_init(|| Rc::new(Credit::new(Arc::clone(&directory.shared.floor), shards))))
    }

    pub(crate) fn logs(&self) -> usize {
        self.logs.get()
    }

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

    /// The directories that are not offline, with their indexes.
    pub(crate) fn online(&self) -> impl Iterator<Item = (usize, &LogDirectory)> {
        self.0.iter().enumerate().filter(|(_, directory)| !directory.is_offline())
    }

    /// The ids of the directories that hold partitions, as a broker registration lists them.
    pub(crate) fn ids(&self) -> Vec<Uuid> {
        let mut ids: Vec<Uuid> = self.online().filter(|(_, it)| it.has_partitions).map(|(_, it)| it.id).collect();
        ids.compact_sort();
        ids
    }

    /// The index of the directory that a log is in.
    pub(crate) fn index_of<S: Sys>(&self, log: &PartitionLog<S>) -> usize {
        match self.0.as_slice() {
            [] | [_] => 0,
            all => all.iter().position(|known| log.files.directory().parent() == Some(&known.path)).unwrap_or(0),
        }
    }

    /// Takes note of how many of a shard's logs take no records in each directory.
    pub(crate) fn note_failing(&self, uses: &[DirectoryUse], failing: &[FailingLogs]) {
        for ((directory, of_shard), now) in self.0.iter().zip(uses).zip(failing) {
            let before = of_shard.failing_logs.replace(*now);
            if *now != before {
                directory.shared.broken_logs.fetch_add(now.broken.wrapping_sub(before.broken), Ordering::Relaxed);
                directory.shared.failing_logs.fetch_add(now.all.wrapping_sub(before.all), Ordering::Relaxed);
            }
        }
    }

    pub(crate) fn are_all_broken(&self) -> bool {
        self.of_partitions().all(|(_, directory)| directory.is_broken())
    }

    /// The directories that take no records, as far as their ids are known.
    pub(crate) fn failing(&self) -> impl Iterator<Item = &LogDirectory> {
        self.0.iter().filter(|directory| directory.is_failing() && directory.id != Uuid::ZERO)
    }

    /// Whether this log, or another one in its directory, takes no records.
    pub(crate) fn has_failed_under<S: Sys>(&self, log: &PartitionLog<S>) -> bool {
        self.0.get(self.index_of(log)).is_some_and(LogDirectory::is_failing)
    }

    pub(crate) fn is_broken_under<S: Sys>(&self, log: &PartitionLog<S>) -> bool {
        self.0.get(self.index_of(log)).is_some_and(LogDirectory::is_broken)
    }

    /// Chooses the directory for a new log. Prefers those without a cordon that take records, then the `wanted` one,
    /// then the emptiest, then the one in which this shard has the fewest logs. A plan
    /// [names the wanted one](corelane_control::planner::arrivals) unless the replica fits on all.
    pub(crate) async fn choose<S: Sys>(&self, sys: &S, uses: &[DirectoryUse], wanted: Option<Uuid>) -> usize {
        let candidates: Vec<_> = self.of_partitions().collect();
        if let [(only, _)] = *candidates {
            return only;
        }
        let free = all_of(candidates.iter().map(|(_, directory)| directory.free_percent(sys)).collect()).await;
        let mut ranked = Vec::from_iter(candidates.into_iter().zip(free).map(|((index, it), free)| {
            let has_failed = it.has_failed_probe();
            let is_other = Some(it.id) != wanted;
            let faults = [it.is_offline(), has_failed, it.is_cordoned(), free.is_none(), it.is_below_floor(), is_other];
            (faults, free.unwrap_or(0), index)
        }));
        let best = ranked.iter().map(|(faults, ..)| *faults).min();
        ranked.retain(|(faults, ..)| Some(*faults) == best);
        let most_free = ranked.iter().map(|(_, free, _)| *free).max().unwrap_or(0);
        ranked.retain(|(_, free, _)| most_free - free <= DIRECTORY_EVEN_PERCENT);
        // Shards begin at different directories, so that their first logs do not meet in one.
        let ShardId(shard) = sys.shard();
        let rotated = |index: usize| (index + usize::from(shard)) % self.0.len();
        let logs = |index: usize| uses.get(index).map_or(0, |of_shard| of_shard.logs.get());
        ranked.into_iter().map(|(.., index)| index).min_by_key(|index| (logs(*index), rotated(*index))).unwrap_or(0)
    }

    /// Selects the logs of one directory. The second copy of a refused log keeps the offsets that the start found.
    pub(crate) fn logs_in(&self, index: usize, logs: &[CheckpointOffsets]) -> Vec<CheckpointOffsets> {
        let LogDirectory { checkpoints, shared, .. } = &self.0[index];
        let select = |log: &CheckpointOffsets| match log.availability {
            _ if log.directory == index || log.next_directory == Some(index) => Some(log.clone()),
            Availability::Refused if shared.duplicates.contains(&(log.topic.clone(), log.index)) => {
                let found = checkpoints.checkpoint_offsets(&log.topic, log.index, log.availability);
                Some(CheckpointOffsets { directory: index, ..found })
            }
            _ => None,
        };
        logs.iter().filter_map(select).collect()
    }

    /// The offset that the log in directory `index` had reached in an earlier run, as far as the checkpoints know.
    pub(crate) fn checkpointed_end(&self, index: usize, topic: &str, partition: PartitionIndex) -> Offset {
        let own = &self.0[index].checkpoints;
        let end = |it: &Checkpoints| it.recovery_point(topic, partition).max(it.high_watermark(topic, partition));
        if own.has(topic, partition) {
            return end(own);
        }
        // It may have been moved by hand. After a crash, an entry elsewhere may be that of a deleted topic.
        let stopped = self.0.iter().map(|it| &it.checkpoints).filter(|it| it.previous == PreviousRun::Stopped);
        stopped.map(end).max().unwrap_or(Offset(0))
    }
}
