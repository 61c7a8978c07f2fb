//! The local segments of a tiered log: their ages, and their removal once they have a copy.

use std::collections::BTreeMap;
use std::io;
use std::rc::Rc;

use corelane_core::base::{Offset, Timestamp};
use corelane_core::log::names::SegmentFileKind;

use crate::storage::log::{PartitionLog, State};
use crate::sys::Sys;

impl<S: Sys> PartitionLog<S> {
    pub(crate) fn is_tiered(&self) -> bool {
        self.machine.borrow().settings().tiering.is_some()
    }

    pub(crate) fn has_other_replicas(&self) -> bool {
        self.on_progress.borrow().is_some()
    }

    /// Whether less than twice the floor is free. Copied segments then go ahead of their local retention.
    pub(crate) fn is_near_floor(&self) -> bool {
        self.lacks_space() || self.credit.borrow().floor().is_near()
    }

    /// Whether its disk refuses producers.
    pub(crate) fn is_at_floor(&self) -> bool {
        self.credit.borrow().floor().is_reached()
    }

    /// The modification times of the segments whose timestamps are missing or lie in the future.
    pub(crate) async fn file_times(&self) -> io::Result<BTreeMap<Offset, Timestamp>> {
        let bases: Vec<Offset> = {
            let machine = self.machine.borrow();
            let usable = Timestamp(0)..=self.sys.wall();
            let undated = machine.segments().iter().filter(|it| !usable.contains(&machine.largest(it).timestamp));
            undated.filter(|it| it.bytes > 0).map(|it| it.base).collect()
        };
        let mut times = BTreeMap::new();
        if bases.is_empty() {
            return Ok(times);
        }
        let _guard = self.maintenance.lock().await;
        for base in bases {
            let exists = self.machine.borrow().segments().binary_search_by_key(&base, |it| it.base).is_ok();
            if exists && self.is_intact() {
                times.insert(base, self.sys.modified(&self.files.segment_file(base, SegmentFileKind::Log).await?)?);
            }
        }
        Ok(times)
    }

    /// Ends the active segment and syncs it, so that it can be copied or removed.
    pub(crate) async fn end_active_segment(self: &Rc<Self>) {
        let _guard = self.maintenance.lock().await;
        if self.state() == State::Serving && self.is_intact() {
            self.roll_and_sync().await;
        }
    }

    /// Raises the local start to the result of `copied_to`, and removes the segments below it. That is called once
    /// nothing can truncate the log, and names an offset below which all local records have a durable copy.
    ///
    /// # Errors
    /// The leader epochs or the producers could not be written, or a file could not be removed. The next call tries
    /// again.
    pub(crate) async fn remove_copied_segments(self: &Rc<Self>, copied_to: &dyn Fn() -> Offset) -> io::Result<()> {
        let _guard = self.maintenance.lock().await;
        if !self.is_intact() {
            return Ok(());
        }
        // Order: only that file knows the epochs of remote records, and with them the log's start.
        self.writer.write_leader_epochs().await?;
        let offset = copied_to();
        let base = self.machine.borrow().segment_start_at(offset);
        if base > self.machine.borrow().segments()[0].base
            && let Err(error) = Box::pin(self.restore_snapshot(base)).await
            // A full disk needs the removal first.
            && !self.is_near_floor()
            && error.kind() != io::ErrorKind::StorageFull
        {
            return Err(error);
        }
        self.machine.borrow_mut().advance_local_start(offset);
        self.notify_readers();
        self.writer.sync_ended_segments();
        self.remove_unneeded_segments().await
    }

    /// Raises the log start of a tiered log, and removes the local segments below it.
    ///
    /// # Errors
    /// As above.
    pub(crate) async fn expire_below(self: &Rc<Self>, log_start: Offset, is_due: &dyn Fn() -> bool) -> io::Result<()> {
        let _guard = self.maintenance.lock().await;
        if !self.is_intact() || !is_due() {
            return Ok(());
        }
        self.writer.sync_ended_segments();
        self.remove_segments_below(log_start).await
    }

    /// Has the ended segments synced, which an upload waits for.
    pub(crate) fn sync_ended_segments(&self) {
        if self.state() == State::Serving {
            self.writer.sync_ended_segments();
        }
    }
}
