//! Elections among replicas of which none is known to be complete.

use super::*;
use crate::controller::refusal::explained_leader;
use crate::controller::{UNCLEAN_DRY_RUN, readable_mark};

/// All replicas of partition 0 are down. Broker 3 has led last.
fn after_outage(has_elr: bool) -> World {
    let mut world = World::serving_with(has_elr, true);
    (1..=3).for_each(|id| world.fence(id));
    world.pass(SESSION_MS + 1, &[4]);
    world
}

fn register(world: &mut World, id: i32, previous_broker_epoch: BrokerEpoch) {
    let response = world.ask(BrokerRegistrationRequest { previous_broker_epoch, ..world.registration(id) });
    assert_eq!(response.error_code, ErrorCode::NONE);
}

/// These brokers come back from a crash.
fn recover(world: &mut World, brokers: &[i32]) {
    for id in brokers {
        register(world, *id, BrokerEpoch::NONE);
        assert!(!world.beat(*id).is_fenced);
    }
}

#[test]
fn the_last_epoch_counts_first_and_then_the_end() {
    let cases = [
        ([(0, 660), (0, 660), (0, 60)], 1),
        ([(0, 900), (1, 700), (1, 600)], 2),
        ([(1, 5), (1, 5), (1, 5)], 3),
        ([(0, 5), (0, 6), (-1, 0)], 2),
        // Retention has emptied a log.
        ([(0, 60), (-1, 660), (-1, 0)], 2),
        ([(0, 700), (-1, 660), (-1, 0)], 1),
        ([(0, 5), (-1, 660), (4, 50)], 3),
        // One log cannot be read.
        ([(-1, -1), (0, 6), (0, 5)], 2),
    ];
    for has_elr in [true, false] {
        for (ends, winner) in cases {
            let mut world = after_outage(has_elr);
            recover(&mut world, &[1, 2, 3]);
            let leaders = Vec::from_iter((1..).zip(ends).map(|(id, (epoch, end))| world.report(id, epoch, end)));
            assert_eq!(leaders, [None, None, Some(winner)], "{ends:?}");
            assert_eq!(world.state(), format!("{winner} {winner} - -"));
            assert_eq!(world.control.elections().unclean, 1);
            let warning = world.control.take_warnings().concat();
            assert!(warning.contains(&format!("t-0, which may lose records: broker {winner} (")), "{warning}");
        }
    }
}

#[test]
fn nobody_leads_without_the_log_of_the_last_known_leader() {
    for has_elr in [true, false] {
        let mut world = after_outage(has_elr);
        recover(&mut world, &[1, 2]);
        assert_eq!([world.report(1, 0, 9), world.report(2, 0, 9)], [None, None]);
        recover(&mut world, &[3]);
        assert_eq!(world.report(3, -1, -1), None);
        assert_eq!(world.report(3, 0, 1), Some(1));
    }
}

#[test]
fn a_recovering_replica_is_awaited_also_by_the_next_controller() {
    let mut world = after_outage(true);
    recover(&mut world, &[3]);
    world.report(3, 0, 1);
    register(&mut world, 2, BrokerEpoch::NONE);
    assert_eq!(world.report(3, 0, 1), None);
    world.restart_controller();
    for _ in 0..5 {
        assert_eq!(world.report(3, 0, 1), None);
        world.pass(SESSION_MS / 2, &[2, 3, 4]);
    }
    world.beat(2);
    // The log drops the first election.
    world.kept = Some(0);
    assert_eq!([world.report(2, 0, 9), world.report(2, 0, 9)], [None, Some(2)]);
}

#[test]
fn a_replica_that_is_down_is_awaited_only_if_it_has_reported_more() {
    for (end, leader) in [(5, Some(3)), (6, None)] {
        let mut world = after_outage(true);
        recover(&mut world, &[2, 3]);
        world.report(2, 0, end);
        world.pass(SESSION_MS + 1, &[3, 4]);
        assert_eq!(world.report(3, 0, 5), leader);
    }
}

#[test]
fn a_report_counts_only_in_its_broker_epoch_and_its_leader_epoch() {
    let mut world = after_outage(true);
    recover(&mut world, &[2, 3]);
    let early = world.reports(2, 0, 9);
    world.ask(early.clone());
    world.pass(SESSION_MS + 1, &[3, 4]);
    recover(&mut world, &[2]);
    assert_eq!(world.ask(early).error_code, ErrorCode::STALE_BROKER_EPOCH);
    let mut outdated = world.reports(2, 0, 9);
    outdated.topics[0].partitions[0].current_leader_epoch -= 1;
    world.ask(outdated);
    assert_eq!([world.report(3, 0, 5), world.report(4, 0, 9), world.report(2, 0, 1)], [None, None, Some(3)]);
}

#[test]
fn after_the_last_leader_has_lost_its_log_all_replicas_are_awaited() {
    for (has_elr, is_restored) in [(true, true), (true, false), (false, true), (false, false)] {
        let mut world = after_outage(has_elr);
        recover(&mut world, &[2]);
        let stopped_in = BrokerEpoch(world.epoch(3).0 - i64::from(is_restored));
        register(&mut world, 3, stopped_in);
        if !is_restored {
            world.replace_log(3, 0);
        }
        world.beat(3);
        assert_eq!(world.state(), "- - - -");
        world.restart_controller();
        world.pass(ELECTION_INTERVAL_MS, &[2, 3, 4]);
        assert_eq!([world.report(2, 0, 5), world.report(3, -1, 0)], [None, None]);
        assert_eq!(world.control.take_warnings().concat().matches("broker 1 is down").count(), 1);
        recover(&mut world, &[1]);
        assert_eq!(world.report(1, 0, 9), Some(1));
    }
}

