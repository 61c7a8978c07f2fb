//! The coordinators of one shard: one for each partition of `__consumer_offsets`, `__transaction_state` and
//! `__share_group_state` that it owns.
//!
//! The state machines are in core's `group`, `transaction` and `share::state`. This module loads their logs,
//! queues their appends and runs their timers. A response is sent when the machine emits it. The machine emits a
//! response that confirms a change only after the append is acknowledged.
//!
//! | moment | in memory | in the log | a crash here |
//! | --- | --- | --- | --- |
//! | a change is decided | pending | in the partition's queue | the client has no response |
//! | the append is acknowledged | applied | in the page cache, or on the device if the topic or [the transaction](crate::replication::strict_transactions) is strict | the next load reads it |
//! | the response is sent | applied | the same | the next load reads it |
//! | markers of an ended transaction are written | decided | decided | the next load writes them again |
//!
//! Order: effects run in the order in which the machine emits them, and an append is queued before any await. Only
//! the responses of a large rebalance or transaction may leave later. A costly event runs on a helper thread.
//!
//! Bounds: the machine's limits apply (`limits::GROUP_*`, `limits::TRANSACTION_*`). At most `GROUP_APPENDS_MAX` or
//! `TRANSACTION_APPENDS_MAX` appends are pending. Each open request belongs to a connection or to a partition's
//! transaction verification.

mod calls;
mod events;
mod groups;
mod high_watermarks;
mod markers;
mod other_brokers;
pub(crate) mod producer_ids;
pub(crate) mod relocation;
pub(crate) mod share_client;
mod share_groups;
mod share_state;
mod transactions;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::{fmt, io};

use corelane_coordinators::coordinator::{Append, AppendId, LoadError, Now, RequestId, compression};
use corelane_coordinators::group::GroupCoordinator;
use corelane_coordinators::share::state::ShareCoordinator;
use corelane_coordinators::transaction::{FreshIds, TransactionCoordinator};
use corelane_core::base::{LeaderEpoch, Monotonic, Offset, PartitionIndex};
use corelane_core::fetch_session::Wanted;
use corelane_core::limits::{
    COORDINATOR_CHECK_INTERVAL_MS, COORDINATOR_LOAD_BYTES, COORDINATOR_TIMEOUT_MS, HOUSEKEEPING_INTERVAL_MS,
    RELOCATION_CHECK_INTERVAL_MS,
};
use corelane_core::partition::Leadership;
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::{AddPartitionsToTxnRequest, ListOffsetsRequest, WriteTxnMarkersRequest};
use corelane_core::record::{Batch, Codec, CodecError, ValidBatch};
use corelane_core::typed_request::TypedRequest;

use self::events::{Backlog, Loan};
use self::markers::Postings;
use self::producer_ids::ProducerIds;
use self::share_client::ShareStateClient;
use crate::catalog::Topic;
use crate::inter_node::peers::Peers;
use crate::pattern_jobs::PatternJobs;
use crate::replication::roles::Leading;
use crate::replication::strict_transactions::needs_sync;
use crate::request::memory_budget::responses::Account;
use crate::shard::{Shard, ShardSys};
use crate::storage::{Incoming, PartitionKey, PartitionLog, ReadItem, State, read};
use crate::sys::Class;
use crate::task_sync::{Either, Mutex, Signal, Slot, first_of};

/// An event with more effects than this sends the answers that may wait in pieces of [`ANSWERS_PER_PIECE`].
const EFFECTS_AT_ONCE_MAX: usize = 32;
const ANSWERS_PER_PIECE: usize = 8;

