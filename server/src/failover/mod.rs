//! Fast failover. The control thread watches the other nodes, and passes its [suspicions](corelane_core::failover) on.
//!
//! | to | which then |
//! | --- | --- |
//! | the quorum replica | begins an election, if the suspect leads |
//! | the active controller | fences the suspect's broker, unless that is silent and has [`recent_writes`] to lose |
//! | every shard | helps its [`clients`] to find the new leaders |

pub(crate) mod clients;
pub(crate) mod clock;
pub(crate) mod forced_refresh;
mod leader_check;
mod lease;
pub(crate) mod own_pause;
pub(crate) mod recent_writes;
mod reporting;
mod targets;
mod watch;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use corelane_control::controller::maintenance::Presence;
use corelane_core::base::{BrokerEpoch, LeaderEpoch, Monotonic, NodeId};
use corelane_core::compact::CompactCollect;
use corelane_core::failover::write_reports::WriteReports;
use corelane_core::failover::{Detector, Evidence, Suspicion, is_fast_broker, is_fast_controller};
use corelane_core::metadata::BrokerRegistration;

use self::clock::SessionClock;
use self::lease::Lease;
use self::own_pause::PauseDetector;
use self::reporting::Reporting;
use self::targets::Target;
use self::watch::Pings;
use crate::quorum::Quorum;
use crate::shard::calls::Mail;
use crate::shard::{Shard, ShardSys};
use crate::task_sync::{Signal, Slot, first_of};

/// The failure detector and its tasks, on the control thread.
pub(crate) struct Failover<S: ShardSys> {
    shard: Rc<Shard<S>>,
    quorum: Rc<Quorum<S>>,
    detector: RefCell<Detector>,
    clock: SessionClock,
    lease: Lease,
    /// The epoch in which the detector takes this node for the active controller.
    active_epoch: Cell<Option<LeaderEpoch>>,
    /// The last known leader of the quorum takes part in fast failover.
    has_fast_leader: Cell<bool>,
    /// The watched nodes whose loss has been logged.
    logged: RefCell<BTreeSet<NodeId>>,
    pings: RefCell<BTreeMap<NodeId, Rc<Pings>>>,
    /// Raised when a ping has ended, or its answer is no longer expected.
    pinged: Signal,
    /// Raised when the active controller has somebody to fence or to elect before its next regular check.
    pub(crate) check_due: Signal,
    pub(crate) reporting: Reporting,
    /// The reports of the other brokers, if this node is a voter.
    pub(crate) write_reports: RefCell<WriteReports>,
}

/// The watched nodes, each with the slot that ends its task.
type Watches = BTreeMap<NodeId, (Target, Rc<Slot<()>>)>;

impl<S: ShardSys> Failover<S> {
    pub(crate) fn new(shard: &Rc<Shard<S>>, quorum: &Rc<Quorum<S>>) -> Rc<Self> {
        let session_ms = shard.settings.config.value("broker.session.timeout.ms").and_then(|text| text.parse().ok());
        Rc::new(Self {
            shard: Rc::clone(shard),
            quorum: Rc::clone(quorum),
            detector: RefCell::new(Detector::new(session_ms.unwrap_or_default())),
            clock: SessionClock::stopped_at(shard.sys.now()),
            lease: Lease::default(),
            active_epoch: Cell::default(),
            has_fast_leader: Cell::default(),
            logged: RefCell::default(),
            pings: RefCell::default(),
            pinged: Signal::default(),
            check_due: Signal::default(),
            reporting: Reporting::default(),
            write_reports: RefCell::default(),
        })
    }

