//! The partitions' logs on disk. This module carries out the decisions of `corelane_core::partition` and
//! `corelane_core::log`.
//!
//! Each partition has a [`PartitionLog`] on the shard that owns it. Its parts keep their fields to themselves, each in
//! its own module. The flows that need several parts are methods of `PartitionLog`.
//!
//! Large operations that are rare, such as opening, cleaning and truncating, return boxed futures and are never
//! inlined. Their code would otherwise be compiled again into each caller.
//!
//! A recovery cuts only data that a crash can have torn. Other damage takes that one partition offline. The small
//! writes that a start, an election or a deletion needs go through `files::reserve_file`.
//!
//! | folder | module | job |
//! | --- | --- | --- |
//! | [`append`] | | accepts batches and answers them |
//! | | `queue` | keeps the batches of a partition in order |
//! | | `task` | takes batches from the queue, assigns their offsets and writes them |
//! | | `runner` | runs that task without an allocation |
//! | | `results` | collects the results of one request |
//! | | `pending` | holds written appends until they are acknowledged |
//! | | `write_batching` | combines consecutive appends into one write |
//! | | `floor` | refuses producers before the disk is full |
//! | | `write_failure` | reopens a log after a failed write |
//! | | `stall` | notices appends that wait for a hanging disk |
//! | | `replica` | appends as a follower, and applies changes of leadership |
//! | `writer` | | takes the records of a log to the device, and asserts the order of its offsets |
//! | | `append` | writes admitted batches |
//! | | `direct_io` | writes past the page cache |
//! | | `reserved_space` | reserves disk space after the log's end |
//! | | `segment_end` | rolls segments, and completes the files at a clean stop |
//! | | `sync` | syncs written records by group commit |
//! | | `unsynced` | tracks the files and bytes that the next sync must cover |
//! | | `writeback` | starts the writeback of appended pages in even steps |
//! | [`journal`] | | creates and removes the journal of a shard, and schedules its checkpoints |
//! | | `file` | writes its frames, and frees them |
//! | | `entries` | decides which writes of a log go there, and revokes them |
//! | | `holders` | removes the tokens of a journal before the journal goes |
//! | | `replay` | completes the segments after a crash |
//! | | `missing` | notices at a start that a journal is gone |
//! | [`read`] | | serves Fetch, ListOffsets and OffsetForLeaderEpoch |
//! | | `offsets` | answers ListOffsets |
//! | | `search`, `times` | find batches by offset, and records by time |
//! | | `batches` | lists the bounds of batches for share partitions |
//! | | `index_search` | searches the index files of ended segments |
//! | | `segment_times` | answers ListOffsets version 0 |
//! | | `tail`, `tail_cache` | keep the newest writes in memory for readers at the end |
//! | | `watches` | notifies readers when a log changes |
//! | [`transactions`] | `producers` | writes producer snapshots |
//! | | `producer_limit` | bounds the producers of all logs |
//! | | `index` | stores aborted transactions |
//! | | `verification` | holds batches until their transaction is verified (KIP-890) |
//! | | `markers_in_progress` | lets a repeated transaction marker wait for the first |
//! | [`recovery`] | | recovers a log from its files |
//! | | `open` | opens and reopens a log |
//! | | `segment_scan` | checks and repairs one segment |
//! | | `producer_recovery` | restores the last batches of idempotent producers |
//! | | `unusable` | takes a log offline whose content cannot be used |
//! | [`cleanup`] | `retention` | deletes old segments |
//! | | `cleaner` | compacts a log |
//! | | `clock` | holds the time by which records expire |
//! | | `permits` | bounds the concurrent cleanings of all shards |
//! | | `segment_swap` | replaces segments with their cleaned copy |
//! | | `truncation` | removes the records that a follower has and its leader lacks |
//! | | `cut_records` | keeps those of them that may have been acknowledged |
//! | [`remote`] | | calls the object store, and holds the remote segments of a log |
//! | | `lookup`, `offsets` | find remote records by offset and by time |
//! | | `stream`, `download` | read ahead of a reader |
//! | | `cache`, `memory` | share the memory and the quota among the streams |
//! | | `objects` | reads manifests and indexes, and reports missing objects |
//! | | `copy`, `local_segments` | gather the files of a segment for its upload, and remove it afterwards |
//! | [`moves`] | `table` | queues the moves of logs between data directories |
//! | | `copy`, `switch` | copy the files of a log, and make the copy the log |
//! | | `folders` | names and removes the folders of a move |
//! | [`files`] | `segments` | names, opens and removes segment files |
//! | | `log_files`, `open_files` | hold the open files of a log, and bound those of a shard |
//! | | `segment_lock` | keeps readers out while files are replaced |
//! | | `leader_epoch_file` | stores the leader epochs of a partition |
//! | | `directory` | creates, renames and removes the directory of a partition |
//! | | `log_directories` | knows which data directories work, and chooses one for a new log |
//! | | `log_locations` | holds the data directory of each log |
//! | | `reserve_file` | keeps space for the small writes that a full disk needs |
//! | | `checkpoints` | stores the offsets of all partitions in a data directory |
//!
//! `report` describes the state of a log for metrics. `housekeeping` does the work that is due by time. `sync`
//! answers clients and replicas when a sync ends.

