//! The life of the nodes. A node that ends is started again, unless the script has taken it down or it has failed.

use std::cell::{Cell, RefCell};
use std::net::SocketAddr;
use std::rc::Rc;

use corelane_core::base::{NodeId, Uuid};
use corelane_core::metadata::{Voter, VoterEndpoint};

use super::files::Files;
use super::{Launch, Membership, Quorum, Software};
use crate::controller::LISTENER;
use crate::disk::Crash;
use crate::machine::{Machine, Simulation};
use crate::signal::Signal;

const PORT: u16 = 9093;
const RESTART_MS_MAX: u64 = 300;

/// A machine with its software.
pub struct Node {
    pub id: NodeId,
    pub machine: Machine,
    pub(super) software: Rc<dyn Software>,
    /// Raised while the node is meant to run.
    is_wanted: Signal,
    /// Raised to stop the running process.
    stop: RefCell<Signal>,
    /// The number of its processes so far.
    pub(super) starts: Cell<u64>,
    /// Its earlier disks, each with its directory id.
    pub(super) lost_disks: RefCell<Vec<(Uuid, Files)>>,
    /// The error with which it has ended.
    failure: RefCell<Option<String>>,
}

impl Node {
    pub(super) fn new(simulation: &Simulation, id: NodeId, software: &Rc<dyn Software>) -> Self {
        Self {
            id,
            machine: simulation.machine(&format!("node {id}")),
            software: Rc::clone(software),
            is_wanted: Signal::default(),
            stop: RefCell::default(),
            starts: Cell::new(0),
            lost_disks: RefCell::default(),
            failure: RefCell::default(),
        }
    }

    /// Its controller listener.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        SocketAddr::new(self.machine.address(), PORT)
    }

    /// The id of its present disk.
    #[must_use]
    pub fn directory_id(&self) -> Uuid {
        let disks = self.lost_disks.borrow().len() as u128 + 1;
        Uuid::from_random(u128::from(self.id.0.unsigned_abs()) << 100 | disks << 16)
    }

    /// Its entry in a set of voters.
    pub(super) fn voter(&self, is_dynamic: bool) -> Voter {
        let endpoint =
            VoterEndpoint { listener: LISTENER.into(), host: self.machine.address().to_string(), port: PORT };
        Voter::new(self.id, if is_dynamic { self.directory_id() } else { Uuid::ZERO }, vec![endpoint])
    }

    /// The error with which it has ended.
    #[must_use]
    pub fn failure(&self) -> Option<String> {
        self.failure.borrow().clone()
    }
}

impl Quorum {
    #[must_use]
    pub fn nodes(&self) -> &[Node] {
        &self.0.nodes
    }

    /// # Panics
    /// If no node has that id.
    #[must_use]
    pub fn node(&self, id: NodeId) -> &Node {
        self.nodes().iter().find(|node| node.id == id).expect("the node exists")
    }

    pub(super) fn ids(&self) -> Vec<NodeId> {
        self.nodes().iter().map(|node| node.id).collect()
    }

    fn membership(&self, node: &Node) -> Membership {
        let voters = self.0.history.borrow().first_voters.clone();
        match self.0.plan.is_dynamic {
            _ if voters.iter().all(|voter| voter.id != node.id) => Membership::Joining,
            false => Membership::Static(voters),
            true if node.lost_disks.borrow().is_empty() => Membership::Initial(voters),
            true => Membership::Joining,
        }
    }

    pub(super) fn start_nodes(&self) {
        for node in self.nodes() {
            node.software.format(node, &self.membership(node));
            self.start(node.id);
            self.executor().spawn_client(format!("node {}", node.id), self.clone().keep_running(node.id));
        }
    }

    async fn keep_running(self, id: NodeId) {
        let node = self.node(id);
        loop {
            node.is_wanted.wait().await;
            node.starts.set(node.starts.get() + 1);
            node.stop.replace(Signal::default());
            self.0.seen.borrow_mut().note_start(id);
            let quorum = self.clone();
            let launch = Launch {
                membership: self.membership(node),
                bootstrap_servers: self.nodes().iter().map(Node::address).collect(),
                settings: self.0.plan.settings.clone(),
                stop: node.stop.borrow().clone(),
                fail: Rc::new(move |why| quorum.note_failure(id, why)),
            };
            node.software.start(node, launch).ended().await;
            self.executor().sleep_ms(self.between(1, RESTART_MS_MAX)).await;
        }
    }

    fn note_failure(&self, id: NodeId, why: String) {
        self.violation(format!("node {id} ends with an error: {why}"));
        self.node(id).is_wanted.lower();
        self.node(id).failure.replace(Some(why));
    }

    /// Lets a node run, if it was taken down.
    pub fn start(&self, id: NodeId) {
        if self.node(id).failure().is_none() {
            self.node(id).is_wanted.raise();
        }
    }

    /// Crashes a node at once. It stays down until it is [started](Self::start).
    pub fn crash(&self, id: NodeId, crash: Crash) {
        self.node(id).is_wanted.lower();
        self.node(id).machine.crash(crash);
    }

    /// Stops a node cleanly, and waits for its end. It stays down until it is [started](Self::start).
    pub async fn stop(&self, id: NodeId) {
        let node = self.node(id);
        node.is_wanted.lower();
        node.stop.borrow().raise();
        self.until("a node has stopped", || !node.machine.runs_process()).await;
    }

    /// Crashes a node, and formats an empty disk for it. It stays down until it is [started](Self::start).
    pub async fn lose_disk(&self, id: NodeId) {
        let node = self.node(id);
        self.crash(id, Crash::PowerLoss);
        // The simulation carries a crash out when this task waits.
        self.executor().sleep_ms(1).await;
        self.inspect_disk(node);
        let lost = (node.directory_id(), Files::of(&node.machine));
        node.lost_disks.borrow_mut().push(lost);
        node.machine.replace_disk();
        self.0.seen.borrow_mut().note_lost_disk(id);
        node.software.format(node, &self.membership(node));
    }
}
