//! The replicas as a plan has placed them so far. Nodes, racks, topics and partitions are indices here.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use corelane_core::base::NodeId;
use corelane_core::compact::CompactSort;
use corelane_core::limits::{BALANCE_TOLERANCE_PARTS, PLAN_DISK_RATIO_MAX};

use super::gauge::{Gauge, Measure};
use super::{Change, Goal, Node, Partition, Role, Room, Space};

/// The [`Holder::scale`] of the nodes with the largest disks.
pub(super) const UNIT: u64 = 1 << 10;

/// Multiplies by a fraction, without overflow.
pub(super) fn times(value: u64, numerator: u64, denominator: u64) -> u64 {
    if numerator == denominator {
        return value;
    }
    (u128::from(value) * u128::from(numerator) / u128::from(denominator.max(1))).min(1 << 62) as u64
}

pub(super) struct Layout<'a> {
    pub(super) given: &'a [Partition],
    pub(super) goal: Goal,
    /// Only changes with a clear gain are made.
    pub(super) is_trial: bool,
    /// A trial has come first, so the plan must end well within its thresholds.
    pub(super) follows_trial: bool,
    pub(super) nodes: Vec<Holder>,
    pub(super) topics: Vec<Topic>,
    pub(super) topic_of: Vec<usize>,
    pub(super) replicas: Vec<Vec<usize>>,
    /// The partitions that are not fixed.
    pub(super) largest_first: Vec<usize>,
    pub(super) has_moved: bool,
    /// The changes so far.
    pub(super) steps: usize,
    /// One for each [`Measure`].
    pub(super) gauges: [Gauge; 2],
}

pub(super) struct Holder {
    pub(super) id: NodeId,
    /// A node without a rack has one of its own.
    pub(super) rack: usize,
    pub(super) has_rack: bool,
    pub(super) role: Role,
    pub(super) is_running: bool,
    /// It holds the offline replicas of the node with the same id.
    pub(super) is_stand_in: bool,
    lacks_tiering: bool,
    room: Room,
    /// How much a replica or a byte counts here. Disks of half the size double it.
    pub(super) scale: u64,
    bytes_before: u64,
    /// Only a removal, growth or a further rack may put more here.
    pub(super) bytes_max: u64,
    pub(super) bytes: u64,
    pub(super) replicas: u64,
}

impl Holder {
    fn new(node: &Node, rack: usize) -> Self {
        Self {
            id: node.id,
            rack,
            has_rack: node.rack.is_some(),
            role: node.role,
            is_running: node.is_running,
            is_stand_in: false,
            lacks_tiering: node.lacks_tiering,
            room: node.room.unwrap_or(Room::of_one_disk(u64::MAX)),
            scale: UNIT,
            bytes_before: 0,
            bytes_max: u64::MAX,
            bytes: 0,
            replicas: 0,
        }
    }

    fn stand_in(&self, goal: Goal) -> Self {
        let role = if matches!(goal, Goal::Heal | Goal::Rebuild) { Role::Leaving } else { Role::Down };
        Self { role, is_stand_in: true, bytes_before: 0, bytes: 0, replicas: 0, ..*self }
    }

    /// The bytes that would fill the largest disks to the same share.
    pub(super) fn level(&self) -> u64 {
        times(self.bytes, self.scale, UNIT)
    }

    /// The amount that reaches `level` here.
    pub(super) fn share(&self, level: u64) -> u64 {
        times(level, UNIT, self.scale)
    }

    pub(super) fn serves(&self) -> bool {
        matches!(self.role, Role::Active | Role::Cordoned)
    }
}

#[derive(Default)]
pub(super) struct Topic {
    /// The partitions that are not fixed.
    pub(super) largest_first: Vec<usize>,
    pub(super) replicas: Tally,
}

/// A count for each node.
#[derive(Clone, Default)]
pub(super) struct Tally(BTreeMap<usize, u64>);

impl Tally {
    pub(super) fn of(&self, node: usize) -> u64 {
        self.0.get(&node).copied().unwrap_or_default()
    }

