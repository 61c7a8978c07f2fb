//! Cluster cases: brokers that replicate under a controller, clients that retry, and a plan of faults. In the end all
//! faults are healed, and the surviving data must agree with the responses that clients got.
//!
//! | after each run | |
//! | --- | --- |
//! | nothing that was acknowledged with acks=all, or shown to a consumer, is lost | `losses` says when that may happen |
//! | order is kept, and an idempotent producer has written nothing twice | `history` |
//! | no batch is out of order because the broker has refused the one before it | `producers` |
//! | a bad disk holds up no other node, and full disks can be freed | `incidents` |
//! | no consumer has seen a higher high watermark than there is | `history` |
//! | each transaction has ended as its producer was told, and none is open | `history` |
//! | the leader does not serve records that a client was told are deleted | `deletions` |
//! | replicas are equal, byte for byte; compacted ones have the same last record of each key | `logs` |
//! | each replica serves exactly the committed records to a `read_committed` consumer | `committed` |
//! | each leader epoch had one leader: where two logs have a batch of one epoch at one offset, it is the same one, at any time | `logs` |
//! | a batch that a follower has replaced is gone from its device too | `logs` |
//! | every replica is in sync again within minutes, and no broker has put one aside as stray | `checks` |
//! | tiered topics keep their records in one tier or the other | `tiers` |
//! | a process that is not registered has not acted as a broker | `starts` |
//! | no broker has sent the controller a request that breaks the protocol | `controller` |
//! | the controller has lost no record that an observer has seen | `controller` |

mod bad_days;
mod checks;
mod clients;
mod committed;
mod crashes_in_a_row;
mod deletions;
pub mod faults;
pub mod history;
pub mod incidents;
pub(crate) mod logs;
mod losses;
mod nodes;
mod overload;
mod producers;
mod script;
mod starts;
pub mod tiers;
pub mod transactions;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fmt;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};

use corelane_core::base::{Monotonic, NodeId};
use corelane_core::metadata::MetadataImage;

use crate::bounds::Bounds;
use crate::controller::{Conduct, Controller, DEFAULT_TIMERS, NO_FAST_FAILOVER};
use crate::executor::{Executor, Stuck};
use crate::machine::{Machine, Simulation};
use crate::plans::{RESTLESS_METADATA, engine_of};
use crate::promises::{Durability, Partition};
use crate::random::Random;
use crate::signal::Signal;
use crate::workload::TopicPlan;
use checks::Left;
use clients::Clients;
pub(crate) use clients::produce_request;
use faults::{Fault, Planned};
use history::History;
use losses::Losses;
use nodes::{Common, Node};
pub use script::Script;
use tiers::{Audit, TierUse};
use transactions::TRANSACTION_TOPIC;

const CLUSTER_ID: &str = "AAAAAAAAQACAAAAAAAAAAQ";
/// Replicas of each partition, and voters among combined nodes.
const REPLICAS: usize = 3;
/// Virtual time that a case may take, beside its rest.
const LIMIT_MS: u64 = 30 * 60_000;
/// Time for the cluster to begin.
const START_MS: u64 = 60_000;
/// The topic that transactions write to.
const TRANSACTED_TOPIC: &str = "transacted";
/// Settings with which the controller returns to the preferred leaders several times in a run.
const REBALANCING: [(&str, &str); 2] =
    [("auto.leader.rebalance.enable", "true"), ("leader.imbalance.check.interval.seconds", "20")];
/// Violations of one kind that a report spells out. They differ only in their numbers.
const ALIKE_SHOWN_MAX: usize = 2;
/// Violations that a report spells out.
const VIOLATIONS_SHOWN_MAX: usize = 20;

/// All inputs of a run.
#[derive(Clone, Debug)]
pub struct ClusterCase {
    /// Determines scheduling, latencies, and the data that survives a crash.
    pub seed: u64,
    /// Brokers. Each partition has a replica on three of them.
    pub brokers: usize,
    /// The first three brokers are also voters, and there is no separate controller.
    pub is_combined: bool,
    /// Those voters are listed in the metadata log, and not in the settings.
    pub has_dynamic_voters: bool,
    /// Each broker also keeps partitions in `/data/second`.
    pub has_second_directory: bool,
    /// Shards of each broker.
    pub shards: u16,
    pub bounds: Bounds,
    /// Topics, which need two replicas in sync.
    pub topics: Vec<TopicPlan>,
    /// Whether a client deletes the oldest records of these topics now and then.
    pub deletes_records: bool,
    /// Whether a client commits and aborts transactions, in a topic of its own.
    pub has_transactions: bool,
    /// The brokers have tiered storage, and the topic of the transactions is tiered.
    pub is_tiered: bool,
    /// Further settings of the brokers.
    pub settings: Vec<(&'static str, &'static str)>,
    /// Further settings of the controller.
    pub controller_settings: Vec<(&'static str, &'static str)>,
    pub faults: Vec<Planned>,
    /// Time from the last fault until everything is healed.
    pub rest_ms: u64,
}

