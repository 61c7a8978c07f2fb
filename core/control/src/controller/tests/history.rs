//! Random requests, of which the log drops some records, against the rules that protect committed records.

use corelane_core::protocol::messages::UnregisterBrokerRequest;
use corelane_core::test_support::{Random, seeds};

use super::*;
use crate::controller::log_reports::are_compared;
use crate::controller::partition_change::without;

const PARTITIONS: i32 = 3;
const BROKERS: [i32; 4] = [1, 2, 3, 4];

fn some_of(random: &mut Random, all: &[i32]) -> Vec<i32> {
    let mut chosen: Vec<i32> = all.iter().copied().filter(|_| !random.once_in(3)).collect();
    let by = random.below(chosen.len().max(1));
    chosen.rotate_left(by);
    chosen
}

fn any_partition(random: &mut Random) -> i32 {
    *random.pick(&Vec::from_iter(0..PARTITIONS))
}

fn register(world: &mut World, random: &mut Random, id: i32) {
    let is_clean = random.once_in(2);
    let previous_broker_epoch = if is_clean { world.epoch(id) } else { BrokerEpoch::NONE };
    let is_kept = world.kept.is_none();
    let response = world.ask(BrokerRegistrationRequest { previous_broker_epoch, ..world.registration(id) });
    if response.error_code.is_none() && is_kept && !is_clean && world.image.feature_level(ELR_VERSION) > 0 {
        for partition in (0..PARTITIONS).map(|index| world.partition(index)) {
            assert!(!partition.isr.iter().chain(&partition.eligible_leader_replicas).any(|member| member.0 == id));
        }
    }
}

fn change_isr(world: &mut World, random: &mut Random) {
    let (index, is_kept) = (any_partition(random), world.kept.is_none());
    let replicas: Vec<i32> = world.partition(index).replicas.iter().map(|id| id.0).collect();
    let response = world.ask(world.isr_change(index, &some_of(random, &replicas)));
    let answer = response.topics.first().map(|topic| &topic.partitions[0]);
    if let Some(answer) = answer.filter(|answer| answer.error_code.is_none() && is_kept) {
        let Partition { leader, leader_epoch, partition_epoch, isr, .. } = world.partition(index);
        assert_eq!((Some(answer.leader_id), &answer.isr), (*leader, isr));
        assert_eq!((answer.leader_epoch, answer.partition_epoch), (*leader_epoch, *partition_epoch));
    }
}

fn step(world: &mut World, random: &mut Random) {
    let id = *random.pick(&BROKERS);
    world.kept = random.once_in(10).then(|| random.below(3));
    match random.below(if world.has_reports { 28 } else { 20 }) {
        20 => world.replace_log(id, any_partition(random)),
        21 => drop(
            world.ask(BrokerRegistrationRequest { previous_broker_epoch: BrokerEpoch(0), ..world.registration(id) }),
        ),
        22.. => drop(world.report(id, *random.pick(&[-1, 0, 1]), *random.pick(&[-1, 0, 5, 9]))),
        0..=4 => drop(world.beat(id)),
        5 => world.fence(id),
        6 => drop(world.shut_down(id)),
        7 | 8 => register(world, random, id),
        9..=13 => change_isr(world, random),
        14 => {
            let target = |_| (any_partition(random), (!random.once_in(3)).then(|| some_of(random, &BROKERS)));
            world.ask(reassignment(&[(), ()].map(target)));
        }
        15 => drop(world.elect(random.once_in(4).into(), &[any_partition(random), any_partition(random)])),
        16 if random.once_in(4) => drop(world.ask(UnregisterBrokerRequest { broker_id: id })),
        16 => world.restart_controller(),
        17 if random.once_in(3) => {
            let (offline_log_dirs, want_fence) = (vec![directory(id, 0)], random.once_in(3));
            world.ask(BrokerHeartbeatRequest { offline_log_dirs, want_fence, ..world.heartbeat(id) });
        }
        _ => {
            let registered: Vec<i32> = world.image.brokers.keys().map(|id| id.0).collect();
            world
                .pass(*random.pick(&[SESSION_MS / 2, SESSION_MS, ELECTION_INTERVAL_MS]), &some_of(random, &registered));
        }
    }
}

