//! Partitions that move to other brokers, and how much of each is copied.

use std::collections::{BTreeMap, BTreeSet};

use askama::Template;
use axum::response::Response;
use corelane_client::{AdminRequest, Destination, admin};
use corelane_control::health::{self, NodeReport, Operations};
use corelane_core::base::NodeId;
use corelane_core::compact::{CompactCollect, CompactSort};
use corelane_core::protocol::messages::ListPartitionReassignmentsRequest;
use corelane_core::protocol::messages::describe_log_dirs_response::DescribeLogDirsResult;
use corelane_core::protocol::messages::list_partition_reassignments_response::OngoingPartitionReassignment;
use corelane_core::protocol::messages::metadata_response::MetadataResponsePartition;
use corelane_core::security::acl::Operation;
use corelane_tokio_client::Client;
use futures_util::future::{join_all, try_join};
use tokio::time::timeout;

use super::health::partitions::partition_page;
use super::health::roster::Roster;
use crate::context::Context;
use crate::failure::{Result, check, needs};
use crate::format::Size;
use crate::input::Input;
use crate::kafka::{Topic, ask};
use crate::layout::{self, Pager};
use crate::limits::health::GLANCE_TIME_MAX;
use crate::text::Text;

/// The reassignments by topic and partition. The controller also lists topics that the user may not describe.
#[derive(Default)]
pub(super) struct Reassignments(BTreeMap<Text, BTreeMap<i32, OngoingPartitionReassignment>>);

pub(super) struct Reassignment<'a> {
    topic: &'a Text,
    partition: &'a MetadataResponsePartition,
    plan: &'a OngoingPartitionReassignment,
}

impl Reassignments {
    pub(super) async fn list(client: &Client) -> Result<Self> {
        let request = AdminRequest::new(Destination::Controller, ListPartitionReassignmentsRequest::default());
        let response = ask(client, request).await?;
        check(response.error_code, response.error_message.as_ref()).map_err(needs("Describe on the cluster"))?;
        let topics = response.topics.into_iter().map(|topic| {
            (Text::new(&topic.name), topic.partitions.into_iter().map(|it| (it.partition_index, it)).collect_map())
        });
        Ok(Self(topics.collect_map()))
    }

    /// For pages that must work without a controller or the right to ask it. New replicas then count as out of sync.
    pub(super) async fn glance(client: &Client) -> Self {
        timeout(GLANCE_TIME_MAX, Self::list(client)).await.ok().and_then(Result::ok).unwrap_or_default()
    }

    /// The same, but it asks only if a replica of these topics is behind.
    pub(super) async fn explaining(client: &Client, topics: &[Topic]) -> Self {
        let is_behind = |topic: &Topic| topic.partitions.values().any(|it| it.isr_nodes.len() < it.replica_nodes.len());
        if topics.iter().any(is_behind) { Self::glance(client).await } else { Self::default() }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.values().all(BTreeMap::is_empty)
    }

    pub(super) fn among<'a>(&'a self, topics: impl IntoIterator<Item = &'a Topic>) -> Vec<Reassignment<'a>> {
        let mut found = Vec::new();
        for Topic { name: topic, partitions, .. } in topics {
            for (index, plan) in self.0.get(topic).into_iter().flatten() {
                found.extend(partitions.get(index).map(|partition| Reassignment { topic, partition, plan }));
            }
        }
        found
    }

    /// The replicas that should be in sync and are not. A replica that a reassignment adds is expected to be behind.
    pub(super) fn out_of_sync(&self, topic: &Topic, partition: &MetadataResponsePartition) -> Vec<NodeId> {
        let plan = self.0.get(&topic.name).and_then(|plans| plans.get(&partition.partition_index.0));
        let behind = partition.replica_nodes.iter().filter(|id| !partition.isr_nodes.contains(id));
        behind.filter(|id| plan.is_none_or(|plan| !plan.adding_replicas.contains(&id.0))).copied().collect()
    }
}

/// The bytes of the replicas on each broker that has answered.
type Sizes = BTreeMap<NodeId, BTreeMap<(Text, i32), i64>>;

