//! Asks a cluster for what the [planner](corelane_core::planner) needs, and prints a plan.

use corelane_core::base::NodeId;
use corelane_core::compact::CompactSort;
use corelane_core::planner::{Change, Goal, Node, Partition, Role, plan};
use serde::Serialize;

use super::disks::Disks;
use super::moving;
use crate::commands::cluster::describe_registered_brokers;
use crate::support::admin::{Admin, TopicPartition, numbers};
use crate::support::failure::Failure;
use crate::support::output::{counted, line, note, print_json, table};

#[derive(Default)]
pub(crate) struct Survey {
    /// All that are registered or have a replica.
    pub(crate) nodes: Vec<Node>,
    pub(crate) names: Vec<TopicPartition>,
    pub(crate) partitions: Vec<Partition>,
}

/// A replica that moves.
#[derive(Serialize)]
struct Step<'a> {
    topic: &'a str,
    partition: i32,
    from: i32,
    to: i32,
    bytes: u64,
}

impl Survey {
    /// Covers the named topics, or all. A partition that is being moved counts where it will be.
    pub(crate) fn take(admin: &mut Admin, topics: Option<&[String]>) -> Result<Self, Failure> {
        let (disks, moving) = (Disks::read(admin)?, moving(admin)?);
        let mut survey = Self::default();
        for broker in describe_registered_brokers(admin)?.brokers {
            let (id, rack) = (broker.broker_id, broker.rack.map(|rack| rack.to_string()));
            let (role, room_bytes) = disks.brokers.get(&id).copied().unwrap_or((Role::Down, None));
            survey.nodes.push(Node { id, rack, role, room_bytes });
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
                survey.partitions.push(Partition { topic: number, replicas, bytes, is_fixed: false });
                survey.names.push(at);
            }
        }
        survey.nodes.compact_sort_by_key(|node| node.id);
        Ok(survey)
    }

    fn include(&mut self, id: NodeId) {
        if self.nodes.iter().all(|node| node.id != id) {
            self.nodes.push(Node { id, rack: None, role: Role::Down, room_bytes: None });
        }
    }

    pub(crate) fn set_role(&mut self, id: NodeId, role: Role) {
        self.nodes.iter_mut().filter(|node| node.id == id).for_each(|node| node.role = role);
    }

    pub(crate) fn plan(&self, goal: Goal) -> Result<Vec<Change>, Failure> {
        plan(&self.nodes, &self.partitions, goal).map_err(|refusal| {
            let cause = refusal.cause;
            Failure::new(format!("{} {cause}", self.names[refusal.partition])).remedy(cause.remedy())
        })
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
        pairs.map(|(from, to)| Step { topic, partition, from: from.0, to: to.0, bytes }).collect()
    }

    pub(crate) fn print(&self, changes: &[Change], json: bool) -> Result<(), Failure> {
        let mut steps: Vec<Step<'_>> = changes.iter().flat_map(|change| self.steps(change)).collect();
        steps.compact_sort_by_key(|step| (step.topic, step.partition));
        if json {
            print_json(&steps)?;
        } else if !steps.is_empty() {
            let cells = |step: &Step<'_>| {
                let [partition, from, to] = [step.partition, step.from, step.to].map(|number| number.to_string());
                vec![step.topic.to_owned(), partition, from, to, in_mib(step.bytes)]
            };
            let rows: Vec<Vec<String>> = steps.iter().map(cells).collect();
            table(&["TOPIC", "PARTITION", "FROM", "TO", "SIZE"], &[], &rows).iter().try_for_each(line)?;
        }
        let bytes = in_mib(steps.iter().map(|step| step.bytes).sum());
        note(match steps.len() {
            0 => "Nothing has to move.".to_owned(),
            count => format!("{} to move, {bytes} to copy.", counted(count, "replica")),
        });
        let reordered = changes.iter().filter(|change| !self.is_copy(change)).count();
        if reordered > 0 {
            note(format!("Only the leader changes for {}.", counted(reordered, "partition")));
        }
        Ok(())
    }
}

pub(crate) fn in_mib(bytes: u64) -> String {
    const MIB: u64 = 1 << 20;
    format!("{}.{} MiB", bytes / MIB, bytes % MIB * 10 / MIB)
}
