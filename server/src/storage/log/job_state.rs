//! The state that jobs keep in a log between their runs. Appends, reads and checkpoints depend on parts of it.

use std::cell::{Cell, RefCell};
use std::io;
use std::path::Path;

use corelane_core::base::{Monotonic, Offset};
use corelane_core::log::PreviousRun;
use corelane_core::log::compaction::PendingExpiry;
use corelane_core::partition::Partition;

use super::PartitionLog;
use super::move_state::MoveState;
use crate::sys::Sys;
use crate::task_sync::Signal;

pub(in crate::storage) struct JobState {
    pub(in crate::storage) cleaning: CleaningState,
    pub(in crate::storage) truncation: TruncationState,
    pub(in crate::storage) cut_records: CutRecords,
    pub(in crate::storage) moving: MoveState,
    /// A task waits for the maintenance mutex to remove the segments below the log's start.
    pub(in crate::storage) is_removal_queued: Cell<bool>,
    pub(in crate::storage) deletion: DeletionRequest,
}

/// How far a log was cleaned, and when it may be cleaned again.
pub(in crate::storage) struct CleaningState {
    /// Everything below was compacted.
    pub(in crate::storage) cleaned_to: Cell<Option<Offset>>,
    /// The next pass cleans only below this offset. A truncation lowers it, because that lowers the checkpoint too.
    pub(in crate::storage) planned_end: Cell<Offset>,
    pub(in crate::storage) pending_expiry: RefCell<PendingExpiry>,
    /// The earliest time for the next pass.
    pub(in crate::storage) retry_at: Cell<Monotonic>,
    /// A pass found the log damaged, and none has succeeded since.
    pub(in crate::storage) is_damaged: Cell<bool>,
    /// A pass holds the maintenance mutex, or waits for it.
    pub(in crate::storage) is_running: Cell<bool>,
}

impl CleaningState {
    pub(in crate::storage) fn new(cleaned_to: Option<Offset>, now: Monotonic) -> Self {
        Self {
            cleaned_to: Cell::new(cleaned_to),
            planned_end: Cell::new(Offset(0)),
            pending_expiry: RefCell::default(),
            retry_at: Cell::new(now),
            is_damaged: Cell::new(false),
            is_running: Cell::new(false),
        }
    }

    pub(in crate::storage) fn cleaned_to(&self) -> Option<Offset> {
        self.cleaned_to.get()
    }

    /// Counts the whole log as not cleaned.
    pub(in crate::storage) fn restart(&self) {
        self.cleaned_to.set(None);
        self.pending_expiry.take();
    }

    /// Counts the records from `offset` on as not cleaned, because other records get these offsets after a truncation.
    pub(super) fn lower_to(&self, offset: Offset) {
        self.cleaned_to.set(self.cleaned_to.get().map(|cleaned_to| cleaned_to.min(offset)));
        self.planned_end.update(|end| end.min(offset));
        self.pending_expiry.take();
    }

    pub(in crate::storage) fn is_running(&self) -> bool {
        self.is_running.get()
    }

    pub(in crate::storage) fn is_damaged(&self) -> bool {
        self.is_damaged.get()
    }

    pub(in crate::storage) fn may_begin(&self, now: Monotonic) -> bool {
        now >= self.retry_at.get()
    }
}

/// The truncations of a log.
#[derive(Default)]
pub(in crate::storage) struct TruncationState {
    /// The number of truncations that run or wait for their locks.
    in_progress: Cell<usize>,
    ended: Signal,
    /// The last truncation failed. It may have changed the files without updating the partition's state.
    pub(super) has_failed: Cell<bool>,
}

/// Counts a truncation until it is dropped.
pub(in crate::storage) struct TruncationInProgress<'a>(&'a TruncationState);

impl TruncationState {
    pub(in crate::storage) fn begin(&self) -> TruncationInProgress<'_> {
        self.in_progress.update(|count| count + 1);
        TruncationInProgress(self)
    }
}

impl Drop for TruncationInProgress<'_> {
    fn drop(&mut self) {
        self.0.in_progress.update(|count| count - 1);
        self.0.ended.raise();
    }
}

/// The records that a truncation must keep in a file.
pub(in crate::storage) struct CutRecords {
    /// Records below this offset may have been acknowledged, whatever the high watermark says.
    pub(in crate::storage) doubtful_below: Cell<Offset>,
    pub(in crate::storage) may_have_files: Cell<bool>,
}

impl CutRecords {
    pub(in crate::storage) fn new(previous: PreviousRun, log: &Partition) -> Self {
        // An unclean stop leaves the high watermark of an old checkpoint.
        let is_doubtful = previous != PreviousRun::Stopped && log.log_end() > log.local_start();
        let doubtful_below = Offset(if is_doubtful { i64::MAX } else { 0 });
        Self { doubtful_below: Cell::new(doubtful_below), may_have_files: Cell::new(true) }
    }
}

/// An empty file in the partition's directory that requests the deletion of its remote segments. It outlives the
/// topic's `remote.log.delete.on.disable`.
pub(in crate::storage) const DELETION_FILE: &str = "remote-deletion-requested";

/// Whether the user has asked to delete the log's remote segments.
#[derive(Default)]
pub(in crate::storage) struct DeletionRequest {
    pub(in crate::storage) is_made: Cell<bool>,
    pub(in crate::storage) is_stored: Cell<bool>,
}

impl DeletionRequest {
    pub(in crate::storage) async fn read<S: Sys>(sys: &S, directory: &Path) -> io::Result<Self> {
        let is_stored = sys.read_file(directory.join(DELETION_FILE)).await?.is_some();
        Ok(Self { is_made: Cell::new(is_stored), is_stored: Cell::new(is_stored) })
    }
}

impl<S: Sys> PartitionLog<S> {
    /// Whether a truncation runs or waits for its locks.
    pub(crate) fn is_being_truncated(&self) -> bool {
        self.jobs.truncation.in_progress.get() > 0
    }

    pub(in crate::storage) async fn truncations_ended(&self) {
        while self.is_being_truncated() {
            self.jobs.truncation.ended.next().await;
        }
    }

    /// Fails after a failed truncation, because the partition's state may then count records that are gone.
    pub(in crate::storage) fn check_truncation(&self) -> io::Result<()> {
        if self.jobs.truncation.has_failed.get() { Err(io::Error::other(self.write_failure.message())) } else { Ok(()) }
    }

    pub(crate) fn is_deletion_requested(&self) -> bool {
        self.jobs.deletion.is_made.get()
    }
}