/// The result of one case.
pub struct Report {
    /// Empty if the case passed.
    pub violations: Vec<String>,
    /// Records that were acknowledged.
    pub acknowledged: usize,
    /// Records that were committed in transactions.
    pub committed: usize,
    /// Deletions of records that were acknowledged.
    pub deletions: usize,
    /// Partitions that may have lost records by the rules.
    pub may_have_lost: usize,
    /// Partitions that did lose some.
    pub excused: usize,
    /// Fencings of brokers that had neither crashed nor begun to stop.
    pub live_fencings: usize,
    pub tiers: TierUse,
    /// Points that the disk of the first broker passed from the start of the script until all was healed.
    pub points: u64,
    /// Hash and number of the trace's lines.
    pub trace: (u64, u64),
    tail: String,
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut kinds: BTreeMap<String, usize> = BTreeMap::new();
        let is_shown = |violation: &&String| {
            let count = kinds.entry(violation.replace(|letter: char| letter.is_ascii_digit(), "")).or_default();
            *count += 1;
            *count <= ALIKE_SHOWN_MAX
        };
        for violation in self.violations.iter().filter(is_shown).take(VIOLATIONS_SHOWN_MAX) {
            writeln!(f, "{violation}")?;
        }
        write!(f, "{} violations; trace (hash {:016x}):{}", self.violations.len(), self.trace.0, self.tail)
    }
}

impl ClusterCase {
    /// Three brokers with a plain topic and a strict one, and no faults.
    #[must_use]
    pub fn quiet(seed: u64) -> Self {
        let plain = TopicPlan { name: "plain", partitions: 3, durability: Durability::Plain, configs: Vec::new() };
        let strict = TopicPlan { name: "strict", partitions: 1, durability: Durability::Strict, configs: Vec::new() };
        Self {
            seed,
            brokers: 3,
            is_combined: false,
            has_dynamic_voters: false,
            has_second_directory: false,
            shards: 1,
            bounds: Bounds::REAL,
            topics: vec![plain, strict],
            deletes_records: false,
            has_transactions: false,
            is_tiered: false,
            settings: Vec::new(),
            controller_settings: Vec::new(),
            faults: Vec::new(),
            rest_ms: 20_000,
        }
    }

    /// A case with faults that the seed draws.
    #[must_use]
    pub fn drawn(seed: u64) -> Self {
        let mut random = Random::new(seed, "plan of the cluster");
        let mut case = Self::quiet(seed);
        case.controller_settings = [&[][..], &RESTLESS_METADATA, &REBALANCING][random.index(3)].to_vec();
        case.settings.push(engine_of(seed));
        case.shards = crate::plans::draw_shards(&mut random);
        case.bounds = Bounds::of_seed(seed);
        for _ in 0..random.between(3, 10) {
            // Many faults come together, others find a cluster that has recovered.
            let wait_ms = if random.chance(500) { random.below(3000) } else { random.between(10_000, 60_000) };
            case.faults.push((wait_ms, faults::draw(&mut random, case.brokers)));
        }
        case.rest_ms = random.below(30_000);
        let mut random = Random::new(seed, "full disk");
        if random.chance(300) {
            let fault = Fault::FillDisk { broker: random.index(case.brokers), ms: random.between(500, 20_000) };
            let position = random.index(case.faults.len());
            case.faults.insert(position, (random.below(10_000), fault));
        }
        case.with_timers_of_seed()
    }