async fn sizes(client: &Client, reassignments: &[Reassignment<'_>]) -> Sizes {
    let mut wanted = BTreeMap::<_, Vec<_>>::new();
    for Reassignment { topic, partition, .. } in reassignments {
        for &id in partition.replica_nodes.iter().filter(|id| !partition.offline_replicas.contains(id)) {
            wanted.entry(id).or_default().push((topic.raw(), partition.partition_index.0));
        }
    }
    let mut calls = Vec::new();
    for (id, partitions) in wanted {
        let request = admin::describe_log_dirs(Destination::Node(id), Some(partitions));
        calls.push(async move { (id, ask(client, request).await) });
    }
    let mut sizes = Sizes::new();
    for (id, response) in join_all(calls).await {
        let Some(response) = response.ok().filter(|response| response.error_code.is_none()) else { continue };
        sizes.insert(id, log_sizes(&response.results));
    }
    sizes
}

fn log_sizes(directories: &[DescribeLogDirsResult]) -> BTreeMap<(Text, i32), i64> {
    let mut sizes = BTreeMap::new();
    for topic in directories.iter().flat_map(|directory| &directory.topics) {
        for log in topic.partitions.iter().filter(|log| !log.is_future_key) {
            sizes.insert((Text::new(&topic.name), log.partition_index.0), log.partition_size);
        }
    }
    sizes
}

/// Returns the progress of all these reassignments, and the brokers that they need and that have not answered.
pub(super) fn summarize(
    reassignments: &[Reassignment<'_>],
    directories: &BTreeMap<NodeId, Vec<DescribeLogDirsResult>>,
) -> (Option<Progress>, BTreeSet<NodeId>) {
    let sizes = directories.iter().map(|(id, directories)| (*id, log_sizes(directories))).collect_map();
    let rows: Vec<_> = reassignments.iter().map(|reassignment| Row::new(reassignment, &sizes)).collect();
    (Progress::sum(rows.iter().map(|row| row.progress)), rows.into_iter().flat_map(|row| row.awaited).collect_set())
}

#[derive(Clone, Copy, Default)]
pub(super) struct Progress {
    copied_bytes: i64,
    total_bytes: i64,
}

impl Progress {
    /// The sum is unknown if a part is.
    fn sum(mut parts: impl Iterator<Item = Option<Self>>) -> Option<Self> {
        parts.try_fold(Self::default(), |sum, part| {
            let copied_bytes = sum.copied_bytes.saturating_add(part?.copied_bytes);
            Some(Self { copied_bytes, total_bytes: sum.total_bytes.saturating_add(part?.total_bytes) })
        })
    }

    pub(super) fn percent(&self) -> i64 {
        self.copied_bytes.saturating_mul(100).checked_div(self.total_bytes).unwrap_or(100)
    }

    pub(super) fn left(&self) -> Size {
        Size(Some(self.total_bytes.saturating_sub(self.copied_bytes)))
    }

    fn bytes(&self) -> String {
        format!("{} of {}", Size(Some(self.copied_bytes)), Size(Some(self.total_bytes)))
    }
}

struct Row<'a> {
    topic: &'a Text,
    index: i32,
    href: String,
    from: Vec<i32>,
    to: Vec<i32>,
    progress: Option<Progress>,
    /// The brokers that the copy needs, and that are down or silent.
    awaited: BTreeSet<NodeId>,
}

impl<'a> Row<'a> {
    fn new(&Reassignment { topic, partition, plan }: &Reassignment<'a>, sizes: &Sizes) -> Self {
        let index = plan.partition_index;
        let without = |others: &[i32]| plan.replicas.iter().copied().filter(|id| !others.contains(id)).collect();
        let (from, to): (_, Vec<_>) = (without(&plan.adding_replicas), without(&plan.removing_replicas));
        let key = (topic.clone(), index);
        let copy = |id: NodeId| {
            let total_bytes = *sizes.get(&partition.leader_id)?.get(&key)?;
            // Replicas compact and delete on their own, so one that is in sync may have another size than its leader.
            let is_in_sync = partition.isr_nodes.contains(&id);
            let bytes = if is_in_sync { total_bytes } else { sizes.get(&id)?.get(&key).copied().unwrap_or(0) };
            Some(Progress { copied_bytes: bytes.min(total_bytes), total_bytes })
        };
        let progress = Progress::sum(plan.adding_replicas.iter().copied().map(NodeId).map(copy));
        let is_needed = |id: NodeId| to.contains(&id.0) || [id, NodeId::NONE].contains(&partition.leader_id);
        let is_away = |id| partition.offline_replicas.contains(&id) || !sizes.contains_key(&id);
        let awaited = partition.replica_nodes.iter().copied().filter(|&id| is_needed(id) && is_away(id)).collect_set();
        Self { topic, index, href: partition_page(topic, index), from, to, progress, awaited }
    }
}

#[derive(Template)]
#[template(path = "reassignments.html")]
struct Page<'a> {
    input: &'a Input,
}

pub(super) async fn page(context: Context) -> Result<Response> {
    context.page("Cluster", "Reassignments", Page { input: &context.input }).await
}

#[derive(Template)]
#[template(path = "reassignment_rows.html")]
struct Fragment<'a> {
    rows: Vec<Row<'a>>,
    pager: Pager,
    total: Option<Progress>,
    operations: Operations,
}

impl Fragment<'_> {
    fn size(&self, bytes: &u64) -> Size {
        Size((*bytes).try_into().ok())
    }
}

/// Asks one broker. Kafka tells none, and neither does a broker whose settings the user may not read.
async fn operations(client: &Client) -> Option<Operations> {
    let roster = Roster::describe(client).await.ok()?;
    roster.require(Operation::DESCRIBE_CONFIGS).ok()?;
    let id = *roster.running().first()?;
    let response = ask(client, AdminRequest::new(Destination::Node(id), health::request(id))).await.ok()?;
    Some(NodeReport::of(&response)?.operations)
}

pub(super) async fn fragment(context: Context) -> Result<Response> {
    let Context { client, input, .. } = &context;
    let (all, mut topics) = try_join(Reassignments::list(client), Topic::all(client)).await?;
    topics.retain(|topic| input.admits(topic.name.raw()));
    let reassignments = all.among(&topics);
    let sizes = sizes(client, &reassignments).await;
    let mut rows: Vec<_> = reassignments.iter().map(|reassignment| Row::new(reassignment, &sizes)).collect();
    rows.compact_sort_by_key(|row| row.awaited.is_empty());
    let total = Progress::sum(rows.iter().map(|row| row.progress));
    let pager = Pager::paginate(input, &mut rows)?;
    let operations = timeout(GLANCE_TIME_MAX, operations(client)).await.ok().flatten().unwrap_or_default();
    layout::html(&Fragment { rows, pager, total, operations })
}
