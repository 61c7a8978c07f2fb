//! Self-healing, and each of its guards.

use corelane_core::base::NodeId;
use corelane_core::metadata::healing::{self, AFTER_MS, DIVERGED, OBSTACLE, STATUS, THROTTLE};
use corelane_core::metadata::operations::{self, BALANCE, STATE, node_key, record};
use corelane_core::metadata::{BrokerRegistration, ConfigResource, ConfigResourceKind};

use super::{TOPIC, World, directory, ids};
use crate::controller::maintenance::REQUEST;
use crate::controller::mover::healer::{Healer, admit};
use crate::controller::mover::partitions;
use crate::controller::mover::sizes::{SizeReports, to_requests};
use crate::controller::registration::controller_record;
use crate::controller::{ConfigAlteration, ConfigOperation, Context, activation_records, alter_configs};
use crate::planner::Room;
use crate::quorum::Member;

const WAIT_STEPS: usize = 10;
const ENOUGH_STEPS: usize = 2 * WAIT_STEPS;
/// The size of partition 0. The others have a hundredth of it.
const LOG_BYTES: u64 = 1 << 30;
const VOTER: NodeId = NodeId(100);

/// Brokers 1 to 5 under a dedicated controller. Partition 0 is on 1, 2 and 3, and partition 1 on 4 and 3.
struct Cluster {
    world: World,
    healer: Healer,
    members: Vec<Member>,
    room: Room,
}

impl Cluster {
    fn off() -> Self {
        let mut world = World::serving(true);
        world.start(5, false);
        world.add_partition(&[4, 3]);
        let members = vec![Member { id: VOTER, directory_id: directory(1, 100), is_voter: true, is_live: true }];
        let mut cluster = Self { world, healer: Healer::default(), members, room: Room::of_one_disk(1 << 40) };
        cluster.register_voter(VOTER, true);
        for id in 1..=5 {
            cluster.edit(id, |it| it.features.extend([operations::feature(), healing::feature()]));
        }
        cluster.steps(2);
        cluster
    }

    fn on() -> Self {
        let mut cluster = Self::off();
        cluster.turn_on();
        cluster
    }

    /// Broker 3 is away, and both partitions are being copied.
    fn copying() -> Self {
        let mut cluster = Self::on();
        cluster.world.fence(3);
        assert_eq!(cluster.steps(ENOUGH_STEPS), [0, 1]);
        cluster
    }

    fn turn_on(&mut self) {
        self.alter("", AFTER_MS, Some("10000")).unwrap();
        self.steps(2);
    }

    fn register_voter(&mut self, id: NodeId, heals: bool) {
        let features = Vec::from_iter(heals.then(healing::feature));
        self.world.write(vec![controller_record(id, directory(1, 100), Vec::new(), features).into()]);
    }

    fn edit(&mut self, id: i32, change: impl Fn(&mut BrokerRegistration)) {
        let mut broker = self.world.broker(id).clone();
        change(&mut broker);
        self.world.write(vec![broker.into()]);
    }

    fn alter(&mut self, broker: &str, name: &str, value: Option<&str>) -> Result<(), String> {
        let resource = ConfigResource { kind: ConfigResourceKind::BROKER, name: broker.to_owned() };
        let operations = vec![(name, value.map_or(ConfigOperation::Delete, |_| ConfigOperation::Set(value)))];
        let wanted = ConfigAlteration { resource, operations, incremental: true };
        let mut decision = alter_configs(&self.world.image, &[wanted], &self.world.config);
        decision.answers.remove(0).map_err(|error| error.message)?;
        let voters = admit(&self.world.image, &self.members, &decision.records).map_err(|error| error.message)?;
        decision.records.extend(voters);
        self.world.write(decision.records);
        Ok(())
    }

    fn store(&mut self, name: &str, value: &str) {
        self.world.write(vec![record(name, Some(value))]);
    }

    fn text(&self, name: &str) -> &str {
        self.world.image.operations().get(name).unwrap_or_default()
    }

    fn fail_over(&mut self) {
        self.world.write(activation_records(&self.world.image, None, &self.world.config));
        self.world.restart_controller();
        self.healer = Healer::default();
    }

