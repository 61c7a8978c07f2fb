//! Truncates a follower's log where it diverges from the leader's, or fully if the leader no longer has its records.
//!
//! | step | in the page cache | on the device | a crash here leaves |
//! | --- | --- | --- | --- |
//! | a log with entries in the [journal](crate::storage::journal) is synced, and they are revoked | all | all | the old log |
//! | later segments are removed, the newest first | gone | there or gone | a log that ends earlier, or a gap, at which a start truncates |
//! | producer snapshots beyond the new end are removed, and the indexes of the last segment are renamed | gone | there or gone | the same |
//! | the `.log` is truncated | the good part | any length | the truncated log, which the next start syncs; or the old one, and the next fetch finds the same divergence |
//! | the `.log` and the directory are synced | the good part | the good part | the truncated log |
//! | the indexes get their names back | entries beyond the new end too | there or gone | the same; every recovery drops such entries |
//! | the state is rebuilt from the files, from the last producer snapshot on; indexes and leader epochs are shortened | | | the same |
//! | checkpoints beyond the new end are lowered | | the old or the new entries | the same; the next start lowers them |
//!
//! Without the sync, a loss of power could bring removed batches back in front of later ones. The leader compares only
//! the last epoch of a log, so it would not notice them. After a kill between the truncation and its sync, the missing
//! indexes show the next start that it must sync the segment.
//!
//! A truncation at the log's end removes no record. It only replaces the file of the leader epochs, and reads nothing.
//!
//! A full truncation removes all segments, syncs that, clears the leader epochs, and only then creates the new segment.
//! A crash leaves a shorter log with its epochs, or an empty one without any.
//!
//! A tiered log may [go on behind remote records](crate::storage::remote::install). That is a full truncation with two
//! more files. The first epoch in its file is the log start, and the first segment is the local start:
//!
//! | step | on the device | a crash here leaves |
//! | --- | --- | --- |
//! | all segments and snapshots are removed, and the epochs are cleared | a part of the old log, or nothing | a shorter log, or an empty one; the leader sends it to the remote store again |
//! | the remote epochs and the producer snapshot are written and synced | those files, and no segment | an empty log at offset 0: a start drops the epochs and snapshots beyond its end |
//! | the new segment is created | the same, and perhaps its `.log` | that empty log, or the new state |
//! | the directory is synced, and the state is rebuilt from the files | the new state | the new state; only now does a fetch or a report name it |
//!
//! No file has the producers as of an offset between the two starts. A truncation there empties the log at its log
//! start, and the leader's next answer makes it install the remote state.
//!
//! The recovery point in the checkpoint file may lie beyond the new end. Other records will get those offsets, and a
//! start would assume that they are synced. So nothing is appended before the checkpoints are lowered.
//!
//! If a sync fails, the log is fenced. If another step fails, as on a full disk, the log takes no records and is
//! [opened again](crate::storage::append::write_failure) from its files, as after a crash at that step. Until then the
//! state may count records that are gone, so the replica neither leads nor fetches from another leader.

use std::cell::Cell;
use std::io;
use std::rc::Rc;

use bytes::Bytes;
use corelane_core::base::{FilePosition, Offset};
use corelane_core::log::epochs::LeaderEpochs;
use corelane_core::log::names::{FileStage, SegmentFile, SegmentFileKind};
use corelane_core::partition::{Extent, Leadership, Segment};

use crate::storage::disk::{open_active, path_of, remove_segment, staged_path_of};
use crate::storage::log::{PartitionLog, State};
use crate::sys::{OpenMode, Sys};
use crate::task_sync::{LocalBoxFuture, MutexGuard, Signal};

const INDEXES: [SegmentFileKind; 2] = [SegmentFileKind::TimeIndex, SegmentFileKind::OffsetIndex];

/// The outcome of a log's last truncation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::storage) enum TruncationState {
    /// The state agrees with the files, or there was no truncation.
    Done,
    /// The files may be changed, and the state is not.
    Failed,
}

