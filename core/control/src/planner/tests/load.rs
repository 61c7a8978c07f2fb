//! Plans for traffic and for disks of different sizes.

use super::*;
use crate::planner::disks::{Disk, DiskPlan, Log};

/// A random tenth of the partitions takes nine tenths of the traffic.
pub(super) fn skew(random: &mut Random, partitions: &mut [Partition]) {
    let mut hot = BTreeSet::new();
    while hot.len() < partitions.len() / 10 {
        hot.insert(random.below(partitions.len()));
    }
    for (index, partition) in partitions.iter_mut().enumerate() {
        let bytes_in = if hot.contains(&index) { 81 } else { 1 } * (8_000 + random.below(4_000) as u64);
        partition.traffic = Traffic { bytes_in, bytes_out: bytes_in * random.below(3) as u64 };
    }
}

/// Another measurement: each rate is up to 5 % off, and each log has grown by up to 1 %.
fn measured_again(random: &mut Random, partitions: &[Partition]) -> Vec<Partition> {
    let mut again = partitions.to_vec();
    for Partition { traffic, bytes, .. } in &mut again {
        let percent = 95 + random.below(11) as u64;
        traffic.bytes_in = traffic.bytes_in * percent / 100;
        traffic.bytes_out = traffic.bytes_out * percent / 100;
        *bytes += *bytes * random.below(11) as u64 / 1_000;
    }
    again
}

fn led(node: &Node, partitions: &[Partition]) -> u64 {
    partitions.iter().filter(|it| it.replicas[0] == node.id).map(|it| it.traffic.sum()).sum()
}

fn written(node: &Node, partitions: &[Partition]) -> u64 {
    partitions.iter().filter(|it| it.replicas.contains(&node.id)).map(|it| it.traffic.bytes_in).sum()
}

/// The widest distance of a node from the mean, in percent.
fn distance(nodes: &[Node], partitions: &[Partition], measure: fn(&Node, &[Partition]) -> u64) -> u64 {
    let mean = nodes.iter().map(|node| measure(node, partitions)).sum::<u64>() / nodes.len() as u64;
    nodes.iter().map(|node| (measure(node, partitions).abs_diff(mean) * 100).div_ceil(mean)).max().unwrap()
}

fn disk(total_mib: u64, used_bytes: u64) -> Option<Room> {
    let mut room = Room::default();
    room.add_disk(total_mib * MIB, (total_mib * MIB).saturating_sub(used_bytes), total_mib * MIB / 100);
    Some(room)
}

fn with_disks(nodes: &[Node], sizes_mib: &[u64], partitions: &[Partition]) -> Vec<Node> {
    nodes
        .iter()
        .zip(sizes_mib)
        .map(|(it, mib)| Node { room: disk(*mib, bytes_on(it, partitions)), ..it.clone() })
        .collect()
}

#[test]
fn skewed_traffic_ends_even_and_a_second_balance_moves_nothing() {
    let mut failures = Vec::new();
    for seed in 0..300 {
        let random = &mut Random::new(seed);
        let nodes = nodes(["...", "....", ".....", "abcab", "abcabc"][random.below(5)]);
        let are_equal = random.once_in(2);
        let sizes = Vec::from_iter(nodes.iter().map(|_| 100_000 << if are_equal { 0 } else { random.below(3) }));
        let holders = 3 + random.below(nodes.len() - 2);
        let mut before = topics(random, holders);
        let replicas = 1 + random.below(3);
        before.iter_mut().for_each(|it| it.replicas.truncate(replicas));
        skew(random, &mut before);
        let after = planned(&with_disks(&nodes, &sizes, &before), &before, Goal::Balance).unwrap();
        let again = measured_again(random, &after);
        let moved = plan(&with_disks(&nodes, &sizes, &again), &again, Goal::Balance).unwrap().len();
        let of_leaders = distance(&nodes, &after, led);
        let has_free_followers = are_equal && replicas == 3 && nodes[0].rack.is_none();
        let of_replicas = if has_free_followers { distance(&nodes, &after, written) } else { 0 };
        if moved > 0 || of_leaders > 15 || of_replicas > 15 {
            failures.push((seed, moved, of_leaders, of_replicas));
        }
    }
    assert_eq!(failures, []);
}

