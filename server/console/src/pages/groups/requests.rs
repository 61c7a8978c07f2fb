//! The requests about groups, which differ by a group's type.

use std::collections::BTreeMap;

use corelane_client::{DescribeGroup, Destination, GroupDescription, GroupType, RequestError};
use corelane_core::base::NodeId;
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use corelane_core::protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use corelane_core::protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use corelane_core::protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use corelane_core::protocol::messages::{
    AlterShareGroupOffsetsRequest, ConsumerGroupDescribeRequest, DeleteGroupsRequest, DeleteGroupsResponse,
    DescribeGroupsRequest, DescribeShareGroupOffsetsRequest, OffsetCommitRequest, OffsetFetchRequest,
    ShareGroupDescribeRequest, StreamsGroupDescribeRequest,
};
use corelane_tokio_client::Client;

use crate::failure::{Failure, Result, check, only};
use crate::kafka::no_retry;
use crate::limits::GROUPS_PER_REQUEST_MAX;
use crate::text::Text;

/// The last version of OffsetFetch that is about one group.
const OFFSET_FETCH_VERSION_MAX: i16 = 7;
/// The last version of OffsetFetch and OffsetCommit that names topics.
const BY_NAME_VERSION_MAX: i16 = 9;

pub(super) type TopicPartition = (Text, i32);

/// A committed offset, or the start offset and lag of a share group.
#[derive(Clone, Copy, Default)]
pub(super) struct Stored {
    pub(super) offset: Option<i64>,
    pub(super) share_lag: Option<i64>,
    /// The broker could not read the state of this partition.
    pub(super) is_failed: bool,
}

fn coordinator(group: &Text) -> Destination {
    Destination::Group(group.raw().to_owned())
}

/// Describes a group, if it exists and has one of these types.
pub(super) async fn describe(client: &Client, name: &Text, types: &[GroupType]) -> Result<Option<GroupDescription>> {
    for kind in types {
        let described = match kind {
            GroupType::Classic => ask::<DescribeGroupsRequest>(client, name).await,
            GroupType::Consumer => ask::<ConsumerGroupDescribeRequest>(client, name).await,
            GroupType::Share => ask::<ShareGroupDescribeRequest>(client, name).await,
            GroupType::Streams => ask::<StreamsGroupDescribeRequest>(client, name).await,
        };
        match described {
            Err(RequestError::Refused { code: ErrorCode::GROUP_ID_NOT_FOUND, .. }) => {}
            Err(error) if error.is_unsupported() => {}
            described => return Ok(Some(described?)),
        }
    }
    Ok(None)
}

async fn ask<R: DescribeGroup>(client: &Client, name: &Text) -> Result<GroupDescription, RequestError> {
    R::description(client.call_until(coordinator(name), R::of_group(name.raw()), i16::MAX, R::error_code).await?)
}

pub(super) async fn is_share_group(client: &Client, name: &Text) -> Result<bool> {
    Ok(describe(client, name, &[GroupType::Share]).await?.is_some())
}

pub(super) async fn offsets(client: &Client, group: &Text, is_share: bool) -> Result<BTreeMap<TopicPartition, Stored>> {
    if is_share { start_offsets(client, group).await } else { committed(client, group).await }
}

async fn committed(client: &Client, group: &Text) -> Result<BTreeMap<TopicPartition, Stored>> {
    let request = OffsetFetchRequest { group_id: group.into(), topics: None, ..Default::default() };
    let response = client.call_until(coordinator(group), request, OFFSET_FETCH_VERSION_MAX, |it| it.error_code).await?;
    check(response.error_code, None)?;
    let mut offsets = BTreeMap::new();
    for topic in response.topics {
        for partition in topic.partitions {
            check(partition.error_code, None)?;
            if partition.committed_offset >= 0 {
                let stored = Stored { offset: Some(partition.committed_offset), ..Stored::default() };
                offsets.insert((Text::new(&topic.name), partition.partition_index), stored);
            }
        }
    }
    Ok(offsets)
}

fn start_offsets_request(groups: &[&Text]) -> DescribeShareGroupOffsetsRequest {
    let group = |name: &&Text| DescribeShareGroupOffsetsRequestGroup { group_id: (*name).into(), topics: None };
    DescribeShareGroupOffsetsRequest { groups: groups.iter().map(group).collect() }
}