    pub(super) fn add(&mut self, node: usize) {
        *self.0.entry(node).or_default() += 1;
    }

    pub(super) fn shift(&mut self, from: usize, to: usize) {
        *self.0.entry(from).or_default() -= 1;
        self.add(to);
    }
}

/// Gives each new key the next index.
fn index_of<K: Ord>(indices: &mut BTreeMap<K, usize>, key: K) -> usize {
    let next = indices.len();
    *indices.entry(key).or_insert(next)
}

impl<'a> Layout<'a> {
    pub(super) fn new(listed: &[Node], given: &'a [Partition], goal: Goal) -> Self {
        let (mut node_indices, mut rack_indices) = (BTreeMap::new(), BTreeMap::new());
        let mut nodes = Vec::<Holder>::new();
        for node in listed {
            if index_of(&mut node_indices, (node.id, false)) == nodes.len() {
                let rack = index_of(&mut rack_indices, node.rack.as_deref().ok_or(node.id));
                nodes.push(Holder::new(node, rack));
            }
        }
        let mut topic_indices = BTreeMap::new();
        let topic_of = Vec::from_iter(given.iter().map(|partition| index_of(&mut topic_indices, partition.topic)));
        let mut topics = Vec::from_iter(topic_indices.keys().map(|_| Topic::default()));
        let mut replicas = Vec::new();
        for (partition, topic) in given.iter().zip(&topic_of) {
            replicas.push(Vec::from_iter(partition.replicas.iter().map(|&id| {
                let mut node = index_of(&mut node_indices, (id, false));
                if node == nodes.len() {
                    nodes.push(Holder::new(&Node::unknown(id), index_of(&mut rack_indices, Err(id))));
                }
                if partition.offline.contains(&id) && nodes[node].role != Role::Leaving {
                    let stand_in = nodes[node].stand_in(goal);
                    node = index_of(&mut node_indices, (id, true));
                    nodes.extend((node == nodes.len()).then_some(stand_in));
                }
                nodes[node].bytes += partition.bytes;
                nodes[node].bytes_before += partition.bytes;
                nodes[node].replicas += 1;
                topics[*topic].replicas.add(node);
                node
            })));
        }
        let mut largest_first = Vec::from_iter((0..given.len()).filter(|index| !given[*index].is_fixed));
        largest_first.compact_sort_by_key(|index| Reverse(given[*index].bytes));
        largest_first.iter().for_each(|index| topics[topic_of[*index]].largest_first.push(*index));
        let mut layout = Self {
            given,
            goal,
            is_trial: false,
            follows_trial: false,
            nodes,
            topics,
            topic_of,
            replicas,
            largest_first,
            has_moved: false,
            steps: 0,
            gauges: Default::default(),
        };
        layout.weigh_disks();
        layout.gauges = [Gauge::new(&layout, Measure::Led), Gauge::new(&layout, Measure::Written)];
        layout
    }

    /// Disks of nearly the same size count as equal. So do all, if one size is unknown.
    fn weigh_disks(&mut self) {
        let mut cluster = Space::default();
        let mut serving = Vec::from_iter(self.nodes.iter_mut().filter(|node| node.serves()));
        serving.iter().for_each(|node| cluster.add(node.room.space));
        serving.compact_sort_by_key(|node| Reverse(node.room.space.total_bytes));
        let are_known = serving.iter().all(|node| node.room.space.total_bytes > 0);
        let largest = serving.first().map_or(0, |node| node.room.space.total_bytes);
        let mut size = largest;
        for node in serving {
            if are_known && node.room.space.total_bytes < size - size / BALANCE_TOLERANCE_PARTS {
                size = node.room.space.total_bytes;
            }
            node.scale = times(UNIT, largest, size).min(UNIT * PLAN_DISK_RATIO_MAX);
            node.bytes_max = node.room.space.replica_bytes_max(node.bytes, cluster);
        }
    }

    pub(super) fn has_unequal_disks(&self) -> bool {
        self.nodes.iter().any(|node| node.scale != UNIT)
    }

    pub(super) fn serving(&self) -> impl Iterator<Item = usize> {
        (0..self.nodes.len()).filter(|node| self.nodes[*node].serves())
    }

