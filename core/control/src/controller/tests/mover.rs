//! Balances and removals, with brokers that copy at once.

use corelane_core::base::{NodeId, PartitionIndex, Uuid};
use corelane_core::limits::{LARGE_MOVE_WEIGHT, MOVES_OF_BROKER_MAX};
use corelane_core::metadata::operations::{
    BALANCE, BALANCED, EXCLUDED, LACKED_ROOM, RATE, STALL, STATE, feature, node_key,
};
use corelane_core::metadata::{ConfigResource, ConfigResourceKind};
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::BrokerRegistrationRequest;

use super::{TOPIC, World, directory, ids};
use crate::controller::mover::progress::{Answer, Work};
use crate::controller::mover::sizes::{Load, SizeReports, to_requests};
use crate::controller::mover::{Mover, VoterChange, partitions};
use crate::controller::placement::Placement;
use crate::controller::registration::controller_record;
use crate::controller::{ConfigAlteration, ConfigOperation, Context, alter_configs, check_voters};
use crate::planner::{Room, Traffic};
use crate::quorum::Member;

const PARTITIONS: i32 = 12;
const LOG_BYTES: u64 = 1 << 30;
const AMPLE: Room = Room::of_one_disk(1 << 40);

/// Four nodes. The first three vote, and have all replicas.
struct Cluster {
    world: World,
    mover: Mover,
    members: Vec<Member>,
    room: Room,
    copied: usize,
    /// The traffic and the disk work that node 1 reports.
    load: Load,
    /// The other nodes cannot read the remote store.
    is_remote_failing: bool,
}

impl Cluster {
    fn new() -> Self {
        let mut world = World::serving(true);
        (1..PARTITIONS).for_each(|_| world.add_partition(&[1, 2, 3]));
        for id in 1..=4 {
            let mut broker = world.broker(id).clone();
            broker.features.push(feature());
            let controller = controller_record(NodeId(id), directory(id, 100), Vec::new(), vec![feature()]);
            world.write(vec![broker.into(), controller.into()]);
        }
        let member = |id| Member { id: NodeId(id), directory_id: directory(id, 0), is_voter: id < 4, is_live: true };
        Self {
            world,
            mover: Mover::default(),
            members: (1..=4).map(member).collect(),
            room: AMPLE,
            copied: 0,
            load: Load::default(),
            is_remote_failing: false,
        }
    }

