mod load;

use std::collections::BTreeSet;

use corelane_core::limits::MOVE_MARGIN_BYTES;
use corelane_core::test_support::Random;

use super::*;

const MIB: u64 = 1 << 20;

/// Nodes from 1 on, each in the rack of its letter. A dot is no rack.
fn nodes(racks: &str) -> Vec<Node> {
    let node = |(id, rack): (i32, char)| Node {
        id: NodeId(id),
        rack: (rack != '.').then(|| rack.to_string()),
        role: Role::Active,
        is_running: true,
        lacks_tiering: false,
        room: None,
    };
    (1..).zip(racks.chars()).map(node).collect()
}

fn partition(topic: usize, replicas: &[i32], bytes: u64) -> Partition {
    Partition { topic, replicas: replicas.iter().copied().map(NodeId).collect(), bytes, ..Partition::default() }
}

fn planned(nodes: &[Node], before: &[Partition], goal: Goal) -> Result<Vec<Partition>, Cause> {
    let mut after = before.to_vec();
    for change in plan(nodes, before, goal).map_err(|refusal| refusal.cause)? {
        after[change.partition].replicas = change.replicas;
    }
    Ok(after)
}

fn bytes_on(node: &Node, partitions: &[Partition]) -> u64 {
    partitions.iter().filter(|it| it.replicas.contains(&node.id)).map(|it| it.bytes).sum()
}

fn led_by(node: &Node, partitions: &[Partition]) -> u64 {
    partitions.iter().filter(|it| it.replicas[0] == node.id).count() as u64
}

fn copied_to(node: &Node, before: &[Partition], after: &[Partition]) -> u64 {
    let has = |partition: &Partition| partition.replicas.contains(&node.id);
    before.iter().zip(after).filter(|(old, new)| has(new) && !has(old)).map(|(old, _)| old.bytes).sum()
}

#[track_caller]
fn assert_even(nodes: &[Node], partitions: &[Partition], percent: u64, seed: u64) {
    for measure in [bytes_on, led_by] {
        let values = Vec::from_iter(nodes.iter().map(|node| measure(node, partitions)));
        let sum: u64 = values.iter().sum();
        let is_near = |value: &u64| (value * nodes.len() as u64).abs_diff(sum) <= sum * percent / 100;
        assert!(values.iter().all(is_near), "{seed}: {values:?}");
    }
}

/// Topics of many shapes and sizes, on the first `holders` nodes.
fn topics(random: &mut Random, holders: usize) -> Vec<Partition> {
    let mut partitions = Vec::new();
    for (topic, count) in [50, 30, 24, 12, 12, 6, 3, 3, 1, 1, 1, 1].into_iter().enumerate() {
        let usual_bytes = (topic.min(1) * (1 + random.below(100))) as u64 * MIB;
        let (skew, start) = (1 + random.below(4), random.below(holders));
        for index in start..start + count {
            let replicas = [0, 1, 2].map(|step| 1 + ((index + step) % holders) as i32);
            partitions.push(partition(topic, &replicas, usual_bytes << random.below(skew)));
        }
    }
    partitions
}

#[test]
fn new_nodes_get_their_share_by_few_moves() {
    for seed in 0..300 {
        let random = &mut Random::new(seed);
        let holders = 3 + random.below(3);
        let nodes = nodes(&".".repeat(holders + 1 + random.below(3)));
        let before = topics(random, holders);
        let after = planned(&nodes, &before, Goal::Balance).unwrap();
        assert_even(&nodes, &after, 10, seed);
        for topic in after.chunk_by(|a, b| a.topic == b.topic) {
            let counts = nodes.iter().map(|node| topic.iter().filter(|it| it.replicas.contains(&node.id)).count());
            assert!(counts.clone().max().unwrap() <= counts.min().unwrap() + 1, "{seed}: {topic:?}");
        }
        let mean = nodes.iter().map(|node| bytes_on(node, &before)).sum::<u64>() / nodes.len() as u64;
        let necessary: u64 = nodes.iter().map(|node| mean.saturating_sub(bytes_on(node, &before))).sum();
        let copied: u64 = nodes.iter().map(|node| copied_to(node, &before, &after)).sum();
        assert!(10 * copied <= 13 * necessary, "{seed}: {copied} for {necessary}");
        assert_eq!(plan(&nodes, &after, Goal::Balance), Ok(Vec::new()), "{seed}");
    }
}

