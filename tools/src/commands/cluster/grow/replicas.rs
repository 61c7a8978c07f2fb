//! The step that adds replicas to partitions, and the waits around it.

use std::collections::BTreeMap;

use corelane_client::Destination;
use corelane_control::planner::Goal;
use corelane_core::base::NodeId;
use corelane_core::compact::CompactCollect;
use corelane_core::metadata::operations::Operations;
use corelane_core::protocol::messages::metadata_response::{MetadataResponsePartition, MetadataResponseTopic};
use corelane_core::remote::METADATA_TOPIC;

use super::checks::check_settings;
use super::nodes::Nodes;
use super::{REPLICAS, Step, min_isr, some_of};
use crate::cluster::reassignment::plan::Survey;
use crate::cluster::reassignment::reassign;
use crate::cluster::settings::{self, Settings};
use crate::commands::cluster::operations;
use crate::support::admin::{Admin, TopicPartition};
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
        let is_online =
            |name: &str| self.is_grown(name) || self.partitions(name).all(|it| it.offline_replicas.is_empty());
        self.await_all("the offline replicas (see `corelane cluster status`)", is_online)
            .or_else(|| self.await_all("in-sync replicas", |name| self.is_grown(name)))
    }

    /// The partitions with too few replicas. Internal topics come first, and alone, because all groups, transactions
    /// and tiered topics depend on them.
    fn lacking(&self) -> (Vec<(&str, &MetadataResponsePartition)>, usize) {
        let of_kind = |is_internal: bool| {
            let topics = self.0.iter().filter(|(name, it)| (it.is_internal || *name == METADATA_TOPIC) == is_internal);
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
        // The plan comes first, so that no minimum is lowered for a copy that cannot begin.
        let survey = survey(admin)?;
        let planned = survey.targets(Goal::Grow(REPLICAS));
        // The command waits after this failure, and prints only its first line.
        let planned = planned.map_err(|failure| Failure::new(failure.to_string().replace('\n', ". ")))?;
        let mut targets = Vec::<(&TopicPartition, &Vec<i32>)>::new();
        for (name, partition) in &batch {
            let target = planned.get_key_value(&TopicPartition::new(name, partition.partition_index.0));
            targets.push(target.ok_or_else(|| Failure::new(format!("the replicas of {name} have just changed")))?);
        }
        let arrivals = survey.arrivals(&Vec::from_iter(targets.iter().map(|(at, to)| (*at, to.as_slice()))))?;
        let described = settings::of_topics(admin, Destination::Any, names.iter().copied(), &[min_isr::MIN_ISR])?;
        if let Some(step) = min_isr::lower(admin, self, &described, cluster)? {
            return Ok(Some(step));
        }
        arrivals.iter().try_for_each(|arrival| arrival.announce(admin))?;
        if let Some(error) = reassign(admin, targets.into_iter().map(|(at, to)| (at, Some(to.clone()))))?.first() {
            let message = if error.message.is_empty() { error.code.message() } else { &error.message };
            return Err(Failure::new(error.prefixed(message)).refused(error.code, message));
        }
        let (count, later) = (counted(batch.len(), "partition"), lacking - batch.len());
        let rest = if later == 0 { String::new() } else { format!("; {later} more after these") };
        let text = format!("Adding replicas to {count} of {}{rest}.", some_of(names));
        Ok(Some(Step::Changed(text)))
    }
}

/// Only the partitions with too few replicas may change.
fn survey(admin: &mut Admin) -> Result<Survey, Failure> {
    let mut survey = Survey::take(admin, None)?;
    // Kafka's brokers show no operations, and run none.
    if let Ok(settings) = operations::read(admin) {
        survey.set_states(Operations(&settings));
    }
    for partition in &mut survey.partitions {
        partition.is_fixed = partition.replicas.len() >= REPLICAS;
    }
    Ok(survey)
}