/// The first rule that a record has broken for one partition.
fn broken_rule(
    image: &MetadataImage,
    before: &Partition,
    after: &Partition,
    has_reports: bool,
) -> Option<&'static str> {
    let Partition { replicas, isr, eligible_leader_replicas: elr, last_known_elr, leader, .. } = after;
    let has_elr = image.feature_level(ELR_VERSION) > 0;
    let was_complete = |id: &NodeId| before.isr.contains(id) || before.eligible_leader_replicas.contains(id);
    let needs_epoch = *leader != before.leader || before.replicas.iter().any(|id| !replicas.contains(id));
    // The change that completes a reassignment may bring the next leader into the ISR.
    let was_moved = before.leader.is_some_and(|id| before.removing_replicas.contains(&id));
    // Kafka sets no mark when it cancels a move that has only new replicas in sync, and the first old one leads.
    let was_cancelled = before.isr.iter().all(|id| before.adding_replicas.contains(id))
        && !before.adding_replicas.is_empty()
        && *replicas == without(&before.replicas, &before.adding_replicas)
        && leader.as_ref() == replicas.first()
        && !are_compared(image, replicas);
    let rules = [
        ("the ISR consists of replicas", !replicas.is_empty() && isr.iter().all(|id| replicas.contains(id))),
        ("the ISR is empty only with an ELR or reports", has_elr || (has_reports || !isr.is_empty()) && elr.is_empty()),
        ("the ELR lies outside of a small ISR", elr.iter().all(|id| isr.len() < 2 && !isr.contains(id))),
        ("the ELR comes from the ISR", elr.iter().all(was_complete)),
        ("the leader epoch rises", !needs_epoch || after.leader_epoch.0 == before.leader_epoch.0 + 1),
        ("the leader is in the ISR", leader.is_none_or(|id| isr.contains(&id) && last_known_elr.is_empty())),
        ("the leader is unfenced", leader.is_none_or(|id| image.broker(id).is_some_and(|broker| !broker.fenced))),
        (
            "an unclean election is marked",
            leader.is_none_or(|id| was_complete(&id) || was_moved || was_cancelled || after.leader_recovery_state == 1),
        ),
    ];
    rules.into_iter().find(|(_, holds)| !holds).map(|(rule, _)| rule)
}

#[test]
fn only_a_cancelled_move_without_a_comparison_of_logs_may_lack_the_mark() {
    let broken = |has_reports, isr: &[i32], leader| {
        let moving = Partition {
            replicas: ids(&[2, 3, 4]),
            adding_replicas: ids(&[2]),
            isr: ids(isr),
            leader: Some(NodeId(2)),
            ..Partition::default()
        };
        let cancelled = Partition {
            replicas: ids(&[3, 4]),
            isr: ids(&[leader]),
            leader: Some(NodeId(leader)),
            leader_epoch: LeaderEpoch(moving.leader_epoch.0 + 1),
            ..Partition::default()
        };
        broken_rule(&World::serving_with(false, has_reports).image, &moving, &cancelled, has_reports)
    };
    assert_eq!(broken(false, &[2], 3), None);
    for found in [broken(true, &[2], 3), broken(false, &[2, 4], 3), broken(false, &[2], 4)] {
        assert_eq!(found, Some("an unclean election is marked"));
    }
}

#[test]
fn random_histories_keep_the_invariants() {
    for seed in seeds(240) {
        let mut random = Random::new(seed);
        let mut world = World::serving_with(!random.once_in(3), seed % 2 == 1);
        if world.has_reports && random.once_in(3) {
            world.set("unclean.leader.election.enable", "true");
        }
        world.add_partition(&[2, 3, 4]);
        world.add_partition(&[4]);
        world.images = vec![world.image.clone()];
        (0..300).for_each(|_| step(&mut world, &mut random));
        for (earlier, image) in world.images.iter().zip(&world.images[1..]) {
            for (index, before) in earlier.topic("t").unwrap().partitions() {
                let after = image.topic("t").unwrap().partition(index).unwrap();
                assert_eq!(
                    broken_rule(image, before, after, world.has_reports),
                    None,
                    "seed {seed}: {before:?} became {after:?}"
                );
            }
        }
    }
}

/// Another controller may have written anything.
#[test]
fn no_state_of_a_partition_reaches_an_assertion() {
    for seed in seeds(400) {
        let mut random = Random::new(seed);
        let mut world = World::serving_with(random.once_in(2), random.once_in(2));
        world.set("unclean.leader.election.enable", &random.once_in(2).to_string());
        for _ in 1..PARTITIONS {
            let mut any = || Vec::from_iter((0..random.below(4)).map(|_| NodeId(*random.pick(&[1, 2, 3, 4, 5]))));
            let replicas = any();
            world.add(Partition {
                directories: replicas.iter().map(|id| directory(id.0, 0)).collect(),
                replicas,
                isr: any(),
                eligible_leader_replicas: any(),
                last_known_elr: any(),
                adding_replicas: any(),
                removing_replicas: any(),
                leader: any().pop(),
                leader_recovery_state: any().is_empty().into(),
                ..Partition::default()
            });
        }
        (0..30).for_each(|_| step(&mut world, &mut random));
    }
}