#[test]
fn a_drain_moves_only_the_replicas_of_the_leaving_node() {
    for seed in 0..100 {
        let mut nodes = nodes(".....");
        let before = planned(&nodes, &topics(&mut Random::new(seed), 3), Goal::Balance).unwrap();
        nodes[0].role = Role::Leaving;
        let after = planned(&nodes, &before, Goal::Drain).unwrap();
        // Each replica has two nodes to choose from, and the spread of its topic comes first.
        assert_even(&nodes[1..], &after, 20, seed);
        let copied: u64 = nodes.iter().map(|node| copied_to(node, &before, &after)).sum();
        assert_eq!(copied, bytes_on(&nodes[0], &before), "{seed}");
    }
}

#[test]
fn every_plan_respects_roles_racks_and_free_space() {
    let mut accepted = 0;
    for seed in 0..500 {
        let random = &mut Random::new(seed);
        let mut nodes = nodes(&String::from_iter((0..8).map(|_| char::from(b'a' + random.below(3) as u8))));
        for node in &mut nodes {
            let roles = [Role::Cordoned, Role::Down, Role::Leaving];
            node.role = roles.get(random.below(12)).copied().unwrap_or(Role::Active);
            node.room = random.once_in(2).then(|| Room::of_one_disk(random.below(5_000) as u64 * MIB));
        }
        let mut before = topics(random, 6);
        before.iter_mut().for_each(|it| it.is_fixed = random.once_in(20));
        if seed % 5 == 1 {
            load::skew(random, &mut before);
        }
        let Ok(after) = planned(&nodes, &before, Goal::Balance) else { continue };
        accepted += 1;
        let node = |id: &NodeId| &nodes[id.0 as usize - 1];
        for (old, new) in before.iter().zip(&after) {
            assert!(!old.is_fixed || old == new, "{seed}");
            assert_eq!(BTreeSet::from_iter(&new.replicas).len(), 3, "{seed}");
            assert!(new.replicas.iter().all(|id| old.replicas.contains(id) || node(id).role == Role::Active));
            assert!(old.replicas.iter().all(|id| new.replicas.contains(id) || node(id).role != Role::Down));
            assert!(old.is_fixed || new.replicas.iter().all(|id| node(id).role != Role::Leaving), "{seed}");
            let racks = |it: &Partition| {
                let staying = it.replicas.iter().map(node).filter(|node| node.role != Role::Leaving);
                BTreeSet::from_iter(staying.map(|node| &node.rack)).len()
            };
            assert!(racks(new) >= racks(old), "{seed}");
        }
        assert!(nodes.iter().all(|it| it.room.is_none_or(|room| copied_to(it, &before, &after) <= room.sum_bytes)));
    }
    assert!(accepted > 300, "{accepted}");
}

#[test]
fn an_impossible_drain_is_refused() {
    let mut nodes = nodes("abba");
    nodes[0].role = Role::Leaving;
    let before = [partition(0, &[1, 2], MIB)];
    assert_eq!(planned(&nodes, &before, Goal::Drain), Ok(vec![partition(0, &[4, 2], MIB)]));
    assert_eq!(planned(&nodes[..3], &before, Goal::Drain), Ok(vec![partition(0, &[3, 2], MIB)]));
    assert_eq!(planned(&nodes[..2], &before, Goal::Drain), Err(Cause::TooFewNodes));
    nodes[3].room = Some(Room::of_one_disk(MIB - 1));
    assert_eq!(planned(&nodes, &before, Goal::Drain), Err(Cause::NoRoom));
}

#[test]
fn a_replica_must_fit_on_one_disk_above_its_floor() {
    let mut room = Room::default();
    for floor_bytes in [0, 300 * MIB - MOVE_MARGIN_BYTES, u64::MAX] {
        room.add_disk(1_000 * MIB, 500 * MIB, floor_bytes);
    }
    assert_eq!((room.sum_bytes, room.disk_bytes), (600 * MIB, 400 * MIB));
    let mut nodes = nodes("...");
    nodes[0].role = Role::Leaving;
    nodes[1].room = Some(Room { space: Space::default(), ..room });
    let on = |id, mib: u64| vec![partition(0, &[id], mib * MIB)];
    assert_eq!(planned(&nodes, &on(1, 400), Goal::Drain), Ok(on(2, 400)));
    assert_eq!(planned(&nodes, &on(1, 401), Goal::Drain), Ok(on(3, 401)));
    assert_eq!(planned(&nodes[..2], &on(1, 401), Goal::Drain), Err(Cause::NoRoom));
}

#[test]
fn only_a_running_node_waits_for_its_rack() {
    let mut nodes = nodes("abbac");
    nodes[0].role = Role::Leaving;
    nodes[3].role = Role::Down;
    let before = [partition(0, &[1, 2], MIB)];
    assert_eq!(planned(&nodes, &before, Goal::Drain), Ok(vec![partition(0, &[5, 2], MIB)]));
    let cause = Cause::RackIsAway { source: NodeId(1), absent: NodeId(4) };
    assert_eq!(planned(&nodes[..4], &before, Goal::Drain), Err(cause));
    nodes[0].is_running = false;
    assert_eq!(planned(&nodes[..4], &before, Goal::Drain), Ok(vec![partition(0, &[3, 2], MIB)]));
}

