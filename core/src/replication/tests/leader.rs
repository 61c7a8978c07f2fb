//! The leader's view of its replicas, rule by rule.

use super::super::{FollowerFetch, IsrAnswer, IsrChange, LeaderLog, LeaderReplicas, ReplicaRules};
use super::controller::{Controller, View};
use crate::base::{LeaderEpoch, Monotonic, NodeId, Offset};
use crate::limits::REPLICA_COPY_HOLD_MS_MAX;
use crate::metadata::{BrokerEpoch, Partition, PartitionEpoch};
use crate::protocol::ErrorCode;

const ME: NodeId = NodeId(1);
const B: NodeId = NodeId(2);
const C: NodeId = NodeId(3);
const NOW: Monotonic = Monotonic(1_000_000_000_000);
const RULES: ReplicaRules = ReplicaRules { min_isr: 2, lag_ms_max: 30_000 };
const LOG: LeaderLog = LeaderLog { end: Offset(100), high_watermark: Offset(90) };

/// Three live brokers with the epochs 0, 1 and 2; the first leads a partition with this ISR.
fn view(isr: &[NodeId]) -> View {
    let mut view = View::clone(Controller::new(&[ME, B, C], 2).view());
    view.partition.isr = isr.to_vec();
    view
}

fn lead(view: &View) -> LeaderReplicas {
    LeaderReplicas::lead(ME, &view.partition, LOG, None, NOW)
}

fn fetch(replica: NodeId, offset: i64) -> FollowerFetch {
    let broker_epoch = Some(BrokerEpoch(i64::from(replica.0) - 1));
    FollowerFetch {
        replica,
        broker_epoch,
        offset: Offset(offset),
        log_start: Offset(i64::from(replica.0)),
        has_room: true,
    }
}

fn ids(change: Option<IsrChange>) -> Option<Vec<i32>> {
    change.map(|change| change.members.iter().map(|member| member.id.0).collect())
}

fn committed(partition_epoch: i32, isr: &[NodeId]) -> IsrAnswer {
    let partition_epoch = PartitionEpoch(partition_epoch);
    IsrAnswer::Committed { leader_epoch: LeaderEpoch(0), partition_epoch, isr: isr.to_vec() }
}

#[test]
fn the_high_watermark_waits_for_every_replica_in_sync() {
    let view = view(&[ME, B, C]);
    let mut replicas = lead(&view);
    let mut fetched = |replica, offset| {
        replicas.fetched(fetch(replica, offset), Offset(200), &view.image, NOW).unwrap();
        replicas.advance_high_watermark(Offset(200), &RULES, &view.image, NOW);
        replicas.high_watermark().0
    };
    assert_eq!(fetched(B, 150), 90, "nothing is known of C");
    assert_eq!(fetched(C, 95), 95);
    assert_eq!(fetched(C, 200), 150);
    assert_eq!(fetched(B, 120), 150, "it never goes back");
    assert_eq!(replicas.low_watermark(Offset(5), &view.image), Offset(2));
}

#[test]
fn only_a_follower_that_catches_up_holds_local_retention() {
    let view = view(&[ME, B]);
    let mut replicas = lead(&view);
    let later = NOW.plus_ms(REPLICA_COPY_HOLD_MS_MAX);
    let mut needed_after = |fetch, at| {
        replicas.fetched(fetch, Offset(200), &view.image, at).unwrap();
        replicas.oldest_needed(&view.image, at)
    };
    assert_eq!(needed_after(fetch(B, 10), NOW), None, "the high watermark waits for it");
    assert_eq!(needed_after(fetch(C, 40), NOW), Some(Offset(40)));
    assert_eq!(needed_after(fetch(C, 40), later), None, "it is stuck");
    assert_eq!(needed_after(fetch(C, 50), later), Some(Offset(50)));
    assert_eq!(needed_after(FollowerFetch { has_room: false, ..fetch(C, 60) }, later), None);
}

#[test]
fn below_the_minimum_nothing_is_committed() {
    let view = view(&[ME]);
    let mut replicas = lead(&view);
    assert!(!replicas.advance_high_watermark(Offset(200), &RULES, &view.image, NOW));
    assert_eq!(replicas.check_acks_all(&RULES), Err(ErrorCode::NOT_ENOUGH_REPLICAS));
    let alone = Partition { replicas: vec![ME], ..view.partition.clone() };
    let mut alone = LeaderReplicas::lead(ME, &alone, LOG, None, NOW);
    assert!(alone.advance_high_watermark(Offset(200), &RULES, &view.image, NOW), "one replica cannot have two in sync");
    assert_eq!(alone.check_acks_all(&RULES), Ok(()));
}