async fn start_offsets(client: &Client, name: &Text) -> Result<BTreeMap<TopicPartition, Stored>> {
    let group = only(client.call(coordinator(name), start_offsets_request(&[name])).await?.groups)?;
    check(group.error_code, group.error_message.as_ref())?;
    let mut offsets = BTreeMap::new();
    for topic in group.topics {
        for partition in topic.partitions {
            let is_failed = !partition.error_code.is_none();
            let known = |number: i64| (number >= 0 && !is_failed).then_some(number);
            let stored = Stored { offset: known(partition.start_offset), share_lag: known(partition.lag), is_failed };
            offsets.insert((Text::new(&topic.topic_name), partition.partition_index), stored);
        }
    }
    Ok(offsets)
}

/// Keeps those groups of a broker that have offsets in the topic.
pub(super) async fn readers(
    client: &Client,
    broker: NodeId,
    groups: &BTreeMap<Text, GroupType>,
    topic: &Text,
) -> Result<BTreeMap<Text, GroupType>> {
    let (share, others): (Vec<_>, Vec<_>) = groups.keys().partition(|name| groups.get(name) == Some(&GroupType::Share));
    let mut readers = BTreeMap::new();
    let mut add = |name: &str, code, reads: bool| {
        let listed = groups.get_key_value(&Text::new(name)).filter(|_| reads);
        readers.extend(listed.map(|(name, kind)| (name.clone(), *kind)));
        // A user who may describe the cluster lists all groups.
        if code == ErrorCode::GROUP_AUTHORIZATION_FAILED { Ok(()) } else { check(code, None) }
    };
    for names in others.chunks(GROUPS_PER_REQUEST_MAX) {
        let group =
            |name: &&Text| OffsetFetchRequestGroup { group_id: (*name).into(), topics: None, ..Default::default() };
        let request = OffsetFetchRequest { groups: names.iter().map(group).collect(), ..Default::default() };
        for group in client.call_until(Destination::Node(broker), request, BY_NAME_VERSION_MAX, no_retry).await?.groups
        {
            add(&group.group_id, group.error_code, group.topics.iter().any(|it| it.name == topic.raw()))?;
        }
    }
    for names in share.chunks(GROUPS_PER_REQUEST_MAX) {
        for group in client.call(Destination::Node(broker), start_offsets_request(names)).await?.groups {
            add(&group.group_id, group.error_code, group.topics.iter().any(|it| it.topic_name == topic.raw()))?;
        }
    }
    Ok(readers)
}

pub(super) async fn commit(client: &Client, group: &Text, topic: &Text, offsets: Vec<(i32, i64)>) -> Result<()> {
    let partition = |(partition_index, committed_offset)| OffsetCommitRequestPartition {
        partition_index,
        committed_offset,
        ..Default::default()
    };
    let partitions = offsets.into_iter().map(partition).collect();
    let topics = vec![OffsetCommitRequestTopic { name: topic.into(), partitions, ..Default::default() }];
    let request = OffsetCommitRequest { group_id: group.into(), topics, ..Default::default() };
    let response = client.call_until(coordinator(group), request, BY_NAME_VERSION_MAX, no_retry).await?;
    only(response.topics)?.partitions.iter().try_for_each(|partition| check_inactive(partition.error_code))
}

pub(super) async fn set_start_offsets(
    client: &Client,
    group: &Text,
    topic: &Text,
    offsets: Vec<(i32, i64)>,
) -> Result<()> {
    let partition =
        |(partition_index, start_offset)| AlterShareGroupOffsetsRequestPartition { partition_index, start_offset };
    let partitions = offsets.into_iter().map(partition).collect();
    let topics = vec![AlterShareGroupOffsetsRequestTopic { topic_name: topic.into(), partitions }];
    let request = AlterShareGroupOffsetsRequest { group_id: group.into(), topics };
    let response = client.call_until(coordinator(group), request, i16::MAX, |it| it.error_code).await?;
    check_inactive(response.error_code)?;
    only(response.responses)?.partitions.iter().try_for_each(|it| check(it.error_code, it.error_message.as_ref()))
}

pub(super) async fn delete(client: &Client, group: &Text) -> Result<()> {
    let request = DeleteGroupsRequest { groups_names: vec![group.into()] };
    let verdict = |it: &DeleteGroupsResponse| it.results.first().map_or(ErrorCode::NONE, |result| result.error_code);
    check_inactive(only(client.call_until(coordinator(group), request, i16::MAX, verdict).await?.results)?.error_code)
}

/// Checks the result of a change that only a group without members allows.
fn check_inactive(code: ErrorCode) -> Result<()> {
    match code {
        ErrorCode::NON_EMPTY_GROUP | ErrorCode::UNKNOWN_MEMBER_ID | ErrorCode::REBALANCE_IN_PROGRESS => {
            Err(Failure::invalid("The group has active members. Stop its consumers first."))
        }
        _ => check(code, None),
    }
}
