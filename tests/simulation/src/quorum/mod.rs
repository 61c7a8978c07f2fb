//! A metadata quorum of several voters, each on a machine of its own.
//!
//! The checks read the messages between the nodes, and so hold for any [`Software`]. They also read the synced files of
//! a software that keeps Kafka's files on the simulated disk.
//!
//! | file | job |
//! | --- | --- |
//! | `software` | the program of a node, and Corelane as one |
//! | `nodes` | starts, stops and crashes the nodes, and replaces their disks |
//! | `wire` | decodes the messages, and loses, delays and repeats them |
//! | `history` | all batches that a leader has sent, and the committed ones among them |
//! | `files` | the part of a node's metadata log that would survive a loss of power |
//! | `checks` | the invariants that hold at each message |
//! | `verdict` | the invariants that are checked at the end of a run |
//! | `clients` | changes the metadata and the voters, and reads the images |
//! | `scenarios` | the runs that are drawn from seeds |
//! | `kafka` | Kafka's own Raft client as a software |

mod checks;
mod clients;
mod files;
mod history;
pub mod kafka;
mod nodes;
mod scenarios;
mod software;
mod verdict;
mod wire;

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::future::Future;
use std::rc::Rc;

use corelane_core::base::{LeaderEpoch, NodeId, Offset};

use crate::executor::Executor;
use crate::export;
use crate::machine::Simulation;
use crate::network::{FalseEvidence, Network};
use crate::random::Random;
use checks::Seen;
use clients::Changes;
pub use clients::{CHANGED_SETTINGS, changes_in};
use files::Files;
use history::{History, Position};
pub use nodes::Node;
pub use scenarios::{QuorumCase, Scenario};
pub use software::{Corelane, Launch, Membership, Software};
use verdict::Snapshots;
use wire::Wire;
pub use wire::{Body, Message, MessageFaults};

pub const CLUSTER_ID: &str = "AAAAAAAAQACAAAAAAAAAAQ";

/// Virtual time for a whole run.
const RUN_MS_MAX: u64 = 900_000;
/// Virtual time for anything that must happen, such as an election.
const WAIT_MS_MAX: u64 = 120_000;
const POLL_MS: u64 = 10;

/// The nodes of a quorum at its first start.
#[derive(Clone)]
pub struct Plan {
    pub seed: u64,
    /// The software of each node. The node ids count from 1.
    pub nodes: Vec<Rc<dyn Software>>,
    /// The first so many nodes vote, and the others observe.
    pub voters: usize,
    /// The voters are in the log (`kraft.version` 1), and not in the settings.
    pub is_dynamic: bool,
    /// Further settings of all nodes.
    pub settings: Vec<(&'static str, &'static str)>,
}

/// The result of a run.
#[derive(Debug, Default)]
pub struct Report {
    /// The broken invariants, the earliest first.
    pub violations: Vec<String>,
    /// Changes that a leader has acknowledged.
    pub acknowledged: usize,
    /// Different changes that an image has shown.
    pub shown: usize,
    /// Epochs that have had a leader.
    pub leaders: usize,
    /// Answers that have made a follower truncate its log.
    pub truncations: u64,
    /// Answers that have sent a follower to a snapshot.
    pub snapshot_fetches: u64,
    /// The disk points that each node had passed when the script ended.
    pub points: Vec<u64>,
    /// Hash and length of the trace.
    pub trace: (u64, u64),
}

/// A running quorum. Clones share their state.
#[derive(Clone)]
pub struct Quorum(Rc<Inner>);

struct Inner {
    network: Network,
    plan: Plan,
    nodes: Vec<Node>,
    random: RefCell<Random>,
    wire: RefCell<Wire>,
    history: RefCell<History>,
    seen: RefCell<Seen>,
    changes: RefCell<Changes>,
    snapshots: RefCell<Snapshots>,
    violations: RefCell<Vec<String>>,
}

impl Plan {
    /// Voters that all run Corelane.
    #[must_use]
    pub fn of_corelane(seed: u64, voters: usize, is_dynamic: bool) -> Self {
        let nodes = (0..voters).map(|_| Rc::new(Corelane) as Rc<dyn Software>).collect();
        Self { seed, nodes, voters, is_dynamic, settings: Vec::new() }
    }

    /// Starts the nodes and runs a script. Then all faults end, the quorum must recover, and the last checks are made.
    pub fn run<F: Future<Output = ()> + 'static>(&self, script: impl FnOnce(Quorum) -> F) -> Report {
        self.run_script(script, true)
    }

    /// Runs a script from which the quorum cannot recover.
    pub fn run_without_recovery<F: Future<Output = ()> + 'static>(&self, script: impl FnOnce(Quorum) -> F) -> Report {
        self.run_script(script, false)
    }

    fn run_script<F: Future<Output = ()> + 'static>(&self, script: impl FnOnce(Quorum) -> F, recovers: bool) -> Report {
        let simulation = Simulation::new(self.seed);
        let quorum = Quorum::new(&simulation, self.clone());
        let (script, running) = (script(quorum.clone()), quorum.clone());
        let ended = simulation.run(RUN_MS_MAX, async move {
            script.await;
            let points = running.nodes().iter().map(|node| node.machine.points()).collect();
            if recovers {
                running.recover_and_judge().await;
            }
            points
        });
        if let Some(leader) = quorum.leader() {
            export::data_directory(&quorum.node(leader).machine, files::DIRECTORY, self.seed, quorum.executor());
        }
        let (seen, changes) = (quorum.0.seen.borrow(), quorum.0.changes.borrow());
        let mut violations = quorum.0.violations.take();
        violations.extend(ended.as_ref().err().map(|stuck| format!("{}{}", stuck.reason, stuck.tail)));
        Report {
            violations,
            acknowledged: changes.acknowledged.len(),
            shown: changes.shown.len(),
            leaders: seen.leaders.len(),
            truncations: seen.truncations,
            snapshot_fetches: seen.snapshot_fetches,
            points: ended.unwrap_or_default(),
            trace: simulation.executor.trace_hash(),
        }
    }
}

