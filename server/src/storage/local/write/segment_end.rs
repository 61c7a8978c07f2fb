//! Completes the files of the active segment: its indexes while it grows, and all of them at a roll.

use std::io;

use corelane_core::base::Offset;
use corelane_core::limits::UNWRITTEN_INDEX_ENTRIES_MAX;
use corelane_core::log::index::UnwrittenEntries;
use corelane_core::log::names::SegmentFileKind;

use crate::storage::disk::{path_of, remove_all};
use crate::storage::local::locks::Writer;
use crate::storage::local::open_files::RollPermits;
use crate::sys::{OpenMode, Sys};

impl<S: Sys> Writer<S> {
    /// Whether enough index entries have accumulated to write them.
    pub(super) fn index_is_due(&self) -> bool {
        self.machine.borrow().index().unwritten_entries() >= UNWRITTEN_INDEX_ENTRIES_MAX
    }

    /// Writes the index entries that are only in memory. The batches that they point at are written already, so an
    /// index never runs ahead of its log.
    pub(super) async fn flush_index(&self) -> io::Result<()> {
        let UnwrittenEntries { offset_position, offset_entries, time_position, time_entries } =
            self.machine.change(|machine| machine.index_mut().take_unwritten());
        let base = self.machine.borrow().active().base;
        // Order: the time index goes first, because a recovery detects an extra time entry but not a missing one.
        if !time_entries.is_empty() {
            let file = self.files.opened_file(base, SegmentFileKind::TimeIndex, OpenMode::Create).await?;
            self.files.reserve().write(|| self.sys.write_at(&file, time_position, vec![time_entries.clone()])).await?;
        }
        if !offset_entries.is_empty() {
            let file = self.files.opened_file(base, SegmentFileKind::OffsetIndex, OpenMode::Create).await?;
            self.files
                .reserve()
                .write(|| self.sys.write_at(&file, offset_position, vec![offset_entries.clone()]))
                .await?;
        }
        self.machine.change(|machine| machine.index_mut().evict_written());
        Ok(())
    }

    /// Ends the active segment and begins the next at `base`. Calls `on_rolled` as soon as the state has changed.
    ///
    /// A crash in between leaves no new file or empty ones. The next start opens them as an empty segment or removes
    /// them.
    pub(in crate::storage) async fn roll(&self, base: Offset, on_rolled: impl FnOnce()) -> io::Result<()> {
        let log_end = self.machine.borrow().log_end();
        if base == self.machine.borrow().active().base {
            // A failed write has discarded the batches that filled the segment.
            return Ok(());
        }
        // Order: sync first, or a start could mistake records lost in a power failure for a gap left by compaction.
        let is_compacted = self.machine.borrow().settings().compaction.is_some();
        if is_compacted && !self.sync_below(log_end).await {
            // The log is fenced or closed, and refuses the batches that wait.
            return Ok(());
        }
        self.end_tail().await?;
        let RollPermits { ended_log: ended_log_permit, roll: _roll_permit } =
            self.files.open_files.permit_roll(&self.sys).await;
        // The truncation must be synced: once there is a next segment, a start trusts the length of this file.
        self.leave_direct_io(true).await?;
        let reserved = self.release_reserved().await?;
        self.machine.change(|machine| machine.index_mut().finish());
        self.flush_index().await?;
        self.files.close_active_indexes();
        self.snapshot_before_roll(log_end).await?;
        let ended = self.machine.borrow().active().base;
        let log = self.files.active_log();
        let indexes = [SegmentFileKind::OffsetIndex, SegmentFileKind::TimeIndex];
        self.note_changed(indexes.map(|kind| (ended, kind)));
        let next_log = self.files.reserve().write(|| self.create_segment(base)).await?;
        self.unsynced.add_name();
        self.files.begin_segment(base, next_log);
        self.unsynced.add_ended_log(ended, log, ended_log_permit);
        if base > log_end {
            self.machine.change(|machine| machine.skip_to(base));
        }
        self.machine.change(|machine| machine.roll(self.sys.wall(), self.sys.random()));
        self.assert_order();
        on_rolled();
        self.tail.forget();
        self.writeback.restart();
        // The ended segment becomes durable in the background, and the recovery point moves with it.
        self.request_sync();
        self.close_durable_logs();
        // Keep the ended segment open: readers at the end of the log will want the rest of it.
        self.files.open_files.note_opened(&self.files, ended);
        if reserved > 0
            && let Err(error) = self.files.reserve().write(|| self.reserve_ahead(reserved)).await
        {
            tracing::warn!(partition = %self.name, %error, "no room could be reserved; tried again with the next change");
        }
        Ok(())
    }

    /// Writes the producer snapshot as of `base`, the end of the log.
    async fn snapshot_before_roll(&self, base: Offset) -> io::Result<()> {
        match self.write_producer_snapshot().await {
            // A segment must be able to end on a full disk, so that it can be deleted. Recovery uses an older snapshot
            // then.
            Err(error) if error.kind() == io::ErrorKind::StorageFull => {
                tracing::warn!(partition = %self.name, %error, "producer snapshot could not be written; a recovery will take longer");
                remove_all(&self.sys, [path_of(self.files.directory(), base, SegmentFileKind::ProducerSnapshot)]).await
            }
            written => written,
        }
    }

    /// Creates the files of the segment at `base` and returns its open `.log`.
    async fn create_segment(&self, base: Offset) -> io::Result<S::File> {
        let open = |kind| {
            let path = path_of(self.files.directory(), base, kind);
            self.files.open(path, OpenMode::Create)
        };
        let log = open(SegmentFileKind::Log).await?;
        for kind in [SegmentFileKind::OffsetIndex, SegmentFileKind::TimeIndex] {
            open(kind).await?;
        }
        Ok(log)
    }
}
