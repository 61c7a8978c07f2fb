//! A node that takes itself for the only voter, beside the majority of its cluster.

use corelane_core::limits::FALSE_LEADER_WAIT_MS_MAX;

use super::nodes::{Node, Nodes};
use super::*;

/// Three voters with a topic, and broker 9.
fn cluster() -> Nodes {
    let mut nodes = Nodes::of(3, false);
    nodes.nodes.insert(9, Node::newcomer(broker(9)));
    let leader = nodes.elect();
    nodes.get(leader).commit(&[topic(1)]);
    nodes.run(500);
    nodes
}

fn forget_others(nodes: &mut Nodes, id: u8, restarts: usize) {
    nodes.nodes.insert(id, Node::alone(controller(id)));
    for _ in 0..restarts {
        nodes.get(id).restart(controller(id));
    }
}

fn assert_others_go_on(nodes: &mut Nodes, confused: u8) {
    nodes.nodes.remove(&confused);
    let leader = nodes.leader().expect("the majority has a leader");
    assert!(nodes.get(leader).replica.committed().topic("t1").is_some());
    nodes.assert_agree();
}

#[test]
fn a_voter_that_has_forgotten_the_others_stops_and_they_go_on() {
    for id in 1..=3 {
        for restarts in [0, 1, 5] {
            let mut nodes = cluster();
            forget_others(&mut nodes, id, restarts);
            nodes.run(2 * FALSE_LEADER_WAIT_MS_MAX);
            let fault = nodes.get(id).replica.fault();
            assert!(matches!(fault, Some(QuorumFault::ForgottenVoters { .. })), "{id}, {restarts}: {fault:?}");
            assert_others_go_on(&mut nodes, id);
        }
    }
}

/// The followers know nothing to be committed, and the restored leader has the epoch of their records again.
#[test]
fn a_leader_that_lacks_records_of_its_own_epoch_truncates_nobody() {
    let mut nodes = cluster();
    let leader = nodes.elect();
    let before = nodes.status(leader);
    let followers = nodes.followers();
    for id in &followers {
        nodes.get(*id).restart(controller(*id));
    }
    forget_others(&mut nodes, leader, usize::try_from(before.epoch.0 - 1).unwrap());
    let restored = nodes.status(leader);
    assert!(restored.epoch == before.epoch && restored.log_end < before.log_end);
    nodes.run(2 * FALSE_LEADER_WAIT_MS_MAX);
    assert_others_go_on(&mut nodes, leader);
}

/// The restored leader has written more in the epoch of the others' last records. It leads that epoch, or the next.
#[test]
fn nobody_continues_its_log_with_another_history() {
    for (later_epochs, do_followers_restart) in [(0, true), (1, true), (0, false), (1, false)] {
        let mut nodes = cluster();
        let leader = nodes.elect();
        let before = nodes.status(leader);
        let followers = nodes.followers();
        nodes.nodes.remove(&leader);
        nodes.run(20);
        for id in followers.into_iter().filter(|id| do_followers_restart && *id != 9) {
            nodes.get(id).restart(controller(id));
        }
        forget_others(&mut nodes, leader, usize::try_from(before.epoch.0 - 1).unwrap());
        for number in 2..20 {
            nodes.get(leader).commit(&[topic(number)]);
        }
        for _ in 0..later_epochs {
            nodes.get(leader).restart(controller(leader));
        }
        assert!(nodes.status(leader).log_end > before.log_end);
        nodes.run(500);
        for (id, node) in nodes.nodes.iter().filter(|(id, _)| **id != leader) {
            assert_eq!(node.replica.status().log_end, before.log_end, "node {id}, {later_epochs} epochs later");
        }
        nodes.nodes.remove(&leader);
        nodes.run(FALSE_LEADER_WAIT_MS_MAX);
        assert_others_go_on(&mut nodes, leader);
    }
}

#[test]
fn a_leader_without_a_majority_does_not_stop_the_only_voter_of_a_later_epoch() {
    let mut nodes = cluster();
    let leader = nodes.elect();
    let id = nodes.followers()[0];
    nodes.nodes.retain(|other, _| *other == leader);
    forget_others(&mut nodes, id, 5);
    nodes.run(20_000);
    assert_eq!((nodes.get(id).replica.fault().cloned(), nodes.leader()), (None, Some(id)));
}

#[test]
fn a_recovered_voter_and_its_former_voters_leave_each_other_alone() {
    // An old directory has no record of the recovery.
    for is_recorded in [true, false] {
        let mut nodes = cluster();
        let leader = nodes.elect();
        let before = nodes.status(leader);
        let id = nodes.followers()[0];
        let quorum = QuorumConfig { recovers: true, ..QuorumConfig::default() };
        nodes.get(id).restart(ReplicaConfig { quorum, ..controller(id) });
        let epoch = nodes.status(id).epoch;
        if is_recorded {
            nodes.get(id).replica.set_recovered_in(epoch);
        }
        nodes.run(20_000);
        let recovered = &nodes.get(id).replica;
        assert_eq!((recovered.fault(), recovered.active_epoch()), (None, Some(epoch)));
        assert_eq!(nodes.status(leader), before);
        assert_others_go_on(&mut nodes, id);
    }
}

#[test]
fn a_controller_without_a_vote_does_not_keep_the_epoch_of_a_false_leader() {
    let mut nodes = cluster();
    nodes.nodes.insert(4, Node::newcomer(controller(4)));
    nodes.run(500);
    let epoch = nodes.status(4).epoch;
    nodes.isolated.extend([2, 3]);
    forget_others(&mut nodes, 1, 9);
    let false_epoch = nodes.status(1).epoch;
    nodes.run(10_000);
    assert!(nodes.get(4).replica.false_leader.deadline().is_some(), "it has met the false leader");
    assert_eq!(nodes.get(4).state.as_ref().map(|(written, _)| written.epoch), Some(epoch));
    nodes.nodes.remove(&1);
    nodes.isolated.clear();
    nodes.run(2 * FALSE_LEADER_WAIT_MS_MAX);
    assert_others_go_on(&mut nodes, 1);
    assert!(!nodes.get(4).replica.false_leader.is(NodeId(1), false_epoch), "a repaired node may win that epoch");
}

#[test]
fn a_broker_that_finds_no_leader_with_its_records_ends() {
    let mut nodes = cluster();
    nodes.nodes.retain(|id, _| *id == 9);
    forget_others(&mut nodes, 1, 5);
    nodes.run(FALSE_LEADER_WAIT_MS_MAX - 1_000);
    let broker = &nodes.get(9).replica;
    assert_eq!((broker.fault(), broker.leader()), (None, None));
    nodes.run(3_000);
    assert!(matches!(nodes.get(9).replica.fault(), Some(QuorumFault::LostRecords { .. })));
}

#[test]
fn a_broker_ends_only_if_most_controllers_have_another_cluster_id() {
    let mut nodes = cluster();
    for id in [1, 2] {
        nodes.get(id).replica.config.node.cluster_id = "other".into();
        nodes.get(9).restart(ReplicaConfig { listener: "FIRST".into(), ..broker(9) });
        nodes.run(20_000);
        assert_eq!(nodes.get(9).replica.fault().is_some(), id == 2);
        nodes.isolated.insert(3);
    }
}

#[test]
#[should_panic(expected = "a controller's epoch never falls")]
fn an_epoch_that_falls_is_noticed() {
    let mut nodes = cluster();
    let id = nodes.followers()[0];
    let replica = &mut nodes.get(id).replica;
    for step in [1, -1] {
        replica.state.epoch.0 += step;
        replica.run_timers();
    }
}