#[test]
fn no_replica_moves_if_leaders_can_even_the_traffic() {
    // Node 1 shares no busy partition with node 3, so node 2 must pass one on.
    let busy = [[1, 2], [1, 2], [1, 2], [2, 3], [2, 3], [3, 1]];
    let idle = [[3, 1], [3, 1], [2, 3]];
    let mut before = Vec::from_iter(busy.iter().chain(&idle).map(|replicas| partition(0, replicas, MIB)));
    before[..busy.len()].iter_mut().for_each(|it| it.traffic.bytes_out = MIB);
    let nodes = nodes("...");
    let after = planned(&nodes, &before, Goal::Balance).unwrap();
    assert!(nodes.iter().all(|it| led(it, &after) == 2 * MIB && copied_to(it, &before, &after) == 0), "{after:?}");
}

#[test]
fn a_trickle_of_traffic_copies_no_large_log() {
    let mut before = Vec::from_iter([1, 1, 2, 2].map(|id| partition(0, &[id], 1 << 40)));
    for (bytes_in, is_moved) in [(10_000, false), (10 * MIB, true)] {
        before[..2].iter_mut().for_each(|it| it.traffic.bytes_in = bytes_in);
        assert_eq!(planned(&nodes(".."), &before, Goal::Balance).unwrap() != before, is_moved);
    }
}

#[test]
fn disks_of_different_sizes_fill_to_the_same_share() {
    let mut failures = Vec::new();
    for seed in 0..200 {
        let random = &mut Random::new(seed);
        let nodes = nodes("......");
        let sizes = [100_000, 100_000, 100_000, 80_000, 50_000, 25_000 << random.below(3)];
        let before = topics(random, 5);
        let after = planned(&with_disks(&nodes, &sizes, &before), &before, Goal::Balance).unwrap();
        let mean = nodes.iter().map(|it| bytes_on(it, &after)).sum::<u64>() / sizes.iter().sum::<u64>();
        let percents =
            Vec::from_iter(nodes.iter().zip(sizes).map(|(it, size)| bytes_on(it, &after) / size * 100 / mean));
        let moved = plan(&with_disks(&nodes, &sizes, &after), &after, Goal::Balance).unwrap().len();
        if moved > 0 || percents.iter().any(|it| it.abs_diff(100) > 15) {
            failures.push((seed, moved, percents));
        }
    }
    assert_eq!(failures, []);
}

#[test]
fn a_balance_stays_below_the_warning_and_relieves_a_disk_above_it() {
    let mut nodes = nodes("..");
    // The replicas on node 2, the percentages that other files take of each disk, and its replicas afterwards.
    for (held, others, expected) in [(0, [0, 75], 5), (15, [0, 70], 15), (15, [0, 80], 0), (0, [58, 83], 4)] {
        let before = Vec::from_iter((0..30).map(|it| partition(0, &[if it < held { 2 } else { 1 }], 10 * MIB)));
        for (node, percent) in nodes.iter_mut().zip(others) {
            node.room = disk(1_000, bytes_on(node, &before) + percent * 10 * MIB);
        }
        assert_eq!(led_by(&nodes[1], &planned(&nodes, &before, Goal::Balance).unwrap()), expected, "{others:?}");
    }
}

#[test]
fn a_node_without_a_rack_prevents_a_balance_and_is_the_last_choice_of_a_removal() {
    let mut nodes = nodes("ab.a");
    assert_eq!(check_racks(&nodes), Err(MissingRack(NodeId(3))));
    nodes[0].role = Role::Leaving;
    let before = vec![partition(0, &[1, 2], MIB); 6];
    assert_eq!(bytes_on(&nodes[2], &planned(&nodes, &before, Goal::Drain).unwrap()), 0);
    nodes[2].role = Role::Leaving;
    assert_eq!(check_racks(&nodes), Ok(()));
}

