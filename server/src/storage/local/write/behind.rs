//! A log's part in [write-behind](crate::storage::disk::WriteBehind): which appends take it, and when the log must
//! wait for its tail.
//!
//! | before | the log |
//! | --- | --- |
//! | a sync, or a copy of the segment | [stores](LocalLog::store_tail) its tail |
//! | any other write to the segment, or a roll | ends its tail |
//! | a truncation, a reopening, a cleaning, a move, a deletion or a clean stop | [leaves](LocalLog::leave_tail_journal) the journal |

use std::cell::{Cell, RefCell};
use std::io;
use std::ops::Range;
use std::rc::Rc;

use corelane_core::base::{FilePosition, Offset};
use corelane_core::log::SegmentFileKind;
use corelane_core::log::write_behind::LogActivity;
use corelane_core::record::StampedBatch;

use super::direct_io::DirectWriteError;
use crate::storage::disk::{Buffered, Growth, Member, OnFailure, SegmentTail, path_of};
use crate::storage::local::LocalLog;
use crate::storage::local::locks::Writer;
use crate::storage::state::State;
use crate::sys::Sys;

pub(in crate::storage) struct Behind<S: Sys> {
    activity: RefCell<LogActivity>,
    member: RefCell<Option<Rc<Member<S>>>>,
    /// The active segment may have had a tail, also in an earlier run.
    may_have_reserved: Cell<bool>,
    /// The log's end when the blocks behind it were last released.
    released_at: Cell<Option<Offset>>,
}

impl<S: Sys> Behind<S> {
    pub(in crate::storage::local) fn new(end: Offset, active_bytes: u64) -> Self {
        let activity = RefCell::new(LogActivity::new(end));
        let may_have_reserved = Cell::new(active_bytes > 0);
        Self { activity, member: RefCell::default(), may_have_reserved, released_at: Cell::new(None) }
    }

    pub(super) fn tail(&self) -> Option<Rc<SegmentTail<S>>> {
        self.member.borrow().as_ref()?.tail()
    }
}

impl<S: Sys> Writer<S> {
    /// Counts an append, and returns whether the log would gain by writing it behind.
    pub(super) fn wants_behind(&self, bytes: usize, is_behind: bool) -> bool {
        let machine = self.machine.borrow();
        let is_plain = machine.settings().flush_messages == i64::MAX && !self.takes_reserve;
        self.files.disk().behind.as_ref().filter(|_| is_plain).is_some_and(|behind| {
            behind.wants(&mut self.behind.activity.borrow_mut(), bytes as u64, machine.written(), is_behind)
        })
    }

    /// Begins a tail at the end of the active segment, if the journal takes one.
    pub(super) fn begin_tail(&self, end: FilePosition) -> Option<Rc<SegmentTail<S>>> {
        if self.state.get() != State::Serving || self.direct_io.is_open() {
            return None;
        }
        let mut member = self.behind.member.borrow_mut();
        if member.as_ref().is_none_or(|member| member.is_gone()) {
            *member = self.files.disk().behind.as_ref()?.join(self.files.directory(), || self.on_tail_failure());
        }
        let member = member.as_ref()?;
        let base = self.machine.borrow().active().base;
        let path = path_of(self.files.directory(), base, SegmentFileKind::Log);
        let tail = member.begin_tail(base, path, self.files.active_log(), end)?;
        self.behind.may_have_reserved.set(true);
        Some(tail)
    }

    /// Completes the file of a segment that ends, and releases the blocks behind it. A killed run may have left some.
    /// XFS also keeps its own preallocation for good in a file that has ever had a reservation.
    pub(super) async fn end_tail(&self) -> io::Result<()> {
        let may_have_reserved = self.behind.may_have_reserved.take() && self.files.disk().behind.is_some();
        match self.behind.tail() {
            Some(tail) => tail.end().await,
            None if may_have_reserved && !self.direct_io.is_open() => self.release_blocks().await,
            None => Ok(()),
        }
    }