    /// A case with the faults of [`drawn`](Self::drawn) and with more going on: deletions of records, compaction,
    /// transactions whose verification is late, a start among new topics, and a second process with a broker's id.
    #[must_use]
    pub fn drawn_busy(seed: u64) -> Self {
        let mut case = Self::drawn(seed);
        let mut random = Random::new(seed, "plan of the busy cluster");
        let rolling = vec![("internal.segment.bytes", "16384")];
        let compacting = [("cleanup.policy", "compact,delete"), ("min.cleanable.dirty.ratio", "0.1")];
        let configs = [&rolling[..], &compacting].concat();
        case.topics = vec![
            TopicPlan { name: "plain", partitions: 2, durability: Durability::Plain, configs: rolling },
            TopicPlan { name: "compacted", partitions: 1, durability: Durability::Strict, configs: configs.clone() },
            TopicPlan { name: "compacted-plain", partitions: 1, durability: Durability::Plain, configs },
        ];
        (case.deletes_records, case.has_transactions) = (true, true);
        case.settings = vec![
            engine_of(seed),
            ("log.cleaner.backoff.ms", "1000"),
            ("log.cleaner.dedupe.buffer.size", "1048576"),
            // Slow passes are in progress at most elections.
            ("log.cleaner.io.max.bytes.per.second", ["5000", "50000"][random.index(2)]),
        ];
        let (restarted, doubled) = (random.index(case.brokers), random.index(case.brokers));
        for fault in [
            Fault::RestartAmongNewTopics { broker: restarted, down_ms: random.below(5000) },
            Fault::SecondProcess { broker: doubled, ms: random.between(1000, 50_000) },
            Fault::DelayVerifications { delay_ms: random.between(5, 1000), ms: random.between(5000, 50_000) },
        ] {
            let position = random.index(case.faults.len());
            case.faults.insert(position, (random.below(3000), fault));
        }
        case.with_timers_of_seed()
    }

    /// A case with false evidence among restarts and crashes. Three of four seeds have combined nodes.
    #[must_use]
    pub fn drawn_misled(seed: u64) -> Self {
        let mut random = Random::new(seed, "false evidence");
        let mut case = Self { is_combined: seed % 4 != 3, rest_ms: 3000, ..Self::quiet(seed) };
        case.controller_settings = [&[][..], &RESTLESS_METADATA, &REBALANCING][random.index(3)].to_vec();
        case.settings.push(engine_of(seed));
        case.shards = crate::plans::draw_shards(&mut random);
        case.bounds = Bounds::of_seed(seed);
        case.has_transactions = random.chance(300);
        case.faults = (0..10).flat_map(|_| faults::draw_false_evidence(&mut random, case.brokers)).collect();
        case.with_timers_of_seed()
    }

    /// True for one seed of each pair, and independent of the remainders that choose other properties.
    fn has_default_timers(seed: u64) -> bool {
        seed.count_ones().is_multiple_of(2)
    }

    fn with_timers_of_seed(self) -> Self {
        if Self::has_default_timers(self.seed) { self.with_default_timers() } else { self }
    }

    /// The same case, in which every timer of the nodes has its default.
    #[must_use]
    pub fn with_default_timers(mut self) -> Self {
        let is_timer = |name: &str| [".ms", ".seconds", ".rebalance.enable"].iter().any(|end| name.ends_with(end));
        self.settings.retain(|(name, _)| !is_timer(name));
        self.controller_settings.retain(|(name, _)| !is_timer(name));
        self.controller_settings.extend(DEFAULT_TIMERS);
        self
    }

    /// The same case, in which a lost broker keeps its partitions until its session ends.
    #[must_use]
    pub fn without_fast_failover(mut self) -> Self {
        self.settings.push(NO_FAST_FAILOVER);
        self.controller_settings.push(NO_FAST_FAILOVER);
        self
    }

    #[must_use]
    pub fn run(&self) -> Report {
        self.run_script(async |_| {})
    }

    /// Runs it, with a script between the start of the clients and the first fault.
    #[must_use]
    pub fn run_script(&self, script: impl AsyncFnOnce(Script) + 'static) -> Report {
        let simulation = Simulation::new(self.seed);
        let cluster = Cluster::new(&simulation, self);
        let script = Box::pin(script(Script(cluster.clone())));
        let course = simulation.run(LIMIT_MS + self.rest_ms, cluster.clone().course(self.clone(), script));
        cluster.check_second_processes();
        cluster.clients.controller.export(self.seed);
        let mut violations = match course {
            Ok(left) => cluster.clients.history.borrow().check(&left, &cluster.clients.controller.image()),
            Err(Stuck { reason, waiting, .. }) => {
                [cluster.clients.history.borrow().violations(), &[reason, format!("waiting: {}", waiting.join(", "))]]
                    .concat()
            }
        };
        violations.extend(cluster.clients.controller.faults());
        violations.dedup();
        let partitions = self.partitions();
        let may_have_lost =
            partitions.iter().filter(|partition| cluster.clients.history.borrow().may_have_lost(**partition));
        Report {
            violations,
            acknowledged: cluster.clients.acknowledged.get(),
            committed: cluster.clients.history.borrow().committed(),
            deletions: cluster.clients.deletions.get(),
            may_have_lost: may_have_lost.count(),
            excused: cluster.clients.history.borrow().excused(),
            live_fencings: cluster.clients.history.borrow().live_fencings(),
            points: cluster.points.get(),
            tiers: cluster.audit.borrow().used,
            trace: simulation.executor.trace_hash(),
            tail: simulation.executor.trace_tail(),
        }
    }