pub(crate) mod append;
pub(crate) mod cleanup;
pub(crate) mod files;
pub(crate) mod housekeeping;
pub(crate) mod journal;
pub(crate) mod moves;
pub(crate) mod read;
pub(crate) mod recovery;
pub(crate) mod remote;
pub(crate) mod report;
mod sync;
pub(crate) mod transactions;
mod writer;

use std::cell::{Cell, RefCell};
use std::io;
use std::rc::Rc;
use std::sync::Arc;

use corelane_core::base::{LeaderEpoch, Monotonic, NodeId, Offset};
use corelane_core::owners::LoadMeter;
use corelane_core::partition::{LogSettings, Partition};
pub(crate) use corelane_core::replication::PartitionKey;

use self::append::floor::Credit;
use self::append::pending::PendingAppends;
use self::append::queue::AppendQueue;
use self::append::stall::Stall;
use self::append::wide_windows::WideWindows;
use self::append::write_batching::WriteBatcher;
pub(crate) use self::append::write_failure::ConfirmSettings;
use self::append::write_failure::WriteFailure;
use self::cleanup::cleaner::CleaningState;
use self::cleanup::clock::SharedClock;
use self::cleanup::cut_records::CutRecords;
use self::cleanup::truncation::{TruncationState, TruncationsInProgress};
use self::files::checkpoints::{Availability, CheckpointOffsets, LowerEntries};
use self::files::failed_sync::{self, is_device_error};
use self::files::log_files::LogFiles;
use self::files::segment_lock::SegmentLock;
use self::housekeeping::DueLogs;
use self::moves::MoveState;
use self::read::tail::Tail;
use self::read::watches::Watches;
use self::remote::RemoteLog;
use self::remote::takeover::Takeover;
use self::transactions::markers_in_progress::MarkersInProgress;
use self::transactions::producer_limit::CountedProducers;
use self::transactions::verification::PendingVerifications;
use self::writer::LogWriter;
use crate::counters::latency::Stages;
use crate::counters::traffic::TopicTraffic;
use crate::sys::Sys;
use crate::task_sync::{LocalBoxFuture, Mutex};

/// The operations that a partition's log accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum State {
    /// Appends and reads.
    Serving,
    /// Reads only: a write failed, and the log was not opened again since.
    Paused,
    /// Nothing until the broker is started again: a sync failed, or the log was refused.
    Fenced,
    /// Nothing: the broker stops, or the topic was deleted.
    Closed,
}

/// One partition's log on its owner shard.
pub(crate) struct PartitionLog<S: Sys> {
    pub(crate) sys: S,
    /// Latency histograms of the shard.
    stages: Rc<Stages>,
    /// Counters of the topic.
    pub(crate) traffic: Rc<TopicTraffic>,
    pub(crate) load: LoadMeter,
    pub(crate) key: PartitionKey,
    /// This broker, which leads the partition.
    pub(crate) node: NodeId,
    pub(crate) topic: String,
    /// `<topic>-<partition>`, for messages.
    pub(crate) name: String,

    /// Decides on appends, and knows the log's segments and offsets.
    pub(crate) machine: Rc<RefCell<Partition>>,
    /// The time and the log's end at the last possible change of the leader, or at the opening.
    pub(crate) led_since: Cell<(Monotonic, Offset)>,
    /// The leader epoch at that time.
    pub(crate) led_since_epoch: Cell<LeaderEpoch>,
    /// The leader epoch of the last record at the opening, or that of the partition if there was none.
    pub(crate) opened_epoch: LeaderEpoch,
    /// This follower began with an empty log in this run, and has not reached its leader's high watermark since.
    pub(crate) is_first_copy: Cell<bool>,
    state: Rc<Cell<State>>,
    /// The log is fenced for its content, not for its device.
    is_refused: Cell<bool>,

    queue: AppendQueue,
    pub(crate) write_batcher: Rc<WriteBatcher<S>>,
    credit: RefCell<Rc<Credit>>,
    verification: PendingVerifications,
    pending: PendingAppends,
    pub(crate) markers: MarkersInProgress,
    write_failure: WriteFailure,
    stall: Stall,
    truncation: Cell<TruncationState>,
    truncations_in_progress: TruncationsInProgress,
    cut_records: CutRecords,
    takeover: Takeover,
    lower_entries: RefCell<LowerEntries>,

    files: Rc<LogFiles<S>>,
    pub(crate) writer: Rc<LogWriter<S>>,
    due_logs: Rc<DueLogs>,
    is_housekeeping_due: Cell<bool>,
    counted_producers: CountedProducers,

