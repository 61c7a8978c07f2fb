//! Decisions on evidence, before the end of a session.

use corelane_core::failover::{Evidence, Suspicion};
use corelane_core::replication::PartitionKey;

use super::*;

impl World {
    fn fast(has_elr: bool) -> Self {
        let mut world = Self::serving(has_elr);
        world.config.cluster.has_fast_failover = true;
        world
    }

    fn lose(&mut self, id: i32, evidence: Evidence) {
        self.lose_writer(id, evidence, Some(&[]));
    }

    /// `written` has the partitions in the broker's report of writes.
    fn lose_writer(&mut self, id: i32, evidence: Evidence, written: Option<&[i32]>) {
        let key = |index: &i32| PartitionKey { topic: TOPIC, index: PartitionIndex(*index) };
        let written = written.map(|indexes| indexes.iter().map(key).collect());
        let lost = Suspicion { node: NodeId(id), broker_epoch: self.epoch(id), evidence: Some(evidence) };
        let records =
            self.control.fence_early(&Context::new(&self.image, &self.config, self.now), lost, written.as_ref());
        self.write(records);
    }
}

#[test]
fn silence_fences_only_in_a_cluster_with_an_elr() {
    for (has_elr, evidence, state) in [
        (true, Evidence::Silent, "2 23 - -"),
        (false, Evidence::Silent, "1 123 - -"),
        (false, Evidence::Closed, "2 23 - -"),
    ] {
        let mut world = World::fast(has_elr);
        world.lose(1, evidence);
        assert_eq!(world.state(), state);
    }
}

#[test]
fn an_unclean_election_waits_for_the_whole_session() {
    for (has_elr, has_new_controller) in [(true, false), (true, true), (false, false), (false, true)] {
        let mut world = World::fast(has_elr);
        world.set("min.insync.replicas", "1");
        world.set("unclean.leader.election.enable", "true");
        world.change_isr(&[1]);
        world.fence(2);
        world.beat(1);
        world.lose(1, Evidence::Closed);
        if has_new_controller {
            world.restart_controller();
        }
        world.beat(2);
        world.pass(SESSION_MS - 1, &[2, 3, 4]);
        assert_eq!(world.partition(0).leader, None);
        world.pass(2, &[2, 3, 4]);
        assert_eq!(world.partition(0).leader, Some(NodeId(2)));
    }
}

#[test]
fn only_the_successor_on_the_same_directories_registers_at_once() {
    const DUPLICATE: ErrorCode = ErrorCode::DUPLICATE_BROKER_REGISTRATION;
    let mut world = World::fast(true);
    world.lose(1, Evidence::Closed);
    world.beat(1);
    assert_eq!(world.ask(world.registration(1)).error_code, DUPLICATE, "the first process is alive");
    world.lose(1, Evidence::Closed);
    let stranger = BrokerRegistrationRequest { log_dirs: vec![directory(9, 0)], ..world.registration(1) };
    assert_eq!(world.ask(stranger).error_code, DUPLICATE);
    assert_eq!(world.ask(world.registration(1)).error_code, ErrorCode::NONE);

    world.shut_down(4);
    for (has_fast_failover, expected) in [(false, DUPLICATE), (true, ErrorCode::NONE)] {
        world.config.cluster.has_fast_failover = has_fast_failover;
        let clean = BrokerRegistrationRequest { previous_broker_epoch: world.epoch(4), ..world.registration(4) };
        assert_eq!(world.ask(clean).error_code, expected);
    }
}

#[test]
fn silence_fences_nobody_while_another_broker_is_overdue() {
    let mut world = World::fast(true);
    world.pass(SESSION_MS / 2, &[1, 3, 4]);
    world.lose(1, Evidence::Silent);
    assert_eq!(world.state(), "1 123 - -");
}

#[test]
fn a_silent_leader_keeps_the_partitions_with_recent_writes_for_its_session() {
    for (evidence, written, leaders) in [
        (Evidence::Silent, Some(&[0][..]), [1, 2]),
        (Evidence::Silent, None, [1, 1]),
        (Evidence::Silent, Some(&[2]), [2, 2]),
        (Evidence::Closed, Some(&[0]), [2, 2]),
        (Evidence::Closed, None, [2, 2]),
    ] {
        for has_new_controller in [false, true] {
            let mut world = World::fast(true);
            world.add_partition(&[1, 2, 3]);
            world.add_partition(&[2, 1, 3]);
            world.add_partition(&[1]);
            world.lose_writer(1, evidence, written);
            if has_new_controller {
                world.restart_controller();
            }
            world.pass(SESSION_MS - 1, &[2, 3, 4]);
            let keeps_any = leaders.contains(&1);
            assert_eq!([0, 1].map(|index| world.partition(index).leader), leaders.map(|id| Some(NodeId(id))));
            assert_eq!(world.partition(2).isr, ids(&[2, 3]));
            assert_eq!(world.partition(3).leader.is_some(), keeps_any);
            assert_eq!(world.broker(1).fenced, !keeps_any);
            world.pass(2, &[2, 3, 4]);
            assert_eq!(world.state(), "2 23 - -");
            assert!(world.broker(1).fenced);
        }
    }
}

#[test]
fn silence_never_leaves_acks_all_with_one_copy() {
    for (min_isr, lost, evidence, state) in [
        ("1", 2, Evidence::Silent, "1 12 - -"),
        ("1", 1, Evidence::Silent, "2 12 - -"),
        ("1", 2, Evidence::Closed, "1 1 - -"),
        ("2", 2, Evidence::Silent, "1 1 2 -"),
    ] {
        let mut world = World::fast(true);
        world.set("min.insync.replicas", min_isr);
        world.lose(3, Evidence::Silent);
        assert_eq!(world.state(), "1 12 - -");
        world.lose(lost, evidence);
        assert_eq!(world.state(), state);
    }
}