#[test]
fn an_eligible_replica_leads_in_place_of_one_that_has_lost_its_log() {
    let mut world = after_outage(true);
    let epoch = world.epoch(3);
    register(&mut world, 3, epoch);
    world.replace_log(3, 0);
    world.beat(3);
    world.report(3, -1, 0);
    assert_eq!(world.state(), "- - 2 2");
    world.start(2, true);
    assert_eq!(world.state(), "2 2 - -");
    assert_eq!(world.control.elections().unclean, 0);
}

#[test]
fn a_sole_replica_leads_without_its_log() {
    for has_elr in [true, false] {
        let mut world = World::serving_with(has_elr, true);
        world.add_partition(&[4]);
        world.replace_log(4, 1);
        assert_eq!(world.partition(1).leader, Some(NodeId(4)));
        world.pass(SESSION_MS + 1, &[1, 2, 3]);
        register(&mut world, 4, BrokerEpoch(0));
        world.beat(4);
        assert_eq!(world.partition(1).leader, Some(NodeId(4)));
    }
}

#[test]
fn beside_a_broker_without_reports_the_last_known_leader_leads_with_a_warning() {
    for has_elr in [true, false] {
        let mut world = after_outage(has_elr);
        world.has_reports = false;
        recover(&mut world, &[1]);
        world.has_reports = true;
        recover(&mut world, &[2, 3]);
        assert_eq!(world.state(), "3 3 - -");
        assert!(world.control.take_warnings().concat().contains("not compared"));
    }
}

#[test]
fn the_setting_elects_the_best_replica_that_works() {
    for has_failed_disk in [false, true] {
        let mut world = World::serving_with(true, true);
        world.set("min.insync.replicas", "1");
        world.set("unclean.leader.election.enable", "true");
        world.change_isr(&[1]);
        let offline_log_dirs = if has_failed_disk { world.broker(1).log_dirs.clone() } else { Vec::new() };
        world.ask(BrokerHeartbeatRequest { offline_log_dirs, want_fence: !has_failed_disk, ..world.heartbeat(1) });
        assert_eq!([world.report(1, 0, 9), world.report(2, 0, 5), world.report(3, 0, 6)], [None, None, Some(3)]);
    }
}

#[test]
fn the_setting_elects_the_best_replica_also_on_a_full_disk() {
    let mut world = after_outage(true);
    world.set("unclean.leader.election.enable", "true");
    recover(&mut world, &[1, 2]);
    let offline_log_dirs = vec![directory(2, 0), readable_mark(directory(2, 0))];
    world.ask(BrokerHeartbeatRequest { offline_log_dirs, ..world.heartbeat(2) });
    assert_eq!([world.report(1, 0, 5), world.report(2, 0, 6)], [None, Some(2)]);
}

#[test]
fn turning_the_setting_on_elects_nobody_before_kafka_would() {
    for is_periodic in [true, false] {
        let mut world = after_outage(true);
        recover(&mut world, &[1, 2]);
        world.report(1, 0, 5);
        world.set("unclean.leader.election.enable", "true");
        assert_eq!(world.report(2, 0, 6), None);
        if is_periodic {
            world.pass(ELECTION_INTERVAL_MS, &[1, 2, 4]);
        } else {
            world.fence(4);
            world.beat(4);
        }
        assert_eq!(world.report(2, 0, 6), Some(2));
    }
}

#[test]
fn a_cancelled_reassignment_returns_to_the_best_of_the_old_replicas() {
    for has_elr in [true, false] {
        let mut world = World::serving_with(has_elr, true);
        world.set("unclean.leader.election.enable", "true");
        world.add(Partition {
            replicas: ids(&[1, 2, 4]),
            adding_replicas: ids(&[4]),
            isr: ids(&[4]),
            leader: Some(NodeId(4)),
            directories: [1, 2, 4].map(|id| directory(id, 0)).to_vec(),
            ..Partition::default()
        });
        world.ask(reassignment(&[(1, None)]));
        world.report(1, 0, 5);
        world.report(2, 0, 6);
        assert_eq!(world.partition(1).leader, Some(NodeId(2)));
    }
}

#[test]
fn a_request_elects_the_replica_that_its_dry_run_names() {
    let mut world = after_outage(true);
    recover(&mut world, &[1, 2]);
    world.report(1, 0, 360);
    let dry_run = ElectLeadersRequest { election_type: UNCLEAN_DRY_RUN, topic_partitions: None, timeout_ms: 0 };
    assert!(world.control.awaits_replica(&Context::new(&world.image, &world.config, world.now), &dry_run));
    assert_eq!(world.elect(1, &[0]), [ErrorCode::ELIGIBLE_LEADERS_NOT_AVAILABLE]);
    world.report(2, 0, 660);
    let plan = world.ask(dry_run).replica_election_results.remove(0).partition_result.remove(0);
    assert_eq!(explained_leader(&plan.error_message.unwrap()), Some(NodeId(2)));
    assert_eq!(world.written, []);
    assert_eq!(world.elect(1, &[0, 0]), [ErrorCode::NONE, ErrorCode::ELECTION_NOT_NEEDED]);
    assert_eq!(world.state(), "2 2 - -");
}
