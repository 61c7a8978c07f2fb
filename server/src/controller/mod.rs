//! The active controller, on the control thread. It decides on the proposed image, and answers once that is committed.
//!
//! Decisions hold a [lock](proposing), so they are ordered as their records are. An answer, also a refusal, waits
//! until the [quorum](crate::quorum) has committed everything that its decision has seen. If the disk refuses an
//! earlier change, the decision has seen a state that never came to be, and is made again. If the leadership ends
//! first, the answer is NOT_CONTROLLER.
//!
//! The requests of brokers are decided at once. Those of administrators wait in the [`admin_queue`].
//!
//! Changes that free space or keep the cluster available must work on a full disk. They may use the space that the log
//! reserves.
//!
//! Time in which the thread was busy or paused ends no session.

mod admin_queue;
pub(crate) mod decisions;
mod drains;
mod healing;
mod keys;
mod maintenance;
mod operations;
pub(crate) mod pacing;
mod proposing;
mod timers;

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;

use corelane_control::controller::drains::Round;
use corelane_control::controller::mover::sizes::{SizeReports, has_sizes};
use corelane_control::controller::{ClusterControl, Context, Request, Response, Sender, activation_records};
use corelane_control::quorum::Proposal;
use corelane_core::base::{LeaderEpoch, Monotonic};
use corelane_core::config::BrokerConfig;
use corelane_core::limits::{LOG_REPORT_PAUSE_MS_MIN, UNCLEAN_ELECTION_WAIT_MS_MAX};
use corelane_core::metadata::{ConfigOverrides, MetadataImage};
use corelane_core::protocol::messages::elect_leaders_request::TopicPartitions;
use corelane_core::protocol::messages::{BrokerRegistrationRequest, ElectLeadersRequest};

use self::admin_queue::{AdminQueue, Precedence};
use self::decisions::{Change, Inputs};
use self::proposing::{job, typed};
use crate::catalog::broker_resource;
use crate::cluster::controller_registration::Incarnation;
use crate::failover::Failover;
use crate::failover::clock::SessionClock;
use crate::quorum::Quorum;
use crate::shard::errors::Changed;
use crate::shard::{Shard, ShardSys};
use crate::task_sync::Mutex;

/// The controller of this process, for one epoch that the node leads.
pub(crate) struct Controller<S: ShardSys> {
    shard: Rc<Shard<S>>,
    quorum: Rc<Quorum<S>>,
    failover: Rc<Failover<S>>,
    epoch: Option<LeaderEpoch>,
    /// The counts of this node's earlier epochs.
    earlier: ControllerCounters,
    cluster: RefCell<ClusterControl>,
    settings: RefCell<ProposedSettings>,
    sizes: RefCell<SizeReports>,
    clock: SessionClock,
    queue: AdminQueue,
    /// The drains that the queue waits for.
    round: RefCell<Round>,
    /// Preferred elections of the timer that wait for earlier ones. `None` while none are in the queue.
    next_elections: RefCell<Option<Vec<TopicPartitions>>>,
    /// Held by the decision that may change `cluster` and the proposed image.
    decision_lock: Mutex,
}

/// The counts since the start.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ControllerCounters {
    pub(crate) expired_sessions: u64,
    pub(crate) unclean_elections: u64,
    pub(crate) elections_from_elr: u64,
}

/// The settings of this node, with the dynamic ones of the proposed image.
struct ProposedSettings {
    /// The overrides of this node, and those of all.
    overrides: [Option<Arc<ConfigOverrides>>; 2],
    config: Arc<BrokerConfig>,
}

impl ProposedSettings {
    fn of(&mut self, fixed: &BrokerConfig, image: &MetadataImage) -> Arc<BrokerConfig> {
        let overrides =
            [fixed.node_id.to_string(), String::new()].map(|name| image.config(&broker_resource(name)).cloned());
        if overrides != self.overrides {
            let [own, of_all] = overrides.clone().map(Option::unwrap_or_default);
            *self = Self { overrides, config: Arc::new(fixed.with_dynamic(&own, &of_all)) };
        }
        Arc::clone(&self.config)
    }
}

