//! Takes the records of one log to the device: by writes, syncs and the [journal](super::journal).
//!
//! A [`LogWriter`] knows no producer, reader or replica. It moves these offsets, and asserts their order at each step:
//!
//! | offset | records below it are |
//! | --- | --- |
//! | the recovery point | trusted by a start, with every file that describes them |
//! | durable | synced in their segments |
//! | persisted | durable, or in a frame of the journal that is on the device |
//! | written | in the page cache |
//! | the log's end | admitted |

mod leader_epoch_file;
mod locks;
mod log_files;
mod open_files;
mod producer_snapshots;
mod read;
mod recovery;
mod removal;
mod retention_clock;
mod transaction_index;
mod truncation;
mod write;

use std::cell::{Cell, RefCell};
use std::io;
use std::rc::{Rc, Weak};

use corelane_core::base::{FilePosition, Offset};
use corelane_core::log::SegmentFileKind;
use corelane_core::partition::Partition;
use corelane_core::remote::METADATA_TOPIC;

pub(super) use self::leader_epoch_file::LEADER_EPOCH_FILE;
pub(crate) use self::leader_epoch_file::LeaderEpochFile;
pub(super) use self::locks::SegmentLock;
pub(super) use self::log_files::LogFiles;
pub(crate) use self::open_files::OpenFiles;
pub(super) use self::producer_snapshots::ProducerSnapshots;
pub(crate) use self::producer_snapshots::producers;
pub(crate) use self::read::batches::{BatchList, BatchQuery, Place};
pub(crate) use self::read::ended_segments::{SegmentCopy, Snapshot};
pub(super) use self::read::search::StableEnd;
pub(super) use self::read::tail::Tail;
pub(crate) use self::read::tail_cache::{Cached, TailCache};
pub(super) use self::recovery::first_epochs::restore_first_epochs;
pub(super) use self::recovery::interrupted_swap::CleanedSegment;
pub(super) use self::recovery::producer_recovery::restore_batches_of_stop;
pub(crate) use self::recovery::segment_scan::scan_whole;
pub(super) use self::recovery::{RecoveredLog, recover, rewrite_unsynced};
pub(crate) use self::removal::{DeleteRecordsItem, await_directory, delete_records};
pub(crate) use self::retention_clock::SharedClock;
pub(super) use self::transaction_index::TransactionIndexes;
pub(super) use self::truncation::{RemoteState, TruncationState, TruncationsInProgress};
pub(super) use self::write::append::WriteError;
use self::write::direct_io::DirectIo;
use self::write::journaling::Journaling;
pub(super) use self::write::journaling::{PendingEntry, remove_tokens};
use self::write::reserved_space::ReservedSpace;
use self::write::sync::SyncTask;
pub(super) use self::write::unsynced::FileSet;
use self::write::unsynced::Unsynced;
use self::write::writeback::Writeback;
use crate::counters::latency::Stages;
use crate::storage::disk::Journal;
use crate::storage::log::State;
use crate::sys::Sys;

/// Gets the results of a writer's work in the background.
pub(in crate::storage) trait WriteObserver {
    /// More records are on the device. With `has_moved`, the end that this replica guarantees has risen.
    fn persisted(&self, has_moved: bool);

    /// The contents of the device are unknown.
    fn sync_failed(&self, error: &io::Error);
}

/// The parts of a log that was just recovered.
pub(in crate::storage) struct WriterParts<S: Sys> {
    pub(in crate::storage) name: String,
    pub(in crate::storage) stages: Rc<Stages>,
    pub(in crate::storage) observer: Weak<dyn WriteObserver>,
    pub(in crate::storage) machine: Rc<RefCell<Partition>>,
    pub(in crate::storage) state: Rc<Cell<State>>,
    pub(in crate::storage) files: Rc<LogFiles<S>>,
    pub(in crate::storage) leader_epoch_file: LeaderEpochFile,
    pub(in crate::storage) transaction_indexes: TransactionIndexes,
    pub(in crate::storage) producer_snapshots: ProducerSnapshots,
    pub(in crate::storage) unsynced: FileSet,
    pub(in crate::storage) may_use_direct_io: bool,
    pub(in crate::storage) journal: Option<Rc<Journal<S>>>,
}

/// Writes and syncs the files of one log.
pub(crate) struct LogWriter<S: Sys> {
    pub(in crate::storage) sys: S,
    pub(in crate::storage) name: String,
    pub(in crate::storage) stages: Rc<Stages>,
    observer: Weak<dyn WriteObserver>,
    pub(in crate::storage) machine: Rc<RefCell<Partition>>,
    pub(in crate::storage) state: Rc<Cell<State>>,