    /// Watches the other nodes until this one stops.
    pub(crate) async fn run(self: Rc<Self>) {
        let sys = &self.shard.sys;
        let mut watches = Watches::new();
        let mut pauses = PauseDetector::new(self.detector.borrow().silence_ms());
        while !self.shard.stopping.get() {
            let published = self.quorum.published.next();
            self.check_leader();
            self.update_watches(&mut watches);
            pauses.tick(&self.shard, &self.quorum, &self.lease, self.has_fast_leader.get() && !watches.is_empty());
            let next_check = self.detect(Detector::check);
            first_of(published, sys.sleep_until(self.clock.run_until(next_check, sys.now()))).await;
        }
        watches.values().for_each(|(_, end)| end.fill(()));
    }

    /// Whether the active controller expects frequent heartbeats.
    pub(crate) fn has_fast_leader(&self) -> bool {
        self.has_fast_leader.get()
    }

    /// The active controller has answered a heartbeat of that time, and has not fenced this broker.
    pub(crate) fn renew_lease(&self, sent_at: Monotonic) {
        let limit_ms =
            if self.has_fast_leader() { self.detector.borrow().silence_ms() } else { self.shard.settings.session_ms() };
        // The controller may be in this process, and notice only at its next record that it is cut off.
        self.lease.renew(&self.shard.node().lease, sent_at.plus_ms(limit_ms / 2), self.shard.sys.now());
    }

    fn check_leader(&self) {
        let Some(leader) = self.quorum.status().leader else { return };
        let is_fast = is_fast_controller(&self.quorum.committed(), leader);
        if self.has_fast_leader.replace(is_fast) != is_fast {
            self.shard.all_shards().for_each(|to| self.shard.outbox.post(to, Mail::FastFailover(is_fast)));
        }
    }

    fn update_watches(self: &Rc<Self>, watches: &mut Watches) {
        let is_on = self.shard.has_controller() || (self.has_fast_leader.get() && self.shard.catalog().is_registered());
        let wanted = if is_on { targets::all(&self.shard, &self.quorum) } else { BTreeMap::new() };
        self.detector.borrow_mut().set_peers(&wanted.iter().map(|(id, it)| (*id, it.broker_epoch)).collect_map());
        watches.retain(|id, (target, end)| {
            let stays = wanted.get(id) == Some(target);
            if !stays {
                end.fill(());
                self.stop_expecting(*id);
                self.pings.borrow_mut().remove(id);
                self.logged.borrow_mut().remove(id);
                self.reporting.forget(*id);
                // Pings that nobody sends must not be missed.
                self.detect(|detector, now| detector.answered(*id, false, now));
            }
            stays
        });
        for (id, target) in wanted {
            watches.entry(id).or_insert_with(|| {
                let end = Rc::new(Slot::default());
                let pings = Rc::clone(self.pings.borrow_mut().entry(id).or_default());
                let ended = Rc::clone(&end).take();
                let watched = watch::run(Rc::clone(self), id, target.clone(), pings);
                let reported = Rc::clone(self).report_to(id, target.clone());
                self.shard.sys.spawn("watch of a node", async move {
                    first_of(ended, first_of(watched, reported)).await;
                });
                (target, end)
            });
        }
    }

    /// Runs until it is dropped.
    async fn report_to(self: Rc<Self>, id: NodeId, target: Target) {
        match target.route.filter(|_| target.gets_reports) {
            Some((address, _)) => self.reporting.run(&self.shard, id, &address).await,
            None => std::future::pending().await,
        }
    }

    /// Calls the detector, and passes its new opinions on.
    fn detect<T>(&self, call: impl FnOnce(&mut Detector, Monotonic) -> T) -> T {
        let mut detector = self.detector.borrow_mut();
        let now = self.clock.now(self.shard.sys.now());
        let epoch = self.quorum.active_epoch();
        if self.active_epoch.replace(epoch) != epoch {
            detector.set_active_since(epoch.map(|_| now));
        }
        let result = call(&mut detector, now);
        let changes = detector.take_changes();
        drop(detector);
        changes.into_iter().for_each(|suspicion| self.pass_on(suspicion));
        result
    }

