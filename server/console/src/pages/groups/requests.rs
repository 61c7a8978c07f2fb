//! The requests about groups, which differ by a group's type.

use corelane_client::{DescribeGroup, Destination, GroupDescription, GroupType, RequestError};
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use corelane_core::protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use corelane_core::protocol::messages::{
    AlterShareGroupOffsetsRequest, ConsumerGroupDescribeRequest, DeleteGroupsRequest, DeleteGroupsResponse,
    DescribeGroupsRequest, OffsetCommitRequest, ShareGroupDescribeRequest, StreamsGroupDescribeRequest,
};
use corelane_tokio_client::Client;

use crate::failure::{Failure, Result, check, only};
use crate::kafka::no_retry;
use crate::lag::offsets::BY_NAME_VERSION_MAX;
use crate::text::Text;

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
            Err(RequestError::Refused { code: ErrorCode::TOPIC_AUTHORIZATION_FAILED, .. }) => {
                return Ok(Some(GroupDescription { kind: *kind, ..GroupDescription::default() }));
            }
            Err(error) if error.is_unsupported() => {}
            described => return Ok(Some(described?)),
        }
    }
    Ok(None)
}

/// Brokers withhold the state and the members of a group if the user may not describe one of its topics.
pub(super) fn is_withheld(group: &GroupDescription) -> bool {
    group.state.is_empty()
}

async fn ask<R: DescribeGroup>(client: &Client, name: &Text) -> Result<GroupDescription, RequestError> {
    R::description(client.call_until(coordinator(name), R::of_group(name.raw()), i16::MAX, R::error_code).await?)
}

pub(super) async fn is_share_group(client: &Client, name: &Text) -> Result<bool> {
    Ok(describe(client, name, &[GroupType::Share]).await?.is_some())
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
