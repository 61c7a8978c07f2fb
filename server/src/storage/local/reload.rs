//! Brings the files and the state of an open log into agreement again, after a failed write or a truncation.

use std::io;

use corelane_core::base::FilePosition;
use corelane_core::limits::RESUME_FREE_BYTES;
use corelane_core::log::PreviousRun;
use corelane_core::log::recovery::CrashScope;
use corelane_core::partition::Partition;

use super::locks::{Maintenance, Writer};
use super::recovery::{RecoveredLog, recover};
use crate::storage::state::Machine;
use crate::sys::Sys;

impl<S: Sys> Writer<S> {
    /// Takes the batches of a failed write out of the log's end and the tail cache. The producers still count them, so
    /// the state must be [rebuilt](Self::reload) before the next write.
    pub(in crate::storage) fn discard_failed_write(&self) {
        self.machine.change(Partition::write_failed);
        self.tail.forget();
    }

    /// Waits until nothing writes to the active segment in the background.
    pub(in crate::storage) async fn stop_direct_io(&self) {
        self.direct_io.close().await;
    }

    /// Truncates the remains of the failed write, and checks that the disk has free space.
    pub(in crate::storage) async fn check_free_space(&self) -> io::Result<()> {
        let log = self.files.active_log();
        let end = self.truncate_to_written().await?;
        // On ext4 a failed allocation takes all free blocks, also those that the reserve file has just released.
        if self.disk_is_full().await {
            return Err(io::ErrorKind::StorageFull.into());
        }
        let reserved = self.sys.reserve(&log, FilePosition(end), RESUME_FREE_BYTES).await;
        // The space is released at once, so that no zeros stay behind the log.
        self.sys.truncate(&log, end).await.and(reserved)
    }

    /// Truncates the remains of a failed write in the active segment, and returns the segment's length.
    pub(in crate::storage) async fn truncate_to_written(&self) -> io::Result<u64> {
        // Order: the file may lack acknowledged records, and the journal may have batches of the failed write.
        self.leave_tail_journal().await?;
        let log = self.files.active_log();
        let file_bytes = self.sys.len(&log)?;
        // After a failed truncation, the file may be shorter than the partition's state says.
        let bytes = file_bytes.min(self.machine.borrow().written_bytes());
        self.reserved_space.release(bytes);
        self.sys.truncate(&log, bytes).await?;
        if bytes < file_bytes {
            // Order: the device may have whole batches of that write. A loss of power must not bring them back in
            // place of the batches that get their offsets.
            self.sys.sync_data(&log).await.inspect_err(|error| self.report_failed_sync(error))?;
        }
        Ok(bytes)
    }

    /// Rebuilds the state from the files, in which nothing was changed above the log's end. The [`Maintenance`] guard
    /// keeps the cleaner from replacing files meanwhile.
    ///
    /// # Errors
    /// The disk fails, or the log must be [refused](crate::storage::disk::unusable_log) for its content. The state is
    /// as before.
    pub(in crate::storage) async fn reload(&self, _: &Maintenance<S>) -> io::Result<()> {
        let settings = self.machine.borrow().settings().clone();
        let durable = self.machine.borrow().durable();
        // Everything written is in the page cache or on the device, as after a kill on the same boot.
        let scope = CrashScope::new(PreviousRun::SameBoot, durable, self.machine.borrow().local_start(), None);
        let read_files = || self.files.retry_opening(|| recover(&self.sys, self.files.directory(), &settings, scope));
        let RecoveredLog { mut recovered, active, active_log, snapshots, transaction_indexes, unsynced, .. } =
            self.files.reserve().write(read_files).await?;
        if recovered.log_end < self.journaling.end() {
            // The writeback of journaled records has failed too. The next start replays them from the journal.
            let error = io::Error::other("the segment has lost records that only the journal has");
            self.tell(|log| log.device_failed("recovery", &error));
            return Err(error);
        }
        if self.machine.borrow().lacks_records() {
            recovered.start_with_epochs();
        }
        recovered.durable = durable.min(recovered.log_end);
        recovered.index.evict_written();
        // Order: the leadership may have changed during the recovery.
        let leadership = self.machine.borrow().leadership();
        let mut reloaded = Partition::new(settings, leadership, recovered, self.sys.random());
        Machine::check(&reloaded)?;
        reloaded.go_on_from(&self.machine.borrow());
        Machine::check(&reloaded)?;
        if reloaded.written() != self.machine.borrow().written() {
            self.sync_task.note_end_moved();
        }
        self.machine.change(|machine| *machine = reloaded);
        // Bytes that were read ahead belong to the old open files, so no later reader gets truncated records.
        self.files.reset(active, active_log);
        self.producer_snapshots.reset(snapshots);
        self.transaction_indexes.reset(transaction_indexes);
        // A failed roll may have created the active segment.
        self.unsynced.add_name();
        self.note_changed(unsynced);
        self.unsynced.clamp_limit(self.machine.borrow().durable(), self.machine.borrow().written());
        self.assert_order();
        Ok(())
    }

    /// Begins the writeback at the start of the active segment, which a truncation has changed.
    pub(in crate::storage) fn restart_writeback(&self) {
        self.writeback.restart();
    }
}
