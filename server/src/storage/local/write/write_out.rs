//! Writes everything out, so that the files on the device are the whole log: for a clean stop, and for a move.

use std::io;
use std::path::Path;
use std::rc::Rc;

use corelane_core::log::names::SegmentFileKind;
use corelane_core::partition::Segment;

use crate::storage::disk::{Disk, path_of};
use crate::storage::local::locks::{Frozen, SoleWriter};
use crate::storage::state::State;
use crate::sys::{OpenMode, Sys};

/// The `.log` of the active segment in a copy of the log's folder.
pub(in crate::storage) struct ActiveCopy<File>(File);

impl<S: Sys> SoleWriter<'_, S> {
    /// Syncs all records in their segments, and revokes their journal entries. A failure of the disk fences the log.
    pub(in crate::storage) async fn write_out(&self) -> io::Result<()> {
        let synced = async {
            self.leave_direct_io(true).await?;
            self.sync_written().await
        };
        synced.await.inspect_err(|error| self.report_failed_sync(error))?;
        self.revoke_entries_at_once().await
    }

    /// Writes everything that belongs to a clean stop, and makes all of it durable.
    pub(in crate::storage) async fn finish_files(&self) -> io::Result<()> {
        if self.state.get() == State::Fenced {
            return Err(self.cannot_sync());
        }
        self.leave_tail_journal().await?;
        self.machine.change(|machine| machine.index_mut().finish());
        self.flush_index().await?;
        // The logs that are closed next need the descriptors.
        self.files.close_active_indexes();
        self.write_producer_snapshot().await?;
        let log = self.files.active_log();
        let Segment { base, bytes, .. } = *self.machine.borrow().active();
        self.direct_io.close().await;
        // After a clean stop a start takes the length of the file as it is, so nothing may lie behind the log's end.
        self.sys.truncate(&log, bytes).await?;
        let kinds = [SegmentFileKind::Log, SegmentFileKind::OffsetIndex, SegmentFileKind::TimeIndex];
        self.note_changed(kinds.map(|kind| (base, kind)));
        self.sync_written().await?;
        while self.unsynced.limit().is_some() {
            self.sync_files().await?;
        }
        self.write_leader_epochs().await?;
        self.revoke_entries_at_once().await?;
        self.sync_directory().await
    }

    pub(in crate::storage) async fn open_active_copy(&self, folder: &Path) -> io::Result<ActiveCopy<S::File>> {
        let path = path_of(folder, self.machine.borrow().active().base, SegmentFileKind::Log);
        self.files.open(path, OpenMode::Write).await.map(ActiveCopy)
    }
}

impl<S: Sys> Frozen<'_, S> {
    /// Switches to a complete copy on `disk`, whose folder has the log's name by now.
    pub(in crate::storage) fn move_to(&self, disk: Rc<Disk<S>>, ActiveCopy(active_log): ActiveCopy<S::File>) {
        self.leave_journal();
        self.files.move_to(disk, &self.name);
        self.files.reset(self.machine.borrow().active().base, active_log);
        // A reader's cached result has a file of the source, which no longer grows.
        self.forget_reads();
    }

    /// Makes readers look their records up again, because the bytes of a segment may change.
    pub(in crate::storage) fn forget_reads(&self) {
        self.tail.forget();
        self.tell(|log| log.files_replaced());
    }
}
