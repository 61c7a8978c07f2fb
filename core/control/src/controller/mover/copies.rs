//! Makes a plan from the image and the reported sizes, and starts its copies a few at a time.

use std::collections::BTreeMap;
use std::sync::Arc;

use corelane_core::base::{NodeId, PartitionIndex, Uuid};
use corelane_core::limits::{LARGE_MOVE_WEIGHT, MOVE_STEP_RECORDS_MAX, MOVES_OF_BROKER_MAX, SMALL_MOVE_BYTES_MAX};
use corelane_core::metadata::operations::NodeState;
use corelane_core::metadata::{MetadataImage, Partition, Topic};

use super::partitions;
use super::progress::Work;
use super::sizes::{Load, LogKey, Sizes};
use super::stall::Stall;
use crate::controller::changes::Changes;
use crate::controller::directories::has_failed;
use crate::controller::partition_change::{Election, without};
use crate::controller::placement::{can_lead, takes_replicas};
use crate::controller::reassignment::{is_moving, revert, start};
use crate::controller::tiering::{LacksTiering, is_tiered, lacks_tiering};
use crate::planner::arrivals::{self, Place};
use crate::planner::{self, Goal, Node, Refusal, Role, Traffic};

/// A change of a plan. It is due while the partition has the replicas `from`.
#[derive(Debug)]
pub(super) struct Planned {
    pub(super) key: LogKey,
    from: Vec<NodeId>,
    to: Vec<NodeId>,
    /// Its new leader takes over at once, and not after all copies.
    elects: bool,
}

impl Planned {
    fn due_in<'a>(&self, image: &'a MetadataImage) -> Option<(&'a Topic, &'a Partition)> {
        let topic = image.topic_by_id(self.key.0)?;
        Some((topic, topic.partition(self.key.1).filter(|it| it.replicas == self.from && !is_moving(it))?))
    }
}

/// Whether the free space of disks limits a plan.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum FreeSpace {
    Respect,
    /// Fills disks beyond the ceiling of a balance.
    UseAll,
    Ignore,
}

/// The nodes and the running copies, as one step sees them.
pub(super) struct Copies<'a> {
    image: &'a MetadataImage,
    sizes: &'a Sizes,
    /// Their room is less the bytes that are on their way.
    nodes: BTreeMap<NodeId, Node>,
    /// The same for each of their data directories.
    directories: BTreeMap<NodeId, Vec<(Uuid, u64)>>,
    /// The weight of the copies that each node sends or receives.
    load: BTreeMap<NodeId, usize>,
    /// A plan changes only these partitions, and replaces one replica of each.
    only: Option<BTreeMap<LogKey, NodeId>>,
    pub(super) running: usize,
    pub(super) missing_bytes: u64,
    /// A leaving node still has a replica.
    pub(super) is_draining: bool,
    /// Why some copy cannot go on.
    pub(super) obstacle: Option<Stall>,
    /// The likely cause, if the copies gain nothing. It is no obstacle, because only their start needs the store.
    pub(super) remote_failure: Option<Stall>,
}

impl<'a> Copies<'a> {
    /// Looks at all partitions, and ends the copies to leaving nodes.
    pub(super) fn survey(changes: &mut Changes<'a>, sizes: &'a Sizes, leaving: &[NodeId]) -> Self {
        let image = changes.image_before();
        let mut copies = Self {
            image,
            sizes,
            nodes: BTreeMap::new(),
            directories: BTreeMap::new(),
            load: BTreeMap::new(),
            only: None,
            running: 0,
            missing_bytes: 0,
            is_draining: false,
            obstacle: None,
            remote_failure: None,
        };
        for id in image.brokers.keys().chain(leaving).copied() {
            copies.nodes.insert(id, Node { room: sizes.room(id), ..node(image, id) });
            copies.directories.extend(sizes.load(id).map(|load| (id, load.directories.clone())));
        }
        let any_leaves = |ids: &[NodeId]| ids.iter().any(|id| leaving.contains(id));
        for (topic, index, partition) in partitions(image) {
            copies.is_draining |= any_leaves(&partition.replicas);
            if !is_moving(partition) {
                continue;
            }
            if any_leaves(&partition.adding_replicas) && changes.record_count() < MOVE_STEP_RECORDS_MAX {
                revert(changes, topic, index, partition);
            }
            if copies.obstacle.is_none() {
                copies.obstacle = copies.obstacle_of(topic, index, partition);
            }
            let fails = |id: &&NodeId| sizes.load(**id).is_some_and(|load| load.is_remote_failing);
            if let Some(id) = partition.adding_replicas.iter().find(fails).filter(|_| is_tiered(image, &topic.name)) {
                copies.remote_failure = Some(Stall::RemoteStore(*id));
            }
            copies.count((topic.id, index), partition, &partition.adding_replicas, &[]);
        }
        copies
    }