/// The state of a log whose records are all in the remote store.
pub(in crate::storage) struct RemoteState {
    /// From the log start on.
    pub(in crate::storage) epochs: LeaderEpochs,
    pub(in crate::storage) end: Offset,
    /// As of `end`.
    pub(in crate::storage) producer_snapshot: Bytes,
}

/// The truncations of a log that run or wait for their locks.
#[derive(Default)]
pub(in crate::storage) struct TruncationsInProgress {
    count: Cell<usize>,
    ended: Signal,
}

/// Counts a truncation until it is dropped.
struct TruncationGuard<'a>(&'a TruncationsInProgress);

impl TruncationsInProgress {
    fn begin(&self) -> TruncationGuard<'_> {
        self.count.set(self.count.get() + 1);
        TruncationGuard(self)
    }
}

impl Drop for TruncationGuard<'_> {
    fn drop(&mut self) {
        self.0.count.set(self.0.count.get() - 1);
        self.0.ended.raise();
    }
}

impl<S: Sys> PartitionLog<S> {
    /// Truncates a follower's log at any offset, and [keeps](super::cut_records) the records that may have been
    /// acknowledged.
    ///
    /// # Errors
    /// As for [`truncate_to`](Self::truncate_to).
    pub(crate) async fn truncate_diverged(self: &Rc<Self>, offset: Offset) -> io::Result<()> {
        // The role of the log must not change between the copy and the cut.
        let _in_progress = self.truncations_in_progress.begin();
        if self.cuts_acknowledged(offset) {
            Box::pin(self.exclusively(async || self.keep_cut_records(offset).await)).await?;
        }
        if offset >= self.machine.borrow().local_start() {
            return self.truncate_to(offset).await;
        }
        let start = offset.min(self.machine.borrow().log_start());
        self.truncate_fully_and_start_at(start).await
    }