    fn partitions(&self) -> Vec<Partition> {
        self.topics.iter().flat_map(|topic| (0..topic.partitions).map(|index| (topic.name, index))).collect()
    }
}

/// The node id of the broker with this index.
fn node_id(broker: usize) -> NodeId {
    NodeId(i32::try_from(broker + 1).expect("brokers are few"))
}

/// The index of the broker with this node id.
fn broker_of(id: NodeId) -> usize {
    usize::try_from(id.0 - 1).expect("ids of brokers begin at 1")
}

#[derive(Clone)]
struct Cluster {
    nodes: Vec<Node>,
    /// The machine for a second process with the id of a broker.
    spare: Machine,
    common: Rc<Common>,
    clients: Clients,
    /// The partitions that have a producer and a consumer.
    workload: Rc<[Partition]>,
    /// Raised while no incident is in progress.
    no_incident: Signal,
    /// The time up to which faults other than incidents may have an effect.
    disturbed_until: Rc<Cell<Monotonic>>,
    audit: Rc<RefCell<Audit>>,
    /// See [`Report::points`].
    points: Rc<Cell<u64>>,
}

impl Cluster {
    fn new(simulation: &Simulation, case: &ClusterCase) -> Self {
        let settings = &case.controller_settings;
        let separate = (!case.is_combined).then(|| Controller::start(simulation, CLUSTER_ID, settings));
        let machine = |id| (id, simulation.machine(&format!("broker {id}")));
        let machines: BTreeMap<NodeId, Machine> = (0..case.brokers).map(node_id).map(machine).collect();
        machines.values().for_each(|machine| machine.0.bounds.set(case.bounds));
        let voters = machines.clone().into_iter().take(REPLICAS).collect();
        let controller = separate.unwrap_or_else(|| Controller::combined(simulation, CLUSTER_ID, settings, voters));
        let losses = Losses::new(machines.clone());
        let history = Rc::new(RefCell::new(History::new(losses)));
        let common = Common {
            seed: case.seed,
            cluster_id: CLUSTER_ID.to_owned(),
            shards: case.shards,
            has_dynamic_voters: case.has_dynamic_voters,
            has_second_directory: case.has_second_directory,
            settings: case.settings.clone(),
            controller: controller.clone(),
            history: Rc::clone(&history),
        };
        let nodes: Vec<Node> = machines.into_iter().map(|(id, machine)| Node::on(machine, id, &common)).collect();
        let spare = simulation.machine("spare");
        let (reviewed, executor) = (Rc::clone(&history), simulation.executor.clone());
        controller.watch(move |image| {
            reviewed.borrow_mut().note_fencings(image);
            reviewed.borrow_mut().review(executor.now(), image);
        });
        let clients = Clients {
            network: simulation.network.clone(),
            brokers: nodes.iter().map(Node::machine).cloned().collect(),
            controller,
            history,
            finish: Signal::default(),
            running: Rc::new(Cell::new(case.partitions().len() + usize::from(case.has_transactions))),
            acknowledged: Rc::default(),
            deletions: Rc::default(),
            single_records: Rc::default(),
            departed: Rc::default(),
        };
        let no_incident = Signal::default();
        no_incident.raise();
        let disturbed_until = Rc::new(Cell::new(Monotonic(0)));
        let workload = case.partitions().into();
        let audit = Rc::default();
        let points = Rc::default();
        let common = Rc::new(common);
        let cluster = Self { nodes, spare, common, clients, workload, no_incident, disturbed_until, audit, points };
        if case.is_tiered {
            cluster.audit_tiers();
        }
        cluster
    }

    fn executor(&self) -> &Executor {
        self.clients.executor()
    }

