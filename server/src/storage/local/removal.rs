//! Removes the oldest segments: those that [`corelane_core::log::retention`] finds expired, and those below the log's
//! start.
//!
//! | step | on disk | after a crash | readers |
//! | --- | --- | --- | --- |
//! | the log's start is raised | as before | the log begins where it did, or where the checkpoint says | `OFFSET_OUT_OF_RANGE` below it |
//! | the files are renamed to `.deleted`, the `.log` first | out of the log | removed at the start; without a `.log` there is no segment | those in progress hold the open file |
//! | the files are removed, after `file.delete.delay.ms` | gone | gone | |
//!
//! Segments go one after the other, the oldest first. Each is out of the log on the device before the next one follows,
//! so a crash leaves a log that begins later, never one with a gap.
//!
//! DeleteRecords, and a follower that applies its leader's log start, only do the first step. A task of the log does
//! the others once no cleaning holds the segments.
//!
//! Deleting is a way out when the disk is full, so it needs only reserved space. Files are removed without delay then.
//! The leader epochs are written after the removal, so until then the file may name offsets below the log's start.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;

use corelane_core::base::{Monotonic, Offset, Timestamp};
use corelane_core::limits::DELETED_FILES_CHECK_INTERVAL_MS;
use corelane_core::log::names::{FileStage, SegmentFileKind};
use corelane_core::log::retention::Expired;
use corelane_core::protocol::ErrorCode;
use corelane_core::replication::PartitionKey;

use crate::storage::disk::{SEGMENT_FILES, path_of, remove_all, staged_path_of};
use crate::storage::log::{LogOrError, PartitionLog, State, readable};
use crate::sys::{Class, Sys};
use crate::task_sync::{Either, LocalBoxFuture, first_of};

/// Records of a partition to delete.
#[derive(Clone, Copy, Debug)]
pub struct DeleteRecordsItem {
    pub partition: PartitionKey,
    /// All records below this offset are deleted; `None` is the high watermark.
    pub before: Option<Offset>,
    /// Until when to wait for the replicas on other brokers.
    pub deadline: Monotonic,
}

/// Raises the start of a log in memory. The caller writes it to the checkpoint before it answers the client. After a
/// crash in between, the records are back unless their segments were removed, but no client has seen the deletion
/// succeed.
///
/// Segments below the start are removed at once: on a full disk the checkpoint could not be written before. So this
/// also works on a log that refuses appends, if this node leads it.
pub(crate) fn delete_records<S: Sys>(log: LogOrError<S>, before: Option<Offset>) -> Result<Offset, ErrorCode> {
    let log = readable(log)?;
    let start = log.machine.borrow_mut().delete_records(before)?;
    log.notify_readers();
    log.remove_deleted_records();
    Ok(start)
}

/// Must precede that checkpoint, because the log may be about to move to another data directory.
pub(crate) async fn await_directory<S: Sys>(
    log: Option<Rc<PartitionLog<S>>>,
    deadline: Monotonic,
) -> Result<(), ErrorCode> {
    let Some(log) = log.filter(|log| log.moving.next_directory.get().is_some()) else { return Ok(()) };
    match first_of(log.directory_settled(), log.sys.sleep_until(deadline)).await {
        Either::First(true) => Ok(()),
        Either::First(false) => Err(ErrorCode::KAFKA_STORAGE_ERROR),
        Either::Second(()) => Err(ErrorCode::REQUEST_TIMED_OUT),
    }
}

impl<S: Sys> PartitionLog<S> {
    /// Removes the segments that have expired. Does nothing while the log is cleaned or truncated, so that other logs
    /// do not wait.
    ///
    /// # Errors
    /// A file could not be examined, renamed or removed; the next call tries again.
    pub(crate) async fn apply_retention(self: &Rc<Self>) -> io::Result<()> {
        if self.cleaning.is_running() || self.is_being_truncated() {
            return Ok(());
        }
        let _guard = self.maintenance.lock().await;
        if self.state.get() != State::Serving {
            // A paused log does this itself, each time that it tries to reopen.
            return Ok(());
        }
        let Some(expired) = self.expired().await? else { return Ok(()) };
        // A segment can be removed only once it is synced. Ended segments can wait for the next call. The active one is
        // synced now, because no later write may come to trigger that.
        if expired.includes_active {
            self.roll_and_sync().await;
            if self.state.get() != State::Serving {
                return Ok(());
            }
        }
        self.writer.sync_ended_segments();
        self.remove_segments_below(expired.log_start).await
    }

