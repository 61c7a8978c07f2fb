//! Appends: each batch enters the queue of its partition, and is answered once it is acknowledged.
//!
//! | step | the batch is in | after kill -9 | after loss of power | seen by readers |
//! | --- | --- | --- | --- | --- |
//! | queued | the received frame | gone, not acknowledged | gone, not acknowledged | no |
//! | admitted | the same; offset assigned | gone, not acknowledged | gone, not acknowledged | no |
//! | written | the page cache | there, or truncated at a torn batch | may be gone | plain topics |
//! | acknowledged, plain topic | the page cache | there | may be gone, as with Kafka | yes |
//! | synced | the device | there | there | all |
//! | acknowledged, strict topic | the device | there | there | yes |
//!
//! The [`task`] takes batches from the queue. Only one runs at a time, which keeps their order. Writes that bypass the
//! page cache have a table of their own (`local::write::direct_io`), and so has the journal (`disk::journal`).

pub(super) mod passes;
pub(super) mod pending;
pub(super) mod queue;
pub(super) mod refusals;
pub(super) mod replica;
pub(super) mod results;
pub(super) mod runner;
pub(super) mod stall;
pub(super) mod task;
pub(super) mod wide_windows;
pub(super) mod write_batching;
pub(super) mod write_failure;

use std::rc::Rc;
use std::sync::Arc;

use corelane_coordinators::coordinator::TransactionVerification;
use corelane_core::base::{Offset, ProducerEpoch, ProducerId, Timestamp};
use corelane_core::protocol::ErrorCode;
use corelane_core::record::{
    AppendError, AppendRules, Batch, BatchHeader, BatchOptions, CodecError, EndMarker, ProducedRecords, ValidBatch,
};
use corelane_core::replication::PartitionKey;

use self::queue::QueuedBatch;
use self::results::{AppendResults, ResultSlot};
use super::PartitionLog;
use crate::storage::local::Writer;
use crate::storage::state::State;
use crate::sys::Sys;

/// The message for a batch that [`follows`](AppendItem::follows) a refused one.
pub(crate) const BEHIND_REFUSAL: &str = "an earlier batch of the producer was refused; send both again, in order";

/// A batch on its way to its partition.
pub struct AppendItem {
    pub partition: PartitionKey,
    pub batch: Incoming,
    /// The transaction that the batch belongs to.
    pub verification: Option<TransactionVerification>,
    pub acks: Acks,
    /// Refuse the batch if that cannot reorder records, so that its producer asks for metadata.
    pub forces_refresh: bool,
    /// An earlier batch of the producer [may have been refused](corelane_core::log::producers::in_flight). This one
    /// gets a retriable error unless it continues the log.
    pub follows: bool,
}

/// The replicas that must have a batch before it is acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acks {
    /// This node alone (`acks=1`, `acks=0`).
    Leader,
    /// All replicas that are in sync (`acks=all`).
    All,
}

/// The end of a transaction, on its way to a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MarkerItem {
    pub partition: PartitionKey,
    /// The producer whose transaction ends.
    pub producer: ProducerId,
    /// Epoch that the marker is written with.
    pub epoch: ProducerEpoch,
    /// Commit or abort.
    pub marker: EndMarker,
    /// Ending the transaction has bumped the producer's epoch (KIP-890).
    pub raises_epoch: bool,
}

impl MarkerItem {
    /// The marker as a batch for the partition's queue.
    pub(crate) fn incoming(&self, now: Timestamp) -> Result<Incoming, CodecError> {
        let options =
            BatchOptions { producer_id: self.producer, producer_epoch: self.epoch, ..BatchOptions::default() };
        let batch = self.marker.batch(options, now)?;
        Ok(Incoming::Marker {
            batch: ValidBatch::internal(batch),
            marker: self.marker,
            raises_epoch: self.raises_epoch,
        })
    }
}

/// A batch as it reaches its owner.
pub enum Incoming {
    /// The shard that received it has checked it.
    Valid(ValidBatch),
    /// Its validation would block the shard for too long. A helper thread does it while the batch keeps its position in
    /// the queue.
    Unopened(ProducedRecords, Arc<AppendRules>, Validation),
    /// A transaction marker.
    Marker {
        batch: ValidBatch,
        marker: EndMarker,
        /// Ending the transaction has bumped the producer's epoch (KIP-890).
        raises_epoch: bool,
    },
    /// A batch of the leader's log.
    Replicated {
        batch: Batch,
        /// The content of the batch, if it is a transaction marker.
        marker: Option<EndMarker>,
        /// The end offset of the previous batch.
        previous_end: Offset,
    },
}

impl Incoming {
    /// Header of the batch; `None` if it cannot be read or has an old format.
    pub(crate) fn header(&self) -> Option<BatchHeader> {
        match self {
            Self::Valid(batch) | Self::Marker { batch, .. } => Some(*batch.header()),
            Self::Unopened(records, ..) => records.batch_header().copied(),
            Self::Replicated { batch, .. } => Some(*batch.header()),
        }
    }

