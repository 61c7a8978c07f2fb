//! The step that adds replicas to partitions, and the waits around it.

use std::collections::BTreeMap;

use corelane_client::Destination;
use corelane_core::base::NodeId;
use corelane_core::compact::CompactCollect;
use corelane_core::protocol::messages::metadata_response::{MetadataResponsePartition, MetadataResponseTopic};

use super::checks::check_settings;
use super::nodes::Nodes;
use super::{REPLICAS, Step, min_isr, some_of};
use crate::commands::cluster::settings::{self, Settings};
use crate::commands::reassignment::reassign;
use crate::support::admin::{Admin, TopicPartition, numbers};
use crate::support::failure::Failure;
use crate::support::output::counted;

/// The partitions that are copied at the same time.
const BATCH_PARTITIONS_MAX: usize = 500;

/// All topics, by name.
pub(super) struct Topics(BTreeMap<String, MetadataResponseTopic>);

impl Topics {
    pub(super) fn read(admin: &mut Admin) -> Result<Self, Failure> {
        let named = admin.topics(None)?.into_iter().filter_map(|topic| Some((topic.name.as_ref()?.to_string(), topic)));
        Ok(Self(named.collect_map()))
    }

    pub(super) fn contains(&self, name: &str) -> bool {
        self.0.contains_key(name)
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }

    fn partitions(&self, name: &str) -> impl Iterator<Item = &MetadataResponsePartition> {
        self.0.get(name).into_iter().flat_map(|topic| &topic.partitions)
    }

    /// The lowest number of replicas that a partition of the topic has.
    pub(super) fn fewest_replicas(&self, name: &str) -> usize {
        self.partitions(name).map(|partition| partition.replica_nodes.len()).min().unwrap_or(REPLICAS)
    }

    /// Whether every partition has enough replicas in sync. This holds for a topic that does not exist.
    pub(super) fn is_grown(&self, name: &str) -> bool {
        self.partitions(name).all(|partition| partition.isr_nodes.len() >= REPLICAS)
    }

    fn await_all(&self, what: &str, is_ready: impl Fn(&str) -> bool) -> Option<Step> {
        let late: Vec<&str> = self.names().filter(|name| !is_ready(name)).collect();
        (!late.is_empty()).then(|| Step::Waiting(format!("Waiting for {what} of {}.", some_of(late))))
    }

    pub(super) fn await_leaders(&self) -> Option<Step> {
        self.await_all("leaders", |name| self.partitions(name).all(|partition| partition.leader_id >= NodeId(0)))
    }

    pub(super) fn await_in_sync(&self) -> Option<Step> {
        self.await_all("in-sync replicas", |name| self.is_grown(name))
    }

    /// The partitions with too few replicas. Internal topics come first, and alone, because all groups and transactions
    /// depend on them.
    fn lacking(&self) -> (Vec<(&str, &MetadataResponsePartition)>, usize) {
        let of_kind = |is_internal: bool| {
            let topics = self.0.iter().filter(|(_, topic)| topic.is_internal == is_internal);
            let all = topics.flat_map(|(name, topic)| topic.partitions.iter().map(|it| (name.as_str(), it)));
            all.filter(|(_, partition)| partition.replica_nodes.len() < REPLICAS).collect::<Vec<_>>()
        };
        let (internal, others) = (of_kind(true), of_kind(false));
        let count = internal.len() + others.len();
        (if internal.is_empty() { others } else { internal }, count)
    }