    fn pass_on(&self, suspicion: Suspicion) {
        let Suspicion { node, evidence, .. } = suspicion;
        self.shard.all_shards().for_each(|to| self.shard.outbox.post(to, Mail::Suspicion(suspicion)));
        match evidence {
            None => return self.trust(node),
            Some(Evidence::Disconnected) => return,
            Some(Evidence::Closed) => tracing::info!(%node, "a node has closed its connection, and takes no new one"),
            Some(Evidence::Silent) => tracing::info!(%node, "a node has fallen silent"),
        }
        self.logged.borrow_mut().insert(node);
        self.stop_expecting(node);
        self.quorum.suspect(node);
        self.check_due.raise();
    }

    fn trust(&self, node: NodeId) {
        if self.logged.borrow_mut().remove(&node) {
            let silence_limit_ms = self.detector.borrow().silence_ms_of(node);
            tracing::info!(%node, silence_limit_ms, "a suspected node answers again");
        }
        self.quorum.trust(node);
    }

    fn stop_expecting(&self, node: NodeId) {
        if let Some(pings) = self.pings.borrow().get(&node) {
            pings.are_answered.set(false);
            self.pinged.raise();
        }
    }

    /// Returns when each of these nodes has answered a new ping, or the shards have been sent a suspicion of it.
    pub(crate) async fn check_nodes(&self, nodes: &BTreeSet<NodeId>, deadline: Monotonic) {
        let sys = &self.shard.sys;
        let pings = Vec::from_iter(nodes.iter().filter_map(|id| self.pings.borrow().get(id).map(Pings::request)));
        while pings.iter().any(|is_expected| is_expected()) && sys.now() < deadline {
            first_of(self.pinged.next(), sys.sleep_until(deadline)).await;
        }
    }

    /// The nodes that work, as far as this one knows. Only the leader knows which of them follow the metadata log.
    pub(crate) fn presence(&self) -> Presence {
        let members = self.quorum.members();
        let lost = self.logged.borrow();
        let voters = self.quorum.voter_ids();
        let follows = |id| {
            let mut replicas = members.iter().filter(|it| it.id == id && it.is_voter == voters.contains(&id));
            members.is_empty() || replicas.any(|it| it.is_live)
        };
        Presence::new(&self.quorum.committed(), voters.clone(), &|id| !lost.contains(&id) && follows(id))
    }

    /// A broker that the active controller should fence.
    pub(crate) fn take_lost(&self) -> Option<Suspicion> {
        self.detect(Detector::take_lost)
    }

    /// Whether the process of a registration seems to have ended.
    pub(crate) fn has_ended(&self, broker: &BrokerRegistration) -> bool {
        let is_frequent = is_fast_broker(&self.quorum.committed(), broker.broker_id);
        self.detect(|detector, now| detector.has_ended(broker.broker_id, broker.broker_epoch, is_frequent, now))
    }

    /// Notes a heartbeat. Its sender is not silent while the result lives.
    pub(crate) fn heartbeat(&self, broker: NodeId, epoch: BrokerEpoch) -> PendingHeartbeat<'_, S> {
        // A broker learns from the metadata that this controller is fast. A fenced one may not have read that far.
        let image = self.quorum.committed();
        let is_frequent = is_fast_broker(&image, broker) && image.broker(broker).is_some_and(|it| !it.fenced);
        self.detect(|detector, now| detector.heartbeat_arrived(broker, epoch, is_frequent, now));
        PendingHeartbeat { failover: self, broker, epoch }
    }
}

/// A heartbeat that is not answered yet.
pub(crate) struct PendingHeartbeat<'a, S: ShardSys> {
    failover: &'a Failover<S>,
    broker: NodeId,
    epoch: BrokerEpoch,
}

impl<S: ShardSys> Drop for PendingHeartbeat<'_, S> {
    fn drop(&mut self) {
        let Failover { shard, detector, clock, .. } = self.failover;
        detector.borrow_mut().heartbeat_answered(self.broker, self.epoch, clock.now(shard.sys.now()));
    }
}
