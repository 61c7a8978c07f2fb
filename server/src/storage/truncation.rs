//! Cuts a follower's log where its leader's goes another way, and begins one anew whose records the leader no longer has.
//!
//! | step | in the page cache | on the device | a crash here leaves |
//! | --- | --- | --- | --- |
//! | later segments are removed, the newest first | gone | there or gone | a log that ends earlier, or a gap, behind which a start cuts |
//! | producer snapshots beyond the cut are removed, and the indexes of the cut segment | gone | there or gone | the same |
//! | the `.log` is cut | the good part | any length | the cut log, which the next start syncs; or the uncut one, and the next fetch finds the same cut |
//! | the `.log` is synced | the good part | the good part | the cut log |
//! | the state is made anew from the files, indexes and leader epochs too | | | the same |
//! | checkpoints beyond the cut are lowered | | the old or the new entries | the same; the next start lowers them |
//!
//! Without the sync, a loss of power could bring removed batches back in front of later ones. The leader compares only the
//! last epoch of a log, so it would not notice them. After a kill between the cut and its sync, the missing indexes tell the
//! next start that it has to sync the segment.
//!
//! The recovery point in the checkpoint file may lie beyond the cut. Other records will stand there, and a start would take
//! them for synced. So nothing is appended before the checkpoints are lowered.
//!
//! If a sync fails, the log is fenced. If another step fails, as on a full disk, the log takes no records and is
//! [opened again](super::write_failure) from its files, as after a crash at that step. Until then the state may count records
//! that are gone, so the replica neither leads nor fetches from another leader.

use std::io;
use std::rc::Rc;

use corelane_core::base::{FilePosition, Offset};
use corelane_core::log::names::{SegmentFile, SegmentFileKind};
use corelane_core::partition::{Extent, Leadership, Segment};

use super::segments::{open_active, path_of, remove_all, remove_segment};
use super::{PartitionLog, State};
use crate::sys::{OpenMode, Sys};

/// How far the last cut of a log got.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cut {
    /// The state agrees with the files, or there was no cut.
    Done,
    /// The files are being changed.
    Running,
    /// The files may be changed, and the state is not.
    Failed,
}

impl<S: Sys> PartitionLog<S> {
    /// Removes the records from `offset` on, and the batch that has it even if it begins before.
    ///
    /// # Errors
    /// The files could not be changed or read. The log may be cut or not.
    pub(crate) async fn truncate_to(self: &Rc<Self>, offset: Offset) -> io::Result<()> {
        self.change_files(async |this: &Rc<Self>| this.cut_files(offset).await).await
    }

    /// Removes all records. The next one gets `offset`.
    ///
    /// # Errors
    /// The files could not be changed. The log may be empty or not.
    pub(crate) async fn begin_anew(self: &Rc<Self>, offset: Offset) -> io::Result<()> {
        self.change_files(async |this: &Rc<Self>| {
            let bases: Vec<Offset> = this.machine.borrow().segments().iter().map(|segment| segment.base).collect();
            for base in bases.into_iter().rev() {
                remove_segment(&this.sys, &this.directory, base).await?;
            }
            this.remove_snapshots_beyond(Offset(-1)).await?;
            this.retry_opening(|| open_active(&this.sys, &this.directory, offset)).await.map(drop)
        })
        .await
    }

    /// Waits for a cut that is in progress.
    ///
    /// # Errors
    /// A cut has failed, so the partition's state may count records that are gone.
    pub(super) async fn await_cut(&self) -> io::Result<()> {
        while self.cut.get() == Cut::Running {
            self.queue.drained().await;
        }
        self.check_cut()
    }

    fn check_cut(&self) -> io::Result<()> {
        match self.cut.get() {
            Cut::Failed => Err(io::Error::other(self.write_failure.message())),
            Cut::Done | Cut::Running => Ok(()),
        }
    }