/// The coordinators of one shard, and the state that they share.
pub(crate) struct Coordination<S: ShardSys> {
    shard: Rc<Shard<S>>,
    leading: Rc<Leading<S>>,
    pub(crate) groups: Coordinators<S, GroupCoordinator>,
    pub(crate) transactions: Coordinators<S, TransactionCoordinator>,
    pub(crate) shares: Coordinators<S, ShareCoordinator>,
    pub(crate) share_state: Rc<ShareStateClient<S>>,
    pub(crate) patterns: PatternJobs,
    /// Assignors run one at a time, so that the other helper threads stay free.
    assignor_thread: Mutex,
    /// Each description of a group is charged before the next one is built.
    describing: Mutex,
    marker_postings: Postings,
    pub(crate) producer_ids: Rc<ProducerIds<S>>,
    /// Connections to other brokers for WriteTxnMarkers.
    pub(crate) marker_peers: Peers<S, WriteTxnMarkersRequest>,
    /// Connections on which other brokers verify that partitions take part in transactions.
    pub(crate) verification_peers: Peers<S, AddPartitionsToTxnRequest>,
    /// Connections on which other brokers report their high watermarks.
    pub(crate) offset_peers: Peers<S, ListOffsetsRequest>,
}

impl<S: ShardSys> Coordination<S> {
    pub(crate) fn new(shard: &Rc<Shard<S>>, leading: &Rc<Leading<S>>) -> Rc<Self> {
        let share_state = ShareStateClient::new(shard);
        let (groups, transactions, shares, patterns, marker_peers, verification_peers, offset_peers) =
            Default::default();
        let producer_ids = ProducerIds::new(shard);
        let shard = Rc::clone(shard);
        let leading = Rc::clone(leading);
        Rc::new(Self {
            shard,
            leading,
            groups,
            transactions,
            shares,
            share_state,
            patterns,
            assignor_thread: Mutex::default(),
            describing: Mutex::default(),
            marker_postings: Postings::default(),
            producer_ids,
            marker_peers,
            verification_peers,
            offset_peers,
        })
    }
}

/// The state machine of one partition of an internal topic: a group, transaction or share coordinator.
pub(crate) trait Machine<S: ShardSys>: Sized + Send + 'static {
    /// A plural such as "groups", for log messages and task names.
    const KIND: &'static str;
    type Settings: 'static;
    /// The state while the log is being read.
    type Loader: 'static;
    /// A summary of the load, for the debug log.
    type Report: fmt::Debug;
    /// The sender of a request.
    type Context: Clone + Send + 'static;
    type Request: Clone + Send + 'static;
    type Answer: Send + 'static;
    type Effect: 'static;
    /// Effects other than appends and responses.
    type Other: Send + 'static;

    /// Returns the current settings. `topic` is the internal topic.
    fn settings(coordination: &Coordination<S>, topic: &Topic) -> Self::Settings;

    /// Returns an empty loader. `epoch` is the partition's leader epoch.
    fn loader(settings: Self::Settings, epoch: LeaderEpoch) -> Self::Loader;

    /// Replays the next batch of the log.
    ///
    /// # Errors
    /// The batch cannot be decoded.
    async fn load(sys: &S, loader: &mut Self::Loader, batch: &Batch) -> io::Result<()>;

    /// Builds the machine once the whole log is replayed.
    fn finish(loader: Self::Loader, now: Now) -> (Self, Self::Report, Vec<Self::Effect>);

    /// Passes the first event after a load.
    fn resume(_: &Rc<Coordinator<S, Self>>) {}

    fn set_settings(&mut self, settings: Self::Settings);

    /// Handles a request. Its answer is among the effects of this or of a later call.
    fn handle(
        &mut self,
        now: Now,
        id: RequestId,
        context: &Self::Context,
        request: Self::Request,
        ids: FreshIds<'_>,
    ) -> Vec<Self::Effect>;

    /// The estimated work of [`handle`](Self::handle), in units of about one small record. An event of cost 0 stays
    /// on the shard even in the simulator. Only such an event can count on producer ids.
    fn request_cost(&self, _: &dyn Fn() -> Now, _: &Self::Context, _: &Self::Request) -> usize {
        0
    }

    /// The same for [`on_append`](Self::on_append).
    fn append_cost(&self, _: AppendId) -> usize {
        0
    }

    /// The same for [`on_time`](Self::on_time).
    fn time_cost(&self, _: Now) -> usize {
        0
    }

    /// Whether the answer to a request waits for other clients, and not for an append alone.
    fn waits_for_clients(request: &Self::Request) -> bool;

    /// Whether a request renews a session. It is served even after a timeout, or the backlog would expire live members.
    fn renews_session(_: &Self::Request) -> bool {
        false
    }

    /// Whether later answers may overtake this one.
    fn may_delay(_: &Self::Answer) -> bool {
        false
    }

    /// Builds the error response to a request.
    fn refuse(context: &Self::Context, request: &Self::Request, code: ErrorCode) -> Self::Answer;

    /// The codec for large batches, and the size that they may have after compression.
    fn compression(&self) -> (Codec, usize) {
        (Codec::None, usize::MAX)
    }

    /// Reports the result of an append.
    fn on_append(&mut self, now: Now, id: AppendId, result: Result<Offset, ErrorCode>) -> Vec<Self::Effect>;

    /// The instant at which [`on_time`](Self::on_time) is due.
    fn next_deadline(&self) -> Option<Monotonic>;

    /// Handles expired timers.
    fn on_time(&mut self, now: Now, ids: FreshIds<'_>) -> Vec<Self::Effect>;

    /// Moves large state to a task that frees it in pieces. Only [`resign`](Self::resign) follows.
    fn free_later(&mut self, _: &S, _: Now) {}

    /// Ends all open requests.
    fn resign(self, now: Now) -> Vec<Self::Effect>;

    /// Classifies an effect.
    fn step(effect: Self::Effect) -> Step<Self::Answer, Self::Other>;

    /// Performs an effect other than an append or a response. It must not block.
    fn perform(coordinator: &Rc<Coordinator<S, Self>>, other: Self::Other);
}

