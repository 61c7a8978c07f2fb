//! Cluster cases: brokers that replicate under a model of Kafka's controllers, clients that do not give up, and a plan of
//! faults. In the end everything is healed, and what is left must agree with what was told.
//!
//! | after each run | |
//! | --- | --- |
//! | nothing that was acknowledged with acks=all, or shown to a consumer, is lost | `told` says when that may happen |
//! | order is kept, and an idempotent producer has written nothing twice | `told` |
//! | no consumer has seen a higher high watermark than there is | `told` |
//! | replicas are equal, byte for byte | `logs` |
//! | each leader epoch had one leader: where two logs have a batch of one epoch at one offset, it is the same one, at any time | `logs` |
//! | a batch that a follower has replaced is gone from its device too | `logs` |
//! | every replica is in sync again within minutes | |
//! | no broker has asked the controller for what it must not | `controller` |

mod clients;
pub mod faults;
mod logs;
mod nodes;
pub mod told;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fmt;
use std::rc::Rc;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use corelane_core::base::{Monotonic, PartitionIndex};
use corelane_core::metadata::MetadataImage;

use crate::controller::{Conduct, Controller};
use crate::executor::Stuck;
use crate::machine::Simulation;
use crate::promises::{Durability, Partition};
use crate::random::Random;
use crate::signal::Signal;
use crate::workload::TopicPlan;
use clients::Clients;
use faults::{Fault, Planned, Scene};
pub use nodes::Software;
use nodes::{Common, Node};
use told::Told;

const CLUSTER_ID: &str = "AAAAAAAAQACAAAAAAAAAAQ";
/// Virtual time that a case may take.
const LIMIT_MS: u64 = 30 * 60_000;
/// Time for the cluster to begin.
const START_MS: u64 = 60_000;
/// Time for everything to be in sync once all faults are over.
const RECOVERY_MS: u64 = 5 * 60_000;
/// Between two looks at the replicas.
const LOOK_MS: u64 = 500;
/// Violations that a report spells out.
const VIOLATIONS_SHOWN_MAX: usize = 10;

/// All that decides a course of events.
#[derive(Clone, Debug)]
pub struct ClusterCase {
    /// Order, durations, what survives.
    pub seed: u64,
    /// What runs on the brokers.
    pub software: Software,
    /// Brokers, each of which has a replica of every partition.
    pub brokers: usize,
    /// Controllers, of which one is active.
    pub controllers: usize,
    /// Shards of each broker.
    pub shards: u16,
    /// Topics, which need two replicas in sync.
    pub topics: Vec<TopicPlan>,
    /// Further settings of the brokers.
    pub settings: Vec<(&'static str, &'static str)>,
    /// What goes wrong.
    pub faults: Vec<Planned>,
    /// Time from the last fault until everything is healed.
    pub rest_ms: u64,
}

/// How a case went.
pub struct Report {
    /// Everything that was wrong; empty is good.
    pub violations: Vec<String>,
    /// Records that were acknowledged.
    pub acknowledged: usize,
    /// Partitions that may have lost records by the rules.
    pub may_have_lost: usize,
    /// Hash and number of the trace's lines.
    pub trace: (u64, u64),
    tail: String,
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for violation in self.violations.iter().take(VIOLATIONS_SHOWN_MAX) {
            writeln!(f, "{violation}")?;
        }
        write!(f, "{} violations; trace (hash {:016x}):{}", self.violations.len(), self.trace.0, self.tail)
    }
}

impl ClusterCase {
    /// Three brokers with a plain topic and a strict one, and nothing that goes wrong.
    #[must_use]
    pub fn quiet(seed: u64, software: Software) -> Self {
        let plain = TopicPlan { name: "plain", partitions: 3, durability: Durability::Plain, configs: Vec::new() };
        let strict = TopicPlan { name: "strict", partitions: 1, durability: Durability::Strict, configs: Vec::new() };
        Self {
            seed,
            software,
            brokers: 3,
            controllers: 1,
            shards: 1,
            // The toy syncs nothing.
            topics: if software == Software::Corelane { vec![plain, strict] } else { vec![plain] },
            settings: Vec::new(),
            faults: Vec::new(),
            rest_ms: 20_000,
        }
    }

    /// A case with faults that the seed draws.
    #[must_use]
    pub fn drawn(seed: u64, software: Software) -> Self {
        let mut random = Random::new(seed, "plan of the cluster");
        let mut case = Self::quiet(seed, software);
        case.controllers = random.index(3) + 1;
        case.shards = u16::try_from(random.between(1, 2)).expect("is small");
        for _ in 0..random.between(3, 10) {
            // Many faults come together, others find a cluster that has recovered.
            let wait_ms = if random.chance(500) { random.below(3000) } else { random.between(10_000, 60_000) };
            case.faults.push((wait_ms, faults::draw(&mut random, case.brokers, case.controllers)));
        }
        case.rest_ms = random.below(30_000);
        let mut random = Random::new(seed, "full disk");
        if software == Software::Corelane && random.chance(300) {
            let fault = Fault::FillDisk { broker: random.index(case.brokers), ms: random.between(500, 20_000) };
            let place = random.index(case.faults.len());
            case.faults.insert(place, (random.below(10_000), fault));
        }
        case
    }