    /// Removes the records from `offset` on, and the batch that has it even if it begins before.
    ///
    /// # Errors
    /// The files could not be changed or read. The log may or may not be truncated.
    #[inline(never)]
    pub(crate) fn truncate_to(self: &Rc<Self>, offset: Offset) -> LocalBoxFuture<'_, io::Result<()>> {
        Box::pin(async move {
            self.exclusively(async || {
                let end = self.machine.borrow().log_end();
                if offset >= end {
                    // A leadership without records has left an epoch at the end.
                    return self.writer.truncate_leader_epochs(end).await;
                }
                if self.machine.borrow().is_remote(offset) {
                    // Local retention has passed the offset during the wait for the locks.
                    let start = self.machine.borrow().log_start();
                    return self.run_truncation(self.replace_all_segments(start, None)).await;
                }
                self.run_truncation(self.truncate_files(offset)).await
            })
            .await
        })
    }

    /// Removes all records and leader epochs. The log starts and ends at `offset`.
    ///
    /// # Errors
    /// The files could not be changed. The log may be empty or not.
    #[inline(never)]
    pub(crate) fn truncate_fully_and_start_at(self: &Rc<Self>, offset: Offset) -> LocalBoxFuture<'_, io::Result<()>> {
        Box::pin(self.exclusively(async move || self.run_truncation(self.replace_all_segments(offset, None)).await))
    }

    /// Removes all local records, and goes on behind remote ones. Does nothing unless `is_wanted` still holds once it
    /// has the log to itself.
    ///
    /// # Errors
    /// The files could not be changed. The log may be shorter, empty, or in the new state.
    pub(in crate::storage) async fn install_remote_state(
        self: &Rc<Self>,
        state: &RemoteState,
        is_wanted: &dyn Fn() -> bool,
    ) -> io::Result<()> {
        self.exclusively(async || {
            // Such a task would write the snapshot of the old log, and its epochs.
            self.writer.background_snapshots_ended().await;
            if !is_wanted() || self.machine.borrow().log_end() >= state.end {
                return Ok(());
            }
            self.run_truncation(self.replace_all_segments(state.end, Some(state))).await?;
            let start = self.machine.borrow().log_start();
            tracing::info!(partition = %self.name, %start, end = %state.end, "log goes on behind its remote records");
            Ok(())
        })
        .await
    }

    /// Replaces all segments with an empty one at `base`.
    #[inline(never)]
    fn replace_all_segments<'a>(
        &'a self,
        base: Offset,
        remote: Option<&'a RemoteState>,
    ) -> LocalBoxFuture<'a, io::Result<()>> {
        Box::pin(async move {
            let directory = self.files.directory();
            let bases: Vec<Offset> = self.machine.borrow().segments().iter().map(|segment| segment.base).collect();
            for base in bases.into_iter().rev() {
                remove_segment(&self.sys, directory, base).await?;
            }
            self.remove_snapshots_beyond(Offset(-1)).await?;
            self.writer.sync_directory().await.inspect_err(|error| self.fence("sync", error))?;
            self.writer.truncate_leader_epochs(Offset(0)).await?;
            if let Some(RemoteState { epochs, producer_snapshot, .. }) = remote {
                // Order: without these files, a start would take the segment for the beginning of the log.
                let write_epochs = || self.writer.leader_epoch_file.update(&self.sys, directory, epochs.clone());
                self.files.retry_opening(write_epochs).await?;
                let path = path_of(directory, base, SegmentFileKind::ProducerSnapshot);
                let file = self.files.open(path, OpenMode::Create).await?;
                self.sys.write_at(&file, FilePosition(0), vec![producer_snapshot.clone()]).await?;
                self.sys.sync_data(&file).await.inspect_err(|error| self.fence("sync", error))?;
                self.writer.sync_directory().await.inspect_err(|error| self.fence("sync", error))?;
            } else if self.remote.is_some() {
                // Order: a start refuses a tiered log whose epochs may be lost, and this one may be tiered by then.
                let create = || self.writer.leader_epoch_file.create(&self.sys, directory);
                self.files.reserve().write(|| self.files.retry_opening(create)).await?;
            }
            self.files.retry_opening(|| open_active(&self.sys, directory, base)).await.map(drop)
        })
    }

    /// Whether a truncation runs or waits for its locks.
    pub(crate) fn is_being_truncated(&self) -> bool {
        self.truncations_in_progress.count.get() > 0
    }

    pub(in crate::storage) async fn truncations_ended(&self) {
        while self.is_being_truncated() {
            self.truncations_in_progress.ended.next().await;
        }
    }

    /// Fails after a failed truncation, because the partition's state may then count records that are gone.
    pub(in crate::storage) fn check_truncation(&self) -> io::Result<()> {
        match self.truncation.get() {
            TruncationState::Failed => Err(io::Error::other(self.write_failure.message())),
            TruncationState::Done => Ok(()),
        }
    }

    /// Makes a change while nothing appends, syncs, cleans or reads. A cleaning that is in progress gives up.
    async fn exclusively(self: &Rc<Self>, change: impl AsyncFnOnce() -> io::Result<()>) -> io::Result<()> {
        let _in_progress = self.truncations_in_progress.begin();
        let leadership = self.machine.borrow().leadership();
        let (checked, changed) = {
            let _guard = self.lock_maintenance_and_queue().await;
            self.writer.sync_task.hold().await;
            let _readers_wait = self.segment_lock.write().await;
            // No reader's cached result may outlive the records that it refers to.
            self.interrupt_readers();
            self.tail.forget();
            let checked = self.check_may_truncate(leadership);
            let changed = if checked.is_ok() { change().await } else { Ok(()) };
            (checked, changed)
        };
        self.writer.sync_task.release();
        if let Err(error) = &changed
            && self.state.get() != State::Fenced
        {
            self.write_failed("cut", error).await;
        }
        self.high_watermark_moved();
        // Handles the appends that were queued meanwhile, and releases the queue.
        Rc::clone(self).drain().await;
        checked.and(changed)
    }

    /// Takes both locks, and never waits for one while it holds the other. A failed write holds the queue and waits for
    /// the mutex. Retention holds the mutex and waits for the queue to end a segment.
    async fn lock_maintenance_and_queue(&self) -> MutexGuard {
        loop {
            self.queue.drained().await;
            let guard = self.maintenance.lock().await;
            if self.queue.start_if_idle() {
                self.schedule_housekeeping();
                return guard;
            }
        }
    }

    /// Checks that the log's state and leadership did not change while the truncation waited for its locks.
    fn check_may_truncate(&self, leadership: Leadership) -> io::Result<()> {
        if matches!(self.state.get(), State::Fenced | State::Closed) {
            return Err(io::Error::other(self.unavailable().message));
        }
        if self.machine.borrow().leadership() != leadership {
            return Err(io::Error::other(self.led_elsewhere().message));
        }
        self.check_truncation()
    }

    /// Changes files, and rebuilds the state from them.
    async fn run_truncation(self: &Rc<Self>, change: impl Future<Output = io::Result<()>>) -> io::Result<()> {
        self.writer.revoke_entries_exclusively().await?;
        let changed = async {
            self.writer.leave_direct_io(true).await?;
            self.writer.release_reserved().await?;
            change.await?;
            self.finish_truncation().await
        };
        changed.await.inspect_err(|_| self.truncation.set(TruncationState::Failed))?;
        self.lower_checkpoints().await?;
        self.writer.write_leader_epochs().await
    }

    /// Syncs the removal of files, and rebuilds the state from those that are left.
    pub(in crate::storage) async fn finish_truncation(&self) -> io::Result<()> {
        self.writer.sync_directory().await.inspect_err(|error| self.fence("sync", error))?;
        self.reload().await?;
        self.writer.writeback.restart();
        self.cleaning.lower_to(self.machine.borrow().active().base);
        self.truncation.set(TruncationState::Done);
        Ok(())
    }

    async fn truncate_files(self: &Rc<Self>, offset: Offset) -> io::Result<()> {
        let segments: Vec<Segment> = self.machine.borrow().segments().to_vec();
        let index = segments.iter().rposition(|segment| segment.base <= offset).unwrap_or(0);
        for later in segments.iter().skip(index + 1).rev() {
            remove_segment(&self.sys, self.files.directory(), later.base).await?;
        }
        self.remove_snapshots_beyond(offset).await?;
        let Some(segment) = segments.get(index) else { return Ok(()) };
        let path = |kind| path_of(self.files.directory(), segment.base, kind);
        let log = self.files.open(path(SegmentFileKind::Log), OpenMode::Write).await?;
        let extent =
            Extent { segment: segment.base, visible_bytes: segment.bytes, active: index + 1 == segments.len() };
        let first = self.find_batch(&log, extent, offset).await?;
        let end = first.map_or(FilePosition(segment.bytes), |batch| batch.position);
        // Order: a start syncs a segment that has no indexes.
        self.rename_to_deleted(segment.base, &INDEXES).await?;
        self.sys.truncate(&log, end.0).await?;
        self.sys.sync_data(&log).await.inspect_err(|error| self.fence("sync", error))?;
        // Order: once the indexes are back, a start no longer syncs the removal of the later segments.
        self.writer.sync_directory().await.inspect_err(|error| self.fence("sync", error))?;
        // Without its indexes, the recovery would read the segment from its start.
        for kind in INDEXES {
            let renamed = staged_path_of(self.files.directory(), segment.base, kind, FileStage::Deleted);
            match self.sys.rename(renamed, path(kind)).await {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }

    /// Removes the producer snapshots that know of records from `offset` on.
    async fn remove_snapshots_beyond(&self, offset: Offset) -> io::Result<()> {
        for entry in self.files.retry_opening(|| self.sys.list(self.files.directory().clone())).await? {
            if let Some(SegmentFile { base_offset, kind: SegmentFileKind::ProducerSnapshot, .. }) =
                SegmentFile::parse(&entry.name)
                && base_offset > offset
            {
                self.sys.remove_file(self.files.directory().join(entry.name)).await?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use corelane_core::base::{LeaderEpoch, NodeId, PartitionIndex, Uuid};
    use corelane_core::log::retention::RetentionRules;
    use corelane_core::partition::LogSettings;

    use super::*;
    use crate::storage::PartitionKey;
    use crate::storage::files::checkpoints::Checkpoints;
    use crate::storage::files::open_files::OpenFiles;
    use crate::storage::read::tail_cache::TailCache;
    use crate::storage::recovery::open::{OpenOptions, open};
    use crate::sys::linux::ShardOptions;
    use crate::sys::runtime::RuntimeSys;
    use crate::sys::tokio::run_shards;
    use crate::task_sync::{Either, GroupCommit, all_of, first_of};

    /// Only a deadlock takes this long.
    const HANG_MS: u64 = 60_000;

    async fn empty_log<S: Sys>(sys: &S, root: &Path) -> Rc<PartitionLog<S>> {
        let settings = LogSettings {
            roll: Default::default(),
            segment_jitter_ms: 0,
            index: Default::default(),
            log_append_time: false,
            flush_messages: i64::MAX,
            flush_ms: i64::MAX,
            retention: RetentionRules::default(),
            file_delete_delay_ms: 0,
            compaction: None,
            producer_expiration_ms: i64::MAX,
            producers_max: 10_000,
            broker_producers_max: None,
            verifies_transactions: false,
            tiering: None,
        };
        let options = OpenOptions {
            root,
            root_syncs: &GroupCommit::default(),
            topic: "orders",
            key: PartitionKey { topic: Uuid([9; 16]), index: PartitionIndex(0) },
            settings,
            leadership: Leadership::Theirs(LeaderEpoch(1)),
            node: NodeId(1),
            checkpoints: &Checkpoints::default(),
            is_cache: false,
            synced_to: None,
            is_sole: false,
            may_have_followed: true,
            lower_entries: Rc::new(|_, _| Box::pin(async { Ok(()) })),
            stages: Rc::default(),
            traffic: Rc::default(),
            may_use_direct_io: false,
            journal: None,
            write_batcher: Rc::default(),
            credit: Rc::default(),
            open_files: OpenFiles::new(Default::default(), 1),
            tail_cache: Rc::new(TailCache::new(sys.shard())),
            due_logs: Rc::default(),
            retention_clock: std::sync::Arc::default(),
            wide_windows: std::sync::Arc::default(),
            confirm_settings: None,
            producer_total: Default::default(),
            remote_tier: None,
            verify_with_coordinator: Rc::new(|_, _| Box::pin(async { Ok(()) })),
            on_progress: None,
        };
        open(sys, options).await.unwrap()
    }

    /// The truncation gets the maintenance mutex first, while the failed write holds the queue.
    #[test]
    fn a_truncation_and_a_failed_write_do_not_wait_for_each_other() {
        let ran = run_shards(&[0], ShardOptions::default(), move |sys: RuntimeSys<()>| async move {
            let root = tempfile::tempdir().unwrap();
            let log = empty_log(&sys, root.path()).await;
            let cleaning = Cell::new(Some(log.maintenance.lock().await));
            let act = async |step| match step {
                0 => log.truncate_fully_and_start_at(Offset(7)).await.unwrap(),
                1 => {
                    log.queue.start();
                    log.write_failed("write", &io::ErrorKind::Other.into()).await;
                    Rc::clone(&log).drain().await;
                }
                _ => drop(cleaning.take()),
            };
            let ended = first_of(all_of((0..3).map(&act).collect()), sys.sleep_until(sys.now().plus_ms(HANG_MS))).await;
            assert!(matches!(ended, Either::First(_)), "they hang");
            assert_eq!((log.state(), log.machine.borrow().log_start()), (State::Serving, Offset(7)));
        });
        ran.unwrap();
    }
}
