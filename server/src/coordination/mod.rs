//! The coordinators of one shard: one for each partition of `__consumer_offsets` and of `__transaction_state` that it owns.
//!
//! What a coordinator decides is its machine's, in `corelane_core::group` and `corelane_core::transaction`; here its log is
//! read when the partition is opened, its appends go to the partition's queue, and its timers run. An answer leaves when the
//! machine gives it out, and it gives out none that promises something before the append is acknowledged.
//!
//! | moment | in memory | in the log | a crash here |
//! | --- | --- | --- | --- |
//! | a change is decided | on its way | in the partition's queue | was never answered |
//! | the append is acknowledged | counts | in the page cache, or on the device if the topic is strict | the next load reads it |
//! | the answer leaves | counts | the same | the next load reads it |
//! | markers of an ended transaction are written | decided | decided | the next load has them written again |
//!
//! Order: effects are performed in the order in which the machine gives them, and an append takes its place in the
//! partition's queue before anything waits. Bounds: those of the machine (`limits::GROUP_*`, `limits::TRANSACTION_*`); an
//! append on its way is one of at most `GROUP_APPENDS_MAX` or `TRANSACTION_APPENDS_MAX`, an open request one of a connection's
//! or of a partition's claims.

mod calls;
mod groups;
mod other_brokers;
pub(crate) mod producer_ids;
pub(crate) mod relocation;
mod transactions;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::{Rc, Weak};
use std::{fmt, io};

use corelane_core::base::{LeaderEpoch, Monotonic, Offset, PartitionIndex, ProducerId};
use corelane_core::coordinator::{Append, AppendId, Now, RequestId};
use corelane_core::fetch_session::Wanted;
use corelane_core::group::GroupCoordinator;
use corelane_core::limits::{
    COORDINATOR_ANSWER_MS_MAX, COORDINATOR_LOAD_BYTES, COORDINATOR_LOOK_MS, RELOCATION_LOOK_MS, TASK_BUDGET_US,
};
use corelane_core::partition::Leadership;
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::{AddPartitionsToTxnRequest, WriteTxnMarkersRequest};
use corelane_core::record::{Batch, ValidBatch};
use corelane_core::transaction::TransactionCoordinator;
use corelane_core::typed_request::TypedRequest;

use self::producer_ids::ProducerIds;
use crate::catalog::Topic;
use crate::inter_node::peers::Peers;
use crate::pattern_jobs::PatternJobs;
use crate::replication::roles::Leading;
use crate::shard::{Shard, ShardSys};
use crate::storage::append::Incoming;
use crate::storage::read::{self, ReadItem};
use crate::storage::{PartitionKey, PartitionLog, State};
use crate::task_sync::{Either, Signal, Slot, first_of};

/// The coordinators of one shard, and the state that they share.
pub(crate) struct Coordination<S: ShardSys> {
    shard: Rc<Shard<S>>,
    leading: Rc<Leading<S>>,
    pub(crate) groups: Coordinators<S, GroupCoordinator>,
    pub(crate) transactions: Coordinators<S, TransactionCoordinator>,
    pub(crate) patterns: PatternJobs,
    pub(crate) producer_ids: Rc<ProducerIds<S>>,
    /// Connections on which other brokers are asked to write markers.
    pub(crate) marker_peers: Peers<S, WriteTxnMarkersRequest>,
    /// Connections on which other brokers verify that partitions take part in transactions.
    pub(crate) verification_peers: Peers<S, AddPartitionsToTxnRequest>,
}

impl<S: ShardSys> Coordination<S> {
    pub(crate) fn new(shard: &Rc<Shard<S>>, leading: &Rc<Leading<S>>) -> Rc<Self> {
        let (groups, transactions, patterns, marker_peers, verification_peers) = Default::default();
        let (producer_ids, shard, leading) = (ProducerIds::new(shard), Rc::clone(shard), Rc::clone(leading));
        Rc::new(Self { shard, leading, groups, transactions, patterns, producer_ids, marker_peers, verification_peers })
    }
}

