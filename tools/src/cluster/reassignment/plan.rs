//! Asks a cluster for what the [planner](corelane_control::planner) needs, and prints a plan.

use std::collections::{BTreeMap, BTreeSet};

use corelane_client::{Destination, ErrorCode};
use corelane_control::controller::tiering::{self, BROKER_SETTING, TOPIC_SETTING};
use corelane_control::health::{load_rows, size};
use corelane_control::planner::{Change, Goal, Node, Partition, Role, Traffic, check_racks, plan};
use corelane_core::base::NodeId;
use corelane_core::compact::{CompactCollect, CompactSort};
use corelane_core::config::FLOOR_SETTING;
use corelane_core::metadata::operations::{NodeState, Operations};
use serde::Serialize;

use super::disks::{Directory, Disks};
use super::moving;
use crate::cluster::describe_registered_brokers;
use crate::cluster::settings::{self, Settings};
use crate::support::admin::{Admin, TopicPartition, numbers};
use crate::support::failure::Failure;
use crate::support::output::{counted, line, note, print_json, table};

#[derive(Default)]
pub(crate) struct Survey {
    /// All that are registered or have a replica.
    pub(crate) nodes: Vec<Node>,
    pub(crate) names: Vec<TopicPartition>,
    pub(crate) partitions: Vec<Partition>,
    pub(super) disks: Disks,
    /// The setting of the floor, for each broker that has told its load.
    pub(super) floors: BTreeMap<NodeId, String>,
    traffic: BTreeMap<TopicPartition, Traffic>,
    moving: BTreeSet<TopicPartition>,
    /// Those that have an offline replica, and no leader to copy from.
    pub(super) awaiting_repair: BTreeSet<TopicPartition>,
}

/// A replica that moves.
#[derive(Serialize)]
pub(crate) struct Step<'a> {
    pub(super) topic: &'a str,
    pub(super) partition: i32,
    pub(super) from: i32,
    pub(super) to: i32,
    pub(super) bytes: u64,
    /// Only for a move between the disks of one broker.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) to_log_dir: Option<&'a str>,
}

impl Survey {
    /// Covers the named topics, or all. A partition that is being moved counts where it will be.
    pub(crate) fn take(admin: &mut Admin, topics: Option<&[String]>) -> Result<Self, Failure> {
        let mut disks = Disks::read(admin)?;
        let moving = moving(admin)?;
        let mut survey = Self::default();
        for broker in describe_registered_brokers(admin)?.brokers {
            let (id, rack) = (broker.broker_id, broker.rack.map(|rack| rack.to_string()));
            let Some(directories) = disks.directories.get_mut(&id) else {
                survey.nodes.push(Node { rack, ..Node::unknown(id) });
                continue;
            };
            let role = if directories.iter().any(Directory::is_open) { Role::Active } else { Role::Cordoned };
            let settings = read_load(admin, id)?;
            let floor = settings.text(FLOOR_SETTING);
            let mut rows = settings.texts(load_rows::KEY);
            let of_disks = rows.next().unwrap_or_default();
            for (index, directory) in directories.iter_mut().enumerate() {
                directory.file_system = load_rows::read_file_system(of_disks, index);
            }
            let told = load_rows::read_room(of_disks);
            survey.floors.extend(told.map(|_| (id, floor.unwrap_or_default().to_owned())));
            for (topic, index, part) in rows.flat_map(str::lines).filter_map(load_rows::read_traffic) {
                survey.traffic.entry(TopicPartition::new(topic, index)).or_default().include(part);
            }
            let room = told.or_else(|| disks.room(id, floor));
            let lacks_tiering = settings.text(BROKER_SETTING).is_some_and(|value| !tiering::is_on(value));
            survey.nodes.push(Node { id, rack, role, is_running: true, lacks_tiering, room });
        }
        for (number, topic) in admin.topics(topics)?.into_iter().enumerate() {
            let name = topic.name.as_deref().unwrap_or_default();
            if !topic.error_code.is_none() {
                return Err(Failure::of_topic(name, topic.error_code, ""));
            }
            let mut partitions = topic.partitions;
            partitions.compact_sort_by_key(|each| each.partition_index);
            for each in partitions {
                let (at, mut replicas) = (TopicPartition::new(name, each.partition_index.0), each.replica_nodes);
                let bytes = disks.largest(&at, &numbers(&replicas));
                replicas.iter().for_each(|id| survey.include(*id));
                replicas.retain(|id| moving.get(&at).is_none_or(|it| !it.removing_replicas.contains(&id.0)));
                let mut offline = each.offline_replicas;
                offline.retain(|id| disks.directories.contains_key(id) && replicas.contains(id));
                let is_fixed = !offline.is_empty() && each.leader_id == NodeId::NONE;
                survey.awaiting_repair.extend(is_fixed.then(|| at.clone()));
                let partition = Partition { topic: number, replicas, offline, bytes, is_fixed, ..Partition::default() };
                survey.partitions.push(partition);
                survey.names.push(at);
            }
        }
        survey.nodes.compact_sort_by_key(|node| node.id);
        survey.mark_tiered(admin)?;
        Ok(Self { disks, moving: moving.into_keys().collect_set(), ..survey })
    }