    /// Runs the case, and returns the values of each partition in the end.
    async fn course(self, case: ClusterCase, script: Pin<Box<dyn Future<Output = ()>>>) -> Left {
        let (clients, executor) = (&self.clients, self.executor());
        for node in &self.nodes {
            executor.spawn_client("broker", node.clone().run());
        }
        let count = case.brokers;
        let all_live = |image: &MetadataImage| image.brokers.values().filter(|broker| !broker.fenced).count() == count;
        if executor.within(START_MS, clients.controller.until(all_live)).await.is_none() {
            clients.history.borrow_mut().violation("not every broker has joined the cluster".to_owned());
            return BTreeMap::new();
        }
        self.start_clients(&case).await;
        let first_point = self.nodes[0].machine().points();
        script.await;
        for (wait_ms, fault) in &case.faults {
            if matches!(fault, Fault::Incident(_)) {
                self.no_incident.wait().await;
            }
            executor.sleep_ms(*wait_ms).await;
            self.compare_logs();
            self.strike(*fault);
        }
        self.no_incident.wait().await;
        executor.sleep_ms(case.rest_ms).await;
        self.points.set(self.nodes[0].machine().points().saturating_sub(first_point));
        clients.network.heal_all();
        self.bucket().heal();
        if case.is_tiered {
            self.nodes.iter().for_each(|node| node.machine().let_be());
        }
        clients.controller.behave(Conduct::default());
        self.end_second_process();
        self.nodes.iter().for_each(Node::let_start);
        clients.finish.raise();
        let left = self.recover().await;
        clients.controller.check_log().await;
        if self.nodes.iter().any(|node| node.machine().awaits_truncation()) {
            clients.violation("the plan waits for a cut, and no log was cut".to_owned());
        }
        left
    }

    /// Makes the topics of a case, and starts its clients.
    async fn start_clients(&self, case: &ClusterCase) {
        let (clients, executor) = (&self.clients, self.executor());
        let mut random = Random::new(case.seed, "clients");
        for topic in &case.topics {
            clients.create(&mut random, topic).await;
        }
        if case.has_transactions {
            // Two partitions have different leaders, so one of them has to ask another broker.
            for (name, partitions) in [(TRANSACTION_TOPIC, 1), (TRANSACTED_TOPIC, 2)] {
                let is_tiered = case.is_tiered && name == TRANSACTED_TOPIC;
                let configs = if is_tiered { tiers::TRANSACTED.to_vec() } else { Vec::new() };
                let topic = TopicPlan { name, partitions, durability: Durability::Plain, configs };
                clients.create(&mut random, &topic).await;
            }
            let partitions = vec![(TRANSACTED_TOPIC, 0), (TRANSACTED_TOPIC, 1)];
            executor.spawn_client("transactions", clients.clone().keep_transacting(random, "t", partitions));
        }
        for (number, partition) in case.partitions().into_iter().enumerate() {
            let random = |part: &str| Random::new(case.seed, &format!("{part} {number}"));
            let producing = clients.clone().produce(random("producer"), partition, format!("p{number}"));
            executor.spawn_client(format!("producer {number}"), producing);
            let consuming = clients.clone().consume(random("consumer"), partition);
            executor.spawn_client(format!("consumer {number}"), consuming);
            if case.deletes_records {
                let deleting = clients.clone().keep_deleting(random("deleter"), partition);
                executor.spawn_client(format!("deleter {number}"), deleting);
            }
        }
        if case.is_tiered {
            self.start_rereaders();
            self.start_weak_topics(case).await;
        }
    }
}

/// The combined result of several cases.
#[derive(Debug, Default)]
pub struct Outcome {
    /// Records that were acknowledged, of all cases together.
    pub acknowledged: usize,
    /// Records that were committed in transactions.
    pub committed: usize,
    /// Deletions of records that were acknowledged.
    pub deletions: usize,
    /// Partitions that may have lost records by the rules.
    pub may_have_lost: usize,
    /// Partitions that did lose some.
    pub excused: usize,
    /// Fencings of brokers that had neither crashed nor begun to stop.
    pub live_fencings: usize,
    pub tiers: TierUse,
    /// Partitions with a producer.
    pub partitions: usize,
    /// A description of each failed case, by its seed.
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
            outcome.committed += report.committed;
            outcome.deletions += report.deletions;
            outcome.live_fencings += report.live_fencings;
            outcome.may_have_lost += report.may_have_lost;
            outcome.excused += report.excused;
            outcome.tiers += report.tiers;
            outcome.partitions += case.partitions().len();
            if !report.violations.is_empty() {
                outcome.failures.entry(case.seed).or_default().push_str(&format!("{case:?}:\n{report}"));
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
