//! Fast failover. Times are virtual, so a bound on them holds on any machine. `--nocapture` prints them.

mod acks;
mod clients;
mod disks;
mod false_evidence;
mod offsets;
mod pauses;
mod times;

use std::ops::RangeInclusive;

use corelane_core::base::{Monotonic, NodeId};
use corelane_core::protocol::messages::{MetadataRequest, MetadataResponse};
use corelane_simulation::cluster::{ClusterCase, Script};
use corelane_simulation::promises::Partition;

use crate::chosen::seeds;

/// Most seeds of any tier: a script leaves little to chance.
const SEEDS_MAX: usize = 10;
/// Time in which all nodes apply the metadata, and begin to watch each other.
const SETTLE_MS: u64 = 1200;
const TWO_IN_SYNC: [(&str, &str); 1] = [("min.insync.replicas", "2")];
/// The victim leads this partition.
const MOVED: Partition = ("orders", 0);
/// The first survivor leads this one.
const KEPT: Partition = ("orders", 1);

/// The role of the node that a fault strikes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Role {
    /// One of three combined nodes.
    ActiveController,
    /// Another of them.
    OtherVoter,
    /// One of three brokers under a separate controller.
    Broker,
}

/// A cluster without clients, and the parts of its brokers in a script.
struct Trial {
    cluster: Script,
    role: Role,
    victim: usize,
    survivors: [usize; 2],
}

/// Runs a script once for each role.
fn for_each_role(script: impl AsyncFnOnce(&Trial) + Copy + 'static) {
    for_each_role_in(|case| case, script);
}

fn for_each_role_in(adapt: fn(ClusterCase) -> ClusterCase, script: impl AsyncFnOnce(&Trial) + Copy + 'static) {
    let mut failures = Vec::new();
    for seed in seeds(1).take(SEEDS_MAX) {
        for role in [Role::ActiveController, Role::OtherVoter, Role::Broker] {
            let (is_combined, quiet) = (role != Role::Broker, ClusterCase::quiet(seed));
            let case = adapt(ClusterCase { is_combined, shards: 3, topics: Vec::new(), rest_ms: 0, ..quiet });
            let report = case.run_script(async move |cluster| script(&Trial::begin(cluster, role).await).await);
            failures.extend(report.violations.iter().take(5).map(|what| format!("seed {seed}, {role:?}: {what}")));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

fn node_id(broker: usize) -> NodeId {
    NodeId(i32::try_from(broker + 1).expect("brokers are few"))
}

impl Trial {
    async fn begin(cluster: Script, role: Role) -> Self {
        (0..3)
            .map(|it| cluster.machine(it))
            .chain([cluster.controller().machine()])
            .for_each(|it| it.end_long_stalls());
        let active = (0..3).find(|broker| node_id(*broker) == cluster.controller().id()).unwrap_or(0);
        let victim = (active + usize::from(role == Role::OtherVoter)) % 3;
        let trial = Self { cluster, role, victim, survivors: [(victim + 1) % 3, (victim + 2) % 3] };
        trial.create(MOVED.0, 2).await;
        trial
    }

    /// Creates a topic whose leaders take turns, from the victim on.
    async fn create(&self, name: &'static str, partitions: usize) {
        let replicas = Vec::from_iter((0..partitions).map(|index| [0, 1, 2].map(|at| (self.victim + index + at) % 3)));
        self.cluster.create(name, &Vec::from_iter(replicas.iter().map(|it| &it[..])), &TWO_IN_SYNC).await;
        self.sleep_ms(SETTLE_MS).await;
    }

    fn now(&self) -> Monotonic {
        self.cluster.executor().now()
    }

    fn ms_since(&self, since: Monotonic) -> u64 {
        self.now().since_ns(since) / 1_000_000
    }

    async fn sleep_ms(&self, ms: u64) {
        self.cluster.executor().sleep_ms(ms).await;
    }

    /// All topics, as the first survivor describes them.
    async fn metadata(&self) -> MetadataResponse {
        self.cluster.call(self.survivors[0], 12, &MetadataRequest { topics: None, ..Default::default() }).await
    }

    /// Notes a violation unless a figure is in its range. The script goes on.
    #[expect(clippy::print_stdout, reason = "the figures are quoted in the documents")]
    fn expect(&self, what: &str, figure: u64, range: RangeInclusive<u64>) {
        println!("{what}, {:?}: {figure}", self.role);
        if !range.contains(&figure) {
            self.cluster.violation(format!("{what}: {figure} is not in {range:?}"));
        }
    }
}