    /// The level of the nodes that serve, if each had its share of their sum.
    pub(super) fn mean(&self, value: impl Fn(usize) -> u64) -> u64 {
        self.level_of(self.serving().map(value).sum())
    }

    pub(super) fn level_of(&self, sum: u64) -> u64 {
        times(sum, UNIT * UNIT, self.serving().map(|node| self.nodes[node].share(UNIT * UNIT)).sum())
    }

    /// The number of replicas that the node has of the partition's topic, times its scale.
    pub(super) fn siblings(&self, partition: usize, node: usize) -> u64 {
        self.topics[self.topic_of[partition]].replicas.of(node) * self.nodes[node].scale
    }

    /// A lower load makes the better target, and a higher one the better source.
    pub(super) fn load(&self, partition: usize, node: usize) -> (u64, u64, u64) {
        (self.siblings(partition, node), self.nodes[node].level(), self.nodes[node].replicas)
    }

    /// Whether the node had the partition before the plan.
    fn had(&self, partition: usize, node: usize) -> bool {
        self.given[partition].replicas.contains(&self.nodes[node].id)
    }

    /// The nodes whose replica of the partition may move for the sake of evenness.
    pub(super) fn sources(&self, partition: usize) -> impl Iterator<Item = usize> {
        let may_give = move |node| self.goal == Goal::Balance || !self.had(partition, node);
        self.replicas[partition].iter().copied().filter(move |node| self.nodes[*node].serves() && may_give(*node))
    }

    pub(super) fn takes(&self, partition: usize, node: usize) -> bool {
        self.is_open(partition, node) && !(self.nodes[node].lacks_tiering && self.given[partition].is_tiered)
    }

    /// Whether the node would take the partition if that were not tiered.
    pub(super) fn is_open(&self, partition: usize, node: usize) -> bool {
        self.nodes[node].role == Role::Active
            && !self.replicas[partition].contains(&node)
            && !self.given[partition].offline.contains(&self.nodes[node].id)
    }

    /// The space that the plan frees does not count, because the moves may end in any order.
    pub(super) fn has_room(&self, partition: usize, node: usize) -> bool {
        self.nodes[node].room.fits(self.given[partition].bytes) || self.had(partition, node)
    }

    /// Whether the node stays well below the warning of a full disk.
    pub(super) fn has_ample_room(&self, partition: usize, node: usize) -> bool {
        self.stays_within(partition, node, self.nodes[node].bytes_max)
    }

    /// A further rack is worth a disk that stays just below the warning.
    pub(super) fn has_room_for_rack(&self, partition: usize, node: usize) -> bool {
        let holder = &self.nodes[node];
        let bytes_max = holder.room.space.replica_bytes_below_warning(holder.bytes_before);
        self.stays_within(partition, node, bytes_max.max(holder.bytes_max))
    }

    fn stays_within(&self, partition: usize, node: usize, bytes_max: u64) -> bool {
        let holder = &self.nodes[node];
        let bytes = self.given[partition].bytes;
        let margin_bytes = if self.is_trial { holder.room.space.margin_bytes() / 4 } else { 0 };
        // A disk without any room pauses even the copy of an empty log.
        holder.bytes + bytes + margin_bytes <= bytes_max
            && (holder.room.fits(bytes.max(1)) || self.had(partition, node))
    }

    /// Whether the move adds no copy, because it redirects or takes back one of this plan.
    pub(super) fn is_free(&self, partition: usize, from: usize, to: usize) -> bool {
        !self.had(partition, from) || self.had(partition, to)
    }

    pub(super) fn share_rack(&self, node: usize, other: usize) -> bool {
        self.nodes[node].rack == self.nodes[other].rack
    }

    /// The number of the partition's replicas in the rack of `node`, without the one on `from`.
    pub(super) fn in_rack(&self, partition: usize, from: usize, node: usize) -> usize {
        self.replicas[partition].iter().filter(|other| **other != from && self.share_rack(**other, node)).count()
    }

