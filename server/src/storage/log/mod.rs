//! A partition's log on the shard that owns it: appends, reads, transactions, and the opening.
//!
//! [`PartitionLog`] joins the [`LocalLog`] with the [`RemoteReader`], and answers producers, readers and replicas. It
//! carries out the decisions of `corelane_core::partition`.

mod append;
mod closing;
mod housekeeping;
mod job_state;
mod locks;
mod move_state;
mod open;
mod read;
mod reopen;
mod report;
mod sync;
mod takeover;
mod transactions;

use std::cell::{Cell, Ref, RefCell};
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
pub(super) use self::append::wide_windows::WideWindows;
pub(super) use self::append::write_batching::WriteBatcher;
pub(crate) use self::append::write_failure::ConfirmSettings;
use self::append::write_failure::WriteFailure;
pub(crate) use self::append::{Acks, AppendItem, AppendResult, Appended, BEHIND_REFUSAL, Incoming, MarkerItem};
pub(super) use self::housekeeping::DueLogs;
pub(super) use self::job_state::DELETION_FILE;
use self::job_state::JobState;
pub(super) use self::locks::{Backlog, Exclusive};
pub(crate) use self::open::LogHooks;
pub(super) use self::open::SharedParts;
pub(crate) use self::read::offsets::{ListItem, ListResult, ListTarget, list_offset};
pub(crate) use self::read::segment_times::{SegmentsItem, segment_offsets};
use self::read::watches::Watches;
pub(crate) use self::read::watches::{Interest, LogView, Watch, Watcher};
pub(crate) use self::read::{
    EpochEndItem, EpochEndResult, LogOrError, ReadItem, ReadResult, epoch_end, find, find_listing, is_enough, plan,
    readable,
};
pub use self::report::PartitionReport;
use self::takeover::Takeover;
pub(crate) use self::transactions::doubts::Doubted;
use self::transactions::markers_in_progress::MarkersInProgress;
use self::transactions::producer_limit::CountedProducers;
pub(super) use self::transactions::producer_limit::ProducerTotal;
use self::transactions::verification::PendingVerifications;
pub(crate) use self::transactions::verification::VerifyWithCoordinator;
use crate::counters::latency::Stages;
use crate::counters::traffic::TopicTraffic;
use crate::storage::disk::{Availability, CheckpointOffsets, DiskId, Reserve};
use crate::storage::local::{LocalLog, SharedClock};
use crate::storage::remote::RemoteReader;
use crate::storage::state::{Machine, State};
use crate::sys::{Sys, prefetch};

/// One partition's log on its owner shard.
pub(crate) struct PartitionLog<S: Sys> {
    pub(crate) sys: S,
    /// Latency histograms of the shard.
    stages: Rc<Stages>,
    /// Counters of the topic.
    pub(crate) traffic: Rc<TopicTraffic>,
    pub(crate) load: LoadMeter,
    pub(crate) key: PartitionKey,
    /// This broker.
    pub(crate) node: NodeId,
    pub(crate) topic: String,
    /// `<topic>-<partition>`, for messages.
    pub(crate) name: String,

    /// Decides on appends, and knows the log's segments and offsets.
    pub(super) machine: Rc<Machine>,
    state: Rc<Cell<State>>,
    /// The log is fenced for its content, not for its device.
    is_refused: Cell<bool>,
    pub(crate) local: Rc<LocalLog<S>>,
    /// Set on a broker with tiered storage, whether or not the topic is tiered now.
    pub(crate) remote: Option<Rc<RemoteReader<S>>>,

    led_since: Cell<LedSince>,
    /// The leader epoch of the last record at the opening, or that of the partition if there was none.
    pub(crate) opened_epoch: LeaderEpoch,
    /// This follower began with an empty log in this run, and has not reached its leader's high watermark since.
    pub(crate) is_first_copy: Cell<bool>,
    /// Whether `min.insync.replicas` replicas are in sync. If not, appends with `acks=all` are refused.
    has_min_isr: Cell<bool>,
    /// Set while the high watermark depends on other replicas.
    on_progress: RefCell<Option<OnProgress<S>>>,
    takeover: Takeover,

    queue: AppendQueue,
    pub(crate) write_batcher: Rc<WriteBatcher<S>>,
    wide_windows: Arc<WideWindows>,
    counted_producers: CountedProducers,
    verification: PendingVerifications,
    pub(crate) markers: MarkersInProgress,
    pending: PendingAppends,
    write_failure: WriteFailure,
    stall: Stall,