    /// Starts to copy the next batch of partitions, once their topics can take `acks=all` with empty replicas.
    pub(super) fn add_replicas(
        &self,
        admin: &mut Admin,
        nodes: &Nodes,
        cluster: &Settings,
    ) -> Result<Option<Step>, Failure> {
        let (mut batch, lacking) = self.lacking();
        batch.truncate(BATCH_PARTITIONS_MAX);
        let mut names: Vec<&str> = batch.iter().map(|(name, _)| *name).collect();
        names.dedup();
        if names.is_empty() {
            return Ok(None);
        }
        check_settings(admin, nodes, &names)?;
        let described = settings::of_topics(admin, Destination::Any, names.iter().copied(), &[min_isr::MIN_ISR])?;
        if let Some(step) = min_isr::lower(admin, self, &described, cluster)? {
            return Ok(Some(step));
        }
        let mut placement = Placement { racks: nodes.racks(), ..Placement::default() };
        let all = self.0.values().flat_map(|topic| &topic.partitions);
        for partition in all.filter(|partition| partition.replica_nodes.len() >= REPLICAS) {
            placement.count(&numbers(&partition.replica_nodes));
        }
        let target = |(name, partition): &(&str, &MetadataResponsePartition)| {
            (TopicPartition::new(name, partition.partition_index.0), placement.grow(numbers(&partition.replica_nodes)))
        };
        let targets: Vec<_> = batch.iter().map(target).collect();
        if let Some(error) = reassign(admin, targets.iter().map(|(at, to)| (at, Some(to.clone()))))?.first() {
            let message = if error.message.is_empty() { error.code.message() } else { &error.message };
            return Err(Failure::new(error.prefixed(message)).refused(error.code, message));
        }
        let (count, later) = (counted(batch.len(), "partition"), lacking - batch.len());
        let rest = if later == 0 { String::new() } else { format!("; {later} more after these") };
        let text = format!("Adding replicas to {count} of {}{rest}.", some_of(names));
        Ok(Some(Step::Changed(text)))
    }
}

/// Spreads replicas and preferred leaders over the brokers.
#[derive(Default)]
struct Placement<'a> {
    racks: BTreeMap<i32, Option<&'a str>>,
    replicas: BTreeMap<i32, usize>,
    leaders: BTreeMap<i32, usize>,
}

impl Placement<'_> {
    fn count(&mut self, replicas: &[i32]) {
        replicas.iter().for_each(|id| *self.replicas.entry(*id).or_default() += 1);
        replicas.iter().take(1).for_each(|id| *self.leaders.entry(*id).or_default() += 1);
    }

    /// Keeps all replicas. The leader stays until the controller next elects the preferred one.
    fn grow(&mut self, mut replicas: Vec<i32>) -> Vec<i32> {
        while replicas.len() < REPLICAS {
            let rack = |id: &i32| self.racks.get(id).copied().flatten();
            let shares_rack = |id: &i32| rack(id).is_some() && replicas.iter().any(|other| rack(other) == rack(id));
            let free = self.racks.keys().filter(|id| !replicas.contains(id));
            let Some(id) = free.min_by_key(|id| (shares_rack(id), self.replicas.get(id))) else { break };
            replicas.push(*id);
        }
        let preferred = replicas.iter().enumerate().min_by_key(|(_, id)| self.leaders.get(id));
        let position = preferred.map_or(0, |(position, _)| position);
        replicas.rotate_left(position);
        self.count(&replicas);
        replicas
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn grown(racks: &[(i32, Option<&str>)], count: usize) -> Vec<Vec<i32>> {
        let mut placement = Placement { racks: racks.iter().copied().collect(), ..Placement::default() };
        (0..count).map(|_| placement.grow(vec![1])).collect()
    }

    #[test]
    fn each_broker_is_preferred_in_turn() {
        assert_eq!(grown(&[(1, None), (2, None), (3, None)], 3), [[1, 2, 3], [2, 3, 1], [3, 1, 2]]);
    }

    #[test]
    fn new_replicas_go_to_other_racks_and_to_the_emptiest_brokers() {
        let racks = [(1, Some("a")), (2, Some("a")), (3, Some("b")), (4, Some("b")), (5, Some("c"))];
        assert_eq!(grown(&racks, 2), [[1, 3, 5], [4, 5, 1]]);
    }
}