/// What decides for one partition of an internal topic: the machine of its groups, or of its transactions.
pub(crate) trait Machine<S: ShardSys>: Sized + 'static {
    /// What it coordinates, for people.
    const KIND: &'static str;
    /// What of the broker's configuration it follows.
    type Settings: 'static;
    /// It, while its log is being read.
    type Loader: 'static;
    /// What was loaded.
    type Report: fmt::Debug;
    /// Who asks.
    type Context: 'static;
    /// What is asked.
    type Request: Clone + 'static;
    /// The answer to that.
    type Answer: 'static;
    /// What it wants done.
    type Effect: 'static;
    /// Of that, what is neither an append nor an answer.
    type Other: 'static;

    /// Its settings as of now; `topic` is the one whose partition it is.
    fn settings(shard: &Shard<S>, topic: &Topic) -> Self::Settings;

    /// Nothing read yet. `epoch` is that of the partition's leadership.
    fn loader(settings: Self::Settings, epoch: LeaderEpoch) -> Self::Loader;

    /// Takes the next batch of the log.
    ///
    /// # Errors
    /// Why it cannot be loaded.
    fn load(loader: &mut Self::Loader, batch: &Batch) -> io::Result<()>;

    /// The log is read.
    fn finish(loader: Self::Loader, now: Now) -> (Self, Self::Report, Vec<Self::Effect>);

    /// Takes over changed settings.
    fn set_settings(&mut self, settings: Self::Settings);

    /// Handles a request. Its answer is among the effects of this or of a later call.
    fn handle(
        &mut self,
        now: Now,
        id: RequestId,
        context: &Self::Context,
        request: Self::Request,
        ids: &mut dyn FnMut() -> Option<ProducerId>,
    ) -> Vec<Self::Effect>;

    /// Whether the answer to a request waits for other clients, and not for an append alone.
    fn waits_for_clients(request: &Self::Request) -> bool;

    /// The answer that refuses a request.
    fn refuse(context: &Self::Context, request: &Self::Request, code: ErrorCode) -> Self::Answer;

    /// Says what became of an append.
    fn on_append(&mut self, now: Now, id: AppendId, result: Result<Offset, ErrorCode>) -> Vec<Self::Effect>;

    /// The instant at which [`on_time`](Self::on_time) is due.
    fn next_deadline(&self) -> Option<Monotonic>;

    /// Does what is due.
    fn on_time(&mut self, now: Now, ids: &mut dyn FnMut() -> Option<ProducerId>) -> Vec<Self::Effect>;

    /// Ends all open requests.
    fn resign(self, now: Now) -> Vec<Self::Effect>;

    /// What is to be done for an effect.
    fn step(effect: Self::Effect) -> Step<Self::Answer, Self::Other>;

    /// Does what is neither an append nor an answer; it must not wait.
    fn perform(coordinator: &Rc<Coordinator<S, Self>>, other: Self::Other);
}

/// What is to be done for an effect.
pub(crate) enum Step<A, O> {
    /// Append.
    Append(Append),
    /// Give an answer.
    Answer(RequestId, A),
    /// Something of the machine's own.
    Other(O),
}

/// What a coordinator does at the moment.
enum Stage<M> {
    /// Its log is being read, or cannot be read yet.
    Loading,
    /// It serves.
    Serving(Box<M>),
    /// Its log cannot be read.
    Failed,
    /// The partition is gone, or the broker stops.
    Resigned,
}