    /// Tiering limits a plan only if some brokers have it, and others do not.
    fn mark_tiered(&mut self, admin: &mut Admin) -> Result<(), Failure> {
        let has = |lacks_tiering| self.nodes.iter().any(|it| it.is_running && it.lacks_tiering == lacks_tiering);
        if !(has(true) && has(false)) {
            return Ok(());
        }
        let names = self.names.iter().map(|at| at.topic.as_str()).collect_set();
        let described = match settings::of_topics(admin, Destination::Any, names.into_iter(), &[TOPIC_SETTING]) {
            // The controller still refuses a wrong move.
            Err(failure) if failure.code() == Some(ErrorCode::TOPIC_AUTHORIZATION_FAILED) => return Ok(()),
            described => described?,
        };
        for (at, partition) in self.names.iter().zip(&mut self.partitions) {
            let value = described.get(at.topic.as_str()).and_then(|topic| topic.text(TOPIC_SETTING));
            partition.is_tiered = value.is_some_and(tiering::is_on);
        }
        Ok(())
    }

    /// Sees the partitions as the controller does. The roles must be set before.
    pub(crate) fn follow_controller(&mut self, excluded: &BTreeSet<&str>) {
        // The partitions of a broker that tells no traffic would look idle.
        let has_traffic = self.disks.directories.keys().all(|id| self.floors.contains_key(id));
        let leaving = Vec::from_iter(self.nodes.iter().filter(|it| it.role == Role::Leaving).map(|it| it.id));
        for (at, partition) in self.names.iter().zip(&mut self.partitions) {
            let must_move = partition.replicas.iter().any(|id| leaving.contains(id));
            let may_stay = excluded.contains(at.topic.as_str()) || self.awaiting_repair.contains(at);
            partition.is_fixed = self.moving.contains(at) || (may_stay && !must_move);
            partition.traffic = self.traffic.get(at).copied().filter(|_| has_traffic).unwrap_or_default();
        }
    }

    /// Counts the topics that lie on the disks, and that the user may not describe.
    pub(crate) fn hidden_topics(&self, admin: &mut Admin) -> Result<usize, Failure> {
        let unlisted = self.disks.replicas.keys().filter(|(at, _)| self.names.binary_search(at).is_err());
        let names = Vec::from_iter(unlisted.map(|(at, _)| at.topic.clone()).collect_set());
        admin.count_forbidden(&names)
    }

    fn include(&mut self, id: NodeId) {
        if self.nodes.iter().all(|node| node.id != id) {
            self.nodes.push(Node::unknown(id));
        }
    }

    pub(crate) fn set_role(&mut self, id: NodeId, role: Role) {
        self.nodes.iter_mut().filter(|node| node.id == id).for_each(|node| node.role = role);
        if role == Role::Leaving {
            // A plan must not seem to empty the node while it leaves these there.
            let held = self.partitions.iter_mut().filter(|partition| partition.replicas.contains(&id));
            held.for_each(|partition| partition.is_fixed = false);
        }
    }

    /// Marks the nodes that are in maintenance or leaving.
    pub(crate) fn set_states(&mut self, operations: Operations<'_>) {
        for (state, role) in [(NodeState::Maintenance, Role::Down), (NodeState::Leaving, Role::Leaving)] {
            for id in operations.nodes_in(state) {
                self.set_role(id, role);
            }
        }
    }

    pub(crate) fn plan(&self, goal: Goal) -> Result<Vec<Change>, Failure> {
        if goal == Goal::Balance {
            check_racks(&self.nodes).map_err(|missing| Failure::new(missing.to_string()))?;
        }
        plan(&self.nodes, &self.partitions, goal).map_err(|refusal| {
            let cause = refusal.cause;
            Failure::new(format!("{} {cause}", self.names[refusal.partition])).remedy(cause.remedy())
        })
    }

    /// The planned replicas of each partition that changes.
    pub(crate) fn targets(&self, goal: Goal) -> Result<BTreeMap<TopicPartition, Vec<i32>>, Failure> {
        Ok(self.plan(goal)?.iter().map(|it| (self.names[it.partition].clone(), numbers(&it.replicas))).collect_map())
    }

    fn loses_rack(&self, change: &Change) -> bool {
        let rack = |id: &NodeId| self.nodes.iter().find(|node| node.id == *id)?.rack.as_deref();
        let racks = |replicas: &[NodeId]| replicas.iter().filter_map(rack).collect_set().len();
        racks(&change.replicas) < racks(&self.partitions[change.partition].replicas)
    }

    /// False if only the preferred leader changes.
    pub(crate) fn is_copy(&self, change: &Change) -> bool {
        !self.steps(change).is_empty()
    }