    /// Whether a node runs, stays, and is not in maintenance.
    pub(super) fn serves(&self, id: NodeId) -> bool {
        self.nodes.get(&id).is_some_and(|node| matches!(node.role, Role::Active | Role::Cordoned))
    }

    /// A node that stays, and cannot take part now.
    pub(super) fn absent(&self) -> Option<NodeId> {
        self.nodes.values().find(|node| node.role == Role::Down).map(|node| node.id)
    }

    /// Limits the plans to these replicas.
    pub(super) fn replace_only(&mut self, replicas: BTreeMap<LogKey, NodeId>) {
        self.only = Some(replicas);
    }

    /// The replicas that running brokers have on a failed disk, or have refused.
    pub(super) fn offline(&self, key: LogKey, partition: &Partition) -> Vec<NodeId> {
        let runs = |id: NodeId| self.nodes.get(&id).is_some_and(|node| node.is_running);
        let is_refused = |id: NodeId| self.sizes.load(id).is_some_and(|load| load.refused.contains(&key));
        let ids = partition.replicas.iter().copied();
        ids.filter(|id| runs(*id) && (is_refused(*id) || has_failed(self.image, partition, *id))).collect()
    }

    /// Whether a leader can serve a copy.
    pub(super) fn has_source(&self, key: LogKey, partition: &Partition) -> bool {
        partition.leader.is_some_and(|id| !self.offline(key, partition).contains(&id))
    }

    /// The reports of the nodes that run.
    pub(super) fn loads(&self) -> impl Iterator<Item = &Load> {
        self.nodes.values().filter(|node| node.is_running).filter_map(|node| self.sizes.load(node.id))
    }

    /// The copies that run, those that the plan has yet to start, and the moves between disks.
    pub(super) fn work_left(&self, plan: &[Planned]) -> Work {
        let mut left = Work { partitions: self.running as u64, bytes: self.missing_bytes };
        for planned in plan {
            let targets = planned.to.iter().filter(|id| !planned.from.contains(id)).count() as u64;
            if let Some((_, partition)) = planned.due_in(self.image).filter(|_| targets > 0) {
                left =
                    left.plus(Work { partitions: 1, bytes: targets * self.sizes.of_partition(planned.key, partition) });
            }
        }
        self.loads().fold(left, |left, load| left.plus(load.disk_work))
    }

    /// Empty if a broker of Kafka runs, whose partitions would look idle.
    fn traffic(&self) -> BTreeMap<LogKey, Traffic> {
        let mut sums = BTreeMap::<_, Traffic>::new();
        if self.nodes.values().all(|node| !node.is_running || self.image.can_balance(node.id)) {
            for (key, part) in self.loads().flat_map(|load| &load.traffic) {
                sums.entry(*key).or_default().include(*part);
            }
        }
        sums
    }

    /// The directories that a new copy must get on its targets. `None` if one of them lacks the room.
    fn place(&self, bytes: u64, targets: &[NodeId]) -> Option<Vec<(NodeId, Uuid)>> {
        let mut named = Vec::new();
        for id in targets {
            match self.directories.get(id).map_or(Place::Any, |rooms| arrivals::place(rooms, bytes, 0)) {
                Place::Any => {}
                Place::On(directory) => named.push((*id, directory)),
                Place::Nowhere => return None,
            }
        }
        Some(named)
    }