/// The coordinator of one partition.
pub(crate) struct Coordinator<S: ShardSys, M: Machine<S>> {
    sys: S,
    coordination: Weak<Coordination<S>>,
    log: Rc<PartitionLog<S>>,
    stage: RefCell<Stage<M>>,
    /// Requests that are not answered yet.
    open: RefCell<BTreeMap<RequestId, Rc<Slot<M::Answer>>>>,
    next_request: Cell<u64>,
    /// Time for which the timer is set.
    armed: Cell<Option<Monotonic>>,
    /// Raised when the timer is set for too late, and at the end.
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
            open: RefCell::default(),
            next_request: Cell::new(0),
            armed: Cell::new(None),
            rearm: Signal::default(),
        });
        shard.sys.spawn(M::KIND, Rc::clone(&this).run(M::settings(shard, topic)));
        this
    }

    async fn run(self: Rc<Self>, settings: M::Settings) {
        while let Some(pause_ms) = self.pause_before_load_ms() {
            self.sys.sleep_until(self.sys.now().plus_ms(pause_ms)).await;
            if !matches!(*self.stage.borrow(), Stage::Loading) {
                return;
            }
        }
        let loaded = self.load(settings).await;
        if !matches!(*self.stage.borrow(), Stage::Loading) {
            return;
        }
        let partition = &self.log.name;
        match loaded {
            Ok((mut machine, report, effects)) => {
                tracing::debug!(%partition, ?report, "{} loaded", M::KIND);
                // They may have changed while the log was being read.
                if let Some(settings) = self.current_settings() {
                    machine.set_settings(settings);
                }
                *self.stage.borrow_mut() = Stage::Serving(Box::new(machine));
                self.perform(effects);
            }
            Err(error) => {
                tracing::error!(%partition, %error, "{} could not be loaded; they are not served", M::KIND);
                *self.stage.borrow_mut() = Stage::Failed;
                return;
            }
        }
        self.keep_time().await;
    }

    /// How long to wait before the next look, if the log cannot be read yet.
    fn pause_before_load_ms(&self) -> Option<u64> {
        let coordination = self.coordination.upgrade()?;
        if !coordination.shard.catalog().start.is_in_place() {
            return Some(RELOCATION_LOOK_MS);
        }
        // It reads up to the high watermark, and must find all that the last coordinator has promised.
        coordination.leading.awaits_followers(self.log.key).then_some(COORDINATOR_LOOK_MS)
    }

    /// Reads the log from its start to the high watermark, also what comes there meanwhile: markers do.
    async fn load(&self, settings: M::Settings) -> io::Result<(M, M::Report, Vec<M::Effect>)> {
        let (mut offset, epoch) = {
            let machine = self.log.machine.borrow();
            (machine.log_start(), machine.leader_epoch())
        };
        let mut loader = M::loader(settings, epoch);
        let mut yielded_at = self.sys.now();
        while offset < self.log.machine.borrow().high_watermark() {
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
            // Nothing more: what is left below the high watermark was taken away by compaction.
            let Some(range) = found.range else { break };
            let len = usize::try_from(range.whole_bytes).map_err(io::Error::other)?;
            let mut bytes = self.sys.read_at(&range.file, range.position, len).await?;
            let before = offset;
            while !bytes.is_empty() {
                let batch = Batch::split_readable(&mut bytes).map_err(io::Error::other)?;
                if batch.header().last_offset() >= offset {
                    M::load(&mut loader, &batch)?;
                    offset = batch.header().last_offset().plus(1);
                }
                if self.sys.now().since_ns(yielded_at) > TASK_BUDGET_US * 1_000 {
                    self.sys.yield_now().await;
                    yielded_at = self.sys.now();
                }
            }
            assert!(offset > before, "what was found holds the wanted offset");
        }
        Ok(M::finish(loader, self.now()))
    }

    fn now(&self) -> Now {
        Now { monotonic: self.sys.now(), wall: self.sys.wall() }
    }

    fn current_settings(&self) -> Option<M::Settings> {
        let shard = &self.coordination.upgrade()?.shard;
        let catalog = shard.catalog();
        Some(M::settings(shard, catalog.topic_by_id(self.log.key.topic)?))
    }

    /// A producer id that nobody has, if there is one at hand.
    fn fresh_id(&self) -> Option<ProducerId> {
        self.coordination.upgrade()?.producer_ids.take()
    }

    /// Asks the coordinator, and resolves with its answer: for some requests after minutes.
    pub(crate) async fn call(self: &Rc<Self>, context: &M::Context, request: M::Request) -> M::Answer {
        // Replicas may take for ever. The change stays on its way: it counts once they have it, and ends with this leadership.
        let is_replicated = self.coordination.upgrade().is_some_and(|it| it.shard.is_in_cluster());
        let unanswered = (is_replicated && !M::waits_for_clients(&request)).then(|| request.clone());
        let (slot, effects) = {
            let mut stage = self.stage.borrow_mut();
            let machine = match &mut *stage {
                Stage::Serving(machine) if self.log.state() != State::Closed => machine,
                Stage::Loading => return M::refuse(context, &request, ErrorCode::COORDINATOR_LOAD_IN_PROGRESS),
                Stage::Failed => return M::refuse(context, &request, ErrorCode::COORDINATOR_NOT_AVAILABLE),
                Stage::Serving(_) | Stage::Resigned => {
                    return M::refuse(context, &request, ErrorCode::NOT_COORDINATOR);
                }
            };
            let id = RequestId(self.next_request.get());
            self.next_request.set(id.0 + 1);
            let slot = Rc::new(Slot::default());
            self.open.borrow_mut().insert(id, Rc::clone(&slot));
            (slot, machine.handle(self.now(), id, context, request, &mut || self.fresh_id()))
        };
        self.perform(effects);
        let Some(unanswered) = unanswered else { return slot.take().await };
        let deadline = self.sys.now().plus_ms(COORDINATOR_ANSWER_MS_MAX);
        match first_of(slot.take(), self.sys.sleep_until(deadline)).await {
            Either::First(answer) => answer,
            Either::Second(()) => M::refuse(context, &unanswered, ErrorCode::COORDINATOR_NOT_AVAILABLE),
        }
    }

    /// As [`call`](Self::call), with an answer of the question's own type.
    pub(crate) async fn call_typed<Q: TypedRequest<M::Request, M::Answer>>(
        self: &Rc<Self>,
        context: &M::Context,
        request: Q,
    ) -> Q::Answer {
        Q::response_from(self.call(context, request.into_request()).await)
    }

    /// Its partition's log.
    pub(crate) fn log(&self) -> &Rc<PartitionLog<S>> {
        &self.log
    }

    /// Settings may have changed.
    pub(crate) fn refresh(self: &Rc<Self>) {
        if let Some(settings) = self.current_settings() {
            self.advance(|machine, _| {
                machine.set_settings(settings);
                Vec::new()
            });
        }
    }

    /// Answers what is open, and nothing from now on.
    pub(crate) fn resign(self: &Rc<Self>) {
        let was = self.stage.replace(Stage::Resigned);
        if let Stage::Serving(machine) = was {
            // Appends that it still wanted are not made: nobody was promised them.
            for effect in machine.resign(self.now()) {
                if let Step::Answer(id, answer) = M::step(effect) {
                    self.answer(id, answer);
                }
            }
        }
        self.rearm.raise();
    }

    fn advance(self: &Rc<Self>, step: impl FnOnce(&mut M, Now) -> Vec<M::Effect>) {
        let effects = match &mut *self.stage.borrow_mut() {
            Stage::Serving(machine) => step(machine, self.now()),
            Stage::Loading | Stage::Failed | Stage::Resigned => return,
        };
        self.perform(effects);
    }

    fn perform(self: &Rc<Self>, effects: Vec<M::Effect>) {
        for effect in effects {
            match M::step(effect) {
                Step::Answer(id, answer) => self.answer(id, answer),
                Step::Append(append) => self.append(append),
                Step::Other(other) => M::perform(self, other),
            }
        }
        self.arm();
    }

    fn answer(&self, id: RequestId, answer: M::Answer) {
        let slot = self.open.borrow_mut().remove(&id).expect("a request is answered once");
        slot.fill(answer);
    }

    /// Puts an append into the partition's queue, and tells the machine what became of it.
    fn append(self: &Rc<Self>, append: Append) {
        let id = append.id;
        let batch = append.batch();
        let appended = batch.map(|batch| self.log.append(Incoming::Valid(ValidBatch::internal(batch))));
        let this = Rc::clone(self);
        self.sys.spawn("coordinator append", async move {
            let result = match appended {
                Ok(appended) => appended.await.map(|appended| appended.base_offset).map_err(|error| error.code),
                Err(error) => {
                    tracing::error!(partition = %this.log.name, %error, "records could not be made a batch");
                    Err(ErrorCode::UNKNOWN_SERVER_ERROR)
                }
            };
            this.advance(|machine, now| machine.on_append(now, id, result));
        });
    }

    fn deadline(&self) -> Option<Monotonic> {
        match &*self.stage.borrow() {
            Stage::Serving(machine) => machine.next_deadline(),
            Stage::Loading | Stage::Failed | Stage::Resigned => None,
        }
    }

    /// Wakes the timer if it would come too late.
    fn arm(&self) {
        if let (Some(deadline), Some(armed)) = (self.deadline(), self.armed.get())
            && deadline < armed
        {
            self.rearm.raise();
        }
    }

    /// Does what is due by time, until the coordinator resigns.
    async fn keep_time(self: Rc<Self>) {
        while let Some(deadline) = self.deadline() {
            if deadline <= self.sys.now() {
                self.advance(|machine, now| machine.on_time(now, &mut || self.fresh_id()));
                self.sys.yield_now().await;
                continue;
            }
            self.armed.set(Some(deadline));
            // Nothing lies between the look at the deadline and the first poll of this wait.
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

    /// All of them.
    pub(crate) fn all(&self) -> Vec<Rc<Coordinator<S, M>>> {
        self.0.borrow().values().cloned().collect()
    }

    /// Whether each partition of `topic` that this shard leads has its coordinator. Requests see an election before the
    /// partition's log has taken it over.
    pub(crate) fn are_all_started(&self, shard: &Shard<S>, topic: &str) -> bool {
        let catalog = shard.catalog();
        let Some(topic) = catalog.topic_by_name(topic).filter(|_| shard.is_in_cluster()) else { return true };
        let keys = topic.image.partitions().map(|(index, _)| PartitionKey { topic: topic.image.id, index });
        let mut here = keys.filter(|key| shard.owner_of(*key) == shard.sys.shard());
        // A log that is offline never gets a coordinator. As in Kafka, it does not keep the others from being listed.
        let is_offline = |key| shard.partitions.served(key).is_err_and(|error| error == ErrorCode::KAFKA_STORAGE_ERROR);
        here.all(|key| {
            matches!(catalog.leadership(key), Leadership::Theirs(_)) || self.get(key.index).is_some() || is_offline(key)
        })
    }

    /// Has a partition coordinate, unless it does.
    pub(crate) fn start(&self, coordination: &Rc<Coordination<S>>, log: Rc<PartitionLog<S>>, topic: &Topic) {
        let index = log.key.index;
        if self.0.borrow().contains_key(&index) {
            return;
        }
        let coordinator = Coordinator::start(coordination, log, topic);
        self.0.borrow_mut().insert(index, coordinator);
    }

    /// Settings may have changed.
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

    /// Ends all of them, when the broker stops.
    pub(crate) fn resign(&self) {
        for coordinator in self.all() {
            coordinator.resign();
        }
    }
}
