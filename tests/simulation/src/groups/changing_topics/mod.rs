//! A topic is created, grown, deleted and created again while the catalogs of shards and nodes lag by seconds.
//!
//! The clients learn of each change from the controller, so they are ahead of the brokers.
//!
//! | right after each change | promise |
//! | --- | --- |
//! | a transaction writes to the newest partition | it gets its marker |
//! | groups fetch their offsets by name, and commit | they get their last commit for this topic, and none for an earlier one |
//! | a new share group is set to `earliest` | its first record is the first of the partition |

mod requests;

use std::net::IpAddr;

use corelane_core::base::{ShardId, TopicId};

use self::requests::Target;
use super::cases::cluster_case;
use super::client::{Client, Environment};
use crate::cluster::faults::Fault;
use crate::cluster::{ClusterCase, Report, Script};
use crate::disk::Crash;
use crate::executor::Slot;
use crate::network::Fate;
use crate::random::Random;

const TOPIC: &str = "changing";
/// They map to different coordinators.
const GROUPS: [&str; 2] = ["readers-0", "readers-1"];
const TRANSACTIONAL_IDS: [&str; 2] = ["writer-0", "writer-1"];
const BROKERS: usize = 3;
const SHARDS: u16 = 2;
const SHARD_LAG_MS_MAX: u64 = 3_000;
/// A node may need two answers of the controller for a change. A later answer would make it suspect the controller.
const ANSWER_LAG_MS_MAX: u64 = 800;
const ROUND_MS_MAX: u64 = 60_000;

/// Runs so many changes of the topic on three brokers.
#[must_use]
pub fn run(seed: u64, rounds: usize) -> Report {
    let mut case = ClusterCase { shards: SHARDS, ..cluster_case(seed) };
    case.settings.push(("transaction.state.log.num.partitions", "2"));
    case.run_script(async move |script| {
        let mut run = Run { random: Random::new(seed, "changing topics"), script, seed, committed: None };
        run.change_topic(Change::Create).await;
        for round in 0..rounds {
            run.round(round).await;
        }
        run.end_lags();
    })
}

