//! The cases with tiered topics: a short life of one node, and clusters with faults from a seed.

use corelane_core::remote::store::StoreFault;

use crate::bounds::Bounds;
use crate::bucket::StoreTrouble;
use crate::cluster::bad_days::draw_damage;
use crate::cluster::faults::{self, Fault};
use crate::cluster::incidents::{Damage, Incident};
use crate::cluster::{Cluster, ClusterCase, Script};
use crate::disk::Crash;
use crate::plans::engine_of;
use crate::promises::{Durability, Partition};
use crate::random::Random;
use crate::workload::TopicPlan;

type Setting = (&'static str, &'static str);

/// Its only replica is on the first broker.
pub const LONE: Partition = ("lone", 0);
/// It has two replicas, and either may be elected at any time.
pub const UNCLEAN: Partition = ("unclean", 0);

const ENABLE: Setting = ("remote.storage.enable", "true");
/// A topic that keeps all records, and only a few of them locally.
pub const TIERED: [Setting; 3] = [ENABLE, ("internal.segment.bytes", "4096"), ("local.retention.bytes", "2000")];
/// Segments have three batches, so that many markers are in a later one than their records.
pub(in crate::cluster) const TRANSACTED: [Setting; 3] =
    [ENABLE, ("internal.segment.bytes", "260"), ("local.retention.bytes", "100")];

const BROKER: [Setting; 7] = [
    ("remote.log.storage.system.enable", "true"),
    ("rsm.config.storage.root", "/bucket"),
    ("remote.log.manager.task.interval.ms", "400"),
    ("log.initial.task.delay.ms", "0"),
    ("log.retention.check.interval.ms", "500"),
    ("log.segment.delete.delay.ms", "0"),
    ("replica.lag.time.max.ms", "5000"),
];
const METADATA_PARTITIONS: &str = "rlmm.config.remote.log.metadata.topic.num.partitions";

const TROUBLES: [StoreTrouble; 6] = [
    StoreTrouble::Refusal(StoreFault::Unavailable),
    StoreTrouble::Refusal(StoreFault::Denied),
    StoreTrouble::Hang,
    StoreTrouble::LostAnswer,
    StoreTrouble::LateEffect,
    StoreTrouble::Slowness,
];

fn topic(name: &'static str, durability: Durability, configs: &[&[Setting]]) -> TopicPlan {
    TopicPlan { name, partitions: 1, durability, configs: configs.concat() }
}

impl ClusterCase {
    /// Three combined nodes with tiered storage, and neither topics nor faults.
    #[must_use]
    pub fn tiered(seed: u64) -> Self {
        let partitions = (METADATA_PARTITIONS, if seed % 4 == 3 { "2" } else { "1" });
        let settings = [&BROKER[..], &[partitions, engine_of(seed)]].concat();
        Self {
            is_tiered: true,
            is_combined: true,
            topics: Vec::new(),
            settings,
            // A separate controller refuses tiered topics without the switch.
            controller_settings: BROKER[..2].to_vec(),
            rest_ms: 0,
            ..Self::quiet(seed)
        }
    }

    /// The same with one node.
    #[must_use]
    pub fn tiered_node(seed: u64) -> Self {
        let mut case = Self { brokers: 1, has_dynamic_voters: true, ..Self::tiered(seed) };
        case.settings.extend([
            // The observer of the metadata log needs the listener.
            ("corelane.controller.listen", "true"),
            ("rlmm.config.remote.log.metadata.topic.replication.factor", "1"),
            ("rlmm.config.remote.log.metadata.topic.min.isr", "1"),
        ]);
        case
    }

    /// A life of one node that is just long enough for transactions and both retentions.
    #[must_use]
    pub fn short_tiered_life(seed: u64) -> Self {
        let rolling = [ENABLE, ("internal.segment.bytes", "2048")];
        let by_size = [("local.retention.bytes", "1"), ("retention.bytes", "6000")];
        let by_age = [("local.retention.ms", "300"), ("retention.ms", "2000")];
        let (sized, aged) = match seed % 2 {
            0 => (Durability::Plain, Durability::Strict),
            _ => (Durability::Strict, Durability::Plain),
        };
        let topics = vec![topic("sized", sized, &[&rolling, &by_size]), topic("aged", aged, &[&rolling, &by_age])];
        Self { topics, has_transactions: true, rest_ms: 4500, ..Self::tiered_node(seed) }
    }