    /// Each step takes a second. Returns the partitions that are being copied.
    fn steps(&mut self, count: usize) -> Vec<i32> {
        for _ in 0..count {
            self.world.pass(1_000, &[1, 2, 3, 4, 5]);
            let World { image, config, now, .. } = &self.world;
            let mut reports = SizeReports::default();
            for broker in image.brokers.values().filter(|broker| !broker.fenced) {
                let logs = partitions(image).filter(|(_, _, partition)| partition.isr.contains(&broker.broker_id));
                let logs = logs.map(|(_, at, _)| ((TOPIC, at), if at.0 == 0 { LOG_BYTES } else { LOG_BYTES / 100 }));
                for request in to_requests(broker.broker_id, broker.broker_epoch, logs.collect(), self.room.into()) {
                    reports.add(image, &request, *now);
                }
            }
            let records = self.healer.step(&Context::new(image, config, *now), &self.members, &reports.whole);
            self.world.write(records);
        }
        partitions(&self.world.image).filter(|it| !it.2.adding_replicas.is_empty()).map(|it| it.1.0).collect()
    }

    /// Brings all running replicas into the ISR.
    fn catch_up(&mut self, index: i32) {
        let replicas = self.world.partition(index).replicas.iter().map(|id| id.0);
        let isr = Vec::from_iter(replicas.filter(|id| !self.world.broker(*id).fenced));
        self.world.ask(self.world.isr_change(index, &isr));
    }

    fn has_3(&self, index: i32) -> bool {
        self.world.partition(index).replicas.contains(&NodeId(3))
    }

    /// Broker 2 gets partition 0 although it is out of sync. The log keeps `kept` records of that.
    fn elect_uncleanly(&mut self, kept: Option<usize>) {
        self.world.set("min.insync.replicas", "1");
        self.world.change_isr(&[1]);
        self.world.fence(1);
        self.world.kept = kept;
        self.world.elect(1, &[0]);
        assert!(kept.is_some() || self.world.partition(0).leader == Some(NodeId(2)));
        self.world.beat(1);
    }
}

#[test]
fn nothing_is_stored_or_moved_while_it_is_off() {
    let mut cluster = Cluster::off();
    cluster.world.fence(3);
    cluster.elect_uncleanly(None);
    assert!(cluster.steps(ENOUGH_STEPS).is_empty() && cluster.world.image.operations().0.is_empty());
}

#[test]
fn a_replica_is_added_after_the_stated_time_and_then_one_is_dropped() {
    let mut cluster = Cluster::on();
    cluster.alter("", THROTTLE, Some("7")).unwrap();
    cluster.world.fence(3);
    assert!(cluster.steps(WAIT_STEPS).is_empty() && cluster.text(STATUS).contains("Node 3 is away"));
    assert_eq!(cluster.steps(2), [0, 1]);
    assert_eq!(cluster.world.image.operations().healing_rate(), Some(7));
    cluster.steps(2 * ENOUGH_STEPS);
    assert!(cluster.has_3(0) && cluster.text(OBSTACLE).contains(THROTTLE));
    (0..2).for_each(|index| cluster.catch_up(index));
    assert!(cluster.steps(2).is_empty() && !cluster.has_3(0) && cluster.world.partition(0).isr.len() == 3);
    assert!(cluster.text(STATUS).contains("cluster remove 3") && cluster.world.broker(3).fenced);
    assert_eq!(cluster.world.image.operations().healing_rate(), None);

    // The healed node does not count as a second absent one.
    cluster.fail_over();
    cluster.world.fence(2);
    assert!(cluster.steps(ENOUGH_STEPS).contains(&0));
}

#[test]
fn a_return_or_a_failover_restarts_the_wait_but_not_the_work() {
    let mut cluster = Cluster::on();
    cluster.world.fence(3);
    cluster.steps(WAIT_STEPS - 1);
    cluster.world.beat(3);
    cluster.steps(1);
    cluster.world.fence(3);
    assert!(cluster.steps(WAIT_STEPS - 1).is_empty());
    cluster.fail_over();
    assert!(cluster.steps(WAIT_STEPS + 1).is_empty());
    cluster.fail_over();
    assert_eq!(cluster.steps(1), [0, 1]);
}