impl<S: ShardSys> Controller<S> {
    /// Becomes the active controller of a quorum that this node leads.
    ///
    /// # Errors
    /// The first records of the epoch could not be written.
    pub(crate) async fn activate(
        shard: &Rc<Shard<S>>,
        quorum: &Rc<Quorum<S>>,
        failover: &Rc<Failover<S>>,
        incarnation: &Incarnation,
        earlier: ControllerCounters,
    ) -> Changed<Rc<Self>> {
        let (fixed, image) = (&shard.settings.config, quorum.proposed());
        warn_of_ignored_acls(fixed, &image);
        let mut settings = ProposedSettings { overrides: [None, None], config: Arc::new(fixed.clone()) };
        let config = settings.of(fixed, &image);
        let context = Context::new(&image, &config, shard.sys.now());
        let controller = Rc::new(Self {
            shard: Rc::clone(shard),
            quorum: Rc::clone(quorum),
            failover: Rc::clone(failover),
            epoch: quorum.active_epoch(),
            earlier,
            cluster: RefCell::new(ClusterControl::activate(&shard.cluster_id(), &context)),
            settings: RefCell::new(settings),
            sizes: RefCell::default(),
            clock: SessionClock::stopped_at(context.now),
            queue: AdminQueue::default(),
            round: RefCell::default(),
            next_elections: RefCell::new(None),
            decision_lock: Mutex::default(),
        });
        let first = Proposal { is_atomic: true, may_use_reserve: true };
        let bootstrap = |this: &Self| {
            let records = this.on_proposed(|it| {
                let mut records = activation_records(it.image, quorum.formatted().as_ref(), it.config);
                records.extend(it.image.history_record(incarnation.id));
                records
            });
            job(|_, _| (records, ()))
        };
        controller.commit(first, Precedence::AtOnce, &bootstrap).await?;
        let register = |this: &Self| {
            let record = this.on_proposed(|it| incarnation.registration(it.image, it.config));
            job(|_, _| (Vec::from_iter(record), ()))
        };
        controller.commit(first, Precedence::AtOnce, &register).await?;
        controller.start_timers();
        Ok(controller)
    }

    /// Whether the node still leads this controller's epoch.
    pub(crate) fn is_active(&self) -> bool {
        self.epoch.is_some() && self.quorum.active_epoch() == self.epoch
    }

    /// Decides on a change of topics, settings or rights. Its records are kept or lost together.
    pub(crate) async fn change<C: Change<S>>(self: &Rc<Self>, change: C) -> Changed<C::Outcome> {
        let how = Proposal { is_atomic: true, may_use_reserve: C::FREES_SPACE };
        let (precedence, change) = (self.queued(change.timeout_ms()), Arc::new(change));
        let new_job = move |this: &Self| {
            let change = Arc::clone(&change);
            let full_brokers = this.cluster.borrow().full_brokers(&this.quorum.proposed());
            let inputs = Inputs::of(&this.shard, this.quorum.members(), full_brokers);
            job(move |_, context| match change.decide_within_totals(&inputs, context) {
                Ok((records, outcome)) => (records, Ok(outcome)),
                Err(error) => (Vec::new(), Err(error)),
            })
        };
        self.submit(how, precedence, Box::new(new_job)).await.and_then(typed)
    }

    /// Decides on a request about brokers or partitions.
    pub(crate) async fn decide(self: &Rc<Self>, request: Request, version: i16, sender: Sender) -> Changed<Response> {
        if let Request::LogReports(report) = &request
            && has_sizes(report)
        {
            self.on_proposed(|context| self.sizes.borrow_mut().add(context.image, report, context.now));
            return Ok(Response::LogReports(self.sizes.borrow().answer.to_response()));
        }
        if let Request::LogReports(poll) = &request
            && let Some(response) = self.round.borrow_mut().answer(poll)
        {
            return Ok(Response::LogReports(response));
        }
        let how = Proposal { is_atomic: false, may_use_reserve: request.may_use_reserve() };
        let precedence = match &request {
            Request::ElectLeaders(request) => self.queued(request.timeout_ms),
            Request::AlterPartitionReassignments(request) => self.queued(request.timeout_ms),
            Request::ListPartitionReassignments(_) => self.queued(0),
            // As a fencing does, it must see every ISR that the broker is in.
            Request::UnregisterBroker(_)
            | Request::BrokerRegistration(_)
            | Request::BrokerHeartbeat(_)
            | Request::AlterPartition(_)
            | Request::AllocateProducerIds(_)
            | Request::LogReports(_)
            | Request::AssignReplicasToDirs(_)
            | Request::ControllerRegistration(_) => Precedence::AtOnce,
        };
        if let Request::ElectLeaders(request) = &request {
            self.await_replicas(request, precedence).await?;
        }
        if let Request::BrokerHeartbeat(request) = &request {
            self.quorum.note_heartbeat(request);
        }
        let pending = match &request {
            Request::BrokerHeartbeat(request) => Some(self.failover.heartbeat(request.broker_id, request.broker_epoch)),
            // A running broker sends this in place of a heartbeat.
            Request::BrokerRegistration(request) => {
                let image = self.quorum.committed();
                let same = image.broker(request.broker_id).filter(|it| it.incarnation_id == request.incarnation_id);
                same.map(|broker| self.failover.heartbeat(broker.broker_id, broker.broker_epoch))
            }
            _ => None,
        };
        let returns_directory = pending.is_some() && matches!(request, Request::BrokerRegistration(_));
        let new_job = move |this: &Self| {
            if let Request::BrokerRegistration(request) = &request {
                this.on_proposed(|context| this.check_predecessor(context, request, sender));
            }
            let request = request.clone();
            job(move |cluster, context| cluster.decide(context, request, version, sender))
        };
        let decided = self.submit(how, precedence, Box::new(new_job)).await;
        if returns_directory {
            self.failover.check_due.raise();
        }
        decided.map(typed)
    }