    pub(super) fn keeps_racks(&self, partition: usize, from: usize, to: usize) -> bool {
        let neighbours = self.in_rack(partition, from, to);
        (neighbours == 0 || neighbours <= self.in_rack(partition, from, from))
            && (self.nodes[to].has_rack || !self.nodes[from].has_rack)
    }

    /// Applies the rules of racks and free space.
    pub(super) fn is_safe(&self, partition: usize, from: usize, to: usize) -> bool {
        self.keeps_racks(partition, from, to) && self.takes(partition, to) && self.has_ample_room(partition, to)
    }

    /// Applies the rule of traffic too.
    pub(super) fn allows(&self, partition: usize, from: usize, to: usize) -> bool {
        self.is_safe(partition, from, to)
            && self.keeps_traffic(Measure::Written, partition, from, to)
            && (self.replicas[partition][0] != from || self.keeps_traffic(Measure::Led, partition, from, to))
    }

    /// The allowed target with the lowest load.
    pub(super) fn lowest<K: Ord>(
        &self,
        partition: usize,
        from: usize,
        targets: impl Iterator<Item = usize>,
        load: impl Fn(usize) -> K,
    ) -> Option<usize> {
        let mut best: Option<(K, usize)> = None;
        targets.for_each(|to| {
            let load = load(to);
            if best.as_ref().is_none_or(|best| load < best.0) && self.allows(partition, from, to) {
                best = Some((load, to));
            }
        });
        best.map(|(_, to)| to)
    }

    /// Makes a follower the preferred leader.
    pub(super) fn lead(&mut self, partition: usize, to: usize) {
        let Some(position) = self.replicas[partition].iter().position(|node| *node == to) else { return };
        self.shift_traffic(Measure::Led, partition, self.replicas[partition][0], to);
        self.replicas[partition].swap(0, position);
        self.steps += 1;
    }

    pub(super) fn shift(&mut self, partition: usize, from: usize, to: usize) {
        self.shift_traffic(Measure::Written, partition, from, to);
        if self.replicas[partition][0] == from {
            self.shift_traffic(Measure::Led, partition, from, to);
        }
        let bytes = self.given[partition].bytes;
        if !self.had(partition, from) {
            self.nodes[from].room.sum_bytes += bytes;
        }
        self.nodes[from].bytes -= bytes;
        self.nodes[from].replicas -= 1;
        self.topics[self.topic_of[partition]].replicas.shift(from, to);
        self.replicas[partition].iter_mut().filter(|node| **node == from).for_each(|node| *node = to);
        self.count_arrival(partition, to);
    }

    pub(super) fn add(&mut self, partition: usize, to: usize) {
        self.topics[self.topic_of[partition]].replicas.add(to);
        self.replicas[partition].push(to);
        self.count_arrival(partition, to);
    }

    fn count_arrival(&mut self, partition: usize, to: usize) {
        let bytes = self.given[partition].bytes;
        if !self.had(partition, to) {
            self.nodes[to].room.sum_bytes -= bytes;
        }
        self.nodes[to].bytes += bytes;
        self.nodes[to].replicas += 1;
        self.has_moved = true;
        self.steps += 1;
    }

    pub(super) fn changes(&self) -> Vec<Change> {
        let mut bytes_before = BTreeMap::new();
        let brokers = self.nodes.iter().filter(|node| !node.is_stand_in);
        bytes_before.extend(brokers.map(|node| (node.id, times(node.bytes_before, node.scale, UNIT))));
        let mut changes = Vec::new();
        for (partition, (before, after)) in self.given.iter().zip(&self.replicas).enumerate() {
            let replicas = Vec::from_iter(after.iter().map(|node| self.nodes[*node].id));
            if replicas != before.replicas {
                let sources = before.replicas.iter().filter(|id| !replicas.contains(id));
                let fullest = sources.map(|id| bytes_before[id]).max();
                changes.push((fullest.map(Reverse), Change { partition, replicas }));
            }
        }
        changes.compact_sort_by_key(|(fullest, _)| *fullest);
        changes.into_iter().map(|(_, change)| change).collect()
    }
}