    fn steps(&self, change: &Change) -> Vec<Step<'_>> {
        let (at, before) = (&self.names[change.partition], &self.partitions[change.partition]);
        let sources = before.replicas.iter().filter(|id| !change.replicas.contains(id));
        let pairs = sources.zip(change.replicas.iter().filter(|id| !before.replicas.contains(id)));
        let (topic, partition, bytes) = (at.topic.as_str(), at.partition, before.bytes);
        pairs.map(|(from, to)| Step { topic, partition, from: from.0, to: to.0, bytes, to_log_dir: None }).collect()
    }

    /// Tells the range of the brokers' traffic before and after the changes.
    fn note_traffic(&self, changes: &[Change]) {
        let range = |changes: &[Change]| {
            let planned = changes.iter().map(|change| (change.partition, &change.replicas)).collect_map();
            let serving = self.nodes.iter().filter(|node| matches!(node.role, Role::Active | Role::Cordoned));
            let mut sums = serving.map(|node| (node.id, 0)).collect_map();
            for (place, partition) in self.partitions.iter().enumerate() {
                let leader = planned.get(&place).copied().unwrap_or(&partition.replicas).first();
                if let Some(sum) = leader.and_then(|id| sums.get_mut(id)) {
                    *sum += partition.traffic.sum();
                }
            }
            let most = sums.values().max().filter(|most| **most > 0 && sums.len() > 1)?;
            Some(format!("{}/s to {}/s", size(*sums.values().min()?), size(*most)))
        };
        if let Some((before, after)) = range(&[]).zip(range(changes)) {
            note(format!("Each broker's client traffic, in and out, is {before}. With this plan it is {after}."));
        }
    }

    /// `steps` are the moves between disks.
    pub(crate) fn print<'a>(&'a self, changes: &[Change], mut steps: Vec<Step<'a>>, json: bool) -> Result<(), Failure> {
        steps.extend(changes.iter().flat_map(|change| self.steps(change)));
        steps.compact_sort_by_key(|step| (step.topic, step.partition));
        if json {
            print_json(&steps)?;
        } else if !steps.is_empty() {
            let has_disks = steps.iter().any(|step| step.to_log_dir.is_some());
            let mut header = vec!["TOPIC", "PARTITION", "FROM", "TO", "SIZE"];
            header.extend(has_disks.then_some("TO-LOG-DIR"));
            let cells = |step: &Step<'_>| {
                let [partition, from, to] = [step.partition, step.from, step.to].map(|number| number.to_string());
                let mut cells = vec![step.topic.to_owned(), partition, from, to, in_mib(step.bytes)];
                cells.extend(has_disks.then(|| step.to_log_dir.unwrap_or("any").to_owned()));
                cells
            };
            let rows: Vec<Vec<String>> = steps.iter().map(cells).collect();
            table(&header, &[], &rows).iter().try_for_each(line)?;
        }
        let bytes = in_mib(steps.iter().map(|step| step.bytes).sum());
        note(match steps.len() {
            0 => "Nothing has to move.".to_owned(),
            count => format!("{} to move, {bytes} to copy.", counted(count, "replica")),
        });
        for (id, _) in self.disks.directories.iter().filter(|(_, all)| !all.iter().any(Directory::is_open)) {
            note(format!("Broker {id} gets no replica, because its directories are cordoned or offline."));
        }
        if let count @ 1.. = self.offline_after(changes).len() {
            note(format!(
                "The plan leaves out {}. `corelane cluster move --offline` rebuilds those that it can elsewhere.",
                counted(count, "offline replica")
            ));
        }
        let narrowed = changes.iter().filter(|change| self.loses_rack(change)).count();
        if narrowed > 0 {
            let count = counted(narrowed, "partition");
            note(format!("Warning: {count} will span fewer racks. Add a broker to the missing rack, and balance."));
        }
        let reordered = changes.iter().filter(|change| !self.is_copy(change)).count();
        if reordered > 0 {
            note(format!("Only the leader changes for {}.", counted(reordered, "partition")));
        }
        self.note_traffic(changes);
        Ok(())
    }
}

/// A user may move replicas without the right to read settings.
fn read_load(admin: &mut Admin, id: NodeId) -> Result<Settings, Failure> {
    match settings::of_broker(admin, id, &[FLOOR_SETTING, BROKER_SETTING, load_rows::KEY]) {
        Err(failure) if failure.code() == Some(ErrorCode::CLUSTER_AUTHORIZATION_FAILED) => {
            note(format!("Without DescribeConfigs on the cluster, the plan ignores {FLOOR_SETTING} of broker {id}."));
            Ok(Settings::default())
        }
        described => described,
    }
}

pub(crate) fn in_mib(bytes: u64) -> String {
    const MIB: u64 = 1 << 20;
    format!("{}.{} MiB", bytes / MIB, bytes % MIB * 10 / MIB)
}