    fn count(&mut self, key: LogKey, partition: &Partition, targets: &[NodeId], named: &[(NodeId, Uuid)]) {
        let bytes = self.sizes.of_partition(key, partition);
        self.running += 1;
        for id in targets.iter().chain(&partition.leader) {
            *self.load.entry(*id).or_default() += if bytes > SMALL_MOVE_BYTES_MAX { LARGE_MOVE_WEIGHT } else { 1 };
        }
        for id in targets {
            let missing_bytes = bytes.saturating_sub(self.sizes.of_replica(key, *id));
            self.missing_bytes = self.missing_bytes.saturating_add(missing_bytes);
            if let Some(rooms) = self.directories.get_mut(id) {
                let directory = named.iter().find(|it| it.0 == *id).map(|it| it.1);
                arrivals::reserve(rooms, directory.or(partition.assigned_directory(*id)), missing_bytes);
            }
            if let Some(room) = self.nodes.get_mut(id).and_then(|node| node.room.as_mut()) {
                room.sum_bytes = room.sum_bytes.saturating_sub(missing_bytes);
                room.space.used_bytes = room.space.used_bytes.saturating_add(missing_bytes);
            }
        }
    }

    pub(super) fn obstacle_of(&self, topic: &Topic, index: PartitionIndex, partition: &Partition) -> Option<Stall> {
        let name = &topic.name;
        let offline = self.offline((topic.id, index), partition);
        if !self.has_source((topic.id, index), partition) {
            let name = Arc::clone(name);
            return Some(match offline.iter().find(|id| partition.counts_on(**id)) {
                Some(&id) => Stall::Offline { name, index, id },
                None => Stall::NoLeader { name, index },
            });
        }
        without(&partition.adding_replicas, &partition.isr).into_iter().find_map(|id| {
            if self.image.broker(id).is_none_or(|broker| broker.fenced) {
                return Some(absence(self.image, id));
            }
            if lacks_tiering(self.image, id) && is_tiered(self.image, name) {
                return Some(Stall::NoTiering { name: Arc::clone(name), index, why: LacksTiering(id) });
            }
            (offline.contains(&id) || self.sizes.room(id).is_some_and(|room| room.sum_bytes == 0))
                .then(|| Stall::UnusableDisk { name: Arc::clone(name), index, id })
        })
    }

    /// # Errors
    /// A leaving node cannot be emptied.
    pub(super) fn plan(&self, goal: Goal, free_space: FreeSpace) -> Result<Vec<Planned>, Stall> {
        let traffic = self.traffic();
        let excluded = self.image.operations().excluded_topics();
        let leaves = |id: &NodeId| self.nodes.get(id).is_some_and(|node| node.role == Role::Leaving);
        let mut places = Vec::new();
        let mut layout = Vec::new();
        for (number, topic) in self.image.topics().enumerate() {
            let is_excluded = excluded.contains(&*topic.name);
            let is_tiered = is_tiered(self.image, &topic.name);
            for (index, partition) in topic.partitions() {
                places.push((topic, index));
                let key = (topic.id, index);
                let offline = match &self.only {
                    Some(only) => Vec::from_iter(only.get(&key).copied()),
                    None => self.offline(key, partition),
                };
                let awaits_repair = self.only.is_none() && !offline.is_empty() && !self.has_source(key, partition);
                layout.push(planner::Partition {
                    topic: number,
                    replicas: without(&partition.replicas, &partition.removing_replicas),
                    // Self-healing must not put even an empty replica on a full disk.
                    bytes: self.sizes.of_partition(key, partition).max(u64::from(goal == Goal::Heal)),
                    traffic: traffic.get(&key).copied().unwrap_or_default(),
                    is_fixed: is_moving(partition)
                        || ((is_excluded || awaits_repair) && !partition.replicas.iter().any(leaves))
                        || (self.only.is_some() && offline.is_empty()),
                    offline,
                    is_tiered,
                });
            }
        }
        let given = |node: &Node| {
            let room = node.room.map(|room| match free_space {
                FreeSpace::Respect => room,
                FreeSpace::UseAll => room.without_ceiling(),
                FreeSpace::Ignore => room.unlimited(),
            });
            Node { room, ..node.clone() }
        };
        let nodes: Vec<Node> = self.nodes.values().map(given).collect();
        let changes = planner::plan(&nodes, &layout, goal).map_err(|Refusal { partition, cause }| {
            let (topic, index) = places[partition];
            Stall::NoPlan { name: Arc::clone(&topic.name), index, cause }
        })?;
        let elects = goal == Goal::Balance && planner::may_elect_first(&layout, &changes);
        let planned = changes.into_iter().map(|change| {
            let (topic, index) = places[change.partition];
            Planned {
                key: (topic.id, index),
                from: layout[change.partition].replicas.clone(),
                to: change.replicas,
                elects,
            }
        });
        Ok(planned.collect())
    }

