//! The partitions of all topics that lack a leader or a replica, each with the brokers that cause it.

use askama::Template;
use axum::response::Response;
use corelane_core::base::NodeId;
use corelane_core::compact::CompactSort;
use corelane_core::protocol::messages::metadata_response::MetadataResponsePartition;
use corelane_tokio_client::Client;
use futures_util::future::join3;

use super::roster::{Broker, Roster, State};
use crate::context::Context;
use crate::failure::Result;
use crate::input::Input;
use crate::kafka::Topic;
use crate::layout::Pager;
use crate::limits::{PAGE_ROWS_MAX, REQUEST_TIME_MAX};
use crate::pages::reassignments::Reassignments;
use crate::text::Text;

/// The brokers, the topics that the user may describe, and their reassignments.
pub(crate) struct Placement {
    pub(crate) roster: Roster,
    topics: Vec<Topic>,
    reassignments: Reassignments,
}

pub(crate) struct Row<'a> {
    pub(crate) topic: &'a Text,
    pub(crate) partition: &'a MetadataResponsePartition,
    pub(crate) has_leader: bool,
    pub(crate) state: &'static str,
    /// Each broker that the partition lacks, and why.
    pub(crate) causes: Vec<(NodeId, &'static str)>,
}

impl Row<'_> {
    pub(crate) fn href(&self) -> String {
        partition_page(self.topic, self.partition.partition_index.0)
    }
}

/// The page of a topic's tab that lists the partition.
pub(crate) fn partition_page(topic: &Text, index: i32) -> String {
    let page = usize::try_from(index).unwrap_or(0) / PAGE_ROWS_MAX + 1;
    format!("/topic/partitions?topic={}&page={page}", topic.url())
}

impl Placement {
    pub(crate) async fn read(client: &Client) -> Result<Self> {
        let mut roster = Roster::describe(client).await?;
        let ((), reassignments, topics) =
            join3(roster.probe(client, REQUEST_TIME_MAX), Reassignments::glance(client), Topic::all(client)).await;
        let topics = topics?;
        roster.count(&topics);
        Ok(Self { roster, topics, reassignments })
    }

    /// The partitions with a fault, those without a leader first.
    pub(crate) fn faulty(&self) -> Vec<Row<'_>> {
        let mut rows = Vec::new();
        for topic in &self.topics {
            rows.extend(topic.partitions.values().filter_map(|partition| self.row(topic, partition)));
        }
        rows.compact_sort_by_key(|row| (row.has_leader, row.topic.raw().starts_with('_')));
        rows
    }

    fn row<'a>(&self, topic: &'a Topic, partition: &'a MetadataResponsePartition) -> Option<Row<'a>> {
        let out_of_sync = self.reassignments.out_of_sync(topic, partition);
        let is_offline = partition.leader_id < NodeId(0);
        let disk_or = |id: NodeId, other| self.roster.brokers.get(&id).and_then(Broker::disk_fault).unwrap_or(other);
        let cause = |&id: &NodeId| match self.roster.state(id) {
            State::Up if partition.offline_replicas.contains(&id) => Some((id, disk_or(id, "log offline"))),
            State::Up => (is_offline || out_of_sync.contains(&id)).then(|| (id, disk_or(id, "behind"))),
            other => Some((id, other.name())),
        };
        let causes: Vec<_> = partition.replica_nodes.iter().filter_map(cause).collect();
        let (has_leader, state) = match self.roster.state(partition.leader_id) {
            _ if is_offline => (false, "offline"),
            State::Up if out_of_sync.is_empty() && !causes.iter().any(|(id, _)| partition.isr_nodes.contains(id)) => {
                (true, "move is blocked")
            }
            State::Up if out_of_sync.is_empty() => (true, "replica is silent"),
            State::Up => (true, "under-replicated"),
            _ => (false, "leader is silent"),
        };
        (!causes.is_empty()).then_some(Row { topic: &topic.name, partition, has_leader, state, causes })
    }
}

#[derive(Template)]
#[template(path = "faulty_partitions.html")]
struct List<'a> {
    input: &'a Input,
    rows: Vec<Row<'a>>,
    pager: Pager,
}

pub(crate) async fn list(context: Context) -> Result<Response> {
    let input = &context.input;
    let has_leader = match input.get("state") {
        "" => None,
        "offline" => Some(false),
        "under-replicated" => Some(true),
        _ => return Err(input.unknown("state", "offline, under-replicated")),
    };
    let placement = Placement::read(&context.client).await?;
    let mut rows = placement.faulty();
    rows.retain(|row| has_leader.is_none_or(|wanted| wanted == row.has_leader) && input.admits(row.topic.raw()));
    let pager = Pager::paginate(input, &mut rows)?;
    context.page("Cluster", "Partitions with a fault", List { input, rows, pager }).await
}