/// An effect of any machine, in the form that [`Coordinator`] performs.
pub(crate) enum Step<A, O> {
    Append(Append),
    /// An append whose batch a helper thread has built.
    Batch(AppendId, Result<Batch, CodecError>),
    Answer(RequestId, A),
    /// An effect that is specific to the machine.
    Other(O),
}

/// The life cycle of a coordinator.
enum Stage<M> {
    /// Its log is being read, or cannot be read yet.
    Loading,
    Serving(Box<M>),
    /// It serves, but a helper thread has the machine.
    Lent(Loan),
    /// Its log cannot be read.
    Failed,
    /// Its state is far beyond the limit. It loads again when the limit rises.
    TooLarge,
    /// The partition is gone, or the broker stops.
    Resigned,
}

/// The kind `QuotaExceeded` means that a higher limit would help.
fn load_error<E: std::error::Error + Send + Sync + 'static>(error: LoadError<E>) -> io::Error {
    let is_too_large = matches!(error, LoadError::TooMuch(..));
    io::Error::new(if is_too_large { io::ErrorKind::QuotaExceeded } else { io::ErrorKind::Other }, error)
}

/// The coordinator of one partition.
pub(crate) struct Coordinator<S: ShardSys, M: Machine<S>> {
    sys: S,
    coordination: Weak<Coordination<S>>,
    log: Rc<PartitionLog<S>>,
    stage: RefCell<Stage<M>>,
    backlog: Backlog<S, M>,
    /// The last result of `percent_by`.
    used_percent: Cell<u64>,
    /// Requests that are not answered yet.
    open: RefCell<BTreeMap<RequestId, Rc<Slot<M::Answer>>>>,
    next_request: Cell<u64>,
    /// The deadline for which the timer is set.
    armed: Cell<Option<Monotonic>>,
    /// Raised when an earlier deadline appears, and when the coordinator resigns.
    rearm: Signal,
}