    /// Held by the one task that removes or replaces segments, or reopens or closes the log.
    maintenance: Mutex,
    /// A task waits for that mutex to remove the segments below the log's start.
    is_removal_queued: Cell<bool>,
    /// A loss of power could bring a removed segment back.
    is_removal_unsynced: Cell<bool>,
    segment_lock: SegmentLock,
    cleaning: CleaningState,
    pub(crate) retention_clock: Arc<SharedClock>,
    wide_windows: Arc<WideWindows>,
    moving: MoveState,
    /// Set on a broker with tiered storage, whether or not the topic is tiered now.
    pub(crate) remote: Option<Box<RemoteLog<S>>>,

    tail: Tail,
    watches: Watches,
    /// Whether `min.insync.replicas` replicas are in sync. If not, appends with `acks=all` are refused.
    has_min_isr: Cell<bool>,
    /// Set while the high watermark depends on other replicas.
    on_progress: RefCell<Option<OnProgress<S>>>,
}

/// Called when the end of this node's own replica of a partition has advanced.
pub(crate) type OnProgress<S> = Rc<dyn Fn(&PartitionLog<S>)>;

impl<S: Sys> PartitionLog<S> {
    pub(crate) fn state(&self) -> State {
        self.state.get()
    }

    /// Applies a changed configuration of the topic.
    pub(crate) fn set_settings(self: &Rc<Self>, settings: LogSettings) {
        if settings.compaction.is_none() {
            // If the topic is compacted again, records from now on count as not cleaned.
            self.cleaning.restart();
        }
        self.machine.borrow_mut().set_settings(settings);
        self.schedule_housekeeping();
        // The high watermark depends on whether the topic is strict.
        self.writer.request_sync();
        self.high_watermark_moved();
        self.progressed();
    }

    /// Reports that this node's replica has advanced, so that the high watermark can follow.
    fn progressed(&self) {
        if let Some(on_progress) = &*self.on_progress.borrow() {
            on_progress(self);
        }
    }

    /// Notifies readers and answers producers after the high watermark may have moved.
    fn high_watermark_moved(&self) {
        self.notify_readers();
        self.acknowledge();
    }

    /// Whether the log takes no records, and will not for a while.
    pub(crate) fn is_failing(&self) -> bool {
        match self.state.get() {
            State::Fenced => true,
            State::Paused => self.write_failure.is_lasting(),
            State::Serving | State::Closed => false,
        }
    }

    /// Whether the log waits for free disk space.
    pub(crate) fn lacks_space(&self) -> bool {
        self.state.get() == State::Paused && self.write_failure.lacks_space()
    }

    /// Whether the files have every record up to the log's end.
    pub(crate) fn is_intact(&self) -> bool {
        matches!(self.state.get(), State::Serving | State::Paused) && self.truncation.get() == TruncationState::Done
    }

    /// The offsets of the log for the checkpoint files.
    pub(crate) fn checkpoint_offsets(&self) -> CheckpointOffsets {
        let machine = self.machine.borrow();
        CheckpointOffsets {
            topic: self.topic.clone(),
            index: self.key.index,
            directory: 0,
            next_directory: self.moving.listed_in(),
            recovery_point: self.writer.recovery_point(),
            log_start: machine.log_start(),
            high_watermark: machine.high_watermark(),
            cleaned_to: self.cleaning.cleaned_to(),
            bytes: machine.segments().iter().map(|segment| segment.bytes).sum(),
            availability: if self.is_refused() { Availability::Refused } else { Availability::Open },
        }
    }

    /// Lowers the entries of the checkpoint files that lie beyond the log's end. Nothing may be appended meanwhile.
    async fn lower_checkpoints(&self) -> io::Result<()> {
        let end = self.machine.borrow().log_end();
        let lower_entries = Rc::clone(&self.lower_entries.borrow());
        lower_entries((self.topic.clone(), self.key.index), end).await
    }

    /// Refuses further appends, waits for those in progress, and makes everything durable.
    ///
    /// # Errors
    /// A write or a sync failed; the log is then as after a crash.
    #[inline(never)]
    pub(crate) fn close(self: &Rc<Self>) -> LocalBoxFuture<'_, io::Result<()>> {
        Box::pin(async move {
            let was = self.state.replace(State::Closed);
            self.notify_readers();
            self.queue.wake_roll_requesters();
            self.queue.drained().await;
            let _guard = self.maintenance.lock().await;
            if was == State::Fenced {
                return Err(io::Error::other(format!("{} is fenced", self.name)));
            }
            if self.write_failure.needs_reopen() {
                self.reopen().await?;
            }
            let finished = self.writer.finish_files().await;
            if finished.as_ref().is_err_and(is_device_error) {
                failed_sync::note(&self.sys, self.files.directory()).await;
            }
            finished
        })
    }

    /// Follows [`close`](Self::close) in a cluster, where producers repeat batches after a clean stop.
    pub(crate) async fn store_recent_batches(&self) {
        // On a full disk, the checkpoints need the space.
        if !self.credit.borrow().floor().is_reached()
            && let Err(error) = self.writer.store_recent_batches().await
        {
            tracing::warn!(partition = %self.name, %error, "the last batches of producers could not be stored; the next start will take longer");
        }
    }
}