#[test]
fn new_replicas_raise_the_minimum_only_while_a_replica_is_eligible() {
    let removed = NodeId(9);
    for (adding, eligible, commits) in [
        (vec![B, C], vec![], true),
        (vec![B, C], vec![removed], true),
        (vec![B, C], vec![B], false),
        (vec![C], vec![], false),
    ] {
        let mut view = view(&[ME]);
        view.partition.adding_replicas = adding;
        view.partition.eligible_leader_replicas = eligible;
        let mut replicas = lead(&view);
        assert_eq!(replicas.check_acks_all(&RULES).is_ok(), commits, "{:?}", view.partition);
        assert_eq!(replicas.advance_high_watermark(Offset(200), &RULES, &view.image, NOW), commits);
    }
}

#[test]
fn a_new_replica_that_leaves_the_isr_counts_as_eligible_until_the_record_arrives() {
    let mut view = view(&[ME, B]);
    view.partition.adding_replicas = vec![B, C];
    let mut replicas = lead(&view);
    let later = NOW.plus_ms(2 * RULES.lag_ms_max);
    let change = replicas.shrink(Offset(200), &RULES, later).unwrap();
    replicas.answered(&change, committed(1, &[ME]));
    assert!(!replicas.advance_high_watermark(Offset(200), &RULES, &view.image, later));
    let record = Partition { isr: vec![ME], partition_epoch: PartitionEpoch(1), ..view.partition.clone() };
    let mut replicas = LeaderReplicas::lead(ME, &record, LOG, Some(replicas), later);
    assert!(replicas.advance_high_watermark(Offset(200), &RULES, &view.image, later));
}

#[test]
fn a_replica_joins_with_everything_that_may_be_committed() {
    let view = view(&[ME, C]);
    let mut replicas = lead(&view);
    let mut joins = |offset| {
        replicas.fetched(fetch(B, offset), Offset(200), &view.image, NOW).unwrap();
        ids(replicas.expand(B, Offset(0), &view.image))
    };
    assert_eq!(joins(95), None, "above the high watermark, but the last leader may have committed up to 100");
    assert_eq!(joins(100), Some(vec![1, 3, 2]));
    assert_eq!(joins(100), None, "the change is pending");
    replicas.fetched(fetch(C, 200), Offset(200), &view.image, NOW).unwrap();
    replicas.advance_high_watermark(Offset(200), &RULES, &view.image, NOW);
    assert_eq!(replicas.high_watermark(), Offset(100), "the controller may have committed it");
}

#[test]
fn a_replica_joins_only_without_the_deleted_records() {
    let view = view(&[ME, C]);
    let mut replicas = lead(&view);
    for (start, expected) in [(49, None), (50, Some(vec![1, 3, 2]))] {
        let fetch = FollowerFetch { log_start: Offset(start), ..fetch(B, 100) };
        replicas.fetched(fetch, Offset(100), &view.image, NOW).unwrap();
        assert_eq!(ids(replicas.expand(B, Offset(50), &view.image)), expected);
    }
}

#[test]
fn a_deletion_waits_for_a_fenced_replica_that_can_be_elected() {
    let mut controller = Controller::new(&[ME, B, C], 2);
    controller.fence(B);
    controller.fence(C);
    let mut view = View::clone(controller.view());
    for (elr, expected) in [(vec![], 50), (vec![C], -1)] {
        view.partition.eligible_leader_replicas = elr;
        assert_eq!(lead(&view).low_watermark(Offset(50), &view.image), Offset(expected));
    }
}