impl<S: ShardSys, M: Machine<S>> Coordinator<S, M> {
    /// The coordinator of a partition that was just opened; it reads its log in the background.
    pub(crate) fn start(coordination: &Rc<Coordination<S>>, log: Rc<PartitionLog<S>>, topic: &Topic) -> Rc<Self> {
        let shard = &coordination.shard;
        let this = Rc::new(Self {
            sys: shard.sys.clone(),
            coordination: Rc::downgrade(coordination),
            log,
            stage: RefCell::new(Stage::Loading),
            backlog: Backlog::default(),
            used_percent: Cell::new(0),
            open: RefCell::default(),
            next_request: Cell::new(0),
            armed: Cell::new(None),
            rearm: Signal::default(),
        });
        shard.sys.spawn_as(Class::Light, M::KIND, Rc::clone(&this).run(M::settings(coordination, topic)));
        this
    }

    async fn run(self: Rc<Self>, mut settings: M::Settings) {
        let is_too_large = || matches!(*self.stage.borrow(), Stage::TooLarge);
        loop {
            let limit = self.limit_percent();
            self.load_and_serve(settings).await;
            while is_too_large() && self.limit_percent() <= limit {
                self.sys.sleep_until(self.sys.now().plus_ms(HOUSEKEEPING_INTERVAL_MS)).await;
            }
            let Some(raised) = self.current_settings().filter(|_| is_too_large()) else { return };
            settings = raised;
            *self.stage.borrow_mut() = Stage::Loading;
        }
    }

    fn limit_percent(&self) -> Option<usize> {
        Some(self.coordination.upgrade()?.shard.catalog().broker.coordinator_limit(100))
    }

    /// The part of its limits that it uses. One that is too large to load counts as full.
    fn percent_by(&self, used: impl FnOnce(&M) -> u64) -> u64 {
        self.used_percent.set(match &*self.stage.borrow() {
            Stage::Serving(machine) => used(machine),
            Stage::Lent(_) => self.used_percent.get(),
            Stage::TooLarge => 100,
            Stage::Loading | Stage::Failed | Stage::Resigned => 0,
        });
        self.used_percent.get()
    }

    fn is_serving(&self) -> bool {
        matches!(*self.stage.borrow(), Stage::Serving(_) | Stage::Lent(_))
    }

    async fn load_and_serve(self: &Rc<Self>, settings: M::Settings) {
        while let Some(pause_ms) = self.pause_before_load_ms() {
            self.sys.sleep_until(self.sys.now().plus_ms(pause_ms)).await;
            if !matches!(*self.stage.borrow(), Stage::Loading) {
                return;
            }
        }
        let mut loader = M::loader(settings, self.log.machine().leader_epoch());
        let loaded = self.load(&mut loader).await;
        let (mut machine, report, effects) = M::finish(loader, self.now());
        if !matches!(*self.stage.borrow(), Stage::Loading) {
            return machine.free_later(&self.sys, self.now());
        }
        let partition = &self.log.name;
        match loaded {
            Ok(()) => {
                tracing::debug!(%partition, ?report, "{} loaded", M::KIND);
                // The settings may have changed during the load.
                if let Some(settings) = self.current_settings() {
                    machine.set_settings(settings);
                }
                if let Some(coordination) = self.coordination.upgrade() {
                    coordination.shard.node().change_order.note_absence(self.sys.now());
                }
                *self.stage.borrow_mut() = Stage::Serving(Box::new(machine));
                self.perform(effects);
                M::resume(self);
            }
            Err(error) => {
                machine.free_later(&self.sys, self.now());
                tracing::error!(%partition, %error, "{} could not be loaded; they are not served", M::KIND);
                let is_too_large = error.kind() == io::ErrorKind::QuotaExceeded;
                *self.stage.borrow_mut() = if is_too_large { Stage::TooLarge } else { Stage::Failed };
                return;
            }
        }
        Rc::clone(self).keep_time().await;
    }

