//! A partition's log.

mod append;
mod housekeeping;
mod open;
pub(crate) mod read;
mod report;
mod sync;
mod takeover;
mod transactions;

use std::cell::{Cell, RefCell};
use std::io;
use std::rc::Rc;
use std::sync::Arc;

use corelane_core::base::{LeaderEpoch, Monotonic, NodeId, Offset};
use corelane_core::owners::LoadMeter;
use corelane_core::partition::{LogSettings, Partition};
use corelane_core::replication::PartitionKey;

use self::append::pending::PendingAppends;
use self::append::queue::AppendQueue;
pub(crate) use self::append::results::AppendResults;
use self::append::stall::Stall;
pub(crate) use self::append::stall::unless_stalled;
pub(crate) use self::append::wide_windows::WideWindows;
pub(crate) use self::append::write_batching::WriteBatcher;
pub(crate) use self::append::write_failure::ConfirmSettings;
use self::append::write_failure::WriteFailure;
pub(crate) use self::append::{Acks, AppendItem, AppendResult, Appended, BEHIND_REFUSAL, Incoming, MarkerItem};
pub(crate) use self::housekeeping::DueLogs;
pub(crate) use self::open::{OpenOptions, open_partition_log};
pub(crate) use self::read::offsets::{ListItem, ListResult, ListTarget, list_offset};
pub(crate) use self::read::segment_times::{SegmentsItem, segment_offsets};
use self::read::watches::Watches;
pub(crate) use self::read::watches::{Interest, LogView, Watch, Watcher};
pub(crate) use self::read::{EpochEndItem, EpochEndResult, LogOrError, Range, ReadItem, ReadResult, readable};
pub use self::report::{PartitionReport, UnsyncedReport};
use self::takeover::Takeover;
use self::transactions::markers_in_progress::MarkersInProgress;
use self::transactions::producer_limit::CountedProducers;
pub(crate) use self::transactions::producer_limit::ProducerTotal;
use self::transactions::verification::PendingVerifications;
pub(crate) use self::transactions::verification::VerifyWithCoordinator;
use crate::counters::latency::Stages;
use crate::counters::traffic::TopicTraffic;
use crate::storage::disk::{Availability, CheckpointOffsets, Credit, LowerEntries, failed_sync, is_device_error};
use crate::storage::jobs::{CleaningState, CutRecords, MoveState};
use crate::storage::local::{
    LogFiles, LogWriter, SegmentLock, SharedClock, Tail, TruncationState, TruncationsInProgress,
};
use crate::storage::remote::RemoteLog;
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
    pub(in crate::storage) state: Rc<Cell<State>>,
    /// The log is fenced for its content, not for its device.
    pub(in crate::storage) is_refused: Cell<bool>,

    pub(in crate::storage) queue: AppendQueue,
    pub(crate) write_batcher: Rc<WriteBatcher<S>>,
    pub(in crate::storage) credit: RefCell<Rc<Credit>>,
    verification: PendingVerifications,
    pub(in crate::storage) pending: PendingAppends,
    pub(crate) markers: MarkersInProgress,
    pub(in crate::storage) write_failure: WriteFailure,
    stall: Stall,
    pub(in crate::storage) truncation: Cell<TruncationState>,
    pub(in crate::storage) truncations_in_progress: TruncationsInProgress,
    pub(in crate::storage) cut_records: CutRecords,
    pub(in crate::storage) takeover: Takeover,
    pub(in crate::storage) lower_entries: RefCell<LowerEntries>,

    pub(in crate::storage) files: Rc<LogFiles<S>>,
    pub(crate) writer: Rc<LogWriter<S>>,
    due_logs: Rc<DueLogs>,
    is_housekeeping_due: Cell<bool>,
    counted_producers: CountedProducers,

    /// Held by the one task that removes or replaces segments, or reopens or closes the log.
    pub(in crate::storage) maintenance: Mutex,
    /// A task waits for that mutex to remove the segments below the log's start.
    pub(in crate::storage) is_removal_queued: Cell<bool>,
    /// A loss of power could bring a removed segment back.
    pub(in crate::storage) is_removal_unsynced: Cell<bool>,
    pub(in crate::storage) segment_lock: SegmentLock,
    pub(in crate::storage) cleaning: CleaningState,
    pub(crate) retention_clock: Arc<SharedClock>,
    wide_windows: Arc<WideWindows>,
    pub(in crate::storage) moving: MoveState,
    /// Set on a broker with tiered storage, whether or not the topic is tiered now.
    pub(crate) remote: Option<Box<RemoteLog<S>>>,

    pub(in crate::storage) tail: Tail,
    watches: Watches,
    /// Whether `min.insync.replicas` replicas are in sync. If not, appends with `acks=all` are refused.
    has_min_isr: Cell<bool>,
    /// Set while the high watermark depends on other replicas.
    pub(in crate::storage) on_progress: RefCell<Option<OnProgress<S>>>,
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
    pub(in crate::storage) fn high_watermark_moved(&self) {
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
    pub(in crate::storage) async fn lower_checkpoints(&self) -> io::Result<()> {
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
