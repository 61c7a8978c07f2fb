//! Opens a partition's log, and connects it with its shard.

use std::cell::{Cell, RefCell};
use std::io;
use std::rc::{Rc, Weak};
use std::sync::Arc;

use corelane_core::base::NodeId;
use corelane_core::owners::LoadMeter;
use corelane_core::protocol::ErrorCode;

use super::append::pending::PendingAppends;
use super::append::queue::AppendQueue;
use super::append::stall::Stall;
use super::append::wide_windows::WideWindows;
use super::append::write_batching::WriteBatcher;
use super::append::write_failure::{ConfirmSettings, WriteFailure};
use super::housekeeping::DueLogs;
use super::job_state::{CleaningState, CutRecords, DeletionRequest, JobState, TruncationState};
use super::move_state::MoveState;
use super::read::watches::Watches;
use super::takeover::Takeover;
use super::transactions::markers_in_progress::MarkersInProgress;
use super::transactions::producer_limit::{CountedProducers, ProducerTotal};
use super::transactions::verification::{PendingVerifications, VerifyWithCoordinator};
use super::{LedSince, OnProgress, PartitionLog};
use crate::counters::traffic::TopicTraffic;
use crate::storage::disk::Disk;
use crate::storage::local::{LocalLog, OpenOptions, OpenedLog, Opening, SharedClock, SharedFiles};
use crate::storage::remote::{RemoteReader, RemoteTier};
use crate::storage::state::State;
use crate::sys::Sys;
use crate::task_sync::LocalBoxFuture;

/// The callbacks and counters through which a log reaches the services above storage.
pub(crate) struct LogHooks<S: Sys> {
    /// Counters of the topic.
    pub(crate) traffic: Rc<TopicTraffic>,
    /// Set if the settings are those of a topic, which can change.
    pub(crate) confirm_settings: Option<ConfirmSettings>,
    pub(crate) verify_with_coordinator: VerifyWithCoordinator,
    /// Set if the high watermark depends on other replicas.
    pub(crate) on_progress: Option<OnProgress<S>>,
}

impl<S: Sys> LogHooks<S> {
    /// The hooks of the metadata log, which has no topic or transactions, and whose followers the quorum tracks.
    pub(in crate::storage) fn none() -> Self {
        Self {
            traffic: Rc::default(),
            confirm_settings: None,
            verify_with_coordinator: Rc::new(|_, _| Box::pin(std::future::ready(Err(ErrorCode::NOT_COORDINATOR)))),
            on_progress: None,
        }
    }
}

/// The parts of a shard and its node that their logs share.
pub(in crate::storage) struct SharedParts<S: Sys> {
    pub(in crate::storage) node: NodeId,
    pub(in crate::storage) files: SharedFiles<S>,
    pub(in crate::storage) write_batcher: Rc<WriteBatcher<S>>,
    pub(in crate::storage) due_logs: Rc<DueLogs>,
    pub(in crate::storage) remote_tier: Option<Rc<RemoteTier<S>>>,
    pub(in crate::storage) retention_clock: Arc<SharedClock>,
    pub(in crate::storage) wide_windows: Arc<WideWindows>,
    pub(in crate::storage) producer_total: Arc<ProducerTotal>,
}

impl<S: Sys> PartitionLog<S> {
    /// # Errors
    /// The disk fails, or the log is [refused](crate::storage::disk::unusable) for its content.
    #[inline(never)]
    pub(in crate::storage) fn open<'a>(
        sys: &'a S,
        disk: Rc<Disk<S>>,
        shared: SharedParts<S>,
        options: OpenOptions<'a>,
        hooks: LogHooks<S>,
    ) -> LocalBoxFuture<'a, io::Result<Rc<Self>>> {
        Box::pin(async move {
            let is_replica = hooks.on_progress.is_some();
            let opening = Opening { sys, disk: &disk, shared: &shared.files, options: &options, is_replica };
            let opened = opening.run().await?;
            let deletion = match shared.remote_tier {
                Some(_) => DeletionRequest::read(sys, opened.files.directory()).await?,
                None => DeletionRequest::default(),
            };
            Ok(Rc::new_cyclic(|this| Self::new(this, &opening, opened, &shared, hooks, deletion)))
        })
    }

    fn new(
        this: &Weak<Self>,
        opening: &Opening<'_, S>,
        opened: OpenedLog<S>,
        shared: &SharedParts<S>,
        hooks: LogHooks<S>,
        deletion: DeletionRequest,
    ) -> Self {
        let Opening { sys, options: &OpenOptions { topic, key, checkpoints, .. }, .. } = *opening;
        let machine = Rc::clone(&opened.machine);
        let state = Rc::new(Cell::new(State::Serving));
        let log = machine.borrow();
        // A checkpoint beyond the log belongs to another topic that had this name.
        let cleaned_to = log.settings().compaction.and_then(|_| checkpoints.cleaned_to(topic, key.index));
        let cleaned_to = cleaned_to.filter(|cleaned| *cleaned <= log.log_end());
        let remote = |tier| RemoteReader::new(tier, topic, key, machine.view(), this.clone());
        Self {
            sys: sys.clone(),
            stages: Rc::clone(&shared.files.stages),
            traffic: hooks.traffic,
            load: LoadMeter::default(),
            key,
            node: shared.node,
            topic: topic.to_owned(),
            name: opened.name.clone(),
            machine: Rc::clone(&machine),
            local: LocalLog::new(opening, opened, Rc::clone(&state), this.clone()),
            remote: shared.remote_tier.clone().map(remote),
            state,
            is_refused: Cell::new(false),
            led_since: Cell::new(LedSince { at: sys.now(), end: log.log_end(), epoch: log.leader_epoch() }),
            opened_epoch: log.epochs().epoch_of(log.log_end().plus(-1)).unwrap_or(log.leader_epoch()),
            is_first_copy: Cell::new(false),
            has_min_isr: Cell::new(true),
            on_progress: RefCell::new(hooks.on_progress),
            takeover: Takeover::new(&log),
            queue: AppendQueue::default(),
            write_batcher: Rc::clone(&shared.write_batcher),
            wide_windows: Arc::clone(&shared.wide_windows),
            counted_producers: CountedProducers::new(Arc::clone(&shared.producer_total), &log),
            verification: PendingVerifications::new(hooks.verify_with_coordinator),
            markers: MarkersInProgress::default(),
            pending: PendingAppends::default(),
            write_failure: WriteFailure::none(sys.now(), hooks.confirm_settings),
            stall: Stall::default(),
            watches: Watches::default(),
            due_logs: Rc::clone(&shared.due_logs),
            is_housekeeping_due: Cell::new(true),
            retention_clock: Arc::clone(&shared.retention_clock),
            jobs: JobState {
                cleaning: CleaningState::new(cleaned_to, sys.now()),
                truncation: TruncationState::default(),
                cut_records: CutRecords::new(checkpoints.previous, &log),
                moving: MoveState::default(),
                is_removal_queued: Cell::new(false),
                deletion,
            },
        }
    }
}