    /// The time until the next check, if the log cannot be loaded yet.
    fn pause_before_load_ms(&self) -> Option<u64> {
        let coordination = self.coordination.upgrade()?;
        if !coordination.shard.node().is_relocated() {
            return Some(RELOCATION_CHECK_INTERVAL_MS);
        }
        // The load ends at the high watermark, which must first cover all that the last coordinator acknowledged.
        coordination.leading.awaits_followers(self.log.key).then_some(COORDINATOR_CHECK_INTERVAL_MS)
    }

    /// Replays the log up to the high watermark, including markers that are appended meanwhile.
    async fn load(&self, loader: &mut M::Loader) -> io::Result<()> {
        let mut offset = self.log.machine().log_start();
        while offset < self.log.machine().high_watermark() {
            let wanted = Wanted {
                offset,
                bytes_max: i32::try_from(COORDINATOR_LOAD_BYTES).unwrap_or(i32::MAX),
                current_epoch: LeaderEpoch::NONE,
                last_fetched_epoch: LeaderEpoch::NONE,
                log_start: Offset(-1),
            };
            let item = ReadItem {
                partition: self.log.key,
                wanted,
                committed_only: false,
                from_any_replica: false,
                follower: None,
                is_held_back: false,
            };
            let found = read::find(Ok(Rc::clone(&self.log)), &item).await;
            if found.error != ErrorCode::NONE {
                return Err(io::Error::other(format!("{}", found.error)));
            }
            // Compaction has removed the remaining records below the high watermark.
            let Some(range) = found.range else { break };
            let len = usize::try_from(range.whole_bytes).map_err(io::Error::other)?;
            let mut bytes = self.log.read(&range.batches, len).await?;
            let before = offset;
            while !bytes.is_empty() {
                let batch = Batch::split_readable(&mut bytes).map_err(io::Error::other)?;
                if batch.header().last_offset() >= offset {
                    batch.verify().map_err(io::Error::other)?;
                    M::load(&self.sys, loader, &batch).await?;
                    offset = batch.header().last_offset().plus(1);
                    let is_unsynced = offset > self.log.machine().durable();
                    if is_unsynced && self.needs_sync(&batch) {
                        self.sync_written().await.map_err(|code| io::Error::other(format!("{code}")))?;
                    }
                }
                self.sys.pace().await;
            }
            assert!(offset > before, "what was found holds the wanted offset");
        }
        Ok(())
    }

    fn now(&self) -> Now {
        Now { monotonic: self.sys.now(), wall: self.sys.wall() }
    }

    fn current_settings(&self) -> Option<M::Settings> {
        let coordination = self.coordination.upgrade()?;
        let catalog = coordination.shard.catalog();
        Some(M::settings(&coordination, catalog.topic_by_id(self.log.key.topic)?))
    }

    /// Handles a request, and resolves with its response. Some requests take minutes.
    pub(crate) fn call(self: &Rc<Self>, context: &M::Context, request: M::Request) -> impl Future<Output = M::Answer> {
        self.call_within(context, request, None)
    }

    /// As [`call`](Self::call). A request in the backlog is refused if its response's account has stopped meanwhile.
    async fn call_within(
        self: &Rc<Self>,
        context: &M::Context,
        request: M::Request,
        account: Option<&Arc<Account>>,
    ) -> M::Answer {
        // Replication has no time limit. After a timeout the change stays pending, until it is replicated or this
        // leadership ends. A log that is alone may get followers during the request.
        let may_be_replicated = !self.log.is_alone()
            || self.coordination.upgrade().is_some_and(|it| it.shard.settings.config.takes_members());
        let unanswered = (may_be_replicated && !M::waits_for_clients(&request)).then(|| request.clone());
        let slot = Rc::new(Slot::default());
        let answer = Rc::clone(&slot);
        if self.is_busy() {
            if self.is_backlog_full() {
                return M::refuse(context, &request, ErrorCode::COORDINATOR_NOT_AVAILABLE);
            }
            let context = context.clone();
            let account = account.cloned();
            // A client repeats a request that has timed out, so serving both would let the backlog grow.
            let expires = unanswered.is_some() && !M::renews_session(&request);
            let deadline = expires.then(|| self.sys.now().plus_ms(COORDINATOR_TIMEOUT_MS));
            self.in_order(move |this| {
                if account.is_none_or(|it| it.is_open()) && deadline.is_none_or(|it| this.sys.now() < it) {
                    this.begin(&context, request, answer);
                } else {
                    answer.fill(M::refuse(&context, &request, ErrorCode::COORDINATOR_NOT_AVAILABLE));
                }
            });
        } else {
            self.begin(context, request, answer);
        }
        let Some(unanswered) = unanswered else { return slot.take().await };
        let deadline = self.sys.now().plus_ms(COORDINATOR_TIMEOUT_MS);
        match first_of(slot.take(), self.sys.sleep_until(deadline)).await {
            Either::First(answer) => answer,
            Either::Second(()) => M::refuse(context, &unanswered, ErrorCode::COORDINATOR_NOT_AVAILABLE),
        }
    }