    /// Gives starting replicas time to report their logs, within half of the request's timeout.
    async fn await_replicas(&self, request: &ElectLeadersRequest, precedence: Precedence) -> Changed<()> {
        let sys = &self.shard.sys;
        let timeout_ms = u64::try_from(request.timeout_ms).ok().filter(|ms| *ms > 0).unwrap_or(u64::MAX);
        let deadline = sys.now().plus_ms((timeout_ms / 2).min(UNCLEAN_ELECTION_WAIT_MS_MAX));
        let Precedence::Queued(queue_deadline) = precedence else { return Ok(()) };
        while sys.now() < deadline {
            let permit = self.queue.acquire(sys, &self.quorum, queue_deadline).await?;
            let request = request.clone();
            let awaits = job(move |cluster, context| (Vec::new(), cluster.awaits_replica(context, &request)));
            let (_, (_, awaits)) = self.draft(&permit, awaits).await?;
            if !typed::<bool>(awaits) {
                break;
            }
            drop(permit);
            sys.sleep_until(deadline.min(sys.now().plus_ms(LOG_REPORT_PAUSE_MS_MIN))).await;
        }
        Ok(())
    }

    /// Tells the decisions if the previous process of a registering broker seems to have ended.
    fn check_predecessor(&self, context: &Context<'_>, request: &BrokerRegistrationRequest, sender: Sender) {
        let previous = context.image.broker(request.broker_id).filter(|it| it.incarnation_id != request.incarnation_id);
        let Some(previous) = previous.filter(|_| context.config.cluster.has_fast_failover) else { return };
        let has_stopped = sender == Sender::OwnProcess || request.previous_broker_epoch == previous.broker_epoch;
        if has_stopped || self.failover.has_ended(previous) {
            self.cluster.borrow_mut().suspect(context, previous);
        }
    }

    /// The precedence of an administrative request. A timeout of 0 sets no deadline, because librdkafka then reports
    /// REQUEST_TIMED_OUT as success.
    fn queued(&self, timeout_ms: i32) -> Precedence {
        // Without other nodes, no vote, ping or session waits for this thread.
        if !self.shard.settings.config.takes_members() {
            return Precedence::AtOnce;
        }
        Precedence::Queued(
            u64::try_from(timeout_ms).ok().filter(|ms| *ms > 0).map(|ms| self.shard.sys.now().plus_ms(ms)),
        )
    }

    pub(crate) fn counters(&self) -> ControllerCounters {
        let cluster = self.cluster.borrow();
        ControllerCounters {
            expired_sessions: self.earlier.expired_sessions + cluster.expired_sessions(),
            unclean_elections: self.earlier.unclean_elections + cluster.elections().unclean,
            elections_from_elr: self.earlier.elections_from_elr + cluster.elections().from_elr,
        }
    }

    fn settings_and_time(&self) -> (Arc<BrokerConfig>, Monotonic) {
        let config = self.settings.borrow_mut().of(&self.shard.settings.config, &self.quorum.proposed());
        (config, self.clock.now(self.shard.sys.now()))
    }

    /// Reads the proposed image on this thread, so `read` must be quick.
    fn on_proposed<T>(&self, read: impl FnOnce(&Context<'_>) -> T) -> T {
        let (config, now) = self.settings_and_time();
        read(&Context::new(&self.quorum.proposed(), &config, now))
    }
}

fn warn_of_ignored_acls(config: &BrokerConfig, image: &MetadataImage) {
    let acls = image.acls.len();
    if acls > 0 && config.authorizer.is_none() {
        tracing::warn!(
            acls,
            "the stored ACLs have no effect: authorizer.class.name is not set, so everybody may do everything"
        );
    }
}