#[test]
fn each_obstacle_stops_everything_and_is_named() {
    type Change = fn(&mut Cluster);
    let lose_voter: Change = |it| {
        it.register_voter(NodeId(101), true);
        it.members.push(Member { id: NodeId(101), directory_id: directory(2, 100), is_voter: true, is_live: false });
    };
    let cases: [(Change, &str); 10] = [
        (|it| it.world.fence(5), "Several nodes"),
        (lose_voter, "3 and 101"),
        (|it| it.store(&node_key(NodeId(3), STATE), "maintenance"), "Maintenance"),
        (|it| it.store(&node_key(NodeId(5), REQUEST), "restart"), "rolling restart"),
        (|it| it.store(BALANCE, "b"), "A balance"),
        (|it| it.store(&node_key(NodeId(5), STATE), "leaving"), "a removal"),
        (|it| it.register_voter(VOTER, false), "A voter runs"),
        (|it| it.edit(5, |broker| broker.features.clear()), "Node 5 runs"),
        (|it| it.edit(2, |broker| broker.rack = None), "Node 2 has no rack"),
        (|it| it.room = Room::default(), "t-0 and 1 more: too little free space"),
    ];
    for (change, words) in cases {
        let mut cluster = Cluster::on();
        change(&mut cluster);
        cluster.world.fence(3);
        assert!(cluster.steps(ENOUGH_STEPS).is_empty(), "{words}");
        assert!(cluster.text(OBSTACLE).contains(words), "{words}: {}", cluster.text(OBSTACLE));
    }
}

#[test]
fn a_partition_that_cannot_be_healed_holds_up_no_other() {
    let mut cluster = Cluster { room: Room::of_one_disk(LOG_BYTES / 2), ..Cluster::on() };
    for replicas in [&[3, 1][..], &[1, 2, 3, 4, 5]] {
        cluster.world.add_partition(replicas);
    }
    cluster.world.set("min.insync.replicas", "1");
    cluster.world.ask(cluster.world.isr_change(2, &[3]));
    cluster.world.fence(3);
    assert_eq!(cluster.steps(ENOUGH_STEPS), [1]);
    for words in ["t-0: too little free space", "t-2: no leader", "t-3: no other broker"] {
        assert!(cluster.text(OBSTACLE).contains(words), "{}", cluster.text(OBSTACLE));
    }
}

#[test]
fn no_disk_is_filled_beyond_its_warning() {
    let mut cluster = Cluster { room: Room::default(), ..Cluster::on() };
    cluster.room.add_disk(40 * LOG_BYTES, 9 * LOG_BYTES / 2, 0);
    assert!(cluster.room.fits(LOG_BYTES));
    cluster.world.fence(3);
    assert_eq!(cluster.steps(ENOUGH_STEPS), [1]);
}

#[test]
fn a_wait_for_room_neither_throttles_nor_claims_the_moves_of_an_operator() {
    let mut cluster = Cluster { room: Room::of_one_disk(LOG_BYTES / 2), ..Cluster::on() };
    cluster.world.fence(3);
    assert_eq!(cluster.steps(ENOUGH_STEPS), [1]);
    cluster.catch_up(1);
    assert!(cluster.steps(2).is_empty() && cluster.text(OBSTACLE).contains("t-0: too little free space"));
    assert_eq!((cluster.world.image.operations().healing_rate(), cluster.text(STATUS)), (None, ""));
    assert!(cluster.world.image.operations().healing_needs_sizes());

    cluster.world.reassign(Some(&[1, 2, 4]));
    assert!(cluster.steps(2) == [0] && cluster.text(OBSTACLE).contains("An operator is moving"));
    cluster.world.reassign(None);
    cluster.room = Room::of_one_disk(2 * LOG_BYTES);
    assert!(cluster.steps(1).is_empty() && cluster.world.image.operations().healing_rate().is_some());
    assert_eq!(cluster.steps(1), [0]);
    cluster.catch_up(0);
    assert!(cluster.steps(2).is_empty() && !cluster.world.image.operations().healing_needs_sizes());
}