#[test]
fn only_a_live_broker_joins_with_the_log_of_its_present_life() {
    let mut controller = Controller::new(&[ME, B, C], 2);
    controller.fence(B);
    let mut replicas = lead(controller.view());
    let fetched = |replicas: &mut LeaderReplicas, controller: &Controller, epoch| {
        let fetch = FollowerFetch { broker_epoch: Some(epoch), ..fetch(B, 100) };
        replicas.fetched(fetch, Offset(100), &controller.view().image, NOW)
    };
    assert_eq!(fetched(&mut replicas, &controller, BrokerEpoch(1)), Ok(()));
    assert_eq!(replicas.expand(B, Offset(0), &controller.view().image), None, "fenced");
    let epoch = controller.register(B, true);
    controller.unfence(B);
    assert_eq!(replicas.expand(B, Offset(0), &controller.view().image), None, "the fetch was that of its last life");
    let stale = Err(ErrorCode::NOT_LEADER_OR_FOLLOWER);
    assert_eq!(fetched(&mut replicas, &controller, BrokerEpoch(1)), stale);
    assert_eq!(fetched(&mut replicas, &controller, epoch), Ok(()));
    assert!(replicas.expand(B, Offset(0), &controller.view().image).is_some());
}

#[test]
fn a_steady_backlog_counts_by_its_age() {
    for (behind_seconds, leaves) in [(2, false), (15, false), (16, true)] {
        let view = view(&[ME, B, C]);
        let mut replicas = lead(&view);
        let has_left = (0..100_u32).any(|second| {
            let at = NOW.plus_ms(u64::from(second) * 1_000);
            let end = 200 + i64::from(second);
            replicas.fetched(fetch(B, end), Offset(end), &view.image, at).unwrap();
            replicas.fetched(fetch(C, end - behind_seconds), Offset(end), &view.image, at).unwrap();
            replicas.shrink(Offset(end), &RULES, at).is_some()
        });
        assert_eq!(has_left, leaves, "{behind_seconds} s behind");
    }
}

#[test]
fn a_replica_leaves_when_it_has_lagged_for_too_long() {
    let view = view(&[ME, B, C]);
    let mut replicas = lead(&view);
    // B always gets to where the log ended at its last fetch, C falls behind, and records arrive all the time.
    for second in 0..=31 {
        let (at, end) = (NOW.plus_ms(second * 1_000), 200 + 10 * i64::try_from(second).unwrap());
        assert_eq!(replicas.shrink(Offset(end), &RULES, at).is_some(), second == 31);
        replicas.fetched(fetch(B, end - 10), Offset(end), &view.image, at).unwrap();
        replicas.fetched(fetch(C, 199), Offset(end), &view.image, at).unwrap();
    }
    let at = NOW.plus_ms(31_000);
    replicas.advance_high_watermark(Offset(510), &RULES, &view.image, at);
    assert_eq!(replicas.high_watermark(), Offset(199), "C counts until the controller has agreed");
}

#[test]
fn only_the_change_that_is_pending_is_answered() {
    let view = view(&[ME, B, C]);
    let late = NOW.plus_ms(31_000);
    let pending = || {
        let mut replicas = lead(&view);
        let change = replicas.shrink(Offset(200), &RULES, late).unwrap();
        assert_eq!(ids(Some(change.clone())), Some(vec![1]));
        (replicas, change)
    };
    let is_pending = |replicas: &mut LeaderReplicas| replicas.shrink(Offset(200), &RULES, late).is_none();

    let (mut replicas, change) = pending();
    replicas.answered(&change, committed(1, &[ME]));
    assert_eq!(replicas.isr(), [ME]);
    let (mut replicas, change) = pending();
    replicas.answered(&change, IsrAnswer::Undecided);
    assert!(is_pending(&mut replicas));
    replicas.answered(&change, IsrAnswer::Refused);
    assert!(!is_pending(&mut replicas));

    // The record was quicker than the answer.
    let (replicas, change) = pending();
    let record = Partition { partition_epoch: PartitionEpoch(1), isr: vec![ME, B], ..view.partition.clone() };
    let mut replicas = LeaderReplicas::lead(ME, &record, LOG, Some(replicas), late);
    replicas.answered(&change, committed(2, &[ME]));
    assert_eq!(replicas.isr(), [ME, B]);

    // The answer was quicker, and the next change is under way when its record comes.
    let (mut replicas, change) = pending();
    replicas.answered(&change, committed(1, &[ME, B]));
    assert!(replicas.shrink(Offset(200), &RULES, late).is_some());
    let mut replicas = LeaderReplicas::lead(ME, &record, LOG, Some(replicas), late);
    assert!(is_pending(&mut replicas));
}

