//! The files of one log on its disk. [`LocalLog`] reads them and takes records to the device, under the
//! [locks](locks). No other layer opens a segment of an open log: readers get a [`ReadHandle`] or [`StoredBatches`].
//!
//! A `LocalLog` knows no client, reader or replica, and reports to a [`LogObserver`]. It advances these offsets:
//!
//! | offset | records below it are |
//! | --- | --- |
//! | the recovery point | trusted by a start, with every file that describes them |
//! | durable | synced in their segments |
//! | persisted | durable, or in a frame of the journal that is on the device |
//! | written | in the page cache: in their segments, or in a frame of the tail journal |
//! | the log's end | admitted |

mod leader_epoch_file;
mod locks;
mod log_files;
mod open;
mod open_files;
mod producer_snapshots;
mod read;
mod recovery;
mod reload;
mod removal;
mod replacement;
mod retention_clock;
mod transaction_index;
mod truncation;
mod write;

use std::cell::Cell;
use std::io;
use std::rc::{Rc, Weak};

use bytes::Bytes;
use corelane_core::base::{FilePosition, Offset};
use corelane_core::log::SegmentFileKind;

pub(super) use self::leader_epoch_file::LEADER_EPOCH_FILE;
pub(crate) use self::leader_epoch_file::LeaderEpochFile;
use self::locks::Locks;
pub(super) use self::locks::{Frozen, Maintenance, Reader, Segments, SoleWriter, Writer};
use self::log_files::LogFiles;
pub(crate) use self::open::OpenOptions;
pub(super) use self::open::{OpenedLog, Opening, SharedFiles};
pub(super) use self::open_files::OpenFiles;
use self::producer_snapshots::ProducerSnapshots;
pub(crate) use self::producer_snapshots::Snapshot;
pub(super) use self::read::ReadHandle;
pub(crate) use self::read::StoredBatches;
pub(crate) use self::read::batches::{BatchList, BatchQuery, Place};
pub(crate) use self::read::ended_segments::SegmentCopy;
pub(crate) use self::read::search::Range;
pub(super) use self::read::search::StableEnd;
use self::read::tail::Tail;
pub(super) use self::read::tail_cache::TailCache;
pub(crate) use self::recovery::segment_scan::scan_whole;
pub(super) use self::replacement::CleanedSegment;
pub(super) use self::retention_clock::SharedClock;
use self::transaction_index::TransactionIndexes;
pub(super) use self::truncation::{Cut, RemoteFiles};
pub(super) use self::write::append::WriteError;
use self::write::behind::Behind;
use self::write::direct_io::DirectIo;
use self::write::journaling::Journaling;
use self::write::reserved_space::ReservedSpace;
use self::write::sync::SyncTask;
use self::write::unsynced::Unsynced;
pub use self::write::unsynced::UnsyncedReport;
pub(super) use self::write::write_out::ActiveCopy;
use self::write::writeback::Writeback;
use crate::counters::latency::Stages;
use crate::storage::state::{Machine, State};
use crate::sys::Sys;

/// Receives the events of a [`LocalLog`]. The layer above implements it.
pub(in crate::storage) trait LogObserver {
    /// More records are on the device. With `has_moved`, the end that this replica guarantees has risen.
    fn persisted(&self, has_moved: bool);

    /// The contents of the device are unknown, because `what` has failed.
    fn device_failed(&self, what: &str, error: &io::Error);

    /// The log's start or its local start has risen.
    fn start_moved(&self);

    /// Segments were replaced, so a reader's cached result may hold an old file.
    fn files_replaced(&self);
}

/// The segments of one log, and the files beside them.
pub(crate) struct LocalLog<S: Sys> {
    sys: S,
    name: String,
    stages: Rc<Stages>,
    observer: Weak<dyn LogObserver>,
    machine: Rc<Machine>,
    state: Rc<Cell<State>>,
    locks: Locks,