    fn bytes(&self) -> usize {
        match self {
            Self::Valid(batch) | Self::Marker { batch, .. } => batch.size_bytes(),
            Self::Unopened(records, ..) => records.bytes().len(),
            Self::Replicated { batch, .. } => batch.bytes().len(),
        }
    }
}

/// Checks a client's records and makes them a batch.
pub(crate) type Validation = fn(&ProducedRecords, &AppendRules, Timestamp) -> Result<ValidBatch, AppendError>;

/// An acknowledged batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Appended {
    /// Offset of its first record, or −1 for a duplicate whose offset is no longer remembered.
    pub base_offset: Offset,
    /// Append time, or −1 where the topic keeps the client's.
    pub log_append_time: Timestamp,
    /// First offset of the log.
    pub log_start: Offset,
}

/// The result of an append.
pub(crate) type AppendResult = Result<Appended, AppendError>;

impl<S: Sys> PartitionLog<S> {
    /// Appends a batch behind everything queued before this call, and resolves when it is acknowledged or refused.
    pub(crate) fn append(self: &Rc<Self>, batch: Incoming) -> impl Future<Output = AppendResult> + use<S> {
        let results = AppendResults::with_capacity(1);
        self.enqueue(QueuedBatch { since: self.sys.now(), ..self.queued(batch, Acks::All, results.slot()) });
        async move {
            results.complete().await;
            results.take(|results| results.flatten().next().expect("the batch has its result"))
        }
    }

    pub(super) fn queued(&self, batch: Incoming, acks: Acks, result: ResultSlot) -> QueuedBatch {
        QueuedBatch { batch, since: self.sys.recent(), acks, follows: false, result }
    }

    /// Queues a batch. Starts the queue's task, unless that is already running or the write batcher defers the write.
    pub(super) fn enqueue(self: &Rc<Self>, queued: QueuedBatch) {
        self.markers.supersede(|| queued.batch.header().map(|header| header.producer_id()));
        // Order: producers look for the leader after this error, but not after NOT_ENOUGH_REPLICAS.
        if !matches!(queued.batch, Incoming::Replicated { .. })
            && let Err(error) = self.check_leads()
        {
            return queued.refuse(error);
        }
        if self.state.get() != State::Serving {
            return queued.refuse(self.unavailable());
        }
        if self.awaits_remote_history() {
            return queued.refuse(self.history_awaited());
        }
        if self.takeover.lost_markers.hold_back(&queued.batch) {
            return queued.refuse(self.outcome_awaited());
        }
        if queued.acks == Acks::All && !self.has_min_isr.get() {
            let message = format!("fewer replicas of {} are in sync than min.insync.replicas asks for", self.name);
            return queued.refuse(AppendError::new(ErrorCode::NOT_ENOUGH_REPLICAS, message));
        }
        let bytes = queued.batch.bytes();
        self.queue.push(queued);
        if !self.local.has_writer() && !self.write_batcher.defer(self, bytes) {
            self.start_drain(self.local.try_writer());
        }
    }

    /// Writes the appends that the write batcher has deferred, unless a later append has already started that.
    fn write_deferred(self: &Rc<Self>) {
        self.start_drain(self.local.deferred_writer());
    }

    /// Has the queue's task end the active segment, and waits until it has tried.
    pub(in crate::storage) async fn roll_active_segment(self: &Rc<Self>) {
        let attempts = self.queue.roll_attempts();
        self.queue.request_roll();
        self.start_drain(self.local.idle_writer());
        while self.state.get() == State::Serving && self.queue.roll_attempts() == attempts {
            self.queue.roll_attempted().await;
        }
    }

    /// Runs the queue's task with `writer`. If there is none, the current holder of the append lock handles the queue.
    fn start_drain(self: &Rc<Self>, writer: Option<Writer<S>>) {
        if let Some(writer) = writer {
            self.schedule_housekeeping();
            self.write_batcher.drain(&self.sys, self.appender(writer));
        }
    }

    /// The error for appends to a partition that does not serve.
    pub(in crate::storage) fn unavailable(&self) -> AppendError {
        match self.state.get() {
            State::Fenced => AppendError::new(
                ErrorCode::KAFKA_STORAGE_ERROR,
                format!(
                    "the log of {} is fenced after a failed fsync: start the broker again once its disk is in order",
                    self.name
                ),
            ),
            State::Paused => AppendError::new(ErrorCode::KAFKA_STORAGE_ERROR, self.write_failure.message()),
            // The broker stops, or the topic is being deleted: the client looks for the leader again.
            State::Serving | State::Closed => {
                AppendError::new(ErrorCode::NOT_LEADER_OR_FOLLOWER, format!("{} is closed here", self.name))
            }
        }
    }

    /// Answers every append that is acknowledged.
    pub(super) fn acknowledge(&self) {
        let machine = self.machine.borrow();
        self.pending.acknowledge(machine.acknowledged(), machine.acknowledged_by_all());
    }

    /// Refuses all appends that were not written. The others are in the log; the next sync decides on them.
    fn refuse_unwritten(self: &Rc<Self>, error: &AppendError) {
        self.pending.refuse_above(self.machine.borrow().written(), error);
        if !self.pending.is_empty() {
            self.local.request_sync();
        }
    }
}
