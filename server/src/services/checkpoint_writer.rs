//! Writes the checkpoint files, on shard 0, and keeps them from running ahead of a log.
//!
//! The files name a partition by its topic's name, so an entry outlives a deleted topic until the next write. If a
//! topic of that name were created, a start after a crash would apply the old log start to it and hide its records. An
//! entry also lies beyond its log after a truncation. So a log that was opened or truncated takes no records until
//! every entry beyond its end is lowered:
//!
//! | step | the files on the device | a crash here leaves | visible to |
//! | --- | --- | --- | --- |
//! | a topic is deleted | have its entries | entries without a log, which a start ignores | the client that deleted it |
//! | a log of that name is opened | the same | an empty log, for which the next start does the same | nobody |
//! | its entries are lowered | the old or the new entries | the same | nobody |
//! | the log is served | the new entries | a log that is recovered from its own start | producers |
//!
//! A deletion does not write the files, because they list all partitions. Each data directory has its own files, and
//! never waits for those of another.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io;
use std::rc::Rc;
use std::sync::Arc;

use corelane_core::base::Offset;
use corelane_core::compact::CompactCollect;

use crate::shard::calls::GetCheckpointOffsets;
use crate::shard::errors::CheckpointError;
use crate::shard::{Shard, ShardSys};
use crate::storage::{CheckpointOffsets, CheckpointScope, CheckpointTexts, DiskId, LogName, lower_checkpoints};
use crate::sys::Class;
use crate::task_sync::{GroupCommit, Mutex, MutexGuard, Signal, all_of};

/// The state of the checkpoint files, on shard 0.
pub(crate) struct CheckpointWriter<S: ShardSys> {
    shard: Rc<Shard<S>>,
    directories: Vec<DirectoryFiles>,
    /// The node has opened its logs. An earlier write would drop the entries of the logs that were not open yet.
    are_logs_opened: Cell<bool>,
    logs_opened: Signal,
}

/// The checkpoint files of one data directory.
#[derive(Default)]
struct DirectoryFiles {
    /// One task at a time writes the files.
    mutex: Mutex,
    /// Calls that arrive during a write share the next one.
    writes: GroupCommit,
    log_start_writes: GroupCommit,
    /// The highest offset that any file may have for a partition; 0 if it is missing.
    highest: RefCell<BTreeMap<LogName, Offset>>,
}

impl<S: ShardSys> CheckpointWriter<S> {
    pub(super) fn new(shard: &Rc<Shard<S>>) -> Self {
        let directories = shard.settings.directories().map(|_| DirectoryFiles::default()).collect();
        Self { shard: Rc::clone(shard), directories, are_logs_opened: Cell::new(false), logs_opened: Signal::default() }
    }

    /// Keeps every other task from writing the files.
    pub(crate) async fn lock_all(&self) -> Vec<MutexGuard> {
        let mut guards = Vec::new();
        for files in &self.directories {
            guards.push(files.mutex.lock().await);
        }
        guards
    }

    /// Lets [`write`](Self::write) proceed.
    pub(crate) fn note_logs_opened(&self) {
        self.are_logs_opened.set(true);
        self.logs_opened.raise();
    }

    /// Notes offsets that the files have, or are about to get.
    pub(crate) fn note(&self, directory: DiskId, offsets: impl Iterator<Item = (LogName, Offset)>) {
        let mut highest = self.directories[directory.index()].highest.borrow_mut();
        for (name, offset) in offsets.filter(|(_, offset)| *offset > Offset(0)) {
            highest.entry(name).and_modify(|known| *known = offset.max(*known)).or_insert(offset);
        }
    }

    /// Checkpoints the logs of a directory. On success, the durable offsets are at least as new as this call.
    pub(crate) async fn write(&self, directory: DiskId, scope: CheckpointScope) -> Result<(), CheckpointError> {
        while !self.are_logs_opened.get() {
            self.logs_opened.next().await;
        }
        let files = &self.directories[directory.index()];
        let writes = if scope == CheckpointScope::All { &files.writes } else { &files.log_start_writes };
        // New and truncated logs wait for the mutex of the files.
        self.shard.sys.run_as(Class::Light, writes.share(|| self.gather_and_write(directory, scope))).await
    }

    async fn gather_and_write(&self, directory: DiskId, scope: CheckpointScope) -> Result<(), CheckpointError> {
        let files = &self.directories[directory.index()];
        // Order: offsets that are gathered after the wait are not older than those that were written before.
        let _guard = files.mutex.lock().await;
        if self.shard.stopping.get() {
            return Err(CheckpointError::Stopping);
        }
        let directories = self.shard.directories().clone();
        let root = directories[directory].path.clone();
        let calls = self.shard.all_shards().map(|to| self.shard.call(to, GetCheckpointOffsets(scope)));
        let of_shards = all_of(calls.collect()).await;
        let build = move || {
            let logs = directories.logs_in(directory, &Vec::from_iter(of_shards.into_iter().flatten()));
            (CheckpointTexts::new(&logs, scope), logs.iter().map(CheckpointOffsets::highest).collect_map())
        };
        let (texts, highest) = self.shard.sys.spawn_blocking(build).await;
        let written =
            self.shard.storage.open_files.retry(&self.shard.sys, || texts.write(&self.shard.sys, &root)).await;
        if written.is_ok() && scope == CheckpointScope::All {
            files.highest.replace(highest);
        } else {
            // Some files still have the old entries.
            self.note(directory, highest.into_iter());
        }
        written.map_err(|error| CheckpointError::Io(Arc::new(error)))
    }

    /// Lowers the entries that lie beyond the ends of these logs. Touches no file if there are none.
    pub(crate) async fn lower(&self, directory: DiskId, mut ends: Vec<(LogName, Offset)>) -> io::Result<()> {
        let files = &self.directories[directory.index()];
        let _guard = files.mutex.lock().await;
        ends.retain(|(name, end)| files.highest.borrow().get(name).is_some_and(|highest| highest > end));
        if ends.is_empty() {
            return Ok(());
        }
        let lower = || lower_checkpoints(&self.shard.sys, &self.shard.directories()[directory].path, &ends);
        self.shard.storage.open_files.retry(&self.shard.sys, lower).await?;
        files.highest.borrow_mut().extend(ends);
        Ok(())
    }
}