impl Quorum {
    fn new(simulation: &Simulation, plan: Plan) -> Self {
        let nodes: Vec<Node> =
            plan.nodes.iter().zip(1..).map(|(it, id)| Node::new(simulation, NodeId(id), it)).collect();
        let first_voters = nodes[..plan.voters].iter().map(|node| node.voter(plan.is_dynamic)).collect();
        let quorum = Self(Rc::new(Inner {
            network: simulation.network.clone(),
            random: RefCell::new(Random::new(plan.seed, "quorum")),
            wire: RefCell::default(),
            history: RefCell::new(History::new(first_voters)),
            seen: RefCell::default(),
            changes: RefCell::default(),
            snapshots: RefCell::default(),
            violations: RefCell::default(),
            nodes,
            plan,
        }));
        quorum.intercept_messages();
        quorum.start_nodes();
        quorum.executor().spawn_client("disk watcher", quorum.clone().watch_disks());
        quorum
    }

    #[must_use]
    pub fn network(&self) -> &Network {
        &self.0.network
    }

    #[must_use]
    pub fn executor(&self) -> &Executor {
        self.0.network.executor()
    }

    /// A number from `low` to `high`, drawn from the seed.
    #[must_use]
    pub fn between(&self, low: u64, high: u64) -> u64 {
        self.0.random.borrow_mut().between(low, high)
    }

    /// True `per_mille` times out of a thousand.
    #[must_use]
    pub fn chance(&self, per_mille: u64) -> bool {
        self.0.random.borrow_mut().chance(per_mille)
    }

    /// One of the items, drawn from the seed.
    #[must_use]
    pub fn one_of<T: Copy>(&self, items: &[T]) -> T {
        items[self.0.random.borrow_mut().index(items.len())]
    }

    /// The leader of the latest epoch that has had one. It may be gone by now.
    #[must_use]
    pub fn leader(&self) -> Option<NodeId> {
        self.0.seen.borrow().leaders.values().next_back().copied()
    }

    /// The latest epoch that has had a leader.
    #[must_use]
    pub fn epoch(&self) -> LeaderEpoch {
        self.0.seen.borrow().leaders.keys().next_back().copied().unwrap_or_default()
    }

    /// The end of the last batch on a node's device.
    #[must_use]
    pub fn synced_end(&self, id: NodeId) -> Offset {
        Files::of(&self.node(id).machine).batches().last().map_or(Offset(0), |batch| Position::after(&batch).end)
    }

    /// The offset of a node's last Fetch.
    #[must_use]
    pub fn fetched_end(&self, id: NodeId) -> Offset {
        self.0.seen.borrow().fetched(id).map_or(Offset(0), |position| position.end)
    }

    /// The ids of the committed voters.
    #[must_use]
    pub fn voters(&self) -> Vec<NodeId> {
        self.0.history.borrow().committed_voters().iter().map(|voter| voter.id).collect()
    }

    /// The committed voters except one.
    #[must_use]
    pub fn voters_but(&self, id: NodeId) -> Vec<NodeId> {
        self.voters().into_iter().filter(|other| *other != id).collect()
    }

    /// The highest high watermark that a leader has reported.
    #[must_use]
    pub fn committed_end(&self) -> Offset {
        self.0.history.borrow().committed().end
    }

    /// Cuts the links between these nodes and all others.
    pub fn partition(&self, side: &[NodeId]) {
        let side = BTreeSet::from_iter(side);
        for one in self.nodes().iter().filter(|node| side.contains(&node.id)) {
            for other in self.nodes().iter().filter(|node| !side.contains(&node.id)) {
                self.network().cut(one.machine.address(), other.machine.address());
            }
        }
    }

    /// Gives some nodes false evidence against another for a time.
    pub fn mislead(&self, observers: &[NodeId], suspect: NodeId, evidence: FalseEvidence, ms: u64) {
        let address = |id| self.node(id).machine.address();
        observers.iter().for_each(|id| self.network().mislead(address(*id), address(suspect), evidence, ms));
    }

    /// Waits for something that must happen.
    ///
    /// # Panics
    /// If it does not happen in time. That ends the run with a violation.
    pub async fn until(&self, event: &str, mut has_happened: impl FnMut() -> bool) {
        let happening = async {
            while !has_happened() {
                self.executor().sleep_ms(POLL_MS).await;
            }
        };
        self.in_time(event, happening).await;
    }

    async fn in_time<T>(&self, event: &str, future: impl Future<Output = T>) -> T {
        let outcome = self.executor().within(WAIT_MS_MAX, future).await;
        outcome.unwrap_or_else(|| panic!("waited in vain until {event}"))
    }

    /// Notes a broken invariant.
    pub fn violation(&self, text: String) {
        const VIOLATIONS_MAX: usize = 5;
        self.executor().trace(format_args!("violation: {text}"));
        let mut violations = self.0.violations.borrow_mut();
        if violations.len() < VIOLATIONS_MAX && !violations.contains(&text) {
            violations.push(text);
        }
    }
}
