//! A group's members, offsets and lag, as the pages show them.

use std::collections::BTreeMap;

use corelane_client::{Assignment, GroupDescription, GroupType, MemberDescription};
use corelane_tokio_client::Client;

use super::requests::{self, TopicPartition};
use crate::failure::{Failure, Result};
use crate::format::{self, Count};
use crate::kafka::{LATEST, Offsets, Topic};
use crate::limits::ASSIGNMENT_BYTES_MAX;
use crate::text::Text;

/// The topics that a page has looked up, with their end offsets.
pub(super) type Ends = BTreeMap<Text, Option<(Topic, Offsets)>>;

pub(super) struct Member {
    pub(super) id: Text,
    pub(super) client: Text,
    pub(super) host: Text,
    /// Partitions, or active tasks.
    pub(super) assignment: String,
    pub(super) standby_tasks: String,
}

impl Member {
    fn new(member: &MemberDescription) -> Self {
        let tasks = &member.tasks;
        Self {
            id: Text::new(&member.id),
            client: Text::new(&member.client_id),
            host: Text::new(member.host.trim_start_matches('/')),
            assignment: format::list(names(&member.assignment, '-').chain(names(&tasks.active, '_'))),
            standby_tasks: format::list(names(&tasks.standby, '_').chain(names(&tasks.warmup, '_'))),
        }
    }
}

/// Kafka names partitions as `orders-1`, and tasks as `0_1`.
fn names(assignment: &Assignment, separator: char) -> impl Iterator<Item = Text> {
    let all = assignment.iter().flat_map(|(name, indexes)| indexes.iter().map(move |index| (name, index)));
    all.map(move |(name, index)| Text::new(&format!("{name}{separator}{index}")))
}

/// The position of a group in one partition.
pub(super) struct Position {
    pub(super) partition: i32,
    /// The committed offset, or the start offset of a share group.
    pub(super) offset: Count,
    pub(super) end: Count,
    pub(super) lag: Count,
    pub(super) clients: String,
    counts_in_total: bool,
}

/// A group with its positions by topic.
pub(super) struct Progress {
    pub(super) kind: GroupType,
    pub(super) state: Text,
    pub(super) members: Vec<Member>,
    pub(super) topics: BTreeMap<Text, Vec<Position>>,
}

impl Progress {
    pub(super) async fn read(client: &Client, name: &Text, types: &[GroupType], ends: &mut Ends) -> Result<Self> {
        let group = requests::describe(client, name, types).await?;
        let group = group.ok_or_else(|| Failure::not_found(format!("There is no group \"{name}\".")))?;
        let is_share = group.kind == GroupType::Share;
        let offsets = requests::offsets(client, name, is_share).await?;
        let mut owners: BTreeMap<_, _> = offsets.keys().map(|key| (key.clone(), Vec::new())).collect();
        owners.extend(clients_by_partition(&group)?);
        let mut topics = BTreeMap::<_, Vec<_>>::new();
        for (key, clients) in owners {
            let stored = offsets.get(&key).copied().unwrap_or_default();
            let (topic, partition) = key;
            if !ends.contains_key(&topic) {
                ends.insert(topic.clone(), look_up(client, &topic).await);
            }
            let found = ends.get(&topic).and_then(Option::as_ref);
            // The topics of one task may differ in their number of partitions.
            if group.kind == GroupType::Streams && found.is_some_and(|(it, _)| !it.partitions.contains_key(&partition))
            {
                continue;
            }
            let end = found.and_then(|(_, offsets)| offsets.of(partition).ok());
            let unread = end.zip(stored.offset).map(|(end, offset)| end.saturating_sub(offset).max(0));
            topics.entry(topic).or_default().push(Position {
                partition,
                offset: Count(stored.offset),
                end: Count(end),
                lag: Count(if is_share { stored.share_lag } else { unread }),
                clients: format::list(clients),
                counts_in_total: stored.offset.is_some() || stored.is_failed,
            });
        }
        let members = group.members.iter().map(Member::new).collect();
        Ok(Self { kind: group.kind, state: Text::new(&group.state), members, topics })
    }

    pub(super) fn lag(&self) -> Count {
        total_lag(self.topics.values().flatten())
    }

    pub(super) fn lag_in(&self, topic: &Text) -> Count {
        total_lag(self.topics.get(topic).into_iter().flatten())
    }
}

async fn look_up(client: &Client, name: &Text) -> Option<(Topic, Offsets)> {
    let topic = Topic::find(client, name).await.ok()?;
    let ends = topic.offsets(client, LATEST).await;
    Some((topic, ends))
}

fn clients_by_partition(group: &GroupDescription) -> Result<BTreeMap<TopicPartition, Vec<Text>>> {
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

/// The lag in all partitions with an offset. It is unknown if that of one is.
fn total_lag<'a>(positions: impl Iterator<Item = &'a Position>) -> Count {
    let lags = positions.filter(|position| position.counts_in_total).map(|position| position.lag.0);
    Count(lags.reduce(|sum, lag| Some(sum?.saturating_add(lag?))).flatten())
}