#[test]
fn the_disks_of_a_broker_are_evened_or_emptied() {
    let mut logs = [Log { disk: 0, bytes: 10 * MIB, is_fixed: false }; 12];
    logs[0].is_fixed = true;
    let mut both = [disk(200, 120 * MIB), disk(600, 0)].map(|room| Disk { room, ..Disk::default() });
    assert_eq!(disks::plan(&both, &logs).moves.len(), 9);
    both[0].is_cordoned = true;
    assert_eq!(disks::plan(&both, &logs).moves, Vec::from_iter((1..12).map(|log| (log, 1))));
    both[1].room = disk(100, 0);
    assert_eq!(disks::plan(&both, &logs), DiskPlan { moves: Vec::new(), lacks_room: true });
}

#[test]
fn healing_passes_over_a_full_rack_only_if_that_gives_up_none() {
    let mut nodes = nodes("aabac");
    nodes[0].role = Role::Leaving;
    let before = [partition(0, &[1, 2, 3], MIB)];
    assert_eq!(planned(&nodes, &before, Goal::Heal), Ok(vec![partition(0, &[5, 2, 3], MIB)]));
    nodes[4].room = disk(1_000, 950 * MIB);
    assert_eq!(planned(&nodes, &before, Goal::Heal), Ok(vec![partition(0, &[4, 2, 3], MIB)]));
    nodes[0].rack = Some("c".to_owned());
    assert_eq!(plan(&nodes, &before, Goal::Heal), Ok(Vec::new()));
}

#[test]
fn a_further_rack_is_worth_a_disk_just_below_the_warning() {
    let nodes = nodes("aab");
    let sizes = [10_000, 10_000, 1_000];
    for (count, expected) in [(85, 85), (95, 88)] {
        let before = vec![partition(0, &[1, 2], 10 * MIB); count];
        let after = planned(&with_disks(&nodes, &sizes, &before), &before, Goal::Balance).unwrap();
        assert_eq!(bytes_on(&nodes[2], &after), expected * 10 * MIB);
        assert_eq!(plan(&with_disks(&nodes, &sizes, &after), &after, Goal::Balance), Ok(Vec::new()));
    }
}

#[test]
fn a_full_disk_is_not_relieved_at_the_cost_of_a_rack() {
    let before = vec![partition(0, &[1, 3], 10 * MIB); 95];
    let nodes = with_disks(&nodes("aab"), &[10_000, 10_000, 1_000], &before);
    assert_eq!(bytes_on(&nodes[2], &planned(&nodes, &before, Goal::Balance).unwrap()), 950 * MIB);
}

#[test]
fn a_full_disk_gets_no_empty_replica() {
    let before = vec![partition(0, &[1], 0); 12];
    let mut nodes = with_disks(&nodes("..."), &[1_000; 3], &before);
    nodes[2].room = disk(1_000, 999 * MIB);
    assert_eq!(led_by(&nodes[2], &planned(&nodes, &before, Goal::Balance).unwrap()), 0);
    nodes[0].role = Role::Leaving;
    assert_eq!(led_by(&nodes[1], &planned(&nodes, &before, Goal::Drain).unwrap()), 12);
}

#[test]
fn directories_on_one_file_system_count_as_one_disk() {
    let logs = [Log { disk: 1, bytes: 10 * MIB, is_fixed: false }; 12];
    let shared = Disk { room: disk(600, 120 * MIB), is_cordoned: false, file_system: 7 };
    let targets = |all: &[Disk]| Vec::from_iter(disks::plan(all, &logs).moves.into_iter().map(|it| it.1));
    assert!(targets(&[shared, shared]).is_empty());
    assert_eq!(targets(&[shared, shared, Disk { room: disk(600, 0), file_system: 8, ..shared }]), [2; 6]);
    assert_eq!(targets(&[shared, Disk { is_cordoned: true, ..shared }]), [0; 12]);
}
