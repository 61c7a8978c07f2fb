//! The rules that empty leaving nodes, relieve full ones, add replicas, and spread replicas over racks and nodes.

use corelane_core::compact::CompactSort;

use super::layout::Layout;
use super::{Cause, Goal, Refusal, Role, sweep};

pub(super) fn drain(layout: &mut Layout<'_>) -> Result<(), Refusal> {
    for partition in layout.largest_first.clone() {
        if layout.replicas[partition].iter().all(|node| layout.nodes[*node].role != Role::Leaving) {
            continue;
        }
        let before = layout.replicas[partition].clone();
        for &from in &before {
            if layout.nodes[from].role == Role::Leaving {
                layout.shift(partition, from, target(layout, partition)?);
            }
        }
        if let Some(cause) = awaited_rack(layout, &before, &layout.replicas[partition]) {
            return Err(Refusal { partition, cause });
        }
    }
    Ok(())
}

/// Nobody watches the copies of self-healing, so they leave as much space free as a balance does.
pub(super) fn heal(layout: &mut Layout<'_>) {
    for partition in layout.largest_first.clone() {
        for position in 0..layout.replicas[partition].len() {
            let from = layout.replicas[partition][position];
            let to = match layout.goal {
                _ if layout.nodes[from].role != Role::Leaving => None,
                Goal::Rebuild => target(layout, partition).ok(),
                _ => least_crowded(layout, partition, from, &|to| layout.is_safe(partition, from, to)),
            };
            if let Some(to) = to {
                layout.shift(partition, from, to);
            }
        }
    }
}

/// The allowed node whose rack has the fewest other replicas of the partition.
fn least_crowded(layout: &Layout<'_>, partition: usize, from: usize, allows: &dyn Fn(usize) -> bool) -> Option<usize> {
    layout.serving().filter(|to| allows(*to)).min_by_key(|&to| {
        (layout.in_rack(partition, from, to), !layout.has_ample_room(partition, to), layout.load(partition, to))
    })
}

pub(super) fn grow(layout: &mut Layout<'_>, replicas: usize) -> Result<(), Refusal> {
    for partition in layout.largest_first.clone() {
        while layout.replicas[partition].len() < replicas {
            layout.add(partition, target(layout, partition)?);
        }
    }
    Ok(())
}

/// The node for a new replica. A rack is given up only if no node there takes replicas; a lack of space is a refusal.
fn target(layout: &Layout<'_>, partition: usize) -> Result<usize, Refusal> {
    let stay = layout.replicas[partition].iter().filter(|it| layout.nodes[**it].role != Role::Leaving);
    let neighbours = |to| stay.clone().filter(|other| layout.share_rack(**other, to)).count();
    let cost = |&to: &usize| {
        let faults =
            [!layout.has_room(partition, to), !layout.nodes[to].has_rack, !layout.has_ample_room(partition, to)];
        (neighbours(to), faults, layout.load(partition, to))
    };
    match layout.serving().filter(|to| layout.takes(partition, *to)).min_by_key(cost) {
        None => {
            let unable = layout.serving().find(|to| layout.is_open(partition, *to));
            let cause = unable.map_or(Cause::TooFewNodes, |to| Cause::NoTiering(layout.nodes[to].id));
            Err(Refusal { partition, cause })
        }
        Some(to) if layout.has_room(partition, to) => Ok(to),
        Some(_) => Err(Refusal { partition, cause: Cause::NoRoom }),
    }
}

/// Finds a node whose return would keep a partition from spanning fewer racks.
fn awaited_rack(layout: &Layout<'_>, before: &[usize], after: &[usize]) -> Option<Cause> {
    let covers = |nodes: &[usize], node: usize| nodes.iter().any(|other| layout.share_rack(*other, node));
    let racks = |nodes: &[usize]| (0..nodes.len()).filter(|at| !covers(&nodes[..*at], nodes[*at])).count();
    if racks(after) >= racks(before) {
        return None;
    }
    let lost = before.iter().filter(|node| !covers(after, **node)).map(|node| &layout.nodes[*node]);
    lost.filter(|source| source.is_running).find_map(|source| {
        let mut brokers = layout.nodes.iter().filter(|node| !node.is_stand_in);
        let absent = brokers.find(|node| node.role == Role::Down && node.rack == source.rack)?;
        Some(Cause::RackIsAway { source: source.id, absent: absent.id })
    })
}

