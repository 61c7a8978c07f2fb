//! The controller of a simulated cluster: a node with `process.roles=controller` on a machine of its own.
//!
//! It is the product's code, and is restarted whenever it ends. Tests steer it by Kafka's requests and settings, and
//! see its state as a broker does.
//!
//! In a cluster of combined nodes it stands for the active controller, and the cluster runs the processes.
//!
//! | file | job |
//! | --- | --- |
//! | `process` | formats its directory, starts it, and copies the directory out of the simulation |
//! | `observer` | follows the metadata log, which must never lose a record |
//! | `metadata_log` | the requests and batches of that log |
//! | `wire` | checks the requests that brokers send to it |

pub(crate) mod metadata_log;
mod observer;
mod process;
mod wire;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::future::poll_fn;
use std::net::SocketAddr;
use std::pin::pin;
use std::rc::Rc;
use std::task::Poll;

use corelane_core::base::{NodeId, Offset, PartitionIndex};
use corelane_core::metadata::MetadataImage;
use corelane_core::protocol::Request;
use corelane_core::protocol::messages::{
    AlterPartitionReassignmentsRequest, ElectLeadersRequest, alter_partition_reassignments_request,
    elect_leaders_request,
};

use crate::case::CrashAt;
use crate::changes::Changes;
use crate::client::Link;
use crate::disk::Crash;
use crate::executor::Executor;
use crate::machine::{Machine, Simulation};
use crate::network::{Network, Trouble};
use crate::signal::Signal;
use observer::Observer;
use wire::Wire;

/// Name of the controller's listener, as `controller.listener.names` has it.
pub const LISTENER: &str = "CONTROLLER";
/// `broker.session.timeout.ms`.
pub const SESSION_MS: u64 = 9000;
/// The setting that leaves all failovers to Kafka's timers.
pub const NO_FAST_FAILOVER: (&str, &str) = ("corelane.fast.failover.enable", "false");

/// Undoes the changes that simulated controllers make to the default timers.
pub const DEFAULT_TIMERS: [(&str, &str); 2] =
    [("auto.leader.rebalance.enable", "true"), ("metadata.max.idle.interval.ms", "500")];

const PORT: u16 = 9093;
/// Wait before a request of the test is repeated.
const RETRY_MS: u64 = 20;
const ELECT_LEADERS_VERSION: i16 = 2;
const REASSIGNMENTS_VERSION: i16 = 1;

/// A function that sees the committed image after each batch.
type Watcher = Box<dyn Fn(&MetadataImage)>;

/// Delays and losses at the controller.
#[derive(Clone, Copy, Debug, Default)]
pub struct Conduct {
    /// Longest delay of an answer to a broker.
    pub answer_ms_max: u64,
    /// Answers out of a thousand that are lost with their connection, though the request was carried out.
    pub lost_answers_per_mille: u64,
    /// Longest time that its disk takes for a sync, and so for a commit.
    pub commit_ms_max: u64,
}

/// The controller of a cluster. Clones share their state.
#[derive(Clone)]
pub struct Controller(Rc<Inner>);

struct Inner {
    network: Network,
    voters: BTreeMap<NodeId, Machine>,
    /// The latest known epoch of the quorum, and its leader.
    leader: Cell<(i32, NodeId)>,
    cluster_id: String,
    settings: Vec<(&'static str, &'static str)>,
    /// Raised to stop the running process.
    stop: RefCell<Signal>,
    /// Time from the next end to the start after it.
    down_ms: Cell<u64>,
    /// One for each of the next processes.
    crashes: RefCell<VecDeque<CrashAt>>,
    /// The committed image, as the observer has seen it.
    image: RefCell<MetadataImage>,
    /// Changes of that image.
    changes: Changes,
    watchers: RefCell<Vec<Watcher>>,
    wire: RefCell<Wire>,
    faults: RefCell<BTreeSet<String>>,
}

impl Controller {
    /// Formats a new machine. The controller starts on it when the simulation runs.
    #[must_use]
    pub fn start(simulation: &Simulation, cluster_id: &str, settings: &[(&'static str, &'static str)]) -> Self {
        let voters = [(process::NODE_ID, simulation.machine("controller"))].into();
        let controller = Self::new(simulation, cluster_id, settings, voters);
        controller.format();
        simulation.executor.spawn_client("controller", controller.clone().run());
        simulation.executor.spawn_client("observer", controller.clone().observe());
        controller
    }

    /// Observes the controllers of several combined nodes.
    pub(crate) fn combined(
        simulation: &Simulation,
        cluster_id: &str,
        settings: &[(&'static str, &'static str)],
        voters: BTreeMap<NodeId, Machine>,
    ) -> Self {
        let controller = Self::new(simulation, cluster_id, settings, voters);
        simulation.executor.spawn_client("observer", controller.clone().observe());
        controller
    }