    pub(super) files: Rc<LogFiles<S>>,
    leader_epoch_file: LeaderEpochFile,
    transaction_indexes: TransactionIndexes,
    producer_snapshots: ProducerSnapshots,
    tail: Tail,
    /// The broker has tiered storage, so the topic may be tiered at the next start.
    has_remote_tier: bool,
    /// A loss of power could bring a removed segment back.
    is_removal_unsynced: Cell<bool>,

    direct_io: DirectIo<S>,
    behind: Behind<S>,
    reserved_space: ReservedSpace,
    /// Its records may use the reserve file. Tiered logs free space only after a write to their metadata topic.
    takes_reserve: bool,
    /// The last attempt to reopen the log found the disk full.
    pub(super) was_disk_full: Cell<bool>,
    /// The number of tasks that write a producer snapshot beside the appends.
    background_snapshots: Cell<u32>,
    writeback: Writeback,
    unsynced: Unsynced<S>,
    sync_task: SyncTask,
    journaling: Journaling,
}

impl<S: Sys> LocalLog<S> {
    /// The recovery point: everything below it is on the device, and a start trusts it. A start reads only the batches
    /// from here on, so the point must not pass an epoch that `leader-epoch-checkpoint` lacks.
    pub(super) fn recovery_point(&self) -> Offset {
        let machine = self.machine.borrow();
        let lacks_from = self.leader_epoch_file.lacks_from(machine.epochs());
        [lacks_from, self.unsynced.limit()].into_iter().flatten().fold(machine.durable(), Offset::min)
    }

    /// Keeps the recovery point from passing later records before these files are synced.
    fn note_changed(&self, files: impl IntoIterator<Item = (Offset, SegmentFileKind)>) {
        self.unsynced.add_files(files, self.machine.borrow().written());
    }

    /// Adds to the checks of the [`Machine`] those that involve the journal and the unsynced files.
    fn assert_order(&self) {
        let machine = self.machine.borrow();
        assert!(self.journaling.end() <= machine.written(), "{}: the journal is ahead of the log", self.name);
        let has_passed_file = self.unsynced.limit().is_some_and(|limit| limit < machine.durable());
        assert!(!has_passed_file, "{}: records count as durable before their files", self.name);
    }

    /// Reads bytes of a file of this log. Returns fewer at its end.
    pub(super) async fn read(
        &self,
        handle: &ReadHandle<S::File>,
        position: FilePosition,
        len: usize,
    ) -> io::Result<Bytes> {
        let buffered = handle.segment.map(|segment| self.buffered(segment, position..position.plus(len as u64)));
        buffered.unwrap_or_default().read(&self.sys, &handle.file, position, len).await
    }

    /// Closes the files that were kept open for a sync, because no sync will follow.
    pub(super) fn give_up_syncs(&self) {
        self.unsynced.close_logs();
    }

    /// Lets the journal free the entries of a deleted log.
    pub(super) fn release_entries(&self) {
        self.journaling.release();
    }

    /// The amount and age of the records that a loss of power would lose.
    pub(super) fn unsynced_report(&self) -> UnsyncedReport {
        self.unsynced.report(self.sys.now())
    }

    /// The age of the oldest record that no sync covers.
    pub(super) fn unsynced_age_ms(&self) -> Option<u64> {
        self.unsynced.age_ms(self.sys.recent())
    }

    fn report_persisted(&self, has_moved: bool) {
        self.assert_order();
        self.tell(|log| log.persisted(has_moved));
    }

    fn tell(&self, news: impl FnOnce(&dyn LogObserver)) {
        if let Some(observer) = self.observer.upgrade() {
            news(&*observer);
        }
    }

    fn report_failed_sync(&self, error: &io::Error) {
        self.tell(|log| log.device_failed("sync", error));
    }

    /// The error for work that needs a sync while the log is fenced or closed.
    fn cannot_sync(&self) -> io::Error {
        let state = if self.state.get() == State::Fenced { "fenced after a failed fsync" } else { "closed" };
        io::Error::other(format!("the log of {} is {state}", self.name))
    }
}
