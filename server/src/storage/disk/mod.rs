//! The data directories: their free space, their journals, their checkpoints, and the folders of their logs.
//!
//! All shards share a [`LogDirectory`], which has the health of a directory. Each shard has its own [`Disk`] for it.
//! The small writes that a start, an election or a deletion needs on a full disk go through [`reserve_file`].

mod behind;
pub(crate) mod checkpoints;
mod directories;
pub(crate) mod failed_sync;
mod floor;
mod folders;
mod journal;
mod locations;
mod move_folders;
mod placement;
pub(crate) mod reserve_file;
mod run_file;
mod segment_files;
mod stall;
pub(crate) mod unusable;

use std::cell::Cell;
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;

pub(super) use self::behind::buffered::Buffered;
pub(crate) use self::behind::buffered::Source;
pub(super) use self::behind::member::{Member, OnFailure};
pub(super) use self::behind::tail::{Growth, SegmentTail};
pub(super) use self::behind::{BehindOptions, WriteBehind};
pub(crate) use self::checkpoints::{
    Availability, CheckpointOffsets, CheckpointScope, CheckpointTexts, Checkpoints, LogName, LowerEntries,
    RECOVERY_POINTS,
};
pub(crate) use self::directories::{DiskId, LogDirectories, LogDirectory};
pub(super) use self::failed_sync::is_device_error;
use self::floor::{Credit, Floor};
pub(crate) use self::folders::{Fate, PARTITION_METADATA, has_log, remove_topics, remove_tree, retire_refused};
pub(super) use self::folders::{ensure_owned, rename_as};
pub(super) use self::journal::entry::{EntryEnd, JournaledLog, PendingEntry};
pub(super) use self::journal::file::JournalFile;
pub(crate) use self::journal::missing::has_lost_journal;
pub(crate) use self::journal::replay::replay_all;
pub(super) use self::journal::{Journal, is_missing};
pub(crate) use self::locations::Location;
pub(super) use self::locations::LogLocations;
pub(super) use self::move_folders::UNFINISHED;
pub(crate) use self::move_folders::{MoveFolder, rename_folder};
pub(super) use self::placement::choose_disk;
pub(crate) use self::reserve_file::{Priority, Reserve};
pub(crate) use self::run_file::{CLEAN_SHUTDOWN, RunFile};
pub(super) use self::segment_files::{
    SEGMENT_FILES, open_active, path_of, remove_all, remove_segment, remove_segments_durably, staged_path_of, sync_file,
};
pub(crate) use self::stall::unless_stalled;
pub(super) use self::unusable::{corrupt_offsets, corruption_remedy, lost_remote_epochs, start_beyond_end};
pub(crate) use self::unusable::{is_unusable_log, report_unusable_log, unusable_log};
use crate::counters::latency::Stages;
use crate::sys::Sys;
use crate::task_sync::GroupCommit;

/// A data directory as one shard uses it. A log holds one, and gets another when it moves.
pub(crate) struct Disk<S: Sys> {
    pub(crate) id: DiskId,
    pub(super) directories: LogDirectories,
    /// The bytes that the shard may append before it looks at the free space again.
    pub(super) credit: Credit,
    /// `None` if strict topics sync their own segments here.
    pub(super) journal: Option<Rc<Journal<S>>>,
    /// `None` if plain topics always use the page cache here.
    pub(super) behind: Option<Rc<WriteBehind<S>>>,
    pub(super) lower_entries: LowerEntries,
    syncs: GroupCommit,
    /// The number of this shard's logs in the directory.
    logs: Cell<usize>,
    failing_logs: Cell<FailingLogs>,
}

/// The logs of one shard and directory that take no records.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct FailingLogs {
    pub(crate) all: usize,
    /// The failing logs whose disk is neither full nor hanging.
    pub(crate) broken: usize,
}

impl<S: Sys> Disk<S> {
    /// The disk for the partitions of a shard.
    pub(super) fn new(
        sys: &S,
        directories: &LogDirectories,
        id: DiskId,
        journal_bytes: u64,
        behind: Option<BehindOptions>,
        stages: &Rc<Stages>,
        lower_entries: LowerEntries,
    ) -> Self {
        let directory = &directories[id];
        let floor = &directory.shared.floor;
        Self {
            id,
            credit: Credit::new(Arc::clone(floor), sys.shards()),
            journal: directory.uses_journal.then(|| Journal::new(sys, &directory.path, journal_bytes, stages)),
            behind: behind.map(|options| WriteBehind::new(sys, &directory.path, Arc::clone(floor), options)),
            lower_entries,
            ..Self::of_metadata_log(directories)
        }
    }

    /// The disk as the metadata log uses it: without a floor and without a journal.
    pub(super) fn of_metadata_log(directories: &LogDirectories) -> Self {
        Self {
            id: DiskId::METADATA,
            directories: directories.clone(),
            credit: Credit::default(),
            journal: None,
            behind: None,
            // A start reads and checks every batch of that log, wherever its recovery point is.
            lower_entries: Rc::new(|_, _| Box::pin(std::future::ready(Ok(())))),
            syncs: GroupCommit::default(),
            logs: Cell::new(0),
            failing_logs: Cell::default(),
        }
    }

    pub(crate) fn directory(&self) -> &LogDirectory {
        &self.directories[self.id]
    }

    pub(super) fn floor(&self) -> &Arc<Floor> {
        self.credit.floor()
    }

    /// Makes the names of the folders durable. Logs that are opened at the same time share one sync.
    pub(crate) async fn sync_names(&self, sys: &S) -> io::Result<()> {
        self.syncs.share(|| sys.sync_directory(self.directory().path.clone())).await
    }

    pub(crate) fn logs(&self) -> usize {
        self.logs.get()
    }

    /// Counts a log that is opened.
    pub(crate) fn add_log(&self) {
        self.logs.set(self.logs.get() + 1);
    }

    /// Stops counting a log that is gone, or could not be opened.
    pub(crate) fn remove_log(&self) {
        self.logs.set(self.logs.get().saturating_sub(1));
    }

    /// Publishes to all shards how many of this shard's logs refuse appends in the directory.
    pub(crate) fn note_failing(&self, now: FailingLogs) {
        let before = self.failing_logs.replace(now);
        if now != before {
            let shared = &self.directory().shared;
            shared.broken_logs.fetch_add(now.broken.wrapping_sub(before.broken), Ordering::Relaxed);
            shared.failing_logs.fetch_add(now.all.wrapping_sub(before.all), Ordering::Relaxed);
        }
    }

    /// Removes the shard's journals at a stop, after its logs were closed.
    ///
    /// # Errors
    /// A journal stays for the next start.
    pub(crate) async fn close_journal(&self) -> io::Result<()> {
        let closed = if let Some(behind) = &self.behind { behind.close().await } else { Ok(()) };
        let Some(journal) = &self.journal else { return closed };
        journal.close().await.and(closed)
    }
}