#[test]
fn a_new_epoch_keeps_offsets_only_if_nobody_led_in_between() {
    let view = view(&[ME, B, C]);
    for (epoch, high_watermark) in [(1, 100), (2, 90)] {
        let mut replicas = lead(&view);
        for follower in [B, C] {
            replicas.fetched(fetch(follower, 100), Offset(100), &view.image, NOW).unwrap();
        }
        let next = Partition {
            leader_epoch: LeaderEpoch(epoch),
            partition_epoch: PartitionEpoch(epoch),
            ..view.partition.clone()
        };
        let mut replicas = LeaderReplicas::lead(ME, &next, LOG, Some(replicas), NOW);
        assert_eq!(replicas.epoch_start(), Offset(100));
        replicas.advance_high_watermark(Offset(100), &RULES, &view.image, NOW);
        assert_eq!(replicas.high_watermark(), Offset(high_watermark));
    }
}

#[test]
fn a_removed_follower_holds_nothing_back_until_it_fetches_again() {
    let view = view(&[ME, B, C]);
    let record = Partition { partition_epoch: PartitionEpoch(1), isr: vec![ME, B], ..view.partition.clone() };
    let mut replicas = LeaderReplicas::lead(ME, &record, LOG, Some(lead(&view)), NOW);
    let appended = |replicas: &mut LeaderReplicas, end| {
        replicas.fetched(fetch(B, end), Offset(end), &view.image, NOW).unwrap();
        replicas.advance_high_watermark(Offset(end), &RULES, &view.image, NOW);
        replicas.high_watermark().0
    };
    // This fetch has waited at the leader since before the removal.
    replicas.fetched(fetch(C, 100), Offset(100), &view.image, NOW).unwrap();
    assert_eq!(appended(&mut replicas, 200), 200);
    replicas.fetched(fetch(C, 150), Offset(200), &view.image, NOW).unwrap();
    assert_eq!(replicas.expand(C, Offset(0), &view.image), None);
    assert_eq!(appended(&mut replicas, 300), 200, "it is on its way back");
    replicas.fetched(FollowerFetch { has_room: false, ..fetch(C, 200) }, Offset(300), &view.image, NOW).unwrap();
    assert_eq!(replicas.expand(C, Offset(0), &view.image), None);
    assert_eq!(appended(&mut replicas, 400), 400);
}

#[test]
fn followers_without_room_commit_what_all_electable_replicas_have() {
    let outcome = |elr: &[NodeId], ends: &[(NodeId, i64)], has_room| {
        let mut view = view(&[ME]);
        view.partition.eligible_leader_replicas = elr.to_vec();
        let mut replicas = lead(&view);
        for (id, end) in ends {
            replicas.fetched(FollowerFetch { has_room, ..fetch(*id, *end) }, Offset(200), &view.image, NOW).unwrap();
        }
        replicas.advance_high_watermark(Offset(200), &RULES, &view.image, NOW);
        (replicas.high_watermark().0, replicas.may_be_behind())
    };
    assert_eq!(outcome(&[B], &[(B, 150)], false), (150, false));
    assert_eq!(outcome(&[B], &[(B, 150)], true), (90, true), "a follower with room joins first");
    assert_eq!(outcome(&[B], &[(C, 150)], false), (90, true), "B can be elected, and its log is unknown");
    assert_eq!(outcome(&[B], &[(B, 95), (C, 150)], false), (95, false));
    assert_eq!(outcome(&[], &[(B, 95)], false), (95, true), "C may have acknowledged more");
    assert_eq!(outcome(&[], &[(B, 95), (C, 98)], false), (98, false));
    assert_eq!(outcome(&[], &[(B, 150)], false), (100, false), "new records need two electable replicas");
}

#[test]
fn no_record_of_a_controller_reaches_an_assertion() {
    for isr in [&[][..], &[B], &[B, B, ME, ME], &[NodeId(9), C]] {
        let view = view(isr);
        let mut replicas = lead(&view);
        for id in [ME, B, C] {
            let fetched = replicas.fetched(fetch(id, i64::MAX), Offset(200), &view.image, NOW);
            assert_eq!(fetched.is_ok(), id != ME);
            if let Some(change) = replicas.expand(id, Offset(0), &view.image) {
                replicas.answered(&change, committed(0, isr));
            }
            replicas.advance_high_watermark(Offset(200), &RULES, &view.image, NOW);
        }
        replicas.shrink(Offset(200), &RULES, NOW.plus_ms(31_000));
        assert!(replicas.high_watermark() <= Offset(200));
    }
}