    /// Releases the [spare blocks](LocalLog::may_have_spare_blocks). The file keeps its length and its bytes.
    pub(in crate::storage) async fn release_spare_blocks(&self) -> io::Result<()> {
        assert!(self.may_have_spare_blocks(), "nothing else writes to the file, and it ends with the log");
        self.behind.released_at.set(Some(self.machine.borrow().written()));
        self.release_blocks().await
    }

    async fn release_blocks(&self) -> io::Result<()> {
        let bytes = self.machine.borrow().written_bytes();
        let Err(error) = self.sys.truncate(&self.files.active_log(), bytes).await else { return Ok(()) };
        // XFS reports a failed writeback here. The sync then fences the log.
        let written = self.machine.borrow().written();
        self.sync_below(written).await;
        Err(error)
    }

    fn on_tail_failure(&self) -> OnFailure {
        let observer = self.observer.clone();
        Box::new(move |error| observer.upgrade().into_iter().for_each(|log| log.device_failed("write", error)))
    }

    /// Appends to the tail if it `is_wanted` and still open. Otherwise it ends the tail, and returns false.
    pub(super) async fn write_behind(
        &self,
        tail: &SegmentTail<S>,
        is_wanted: bool,
        position: FilePosition,
        batches: &[StampedBatch],
        bytes: usize,
    ) -> Result<bool, DirectWriteError> {
        let round_bytes = self.behind.activity.borrow().round_bytes();
        let growth = Growth { round_bytes, segment_bytes: self.machine.borrow().settings().roll.segment_bytes };
        if is_wanted && tail.append(position, batches, bytes, growth).await.map_err(DirectWriteError::Within)? {
            return Ok(true);
        }
        tail.end().await.map(|()| false).map_err(DirectWriteError::Within)
    }
}

impl<S: Sys> LocalLog<S> {
    /// The tail buffers that may have bytes of a segment's range.
    pub(in crate::storage::local) fn buffered(&self, segment: Offset, range: Range<FilePosition>) -> Buffered {
        self.behind.member.borrow().as_ref().map(|member| member.buffered(segment, range)).unwrap_or_default()
    }

    /// Whether an earlier tail may have left blocks behind the active segment's end. See [`Writer::end_tail`].
    pub(in crate::storage) fn may_have_spare_blocks(&self) -> bool {
        self.behind.may_have_reserved.get()
            && self.files.disk().behind.is_some()
            && self.behind.released_at.get() != Some(self.machine.borrow().written())
            && self.state.get() == State::Serving
            && self.behind.tail().is_none()
            && !self.direct_io.is_open()
            && !self.takes_reserve
    }

    /// Notes a reader at `offset`. It may keep the log's writes in the page cache.
    pub(in crate::storage::local) fn note_read(&self, offset: Offset) {
        self.behind.activity.borrow_mut().note_read(offset, self.sys.recent());
        self.journaling.note_read(self.sys.recent());
    }

    /// Waits until the active segment's file has everything that is written now.
    ///
    /// # Errors
    /// The file cannot take it, and the log is fenced.
    pub(in crate::storage::local) async fn store_tail(&self) -> io::Result<()> {
        let Some(tail) = self.behind.tail() else { return Ok(()) };
        tail.store().await
    }

    /// Ends the tail, and makes sure that no entry so far is ever replayed. The next append may join again.
    ///
    /// # Errors
    /// Entries may still be replayed.
    pub(in crate::storage) async fn leave_tail_journal(&self) -> io::Result<()> {
        let Some(member) = self.behind.member.borrow().clone() else { return Ok(()) };
        Box::pin(self.files.retry_opening(|| member.revoke())).await
    }

    /// Leaves the journal before the folder loses its name. If that fails, a start still does not miss the folder.
    ///
    /// # Errors
    /// The segment may lack records.
    pub(in crate::storage) async fn abandon_tail_journal(&self) -> io::Result<()> {
        let Err(error) = self.leave_tail_journal().await else { return Ok(()) };
        let Some(member) = self.behind.member.borrow().clone() else { return Err(error) };
        member.abandon().await;
        Err(error)
    }

    /// Lets the journal go on without a log whose folder has durably lost its name, also if its tail has failed.
    pub(in crate::storage) fn forget_tail_journal(&self) {
        self.behind.member.take().into_iter().for_each(|member| member.forget());
    }
}