    fn new(
        simulation: &Simulation,
        cluster_id: &str,
        settings: &[(&'static str, &'static str)],
        voters: BTreeMap<NodeId, Machine>,
    ) -> Self {
        let controller = Self(Rc::new(Inner {
            network: simulation.network.clone(),
            leader: Cell::new((0, *voters.keys().next().expect("there is a voter"))),
            voters,
            cluster_id: cluster_id.to_owned(),
            settings: settings.to_vec(),
            stop: RefCell::default(),
            down_ms: Cell::new(0),
            crashes: RefCell::default(),
            image: RefCell::default(),
            changes: Changes::new(&simulation.executor),
            watchers: RefCell::default(),
            wire: RefCell::default(),
            faults: RefCell::default(),
        }));
        controller.tap_voters();
        controller
    }

    /// Checks the requests to the voters' present addresses.
    pub(crate) fn tap_voters(&self) {
        for (&id, machine) in &self.0.voters {
            // A strong reference would form a cycle between the network and the controller.
            let tapping = Rc::downgrade(&self.0);
            self.0.network.tap(machine.address(), move |frame| {
                tapping
                    .upgrade()
                    .map(Self)
                    .into_iter()
                    .for_each(|controller| controller.check_request(id, frame.clone()));
            });
        }
    }

    async fn connect(&self) -> Link {
        Link::connect_to_latest(&self.0.network, || self.address()).await
    }

    pub(crate) fn is_voter(&self, id: NodeId) -> bool {
        self.0.voters.contains_key(&id)
    }