    fn begin(self: &Rc<Self>, context: &M::Context, request: M::Request, answer: Rc<Slot<M::Answer>>) {
        if let Some(code) = self.refusal() {
            return answer.fill(M::refuse(context, &request, code));
        }
        let id = RequestId(self.next_request.get());
        self.next_request.set(id.0 + 1);
        self.open.borrow_mut().insert(id, answer);
        if self.should_lend(|machine| machine.request_cost(&|| self.now(), context, &request)) {
            let context = context.clone();
            self.lend(Box::new(move |machine, now, ids| machine.handle(now, id, &context, request, ids)));
        } else {
            self.run_here(|machine, now, ids| machine.handle(now, id, context, request, ids));
        }
    }

    /// The error for all requests, unless it serves.
    fn refusal(&self) -> Option<ErrorCode> {
        match *self.stage.borrow() {
            Stage::Serving(_) | Stage::Lent(_) if self.log.state() != State::Closed => None,
            Stage::Loading => Some(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS),
            Stage::Failed | Stage::TooLarge => Some(ErrorCode::COORDINATOR_NOT_AVAILABLE),
            Stage::Serving(_) | Stage::Lent(_) | Stage::Resigned => Some(ErrorCode::NOT_COORDINATOR),
        }
    }

    /// As [`call`](Self::call), with the response type that belongs to the request.
    pub(crate) async fn call_typed<Q: TypedRequest<M::Request, M::Answer>>(
        self: &Rc<Self>,
        context: &M::Context,
        request: Q,
    ) -> Q::Answer {
        Q::response_from(self.call(context, request.into_request()).await)
    }

    pub(crate) fn log(&self) -> &Rc<PartitionLog<S>> {
        &self.log
    }

    /// Applies the current settings.
    pub(crate) fn refresh(self: &Rc<Self>) {
        if let Some(settings) = self.current_settings() {
            self.advance(|machine, _| {
                machine.set_settings(settings);
                Vec::new()
            });
        }
    }

    /// Fails all open requests, and all later ones.
    pub(crate) fn resign(self: &Rc<Self>) {
        if let Stage::Serving(machine) = self.stage.replace(Stage::Resigned) {
            self.retire(*machine, Vec::new());
        }
        self.rearm.raise();
    }

    /// Ends a machine that has emitted these steps last.
    fn retire(&self, mut machine: M, steps: Vec<Step<M::Answer, M::Other>>) {
        let now = self.now();
        machine.free_later(&self.sys, now);
        // Appends are dropped: no client has an acknowledgement for them.
        for step in steps.into_iter().chain(machine.resign(now).into_iter().map(M::step)) {
            if let Step::Answer(id, answer) = step {
                self.answer(id, answer);
            }
        }
    }

    fn perform(self: &Rc<Self>, effects: Vec<M::Effect>) {
        self.perform_steps(&mut effects.into_iter().map(M::step));
    }