pub(super) fn over_racks(layout: &mut Layout<'_>) {
    sweep(&layout.largest_first.clone(), |partition| {
        let crowded = layout.sources(partition).map(|from| (layout.in_rack(partition, from, from), from));
        let worst = crowded.filter(|it| it.0 > 0).max_by_key(|it| (it.0, layout.load(partition, it.1)));
        let Some((neighbours, from)) = worst else { return false };
        let is_better = |to: usize| {
            layout.in_rack(partition, from, to) < neighbours
                && layout.keeps_racks(partition, from, to)
                && layout.takes(partition, to)
                && layout.has_room_for_rack(partition, to)
        };
        let to = least_crowded(layout, partition, from, &is_better);
        to.inspect(|to| layout.shift(partition, from, *to)).is_some()
    });
}

/// Takes replicas off the nodes whose disks are nearly full. It copies little more than it must.
pub(super) fn relieve(layout: &mut Layout<'_>) {
    let mut partitions = layout.largest_first.clone();
    for may_exceed in [false, true] {
        sweep(&partitions, |partition| {
            let bytes = layout.given[partition].bytes;
            let step = layout.sources(partition).find_map(|from| {
                let excess_bytes = layout.nodes[from].bytes.saturating_sub(layout.nodes[from].bytes_max);
                if bytes == 0 || excess_bytes == 0 || (bytes > excess_bytes && !may_exceed) {
                    return None;
                }
                let targets = layout.serving().filter(|to| layout.is_safe(partition, from, *to));
                Some((from, targets.min_by_key(|to| layout.load(partition, *to))?))
            });
            step.inspect(|(from, to)| layout.shift(partition, *from, *to)).is_some()
        });
        partitions.reverse();
    }
}

/// Afterwards no node can give a replica to one that has two fewer of its topic, if their disks are equal.
pub(super) fn each_topic(layout: &mut Layout<'_>) {
    for topic in 0..layout.topics.len() {
        let mut partitions = layout.topics[topic].largest_first.clone();
        if partitions.iter().all(|it| layout.sources(*it).all(|node| layout.topics[topic].replicas.of(node) < 2)) {
            continue;
        }
        // The order of their indices moves partitions of the topic's usual size.
        partitions.compact_sort();
        let mut counts = Vec::from_iter((0..layout.nodes.len()).map(|node| layout.topics[topic].replicas.of(node)));
        let share = layout.mean(|node| counts[node]);
        // A node that went below its share would have to take other replicas. Only racks or full disks call for that.
        for kept in [share + 1, share, 0] {
            let level = |node: usize, count: u64| count * layout.nodes[node].scale;
            let most =
                layout.serving().map(|node| level(node, counts[node].saturating_sub(1))).max().unwrap_or_default();
            let mut targets = Vec::from_iter(layout.serving().filter(|node| level(*node, counts[*node] + 1) <= most));
            targets.compact_sort_by_key(|node| layout.nodes[*node].rack);
            let racks = Vec::from_iter(targets.chunk_by(|a, b| layout.share_rack(*a, *b)));
            sweep(&partitions, |partition| {
                let Some((from, to)) = best_move(layout, partition, &racks, &counts, kept) else { return false };
                counts[from] -= 1;
                counts[to] += 1;
                layout.shift(partition, from, to);
                true
            });
        }
    }
}

/// Takes the replica from the node that has the most of the topic, if that keeps at least the level `kept`.
fn best_move(
    layout: &Layout<'_>,
    partition: usize,
    racks: &[&[usize]],
    counts: &[u64],
    kept: u64,
) -> Option<(usize, usize)> {
    let level = |node: usize, count: u64| count * layout.nodes[node].scale;
    let load = |node: usize| (level(node, counts[node]), layout.nodes[node].level(), layout.nodes[node].replicas);
    let mut best: Option<(usize, usize)> = None;
    for from in layout.sources(partition).filter(|from| counts[*from] > layout.nodes[*from].share(kept)) {
        if best.is_none_or(|(other, _)| load(from) > load(other)) {
            // One check rules out a whole rack. That is no gain for a single node.
            let open = racks.iter().filter(|rack| rack.len() == 1 || layout.keeps_racks(partition, from, rack[0]));
            let left = level(from, counts[from] - 1);
            let added =
                |to: usize| 1 + u64::from(layout.is_trial && layout.nodes[to].scale != layout.nodes[from].scale);
            let lower = open.copied().flatten().copied().filter(|to| level(*to, counts[*to] + added(*to)) <= left);
            best = layout.lowest(partition, from, lower, load).map(|to| (from, to)).or(best);
        }
    }
    best
}