/// A share group begins at the end of a log while the controller is down. It must get the record that comes meanwhile.
#[must_use]
pub fn run_without_controller(seed: u64) -> Report {
    cluster_case(seed).run_script(async move |script| {
        let mut run = Run { random: Random::new(seed, "no controller"), script, seed, committed: None };
        run.change_topic(Change::Create).await;
        let target = run.newest_partition();
        let mut client = run.client("producer");
        client.produce_plain(&target).await;
        client.commit_offset(GROUPS[0], 1).await;
        client.join_share_group("workers", &target).await;
        run.script.controller().restart(Some(Crash::Kill), 20_000);
        let fetched = target.clone();
        let worker = run.start("worker".to_owned(), async move |mut client| {
            assert_eq!(client.first_shared_offset("workers", &fetched).await, 1);
        });
        run.script.executor().sleep_ms(8_000).await;
        client.produce_plain(&target).await;
        let asked_at = run.script.executor().now();
        assert_eq!(client.fetch_offset(GROUPS[0]).await, Some(1));
        assert!(run.script.executor().now() < asked_at.plus_ms(1_000), "OffsetFetch waits for the absent controller");
        worker.wait().await;
    })
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Change {
    Create,
    Grow,
    Recreate,
    /// The same with another leader, while the old one learns of it last.
    RecreateBehindLeader,
}

struct Run {
    script: Script,
    seed: u64,
    random: Random,
    /// The offset that all groups have in the first partition of the present topic.
    committed: Option<i64>,
}

impl Run {
    fn client(&self, name: &str) -> Client {
        let now = self.script.executor().now();
        let environment = Environment {
            network: self.script.network().clone(),
            brokers: self.script.addresses(),
            seed: self.seed,
            calm_at: now,
            give_up_at: now.plus_ms(ROUND_MS_MAX),
        };
        Client::new(environment, name)
    }

    /// Starts a client, and returns the wait for its end.
    fn start(&self, name: String, work: impl AsyncFnOnce(Client) + 'static) -> Slot<()> {
        let client = self.client(&name);
        let ended = Slot::default();
        let ending = ended.clone();
        self.script.executor().spawn_client(name, async move {
            work(client).await;
            ending.fill(());
        });
        ended
    }

    async fn round(&mut self, round: usize) {
        let change = [Change::Grow, Change::Recreate, Change::RecreateBehindLeader][self.random.index(3)];
        if change != Change::RecreateBehindLeader {
            self.draw_lags();
        }
        let mut clients = Vec::new();
        if change != Change::Grow {
            clients.extend(self.start_late_commits());
            self.committed = None;
        }
        if self.random.chance(300) {
            // Coordinators miss the change, or load during it.
            self.script.strike(Fault::Kill { broker: self.random.index(BROKERS), down_ms: self.random.below(1_500) });
        }
        self.change_topic(change).await;
        let target = self.newest_partition();
        let expected = self.committed;
        let next = 100 + i64::try_from(round).expect("rounds are few");
        for group in GROUPS {
            clients.push(self.start(format!("{group} {round}"), async move |mut client| {
                assert_eq!(client.fetch_offset(group).await, expected, "the offset of {group} after {change:?}");
                client.commit_offset(group, next).await;
            }));
        }
        self.committed = Some(next);
        for id in TRANSACTIONAL_IDS {
            let target = target.clone();
            clients.push(self.start(format!("{id} {round}"), async move |mut client| {
                client.produce_plain(&target).await;
                let offset = client.commit_transaction(id, &target).await;
                client.await_stable(&target, offset).await;
            }));
        }
        for client in clients {
            client.wait().await;
        }
        self.check_share_group(round, &target).await;
        self.end_lags();
        self.script.settle().await;
        for group in GROUPS {
            assert_eq!(self.client(group).fetch_offset(group).await, self.committed, "{group} has lost its commit");
        }
    }

    /// Members that read the old topic go on committing for it.
    fn start_late_commits(&self) -> Vec<Slot<()>> {
        let old = self.topic_id();
        let end = self.script.executor().now().plus_ms(SHARD_LAG_MS_MAX);
        let start = |group| {
            self.start(format!("late {group}"), async move |mut client| {
                while client.executor().now() < end {
                    client.commit_by_id(group, old, 1_000).await;
                    client.pause(300).await;
                }
            })
        };
        GROUPS.map(start).into()
    }

    async fn check_share_group(&mut self, round: usize, target: &Target) {
        let group = format!("workers-{round}");
        let mut client = self.client(&group);
        client.join_share_group(&group, target).await;
        self.draw_lags();
        requests::start_at_earliest(self.script.controller(), &group).await;
        assert_eq!(client.first_shared_offset(&group, target).await, 0, "the first record of {group}");
    }

    async fn change_topic(&mut self, change: Change) {
        self.script.executor().trace(format_args!("{change:?} {TOPIC}"));
        let controller = self.script.controller();
        if change == Change::Grow {
            let count = self.newest_partition().index + 2;
            return requests::grow(controller, count).await;
        }
        let mut first = self.random.index(BROKERS);
        if change == Change::RecreateBehindLeader {
            let leader = self.script.leader((TOPIC, 0)).unwrap_or(first);
            self.delay_controller_for(vec![(self.script.machine(leader).address(), ANSWER_LAG_MS_MAX)]);
            // The leader's next answer has this change, and the deletion must wait for the one after it.
            requests::start_at_earliest(controller, &format!("nobody-{}", self.random.bits())).await;
            first = leader + 1;
        }
        if change != Change::Create {
            requests::delete(controller).await;
        }
        if change == Change::Recreate {
            self.script.executor().sleep_ms(self.random.below(2) * self.random.below(500)).await;
        }
        let count = if self.random.chance(700) { 1 } else { 2 };
        let replicas: Vec<_> = (first..first + count).map(|broker| broker % BROKERS).collect();
        self.script.create_unchecked(TOPIC, &[&replicas]).await;
    }

    fn topic_id(&self) -> TopicId {
        self.script.controller().image().topic_id(TOPIC).expect("the topic exists")
    }

    fn newest_partition(&self) -> Target {
        let count = self.script.controller().image().topic(TOPIC).map_or(0, |topic| topic.partition_count());
        let index = i32::try_from(count).expect("partitions are few") - 1;
        Target { script: self.script.clone(), topic_id: self.topic_id(), index }
    }

    fn draw_lags(&mut self) {
        let mut late_nodes: Vec<(IpAddr, u64)> = Vec::new();
        for broker in 0..BROKERS {
            let machine = self.script.machine(broker);
            for shard in (0..SHARDS).map(ShardId) {
                let lag_ms = if self.random.chance(350) { self.random.below(SHARD_LAG_MS_MAX) } else { 0 };
                machine.delay_catalogs(shard, lag_ms);
            }
            if self.random.chance(400) {
                late_nodes.push((machine.address(), self.random.between(ANSWER_LAG_MS_MAX / 2, ANSWER_LAG_MS_MAX)));
            }
        }
        self.delay_controller_for(late_nodes);
    }

    fn end_lags(&self) {
        for broker in 0..BROKERS {
            (0..SHARDS).for_each(|shard| self.script.machine(broker).delay_catalogs(ShardId(shard), 0));
        }
        self.delay_controller_for(Vec::new());
    }

    fn delay_controller_for(&self, nodes: Vec<(IpAddr, u64)>) {
        let controller = self.script.controller().machine().address();
        self.script.network().intercept(move |sent| {
            let late = nodes.iter().find(|(node, _)| sent.to == Some(*node));
            late.filter(|_| sent.from == Some(controller) && !sent.is_request)
                .map_or(Fate::Sent, |&(_, ms)| Fate::Late { ms })
        });
    }
}