    fn perform_steps(self: &Rc<Self>, steps: &mut dyn ExactSizeIterator<Item = Step<M::Answer, M::Other>>) {
        let are_many = steps.len() > EFFECTS_AT_ONCE_MAX;
        let mut delayed = Vec::new();
        for step in steps {
            match step {
                Step::Answer(id, answer) if are_many && M::may_delay(&answer) => delayed.push((id, answer)),
                Step::Answer(id, answer) => self.answer(id, answer),
                Step::Append(append) => self.append(append.id, append.batch()),
                Step::Batch(id, batch) => self.append(id, batch),
                Step::Other(other) => M::perform(self, other),
            }
        }
        if !delayed.is_empty() {
            self.sys.spawn_as(Class::Light, "delayed answers", Rc::clone(self).answer_in_pieces(delayed));
        }
        self.arm();
    }

    async fn answer_in_pieces(self: Rc<Self>, answers: Vec<(RequestId, M::Answer)>) {
        for (count, (id, answer)) in (1_usize..).zip(answers) {
            self.answer(id, answer);
            if count.is_multiple_of(ANSWERS_PER_PIECE) {
                // The woken connections take the time, so the budget of this task does not show it.
                self.sys.yield_now().await;
            }
        }
    }

    fn answer(&self, id: RequestId, answer: M::Answer) {
        let slot = self.open.borrow_mut().remove(&id).expect("a request is answered once");
        slot.fill(answer);
    }

    /// Queues an append in the partition, and reports its result to the machine.
    fn append(self: &Rc<Self>, id: AppendId, batch: Result<Batch, CodecError>) {
        let must_sync = batch.as_ref().is_ok_and(|batch| self.needs_sync(batch));
        let appended = batch.map(|batch| self.log.append(self.incoming(batch)));
        let this = Rc::clone(self);
        self.sys.spawn_as(Class::Light, "coordinator append", async move {
            let result = match appended {
                Ok(appended) => appended.await.map(|appended| appended.base_offset).map_err(|error| error.code),
                Err(error) => {
                    tracing::error!(partition = %this.log.name, %error, "records could not be made a batch");
                    Err(ErrorCode::UNKNOWN_SERVER_ERROR)
                }
            };
            // Also after an error: a deposed leader may still acknowledge the record, as a follower.
            let synced = if must_sync { this.sync_written().await } else { Ok(()) };
            this.advance_by_cost(
                move |machine| machine.append_cost(id),
                move |machine, now, _| machine.on_append(now, id, synced.and(result)),
            );
        });
    }

    /// A helper thread compresses a large batch, which keeps its position in the queue meanwhile.
    fn incoming(&self, batch: Batch) -> Incoming {
        let (codec, bytes_max) = self.compression();
        match compression::rules_for(&batch, codec, bytes_max) {
            Some(rules) => Incoming::Unopened(batch.bytes().clone().into(), Arc::new(rules), compression::compress),
            None => Incoming::Valid(ValidBatch::internal(batch)),
        }
    }

    fn compression(&self) -> (Codec, usize) {
        match &*self.stage.borrow() {
            Stage::Serving(machine) => machine.compression(),
            Stage::Lent(loan) => loan.compression,
            Stage::Loading | Stage::Failed | Stage::TooLarge | Stage::Resigned => (Codec::None, usize::MAX),
        }
    }

    fn needs_sync(&self, batch: &Batch) -> bool {
        self.coordination.upgrade().is_some_and(|coordination| needs_sync(&coordination.shard, &self.log, batch))
    }

    async fn sync_written(&self) -> Result<(), ErrorCode> {
        let end = self.log.machine().written();
        if self.log.local.sync_below(end).await { Ok(()) } else { Err(ErrorCode::KAFKA_STORAGE_ERROR) }
    }

    fn deadline(&self) -> Option<Monotonic> {
        match &*self.stage.borrow() {
            Stage::Serving(machine) => machine.next_deadline(),
            Stage::Lent(loan) => loan.deadline,
            Stage::Loading | Stage::Failed | Stage::TooLarge | Stage::Resigned => None,
        }
    }