    /// Runs it.
    #[must_use]
    pub fn run(&self) -> Report {
        let simulation = Simulation::new(self.seed);
        let cluster = Cluster::new(&simulation, self);
        let course = simulation.run(LIMIT_MS, cluster.clone().course(self.clone()));
        let mut violations = match course {
            Ok(left) => cluster.clients.told.borrow().check(&left),
            Err(Stuck { reason, waiting, .. }) => vec![reason, format!("waiting: {}", waiting.join(", "))],
        };
        violations.extend(cluster.clients.controller.faults());
        violations.dedup();
        let partitions = self.partitions();
        let may_have_lost =
            partitions.iter().filter(|partition| cluster.clients.told.borrow().may_have_lost(**partition));
        Report {
            violations,
            acknowledged: cluster.clients.acknowledged.get(),
            may_have_lost: may_have_lost.count(),
            trace: simulation.executor.trace_hash(),
            tail: simulation.executor.trace_tail(),
        }
    }

    fn partitions(&self) -> Vec<Partition> {
        self.topics.iter().flat_map(|topic| (0..topic.partitions).map(|index| (topic.name, index))).collect()
    }
}

#[derive(Clone)]
struct Cluster {
    nodes: Vec<Node>,
    clients: Clients,
}

impl Cluster {
    fn new(simulation: &Simulation, case: &ClusterCase) -> Self {
        let controller = Controller::start(simulation, CLUSTER_ID, case.controllers);
        let told = Rc::new(RefCell::new(Told::default()));
        let common = Common {
            cluster_id: CLUSTER_ID.to_owned(),
            software: case.software,
            shards: case.shards,
            settings: case.settings.clone(),
            controller: controller.clone(),
            told: Rc::clone(&told),
        };
        let ids = 1..=i32::try_from(case.brokers).expect("are few");
        let nodes: Vec<Node> = ids.map(|id| Node::new(simulation, id, &common)).collect();
        let clients = Clients {
            network: simulation.network.clone(),
            brokers: nodes.iter().map(Node::address).collect(),
            controller,
            told,
            finish: Signal::default(),
            running: Rc::new(Cell::new(case.partitions().len())),
            acknowledged: Rc::default(),
        };
        Self { nodes, clients }
    }

    /// Runs the case, and returns the values of each partition in the end.
    async fn course(self, case: ClusterCase) -> BTreeMap<Partition, Vec<Option<Bytes>>> {
        let (clients, executor) = (&self.clients, self.clients.network.executor().clone());
        for node in &self.nodes {
            executor.spawn_client("broker", node.clone().run());
        }
        executor.spawn_client("review", clients.clone().review());
        let count = case.brokers;
        let all_live = |image: &MetadataImage| image.brokers.values().filter(|broker| !broker.fenced).count() == count;
        if executor.within(START_MS, clients.controller.until(all_live)).await.is_none() {
            clients.told.borrow_mut().violation("not every broker has joined the cluster".to_owned());
            return BTreeMap::new();
        }
        let mut random = Random::new(case.seed, "clients");
        for topic in &case.topics {
            let replicas = i16::try_from(count).expect("are few");
            clients.create(&mut random, topic, replicas).await;
        }
        for (number, partition) in case.partitions().into_iter().enumerate() {
            let random = |part: &str| Random::new(case.seed, &format!("{part} {number}"));
            let producing = clients.clone().produce(random("producer"), partition, format!("p{number}"));
            executor.spawn_client(format!("producer {number}"), producing);
            let consuming = clients.clone().consume(random("consumer"), partition);
            executor.spawn_client(format!("consumer {number}"), consuming);
        }
        let scene = Scene { network: &clients.network, nodes: &self.nodes, controller: &clients.controller };
        for (wait_ms, fault) in &case.faults {
            executor.sleep_ms(*wait_ms).await;
            self.compare_logs(&case);
            scene.strike(*fault);
        }
        executor.sleep_ms(case.rest_ms).await;
        clients.network.heal_all();
        clients.controller.behave(Conduct::default());
        clients.finish.raise();
        let left = self.recover(&case).await;
        if self.nodes.iter().any(|node| node.machine().awaits_cut()) {
            clients.told.borrow_mut().violation("the plan waits for a cut, and no log was cut".to_owned());
        }
        left
    }