#[test]
fn no_rack_is_given_up() {
    let mut cluster = Cluster::on();
    for (id, rack) in (1..).zip(["a", "b", "c", "a", "b"]) {
        cluster.edit(id, |it| it.rack = Some(rack.into()));
    }
    cluster.world.fence(3);
    assert_eq!(cluster.steps(ENOUGH_STEPS), [1]);
    assert!(cluster.text(OBSTACLE).contains("t-0: a new replica would crowd"));
    cluster.edit(4, |it| it.rack = Some("c".into()));
    cluster.steps(1);
    assert_eq!(cluster.world.partition(0).adding_replicas, ids(&[4]));
}

#[test]
fn an_unclean_election_counts_across_a_failover_until_all_are_in_sync() {
    for kept in [None, Some(1)] {
        let mut cluster = Cluster::on();
        cluster.world.fence(3);
        cluster.elect_uncleanly(kept);
        cluster.catch_up(0);
        cluster.fail_over();
        assert_eq!(cluster.steps(ENOUGH_STEPS), [1]);
        assert!(cluster.text(OBSTACLE).contains("t-0: an unclean election"));
        cluster.world.beat(3);
        cluster.catch_up(0);
        cluster.steps(2);
        assert_eq!(cluster.text(DIVERGED), "none");
    }
}

#[test]
fn an_unclean_election_during_the_copy_keeps_the_absent_replica() {
    let mut cluster = Cluster::copying();
    cluster.elect_uncleanly(None);
    cluster.catch_up(0);
    assert!(cluster.has_3(0) && cluster.world.partition(0).isr.len() == 3);
    assert!(!cluster.steps(ENOUGH_STEPS).contains(&0) && cluster.has_3(0));
}

#[test]
fn an_earlier_absence_is_healed_only_if_the_controller_has_seen_all_of_it() {
    for (has_failover, is_unclean) in [(false, false), (true, false), (false, true)] {
        let mut cluster = Cluster::off();
        cluster.world.fence(3);
        if has_failover {
            cluster.fail_over();
        }
        if is_unclean {
            cluster.elect_uncleanly(None);
        }
        cluster.turn_on();
        assert_eq!(cluster.steps(ENOUGH_STEPS).is_empty(), has_failover || is_unclean);
    }
}

#[test]
fn the_time_under_an_older_controller_is_not_trusted() {
    let mut cluster = Cluster::on();
    cluster.world.fence(3);
    cluster.register_voter(VOTER, false);
    cluster.fail_over();
    cluster.register_voter(VOTER, true);
    assert!(cluster.steps(ENOUGH_STEPS).is_empty() && cluster.text(OBSTACLE).contains("cannot be ruled out"));
}

#[test]
fn a_node_that_returns_keeps_the_replicas_that_catch_up_first() {
    let mut cluster = Cluster::copying();
    cluster.world.beat(3);
    cluster.world.change_isr(&[1, 2, 3]);
    assert_eq!(cluster.steps(2), [1]);
    assert_eq!(cluster.world.partition(0).replicas, ids(&[1, 2, 3]));
}

#[test]
fn a_second_loss_cancels_only_the_copies_to_that_node() {
    let mut cluster = Cluster::copying();
    cluster.world.fence(2);
    assert!(cluster.steps(2).contains(&0));
    cluster.world.fence(cluster.world.partition(0).adding_replicas[0].0);
    assert!(!cluster.steps(ENOUGH_STEPS).contains(&0) && cluster.has_3(0));
}

#[test]
fn a_removal_takes_the_copies_over() {
    let mut cluster = Cluster::copying();
    cluster.store(&node_key(NodeId(3), STATE), "leaving");
    assert_eq!((cluster.steps(2), cluster.world.image.operations().rebuilding()), (vec![0, 1], None));
}

