//! A group's members, offsets and lag, as the pages show them.

use std::collections::BTreeMap;
use std::sync::Arc;

use askama::Template;
use corelane_client::{Assignment, GroupDescription, GroupType, MemberDescription};
use corelane_core::base::NodeId;
use corelane_core::compact::{CompactCollect, CompactSort};
use futures_util::FutureExt;
use tokio::time::timeout;

use super::waits::Waits;
use super::{Order, requests};
use crate::context::Context;
use crate::failure::{Failure, Result};
use crate::format::{self, Count};
use crate::input::Input;
use crate::lag::{GroupLag, Lag, OneGroup, Trend};
use crate::layout::Pager;
use crate::limits::ASSIGNMENT_BYTES_MAX;
use crate::limits::lag::{CELL_BYTES_MAX, MEMBERS_MAX, RESPONSE_TIME_MAX};
use crate::text::{Text, shortened};

struct Member {
    id: Text,
    client: Text,
    host: Text,
    /// Partitions, or active tasks.
    assignment: String,
    standby_tasks: String,
}

impl Member {
    fn new(member: &MemberDescription) -> Self {
        let tasks = &member.tasks;
        Self {
            id: Text::new(&member.id),
            client: Text::new(&member.client_id),
            host: Text::new(member.host.trim_start_matches('/')),
            assignment: cell(names(&member.assignment, '-').chain(names(&tasks.active, '_'))),
            standby_tasks: cell(names(&tasks.standby, '_').chain(names(&tasks.warmup, '_'))),
        }
    }
}

/// Kafka names partitions as `orders-1`, and tasks as `0_1`.
fn names(assignment: &Assignment, separator: char) -> impl Iterator<Item = Text> {
    let all = assignment.iter().flat_map(|(name, indexes)| indexes.iter().map(move |index| (name, index)));
    all.map(move |(name, index)| Text::new(&format!("{name}{separator}{index}")))
}

fn cell(items: impl IntoIterator<Item = Text>) -> String {
    shortened(&format::list(items), CELL_BYTES_MAX)
}

/// The position of a group in one partition.
struct Position {
    topic: Text,
    partition: i32,
    /// The committed offset, or the start offset of a share group.
    offset: Count,
    /// Says that the offset is outside the log.
    warning: Option<&'static str>,
    end: Count,
    lag: Lag,
    clients: String,
}

/// The part of a group's page that refreshes.
#[derive(Template)]
#[template(path = "group_progress.html")]
pub(super) struct Progress<'a> {
    pub(super) input: &'a Input,
    pub(super) group: Arc<GroupLag>,
    trend: Trend,
    recording_note: String,
    /// Partitions whose end offset is not known.
    unreached: usize,
    /// `None` if the brokers withhold them.
    member_count: Option<usize>,
    members: Vec<Member>,
    /// The positions of this page, by topic.
    topics: Vec<(Text, Vec<Position>)>,
    /// The waits of a share group in those partitions.
    waits: Waits,
    pager: Pager,
}

impl<'a> Progress<'a> {
    pub(super) async fn read(context: &'a Context) -> Result<Self> {
        let (input, history) = (&context.input, &context.console.lag);
        let order = Order::read(input)?;
        let (description, group) = measure(context).await?;
        let mut positions = positions(&description, &group)?;
        positions.compact_sort_by_key(|position| order.key(position.lag));
        let unreached = positions.iter().filter(|position| position.end.0.is_none()).count();
        let pager = Pager::paginate(input, &mut positions)?;
        let waits = if description.kind == GroupType::Share {
            Waits::read(context, &group.total.name, &description, lagging(&positions, &group)).boxed().await
        } else {
            Waits::default()
        };
        let mut topics: Vec<(Text, Vec<_>)> = Vec::new();
        for position in positions {
            match topics.iter_mut().find(|(topic, _)| *topic == position.topic) {
                Some((_, positions)) => positions.push(position),
                None => topics.push((position.topic.clone(), vec![position])),
            }
        }
        Ok(Self {
            input,
            trend: history.trend(&group.total, None),
            recording_note: history.recording_note(&group.total),
            unreached,
            group: group.total,
            member_count: (!requests::is_withheld(&description)).then_some(description.members.len()),
            members: description.members.iter().take(MEMBERS_MAX).map(Member::new).collect(),
            topics,
            waits,
            pager,
        })
    }