    pub(in crate::storage) files: Rc<LogFiles<S>>,
    pub(in crate::storage) leader_epoch_file: LeaderEpochFile,
    pub(in crate::storage) transaction_indexes: TransactionIndexes,
    pub(in crate::storage) producer_snapshots: ProducerSnapshots,
    pub(in crate::storage) direct_io: DirectIo<S>,
    reserved_space: ReservedSpace,
    /// Its records may use the reserve file. Tiered logs free space only after a write to their metadata topic.
    takes_reserve: bool,
    /// The number of tasks that write a producer snapshot beside the appends.
    background_snapshots: Cell<u32>,

    pub(in crate::storage) writeback: Writeback,
    pub(in crate::storage) unsynced: Unsynced<S>,
    pub(in crate::storage) sync_task: SyncTask,
    pub(in crate::storage) journaling: Journaling<S>,
}

impl<S: Sys> LogWriter<S> {
    pub(in crate::storage) fn new(sys: &S, parts: WriterParts<S>) -> Rc<Self> {
        let end = FilePosition(parts.machine.borrow().active().bytes);
        let durable = parts.machine.borrow().durable();
        let writer = Self {
            sys: sys.clone(),
            takes_reserve: parts.name.rsplit_once('-').is_some_and(|(topic, _)| topic == METADATA_TOPIC),
            name: parts.name,
            stages: parts.stages,
            observer: parts.observer,
            machine: parts.machine,
            state: parts.state,
            files: parts.files,
            leader_epoch_file: parts.leader_epoch_file,
            transaction_indexes: parts.transaction_indexes,
            producer_snapshots: parts.producer_snapshots,
            direct_io: DirectIo::new(parts.may_use_direct_io),
            reserved_space: ReservedSpace::default(),
            background_snapshots: Cell::new(0),
            writeback: Writeback::new(end),
            unsynced: Unsynced::new(parts.unsynced, durable),
            sync_task: SyncTask::default(),
            journaling: Journaling::new(parts.journal),
        };
        writer.assert_order();
        Rc::new(writer)
    }

    /// The recovery point: everything below it is on the device, and a start trusts it. A start reads only the batches
    /// from here on, so the point must not pass an epoch that the file lacks.
    pub(in crate::storage) fn recovery_point(&self) -> Offset {
        let machine = self.machine.borrow();
        let lacks_from = self.leader_epoch_file.lacks_from(machine.epochs());
        [lacks_from, self.unsynced.limit()].into_iter().flatten().fold(machine.durable(), Offset::min)
    }

    /// Keeps the recovery point from passing later records before these files are synced.
    pub(in crate::storage) fn note_changed(&self, files: impl IntoIterator<Item = (Offset, SegmentFileKind)>) {
        self.unsynced.add_files(files, self.machine.borrow().written());
    }

    /// Goes on after the partition's state was rebuilt from the files.
    pub(in crate::storage) fn note_reloaded(&self, unsynced: FileSet) {
        // A failed roll may have created the active segment.
        self.unsynced.add_name();
        self.note_changed(unsynced);
        self.unsynced.clamp_limit(self.machine.borrow().durable(), self.machine.borrow().written());
        self.assert_order();
    }

    /// Stops the process before a wrong offset reaches a client or a checkpoint.
    pub(in crate::storage) fn assert_order(&self) {
        let machine = self.machine.borrow();
        let offsets = [machine.durable(), machine.persisted(), machine.written(), machine.log_end()];
        assert!(offsets.is_sorted(), "{}: durable, persisted, written and end are {offsets:?}", self.name);
        assert!(self.journaling.end() <= machine.written(), "{}: the journal is ahead of the log", self.name);
        let has_passed_file = self.unsynced.limit().is_some_and(|limit| limit < machine.durable());
        assert!(!has_passed_file, "{}: records count as durable before their files", self.name);
    }

    pub(in crate::storage) fn report_persisted(&self, has_moved: bool) {
        self.assert_order();
        if let Some(observer) = self.observer.upgrade() {
            observer.persisted(has_moved);
        }
    }

    pub(in crate::storage) fn report_failed_sync(&self, error: &io::Error) {
        if let Some(observer) = self.observer.upgrade() {
            observer.sync_failed(error);
        }
    }

    /// The error for work that needs a sync, where none can follow.
    pub(in crate::storage) fn cannot_sync(&self) -> io::Error {
        let state = if self.state.get() == State::Fenced { "fenced after a failed fsync" } else { "closed" };
        io::Error::other(format!("the log of {} is {state}", self.name))
    }
}