    fn alter(&mut self, operations: Vec<(&str, ConfigOperation<'_>)>, incremental: bool) -> Result<(), String> {
        let resource = ConfigResource { kind: ConfigResourceKind::BROKER, name: String::new() };
        let (image, wanted) = (&self.world.image, ConfigAlteration { resource, operations, incremental });
        let mut decision = alter_configs(image, &[wanted], &self.world.config);
        decision.answers.remove(0).map_err(|error| error.message)?;
        check_voters(image, &self.members, &decision.records).map_err(|error| error.message)?;
        self.world.write(decision.records);
        Ok(())
    }

    fn set(&mut self, name: &str, value: &str) -> Result<(), String> {
        self.alter(vec![(name, ConfigOperation::Set(Some(value)))], true)
    }

    fn remove(&mut self, id: i32) -> Result<(), String> {
        self.set(&node_key(NodeId(id), STATE), "leaving")
    }

    fn get(&self, name: &str) -> Option<&str> {
        self.world.image.operations().get(name)
    }

    fn load_of(&self, id: NodeId) -> Load {
        if id == NodeId(1) {
            Load { room: self.room, ..self.load.clone() }
        } else {
            Load { is_remote_failing: self.is_remote_failing, ..self.room.into() }
        }
    }

    fn balance_without(&mut self, topics: &str) -> Result<(), String> {
        self.alter(
            vec![(BALANCE, ConfigOperation::Set(Some("b"))), (EXCLUDED, ConfigOperation::Set(Some(topics)))],
            true,
        )
    }

    /// Each step takes a second.
    fn steps(&mut self, count: usize) {
        for _ in 0..count {
            self.world.now = self.world.now.plus_ms(1_000);
            let (World { image, config, now, .. }, mut reports) = (&self.world, SizeReports::default());
            for broker in image.brokers.values().filter(|broker| !broker.fenced) {
                let logs = partitions(image).filter(|(_, _, partition)| partition.isr.contains(&broker.broker_id));
                let logs = logs.map(|(_, index, _)| ((TOPIC, index), LOG_BYTES)).collect();
                for request in to_requests(broker.broker_id, broker.broker_epoch, logs, self.load_of(broker.broker_id))
                {
                    reports.add(image, &request, *now);
                }
            }
            let records = self.mover.step(&Context::new(image, config, *now), &self.members, &reports.whole);
            self.world.write(records);
            let (id, is_voter) = match self.mover.voter_change.take() {
                Some(VoterChange::Add(request)) => (request.voter_id, true),
                Some(VoterChange::Remove(request)) => (request.voter_id, false),
                None => continue,
            };
            self.members.iter_mut().find(|member| member.id.0 == id).unwrap().is_voter = is_voter;
            assert!(self.voters().len() >= 3);
        }
    }

    fn moving(&self) -> Vec<i32> {
        (0..PARTITIONS).filter(|index| !self.world.partition(*index).adding_replicas.is_empty()).collect()
    }

    fn voters(&self) -> Vec<i32> {
        self.members.iter().filter(|member| member.is_voter).map(|member| member.id.0).collect()
    }

    /// Runs to the end. The controller fails in the step `failover`, of which the log keeps one record.
    fn finish(&mut self, failover: Option<usize>) {
        self.run(failover);
        assert!(!Mover::is_needed(&self.world.image), "{:?}", self.world.image.operations());
    }

    fn run(&mut self, failover: Option<usize>) {
        for step in 0..40 {
            self.world.kept = (failover == Some(step)).then_some(1);
            self.steps(1);
            if failover == Some(step) {
                self.mover = Mover::default();
                self.steps(1);
            }
            for id in ids(&[1, 2, 3, 4]) {
                let moving = self.moving().into_iter().map(|index| self.world.partition(index));
                let copies = moving.filter(|it| it.leader == Some(id) || it.adding_replicas.contains(&id)).count();
                assert!(copies <= MOVES_OF_BROKER_MAX / LARGE_MOVE_WEIGHT, "node {id} takes part in {copies} copies");
            }
            for index in self.moving() {
                let partition = self.world.partition(index);
                let isr: Vec<i32> = partition.isr.iter().chain(&partition.adding_replicas).map(|id| id.0).collect();
                self.world.ask(self.world.isr_change(index, &isr));
                self.copied += 1;
            }
        }
    }

    /// The replicas and the leaderships of each node.
    fn shares(&self) -> [(usize, usize); 4] {
        let all = || partitions(&self.world.image).map(|(_, _, partition)| partition);
        [1, 2, 3, 4].map(NodeId).map(|id| {
            (all().filter(|it| it.replicas.contains(&id)).count(), all().filter(|it| it.leader == Some(id)).count())
        })
    }
}

#[test]
fn a_balance_outlasts_a_failover_in_any_step() {
    for failover in 0..12 {
        let mut cluster = Cluster::new();
        cluster.set(BALANCE, "b").unwrap();
        cluster.set(RATE, "7").unwrap();
        assert_eq!(cluster.world.image.operations().rate(), Some(7));
        cluster.finish(Some(failover));
        assert_eq!((cluster.shares(), cluster.copied), ([(9, 3); 4], 9), "step {failover}");
        assert_eq!((cluster.get(BALANCED), cluster.world.image.operations().rate()), (Some("b"), None));
    }
}

#[test]
fn a_removal_outlasts_a_failover_in_any_step() {
    for failover in 0..12 {
        let mut cluster = Cluster::new();
        cluster.remove(1).unwrap();
        let placed = Placement::new(&cluster.world.image).choose(8, 3, 0).unwrap();
        assert!(placed.iter().all(|partition| !partition.replicas.contains(&NodeId(1))));
        cluster.finish(Some(failover));
        assert_eq!(cluster.shares(), [(0, 0), (12, 4), (12, 4), (12, 4)], "step {failover}");
        assert_eq!(cluster.voters(), [2, 3, 4]);
        let world = &mut cluster.world;
        assert!(world.image.broker(NodeId(1)).is_none() && world.image.is_controller_removed(NodeId(1)));
        assert_eq!(world.ask(world.registration(1)).error_code, ErrorCode::BROKER_ID_NOT_REGISTERED);
        let successor = BrokerRegistrationRequest { log_dirs: vec![Uuid([200; 16])], ..world.registration(1) };
        assert_eq!(world.ask(successor).error_code, ErrorCode::NONE);
    }
}

#[test]
fn a_dead_node_loses_its_vote_before_its_replicas() {
    let mut cluster = Cluster::new();
    cluster.world.fence(1);
    cluster.members[0].is_live = false;
    cluster.remove(1).unwrap();
    cluster.steps(2);
    assert_eq!((cluster.voters(), cluster.shares()[0]), (vec![2, 3, 4], (12, 0)));
    cluster.finish(None);
}

#[test]
fn a_cancellation_ends_the_copies_and_the_throttle() {
    for (name, value) in [(BALANCE.to_owned(), "b"), (node_key(NodeId(1), STATE), "leaving")] {
        let mut cluster = Cluster::new();
        cluster.set(&name, value).unwrap();
        cluster.steps(2);
        cluster.alter(Vec::new(), false).unwrap();
        assert!(!cluster.moving().is_empty(), "AlterConfigs leaves operations alone");
        cluster.alter(vec![(&name, ConfigOperation::Delete)], true).unwrap();
        assert!(cluster.moving().is_empty() && cluster.world.image.operations().rate().is_none());
        cluster.finish(None);
        assert_eq!((cluster.copied, cluster.get(BALANCED)), (0, None));
    }
}

#[test]
fn a_balance_says_that_it_has_lacked_room() {
    let mut cluster = Cluster::new();
    let (full, small_disks) = (Room::of_one_disk(LOG_BYTES - 1), Room { disk_bytes: LOG_BYTES - 1, ..AMPLE });
    for (room, outcome) in [(full, (0, Some("true"))), (small_disks, (0, Some("true"))), (AMPLE, (9, None))] {
        cluster.room = room;
        cluster.set(BALANCE, "b").unwrap();
        cluster.finish(None);
        assert_eq!((cluster.copied, cluster.get(LACKED_ROOM)), outcome);
    }
}

#[test]
fn each_stall_has_its_cause() {
    let stall = |cluster: &mut Cluster, steps| {
        cluster.steps(steps);
        cluster.get(STALL).unwrap_or_default().to_owned()
    };
    let mut cluster = Cluster { room: Room::of_one_disk(LOG_BYTES), ..Cluster::new() };
    cluster.remove(1).unwrap();
    assert!(stall(&mut cluster, 5).contains("does not fit") && cluster.moving().is_empty());
    cluster.room = AMPLE;
    assert_eq!(stall(&mut cluster, 5), "");
    assert!(stall(&mut cluster, 40).contains("--throttle"));
    cluster.room = Room::default();
    assert!(stall(&mut cluster, 5).contains("on node 4 is full"));
    cluster.world.fence(4);
    assert!(stall(&mut cluster, 5).contains("Node 4 is down"));
}

#[test]
fn tiered_replicas_wait_for_a_broker_that_reads_the_store() {
    let mut cluster = Cluster::new();
    cluster.world.set("remote.storage.enable", "true");
    cluster.remove(1).unwrap();
    cluster.steps(5);
    assert!(cluster.get(STALL).unwrap().contains("cannot go to broker 4") && cluster.moving().is_empty());
    cluster.world.set_tiering(4, true);
    cluster.is_remote_failing = true;
    cluster.steps(45);
    assert!(cluster.get(STALL).unwrap().contains("Node 4 cannot read the remote store"));
    cluster.world.set_tiering(4, false);
    cluster.steps(5);
    assert!(cluster.get(STALL).unwrap().contains("Broker 4 has tiered storage off"));
    cluster.world.set_tiering(4, true);
    cluster.finish(None);
}

#[test]
fn a_removal_waits_for_the_absent_broker_of_its_rack_until_the_node_dies() {
    let mut cluster = Cluster::new();
    for (id, rack) in (1..).zip(["a", "b", "c", "b", "a"]) {
        let mut broker = cluster.world.broker(id.min(4)).clone();
        broker.broker_id = NodeId(id);
        broker.rack = Some(rack.to_owned().into());
        broker.fenced = id == 5;
        cluster.world.write(vec![broker.into()]);
    }
    cluster.remove(1).unwrap();
    cluster.steps(30);
    assert!(cluster.get(STALL).unwrap().contains("leave its rack while 5 is away") && cluster.moving().is_empty());
    cluster.world.fence(1);
    cluster.steps(5);
    assert!(!cluster.moving().is_empty());
}

#[test]
fn the_removal_of_a_dead_target_frees_a_balance() {
    let mut cluster = Cluster::new();
    cluster.set(BALANCE, "b").unwrap();
    cluster.steps(2);
    cluster.world.fence(4);
    cluster.remove(4).unwrap();
    cluster.finish(None);
    assert_eq!(Vec::from_iter(cluster.world.image.brokers.keys().copied()), ids(&[1, 2, 3]));
    assert_eq!((cluster.copied, cluster.get(BALANCED)), (0, Some("b")));
}

#[test]
fn impossible_operations_are_refused() {
    let mut cluster = Cluster::new();
    assert!(cluster.remove(9).unwrap_err().contains("no broker 9"));
    assert!(cluster.set(RATE, "0").is_err() && cluster.set(STALL, "x").is_err() && cluster.set(BALANCE, "").is_err());
    cluster.members[0].directory_id = Uuid::ZERO;
    assert!(cluster.remove(1).unwrap_err().contains("kraft.version=1"));
    cluster.remove(4).unwrap();
    assert!(cluster.remove(2).unwrap_err().contains("no other broker"));
    cluster.world.start(3, true);
    assert!(cluster.set(BALANCE, "b").unwrap_err().contains("broker 3 runs Kafka"));
    cluster.world.fence(3);
    assert!(cluster.set(BALANCE, "b").unwrap_err().contains("voter 3 runs Kafka"));
}

#[test]
fn leaders_change_before_the_first_copy_ends() {
    let mut cluster = Cluster::new();
    let busy = Traffic { bytes_in: 0, bytes_out: 1 << 20 };
    cluster.load.traffic = (8..PARTITIONS).map(|index| ((TOPIC, PartitionIndex(index)), busy)).collect();
    cluster.set(BALANCE, "b").unwrap();
    cluster.steps(2);
    assert!(cluster.shares()[0].1 < 12 && !cluster.moving().is_empty(), "{:?}", cluster.shares());
    cluster.finish(None);
    let leaders = Vec::from_iter((8..PARTITIONS).filter_map(|index| cluster.world.partition(index).leader));
    assert!(ids(&[1, 2, 3, 4]).iter().all(|id| leaders.contains(id)), "{leaders:?}");
}

#[test]
fn the_progress_covers_waiting_copies_and_disks() {
    let work = |partitions| Work { partitions, bytes: partitions * LOG_BYTES };
    let mut cluster = Cluster::new();
    cluster.load.disk_work = work(1);
    cluster.set(BALANCE, "b").unwrap();
    cluster.steps(3);
    let answer = Answer::of(&cluster.mover.answer.to_response());
    assert_eq!((cluster.moving().len(), answer.progress.left, answer.are_disks_due), (4, work(10), false));
    cluster.run(None);
    let answer = Answer::of(&cluster.mover.answer.to_response());
    assert_eq!((answer.progress.percent(), answer.are_disks_due, cluster.get(BALANCED)), (90, true, None));
    cluster.load = Load { lacks_disk_room: true, ..Load::default() };
    cluster.finish(None);
    assert_eq!(cluster.get(LACKED_ROOM), Some("true"));
}

#[test]
fn an_excluded_topic_stays_unless_its_node_leaves() {
    let mut cluster = Cluster::new();
    let name = cluster.world.image.topic_by_id(TOPIC).unwrap().name.clone();
    let before = cluster.shares();
    assert!(cluster.balance_without("typo").unwrap_err().contains("no topic"));
    assert!(cluster.set(EXCLUDED, &name).unwrap_err().contains("begins a balance"));
    cluster.balance_without(&name).unwrap();
    assert!(cluster.set(EXCLUDED, "other").unwrap_err().contains("--cancel"));
    cluster.finish(Some(0));
    assert_eq!((cluster.shares(), cluster.get(EXCLUDED)), (before, None));

    cluster.balance_without(&name).unwrap();
    cluster.remove(1).unwrap();
    cluster.finish(None);
    assert_eq!(cluster.shares()[0], (0, 0));
}

#[test]
fn a_missing_rack_stalls_a_running_balance_and_refuses_a_new_one() {
    let mut cluster = Cluster::new();
    cluster.set(BALANCE, "b").unwrap();
    for id in 1..=4 {
        let mut broker = cluster.world.broker(id).clone();
        broker.rack = (id < 4).then(|| id.to_string().into());
        cluster.world.write(vec![broker.into()]);
    }
    cluster.steps(5);
    assert!(cluster.get(STALL).unwrap().contains("broker 4 has no rack") && cluster.moving().is_empty());
    cluster.alter(vec![(BALANCE, ConfigOperation::Delete)], true).unwrap();
    assert!(cluster.set(BALANCE, "c").unwrap_err().contains("broker 4 has no rack"));
}

/// Such a report may lack moves between disks, because the last balance has excluded their topics.
#[test]
fn a_balance_does_not_end_on_reports_from_before_it() {
    let mut cluster = Cluster::new();
    cluster.set(BALANCE, "b").unwrap();
    cluster.finish(None);
    let mut reports = SizeReports::default();
    for broker in cluster.world.image.brokers.values() {
        for request in to_requests(broker.broker_id, broker.broker_epoch, Vec::new(), AMPLE.into()) {
            reports.add(&cluster.world.image, &request, cluster.world.now);
        }
    }
    cluster.set(BALANCE, "c").unwrap();
    let context = Context::new(&cluster.world.image, &cluster.world.config, cluster.world.now);
    for _ in 0..3 {
        assert_eq!(cluster.mover.step(&context, &cluster.members, &reports.whole), []);
    }
    cluster.finish(None);
}

#[test]
fn a_balance_ends_without_its_offline_replicas() {
    let mut cluster = Cluster::new();
    cluster.world.fail_log(1, 0);
    // Only its broker knows of this one, which is the last in sync.
    cluster.world.ask(cluster.world.isr_change(1, &[1]));
    cluster.load.refused.insert((TOPIC, PartitionIndex(1)));
    cluster.set(BALANCE, "b").unwrap();
    cluster.finish(None);
    assert_eq!((cluster.get(BALANCED), cluster.world.partition(0).replicas[0]), (Some("b"), NodeId(1)));
    assert_eq!(cluster.world.partition(1).replicas, ids(&[1, 2, 3]));

    cluster.remove(1).unwrap();
    cluster.run(None);
    assert!(cluster.get(STALL).is_some_and(|why| why.contains("t-1 has no replica to copy from")));
}