#[test]
fn growth_keeps_each_replica_and_spreads_the_new_ones() {
    let mut nodes = nodes("aabbc");
    let before = vec![partition(0, &[1], MIB); 12];
    let after = planned(&nodes, &before, Goal::Grow(3)).unwrap();
    let shares = Vec::from_iter(nodes.iter().map(|node| (bytes_on(node, &after) / MIB, led_by(node, &after))));
    assert_eq!(shares, [(12, 3), (0, 0), (6, 3), (6, 3), (12, 3)]);
    assert_eq!(planned(&nodes[..2], &before, Goal::Grow(3)), Err(Cause::TooFewNodes));
    nodes[4].room = Some(Room::of_one_disk(11 * MIB));
    assert_eq!(planned(&nodes, &before, Goal::Grow(3)), Err(Cause::NoRoom));
}

#[test]
fn racks_come_before_bytes() {
    let nodes = nodes("aab");
    let before = Vec::from_iter((0..10).map(|topic| partition(topic, &[1, 2], MIB)));
    let after = planned(&nodes, &before, Goal::Balance).unwrap();
    assert_eq!(Vec::from_iter(nodes.iter().map(|node| bytes_on(node, &after) / MIB)), [5, 5, 10]);
}

#[test]
fn empty_topics_are_spread_by_their_number() {
    let nodes = nodes("...");
    let before = Vec::from_iter((0..30).map(|topic| partition(topic, &[1], 0)));
    let after = planned(&nodes, &before, Goal::Balance).unwrap();
    assert!(nodes.iter().all(|node| led_by(node, &after) == 10));
}

#[test]
fn a_cluster_within_a_tenth_of_even_stays() {
    let split = |count| Vec::from_iter((0..200).map(|it| partition(it, &[if it < count { 1 } else { 2 }], MIB)));
    assert_eq!(plan(&nodes(".."), &split(110), Goal::Balance), Ok(Vec::new()));
    assert_eq!(plan(&nodes(".."), &split(111), Goal::Balance).unwrap().len(), 6);
}

#[test]
fn a_node_without_tiering_gets_no_tiered_replica() {
    let mut nodes = nodes("...");
    nodes[2].lacks_tiering = true;
    let tiered = vec![Partition { is_tiered: true, ..partition(0, &[1], MIB) }; 6];
    let before = [tiered, vec![partition(1, &[1], MIB); 6]].concat();
    let topics_on_last = |nodes: &[Node], goal| {
        let after = planned(nodes, &before, goal)?;
        let held = after.iter().filter(|it| it.replicas.contains(&NodeId(3)));
        Ok([0, 1].map(|topic| held.clone().any(|it| it.topic == topic)))
    };
    assert_eq!(topics_on_last(&nodes, Goal::Balance), Ok([false, true]));
    assert_eq!(topics_on_last(&nodes, Goal::Grow(2)), Ok([false, true]));
    assert_eq!(topics_on_last(&nodes, Goal::Grow(3)), Err(Cause::NoTiering(NodeId(3))));
    nodes[0].role = Role::Leaving;
    assert_eq!(topics_on_last(&nodes, Goal::Drain), Ok([false, true]));
    assert_eq!(topics_on_last(&nodes, Goal::Heal), Ok([false, true]));
}

#[test]
fn an_offline_replica_neither_leads_nor_moves_until_it_is_rebuilt() {
    let offline = |replicas: &[i32]| Partition { offline: vec![NodeId(2)], ..partition(0, replicas, MIB) };
    let lists = |after: Vec<Partition>| Vec::from_iter(after.into_iter().map(|it| it.replicas));
    for after in lists(planned(&nodes("...."), &vec![offline(&[1, 2]); 8], Goal::Balance).unwrap()) {
        assert!(after[0] != NodeId(2) && after[1] == NodeId(2));
    }
    // The second partition has no broker to go to, and holds up no other.
    let before = [offline(&[2, 1]), offline(&[1, 2, 3]), partition(0, &[2, 1], MIB)];
    let rebuilt = lists(vec![partition(0, &[3, 1], MIB), before[1].clone(), before[2].clone()]);
    assert_eq!(planned(&nodes("aba"), &before, Goal::Rebuild).map(lists), Ok(rebuilt.clone()));
    assert_eq!(planned(&nodes("abb"), &before, Goal::Heal).map(lists), Ok(rebuilt));
    assert_eq!(plan(&nodes("aba"), &before, Goal::Heal), Ok(Vec::new()));
}