    pub(in crate::storage) async fn expired(&self) -> io::Result<Option<Expired>> {
        let (bases, is_dated) = {
            let machine = self.machine.borrow();
            let timeless =
                machine.segments().iter().filter(|s| machine.largest(s).timestamp < Timestamp(0) && s.bytes > 0);
            let retention = machine.settings().retention;
            (
                timeless.map(|segment| segment.base).collect::<Vec<_>>(),
                retention.deletes && retention.age_max_ms.is_some(),
            )
        };
        let mut modified = BTreeMap::new();
        for base in bases.into_iter().filter(|_| is_dated) {
            let file = self.files.segment_file(base, SegmentFileKind::Log).await?;
            modified.insert(base, self.sys.modified(&file)?);
        }
        // Kafka keeps an active segment whose records are all deleted. It may be the one that fills the disk.
        if self.wholly_deleted().is_some() && (self.lacks_space() || self.disk_needs_room().await) {
            return Ok(self.wholly_deleted());
        }
        Ok(self.machine.borrow().expired(&modified, self.retention_clock.time(&self.sys)))
    }

    /// Whether the device or the remote store may have records below the log's start. Only the checkpoint hides them
    /// after a crash.
    pub(crate) fn may_store_deleted_records(&self) -> bool {
        let machine = self.machine.borrow();
        self.is_removal_unsynced.get()
            || machine.settings().tiering.is_some()
            || machine.lacks_records()
            || self.is_deletion_requested()
            || machine.segments().first().is_some_and(|it| it.base < machine.log_start())
    }

    /// All segments, if the log's start has passed the last record of the active one.
    pub(in crate::storage) fn wholly_deleted(&self) -> Option<Expired> {
        let machine = self.machine.borrow();
        let all = Expired { segments: machine.segments().len(), includes_active: true, log_start: machine.log_start() };
        (machine.written_bytes() > 0 && machine.log_start() >= machine.log_end()).then_some(all)
    }

    /// Ends the active segment, and waits until it is on the device. The caller holds the maintenance mutex.
    pub(in crate::storage) async fn roll_and_sync(self: &Rc<Self>) {
        let base = self.machine.borrow().active().base;
        self.roll_active_segment().await;
        if self.state.get() == State::Serving && self.machine.borrow().active().base > base {
            self.writer.wait_until_durable(base).await;
        }
    }

    /// Has the task of the append queue end the active segment, and waits until it has tried.
    async fn roll_active_segment(self: &Rc<Self>) {
        let attempts = self.queue.roll_attempts();
        self.queue.request_roll();
        self.drain_if_idle();
        while self.state.get() == State::Serving && self.queue.roll_attempts() == attempts {
            self.queue.roll_attempted().await;
        }
    }

    /// Raises the log's start, and removes the segments that lie wholly below it.
    ///
    /// # Errors
    /// A file could not be renamed or removed; the next call tries again.
    pub(crate) async fn advance_log_start(self: &Rc<Self>, offset: Offset) -> io::Result<()> {
        let _guard = self.maintenance.lock().await;
        self.remove_segments_below(offset).await
    }

    /// Raises the log's start in memory. Segments below it are removed in the background.
    pub(crate) fn raise_log_start(self: &Rc<Self>, offset: Offset) {
        self.machine.borrow_mut().advance_log_start(offset);
        self.notify_readers();
        self.remove_deleted_records();
    }

    /// Removes the segments and leader epochs below the log's start in the background.
    fn remove_deleted_records(self: &Rc<Self>) {
        if self.is_removal_queued.replace(true) {
            return;
        }
        let this = Rc::clone(self);
        self.sys.spawn_as(Class::Background, "remove deleted records", async move {
            let _guard = this.maintenance.lock().await;
            this.is_removal_queued.set(false);
            // The directory of a closed log may belong to another topic by now.
            if matches!(this.state.get(), State::Fenced | State::Closed) {
                return;
            }
            let start = this.machine.borrow().log_start();
            if let Err(error) = this.remove_segments_below(start).await {
                tracing::warn!(partition = %this.name, %error, "segments or leader epochs below the log's start could not be removed; tried again");
            }
        });
    }