    watches: Watches,
    due_logs: Rc<DueLogs>,
    is_housekeeping_due: Cell<bool>,
    pub(crate) retention_clock: Arc<SharedClock>,
    pub(super) jobs: JobState,
}

/// The last point at which the log's leader may have changed. At first, that is the opening of the log.
#[derive(Clone, Copy)]
pub(crate) struct LedSince {
    pub(crate) at: Monotonic,
    /// The log's end at that time.
    pub(crate) end: Offset,
    pub(crate) epoch: LeaderEpoch,
}

/// Called when the end of this node's own replica of a partition has advanced.
pub(crate) type OnProgress<S> = Rc<dyn Fn(&PartitionLog<S>)>;

impl<S: Sys> PartitionLog<S> {
    pub(crate) fn state(&self) -> State {
        self.state.get()
    }

    /// Loads the state that an append or a read needs. With many partitions it has left the processor's cache, and its
    /// lines would miss one after the other.
    pub(crate) fn prefetch(&self) {
        prefetch(self);
        prefetch(Rc::as_ptr(&self.state));
        prefetch(Rc::as_ptr(&self.machine));
        prefetch(Rc::as_ptr(&self.local));
        self.queue.prefetch();
        self.pending.prefetch();
        self.watches.prefetch();
        // Order: these two wait for lines from above.
        prefetch(Rc::as_ptr(&self.local.files));
        prefetch(self.machine.borrow().active());
    }

    /// The offsets, segments and producers of the log. The borrow must end before the task waits.
    #[inline]
    pub(crate) fn machine(&self) -> Ref<'_, Partition> {
        self.machine.borrow()
    }

    /// The data directory that has the log now.
    pub(crate) fn disk(&self) -> DiskId {
        self.local.files.disk().id
    }

    pub(crate) fn led_since(&self) -> LedSince {
        self.led_since.get()
    }

    /// The reader of the remote records. Panics on a broker without tiered storage.
    pub(crate) fn remote_reader(&self) -> &Rc<RemoteReader<S>> {
        self.remote.as_ref().expect("a tiered log is opened only on a broker with tiered storage")
    }

    /// The space for small writes on a full disk.
    pub(crate) fn reserve(&self) -> Reserve<'_, S> {
        self.local.files.reserve()
    }

    pub(crate) fn is_tiered(&self) -> bool {
        self.machine.borrow().settings().tiering.is_some()
    }

    /// Applies a changed configuration of the topic.
    pub(crate) fn set_settings(self: &Rc<Self>, settings: LogSettings) {
        if settings.compaction.is_none() {
            // If the topic is compacted again, records from now on count as not cleaned.
            self.jobs.cleaning.restart();
        }
        self.machine.change(|machine| machine.set_settings(settings));
        self.schedule_housekeeping();
        // The high watermark depends on whether the topic is strict.
        self.local.request_sync();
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
    pub(super) fn high_watermark_moved(&self) {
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

    /// Whether the files have every record up to the log's end.
    pub(crate) fn is_intact(&self) -> bool {
        matches!(self.state.get(), State::Serving | State::Paused) && !self.jobs.truncation.has_failed.get()
    }

    /// The offsets of the log for the checkpoint files.
    pub(crate) fn checkpoint_offsets(&self) -> CheckpointOffsets {
        let machine = self.machine.borrow();
        CheckpointOffsets {
            topic: self.topic.clone(),
            index: self.key.index,
            directory: self.disk(),
            next_directory: self.jobs.moving.listed_in(),
            recovery_point: self.local.recovery_point(),
            log_start: machine.log_start(),
            high_watermark: machine.high_watermark(),
            cleaned_to: self.jobs.cleaning.cleaned_to(),
            bytes: machine.segments().iter().map(|segment| segment.bytes).sum(),
            availability: if self.is_refused() { Availability::Refused } else { Availability::Open },
        }
    }

    /// Whether the device or the remote store may have records below the log's start. Only the checkpoint hides them
    /// after a crash.
    pub(crate) fn may_store_deleted_records(&self) -> bool {
        let machine = self.machine.borrow();
        self.local.is_removal_unsynced()
            || machine.settings().tiering.is_some()
            || machine.lacks_records()
            || self.is_deletion_requested()
            || machine.segments().first().is_some_and(|it| it.base < machine.log_start())
    }
}