    /// Wakes the timer task if the next deadline has moved earlier.
    fn arm(&self) {
        if let (Some(deadline), Some(armed)) = (self.deadline(), self.armed.get())
            && deadline < armed
        {
            self.rearm.raise();
        }
    }

    /// Runs the machine's timers until the coordinator resigns.
    async fn keep_time(self: Rc<Self>) {
        while let Some(deadline) = self.deadline() {
            if deadline <= self.sys.now() {
                // Sessions that the event starts count from its time, so that is taken after a long wait.
                self.caught_up().await;
                let now = self.now();
                // The event keeps this time in the backlog, because punctual heartbeats may queue behind it.
                self.advance_by_cost(
                    move |machine| machine.time_cost(now),
                    move |machine, _, ids| machine.on_time(now, ids),
                );
                self.caught_up().await;
                self.sys.pace().await;
                continue;
            }
            self.armed.set(Some(deadline));
            // No signal is lost: there is no await between reading the deadline and the first poll of this wait.
            if let Either::First(()) = first_of(self.sys.sleep_until(deadline), self.rearm.next()).await {
                self.armed.set(None);
            }
        }
    }
}

/// The coordinators of one kind on a shard, by their partition.
pub(crate) struct Coordinators<S: ShardSys, M: Machine<S>>(RefCell<BTreeMap<PartitionIndex, Rc<Coordinator<S, M>>>>);

impl<S: ShardSys, M: Machine<S>> Default for Coordinators<S, M> {
    fn default() -> Self {
        Self(RefCell::default())
    }
}

impl<S: ShardSys, M: Machine<S>> Coordinators<S, M> {
    /// The coordinator of a partition, if it is here.
    pub(crate) fn get(&self, index: PartitionIndex) -> Option<Rc<Coordinator<S, M>>> {
        self.0.borrow().get(&index).cloned()
    }

    pub(crate) fn all(&self) -> Vec<Rc<Coordinator<S, M>>> {
        self.0.borrow().values().cloned().collect()
    }

    /// Whether each partition of `topic` that this shard leads has its coordinator. Requests see an election before the
    /// partition's log has applied it.
    pub(crate) fn are_all_started(&self, shard: &Shard<S>, topic: &str) -> bool {
        let catalog = shard.catalog();
        let Some(topic) = catalog.topic_by_name(topic) else { return true };
        let keys = topic.image.partitions().map(|(index, _)| PartitionKey { topic: topic.image.id, index });
        let mut here = keys.filter(|key| shard.owner_of(*key) == shard.sys.shard());
        // A log that is offline never gets a coordinator. As in Kafka, it does not keep the others from being listed.
        here.all(|key| {
            matches!(catalog.leadership(key), Leadership::Theirs(_))
                || self.get(key.index).is_some()
                || shard.partitions.is_offline(key)
        })
    }

    /// Starts the coordinator of a partition, unless it is running.
    pub(crate) fn start(&self, coordination: &Rc<Coordination<S>>, log: Rc<PartitionLog<S>>, topic: &Topic) {
        let index = log.key.index;
        if self.0.borrow().contains_key(&index) {
            return;
        }
        let coordinator = Coordinator::start(coordination, log, topic);
        self.0.borrow_mut().insert(index, coordinator);
    }

    /// Applies the current settings to all coordinators.
    pub(crate) fn refresh(&self) {
        for coordinator in self.all() {
            coordinator.refresh();
        }
    }

    /// Ends the coordinator of a partition that is gone.
    pub(crate) fn remove(&self, index: PartitionIndex) {
        let removed = self.0.borrow_mut().remove(&index);
        if let Some(coordinator) = removed {
            coordinator.resign();
        }
    }

    /// Ends all coordinators when the broker stops.
    pub(crate) fn resign(&self) {
        for coordinator in self.all() {
            coordinator.resign();
        }
    }
}