    /// Where it listens.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        SocketAddr::new(self.machine().address(), PORT)
    }

    #[must_use]
    pub fn machine(&self) -> &Machine {
        &self.0.voters[&self.id()]
    }

    /// The node that has last been known as the active controller.
    #[must_use]
    pub fn id(&self) -> NodeId {
        self.0.leader.get().1
    }

    pub(crate) fn is_combined(&self) -> bool {
        self.0.voters.len() > 1
    }

    fn note_leader(&self, epoch: i32, id: NodeId) {
        if self.is_combined() && epoch > self.0.leader.get().0 && self.0.voters.contains_key(&id) {
            self.0.leader.set((epoch, id));
            self.0.changes.announce();
        }
    }

    fn executor(&self) -> &Executor {
        self.0.network.executor()
    }

    /// Sets the delays and losses from now on.
    pub fn behave(&self, conduct: Conduct) {
        let trouble = Trouble { delay_ms_max: conduct.answer_ms_max, lost_per_mille: conduct.lost_answers_per_mille };
        for machine in self.0.voters.values() {
            self.0.network.trouble_answers(machine.address(), trouble);
            machine.slow_syncs(conduct.commit_ms_max);
        }
    }

    /// Ends the process, cleanly or by a crash, and starts it after a time. It then leads in a new epoch.
    pub fn restart(&self, crash: Option<Crash>, down_ms: u64) {
        assert!(!self.is_combined(), "a combined node is restarted as a broker");
        if !self.machine().runs_process() {
            return;
        }
        self.0.down_ms.set(down_ms);
        match crash {
            Some(crash) => self.machine().crash(crash),
            None => self.0.stop.borrow().raise(),
        }
    }

    /// Plans a crash for each of the next processes.
    pub fn plan_crashes(&self, crashes: &[CrashAt]) {
        self.0.crashes.borrow_mut().extend(crashes);
    }

    /// Repeats a request until it has an answer.
    pub async fn call<R: Request>(&self, version: i16, request: &R) -> R::Response {
        loop {
            if let Ok(response) = self.connect().await.call(version, request).await {
                return response;
            }
            self.executor().sleep_ms(RETRY_MS).await;
        }
    }

    /// Elects the preferred replica of each partition where possible.
    pub async fn prefer_first_replicas(&self) {
        self.call(ELECT_LEADERS_VERSION, &ElectLeadersRequest { topic_partitions: None, ..Default::default() }).await;
    }

    pub async fn reassign(&self, (name, index): (&'static str, i32), replicas: Vec<i32>) {
        use alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
        let partitions = vec![ReassignablePartition { partition_index: index, replicas: Some(replicas) }];
        let topics = vec![ReassignableTopic { name: name.into(), partitions }];
        let request = AlterPartitionReassignmentsRequest { topics, ..Default::default() };
        let response = self.call(REASSIGNMENTS_VERSION, &request).await;
        assert!(response.responses[0].partitions[0].error_code.is_none(), "{response:?}");
    }

    /// Makes a replica the leader of a partition, by a reassignment and a preferred election.
    ///
    /// # Panics
    /// If the controller refuses one of them.
    pub async fn appoint_leader(&self, (name, index): (&'static str, i32), leader: NodeId) {
        self.executor().trace(format_args!("broker {leader} is to lead {name}-{index}"));
        let state = |image: &MetadataImage| image.topic(name)?.partition(PartitionIndex(index)).cloned();
        let mut replicas: Vec<i32> = state(&self.image()).expect("it exists").replicas.iter().map(|id| id.0).collect();
        replicas.sort_by_key(|id| *id != leader.0);
        self.reassign((name, index), replicas).await;

        let topic = elect_leaders_request::TopicPartitions { topic: name.into(), partitions: vec![index] };
        let request = ElectLeadersRequest { topic_partitions: Some(vec![topic]), ..Default::default() };
        let response = self.call(ELECT_LEADERS_VERSION, &request).await;
        assert!(response.replica_election_results[0].partition_result[0].error_code.is_none(), "{response:?}");
        self.until(|image| state(image).is_some_and(|is| is.leader == Some(leader))).await;
    }

    /// Whether every live broker has said that it has applied the metadata below an offset.
    #[must_use]
    pub fn is_applied_below(&self, end: Offset) -> bool {
        let (image, wire) = (self.0.image.borrow(), self.0.wire.borrow());
        let mut live = image.brokers.values().filter(|broker| !broker.fenced && !broker.in_controlled_shutdown);
        // The heartbeats of the active controller's own broker do not cross the network.
        live.all(|broker| broker.broker_id == self.id() || wire.applied_end(broker.broker_id) >= end)
    }

    /// The cluster as it is committed. It may lag behind an answer of the controller by a round trip.
    #[must_use]
    pub fn image(&self) -> MetadataImage {
        self.0.image.borrow().clone()
    }

    /// Resolves once the committed image satisfies `is_so`.
    pub async fn until(&self, mut is_so: impl FnMut(&MetadataImage) -> bool) {
        self.0.changes.wait(None, || is_so(&self.image()).then_some(())).await;
    }

    /// Calls `watcher` with the image after each committed batch.
    pub fn watch(&self, watcher: impl Fn(&MetadataImage) + 'static) {
        self.0.watchers.borrow_mut().push(Box::new(watcher));
    }

    /// Reads the whole log as a new broker does, and checks that it gives the image that was observed over time.
    pub async fn check_log(&self) {
        let mut newcomer = Observer::new(self);
        loop {
            let (seen, read) = (self.image(), newcomer.image());
            if read.position.end_offset < seen.position.end_offset {
                newcomer.advance(|_| {}).await;
            } else if read.position.end_offset > seen.position.end_offset {
                self.until(|image| image.position.end_offset >= read.position.end_offset).await;
            } else {
                if *read != seen {
                    self.fault(format!("the log gives {read:?}, and an observer has seen {seen:?}"));
                }
                return;
            }
        }
    }

    /// Notes that a broker's process ended without a clean stop. The next one must not report a clean stop.
    pub fn note_unclean_stop(&self, broker: NodeId) {
        if let Some(registration) = self.image().broker(broker) {
            self.0.wire.borrow_mut().note_unclean_stop(broker, registration.broker_epoch);
        }
    }

    /// The protocol violations of brokers and the failures of the controller so far.
    #[must_use]
    pub fn faults(&self) -> Vec<String> {
        self.0.faults.borrow().iter().cloned().collect()
    }

    fn fault(&self, what: String) {
        self.0.faults.borrow_mut().insert(what);
    }

    fn trace_changes(&self, before: &MetadataImage, image: &MetadataImage) {
        for topic in image.topics() {
            let old = |index| before.topic(&topic.name).and_then(|topic| topic.partition(index));
            for (index, is) in topic.partitions().filter(|(index, is)| old(*index) != Some(is.as_ref())) {
                self.executor().trace(format_args!(
                    "metadata: {}-{index} has leader {:?} in epoch {}, ISR {:?}, ELR {:?}, last leader {:?}",
                    topic.name, is.leader, is.leader_epoch.0, is.isr, is.eligible_leader_replicas, is.last_known_elr
                ));
            }
        }
    }

    async fn observe(self) {
        let mut observer = Observer::new(&self);
        let show = |image: &MetadataImage| {
            self.trace_changes(&self.0.image.replace(image.clone()), image);
            self.0.watchers.borrow().iter().for_each(|watcher| watcher(image));
            self.check_claims(image);
            self.0.changes.announce();
        };
        loop {
            // A deposed leader may never answer.
            let asked = self.id();
            let (mut advanced, mut deposed) = (pin!(observer.advance(show)), pin!(self.until(|_| self.id() != asked)));
            poll_fn(|context| match advanced.as_mut().poll(context) {
                Poll::Pending if self.is_combined() => deposed.as_mut().poll(context),
                polled => polled,
            })
            .await;
        }
    }
}
