//! Consumer groups of both protocols: their members, offsets and lag.

use std::collections::{BTreeMap, BTreeSet};

use askama::Template;
use axum::response::Response;
use corelane_client::{Destination, RequestError, decode_assignment};
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::{
    ConsumerGroupDescribeRequest, DeleteGroupsRequest, DescribeGroupsRequest, ListGroupsRequest, OffsetFetchRequest,
};
use corelane_tokio_client::Client;

use crate::context::Context;
use crate::failure::{Failure, Result, check, only};
use crate::format::{self, Count};
use crate::input::Input;
use crate::kafka::{LATEST, Offsets, Topic};
use crate::layout::Pager;
use crate::limits::ASSIGNMENT_BYTES_MAX;
use crate::text::Text;

/// The last version of OffsetFetch that is about one group.
const OFFSET_FETCH_VERSION_MAX: i16 = 7;

type TopicPartition = (Text, i32);

struct Group {
    state: Text,
    protocol: &'static str,
    members: Vec<Member>,
}

struct Member {
    id: Text,
    client: Text,
    host: Text,
    partitions: Vec<TopicPartition>,
}

impl Member {
    fn new(id: &str, client: &str, host: &str, partitions: Vec<TopicPartition>) -> Self {
        Self { id: Text::new(id), client: Text::new(client), host: Text::new(host.trim_start_matches('/')), partitions }
    }

    fn assignment(&self) -> String {
        format::list(self.partitions.iter().map(|(topic, index)| format!("{topic}-{index}")))
    }
}

/// The position of a group in one partition.
struct Position {
    partition: i32,
    committed: Count,
    end: Count,
    lag: Count,
    client: Text,
}

/// A group with its positions by topic.
struct Progress {
    group: Group,
    topics: BTreeMap<Text, Vec<Position>>,
}

impl Progress {
    /// `ends` caches the end offsets of topics for the other groups of a page.
    async fn read(client: &Client, name: &Text, ends: &mut BTreeMap<Text, Offsets>) -> Result<Self> {
        let committed = committed(client, name).await?;
        let group = match describe_consumer_group(client, name).await? {
            Some(group) => group,
            None => describe_classic_group(client, name).await?,
        };
        let mut owners: BTreeMap<_, _> = committed.keys().map(|key| (key.clone(), Text::default())).collect();
        for member in &group.members {
            owners.extend(member.partitions.iter().map(|key| (key.clone(), member.client.clone())));
        }
        let mut topics = BTreeMap::<_, Vec<_>>::new();
        for (key, owner) in owners {
            let offset = committed.get(&key).copied();
            let (topic, partition) = key;
            if !ends.contains_key(&topic) {
                let offsets = match Topic::find(client, &topic).await {
                    Ok(found) => found.offsets(client, LATEST).await,
                    Err(_) => Offsets::default(),
                };
                ends.insert(topic.clone(), offsets);
            }
            let end = ends.get(&topic).and_then(|offsets| offsets.of(partition).ok());
            let lag = Count(end.zip(offset).map(|(end, offset)| end.saturating_sub(offset).max(0)));
            let position = Position { partition, committed: Count(offset), end: Count(end), lag, client: owner };
            topics.entry(topic).or_default().push(position);
        }
        Ok(Self { group, topics })
    }

    fn lag(&self) -> Count {
        total_lag(self.topics.values().flatten())
    }

    fn lag_in(&self, topic: &Text) -> Count {
        total_lag(self.topics.get(topic).into_iter().flatten())
    }

    fn topic_names(&self) -> String {
        format::list(self.topics.keys())
    }
}

/// The lag in all partitions with a committed offset. It is unknown if the end of one is.
fn total_lag<'a>(positions: impl Iterator<Item = &'a Position>) -> Count {
    let lags = positions.filter(|position| position.committed.0.is_some()).map(|position| position.lag.0);
    Count(lags.reduce(|sum, lag| Some(sum?.saturating_add(lag?))).flatten())
}

pub(super) fn coordinator(group: &Text) -> Destination {
    Destination::Group(group.raw().to_owned())
}

pub(super) async fn committed(client: &Client, group: &Text) -> Result<BTreeMap<TopicPartition, i64>> {
    let request = OffsetFetchRequest { group_id: group.into(), topics: None, ..Default::default() };
    let response = client.call_until(coordinator(group), request, OFFSET_FETCH_VERSION_MAX, |it| it.error_code).await?;
    check(response.error_code, None)?;
    let mut offsets = BTreeMap::new();
    for topic in response.topics {
        for partition in topic.partitions {
            check(partition.error_code, None)?;
            if partition.committed_offset >= 0 {
                offsets.insert((Text::new(&topic.name), partition.partition_index), partition.committed_offset);
            }
        }
    }
    Ok(offsets)
}