    /// Changes files while nothing appends, syncs, cleans or reads, and makes the state anew from them.
    async fn change_files(self: &Rc<Self>, change: impl AsyncFnOnce(&Rc<Self>) -> io::Result<()>) -> io::Result<()> {
        let leadership = self.machine.borrow().leadership();
        let (checked, changed) = {
            let _guard = self.maintenance.lock().await;
            while !self.queue.start_if_idle() {
                self.queue.drained().await;
            }
            self.sync_task.hold().await;
            let _readers_wait = self.segment_lock.write().await;
            let checked = self.check_may_cut(leadership);
            let changed = if checked.is_ok() { self.run_cut(change).await } else { Ok(()) };
            (checked, changed)
        };
        self.sync_task.release();
        if let Err(error) = &changed
            && self.state.get() != State::Fenced
        {
            self.write_failed("cut", error).await;
        }
        self.high_watermark_moved();
        // Handles what was queued meanwhile, and lets go of the queue.
        Rc::clone(self).drain().await;
        checked.and(changed)
    }

    /// Checks that nothing has overtaken a cut while it waited for its locks.
    fn check_may_cut(&self, leadership: Leadership) -> io::Result<()> {
        if matches!(self.state.get(), State::Fenced | State::Closed) {
            return Err(io::Error::other(self.unavailable().message));
        }
        if self.machine.borrow().leadership() != leadership {
            return Err(io::Error::other(self.led_elsewhere().message));
        }
        self.check_cut()
    }

    async fn run_cut(self: &Rc<Self>, change: impl AsyncFnOnce(&Rc<Self>) -> io::Result<()>) -> io::Result<()> {
        self.cut.set(Cut::Running);
        let changed = async {
            self.leave_direct_io(true).await?;
            self.release_reserved().await?;
            change(self).await?;
            self.finish_cut().await
        };
        changed.await.inspect_err(|_| self.cut.set(Cut::Failed))?;
        self.lower_checkpoints().await?;
        self.write_leader_epochs().await
    }

    /// Syncs the removal of files, and makes the state anew from those that are left.
    pub(super) async fn finish_cut(&self) -> io::Result<()> {
        self.sync_directory().await.inspect_err(|error| self.fence("sync", error))?;
        self.reload().await?;
        self.writeback.restart();
        self.cut.set(Cut::Done);
        Ok(())
    }

    async fn cut_files(self: &Rc<Self>, offset: Offset) -> io::Result<()> {
        let segments: Vec<Segment> = self.machine.borrow().segments().to_vec();
        let cut = segments.iter().rposition(|segment| segment.base <= offset).unwrap_or(0);
        for later in segments.iter().skip(cut + 1).rev() {
            remove_segment(&self.sys, &self.directory, later.base).await?;
        }
        self.remove_snapshots_beyond(offset).await?;
        let Some(segment) = segments.get(cut) else { return Ok(()) };
        let path = |kind| path_of(&self.directory, segment.base, kind);
        let log = self.open_files.open(&self.sys, path(SegmentFileKind::Log), OpenMode::Write).await?;
        let extent = Extent { segment: segment.base, visible_bytes: segment.bytes, active: cut + 1 == segments.len() };
        let first = self.find_batch(&log, extent, offset).await?;
        let end = first.map_or(FilePosition(segment.bytes), |batch| batch.position);
        // Entries beyond the cut would point at records that come later. Order: a start syncs a segment that has no indexes.
        remove_all(&self.sys, [path(SegmentFileKind::OffsetIndex), path(SegmentFileKind::TimeIndex)]).await?;
        self.sys.truncate(&log, end.0).await?;
        self.sys.sync_data(&log).await.inspect_err(|error| self.fence("sync", error))
    }

    /// Removes the producer snapshots that know of records from `offset` on.
    async fn remove_snapshots_beyond(&self, offset: Offset) -> io::Result<()> {
        for entry in self.retry_opening(|| self.sys.list(self.directory.clone())).await? {
            if let Some(SegmentFile { base_offset, kind: SegmentFileKind::ProducerSnapshot, .. }) =
                SegmentFile::parse(&entry.name)
                && base_offset > offset
            {
                self.sys.remove_file(self.directory.join(entry.name)).await?;
            }
        }
        Ok(())
    }
}