    /// Starts the due changes for which the nodes have capacity. Returns whether one must wait because its target
    /// takes no replicas, or lacks the room.
    pub(super) fn start_due(&mut self, changes: &mut Changes<'_>, plan: &[Planned]) -> bool {
        let image = self.image;
        let mut is_blocked = false;
        for planned @ Planned { key, from, to, elects } in plan {
            if changes.record_count() >= MOVE_STEP_RECORDS_MAX {
                break;
            }
            let Some((topic, partition)) = planned.due_in(image) else { continue };
            let targets = without(to, from);
            let mut directories = Vec::new();
            if !targets.is_empty() {
                let is_busy = |id: &NodeId| self.load.get(id).is_some_and(|load| *load >= MOVES_OF_BROKER_MAX);
                if targets.iter().chain(&partition.leader).any(is_busy) {
                    continue;
                }
                let bytes = self.sizes.of_partition(*key, partition);
                let takes = |node: &Node| {
                    node.role == Role::Active
                        && node.room.is_some_and(|it| it.fits(bytes))
                        && !(node.lacks_tiering && is_tiered(image, &topic.name))
                };
                let are_open = targets.iter().all(|id| self.nodes.get(id).is_some_and(takes));
                let Some(named) = self.place(bytes, &targets).filter(|_| are_open) else {
                    is_blocked = true;
                    continue;
                };
                if !self.has_source(*key, partition) {
                    self.obstacle = self.obstacle.take().or_else(|| self.obstacle_of(topic, key.1, partition));
                    continue;
                }
                self.count(*key, partition, &targets, &named);
                directories = named;
            }
            let mut change = changes.begin(topic, key.1, partition);
            start(&mut change, to.clone());
            change.directories = directories;
            if *elects && targets.is_empty() {
                change.election = Election::Preferred;
            }
            changes.finish(change);
        }
        is_blocked
    }
}

/// A node for the planner, without its room.
pub(super) fn node(image: &MetadataImage, id: NodeId) -> Node {
    let rack = image.broker(id).and_then(|broker| broker.rack.as_deref()).map(str::to_owned);
    let is_running = image.broker(id).is_some_and(|broker| !broker.fenced);
    Node { id, rack, role: role(image, id), is_running, lacks_tiering: lacks_tiering(image, id), room: None }
}

fn role(image: &MetadataImage, id: NodeId) -> Role {
    match (image.operations().state(id), image.broker(id)) {
        (NodeState::Leaving, _) => Role::Leaving,
        (NodeState::Active, Some(broker)) if can_lead(broker) && image.can_balance(id) => {
            if takes_replicas(broker) {
                Role::Active
            } else {
                Role::Cordoned
            }
        }
        _ => Role::Down,
    }
}

/// Why a node takes no part, and the remedy.
pub(super) fn absence(image: &MetadataImage, id: NodeId) -> Stall {
    if image.operations().state(id) == NodeState::Maintenance {
        Stall::InMaintenance(id)
    } else if image.broker(id).is_some_and(|broker| can_lead(broker)) {
        Stall::Older(id)
    } else {
        Stall::Down(id)
    }
}