    /// A cluster in which the bucket fails together with nodes, disks, links and elections.
    #[must_use]
    pub fn drawn_tiered(seed: u64) -> Self {
        let mut random = Random::new(seed, "tiered cluster");
        let mut case = Self {
            is_combined: random.chance(600),
            has_second_directory: random.chance(200),
            shards: [1, 1, 2][random.index(3)],
            bounds: Bounds::of_seed(seed),
            has_transactions: random.chance(600),
            deletes_records: random.chance(200),
            rest_ms: random.below(3000),
            ..Self::tiered(seed)
        };
        let durability = |random: &mut Random| [Durability::Plain, Durability::Strict][random.index(2)];
        let retention = [("retention.bytes", "20000"), ("retention.ms", "8000")][random.index(2)];
        let local_age = [("local.retention.ms", "1500")];
        case.topics = vec![
            topic("kept", durability(&mut random), &[&TIERED]),
            topic("expiring", durability(&mut random), &[&TIERED, &[retention], &local_age[..random.index(2)]]),
        ];
        if random.chance(300) {
            case.settings.push(("follower.fetch.last.tiered.offset.enable", "true"));
        }
        // Two lost disks could take records of the metadata topic, and with them the remote segments.
        let mut may_damage = true;
        for _ in 0..random.between(1, 2) {
            case.add_tiered_faults(&mut random, 2);
            let incident = draw_incident(&mut random, &mut may_damage);
            case.add_incident(random.between(1500, 4000), incident);
            case.add_tiered_faults(&mut random, 2);
        }
        case
    }

    fn add_tiered_faults(&mut self, random: &mut Random, count_max: u64) {
        for _ in 0..random.between(1, count_max) {
            let broker = random.index(self.brokers);
            let ms = [random.between(10, 1000), random.between(1000, 8000)][random.index(2)];
            let store = Fault::TroubleStore {
                broker: random.chance(300).then_some(broker),
                trouble: TROUBLES[random.index(TROUBLES.len())],
                per_mille: [200, 1000][random.index(2)],
                ms: random.between(500, 8000),
            };
            let fault = match faults::draw_lasting(random, self.brokers, broker, ms) {
                _ if random.chance(400) => store,
                Fault::LoseDisk { .. } | Fault::RestartController { .. } => {
                    let crash = [Crash::Kill, Crash::PowerLoss][random.index(2)];
                    Fault::CrashAtPoint { broker, points: random.below(300), crash }
                }
                fault => fault,
            };
            let wait_ms_max = [100, 3000][random.index(2)];
            self.faults.push((random.below(wait_ms_max), fault));
        }
    }
}

fn draw_incident(random: &mut Random, may_damage: &mut bool) -> Incident {
    // The first broker has the lone replica.
    let broker = [0, 0, 1, 2][random.index(4)];
    let end = [None, Some(Crash::Kill), Some(Crash::PowerLoss), Some(Crash::PowerLoss)][random.index(4)];
    let ms = random.between(2000, 6000);
    let damage = match draw_damage(random) {
        // A lone replica from a backup has no way to tell its history from a diverged one.
        Damage::Restored { .. } if broker == 0 => Damage::LostSegments,
        damage => damage,
    };
    match random.below(10) {
        0..=2 if std::mem::take(may_damage) => Incident::Mishap { broker, end, damage },
        3 if std::mem::take(may_damage) => {
            Incident::Outage { broker, end, damage: Some(damage), down_ms: ms, others_down_ms: random.below(2000) }
        }
        4 | 5 => Incident::UncleanElection { end, ms },
        6 => Incident::OneDiskFull { broker, ms },
        7 if random.chance(500) => Incident::AllDisksFull { ms, end: random.chance(500).then_some(end) },
        7 => Incident::HangingSyncs { broker, ms },
        _ => {
            let end = Some(Crash::PowerLoss);
            Incident::Outage {
                broker,
                end,
                damage: None,
                down_ms: random.below(ms),
                others_down_ms: random.below(2000),
            }
        }
    }
}

impl Cluster {
    /// Makes the topics with fewer replicas that the incidents of a case are aimed at, and starts their clients.
    pub(in crate::cluster) async fn start_weak_topics(&self, case: &ClusterCase) {
        let script = Script(self.clone());
        let has = |is_it: fn(Incident) -> bool| {
            case.faults.iter().any(|(_, fault)| matches!(fault, Fault::Incident(incident) if is_it(*incident)))
        };
        if has(|it| matches!(it, Incident::Mishap { broker: 0, .. } | Incident::Outage { broker: 0, .. })) {
            script.create(LONE.0, &[&[0]], &TIERED).await;
            script.keep_busy(LONE);
        }
        if has(|it| matches!(it, Incident::UncleanElection { .. })) {
            let unclean = [("unclean.leader.election.enable", "true"), ("min.insync.replicas", "1")];
            script.create(UNCLEAN.0, &[&[1, 2]], &[&TIERED[..], &unclean].concat()).await;
            self.clients.history.borrow_mut().allow_unclean_elections(UNCLEAN);
            script.keep_busy(UNCLEAN);
        }
    }
}