    fn lag_in(&self, topic: &Text) -> String {
        self.group.shown_records(Some(topic))
    }
}

/// Describes and measures the group that a request names.
pub(super) async fn measure(context: &Context) -> Result<(GroupDescription, OneGroup)> {
    let name = context.input.name("group")?;
    let described = timeout(RESPONSE_TIME_MAX * 2, requests::describe(&context.client, &name, &GroupType::ALL)).await;
    let described = described.map_err(|_| Failure::unavailable("The coordinator of this group does not answer."))??;
    let mut description = described.ok_or_else(|| requests::missing(&name))?;
    let group = OneGroup::read(context, &name, &description).await?;
    // Brokers do not filter the assignment of a classic group.
    for member in &mut description.members {
        member.assignment.retain(|topic, _| group.topics.contains_key(topic));
    }
    Ok((description, group))
}

fn positions(description: &GroupDescription, group: &OneGroup) -> Result<Vec<Position>> {
    let mut owners = group.partitions.keys().map(|key| (key.clone(), Vec::new())).collect_map();
    for topic in group.total.topics.iter().filter(|topic| topic.lag.is_some()) {
        let logs = group.topics.get(topic.name.raw()).into_iter().flat_map(|it| it.logs.iter().zip(0..));
        let written = logs.filter(|(log, _)| log.is_written());
        owners.extend(written.map(|(_, index)| ((topic.name.clone(), index), Vec::new())));
    }
    owners.extend(clients_by_partition(description)?);
    let positions = owners.into_iter().filter_map(|(key, clients)| {
        let (offset, lag) = group.partitions.get(&key).copied().unwrap_or((None, Lag::UNKNOWN));
        let (topic, partition) = key;
        // The topics of one task may differ in their number of partitions.
        let log = group.topics.get(topic.raw())?.log(partition)?;
        let warning = match offset.zip(log.end) {
            Some((offset, _)) if offset < log.start => Some("before the start"),
            Some((offset, end)) if offset > end => Some("beyond the end"),
            _ => None,
        };
        let (offset, end) = (Count(offset), Count(log.end));
        Some(Position { topic, partition, offset, warning, end, lag, clients: cell(clients) })
    });
    Ok(positions.collect())
}

/// The partitions that may have lag, with their leaders, if those answer.
fn lagging<'a>(positions: &'a [Position], group: &OneGroup) -> Vec<(NodeId, &'a str, i32)> {
    let lagging = positions.iter().filter(|it| it.end.0.is_some() && it.lag.records.0 != Some(0));
    let leader = |it: &Position| group.topics.get(it.topic.raw())?.log(it.partition)?.leader;
    lagging.filter_map(|it| Some((leader(it)?, it.topic.raw(), it.partition))).collect()
}

fn clients_by_partition(group: &GroupDescription) -> Result<BTreeMap<(Text, i32), Vec<Text>>> {
    let (mut clients, mut bytes) = (BTreeMap::<_, Vec<_>>::new(), 0);
    for member in &group.members {
        let tasks = [&member.tasks.active, &member.tasks.standby, &member.tasks.warmup];
        for (name, indexes) in group.partitions_of(member).chain(tasks.into_iter().flatten()) {
            bytes += (name.len() + size_of::<Position>() + member.client_id.len()) * indexes.len();
            if bytes > ASSIGNMENT_BYTES_MAX {
                return Err(Failure::invalid("The assignment of this group is too large to show."));
            }
        }
        for (topic, indexes) in group.partitions_of(member) {
            for index in indexes {
                clients.entry((Text::new(topic), index.0)).or_default().push(Text::new(&member.client_id));
            }
        }
    }
    Ok(clients)
}
