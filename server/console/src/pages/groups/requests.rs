//! The requests about groups, which differ by a group's type.

use corelane_client::{GroupDescription, GroupType, RequestError, admin};
use corelane_core::protocol::ErrorCode;
use corelane_tokio_client::Client;

use crate::failure::{Failure, Result, check, only};
use crate::text::Text;

/// Describes a group, if it exists and has one of these types.
pub(super) async fn describe(client: &Client, name: &Text, types: &[GroupType]) -> Result<Option<GroupDescription>> {
    for kind in types {
        match client.run(admin::describe_group(*kind, name.raw())).await {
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

pub(super) fn missing(group: &Text) -> Failure {
    Failure::not_found(format!("There is no group \"{group}\"."))
}

pub(super) fn has_members() -> Failure {
    Failure::invalid("The group has active members. Stop its consumers first.")
}

pub(super) async fn commit(client: &Client, group: &Text, topic: &Text, offsets: Vec<(i32, i64)>) -> Result<()> {
    let offsets = offsets.into_iter().map(|(index, offset)| (topic.raw(), index, offset)).collect();
    let response = client.run(admin::commit_offsets(group.raw(), offsets).once()).await?;
    only(response.topics)?.partitions.iter().try_for_each(|partition| check_inactive(partition.error_code))
}

pub(super) async fn set_start_offsets(
    client: &Client,
    group: &Text,
    topic: &Text,
    offsets: Vec<(i32, i64)>,
) -> Result<()> {
    let offsets = offsets.into_iter().map(|(index, offset)| (topic.raw(), index, offset)).collect();
    let response = client.run(admin::alter_share_offsets(group.raw(), offsets)).await?;
    check_inactive(response.error_code)?;
    only(response.responses)?.partitions.iter().try_for_each(|it| check(it.error_code, it.error_message.as_ref()))
}

pub(super) async fn delete(client: &Client, group: &Text) -> Result<()> {
    check_inactive(only(client.run(admin::delete_group(group.raw())).await?.results)?.error_code)
}

/// Checks the result of a change that only a group without members allows.
fn check_inactive(code: ErrorCode) -> Result<()> {
    match code {
        ErrorCode::NON_EMPTY_GROUP | ErrorCode::UNKNOWN_MEMBER_ID | ErrorCode::REBALANCE_IN_PROGRESS => {
            Err(has_members())
        }
        _ => check(code, None),
    }
}