    /// Waits until all is in sync and every producer has its answers.
    async fn recover(&self, case: &ClusterCase) -> BTreeMap<Partition, Vec<Option<Bytes>>> {
        let executor = self.clients.network.executor();
        let give_up = executor.now().plus_ms(RECOVERY_MS);
        loop {
            let missing = self.missing(case);
            self.compare_logs(case);
            if missing.is_none() || executor.now() >= give_up {
                let log = |partition: &Partition| logs::values(&logs::read(self.nodes[0].machine(), *partition));
                let left: BTreeMap<_, _> = case.partitions().into_iter().map(|it| (it, log(&it))).collect();
                let missing = match missing {
                    Some(missing) => Some(missing),
                    None => self.hidden(&left, give_up).await,
                };
                if let Some(missing) = missing {
                    self.clients.told.borrow_mut().violation(format!("after the last fault: {missing}"));
                }
                return left;
            }
            executor.sleep_ms(LOOK_MS).await;
        }
    }

    /// What consumers cannot read, though every replica has it.
    async fn hidden(&self, left: &BTreeMap<Partition, Vec<Option<Bytes>>>, give_up: Monotonic) -> Option<String> {
        let (executor, mut random) = (self.clients.network.executor(), Random::new(0, "last reader"));
        for (partition, values) in left {
            let end = i64::try_from(values.len()).unwrap_or(i64::MAX);
            loop {
                let seen = self.clients.high_watermark(&mut random, *partition, end).await;
                if seen == Some(end) {
                    break;
                }
                if executor.now() >= give_up {
                    return Some(format!("{partition:?} ends at {end}, and consumers are told of {seen:?}"));
                }
                executor.sleep_ms(LOOK_MS).await;
            }
        }
        None
    }

    /// What is not yet as it must be in the end.
    fn missing(&self, case: &ClusterCase) -> Option<String> {
        if self.clients.running.get() > 0 {
            return Some(format!("{} producers have no answer", self.clients.running.get()));
        }
        let image = self.clients.controller.image();
        case.partitions().into_iter().find_map(|(name, index)| {
            let is = image.topic(name)?.partition(PartitionIndex(index))?;
            if is.leader.is_none() || is.isr.len() < is.replicas.len() {
                return Some(format!("{name}-{index} has the leader {:?} and the ISR {:?}", is.leader, is.isr));
            }
            let first = logs::read(self.nodes[0].machine(), (name, index));
            self.nodes[1..].iter().find_map(|node| {
                let difference = logs::difference(&first, &logs::read(node.machine(), (name, index)))?;
                Some(format!("the replicas of {name}-{index} differ: {difference}"))
            })
        })
    }

    /// Checks that each leader epoch has had one leader so far, that no device holds a batch which its replica has replaced,
    /// and that no recovery point is ahead of its device.
    fn compare_logs(&self, case: &ClusterCase) {
        for partition in case.partitions() {
            let logs: Vec<_> = self.nodes.iter().map(|node| logs::read(node.machine(), partition)).collect();
            for (at, one) in logs.iter().enumerate() {
                let machine = self.nodes[at].machine();
                let stale = logs::stale_on_device(machine, partition, one);
                if let Some(what) = stale.or_else(|| logs::recovery_point_ahead(machine, partition, one)) {
                    self.clients.told.borrow_mut().violation(format!("{partition:?} on broker {}: {what}", at + 1));
                }
                for other in &logs[at + 1..] {
                    if let Some(what) = logs::contradiction(one, other) {
                        self.clients.told.borrow_mut().violation(format!("{partition:?}: {what}"));
                    }
                }
            }
        }
    }
}

/// How many cases went.
#[derive(Debug, Default)]
pub struct Outcome {
    /// Records that were acknowledged, of all cases together.
    pub acknowledged: usize,
    /// Partitions that may have lost records by the rules.
    pub may_have_lost: usize,
    /// The seeds with violations, and what is to be said of each.
    pub failures: BTreeMap<u64, String>,
}

/// Runs cases, as many at once as there are cores.
///
/// # Panics
/// If the simulation itself is broken.
#[must_use]
pub fn run_all(cases: &[ClusterCase]) -> Outcome {
    let (next, outcome) = (AtomicUsize::new(0), Mutex::new(Outcome::default()));
    let run = || {
        while let Some(case) = cases.get(next.fetch_add(1, Ordering::Relaxed)) {
            let report = case.run();
            let mut outcome = outcome.lock().expect("no panic while it is held");
            outcome.acknowledged += report.acknowledged;
            outcome.may_have_lost += report.may_have_lost;
            if !report.violations.is_empty() {
                outcome.failures.insert(case.seed, format!("{case:?}:\n{report}"));
            }
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(run);
        }
    });
    outcome.into_inner().expect("no panic while it was held")
}