    /// Like [`advance_log_start`](Self::advance_log_start), for a caller that holds the maintenance mutex.
    #[inline(never)]
    pub(in crate::storage) fn remove_segments_below(
        self: &Rc<Self>,
        offset: Offset,
    ) -> LocalBoxFuture<'_, io::Result<()>> {
        Box::pin(async move {
            self.machine.borrow_mut().advance_log_start(offset);
            self.notify_readers();
            self.remove_unneeded_segments().await?;
            self.writer.write_leader_epochs().await
        })
    }

    pub(in crate::storage) async fn remove_unneeded_segments(self: &Rc<Self>) -> io::Result<()> {
        let mut was_full = self.lacks_space();
        loop {
            let Some(base) = self.machine.borrow().removable() else { return Ok(()) };
            was_full = was_full || self.disk_needs_room().await;
            let deleted = {
                let _write_guard = self.segment_lock.write().await;
                self.files.close(base);
                self.is_removal_unsynced.set(true);
                // Readers wait for the lock.
                let deleted = self.sys.run_as(Class::Light, self.rename_to_deleted(base, &SEGMENT_FILES)).await?;
                self.writer.transaction_indexes.remove(base);
                self.machine.borrow_mut().forget(base);
                deleted
            };
            self.writer.sync_directory().await?;
            self.is_removal_unsynced.set(false);
            if self.machine.borrow().is_remote(self.machine.borrow().segments()[0].base.plus(-1)) {
                tracing::info!(partition = %self.name, base_offset = base.0, "local segment deleted; its remote copy stays");
            } else {
                tracing::info!(partition = %self.name, base_offset = base.0, "segment below the log's start deleted");
            }
            if was_full {
                remove_all(&self.sys, deleted).await?;
            } else {
                self.remove_after_delay(deleted).await?;
            }
            self.writer.remove_snapshots_below(base.plus(1)).await?;
        }
    }

    /// Takes files of a segment out of the log by renaming them, as far as they exist. Returns their new paths.
    pub(in crate::storage) async fn rename_to_deleted(
        &self,
        base: Offset,
        kinds: &[SegmentFileKind],
    ) -> io::Result<Vec<PathBuf>> {
        let mut renamed = Vec::new();
        for kind in kinds.iter().copied() {
            let deleted = staged_path_of(self.files.directory(), base, kind, FileStage::Deleted);
            let rename = || self.sys.rename(path_of(self.files.directory(), base, kind), deleted.clone());
            match self.reserve().write(rename).await {
                Ok(()) => renamed.push(deleted),
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err(error),
            }
        }
        Ok(renamed)
    }

    /// Removes `.deleted` files after `file.delete.delay.ms`, or as soon as the disk is full. The next start removes
    /// any that are left.
    pub(in crate::storage) async fn remove_after_delay(&self, deleted: Vec<PathBuf>) -> io::Result<()> {
        let delay_ms = self.machine.borrow().settings().file_delete_delay_ms;
        if delay_ms == 0 || self.disk_needs_room().await {
            return remove_all(&self.sys, deleted).await;
        }
        let (sys, name) = (self.sys.clone(), self.name.clone());
        let directory = self.files.directory().clone();
        let floor = Arc::clone(self.credit.borrow().floor());
        self.sys.spawn_as(Class::Background, "remove segment", async move {
            let due = sys.now().plus_ms(delay_ms);
            while sys.now() < due && !floor.is_reached() && !sys.disk_is_full(directory.clone()).await {
                sys.sleep_until(due.min(sys.now().plus_ms(DELETED_FILES_CHECK_INTERVAL_MS))).await;
            }
            if let Err(error) = remove_all(&sys, deleted).await {
                tracing::warn!(partition = %name, %error, "files of a deleted segment could not be removed; the next start will");
            }
        });
        Ok(())
    }

    /// Whether producers wait for free space, or a tiered log gives up segments early so that they need not.
    async fn disk_needs_room(&self) -> bool {
        (self.is_tiered() && self.is_near_floor())
            || self.credit.borrow().floor().is_reached()
            || self.disk_is_full().await
    }

    /// Whether the disk has less space than a log needs to accept appends.
    pub(crate) async fn disk_is_full(&self) -> bool {
        self.sys.disk_is_full(self.files.directory().clone()).await
    }
}
