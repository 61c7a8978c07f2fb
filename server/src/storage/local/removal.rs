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
use std::sync::Arc;

use corelane_core::base::{Offset, Timestamp};
use corelane_core::limits::DELETED_FILES_CHECK_INTERVAL_MS;
use corelane_core::log::retention::Expired;

use super::LocalLog;
use super::locks::Maintenance;
use super::retention_clock::SharedClock;
use crate::storage::disk::{SEGMENT_FILES, remove_all};
use crate::storage::state::State;
use crate::sys::{Class, Sys};
use crate::task_sync::LocalBoxFuture;

impl<S: Sys> Maintenance<S> {
    /// The segments that retention would remove now.
    pub(in crate::storage) async fn expired(&self, clock: &SharedClock) -> io::Result<Option<Expired>> {
        let bases: Vec<Offset> = {
            let machine = self.machine.borrow();
            let timeless =
                machine.segments().iter().filter(|s| machine.largest(s).timestamp < Timestamp(0) && s.bytes > 0);
            timeless.map(|segment| segment.base).collect()
        };
        let retention = self.machine.borrow().settings().retention;
        let expires_by_age = retention.deletes && retention.age_max_ms.is_some();
        let mut modified = BTreeMap::new();
        for base in bases.into_iter().filter(|_| expires_by_age) {
            modified.insert(base, self.modified(base).await?);
        }
        // Kafka keeps an active segment whose records are all deleted. It may be the one that fills the disk.
        if self.wholly_deleted().is_some() && (self.lacks_space() || self.disk_needs_room().await) {
            return Ok(self.wholly_deleted());
        }
        Ok(self.machine.borrow().expired(&modified, clock.time(&self.sys)))
    }

    /// Raises the log's start, and removes the segments that lie wholly below it.
    #[inline(never)]
    pub(in crate::storage) fn remove_segments_below(&self, offset: Offset) -> LocalBoxFuture<'_, io::Result<()>> {
        Box::pin(async move {
            self.machine.change(|machine| machine.advance_log_start(offset));
            self.tell(|log| log.start_moved());
            self.remove_unneeded_segments().await?;
            self.write_leader_epochs().await
        })
    }

    pub(in crate::storage) async fn remove_unneeded_segments(&self) -> io::Result<()> {
        let mut was_full = self.lacks_space();
        loop {
            let Some(base) = self.machine.borrow().removable() else { return Ok(()) };
            was_full = was_full || self.disk_needs_room().await;
            let deleted = {
                let replacer = self.exclude_readers().await;
                self.files.close(base);
                self.is_removal_unsynced.set(true);
                // Readers wait for the lock.
                let deleted = self.sys.run_as(Class::Light, replacer.rename_to_deleted(base, &SEGMENT_FILES)).await?;
                self.transaction_indexes.remove(base);
                self.machine.change(|machine| machine.forget(base));
                deleted
            };
            self.sync_directory().await?;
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
            self.remove_snapshots_below(base.plus(1)).await?;
        }
    }

    /// Removes `.deleted` files after `file.delete.delay.ms`, or as soon as the disk is full. The next start removes
    /// any that are left.
    pub(in crate::storage) async fn remove_after_delay(&self, deleted: Vec<PathBuf>) -> io::Result<()> {
        let delay_ms = self.machine.borrow().settings().file_delete_delay_ms;
        if delay_ms == 0 || self.disk_needs_room().await {
            return remove_all(&self.sys, deleted).await;
        }
        let sys = self.sys.clone();
        let name = self.name.clone();
        let directory = self.files.directory().clone();
        let floor = Arc::clone(self.files.disk().floor());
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
}

impl<S: Sys> LocalLog<S> {
    /// All segments, if the log's start has passed the last record of the active one.
    pub(in crate::storage) fn wholly_deleted(&self) -> Option<Expired> {
        let machine = self.machine.borrow();
        let all = Expired { segments: machine.segments().len(), includes_active: true, log_start: machine.log_start() };
        (machine.written_bytes() > 0 && machine.log_start() >= machine.log_end()).then_some(all)
    }

    /// Whether space must be freed at once: the disk is full or at its floor, or it is near the floor and the log is
    /// tiered.
    async fn disk_needs_room(&self) -> bool {
        (self.machine.borrow().settings().tiering.is_some() && self.is_near_floor())
            || self.is_at_floor()
            || self.disk_is_full().await
    }

    /// Whether the disk has less space than a log needs to accept appends.
    pub(crate) async fn disk_is_full(&self) -> bool {
        self.sys.disk_is_full(self.files.directory().clone()).await
    }

    /// Whether less than twice the floor is free. Uploaded segments are then removed before their local retention ends.
    pub(crate) fn is_near_floor(&self) -> bool {
        self.lacks_space() || self.files.disk().floor().is_near()
    }

    /// Whether its disk refuses producers.
    pub(crate) fn is_at_floor(&self) -> bool {
        self.files.disk().floor().is_reached()
    }

    /// Whether the log waits for free disk space.
    pub(crate) fn lacks_space(&self) -> bool {
        self.state.get() == State::Paused && self.was_disk_full.get()
    }

    /// Whether a loss of power could bring a removed segment back.
    pub(in crate::storage) fn is_removal_unsynced(&self) -> bool {
        self.is_removal_unsynced.get()
    }
}