/// Describes a group of the consumer protocol (KIP-848), if it is one.
async fn describe_consumer_group(client: &Client, name: &Text) -> Result<Option<Group>> {
    let request = ConsumerGroupDescribeRequest { group_ids: vec![name.into()], ..Default::default() };
    let group = match client.call(coordinator(name), request).await {
        Err(RequestError::Unsupported(_)) => return Ok(None),
        response => only(response?.groups)?,
    };
    if matches!(group.error_code, ErrorCode::GROUP_ID_NOT_FOUND | ErrorCode::UNSUPPORTED_VERSION) {
        return Ok(None);
    }
    check(group.error_code, group.error_message.as_ref())?;
    let members = group.members.iter().map(|member| {
        let topics = member.assignment.topic_partitions.iter();
        let partitions = topics.flat_map(|it| it.partitions.iter().map(|index| (Text::new(&it.topic_name), *index)));
        Member::new(&member.member_id, &member.client_id, &member.client_host, partitions.collect())
    });
    Ok(Some(Group { state: Text::new(&group.group_state), protocol: "consumer", members: members.collect() }))
}

async fn describe_classic_group(client: &Client, name: &Text) -> Result<Group> {
    let request = DescribeGroupsRequest { groups: vec![name.into()], ..Default::default() };
    let group = only(client.call(coordinator(name), request).await?.groups)?;
    check(group.error_code, group.error_message.as_ref())?;
    let (mut members, mut bytes) = (Vec::new(), 0);
    for member in group.members {
        // The group's leader wrote these bytes. Other protocols, such as that of Kafka Connect, assign no partitions.
        let assignment = decode_assignment(member.member_assignment).ok().filter(|_| group.protocol_type == "consumer");
        let mut partitions = Vec::new();
        for (topic, indexes) in assignment.unwrap_or_default() {
            bytes += (topic.len() + size_of::<Position>() + member.client_id.len()) * indexes.len();
            if bytes > ASSIGNMENT_BYTES_MAX {
                return Err(Failure::invalid("The assignment of this group is too large to show."));
            }
            partitions.extend(indexes.iter().map(|index| (Text::new(&topic), index.0)));
        }
        members.push(Member::new(&member.member_id, &member.client_id, &member.client_host, partitions));
    }
    Ok(Group { state: Text::new(&group.group_state), protocol: "classic", members })
}

#[derive(Template)]
#[template(path = "groups.html")]
struct List<'a> {
    input: &'a Input,
    rows: Vec<(Text, Result<Summary>)>,
    pager: Pager,
    failures: Vec<Failure>,
}

struct Summary {
    state: Text,
    members: usize,
    topics: String,
    lag: Count,
}

pub(super) async fn list(context: Context) -> Result<Response> {
    let Context { client, input, .. } = &context;
    let (mut names, mut failures) = (BTreeSet::new(), Vec::new());
    for broker in client.metadata(Some(&[])).await?.brokers {
        let response = client.call(Destination::Node(broker.node_id), ListGroupsRequest::default()).await;
        match response.map_err(Failure::from).and_then(|it| check(it.error_code, None).map(|()| it.groups)) {
            Ok(groups) => names.extend(groups.iter().map(|group| Text::new(&group.group_id))),
            Err(failure) => failures.push(failure.about(format!("Groups of broker {} are missing", broker.node_id))),
        }
    }
    let mut names: Vec<_> = names.into_iter().filter(|name| input.admits(name.raw())).collect();
    let pager = Pager::paginate(input, &mut names)?;
    let (mut rows, mut ends) = (Vec::new(), BTreeMap::new());
    for name in names {
        let summary = Progress::read(client, &name, &mut ends).await.map(|progress| Summary {
            members: progress.group.members.len(),
            topics: progress.topic_names(),
            lag: progress.lag(),
            state: progress.group.state,
        });
        rows.push((name, summary));
    }
    context.page("Groups", "Consumer groups", List { input, rows, pager, failures }).await
}

#[derive(Template)]
#[template(path = "group.html")]
struct GroupPage<'a> {
    name: &'a Text,
    progress: Progress,
}

pub(super) async fn show(context: Context) -> Result<Response> {
    let name = context.input.name("group")?;
    let progress = Progress::read(&context.client, &name, &mut BTreeMap::new()).await?;
    context.page("Groups", &name, GroupPage { name: &name, progress }).await
}

pub(super) async fn delete(context: Context) -> Result<Response> {
    let name = context.input.name("group")?;
    let request = DeleteGroupsRequest { groups_names: vec![(&name).into()] };
    check_inactive(only(context.client.call(coordinator(&name), request).await?.results)?.error_code)?;
    context.done(format!("Deleted group {name}."), "/groups").await
}

/// Checks the result of a change that only a group without members allows.
pub(super) fn check_inactive(code: ErrorCode) -> Result<()> {
    match code {
        ErrorCode::NON_EMPTY_GROUP | ErrorCode::UNKNOWN_MEMBER_ID | ErrorCode::REBALANCE_IN_PROGRESS => {
            Err(Failure::invalid("The group has active members. Stop its consumers first."))
        }
        _ => check(code, None),
    }
}