#[test]
fn turning_it_off_cancels_only_its_own_copies_and_leaves_no_setting() {
    let mut cluster = Cluster::copying();
    assert!(cluster.alter("", healing::REBUILDING, None).is_err());
    cluster.alter("", AFTER_MS, None).unwrap();
    assert!(cluster.steps(3).is_empty() && cluster.has_3(0) && cluster.world.image.operations().0.is_empty());
    cluster.world.reassign(Some(&[1, 2, 4]));
    cluster.turn_on();
    assert_eq!(cluster.steps(ENOUGH_STEPS), [0]);
    cluster.alter("", AFTER_MS, None).unwrap();
    assert_eq!(cluster.steps(3), [0]);
}

#[test]
fn settings_that_would_not_act_are_refused() {
    let mut cluster = Cluster::off();
    for (broker, name, value) in [
        ("", AFTER_MS, "999"),
        ("", AFTER_MS, "soon"),
        ("", THROTTLE, "0"),
        ("", "corelane.self.healing.after", "5000"),
        ("", DIVERGED, "none"),
        ("100", AFTER_MS, "5000"),
    ] {
        assert!(cluster.alter(broker, name, Some(value)).is_err(), "{name}={value}");
    }
    cluster.edit(5, |broker| broker.features.clear());
    assert!(cluster.alter("", AFTER_MS, Some("5000")).unwrap_err().contains("broker 5 runs Kafka"));
    cluster.members.push(Member { id: NodeId(101), directory_id: directory(2, 100), is_voter: true, is_live: true });
    assert!(cluster.alter("", AFTER_MS, Some("5000")).unwrap_err().contains("voter 101 runs Kafka"));
}

#[test]
fn a_tiered_replica_is_rebuilt_only_on_a_broker_with_tiering() {
    let mut cluster = Cluster::on();
    cluster.world.set("remote.storage.enable", "true");
    cluster.world.fence(3);
    assert!(cluster.steps(2 * ENOUGH_STEPS).is_empty() && cluster.text(OBSTACLE).contains("it is tiered"));
    cluster.world.set_tiering(5, true);
    assert_eq!(cluster.steps(ENOUGH_STEPS), [0, 1]);
    assert!((0..2).all(|index| cluster.world.partition(index).adding_replicas == [NodeId(5)]));
}

#[test]
fn offline_replicas_are_rebuilt_after_the_stated_time_for_one_broker_at_a_time() {
    let mut cluster = Cluster::on();
    cluster.world.fail_log(2, 0);
    cluster.world.fail_log(3, 1);
    assert!(cluster.steps(WAIT_STEPS).is_empty() && cluster.text(STATUS).contains("Node 2 has offline replicas"));
    assert_eq!(cluster.steps(ENOUGH_STEPS), [0]);
    assert_eq!(cluster.world.partition(0).removing_replicas, ids(&[2]));
    let new = cluster.world.partition(0).adding_replicas[0].0;
    cluster.world.change_isr(&[1, 3, new]);
    assert_eq!(cluster.steps(3), [1]);
    assert!(cluster.has_3(0) && cluster.text(STATUS).contains("offline replicas of node 3"));

    // The disk comes back.
    cluster.world.assign(3, 1, directory(3, 0));
    cluster.world.ask(cluster.world.isr_change(1, &[4, 3]));
    assert!(cluster.steps(ENOUGH_STEPS).is_empty() && cluster.has_3(1) && cluster.text(STATUS).is_empty());
}

#[test]
fn an_offline_replica_stays_if_it_may_have_the_only_copy_of_records() {
    for is_on_before in [true, false] {
        let mut cluster = if is_on_before { Cluster::on() } else { Cluster::off() };
        cluster.world.fail_log(3, 0);
        cluster.elect_uncleanly(None);
        cluster.world.ask(cluster.world.isr_change(1, &[4]));
        cluster.world.fail_log(4, 1);
        cluster.turn_on();
        assert!(cluster.steps(ENOUGH_STEPS).is_empty());
        for words in ["t-0: an unclean election", "cluster move --offline", "may be the last copy"] {
            assert!(cluster.text(OBSTACLE).contains(words), "{}", cluster.text(OBSTACLE));
        }
    }
}
